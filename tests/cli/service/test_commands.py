"""`peercron service` writes the right files and calls systemd. tests/deploy has the tests under a real systemd."""

from __future__ import annotations

import os
import shlex
import subprocess

import pytest

from peercron.cli.service.unit_files import SHIPPED
from peercron.formats.api.credentials import with_pin
from peercron.system.config.kept_tls import kept_tls

ENV, SECRET, SECOND = "/etc/peercron/peercron.env", "/etc/peercron/secret", "/etc/peercron/second-secret"
UNIT = "/etc/systemd/system/peercron.service"
OLD, NEW = "o" * 40, "n" * 40
TOKEN = with_pin("pcr_" + "1" * 40, "A" * 43)
RESTART = ["systemctl daemon-reload", "systemctl enable peercron.service", "systemctl restart peercron.service"]
NO_RESTART = ["systemctl enable peercron.service", "systemctl start peercron.service"]


@pytest.fixture
def by_hand(host, monkeypatch):
    """Return a host that was set up as the manual of 0.4.0 said."""
    for path in SHIPPED.glob("*.s*"):
        content = path.read_bytes().replace(b"=%t/credentials/%n/", b"=%d/")
        content = content.replace(b"[Service]\n", b"[Service]\nExitType=cgroup\nExitType=main\nProtectClock=yes\n")
        host.write(f"/etc/systemd/system/{path.name}", content, 0o644)
    host.write(ENV, b"# ours\nPEERCRON_PEERS=a:7400,b:7400,c:7400\n#PEERCRON_DC=fra\nDB='x y'", 0o640)
    host.write(SECRET, b"short but in use", 0o600)
    host.write("/var/lib/peercron/identity.json", b'{"cluster": "peercron-0"}', 0o600)
    monkeypatch.setattr("peercron.system.config.settings.kept_tls", lambda folder: kept_tls(host.path(str(folder))))
    host.failing.clear()
    return host


def test_the_first_host_makes_a_secret_and_starts_with_tls(host):
    umask = os.umask(0o077)
    try:
        output = host.install("--peers", "a,b:7500,::2")
    finally:
        os.umask(umask)
    assert host.variables() == {"PEERCRON_PEERS": "a:7400,b:7500,[::2]:7400", "PEERCRON_TLS": "auto"}
    files = host.files()
    assert [files[name][0] for name in (SECRET, ENV, UNIT)] == [0o600, 0o644, 0o644]
    assert host.path("/etc/peercron").stat().st_mode & 0o777 == 0o755
    assert host.read_text(SECRET).strip() not in output
    assert f"\nExecStart={host.python} -m peercron node\n" in host.read_text(UNIT)
    useradd = "useradd --system --user-group --home-dir /var/lib/peercron-home --shell /usr/sbin/nologin peercron"
    assert host.changes() == [useradd, *RESTART]
    assert os.readlink(host.path("/usr/local/bin/peercron")) == f"{host.scripts}/peercron"


@pytest.mark.parametrize("more", [[], ["--cluster", "x y", "--tls", "off", "--profile", "wan"]])
def test_the_printed_line_gives_another_host_the_same_settings_and_secret(host, more):
    (line,) = (line for line in host.install("--peers", "a,b,c", *more).splitlines() if "--secret-file" in line)
    variables, secret = host.variables(), host.read(SECRET)
    for name in (ENV, SECRET, UNIT):
        host.path(name).unlink()
    host.install(*shlex.split(line)[4:], stdin=secret)
    assert (host.variables(), host.read(SECRET)) == (variables, secret)


def test_the_line_for_the_other_hosts_names_the_users_of_jobs(host):
    line = host.install("--peers", "a,b,c", "--job-users", "root").partition("Run this on b, c:\n\n")[2]
    assert " --job-users root " in line.splitlines()[0]


def test_no_second_secret_is_made_while_another_founder_runs(host):
    host.listening.add("c:7400")
    assert "c:7400 runs already" in host.refusal("--peers", "a,b,c")


def test_a_waiting_node_is_no_error_and_names_the_cause(host):
    host.status = "member a, no leader"
    assert "no answer yet from b:7400, c:7400" in host.install("--peers", "a,b,c")
    host.listening.add("b:7400")
    assert "sudo peercron service install --secret-file -" in host.install()


def test_a_second_call_changes_nothing(host):
    host.install("--peers", "a,b,c", "--secret-file", "-", stdin=OLD)
    before = host.files()
    for arguments in ([], ["--peers", "a,b,c"], ["--secret-file", "-"], ["--dc", ""], ["--second-secret-file", ""]):
        host.install(*arguments, stdin=f" {OLD}\r\n")
        assert (host.files(), host.changes()) == (before, NO_RESTART)


