"""`peercron job edit`, and the filters of `peercron job list`."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.errors import NoLeader
from peercron.formats.jobspec.parse import read_job
from tests.cli.conftest import Shell

pytestmark = pytest.mark.processes


def editor(folder: Path, *commands: str) -> str:
    """Create a fake editor, and return its path. Each start applies the next sed command to the edited file."""
    (folder / "commands").write_text("\n".join(commands) + "\n")
    program = folder / "editor"
    lines = ("#!/bin/sh", f'sed -i "$(head -n 1 {folder}/commands)" "$1"', f"sed -i 1d {folder}/commands")
    program.write_text("\n".join((*lines, 'touch -d tomorrow "$1"')) + "\n")
    program.chmod(0o755)
    return str(program)


@pytest.fixture
def hello(shell: Shell) -> Shell:
    shell.ok("job", "add", "hello", "--every", "5m", "--shell", "true")
    return shell


def test_an_edited_job_is_changed_after_a_question(hello: Shell, tmp_path: Path) -> None:
    done = hello("job", "edit", "hello", EDITOR=editor(tmp_path, "s/5m/10m/"), stdin="y\n")
    assert "every: 5m → 10m" in done.stdout
    assert hello.json("job", "show", "hello")["every"] == "10m"


def test_an_edit_keeps_the_spelling_of_a_param(hello: Shell, tmp_path: Path) -> None:
    hello("job", "edit", "hello", "--yes", EDITOR=editor(tmp_path, "$ a params = {v = 1.10}"))
    assert hello.json("job", "show", "hello")["params"] == {"v": "1.10"}


def test_an_invalid_text_opens_the_editor_again(hello: Shell, tmp_path: Path) -> None:
    done = hello("job", "edit", "hello", "--yes", EDITOR=editor(tmp_path, "s/5m/often/", "s/often/7m/"), stdin="y\n")
    assert "not valid: " in done.stderr
    assert hello.json("job", "show", "hello")["every"] == "7m"


def test_a_text_that_cannot_be_applied_now_is_kept(
    hello: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    hello.node.fails = NoLeader()
    failed = hello("job", "edit", "hello", "--yes", "--timeout", "1s", EDITOR=editor(tmp_path, "s/5m/10m/"))
    (kept,) = tmp_path.glob("peercron-edit-*.toml")
    assert (failed.exit_code, f"peercron apply -f {kept}" in failed.stderr) == (4, True)
    hello.node.fails = None
    hello.ok("apply", "-f", str(kept))
    assert hello.json("job", "show", "hello")["every"] == "10m"


def test_an_invalid_text_that_is_not_edited_again_is_kept(
    hello: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    failed = hello("job", "edit", "hello", EDITOR=editor(tmp_path, "s/5m/often/"), stdin="n\n")
    (kept,) = tmp_path.glob("peercron-edit-*.toml")
    assert f"peercron apply -f {kept}" in failed.stderr
    assert "often" in kept.read_text()


def test_an_unchanged_text_changes_nothing(hello: Shell, tmp_path: Path) -> None:
    revision = hello.json("job", "show", "hello")["revision"]
    assert hello("job", "edit", "hello", EDITOR=editor(tmp_path, "")).stdout == "no change\n"
    assert hello.json("job", "show", "hello")["revision"] == revision


def test_jobs_are_listed_by_state_and_in_order(hello: Shell) -> None:
    hello.ok("job", "add", "abc", "--shell", "exit 1")
    run_id = hello.json("job", "run", "abc")["id"]
    hello.node_does(hello.node.start_attempt(run_id))
    hello.node_does(hello.node.finish_attempt(run_id, exit_code=1))
    hello.ok("job", "pause", "hello")
    names = {state: hello.ok("job", "list", "--state", state, "-o", "name").split() for state in ("failing", "paused")}
    assert names == {"failing": ["abc"], "paused": ["hello"]}
    assert hello.ok("job", "list", "--sort", "name", "-o", "name").split() == ["abc", "hello"]
    assert hello.ok("job", "list", "--namespace", "ops", "-o", "name") == ""


@pytest.mark.parametrize(("command", "action"), [("s/5m/10m/", "update"), ("s/5m/5m/", "unchanged")])
def test_an_edit_is_printed_as_json(hello: Shell, tmp_path: Path, command: str, action: str) -> None:
    done = hello("job", "edit", "hello", "--yes", "-o", "json", EDITOR=editor(tmp_path, command))
    assert [change["action"] for change in json.loads(done.stdout)] == [action]


def test_an_edit_does_not_revert_a_change_that_was_made_meanwhile(hello: Shell, tmp_path: Path, monkeypatch) -> None:
    def edit_slowly(text, **_):
        hello.node_does(hello.node.do(PutJob(read_job({"name": "hello", "every": "5m", "shell": "theirs"}).definition)))
        return text.replace("5m", "10m")

    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr("click.edit", edit_slowly)
    failed = hello("job", "edit", "hello", "--yes")
    assert (failed.exit_code != 0, "your text is kept" in failed.stderr) == (True, True)
    assert hello.json("job", "show", "hello")["shell"] == "theirs"


@pytest.mark.parametrize(("answer", "names"), [("y", ["hi"]), ("n", ["hello", "hi"])])
def test_a_changed_name_moves_or_copies_the_job(hello: Shell, tmp_path: Path, answer: str, names: list[str]) -> None:
    hello("job", "edit", "hello", EDITOR=editor(tmp_path, "s/hello/hi/"), stdin=f"y\n{answer}\n")
    assert hello.ok("job", "list", "-o", "name").split() == names


def test_a_changed_name_moves_the_job_if_nothing_is_asked(hello: Shell, tmp_path: Path) -> None:
    assert "hello moves to" in hello.ok("job", "edit", "hello", "--yes", EDITOR=editor(tmp_path, "s/hello/hi/"))
    assert hello.ok("job", "list", "-o", "name").split() == ["hi"]


def test_a_changed_name_beside_a_further_job_needs_moved_from(hello: Shell, tmp_path: Path) -> None:
    renamed = editor(
        tmp_path, 's/"hello"/"other"\\nshell = "false"\\n[[jobs]]\\nname = "hi"/', '$ a moved_from = "hello"'
    )
    done = hello("job", "edit", "hello", "--yes", EDITOR=renamed, stdin="y\n")
    assert 'add moved_from = "hello"' in done.stderr
    assert sorted(hello.ok("job", "list", "-o", "name").split()) == ["hi", "other"]


def test_a_taken_name_is_not_blamed_on_another_change(hello: Shell, tmp_path: Path) -> None:
    hello.ok("job", "add", "hi", "--shell", "false")
    refused = hello(
        "job", "edit", "hello", EDITOR=editor(tmp_path, "s/hello/hi/"), stdin="y\ny\n", TMPDIR=str(tmp_path)
    )
    assert (refused.exit_code, "already a job default/hi" in refused.stderr) == (6, True)
    assert "the other change" not in refused.stderr


def test_a_changed_schedule_is_described_in_the_zone_of_the_job(shell: Shell, tmp_path: Path) -> None:
    shell.ok("job", "add", "a", "--schedule", "30 4 * * *", "--tz", "Europe/Berlin", "--shell", "true")
    output = shell.ok("job", "edit", "a", "--yes", EDITOR=editor(tmp_path, "s/30 4/30 5/"), TZ="Asia/Tokyo")
    assert ("05:30 Europe/Berlin" in output, "Tokyo" in output) == (True, False)
