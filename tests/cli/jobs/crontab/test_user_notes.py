"""`crontab import` says what jobs lack until `--job-users` names their user, and `plan` refuses them."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cli.conftest import Shell


@pytest.fixture
def tab(tmp_path: Path) -> str:
    (tmp_path / "tab").write_text("OWN=2\n@daily sudo backup\n")
    return str(tmp_path / "tab")


def as_service(shell: Shell, monkeypatch: pytest.MonkeyPatch, *named: str) -> None:
    status = shell.node.status() | {"runs_as": "peercron", "job_users": list(named)}
    monkeypatch.setattr(shell.node, "status", lambda: status)


@pytest.mark.parametrize("command", [("check",), ("import",)])
def test_an_import_names_the_option_that_allows_the_user(shell, monkeypatch, tab, command) -> None:
    as_service(shell, monkeypatch)
    notes = shell("crontab", *command, "--user", "ann", tab).stderr
    assert notes.endswith("sudo peercron service install --job-users ann\n")


def test_the_command_keeps_the_users_that_are_named_and_a_named_user_lacks_nothing(shell, monkeypatch, tab) -> None:
    as_service(shell, monkeypatch, "root", "ann")
    shell.ok("channel", "set", "ops", "mail", "ops@example.org")
    assert shell("crontab", "import", "--apply", "--user", "ann", "--notify", "ops", tab).stderr == ""
    notes = shell("crontab", "import", "--dry-run", "--user", "bob", tab).stderr
    assert notes.endswith("--job-users root,ann,bob\n")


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
