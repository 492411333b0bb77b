"""A command without an address uses the node that is installed on its host."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from peercron.cli import options
from peercron.cli.errors import print_error
from peercron.cli.options import Options
from peercron.cli.root import cli
from peercron.cli.service.installed_node import advice_on_this_host
from peercron.cli.service_steps import print_steps_of_error
from peercron.client.errors import error_of
from peercron.clock import SystemClock
from peercron.formats.api.credentials import is_root_credential, split_pin
from peercron.http_api.server.port import tls_required_response
from peercron.system.net.tls.authority import Authority

SECRET = b"s" * 32
TOKEN = "pcr_" + "1" * 40


@pytest.fixture(autouse=True)
def no_variables(host, monkeypatch, tmp_path):
    monkeypatch.setattr(options, "INSTALLED_UNIT", str(host.path(options.INSTALLED_UNIT)))
    monkeypatch.chdir(tmp_path)
    for name in ("TOKEN", "TOKEN_FILE", "ADDR", "URL", "CACERT"):
        monkeypatch.delenv(f"PEERCRON_{name}", raising=False)


@pytest.mark.parametrize(("tls", "url"), [("auto", "https://a:8500"), ("off", "http://a:8500")])
def test_root_needs_no_variable(host, tls, url):
    host.install("--peers", "b,a:7500", "--cluster", "shop", "--tls", tls, "--secret-file", "-", stdin=SECRET)
    connection = Options().connection()
    credential, pin = split_pin(connection.token())
    assert (list(connection.addresses), pin) == ([url], Authority(SECRET, "shop").pin if tls == "auto" else "")
    assert is_root_credential(credential, SECRET, "shop", SystemClock().wall_ms())


def test_the_root_credential_never_replaces_a_token_or_goes_to_a_given_address(host):
    host.install("--peers", "a")
    assert split_pin(Options(token=TOKEN).connection().token)[0] == TOKEN
    assert Options(given_addresses=("https://b:8400",)).connection().token == ""
    host.attempt_service("uninstall")
    assert Options().connection().token == ""


@pytest.mark.parametrize(
    ("tls", "hosts", "is_root"),
    [("auto", "b,d", True), ("auto", "x", False), ("off", "a,b", True), ("off", "b,x", False)],
)
def test_root_may_name_the_hosts_of_its_own_cluster(host, tls, hosts, is_root):
    host.install("--peers", "a,b", "--tls", tls, "--secret-file", "-", stdin=SECRET)
    connection = Options(given_addresses=tuple(hosts.split(","))).connection()
    assert bool(connection.token) == is_root
    assert connection.addresses[0] == f"{'https' if is_root and tls == 'auto' else 'http'}://{hosts[0]}:8400"


def test_another_user_is_told_to_use_sudo_or_a_token(host):
    host.install("--peers", "a")
    host.path("/etc/peercron/secret").unlink()  # the tests may run as root, who can read every file
    host.as_root = False
    result = CliRunner().invoke(cli, ["job", "list"])
    assert (result.exit_code, "use sudo, or pass an access token" in result.stderr) == (1, True)
    assert list(Options(token=TOKEN).connection().addresses) == ["https://a:8400"]


def test_another_user_is_told_so_if_only_root_can_read_the_settings(host, capsys):
    """The command then asks port 8400 without TLS. A restart of the node would not help."""
    host.install("--peers", "a")
    host.as_root = False
    body = tls_required_response("https://a:8400").partition(b"\r\n\r\n")[2]
    error = error_of(400, body, "a:8400")
    print_error(error, Options())
    print_steps_of_error(Options(), error)
    (first, *advice) = capsys.readouterr().err.splitlines()
    assert first == "peercron: only root can use the node of this host without an access token"
    assert [line.split(",")[0] for line in advice] == ["  use sudo"]
    print_error(error, Options(token=TOKEN))
    assert "begins with https://" in capsys.readouterr().err


def test_a_worker_names_its_voters(host):
    assert advice_on_this_host("unreachable") == ""
    host.install("--worker", "--addr", "b,c", "--token-file", "-", stdin=TOKEN)
    assert "--addr https://b:8400,https://c:8400 " in advice_on_this_host("unreachable")


def settings_shown(*flags, **variables):
    result = CliRunner().invoke(cli, ["config", "show", "-o", "json", *flags], env=variables)
    assert result.exit_code == 0, result.output
    return {row["key"]: row["value"] for row in json.loads(result.stdout)}


def test_config_shows_the_settings_of_the_service(host):
    host.install("--peers", "a,b", "--dc", "fra", "--secret-file", "-", stdin=SECRET)
    shown = settings_shown(PEERCRON_DC="of-the-shell")
    assert [shown[key] for key in ("self", "dc", "tls", "data_dir")] == ["a:7400", "fra", "auto", "/var/lib/peercron"]
    assert SECRET.decode() not in str(shown)
    assert settings_shown("--dc", "ams") == shown | {"dc": "ams"}


def test_config_shows_another_node_without_the_settings_of_the_service(host):
    host.install("--peers", "a", "--dc", "fra")
    for shown in (settings_shown("--peers", "127.0.0.1:7500"), settings_shown(PEERCRON_PEERS="127.0.0.1:7500")):
        assert (shown["self"], shown["dc"]) == ("127.0.0.1:7500", "")


def test_config_shows_the_settings_of_an_installed_worker(host):
    host.install("--worker", "--addr", "b", "--name", "w", "--token-file", "-", stdin=TOKEN)
    shown = settings_shown()
    assert (shown["addr"], shown["name"], "peers" in shown) == (["https://b:8400"], "w", False)
    assert TOKEN not in str(shown)


def test_config_tells_another_user_to_use_sudo(host):
    host.install("--peers", "a")
    host.as_root = False
    result = CliRunner().invoke(cli, ["config", "show"])
    assert (result.exit_code, result.stdout, "use sudo" in result.stderr) == (2, "", True)
