"""Flags take precedence over variables, and variables over the file. All problems are reported at once."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.errors import ConfigError
from peercron.node.data_dir.data_dir import DataDir
from peercron.system.config.fields import FIELDS
from peercron.system.config.kept_tls import forget_tls, keep_tls
from peercron.system.config.settings import Settings, load
from peercron.system.config.timeouts import PROFILES

LOOPBACK = "127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402"


def configure(environ: dict[str, str] | None = None, *, local: tuple[str, ...] = (), **flags: object) -> Settings:
    return load(flags, environ or {}, local=lambda host: host in local)


def problems(environ: dict[str, str] | None = None, *, local: tuple[str, ...] = (), **flags: object) -> dict[str, str]:
    with pytest.raises(ConfigError) as caught:
        configure(environ, local=local, **flags)
    return {problem.path: problem.message for problem in caught.value.problems}


@pytest.fixture
def secret_file(tmp_path: Path) -> str:
    path = tmp_path / "secret"
    path.write_text("0123456789abcdef0123456789abcdef\n")
    path.chmod(0o600)
    return str(path)


def test_one_flag_is_enough_on_loopback() -> None:
    settings = configure(peers="127.0.0.1:7400", local=("127.0.0.1",))
    assert settings.peers == ("127.0.0.1:7400",)
    assert settings.self_address == "127.0.0.1:7400"
    assert settings.name == "127.0.0.1"
    assert settings.http == "127.0.0.1:8400"
    assert settings.data_dir == Path("peercron-data/127.0.0.1")
    assert settings.secret is None
    assert settings.warnings == ()
    assert settings.timers == PROFILES["lan"]


def test_self_is_found_among_the_local_addresses(secret_file: str) -> None:
    settings = configure(peers="a:7400,b:7400,c:7400", secret_file=secret_file, local=("b",))
    assert (settings.self_address, settings.name, settings.http) == ("b:7400", "b", "b:8400")
    assert settings.secret == b"0123456789abcdef0123456789abcdef"


def test_several_local_peers_require_self() -> None:
    message = problems(peers=LOOPBACK, local=("127.0.0.1",))["--self"]
    assert "several of --peers are this host" in message
    assert "--self" in message


def test_no_local_peer_requires_self(secret_file: str) -> None:
    assert "none of --peers is this host" in problems(peers="a:1,b:1", secret_file=secret_file)["--self"]


def test_self_may_be_outside_of_the_peers() -> None:
    settings = configure(peers=LOOPBACK, self="127.0.0.1:9999")
    assert (settings.self_address, settings.name, settings.http) == (
        "127.0.0.1:9999",
        "127.0.0.1-9999",
        "127.0.0.1:10999",
    )


def test_join_requires_the_address_of_this_node() -> None:
    settings = configure(join="127.0.0.1:7400,127.0.0.1:7401", self="127.0.0.1:7403", role="witness")
    assert settings.join == ("127.0.0.1:7400", "127.0.0.1:7401")
    assert (settings.peers, settings.self_address, settings.role) == ((), "127.0.0.1:7403", "witness")
    assert (settings.name, settings.name_given) == ("127.0.0.1-7403", False)
    assert "cannot be derived from --join" in problems(join="127.0.0.1:7400")["--self"]
    assert "give only one of them" in problems(join="127.0.0.1:7400", peers=LOOPBACK, self="127.0.0.1:7400")["--join"]
    assert "HOST:PORT" in problems(join="7400", self="127.0.0.1:7400")["--join"]


@pytest.mark.parametrize(
    ("towards", "found"),
    [
        ({"a:7400": "10.0.0.4:7400", "b:7400": "10.0.0.4:7400"}, "10.0.0.4:7400"),
        ({"a:7400": "10.0.0.4:7400", "b:7400": "10.1.0.4:7400"}, ""),
        ({"a:7400": "10.0.0.4:7400", "b:7400": ""}, ""),
    ],
)
def test_a_joining_node_finds_its_address_if_there_is_only_one(
    towards: dict[str, str], found: str, secret_file: str
) -> None:
    flags = {"join": "a:7400,b:7400", "secret_file": secret_file}
    if found:
        settings = load(flags, {}, towards=towards.__getitem__)
        assert (settings.self_address, settings.http) == (found, "10.0.0.4:8400")
    else:
        with pytest.raises(ConfigError, match="cannot be derived from --join"):
            load(flags, {}, towards=towards.__getitem__)


def test_a_joining_node_needs_the_secret(secret_file: str) -> None:
    assert "--secret-file" in problems(join="a:7400", self="127.0.0.1:7400")
    assert "--secret-file" in problems(join="127.0.0.1:7400", self="a:7400", http="127.0.0.1:1")
    assert configure(join="a:7400", self="b:7400", secret_file=secret_file).name == "b"


def test_with_expect_the_own_address_is_one_of_those_in_dns(secret_file: str) -> None:
    flags = {"peers": "app:7400", "expect": "3", "secret_file": secret_file}
    settings = load(flags, {}, own={"app:7400": "10.0.0.4:7400"}.__getitem__)
    assert (settings.self_address, settings.http, settings.name) == ("10.0.0.4:7400", "10.0.0.4:8400", "10.0.0.4")
    assert (settings.expect, settings.rejoin) == (3, True)
    with pytest.raises(ConfigError, match="app:7400 does not resolve to an address of this host yet"):
        load(flags, {}, own=lambda _: "")
    other = {"peers": "app:7400", "self": "10.0.0.4:7400", "expect": "3", "insecure": True, "first_token": "file"}
    assert "requires --secret-file" in problems(**other)["--first-token"], "several nodes create the cluster together"
    assert "must be an IP address with --expect" in problems(**flags | {"self": "a:7400"})["--self"]
    assert "from 1 to 32, not 33" in problems(**flags | {"self": "10.0.0.4:7400", "expect": "33"})["--expect"]
    assert "--join joins a running one" in problems(join="a:7400", self="b:7400", expect="3")["--expect"]


def test_the_role_has_no_default() -> None:
    assert configure(peers="127.0.0.1:1", self="127.0.0.1:1").role == ""
    assert configure(peers="127.0.0.1:1", self="127.0.0.1:1", role="voter").role == "voter"


def test_dead_members_are_not_removed_by_default() -> None:
    at = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}
    assert configure(**at).remove_dead_after_ms is None
    assert configure(**at, remove_dead_after="1h").remove_dead_after_ms == 3_600_000
    assert "shorter than a restart" in problems(**at, remove_dead_after="1s")["--remove-dead-after"]
    assert "--remove-dead-after" in problems(**at, remove_dead_after="soon")


def test_a_name_contains_the_port_if_peers_share_a_host() -> None:
    settings = configure(peers=LOOPBACK, self="127.0.0.1:7401")
    assert settings.name == "127.0.0.1-7401"
    assert settings.data_dir == Path("peercron-data/127.0.0.1-7401")


def test_the_name_of_another_peer_is_refused() -> None:
    assert (
        "is already the name of the peer"
        in problems(peers=LOOPBACK, self="127.0.0.1:7401", name="127.0.0.1-7400")["--name"]
    )


@pytest.mark.parametrize("name", ["../x", "a/b", "-a", "a b", "x" * 129])
def test_a_name_that_is_unsafe_as_a_folder_is_refused(name: str) -> None:
    assert "--name" in problems(peers="127.0.0.1:7400", self="127.0.0.1:7400", name=name)


def test_peers_are_required() -> None:
    assert "required" in problems()["--peers"]


@pytest.mark.parametrize(
    ("peers", "expected"),
    [
        (":7400", "HOST:PORT"),
        ("a:x", "port"),
        ("127.0.0.1:1,127.0.0.1:1", "twice"),
        ("0.0.0.0:7400", "cannot connect"),
        (",".join(f"127.0.0.1:{port}" for port in range(1, 34)), "at most 32"),
    ],
)
def test_invalid_peers_are_reported(peers: str, expected: str) -> None:
    assert expected in problems(peers=peers)["--peers"]


def test_all_problems_are_reported_at_once() -> None:
    found = problems({"PEERCRON_DURABILITY": "maybe"}, peers="a:x", profile="lam", http="8400", role="leader")
    assert set(found) == {"--peers", "--profile", "--http", "--role", "PEERCRON_DURABILITY"}
    assert "did you mean lan?" in found["--profile"]


def test_a_secret_is_required_beyond_loopback() -> None:
    message = problems(peers="a:7400", local=("a",))["--secret-file"]
    assert "a:7400 is not a loopback address" in message
    assert "give --secret-file" in message


def test_a_secret_is_required_for_http_beyond_loopback_too() -> None:
    assert "--secret-file" in problems(peers="127.0.0.1:7400", self="127.0.0.1:7400", http="0.0.0.0:8400")


def test_insecure_causes_a_warning() -> None:
    settings = configure(peers="a:7400", insecure=True, local=("a",))
    assert any("without a secret" in warning for warning in settings.warnings)


def test_a_secret_can_come_from_the_environment(secret_file: str) -> None:
    environ = {"PEERCRON_SECRET": " a-secret-of-good-length \n", "PEERCRON_TLS": "off"}
    assert configure(environ, peers="a:1", local=("a",)).secret == b"a-secret-of-good-length"
    assert configure(environ, peers="a:1", local=("a",), secret_file=secret_file).secret == (b"0123456789abcdef" * 2)
    both = problems(environ | {"PEERCRON_SECRET_FILE": secret_file}, peers="a:1", local=("a",))
    assert "give only one of them" in both["PEERCRON_SECRET_FILE"]


def test_a_blank_secret_in_the_environment_is_no_secret() -> None:
    assert "required" in problems({"PEERCRON_SECRET": " \n"}, peers="a:1", local=("a",))["--secret-file"]


def test_a_secret_has_the_same_bytes_in_the_environment_and_in_a_file(tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(b"not UTF-8: \xe4" * 3)
    in_environment = {"PEERCRON_SECRET": os.fsdecode(b"not UTF-8: \xe4" * 3)}
    of_file = configure(peers="a:1", local=("a",), secret_file=str(tmp_path / "secret")).secret
    assert configure(in_environment, peers="a:1", local=("a",)).secret == of_file


def test_a_secret_is_never_shown() -> None:
    settings = configure({"PEERCRON_SECRET": "hush" * 8}, peers="a:1", local=("a",))
    assert "hush" not in repr(settings)


def test_invalid_secret_files_are_reported(tmp_path: Path) -> None:
    (tmp_path / "empty").write_text(" \n")
    assert "is empty" in problems(peers="a:1", local=("a",), secret_file=str(tmp_path / "empty"))["--secret-file"]
    assert "cannot read" in problems(peers="a:1", local=("a",), secret_file=str(tmp_path / "none"))["--secret-file"]


def test_a_file_that_cannot_be_looked_up_is_reported() -> None:
    message = problems(peers="127.0.0.1:1", local=("127.0.0.1",), seed="x" * 300)["--seed"]
    assert message.startswith("cannot read xxx")


def test_weak_secrets_cause_warnings(tmp_path: Path) -> None:
    (tmp_path / "short").write_text("short")
    (tmp_path / "short").chmod(0o644)
    warnings = configure(peers="a:1", local=("a",), secret_file=str(tmp_path / "short"), tls="off").warnings
    assert any("is short" in warning for warning in warnings)
    assert any("every user" in warning for warning in warnings)


def test_imports_are_module_names() -> None:
    here = {"peers": "127.0.0.1:7400", "self": "127.0.0.1:7400"}
    assert load(here | {"import": ("acme.jobs", "more")}, {}).imports == ("acme.jobs", "more")
    with pytest.raises(ConfigError, match=r"'acme/jobs.py' is not the name of a Python module") as caught:
        load(here | {"import": ("acme/jobs.py",)}, {})
    assert [problem.path for problem in caught.value.problems] == ["--import"]


def test_the_default_http_port_must_exist() -> None:
    assert "give --http" in problems(peers="127.0.0.1:65000", self="127.0.0.1:65000")["--http"]


def test_http_on_all_addresses_is_advertised_with_the_host_of_self(secret_file: str) -> None:
    settings = configure(peers="a:7400", http="0.0.0.0:80", secret_file=secret_file, local=("a",))
    assert settings.http == "0.0.0.0:80"
    assert settings.http_url == "https://a:80"


def test_tls_needs_certificate_and_key(tmp_path: Path) -> None:
    (tmp_path / "cert.pem").write_text("x")
    found = problems(peers="127.0.0.1:1", self="127.0.0.1:1", tls_cert=str(tmp_path / "cert.pem"), tls_ca="none.pem")
    assert "--tls-key" in found["--tls-cert"]
    assert "no file" in found["--tls-ca"]


def test_a_flag_overrides_the_environment_which_overrides_the_file(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text(
        'peers = ["127.0.0.1:7400"]\nself = "127.0.0.1:7400"\ndc = "file"\nname = "file"\nhttp = "[::1]:1"\n'
    )
    settings = configure({"PEERCRON_DC": "environ", "PEERCRON_NAME": "environ"}, config=str(file), name="flag")
    assert (settings.name, settings.dc, settings.http, settings.profile) == ("flag", "environ", "[::1]:1", "lan")
    origins = [settings.origins[key] for key in ("name", "dc", "http", "profile")]
    assert origins == ["flag --name", "environment PEERCRON_DC", f"file {file}", "default"]


def test_an_empty_variable_counts_as_not_set() -> None:
    settings = configure({"PEERCRON_DC": "", "PEERCRON_INSECURE": ""}, peers="127.0.0.1:1", self="127.0.0.1:1")
    assert (settings.dc, settings.insecure) == ("", False)


def test_a_misspelt_variable_is_refused() -> None:
    others = dict.fromkeys(("PEERCRON_ADDR", "PEERCRON_JOB", "PEERCRON_PORT", "PEERCRON_PORT_7400_TCP"), "x")
    with pytest.raises(ConfigError) as caught:
        configure(others | {"PEERCRON_DATADIR": "x", "PEERCRON_IMPRT": ""}, peers="127.0.0.1:1", self="127.0.0.1:1")
    assert str(caught.value) == "PEERCRON_DATADIR: unknown variable; unset it, or rename it to PEERCRON_DATA_DIR"


def test_the_proxy_of_the_environment_must_be_there() -> None:
    flags = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1", "proxy": "env"}
    assert configure({"https_proxy": "http://proxy:3128"}, **flags).proxy.urls
    assert "needs HTTPS_PROXY or HTTP_PROXY" in problems(**flags)["--proxy"]


def test_a_new_node_keeps_out_of_the_data_directory_of_an_application(tmp_path: Path) -> None:
    flags = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1", "data_dir": str(tmp_path)}
    (tmp_path / "node.start").touch()
    assert "the data of an application" in problems(**flags)["--data-dir"]
    (tmp_path / "identity.json").touch()
    assert configure(**flags).data_dir == tmp_path


def test_an_unknown_key_gets_a_suggestion(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('data-dir = "x"\nzebra = 1\n')
    found = problems({"PEERCRON_CONFIG": str(file)}, peers="127.0.0.1:1", self="127.0.0.1:1")
    assert found == {f"{file}: data-dir": "unknown key; did you mean data_dir?", f"{file}: zebra": "unknown key"}


def test_an_unreadable_file_is_reported(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    assert "cannot read" in problems(config=str(file))["--config"]
    file.write_text("a = = 1")
    assert "line 1" in problems(config=str(file))[str(file)]
    file.write_bytes(b"name = '\xfc'")
    assert "line 1: byte 0xfc is not UTF-8" in problems(config=str(file))[str(file)]


def test_wrong_types_in_a_file_are_reported(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('peers = 7\nname = ["x"]\ninsecure = "maybe"\ntags = "disk"\n')
    assert set(problems(config=str(file))) >= {f"{file}: {key}" for key in ("peers", "name", "insecure", "tags")}


def test_tags_come_from_file_environment_and_flags(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('peers = "127.0.0.1:1"\nself = "127.0.0.1:1"\n[tags]\ndisk = "ssd"\n')
    assert configure(config=str(file)).tags == (("disk", "ssd"),)
    assert configure({"PEERCRON_TAG": "b=2,a=1"}, config=str(file)).tags == (("a", "1"), ("b", "2"))
    assert configure(config=str(file), tags=("rack=7", "gpu=")).tags == (("gpu", ""), ("rack", "7"))


def test_each_field_has_a_flag_and_a_variable() -> None:
    assert len({spec.flag for spec in FIELDS}) == len({spec.variable for spec in FIELDS}) == len(FIELDS)
    assert {"--data-dir": "PEERCRON_DATA_DIR", "--tag": "PEERCRON_TAG"}.items() <= {
        spec.flag: spec.variable for spec in FIELDS
    }.items()


@given(st.dictionaries(st.sampled_from([spec.variable for spec in FIELDS]), st.text(min_size=1, max_size=20)))
def test_any_environment_gives_settings_or_a_config_error(environ: dict[str, str]) -> None:
    with contextlib.suppress(ConfigError):
        settings = load({}, environ, local=lambda _: False)
        assert settings.peers or settings.join


def test_the_number_of_runs_at_a_time_is_a_setting() -> None:
    at = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}
    assert configure(**at).runs_max == 512
    assert configure(**at, runs_max="20").runs_max == configure(**at, runs_max="0" * 20 + "20").runs_max == 20
    assert "from 1 to 8192, not 0; to give this node no runs" in problems(**at, runs_max="0")["--runs-max"]
    assert "from 1 to 8192" in problems(**at, runs_max="9" * 5_000)["--runs-max"]
    for text in ("many", "-1", "1.5", "²"):
        assert "must be a whole number" in problems(**at, runs_max=text)["--runs-max"]


def test_the_history_has_limits() -> None:
    at = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}
    settings = configure(**at)
    assert (settings.keep_history_ms, settings.history_bytes_max) == (90 * 86_400_000, 1 << 30)
    settings = configure(**at, keep_history="2w", history_max="100MiB")
    assert (settings.keep_history_ms, settings.history_bytes_max) == (14 * 86_400_000, 100 << 20)
    assert (settings.keep_audit_ms, configure(**at, keep_audit="2d").keep_audit_ms) == (365 * 86_400_000, 172_800_000)
    assert "at least 1h" in problems(**at, keep_audit="5m")["--keep-audit"]
    found = problems(**at, keep_history="5m", history_max="1MiB")
    assert "at least 1h" in found["--keep-history"]
    assert "at least 16MiB" in found["--history-max"]
    assert set(problems(**at, keep_history="long", history_max="much")) == {"--keep-history", "--history-max"}


def test_the_outputs_have_limits() -> None:
    at = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}
    settings = configure(**at)
    assert (settings.keep_output_ms, settings.output_bytes_max) == (0, 256 << 20)
    settings = configure(**at, keep_output="1y", output_max="2GiB")
    assert (settings.keep_output_ms, settings.output_bytes_max) == (365 * 86_400_000, 2 << 30)
    assert "at least 1h" in problems(**at, keep_output="0s")["--keep-output"]
    assert "at least 16MiB" in problems(**at, output_max="1MiB")["--output-max"]


def test_the_addresses_of_mail_server_and_watcher_are_checked() -> None:
    at = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}
    assert configure(**at, smtp="mail:25", beat="https://watch/x").smtp == "mail:25"
    found = problems(**at, smtp="mail", beat="ftp://watch")
    assert "not HOST:PORT" in found["--smtp"]
    assert "must be a URL" in found["--beat"]


def test_the_url_of_the_dashboard_is_checked() -> None:
    at = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}
    for url in ("https://ops.example/cron", "http://[::1]:8400"):
        assert {configure(**at, dashboard_url=url + end).dashboard_url for end in ("", "/", "/#/")} == {url}
    for url in (
        "ops.example",
        "/",
        "https://",
        "https://me:pw@a",
        "https://a/?x",
        "https://a b",
        "http://" + "a" * 200,
    ):
        assert "must be a URL" in problems(**at, dashboard_url=url)["--dashboard-url"]


def test_a_node_can_limit_lost_after() -> None:
    at = {"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}
    assert configure(**at).lost_after_max_ms == 30 * 86_400_000
    assert configure(**at, lost_after_max="0s").lost_after_max_ms == 0
    assert "--lost-after-max" in problems(**at, lost_after_max="long")


def test_a_host_alone_has_the_default_port(secret_file: str) -> None:
    settings = configure(peers="a,b:7401,::1,[::2]", http="0.0.0.0", secret_file=secret_file, local=("a",))
    assert settings.peers == ("a:7400", "b:7401", "[::1]:7400", "[::2]:7400")
    assert (settings.self_address, settings.http) == ("a:7400", "0.0.0.0:8400")
    joining = configure(join="a", secret_file=secret_file, self="d")
    assert (joining.join, joining.self_address) == (("a:7400",), "d:7400")
    assert "is not HOST:PORT" in problems(peers="localhost", http="8400", local=("localhost",))["--http"]


@pytest.mark.parametrize(
    ("flags", "tls"),
    [
        ({"peers": "a,b,c"}, "auto"),
        ({"join": "b", "self": "a"}, "auto"),
        ({"peers": "localhost", "http": "0.0.0.0:8400"}, "auto"),
        ({"peers": "a,b,c", "tls": "off"}, "off"),
        ({"peers": "a,b,c", "insecure": True}, "off"),
        ({"peers": "localhost"}, "off"),
    ],
)
def test_a_new_node_that_other_hosts_can_reach_has_tls(secret_file: str, tmp_path: Path, flags, tls) -> None:
    settings = configure(secret_file=secret_file, data_dir=str(tmp_path), local=("a", "localhost"), **flags)
    assert (settings.tls, settings.may_drop_tls) == (tls, tls == "auto")


@pytest.mark.parametrize(("had", "given"), [("auto", None), ("off", None), ("auto", "off"), ("off", "auto")])
def test_a_member_keeps_its_setting_of_tls_until_it_gets_another(secret_file: str, tmp_path: Path, had, given) -> None:
    flags = {"peers": "a,b,c", "secret_file": secret_file, "data_dir": str(tmp_path / "data"), "local": ("a",)}
    with contextlib.closing(DataDir(tmp_path / "data")) as data_dir:
        keep_tls(data_dir, uses_tls=had == "auto")
        data_dir.found("peercron", "a:7400", ["a:7400"], lambda: "id")
        first = configure(tls=given, **flags)
        keep_tls(data_dir, uses_tls=first.uses_tls)
        assert configure(**flags).tls == ("auto" if "auto" in (had, given) else "off"), "the start may still fail"
        forget_tls(data_dir.path, uses_tls=first.uses_tls)
    for settings in (first, configure(**flags)):
        assert (settings.tls, settings.may_drop_tls) == (given or had, False)


def test_a_secret_that_is_too_short_for_tls_does_not_turn_it_off(tmp_path: Path) -> None:
    environ, flags = {"PEERCRON_SECRET": "s" * 31}, {"peers": "a,b", "data_dir": str(tmp_path), "local": ("a",)}
    assert "--tls off" in problems(environ, **flags)["--secret-file"]
    assert configure(environ, tls="off", **flags).tls == "off"


def test_a_trusted_proxy_needs_a_secret() -> None:
    flags = {"trusted_proxies": "127.0.0.1", "proxy_user_header": "X-User", "proxy_scopes": "*=admin"}
    found = problems(peers="localhost:7400", local=("localhost",), **flags)
    assert "requires --proxy-secret-file" in found["--trusted-proxies"]
