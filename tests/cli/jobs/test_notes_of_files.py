"""The command line prints every note that a node has on a job file."""

from __future__ import annotations

import json
from pathlib import Path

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
    shell.ok("job", "pause", "a")
    text = KEPT_POOL + JOB
    (on_job,) = json.loads(shell.ok("plan", "-f", "-", "-o", "json", stdin=text))[0]["notes"]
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
    send = jobs_toml._send
    monkeypatch.setattr(jobs_toml, "_send", lambda *args, **more: send(*args, **more) | {"notes": ["one", "two"]})
    assert shell.ok(*command, "-f", "-", stdin=JOB).splitlines()[-3:-1] == ["note: one", "note: two"]
    assert shell(*command, "-f", "-", "-o", "json", stdin=JOB).stderr == "note: one\nnote: two\n"


@pytest.mark.parametrize(
    ("key", "start"),
    [
        ('pool = "db"', "pool: db does not exist"),
        ('notify = "ops"', "notify: there is no channel ops"),
        ('nodes = ["n9"]', "nodes: this cluster has no node n9"),
        ('workers = ["web"]', "workers: no worker has joined web"),
        ('env = {A = {secret = "a"}}', "secret: default/a does not exist"),
    ],
)
def test_no_change_comes_with_the_keys_that_still_have_no_effect(shell: Shell, key: str, start: str) -> None:
    shell.ok("apply", "-f", "-", stdin=JOB + key)
    note, last = shell.ok("plan", "-f", "-", "--detailed-exitcode", stdin=JOB + key).splitlines()
    assert (note.startswith(f"note: a: {start}"), last) == (True, "no change")


def test_an_unchanged_job_gets_no_note_on_a_mere_suspicion(shell: Shell) -> None:
    by_hand = '[[jobs]]\nname = "a"\nshell = "x"\n'
    assert "only by hand" in shell.ok("apply", "-f", "-", stdin=by_hand)
    assert shell.ok("plan", "-f", "-", stdin=by_hand) == "no change\n"


def test_a_repeated_apply_has_the_notes_of_the_lost_answer(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    shell.ok("apply", "-f", "-", stdin=POOL)
    monkeypatch.setattr("peercron.client.idempotency.key_header", lambda method, path: {"Idempotency-Key": "same"})
    text, both = f'{KEPT_POOL}[[jobs]]\nname = "a"\nshell = "x"\nnotify = "ops"', f"{shell.url},{shell.url}"
    first, second = (shell("apply", "-f", "-", stdin=text, PEERCRON_ADDR=both).output for _ in range(2))
    *notes, last = second.splitlines()
    assert "the first answer was lost" in last
    assert len(notes) == 3
    assert set(notes) == {line.replace("    note:", "note: a:") for line in first.splitlines() if "note:" in line}


@pytest.mark.parametrize("form", [("-o", "name"), ("-q",)])
def test_job_add_prints_notes_that_fit_no_row_on_stderr(shell: Shell, form: tuple[str, ...]) -> None:
    result = shell("job", "add", "a", "--every", "1h", "--shell", "x", "--notify", "ops", *form)
    assert (result.stderr.startswith("note: notify: there is no channel ops"), "note" in result.stdout) == (True, False)


@pytest.mark.parametrize("command", ["--apply", "--dry-run"])
def test_an_import_of_a_crontab_prints_the_notes_of_the_node_once(shell: Shell, tmp_path: Path, command: str) -> None:
    (path := tmp_path / "tab").write_text("CRON_TZ=Europe/Berlin\n30 2 * * * /srv/backup\n")
    args = ("crontab", "import", command, str(path))
    assert shell(*args[:2], "--dry-run", args[3], "-o", "name").stderr.count("does not exist in Europe/Berlin") == 1
    assert shell.ok(*args).count("does not exist in Europe/Berlin: the clocks go forward, so that slot runs") == 1


@pytest.mark.parametrize("added", ['timeout = "1h"', '[[jobs]]\nname = "new"\nevery = "2h"\nshell = "y"'])
def test_job_edit_is_no_file_that_the_other_jobs_have_left(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, added: str
) -> None:
    shell.ok("apply", "-f", "-", stdin='owner = "ops"\n' + JOB + JOB.replace('"a"', '"other"'))
    assert "other" in shell("plan", "-f", "-", stdin=f'owner = "ops"\n{JOB}').stderr
    monkeypatch.setattr("click.edit", lambda text, **_: text + added)
    result = shell("job", "edit", "a", "--yes")
    assert (result.exit_code, "note:" in result.output) == (0, False)
