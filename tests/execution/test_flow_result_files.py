"""A step can leave a result for later steps of its flow, and gets the results of earlier steps."""

from __future__ import annotations

import errno
import json
import os
import pwd
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from peercron.core.limits import NO_RETRY, RESULT_BYTES_MAX
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.execution.flow_result_files import (
    StepResult,
    _prefix,
    encode_result,
    parse_result,
    remove_left_files,
)
from peercron.execution.temporary_folders import PARENTS
from tests.execution.conftest import Harness
from tests.execution.guardian.guardian_in_manual_time import launch

EARLIER = '{"extract":{"rows":5}}'


@pytest.mark.processes
@pytest.mark.parametrize(
    ("shell", "result"),
    [
        ("echo rows=5 > $PEERCRON_RESULT; echo 'file=a=b c' >> $PEERCRON_RESULT", {"rows": "5", "file": "a=b c"}),
        ("""echo '{"rows": [1, 2]}' > $PEERCRON_RESULT""", {"rows": [1, 2]}),
        ("cat $PEERCRON_RESULTS > $PEERCRON_RESULT", json.loads(EARLIER)),
    ],
)
async def test_a_command_leaves_values_for_later_steps(node: Harness, shell: str, result: object) -> None:
    ended = await node.run(shell, results=EARLIER)
    assert (json.loads(ended.result), ended.reason) == (result, "")


@pytest.mark.processes
async def test_a_command_that_leaves_nothing_has_no_result(node: Harness) -> None:
    assert (await node.run("true", results="{}")).result == ""
    alone = await node.run("echo ${PEERCRON_RESULT-none}")
    assert (alone.output_tail, alone.result) == ("none\n", "")


@pytest.mark.processes
@pytest.mark.parametrize(
    ("shell", "problem"),
    [
        (f"head -c {RESULT_BYTES_MAX + 1} /dev/zero > $PEERCRON_RESULT", "longer than 16384 bytes"),
        ("echo nothing > $PEERCRON_RESULT", "'nothing' is not of the form key=value"),
        ("echo '{' > $PEERCRON_RESULT", "it is not valid JSON: Expecting"),
        ("rm $PEERCRON_RESULT; mkfifo $PEERCRON_RESULT", ""),
        ("rm $PEERCRON_RESULT; ln -s /etc/passwd $PEERCRON_RESULT", "symbolic links"),
    ],
)
async def test_a_bad_result_is_dropped_and_the_report_says_why(node: Harness, shell: str, problem: str) -> None:
    ended = await node.run(shell, results="{}")
    assert (ended.outcome, ended.result) == (AttemptState.SUCCEEDED, "")
    assert (ended.reason, problem in ended.result_dropped) == ("", True)


@pytest.mark.processes
async def test_a_failed_attempt_leaves_no_result(node: Harness) -> None:
    ended = await node.run("echo rows=5 > $PEERCRON_RESULT; exit 1", results="{}")
    assert (ended.result, ended.reason) == ("", "exit code 1")


@pytest.mark.root
@pytest.mark.skipif(os.getuid() != 0, reason="only root can run a command as another user")
async def test_the_result_files_belong_to_the_user_of_the_job_and_are_removed(node: Harness) -> None:
    task = CommandTask(shell="cat $PEERCRON_RESULTS >> $PEERCRON_RESULT; echo $PEERCRON_RESULT", user="nobody")
    ended = await node.run(task, results=EARLIER)
    assert json.loads(ended.result) == json.loads(EARLIER)
    assert _prefix(str(node.data_dir / "attempts")) in ended.output_tail
    assert left_folders(node) == []


def left_folders(node: Harness) -> list[Path]:
    """Return the folders with files of this node's attempts."""
    return list(Path(PARENTS[0]).glob(f"{_prefix(str(node.data_dir / 'output'))}*"))