def test_a_later_call_changes_only_what_it_is_given(by_hand):
    by_hand.install("--dc", "eu $1", "--tag", "a=1", "--tag", "b=2", "--rejoin")
    kept = "# ours\nPEERCRON_PEERS=a:7400,b:7400,c:7400\n#PEERCRON_DC=fra\nDB='x y'\n"
    assert by_hand.read_text(ENV).startswith(kept)
    assert list(by_hand.variables().items())[2:] == [
        ("PEERCRON_DC", "eu $1"), ("PEERCRON_TAG", "a=1,b=2"), ("PEERCRON_REJOIN", "1"),
    ]  # fmt: skip
    assert (by_hand.read(SECRET), by_hand.changes()) == (b"short but in use", RESTART)
    assert "warning" not in by_hand.install("--dc", "", "--tag", "", "--rejoin", "")
    assert by_hand.files()[ENV] == (0o640, kept.encode())


def test_a_failed_restart_shows_the_log_and_is_repeated_by_the_next_call(host):
    host.failing.add("systemctl restart")
    result = host.attempt_service("install", "--peers", "a")
    assert (result.exit_code, "the last line of the log" in result.stderr) == (1, True)
    host.failing.clear()
    host.install()
    assert host.changes() == RESTART


def test_the_units_of_the_last_release_are_replaced_without_a_warning(by_hand):
    assert "had other lines" not in by_hand.install()


def test_an_edited_unit_is_saved_before_it_is_replaced(by_hand):
    edited = by_hand.read(UNIT).replace(b"UMask=0022", b"UMask=0027")
    by_hand.write(UNIT, edited, 0o644)
    assert "other lines for UMask=;" in by_hand.install()
    assert by_hand.read("/etc/peercron/peercron.service.replaced") == edited


def test_settings_and_credentials_of_drop_ins_count(by_hand):
    lines = b'[Service]\nLoadCredential=pw:/etc/pw\nEnvironment="PEERCRON_SMTP_PASSWORD_FILE=%d/pw"\n'
    by_hand.write(f"{UNIT}.d/mail.conf", lines + b"EnvironmentFile=-/etc/more\n", 0o644)
    by_hand.write("/etc/pw", b"password", 0o600)
    by_hand.write("/etc/more", b"PEERCRON_DC=fra", 0o600)
    by_hand.install("--smtp", "smtp://me@mail:587")
    assert "PEERCRON_DC is set elsewhere" in by_hand.refusal("--dc", "ams")


def test_the_three_steps_change_the_secret(host, tmp_path):
    old, new, drop_in = tmp_path / "old", tmp_path / "new", f"{UNIT}.d/second-secret.conf"
    old.write_text(OLD)
    new.write_text(NEW)
    host.install("--peers", "a,b,c", "--secret-file", old)
    for arguments, expected in (
        (["--second-secret-file", new], [OLD, NEW]),
        (["--secret-file", new, "--second-secret-file", old], [NEW, OLD]),
        (["--second-secret-file", ""], [NEW, ""]),
    ):
        host.install(*arguments)
        assert [host.read_text(name).strip() for name in (SECRET, SECOND)] == expected
        assert (f"LoadCredential=second-secret:{SECOND}" in host.read_text(drop_in)) == bool(expected[1])
        assert host.changes() == RESTART
    assert not host.path(SECOND).exists()


def test_only_root_can_read_the_secret_of_a_proxy_and_a_new_member_needs_it_too(host):
    path, drop_in = "/etc/peercron/proxy-secret", f"{UNIT}.d/proxy-secret.conf"
    host.write("/given", NEW.encode(), 0o600)
    trust = ["--trusted-proxies", "127.0.0.1", "--proxy-user-header", "X-User"]
    host.install("--peers", "a", *trust, "--proxy-secret-file", host.path("/given"))
    assert (host.read_text(path).strip(), host.path(path).stat().st_mode & 0o777) == (NEW, 0o600)
    assert f"LoadCredential=proxy-secret:{path}" in host.read_text(drop_in)
    assert "--proxy-secret-file FILE" in host.attempt_service("join-command", "d").stdout
    assert "requires --proxy-secret-file" in host.refusal("--proxy-secret-file", "")
    host.install("--proxy-secret-file", "", "--trusted-proxies", "", "--proxy-user-header", "")
    assert (host.path(path).exists(), host.path(drop_in).exists()) == (False, False)


def test_a_later_member_joins(host):
    assert "--secret-file: required because this node joins" in host.refusal("--join", "b", "--self", "a")
    host.install("--join", "b", "--self", "a", "--secret-file", "-", stdin=OLD)
    assert host.variables() == {"PEERCRON_JOIN": "b:7400", "PEERCRON_SELF": "a:7400", "PEERCRON_TLS": "auto"}


def test_data_without_its_secret_gets_no_new_one(host):
    host.write("/var/lib/peercron/node.json", b"", 0o600)
    assert "has the data of a cluster" in host.refusal("--peers", "a,b,c")


