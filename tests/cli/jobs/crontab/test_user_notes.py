"""`crontab import` says what jobs lack until `--job-users` names their user, and `plan` refuses them."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.cli.jobs.crontab import pam_settings
from tests.cli.conftest import Shell


@pytest.fixture
def tab(tmp_path: Path, etc: Path) -> str:
    (etc / "security/limits.d").mkdir(parents=True)
    (etc / "environment").write_text('PATH=/bin\n#OLD=1\nexport PROXY="http://u:secret@p"\nOWN=1\n')
    (etc / "security/limits.d/db.conf").write_text("ann soft nofile 9000\nbob - nproc 5\n* - maxlogins 1\n")
    (tmp_path / "tab").write_text("OWN=2\n@daily sudo backup\n")
    return str(tmp_path / "tab")


def as_service(shell: Shell, monkeypatch: pytest.MonkeyPatch, *named: str) -> None:
    status = shell.node.status() | {"runs_as": "peercron", "job_users": list(named)}
    monkeypatch.setattr(shell.node, "status", lambda: status)


@pytest.mark.parametrize("command", [("check",), ("import",)])
def test_an_import_names_what_cron_gave_and_the_option_that_gives_it(shell, monkeypatch, tab, etc, command) -> None:
    as_service(shell, monkeypatch)
    notes = shell("crontab", *command, "--user", "ann", tab).stderr
    assert f"what cron gives them: PROXY of {etc}/environment; nofile of {etc}/security/limits.d/db.conf\n" in notes
    assert notes.endswith("sudo peercron service install --job-users ann\n")


def test_the_command_keeps_the_users_that_are_named_and_a_named_user_lacks_nothing(shell, monkeypatch, tab) -> None:
    as_service(shell, monkeypatch, "root", "ann")
    shell.ok("channel", "set", "ops", "mail", "ops@example.org")
    assert shell("crontab", "import", "--apply", "--user", "ann", "--notify", "ops", tab).stderr == ""
    notes = shell("crontab", "import", "--dry-run", tab).stderr
    assert notes.endswith("--job-users root,ann,peercron\n")


@pytest.mark.parametrize(
    ("domain", "covers"),
    [("root", True), ("*", False), ("@root", False), (":0", True), ("1000:", False), ("0:5", True), ("@:0", True)],
)
def test_limits_cover_root_as_on_debian(etc: Path, domain: str, covers: bool) -> None:
    (etc / "security").mkdir(parents=True)
    (etc / "security/limits.conf").write_text(f"{domain} soft core 0\n")
    assert bool(pam_settings.limits("root")) is covers


@pytest.mark.parametrize(
    ("keys", "note"),
    [
        ('user = "postgres"\nshell = "pg_dump"', "sudo peercron service install --job-users ann,postgres"),
        ('user = "postgres"\nshell = "x"\nworkers = ["web"]', ""),
        ('user = "ann"\nshell = "sudo x"', ""),
        ('user = "peercron"\nshell = "x"', ""),
        ('shell = "x"', ""),
    ],
)
def test_a_user_that_the_only_host_cannot_take_is_refused(
    shell: Shell, monkeypatch, tmp_path: Path, keys: str, note: str
) -> None:
    as_service(shell, monkeypatch, "ann")
    (tmp_path / "jobs.toml").write_text(f'[[jobs]]\nname = "a"\n{keys}\n')
    result = shell("plan", "-f", str(tmp_path / "jobs.toml"))
    assert (note in result.stderr, result.exit_code) == (True, 2 * bool(note))


@pytest.mark.parametrize(("named", "user"), [("root", "0"), ("0", "root")])
def test_a_plan_knows_a_user_by_name_and_by_number(shell: Shell, monkeypatch, tmp_path: Path, named, user) -> None:
    as_service(shell, monkeypatch, named)
    (tmp_path / "jobs.toml").write_text(f'[[jobs]]\nname = "a"\nuser = "{user}"\nshell = "x"\n')
    assert "--job-users" not in shell.ok("plan", "-f", str(tmp_path / "jobs.toml"))


@pytest.mark.parametrize("command", [("check",), ("import", "--dry-run")])
def test_the_advice_for_other_hosts_keeps_the_users_that_they_name(shell, monkeypatch, tab, command) -> None:
    as_service(shell, monkeypatch)
    notes = shell("crontab", *command, "--user", "ann", "--workers", "web", tab).stderr
    assert "with the users in its /etc/peercron/job-users added: sudo peercron service install --job-users" in notes