@pytest.mark.processes
async def test_the_use_of_processor_and_memory_is_measured(node: Harness) -> None:
    busy = "sum(range(6_000_000)); b = bytearray(60_000_000)"
    ended = await node.run(f"python3 -c '{busy}' & wait")
    assert 20 <= ended.cpu_ms <= ended.finished_ms - (ended.started_ms or 0) + 100
    assert 60_000_000 <= ended.peak_bytes < 200_000_000
    assert (await node.run("true")).peak_bytes < 60_000_000, "each attempt is measured by itself"


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b'{"a":' + b"[" * 7_000 + b"]" * 7_000 + b"}", "nested"),
        (b'{"a":' + b"[" * 100 + b"]" * 100 + b"}", "nested"),
        (b'{"a":' * 101 + b"1" + b"}" * 101, "nested"),
        (b'{"a":"\\ud800"}', "not valid Unicode"),
        (b'{"a":NaN}', "Out of range"),
        (b"a=\xff", "not UTF-8"),
        (b"a=1\n =2", "' =2' is not of the form"),
    ],
)
def test_a_result_that_others_cannot_read_is_dropped_with_a_reason(data: bytes, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_result(data)


def test_a_result_may_have_a_byte_order_mark_and_empty_lines() -> None:
    assert parse_result("\ufeffrows=5\r\n\r\nfile = ä\r\n".encode()) == '{"rows":"5","file":" ä"}'


def test_only_the_end_of_a_line_ends_a_value() -> None:
    """`str.splitlines` would also split a value at some characters that it may contain."""
    value = "page 1\f2\u2028\x85\r3"
    assert json.loads(parse_result(f"text={value}\r\nrows=5\n".encode())) == {"text": value, "rows": "5"}


def test_files_that_cannot_be_given_to_the_user_leave_the_error_to_the_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(os, "chown", refuse)
    files = StepResult(launch("k", results="{}", user="nobody"), str(tmp_path))
    assert files.variables
    assert files.take() == ("", "")


def test_files_that_cannot_be_written_leave_no_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("peercron.execution.flow_result_files._write_files", fail)
    with pytest.raises(OSError, match="No space left"):
        StepResult(launch("k", results="{}"), str(tmp_path))
    assert [each for parent in PARENTS for each in Path(parent).glob(f"{_prefix(str(tmp_path))}*")] == []


def test_a_result_may_be_nested_100_levels_deep() -> None:
    assert parse_result(b'{"a":' + b"[" * 99 + b"]" * 99 + b"}")
    assert parse_result(b'{"a":' * 100 + b"1" + b"}" * 100)
    assert parse_result(b'{"a": [1, null], "b": 2}') == '{"a":[1,null],"b":2}'


def test_a_result_has_a_maximum_size_as_text_and_as_json() -> None:
    longest = "x" * (RESULT_BYTES_MAX - len('{"a":""}'))
    assert len(parse_result(f'{{"a":"{longest}"}}'.encode())) == len(encode_result({"a": longest})) == RESULT_BYTES_MAX
    for text, why in ((f'{{"a":"{longest}"}} ', "it is longer than 16384"), (f"a={longest}x", "as JSON, it is longer")):
        with pytest.raises(ValueError, match=why):
            parse_result(text.encode())


@pytest.mark.parametrize(
    ("text", "found"), [("a=1", ('{"a":"1"}', "")), (" \n", ("", "")), ("a", ("", "'a' is not of the form key=value"))]
)
def test_the_files_of_a_step_are_removed_when_its_result_is_taken(text: str, found: tuple[str, str]) -> None:
    step = StepResult(launch("k", results=EARLIER), "/own")
    earlier, own = (Path(step.variables[name]) for name in ("PEERCRON_RESULTS", "PEERCRON_RESULT"))
    assert (earlier.read_text(), own.read_text()) == (EARLIER, "")
    own.write_text(text)
    assert step.take() == found
    assert not own.parent.exists()


def test_a_command_may_remove_the_folder_of_its_files() -> None:
    step = StepResult(launch("k", results=EARLIER), "/own")
    shutil.rmtree(Path(step.variables["PEERCRON_RESULT"]).parent)
    assert step.take() == ("", "No such file or directory")


def test_a_result_is_read_only_from_a_file_of_the_command(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("a=1")
    replacements: list[tuple[Callable[[str], object], tuple[str, str]]] = [
        (lambda path: os.symlink(tmp_path / "secret", path), ("", os.strerror(errno.ELOOP))),
        (os.mkfifo, ("", "")),
        (lambda path: Path(path).write_text("a=" + "x" * RESULT_BYTES_MAX), ("", "it is longer than 16384 bytes")),
    ]
    for replace, found in replacements:
        step = StepResult(launch("k", results="{}"), "/own")
        os.unlink(step.variables["PEERCRON_RESULT"])
        replace(step.variables["PEERCRON_RESULT"])
        assert step.take() == found


def test_a_new_guardian_removes_the_files_of_killed_shepherds_of_its_node() -> None:
    own, other = (StepResult(launch("k", results="{}"), outputs) for outputs in ("/own", "/other"))
    not_a_folder = Path(PARENTS[0], f"{_prefix('/own')}{os.getpid()}")
    not_a_folder.touch()  # `remove_left_files` removes only folders: it must skip this file
    remove_left_files("/own")
    not_a_folder.unlink()
    assert [Path(step.variables["PEERCRON_RESULT"]).exists() for step in (own, other)] == [False, True]
    other.take()


@pytest.mark.parametrize("name", ["www", "33"])
def test_the_user_of_the_job_owns_the_folder_and_both_files(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    user, owners = pwd.struct_passwd(("www", "x", 33, 34, "", "/", "")), {}
    monkeypatch.setattr(pwd, "getpwnam", {"www": user}.__getitem__)
    monkeypatch.setattr(pwd, "getpwuid", {33: user}.__getitem__)
    monkeypatch.setattr(os, "chown", lambda path, uid, gid: owners.update({path: (uid, gid)}))
    step = StepResult(launch("k", results="{}", user=name), "/own")
    files = step.variables.values()
    assert owners == dict.fromkeys([*files, os.path.dirname(next(iter(files)))], (33, 34))
    step.take()


@pytest.mark.parametrize("fields", [{}, {"results": "{}", "worker": True}])
def test_only_commands_of_a_flow_get_files(fields: dict[str, object]) -> None:
    step = StepResult(launch("k", **fields), "/own")
    assert (step.variables, step.take()) == ({}, ("", ""))


@pytest.mark.processes
async def test_an_attempt_that_lacks_input_fails_without_a_start_and_a_retry(node: Harness) -> None:
    ended = await node.run("echo ran", problem="it was too long")
    assert (ended.outcome, ended.reason) == (AttemptState.FAILED, "cannot start: it was too long")
    assert (ended.started_ms, ended.output_tail, ended.retry_after_ms) == (None, "", NO_RETRY)
