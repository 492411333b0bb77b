"""The lines of the node wait while the reader of the log is behind, and leave room for the application's own."""

import os
import sys

import pytest

from peercron.embedded import node_log
from peercron.embedded.node_log import NodeLog
from peercron.execution.attached.messages import LogLine, PauseLog
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

LINES = [f"{number:0999}" for number in range(200)]


@pytest.fixture
def pipe():
    """The two ends of a pipe. A write that would wait fails."""
    ends = os.pipe2(os.O_NONBLOCK)
    with open(ends[0], "rb", buffering=0) as reader, open(ends[1], "w") as writer:
        yield reader, writer


def flooded(writer, monkeypatch):
    monkeypatch.setattr(sys, "stderr", writer)
    log = NodeLog((sent := []).append)
    for line in LINES:
        log.add(LogLine(20, line, line, is_json=True))
    return log, sent


async def read_until_resumed(reader, sent):
    chunks = []
    await until(lambda: chunks.append(reader.read(1 << 20) or b"") or sent[-1] == PauseLog(is_paused=False))
    return b"".join(chunks).decode().split()


async def test_the_node_is_paused_until_the_reader_has_each_line(pipe, monkeypatch):
    log, sent = flooded(pipe[1], monkeypatch)
    log.connected()
    assert sent == [PauseLog(is_paused=True)] * 2
    assert os.write(pipe[1].fileno(), b" " * 30_000) == 30_000
    assert await read_until_resumed(pipe[0], sent) == LINES


async def test_lines_of_a_node_that_does_not_pause_are_dropped_and_counted(pipe, monkeypatch, caplog):
    monkeypatch.setattr(node_log, "WAITING_CHARS_MAX", 100_000)
    lines = await read_until_resumed(pipe[0], flooded(pipe[1], monkeypatch)[1])
    assert (lines, caplog.records[0].args) == (LINES[: len(lines)], (len(LINES) - len(lines),))


async def test_a_reader_that_is_gone_holds_up_no_line(pipe, monkeypatch):
    reader, writer = pipe
    _, sent = flooded(writer, monkeypatch)
    reader.close()
    await until(lambda: sent[-1] == PauseLog(is_paused=False))
    with pytest.raises(BrokenPipeError):
        writer.close()
