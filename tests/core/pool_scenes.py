"""A cluster with the pool "api" and one leader, for tests of the order and the rate in which runs start."""

from __future__ import annotations

from peercron.core.apply import apply
from peercron.core.commands.members import OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.policies import Overlap
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from tests.core.builders import NOW, cluster, done, finished, info, internal_error, put
from tests.core.invariants import violations


class Scene:
    def __init__(self, size=1, rate=None, level=LEVEL, **node):
        self.state, self.now_ms, self.proposed = cluster(), NOW, []
        self.planner = Planner(self.state)
        self.do(OpenSession(info("a", level=level), 1))
        self.do(OpenSession(info("a", level=level, **node), 1), SetPool("api", size, rate=rate))

    def job(self, name, **keys):
        usual = {"trigger": ManualTrigger(), "overlap": Overlap.ALLOW, "pool": "api"}
        put(self.state, name, now_ms=self.now_ms, **usual | keys)
        self.wait(0)

    def run(self, *names, **params):
        return self.do(*[RunJob(f"default/{name}", tuple(params.items())) for name in names])

    def do(self, *commands):
        """Apply the commands, each followed by what the leader proposes. Return the value of the last one."""
        value = None
        for command in commands:
            value = done(self.state, command, self.now_ms).value
            self.wait(0)
        return value

    def wait(self, for_ms):
        """Let the time pass, in which the leader plans whenever it has asked for it."""
        until_ms = self.now_ms + for_ms
        for _ in range(1_000):
            due_ms = self.planner.next_due_ms()
            if due_ms is None or due_ms > until_ms:
                self.now_ms = until_ms
                assert violations(self.state) == []
                return
            self.now_ms = max(self.now_ms, due_ms)
            for command in self.planner.plan(self.now_ms):
                self.proposed.append(command)
                verdict = apply(self.state, command, self.now_ms)
                assert internal_error(self.state, verdict) is None
                self.planner.settle(command, verdict)
        raise AssertionError(f"the planner does not come to rest: {self.proposed[-1]}")

    @property
    def live(self):
        """The runs with a live attempt, in the order of their grants."""
        running = [run for run in self.state.runs.values() if run.live_attempt]
        return sorted(running, key=lambda run: run.live_attempt.token)

    @property
    def running(self):
        return [self.label(run) for run in self.live]

    def label(self, run):
        """Return the payload of the run's item, or else the name of its job and the values of its params."""
        if delivery := self.state.deliveries.get(run.delivery):
            return self.state.items[delivery.queue][delivery.items[0]].payload.decode()
        return " ".join([run.job_key.removeprefix("default/"), *dict(run.params).values()])

    def work_off(self):
        """End the oldest attempt until none is left, without time passing. Return their labels."""
        ended = []
        while self.live:
            ended.append(self.running[0])
            self.do(finished(self.live[0]))
        return ended
