"""A reader that is stuck or gone blocks no caller of the log."""

import os
import queue
import threading
from functools import partial

import pytest

from peercron.system.telemetry import log_writer
from peercron.system.telemetry.counters import LOG_DROPS
from peercron.system.telemetry.log_writer import Batch, Descriptor, LogWriter


class Reader:
    """Is stuck until `reads` is set."""

    def __init__(self):
        self.reads, self.got = threading.Event(), queue.SimpleQueue()

    def wait(self):
        self.reads.wait(30)

    def write(self, data):
        self.got.put(data)


@pytest.fixture
def stuck():
    writer = LogWriter(reader := Reader(), reader.got.put)
    yield writer, reader
    writer.stop(0)
    reader.reads.set()


def test_own_lines_go_first_and_those_over_the_limit_are_reported(stuck, monkeypatch):
    monkeypatch.setattr(log_writer, "OWN_BYTES_MAX", 4)
    monkeypatch.setattr(log_writer, "BATCHES_BYTES_MAX", 4)
    (writer, reader), before = stuck, LOG_DROPS.own_lines
    writer.put([Batch(b"job\n", reader.got.put)])
    for text in "abcde":
        writer.write(f"{text}\n")
    assert (writer.has_room(), LOG_DROPS.own_lines - before) == (False, 3)
    reader.reads.set()
    assert [reader.got.get(timeout=30) for _ in range(5)] == [b"a\n", b"b\n", 3, b"job\n", True]
    assert writer.has_room()


def test_a_withdrawn_batch_is_never_written(stuck):
    writer, reader = stuck
    writer.put([Batch(b"old\n", reader.got.put)])
    writer.withdraw(30)
    writer.put([Batch(b"new\n", reader.got.put)])
    reader.reads.set()
    assert reader.got.get(timeout=30) == b"new\n"


def test_tracked_writes_go_before_batches_and_only_so_many_wait(stuck, monkeypatch):
    monkeypatch.setattr(log_writer, "TRACKED_MAX", 1)
    writer, reader = stuck
    writer.put([Batch(b"job\n", reader.got.put)])
    for text in ("tracked", "surplus"):
        with writer.tracked(partial(reader.got.put, text)):
            writer.write(text)
    reader.reads.set()
    assert [reader.got.get(timeout=30) for _ in range(5)] == ["surplus", b"surplus", b"tracked", "tracked", b"job\n"]


@pytest.mark.parametrize("is_blocking", [True, False])
def test_a_pipe_gets_each_byte_and_a_closed_one_fails_the_batch(is_blocking):
    read_end, write_end = os.pipe()
    os.set_blocking(write_end, is_blocking)
    writer, results = LogWriter(Descriptor(write_end)), queue.SimpleQueue()
    writer.put([Batch(data := b"0123456789" * 50_000, results.put)])
    with open(read_end, "rb") as pipe:
        assert pipe.read(len(data)) == data
    writer.put([Batch(b"lost\n", results.put)])
    assert [results.get(timeout=30), results.get(timeout=30)] == [True, False]
    writer.stop(30)
    os.close(write_end)
