"""The output of a command is kept within limits, and does not affect other attempts."""

from __future__ import annotations

import errno
import fcntl
import os
import selectors
import signal
import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.limits import ATTEMPT_OUTPUT_BYTES, OUTPUT_SEGMENT_BYTES, OUTPUT_TAIL_BYTES_MAX
from peercron.core.model.runs import AttemptState
from peercron.execution.outputs import pruner
from peercron.execution.outputs.checksums import lacks_checksum
from peercron.execution.outputs.output import Output, shorten_tail, split_tail, text_tail
from peercron.execution.outputs.pieces import read_pieces, size_of
from peercron.execution.shepherd import command_process
from peercron.formats.outputs.short_form import GAP_LINE_BYTES_MAX, HEAD_BYTES_MAX
from peercron.system.text.error_lines import find_error_line
from tests.execution.conftest import Harness, is_dead
from tests.polling import until


def written(path: Path, *chunks: bytes) -> Output:
    output = Output(str(path))
    for chunk in chunks:
        output.write(chunk)
    output.finish()
    return output


def test_any_number_of_dropped_bytes_fits_into_its_line() -> None:
    assert len(f"\n... {2**63} bytes dropped ...\n") <= GAP_LINE_BYTES_MAX


def test_no_output_creates_no_file(tmp_path: Path) -> None:
    written(tmp_path / "o")
    assert not (tmp_path / "o").exists()


def test_only_the_owner_can_read_output(tmp_path: Path) -> None:
    written(tmp_path / "o", b"x")
    assert (tmp_path / "o").stat().st_mode & 0o777 == 0o600


def test_an_old_file_is_replaced(tmp_path: Path) -> None:
    (tmp_path / "o").write_bytes(b"old and long")
    written(tmp_path / "o", b"new")
    assert (tmp_path / "o").read_bytes() == b"new"


def test_a_full_disk_loses_the_file_and_keeps_the_tail(tmp_path: Path) -> None:
    (tmp_path / "o").symlink_to("/dev/full")
    output = written(tmp_path / "o", b"a" * 70_000, b"the end")
    assert output.error == "No space left on device"
    assert output.tail().endswith("the end")


def test_the_tail_may_begin_in_the_first_part_of_the_output(tmp_path: Path) -> None:
    output = written(tmp_path / "o", b"x" * (HEAD_BYTES_MAX - 3), b"abcdef")
    before, text = split_tail(output.tail())
    assert text == "x" * (len(text) - 6) + "abcdef"
    assert before == HEAD_BYTES_MAX + 3 - len(text)


@given(st.binary(max_size=3 * OUTPUT_TAIL_BYTES_MAX) | st.text(max_size=2_000).map(str.encode))
def test_a_tail_is_valid_text_within_its_limit_and_counts_what_is_missing(data: bytes) -> None:
    tail = text_tail(data)
    assert len(tail.encode()) <= OUTPUT_TAIL_BYTES_MAX
    clean = data.decode(errors="replace")
    before, text = split_tail(tail)
    assert text == data[before:].decode(errors="replace")
    assert clean.endswith(text)
    assert (before == 0) == (len(clean.encode()) <= OUTPUT_TAIL_BYTES_MAX)


