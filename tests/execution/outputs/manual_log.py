"""A forwarder without threads, whose log is read only when the test says so."""

import json
from contextlib import contextmanager

from peercron.execution.outputs.forwarder import POLL_S, OutputForwarder
from peercron.system.telemetry.job_lines import JobLineFormatter
from peercron.system.telemetry.job_log import JobLog
from peercron.system.telemetry.log_writer import BATCHES_BYTES_MAX


class ManualLog:
    """Stands for the LogWriter of `forwarder`."""

    def __init__(self, data_dir, clock):
        self._data_dir, self._clock = data_dir, clock
        self.batches, self.records = [], []
        self.room = BATCHES_BYTES_MAX
        self.start()

    def start(self):
        """Replace the forwarder, as the next start of the node does."""
        self.batches.clear()
        job_log = JobLog(JobLineFormatter("n1", is_json=True), self)
        self.forwarder = OutputForwarder(self._data_dir, job_log, self._clock)
        self.forwarder.load()

    def has_room(self):
        return sum(len(batch.data) for batch in self.batches) < self.room

    def put(self, batches):
        self.batches += batches

    @contextmanager
    def tracked(self, on_done):
        yield
        on_done()

    def withdraw(self, _timeout_s):
        self.batches.clear()

    def read(self, count=None, *, fails=False):
        """Take so many batches, or all."""
        taken, self.batches = self.batches[:count], self.batches[len(self.batches) if count is None else count :]
        for batch in taken:
            self.records += [] if fails else map(json.loads, batch.data.splitlines())
            batch.on_done(not fails)

    def settle(self):
        """Read until nothing more comes."""
        self._clock.advance(POLL_S)
        self.read()
        while self.forwarder.step():
            self.read()

    def lines(self, job=None):
        return [record["line"] for record in self.records if job in (None, record["job"])]
