"""A cluster with a leader, a clock and a history file, in which a test lets nights pass."""

from __future__ import annotations

import asyncio
import json
from datetime import datetime
from types import SimpleNamespace

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import Backfill, RetryFlow, RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import CronTrigger, ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.flows.step_results import earlier_results
from peercron.core.schedule.job_slots import slots_in_range
from peercron.node.history.schema import connect_for_reading
from peercron.overview.activity.activity_report import report_since
from peercron.views.runs.history import with_last_line
from tests.core.builders import HOUR, definition, finished, info, internal_error, job
from tests.node.history.rows import open_file

MINUTE, DAY = 60_000, 24 * HOUR


def instant_ms(text):
    return int(datetime.fromisoformat(text).timestamp() * 1_000)


#: Midnight UTC. In the night before the next Sunday, the clocks go back in Europe.
MONDAY = instant_ms("2026-10-19T00:00Z")


def scheduled(name, expression, timezone="UTC", **changes):
    return definition(name, trigger=CronTrigger(expression, timezone), **changes)


def step(name, after="", **changes):
    return definition(
        name, trigger=ManualTrigger(), after=tuple([f"default/{key}" for key in after.split()]), **changes
    )


def queued_step(name, after, **changes):
    return step(name, after, overlap=Overlap.QUEUE_ALL, **changes)


def name_of(key):
    return key.removeprefix("default/")


class NightlyCluster:
    """Each run leaves its slot as its result. `outcome` decides how a run ends; None lets it go on."""

    def __init__(self, folder, *definitions, start_ms=MONDAY - 6 * HOUR, level=LEVEL):
        self.now_ms = self.start_ms = start_ms
        self.state, self._folder, self._file, self._written = ClusterState(unwritten=[]), folder, None, 0
        self.outcome = lambda run: AttemptState.SUCCEEDED
        #: (job, slot, {earlier job: the slot of its result}) for each run that has ended.
        self.seen = []
        self.planner = Planner(self.state)
        self.must(OpenSession(info("a", level=level), 1))
        self.must(ApplyJobs(definitions))

    def do(self, command):
        self.now_ms += 1
        verdict = apply(self.state, command, self.now_ms)
        if error := internal_error(self.state, verdict):
            raise error
        return verdict

    def must(self, command):
        verdict = self.do(command)
        assert hasattr(verdict, "value"), verdict
        return verdict.value

    def settle(self):
        """Let the leader plan whenever it asks to, and end the runs, until nothing more happens at this time."""
        for _ in range(10_000):
            due_ms = self.planner.next_due_ms()
            if due_ms is not None and due_ms <= self.now_ms:
                for command in self.planner.plan(self.now_ms):
                    self.planner.settle(command, self.do(command))
            elif not self._end_a_run():
                return
        raise AssertionError("the cluster does not come to rest")

    def _end_a_run(self):
        for run in self.state.runs.values():
            if run.state is not RunState.RUNNING:
                continue
            if outcome := AttemptState.CANCELLED if run.cancel_requested else self.outcome(run):
                results = earlier_results(self.state, run)
                found = json.loads(results.as_json) if results is not None else {}
                self.seen.append(
                    (name_of(run.job_key), run.slot_ms, {key: each["slot"] for key, each in found.items()})
                )
                self.must(finished(run, outcome, result=json.dumps({"slot": run.slot_ms})))
                return True
        return False

    def run_until(self, until_ms):
        """Let time pass. The leader looks at joins once an hour at most, which saves the test time."""
        self.settle()
        while self.now_ms < until_ms:
            slots = [cursor.next_ms for cursor in self.state.cursors.values() if (cursor.next_ms or -1) > 0]
            self.now_ms = max(self.now_ms + 1, min(until_ms, self.now_ms + HOUR, *slots))
            self.settle()

    def fail(self, name, *slots):
        """Let the next run of the job fail for each of these slots."""
        left, before = list(slots), self.outcome

        def outcome(run):
            if name_of(run.job_key) == name and run.slot_ms in left:
                left.remove(run.slot_ms)
                return AttemptState.FAILED
            return before(run)

        self.outcome = outcome

    def backfill(self, name, first_ms, last_ms, **changes):
        row = job(self.state, name)
        cursor, calendars = self.state.cursors[row.uid], self.state.calendars
        slots = slots_in_range(row, cursor, calendars, first_ms=first_ms, last_ms=last_ms, limit=100).slots
        return self.do(Backfill(row.key, slots, **changes))

    def type(self, line):
        """Do what a command of the report does."""
        match line.split()[1:]:
            case ["flow", "retry", flow_id]:
                self.do(RetryFlow(flow_id))
            case ["run", "retry", run_id]:
                self.do(RunJob(self.state.jobs[run_id.partition("/")[0]].key, again=run_id))
            case ["job", "backfill", name, "--from", first, "--to", last]:
                self.backfill(name, instant_ms(first), instant_ms(last))
        self.settle()

    def rows(self, name=""):
        found = [row for row in self.state.unwritten if isinstance(row, HistoryRow)]
        return [row for row in found if name in ("", name_of(row.job_key))]

    def runs(self, name):
        """Return (slot, {earlier job: slot}) for each run of the job."""
        return [(slot_ms, results) for each, slot_ms, results in self.seen if each == name]

    def report(self):
        self._file = self._file or open_file(self._folder)
        self._file.add([with_last_line(row) for row in self.state.unwritten[self._written :]])
        self._written = len(self.state.unwritten)

        async def ask(question):
            connection = connect_for_reading(self._file.path)
            try:
                return question(connection)
            finally:
                connection.close()

        history = SimpleNamespace(ask=ask, problem="", is_behind=False, loss=None)
        node = SimpleNamespace(
            state=self.state, history=history, name="a", settings=SimpleNamespace(cluster="c", secrets=())
        )
        node.planning_stop, node.status = lambda: None, lambda: {"leader": "a", "members": []}
        return asyncio.run(report_since(node, self.start_ms, self.now_ms))

    def lines(self):
        """Return (what, job, whether it is wrong) for each line of the report."""
        return [(line["what"], name_of(line["name"]), line["wrong"]) for line in self.report()["troubles"]]

    def repair(self):
        """Type the command of the report's first line."""
        self.type(self.report()["troubles"][0]["command"])

    def close(self):
        if self._file is not None:
            self._file.close()
