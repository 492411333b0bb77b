"""Each dropped line is reported once, also if the reader of the log is stuck while the node restarts."""

import json
import logging
import queue
import threading

import pytest

from peercron.clock import ManualClock
from peercron.execution.outputs import forwarder
from peercron.execution.outputs.output import Output
from peercron.system.telemetry.job_lines import JobLineFormatter, Origin
from peercron.system.telemetry.job_log import JobLog
from peercron.system.telemetry.log_writer import Batch, LogWriter
from peercron.system.telemetry.logging_setup import JsonFormatter


class Process:
    """One start of a node, with the reader of its log. The reader takes only as many writes as it is allowed."""

    def __init__(self, folder, clock, records):
        self.records, self.allowed, self.has_taken = records, threading.Semaphore(0), threading.Semaphore(0)
        self.writer = LogWriter(self)
        self.handler = logging.StreamHandler(self.writer)
        self.handler.setFormatter(JsonFormatter("n1"))
        forwarder.log.addHandler(self.handler)
        job_log = JobLog(JobLineFormatter("n1", is_json=True), self.writer)
        self.forwarder = forwarder.OutputForwarder(folder, job_log, clock)
        self.forwarder.load()

    def wait(self):
        self.allowed.acquire(timeout=30)

    def write(self, data):
        self.records += map(json.loads, data.splitlines())
        self.has_taken.release()

    def read_one(self):
        self.allowed.release()
        assert self.has_taken.acquire(timeout=30)

    def read_all(self):
        self.allowed.release(1_000)
        self.writer.put([Batch(b"", (done := queue.SimpleQueue()).put)])
        done.get(timeout=30)

    def exit(self):
        self.writer.stop(0)
        self.allowed.release()
        forwarder.log.removeHandler(self.handler)


@pytest.mark.parametrize("reader", ["takes the report", "is stuck", "wakes during the exit"])
@pytest.mark.parametrize(("queued_before", "restarts"), [(0, 1), (10, 1), (0, 2), (10, 2)])
def test_each_line_is_logged_or_reported_once(tmp_path, monkeypatch, reader, queued_before, restarts):
    monkeypatch.setattr(forwarder, "BACKLOG_BYTES_MAX", 995)
    monkeypatch.setattr(forwarder, "WITHDRAW_S", 0.05)
    (tmp_path / "output").mkdir()
    clock, records = ManualClock(), []
    output, process = Output(f"{tmp_path}/output/a.log"), Process(tmp_path, clock, records)
    process.forwarder.follow("a.log", Origin("a", "7f/1", 1))
    for numbers in (range(queued_before), range(queued_before, 1_000)):
        output.write(b"".join(b"%09d\n" % number for number in numbers))
        if numbers.stop == 1_000:
            process.forwarder.end("a.log")
        process.forwarder.step()
        clock.advance(forwarder.MEASURE_EVERY_S)
    output.finish()
    if reader == "takes the report":
        process.read_one()
    for _ in range(restarts):
        process.forwarder.finish()
        if reader == "wakes during the exit":
            process.read_all()
        process.exit()
        process = Process(tmp_path, clock, records)
    for _ in range(4):
        process.forwarder.step()
        process.read_all()
    process.exit()
    numbers = [int(each["line"]) for each in records if each["event"] == "job_output"]
    reports = [each for each in records if each["event"] == "job_output_dropped"]
    assert numbers == list(range(901, 1_000))
    assert [sum(each[key] for each in reports) for key in ("lines", "bytes")] == [901, 9_010]
    assert not process.forwarder._tails