def test_a_worker_gets_urls_and_a_private_token(host):
    host.status = "worker w, voter https://a:8400"
    assert "--token-file: required" in host.refusal("--worker", "--addr", "a")
    output = host.install("--worker", "--addr", "a,b:1,https://c", "--token-file", "-", stdin=TOKEN.encode("utf-8-sig"))
    assert "the worker runs: worker w, voter" in output
    assert host.files()["/etc/peercron/worker.token"] == (0o600, f"{TOKEN}\n".encode())
    host.status = "worker w, the token has expired"
    assert "waits for its cluster: worker w, the token has expired" in host.install("--dc", "fra")
    urls = "https://a:8400,https://b:1,https://c"
    assert host.variables("peercron-worker") == {"PEERCRON_ADDR": urls, "PEERCRON_DC": "fra"}
    assert not host.path(UNIT).exists()


@pytest.mark.parametrize(
    ("arguments", "stdin", "expected"),
    [
        ([], "", "required: the host"),
        (["--peers", "b,c"], "", "none of --peers is this host"),
        (["--peers", "a,a"], "", "--peers: a:7400 is given twice"),
        (["--peers", "a", "--dc", "x\nPEERCRON_TLS=off"], "", "--dc: must not contain control characters"),
        (["--peers", "a", "--keep-history", "soon"], "", "--keep-history: "),
        (["--peers", "a", "--addr", "b"], "", "--addr: requires --worker"),
        (["--peers", "a", "--data-dir", "/home/x"], "", "read-only"),
        (["--peers", "a", "--secret-file", "/no/file"], "", "cannot read /no/file"),
        (["--peers", "a", "--secret-file", ""], "", "cannot be removed"),
        (["--peers", "a", "--secret-file", "-"], "\n", "the input is empty"),
        (["--peers", "a", "--secret-file", "-"], "short", "--secret-file: the secret has 5 bytes"),
        (["--peers", "a", "--secret-file", "-"], TOKEN, "has an access token"),
        (["--peers", "a", "--secret-file", "-"], OLD.encode("utf-8-sig"), "byte-order mark"),
        (["--peers", "a", "--secret-file", "-"], OLD.encode("utf-16-le"), "UTF-16"),
        (["--peers", "a", "--secret-file", "-"], OLD * 2000, "at most 65536 bytes"),
        (["--peers", "a", "--secret-file", "-", "--second-secret-file", "-"], OLD, "only one can read the pipe"),
        (["--worker", "--peers", "a"], "", "--peers: is a setting of nodes"),
        (["--worker", "--addr", "a", "--token-file", "-"], OLD, "must have only a token"),
    ],
    ids=lambda value: value[:30] if isinstance(value, str) else "",
)
def test_bad_input_is_refused_before_anything_changes(host, arguments, stdin, expected):
    output = host.refusal(*arguments, stdin=stdin)
    assert expected in output
    assert OLD not in output


def test_each_unsuitable_host_is_refused_with_the_remedy(host, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "jobs.toml").touch()
    host.failing.add("sh -c test")
    assert f"cannot use {tmp_path}/jobs.toml; put it into" in host.refusal("--peers", "a", "--seed", "jobs.toml")
    host.failing.add(host.python)
    assert "like /opt/peercron" in host.refusal("--peers", "a")
    host.version = 245
    assert "must be 247 or newer, not 245" in host.refusal("--peers", "a")
    host.path("/run/systemd/system").rmdir()
    assert "under another supervisor" in host.refusal("--peers", "a")
    host.as_root = False
    assert f"use: sudo {host.scripts}/peercron service" in host.refusal("--peers", "a")
    host.write("/usr/bin/peercron", b"", 0o755)  # as a package does
    assert "use: sudo peercron service" in host.refusal("--peers", "a")


def test_an_older_systemd_gets_the_folder_of_the_credentials_in_full(host):
    host.version = 249
    host.install("--peers", "a")
    assert "\nEnvironment=PEERCRON_SECRET_FILE=%t/credentials/%n/secret\n" in host.read_text(UNIT)


def test_needrestart_has_its_file_from_the_installation_or_an_upgrade_until_the_removal(by_hand):
    for command in ("upgrade", "install"):
        assert by_hand.attempt_service(command).exit_code == 0
        by_hand.path("/etc/needrestart/conf.d/peercron.conf").unlink()
    by_hand.install()
    assert by_hand.changes() == NO_RESTART
    by_hand.attempt_service("uninstall")
    assert not by_hand.path("/etc/needrestart").exists()


def test_a_dry_run_prints_the_files_but_no_secret(by_hand):
    before = by_hand.files()
    output = by_hand.install("--dry-run", "--secret-file", "-", "--smtp", "smtp://me:hidden@mail:587", stdin=NEW)
    assert all(text in output for text in (SECRET, "PEERCRON_PEERS=a:7400", f"ExecStart={by_hand.python} "))
    assert not any(text in output for text in (NEW, "hidden", "x y"))
    assert (by_hand.files(), by_hand.changes()) == (before, [])


