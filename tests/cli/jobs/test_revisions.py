"""`peercron job revisions`, `rollback` and `move`."""

from __future__ import annotations

import pytest

from tests.cli.conftest import Shell


@pytest.fixture
def changed(shell: Shell) -> Shell:
    for timeout in ("10m", "15m"):
        text = f'[[jobs]]\nname = "hello"\nshell = "true"\ntimeout = "{timeout}"\n'
        assert shell("apply", "-f", "-", stdin=text).exit_code == 0
    return shell


def test_revisions_are_listed_in_80_columns_and_shown_as_a_diff(changed: Shell) -> None:
    lines = changed.ok("job", "revisions", "hello").splitlines()
    assert (len(lines), lines[1].endswith("Timeout 10 min → 15 min"), max(map(len, lines)) <= 80) == (3, True, True)
    assert '- timeout = "10m"\n+ timeout = "15m"\n' in changed.ok("job", "revisions", "hello", "2")
    assert changed.json("job", "revisions", "hello", "2", "1")["diff"][-1] == '+ timeout = "10m"'


def test_a_rollback_restores_the_revision_before_unless_it_is_a_dry_run(changed: Shell) -> None:
    assert "would restore revision 1 as revision 3" in changed.ok("job", "rollback", "hello", "--dry-run")
    assert changed.json("job", "show", "hello")["timeout"] == "15m"
    assert changed.json("job", "rollback", "hello")["revision_number"] == 3
    assert changed.json("job", "show", "hello")["timeout"] == "10m"
    assert "revisions 1 to 3 are kept" in changed("job", "rollback", "hello", "7").stderr


def test_a_job_moves_to_another_namespace(changed: Shell) -> None:
    changed.ok("job", "move", "hello", "billing/hi")
    assert changed.ok("job", "revisions", "billing/hi", "-o", "name").split() == ["3", "2", "1"]


def test_a_move_to_a_taken_name_is_a_conflict(changed: Shell) -> None:
    changed.ok("job", "add", "taken", "--shell", "true")
    refused = changed("job", "move", "hello", "taken")
    assert (refused.exit_code, "there is already a job default/taken" in refused.stderr) == (6, True)
