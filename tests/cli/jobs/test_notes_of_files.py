"""The command line prints every note that a node has on a job file."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from peercron.cli.jobs import jobs_toml
from tests.cli.conftest import Shell

COMMANDS = [("plan",), ("apply",), ("apply", "--dry-run")]
POOL = "[pools.db]\nsize = 2\n"
JOB = '[[jobs]]\nname = "a"\nevery = "1h"\nshell = "x"\n'
ON_POOL = "note: pool db: it stays with the owner db, whose files can change it"


@pytest.mark.parametrize("command", COMMANDS)
def test_programs_get_their_rows_and_the_other_notes_on_stderr(shell: Shell, command: tuple[str, ...]) -> None:
    text = f'owner = "ops"\n{POOL}{JOB}'
    for each in (f'owner = "db"\n{POOL}', text):
        shell.ok("apply", "-f", "-", stdin=each)
    assert shell.ok(*command, "-f", "-", stdin=text).splitlines()[:-1] == [ON_POOL]
    shell.ok("job", "pause", "a")
    as_json = shell(*command, "-f", "-", "-o", "json", stdin=text)
    ((on_job,),) = [row["notes"] for row in json.loads(as_json.stdout)]
    assert as_json.stderr.splitlines() == [ON_POOL]
    names, quiet = (shell(*command, "-f", "-", *form, stdin=text) for form in (("-o", "name"), ("-q",)))
    assert (names.stdout, quiet.stdout.strip()) == ("default/a\n", "")
    assert names.stderr.splitlines() == quiet.stderr.splitlines() == [ON_POOL, f"note: a: {on_job}"]


@pytest.mark.parametrize("command", COMMANDS)
def test_the_notes_of_an_older_node_on_the_whole_file_come_before_the_last_line(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, command: tuple[str, ...]
) -> None:
    send = jobs_toml._send
    monkeypatch.setattr(jobs_toml, "_send", lambda *args, **more: send(*args, **more) | {"notes": ["one", "two"]})
    assert shell.ok(*command, "-f", "-", stdin=JOB).splitlines()[-3:-1] == ["note: one", "note: two"]
    assert shell(*command, "-f", "-", "-o", "json", stdin=JOB).stderr == "note: one\nnote: two\n"


@pytest.mark.parametrize(
    ("key", "start"),
    [
        ('nodes = ["n9"]', "nodes: this cluster has no node n9"),
        ('workers = ["web"]', "workers: no worker has joined web"),
        ('env = {A = {secret = "a"}}', "secret: default/a does not exist"),
    ],
)
def test_a_new_job_gets_a_note_on_the_hosts_and_secrets_that_it_lacks(shell: Shell, key: str, start: str) -> None:
    assert f"    note: {start}" in shell.ok("apply", "-f", "-", stdin=JOB + key)
    assert shell.ok("plan", "-f", "-", "--detailed-exitcode", stdin=JOB + key) == "no change\n"


@pytest.mark.parametrize("form", [("-o", "name"), ("-q",)])
def test_job_add_prints_notes_that_fit_no_row_on_stderr(shell: Shell, form: tuple[str, ...]) -> None:
    result = shell("job", "add", "a", "--every", "1h", "--shell", "x", "--node", "n9", *form)
    assert (result.stderr.startswith("note: nodes: this cluster has no"), "note" in result.stdout) == (True, False)


@pytest.mark.parametrize("command", ["--apply", "--dry-run"])
def test_an_import_of_a_crontab_prints_the_notes_of_the_node_once(shell: Shell, tmp_path: Path, command: str) -> None:
    (path := tmp_path / "tab").write_text("30 2 * * * /srv/backup\n0 3 * * * /srv/tidy\n")
    assert shell("crontab", "import", command, "--node", "n9", str(path)).output.count("has no node n9") == 1


@pytest.mark.parametrize("added", ['timeout = "1h"', '[[jobs]]\nname = "new"\nevery = "2h"\nshell = "y"'])
def test_job_edit_is_no_file_that_the_other_jobs_have_left(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, added: str
) -> None:
    shell.ok("apply", "-f", "-", stdin='owner = "ops"\n' + JOB + JOB.replace('"a"', '"other"'))
    assert "other" in shell("plan", "-f", "-", stdin=f'owner = "ops"\n{JOB}').stderr
    monkeypatch.setattr("click.edit", lambda text, **_: text + added)
    result = shell("job", "edit", "a", "--yes")
    assert (result.exit_code, "note:" in result.output) == (0, False)