@pytest.mark.parametrize("limit", [300, 301, 302])
def test_a_tail_of_invalid_text_is_as_long_as_its_limit_allows(limit: int) -> None:
    """Each invalid byte becomes a character of three bytes."""
    before, text = split_tail(text_tail(b"\xff" * 1_000, limit=limit))
    room = limit - len(f"... {2**63} bytes before this ...\n")
    assert (before, text) == (1_000 - room // 3, "\ufffd" * (room // 3))


def test_a_tail_begins_with_a_whole_line() -> None:
    lines = [f"line {n:04}\n" for n in range(1_000)]
    before, text = split_tail(text_tail("".join(lines).encode()))
    assert text == "".join(lines[before // len(lines[0]) :])


def test_a_tail_that_is_cut_twice_counts_all_missing_bytes() -> None:
    data = b"x" * 10_000 + b"the end"
    short = shorten_tail(text_tail(data), 512)
    before, text = split_tail(short)
    assert len(short) <= 512
    assert (before + len(text), text[-7:]) == (len(data), "the end")
    assert shorten_tail("short\n", 512) == "short\n"


@pytest.mark.parametrize("earlier", [0, 30_000, 400_000])
@pytest.mark.parametrize("error", ["java.io.IOException: disk full", "FATAL: " + "ü" * 3_000 + " is locked"])
def test_the_tail_of_a_failure_keeps_the_error_line_before_a_long_trace(
    tmp_path: Path, earlier: int, error: str
) -> None:
    data = ("fine\n" * earlier + f"{error}\n" + "\tat a.B.c(B.java:1)\n" * 1_024 + "cleaning up\n").encode()
    output = written(tmp_path / "out", data[:-30_000], data[-30_000:])
    tail = output.tail(has_failed=True)
    for text, limit in ((tail, OUTPUT_TAIL_BYTES_MAX), (shorten_tail(tail, 512, has_failed=True), 512)):
        line, (before, end) = find_error_line(text), split_tail(text)
        assert (line.text[:20], line.text[-10:], line.is_error) == (error[:20], error[-10:], True)
        assert len(text.encode()) <= limit
        assert end.encode() == data[before:]
    assert error[:20] not in output.tail()


def test_an_error_line_that_is_in_the_tail_is_not_repeated(tmp_path: Path) -> None:
    output = written(tmp_path / "out", b"fine\n" * 1_000 + b"error: disk full\nbye\n")
    assert output.tail(has_failed=True) == output.tail()


def test_a_full_disk_is_named_at_the_end_of_what_was_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def write(descriptor: int, data: bytes) -> int:
        if os.lseek(descriptor, 0, os.SEEK_CUR) + len(data) > 200:
            raise OSError(errno.ENOSPC, "No space left on device")
        return real(descriptor, data)

    real = os.write
    monkeypatch.setattr(os, "write", write)
    written(tmp_path / "o", b"a" * 150, b"b" * 100, b"c" * 10)
    text = (tmp_path / "o").read_text()
    assert len(text) == 150
    assert text.endswith("a\n... the rest of the output is lost: No space left on device ...\n")
    written(tmp_path / "empty", b"a" * 250)
    assert (tmp_path / "empty").read_text() == "", "users get the tail instead"


# Tests with real commands.


@pytest.mark.processes
async def test_the_output_file_holds_both_streams_in_order(node: Harness) -> None:
    key = node.launch("for n in 1 2 3; do echo out $n; echo err $n >&2; done; sleep 60")
    path = await until(lambda: node.supervisor.log_path(*key))
    await until(lambda: path.read_text().count("\n") == 6)  # while the command runs
    assert path.read_text() == "out 1\nerr 1\nout 2\nerr 2\nout 3\nerr 3\n"
    node.supervisor.stop(*key, "enough")
    await node.result(key)


@pytest.mark.processes
async def test_a_command_without_output_has_no_file(node: Harness) -> None:
    result = await node.run("true")
    assert node.supervisor.log_path(result.run_id, result.token) is None


@pytest.mark.processes
async def test_unlimited_output_fills_no_disk_and_delays_no_other_attempt(node: Harness) -> None:
    flood = node.launch("yes 'all work and no play'")
    path = await until(lambda: node.supervisor.log_path(*flood))
    await until(lambda: size_of(path) >= 2 * ATTEMPT_OUTPUT_BYTES)
    assert (await node.run("echo quick")).output_tail == "quick\n"
    assert flood in node.supervisor.running, "the other attempt was delayed until the flood had ended"
    node.supervisor.stop(*flood, "enough")
    result = await node.result(flood)
    assert sum(len(piece.data) for piece in read_pieces(path)) <= ATTEMPT_OUTPUT_BYTES + OUTPUT_SEGMENT_BYTES
    assert split_tail(result.output_tail)[0] > size_of(path) - OUTPUT_TAIL_BYTES_MAX


@pytest.mark.processes
async def test_output_directly_before_the_exit_is_kept(node: Harness) -> None:
    result = await node.run("head -c 50000 /dev/zero | tr '\\0' x; echo the end")
    assert result.output_tail.endswith("xthe end\n")
    path = node.supervisor.log_path(result.run_id, result.token)
    assert path is not None
    assert path.stat().st_size == 50_008


@pytest.mark.processes
async def test_output_that_is_still_in_the_pipe_at_the_exit_is_read(node: Harness) -> None:
    """While the shepherd is suspended, the command writes more than the shepherd reads at a time, and exits."""
    fill = (
        "import fcntl, os; fcntl.fcntl(1, 1031, 2**20); open('big', 'w'); os.getppid(); input(); print('x' * 700_000)"
    )
    key = node.launch(f'echo $$ > me; mkfifo go; exec {sys.executable} -I -S -c "{fill}" < go')
    me = await node.process("me")
    await until((node.folder / "go").exists)
    with open(node.folder / "go", "w") as go:  # noqa: ASYNC230 - the command opens the other end at once
        await until((node.folder / "big").exists)
        os.kill(me.parent, signal.SIGSTOP)
        go.write("\n")
    await until(lambda: is_dead(me))
    os.kill(me.parent, signal.SIGCONT)
    await node.result(key)
    path = node.supervisor.log_path(*key)
    assert path is not None
    assert path.stat().st_size == 700_001


def test_all_that_an_enlarged_pipe_holds_at_the_exit_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command_process, "PIPE_BYTES_MAX", 1)  # only a privileged command can exceed the real limit
    pipe, output, size = command_process.OutputPipes(selectors.SelectSelector()), Output(f"{tmp_path}/a.log"), 1 << 18
    (write_end,) = pipe.create({})
    with open(pipe.read_ends[0], "rb"), open(write_end, "wb", buffering=0) as command:
        fcntl.fcntl(write_end, fcntl.F_SETPIPE_SZ, size)
        command.write(b"x" * size)
        pipe.listen(lambda _: None)
        pipe.finish(output)
    assert size_of(tmp_path / "a.log") == size


@pytest.mark.processes
async def test_a_job_goes_on_if_its_output_cannot_be_written(node: Harness) -> None:
    spec = node.spec("echo one; echo two; exit 3")
    (node.data_dir / "output" / f"{spec.token}-uid%2F{spec.token}.log").symlink_to("/dev/full")
    node.supervisor.launch(spec)
    result = await node.result((spec.run_id, spec.token))
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, 3)
    assert result.reason == "exit code 3; output lost: No space left on device"
    assert result.output_tail == "one\ntwo\n"


@pytest.mark.processes
async def test_a_command_runs_although_a_full_disk_takes_no_record(node: Harness) -> None:
    """It may be the job that makes room. The kernel ends its processes if its shepherd dies."""
    spec = node.spec("echo x > ran")
    (node.data_dir / "attempts" / f"{spec.token}-uid%2F{spec.token}.json").symlink_to("/dev/full")
    node.supervisor.launch(spec)
    result = await node.result((spec.run_id, spec.token))
    assert (result.outcome, (node.folder / "ran").read_text()) == (AttemptState.SUCCEEDED, "x\n")


@pytest.mark.processes
async def test_an_output_gets_its_checksum_while_the_node_runs(node: Harness) -> None:
    result = await node.run("echo done")
    await until(lambda: not lacks_checksum(node.supervisor.log_path(result.run_id, result.token) or ""))


@pytest.mark.processes
async def test_old_output_files_are_removed_while_the_node_runs(node: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pruner, "OUTPUT_PRUNE_EVERY", 4)
    monkeypatch.setattr(pruner, "OUTPUT_FILES_MAX", 2)
    results = [await node.run(f"echo {n}") for n in range(4)]
    newest = [f"{n}-uid%2F{n}.log{suffix}" for n in (3, 4) for suffix in ("", ".times")]
    await until(lambda: sorted(os.listdir(node.data_dir / "output")) == newest)
    kept = [node.supervisor.log_path(result.run_id, result.token) is not None for result in results]
    assert kept == [False, False, True, True]


@pytest.mark.processes
@pytest.mark.parametrize(("kept_mib", "segments"), [(2, [0, 19, 20]), (0, [0, *range(5, 21)]), (32, [*range(21)])])
async def test_a_job_says_how_much_of_an_output_is_kept(node: Harness, kept_mib: int, segments: list[int]) -> None:
    result = await node.run(f"head -c {20 * OUTPUT_SEGMENT_BYTES + 1} /dev/zero", output_bytes_max=kept_mib << 20)
    path = node.supervisor.log_path(result.run_id, result.token)
    assert path is not None
    assert [piece.offset // OUTPUT_SEGMENT_BYTES for piece in read_pieces(path)] == segments


@pytest.mark.processes
async def test_a_record_is_removed_when_its_attempt_ends(node: Harness) -> None:
    key = node.launch("echo $$ > me; sleep 60")
    await node.process("me")
    assert [path.name for path in (node.data_dir / "attempts").iterdir()] == [f"{key[1]}-uid%2F{key[1]}.json"]
    node.supervisor.stop(*key, "enough")
    await node.result(key)
    await until(lambda: not list((node.data_dir / "attempts").iterdir()))


@pytest.mark.parametrize("count", [0, 999_999, 10**30])
@pytest.mark.parametrize("rest", ["", "done\n", "... among them: error\ndone\n"])
def test_an_output_that_begins_like_a_cut_tail_gets_a_true_tail(count: int, rest: str, tmp_path: Path) -> None:
    data = f"... {count} bytes before this ...\n{rest}".encode()
    before, text = split_tail(written(tmp_path / "a.log", data).tail())
    assert (before, text.encode()) == (0, data)