def test_a_password_makes_the_settings_private(host):
    host.install("--peers", "a")
    host.install("--smtp", "smtp://me:hidden@mail:587")
    assert host.files()[ENV][0] == 0o640


def test_sudo_finds_the_command_although_it_ignores_usr_local(host):
    host.write("/etc/sudoers", b"Defaults    secure_path = /sbin:/bin:/usr/sbin:/usr/bin\n", 0o440)
    host.install("--peers", "a")
    assert os.readlink(host.path("/usr/bin/peercron")) == "/usr/local/bin/peercron"


def test_an_upgrade_names_the_new_programs_and_starts_nothing(host):
    assert (host.attempt_service("upgrade").exit_code, host.files(), host.calls) == (0, {}, [])
    host.install("--peers", "a")
    host.link("/run/peercron-sendmail", f"{host.scripts}/peercron-sendmail")
    host.python, host.scripts = "/new/python", "/new"
    assert "warning" not in host.attempt_service("upgrade").output
    assert host.changes() == ["systemctl daemon-reload", "systemctl try-restart peercron.service"]
    assert not any(b"venv" in content for _, content in host.files().values())
    assert os.readlink(host.path("/run/peercron-sendmail")) == "/new/peercron-sendmail"


@pytest.mark.parametrize(("is_package", "status"), [(True, 101), (True, 0), (True, 104), (True, 127), (False, 101)])
def test_a_package_neither_restarts_nor_stops_what_the_policy_forbids(host, monkeypatch, is_package, status):
    host.install("--peers", "a")
    attempt = host.attempt

    def with_policy(*command, **more):
        is_policy = command[:2] == ("/usr/sbin/policy-rc.d", "peercron.service")
        return subprocess.CompletedProcess(command, status) if is_policy else attempt(*command, **more)

    monkeypatch.setattr(host, "attempt", with_policy)
    if is_package:
        monkeypatch.setenv("DPKG_MAINTSCRIPT_PACKAGE", "peercron")
    is_forbidden = is_package and status == 101
    host.python = "/new/python"
    assert ("sudo systemctl restart peercron.service" in host.attempt_service("upgrade").output) == is_forbidden
    assert ("systemctl try-restart peercron.service" not in host.calls) == is_forbidden
    assert "/new/python" in host.read_text(UNIT)
    host.install()
    assert host.changes() == (RESTART if is_forbidden else NO_RESTART)
    assert host.attempt_service("uninstall").exit_code == 0
    assert any("--now" in call or "stop" in call for call in host.calls) != is_forbidden
    assert UNIT not in host.files()
    assert ("/run/systemd/system/peercron.service" in host.files()) == is_forbidden


def test_uninstall_leaves_what_brings_the_node_back(host):
    host.install("--peers", "a,b,c")
    host.write("/var/lib/peercron/node.json", b"", 0o600)
    before = host.files()
    output = host.attempt_service("uninstall").output
    assert "its data stays in /var/lib/peercron," in output
    assert "warning" not in output
    assert "systemctl disable --now peercron.service" in host.changes()
    assert set(host.files()) == {ENV, SECRET, "/var/lib/peercron/node.json", "/usr/local/bin/peercron"}
    assert (host.attempt_service("uninstall").exit_code, host.calls) == (0, [])
    host.install()
    assert host.files() == before


@pytest.mark.parametrize("flag", ["--self", "--http"])
def test_an_address_that_the_host_lacks_is_not_called_fine(host, flag):
    host.install("--peers", "a")
    result = host.attempt_service("install", flag, "192.0.2.77:7400")
    assert (result.exit_code, f"service install {flag} HOST:PORT" in result.output) == (1, True)


def test_a_new_member_gets_the_shared_settings_and_a_founder_those_without_secrets(host):
    shared = ["--smtp", "mail:25", "--beat", "https://watcher.invalid/hush", "--keep-history", "1w"]
    shared += ["--backup-dir", "/srv/backup"]
    printed = host.install("--peers", "a,b", "--dc", "fra", *shared)
    assert ("--smtp mail:25" in printed, "Add the same --beat" in printed, "hush" in printed) == (True, True, False)
    words = host.attempt_service("join-command", "d").stdout.split()
    assert words[2:] == ["service", "install", "--join", "a:7400", "--self", "d", *shared, "--secret-file", "-"]


def test_a_founder_that_joins_is_told_how_to_drop_its_peers(host):
    host.install("--peers", "a")
    assert "add --peers ''" in host.refusal("--join", "b", "--self", "a")
    host.install("--peers", "", "--join", "b", "--self", "a")
