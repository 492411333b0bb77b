"""The command line prints every note that a node has on a job file."""

from __future__ import annotations

import json
from typing import Any

import pytest

from peercron.cli.jobs import jobs_toml
from tests.cli.conftest import Shell

COMMANDS = [("plan",), ("apply",), ("apply", "--dry-run")]
POOL = "[pools.db]\nsize = 2\n"
KEPT_POOL = "[pools.db]\nsize = 3\nif_missing = true\n"
ON_POOL = "note: pool db: it keeps the cluster's size; to change that, remove `if_missing`"
JOB = '[[jobs]]\nname = "a"\nevery = "1h"\nshell = "x"\n'


@pytest.mark.parametrize("command", COMMANDS)
def test_the_note_of_an_unchanged_pool_is_printed(shell: Shell, command: tuple[str, ...]) -> None:
    shell.ok("apply", "-f", "-", stdin=POOL + JOB)
    assert shell.ok(*command, "-f", "-", stdin=KEPT_POOL + JOB).splitlines()[:-1] == [ON_POOL]


@pytest.mark.parametrize("command", COMMANDS)
def test_programs_get_their_rows_and_the_other_notes_on_stderr(shell: Shell, command: tuple[str, ...]) -> None:
    shell.ok("apply", "-f", "-", stdin=POOL + JOB)
    text, on_job = KEPT_POOL + JOB + 'pause = {why = "x"}', "pause: has no effect without paused = true"
    as_json = shell(*command, "-f", "-", "-o", "json", stdin=text)
    assert json.loads(as_json.stdout) == [{"job": "default/a", "action": "unchanged", "notes": [on_job]}]
    assert as_json.stderr.splitlines() == [ON_POOL]
    names, quiet = (shell(*command, "-f", "-", *form, stdin=text) for form in (("-o", "name"), ("-q",)))
    assert (names.stdout, quiet.stdout.strip()) == ("default/a\n", "")
    assert names.stderr.splitlines() == quiet.stderr.splitlines() == [ON_POOL, f"note: a: {on_job}"]


@pytest.mark.parametrize("command", COMMANDS)
def test_the_notes_on_the_whole_file_come_before_the_last_line(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, command: tuple[str, ...]
) -> None:
    send = jobs_toml.send_to_any_release

    def with_notes(*args: Any) -> Any:
        answer = send(*args)
        return type("Answer", (), {"json": answer.json | {"notes": ["one", "two"]}})

    monkeypatch.setattr(jobs_toml, "send_to_any_release", with_notes)
    assert shell.ok(*command, "-f", "-", stdin=JOB).splitlines()[-3:-1] == ["note: one", "note: two"]
    assert shell(*command, "-f", "-", "-o", "json", stdin=JOB).stderr == "note: one\nnote: two\n"
