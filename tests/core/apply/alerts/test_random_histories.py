"""Random histories of a job and its step: the messages never call a job well that is not, and leave nothing out."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from peercron.alerts.message import Message
from peercron.alerts.services.pagerduty import event_of
from peercron.core.commands import Command
from peercron.core.commands.alerts import BeginMessage, RecordDelivery, SilenceAlerts
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.runs import Backfill, CancelFlow, CancelRun, RetryFlow, RunJob
from peercron.core.model.alerts import NoticeKind, ProblemKind
from peercron.core.model.policies import Expect, FlowPolicy, Notify, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.lookups import entries_of
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, OPS, SUCCEEDED, WatchedCluster
from tests.core.builders import NOW, SECOND, job

EXPECT = (Expect(), Expect(), Expect(end_ms=30 * SECOND), Expect(start_ms=SECOND), Expect(success_ms=3 * MINUTE))
NOTIFY = (OPS, OPS, OPS, Notify(("ops",), after=2), Notify(("ops",), remind_ms=5 * MINUTE), Notify())
OF_FAILURES = (ProblemKind.FAILED, ProblemKind.FLOW, ProblemKind.FLAPPING)


class History:
    """Plays a random history, and reads the messages as the person on call and as PagerDuty do."""

    def __init__(self, seed: int) -> None:
        self.dice, self.shop = Random(seed), WatchedCluster()
        self.names = self.dice.choice((("job",), ("job", "load")))
        self.shop.put()
        if "load" in self.names:
            self.shop.put("load", trigger=ManualTrigger(), after=("default/job",), notify=NOTIFY[-(seed % 2)])
        self.incidents: set[str] = set()
        self.seen: Counter[str] = Counter()
        self.hangs = False

    def step(self) -> None:
        dice, shop, name = self.dice, self.shop, self.dice.choice(self.names)
        self.hangs ^= dice.random() < 0.04
        kind = dice.choices(("wait", "end", "user", "send", "outage"), (10, 0 if self.hangs else 20, 4, 6, 1))[0]
        before = set(shop.state.notices.get("ops", ()))
        if kind == "wait":
            shop.wait(1, dice.choice((10 * SECOND, MINUTE, MINUTE, MINUTE, MINUTE, MINUTE, 3 * MINUTE)))
        elif kind == "end" and shop.running(name):
            is_cancelled = shop.running(name)[0].cancel_requested
            outcome = dice.choice((SUCCEEDED, SUCCEEDED, SUCCEEDED, FAILED, AttemptState.TIMED_OUT))
            shop.end(AttemptState.CANCELLED if is_cancelled else outcome, name)
        elif kind == "user":
            shop.do(self.some_command(name))
        elif kind == "outage" and before:
            shop.do(BeginMessage("ops", max(before)))
            shop.do(RecordDelivery("ops", max(before), "timeout"))
        elif kind == "send":
            self.read()
        for number, notice in shop.state.notices.get("ops", {}).items():
            if number not in before and notice.kind is NoticeKind.RECOVERED:
                assert self.has_newest_slot_succeeded(notice.problem.subject), notice

    def some_command(self, name: str) -> Command:
        dice, state, key = self.dice, self.shop.state, f"default/{name}"
        row = job(state, name)
        old = dice.choice([entry.run_id for entry in entries_of(state, row.uid)][-4:] or ["none"])
        edits = {
            "expect": dice.choice(EXPECT),
            "notify": dice.choice(NOTIFY),
            "overlap": dice.choice(tuple(Overlap)),
            "nodes": dice.choice(((), (), (), ("gone",))),
            "flow": FlowPolicy(dice.choice((None, None, Overlap.FORBID)), dice.choice((0, MINUTE))),
        }
        return dice.choice(
            (
                *[PutJob(replace(row.definition, **{edit: value})) for edit, value in edits.items()],
                dice.choice((PauseJob(key), PauseJob(key), PauseCluster())),
                ResumeJob(key),
                ResumeJob(key),
                ResumeCluster(),
                RunJob(key, alone=dice.random() < 0.3),
                RunJob(key, again=old),
                RetryFlow(old),
                Backfill(key, (NOW - dice.randrange(5) * MINUTE,), force=True),
                CancelRun(dice.choice([*state.runs, "none"])),
                CancelFlow(dice.choice([*state.flows, "none"])),
                SilenceAlerts("default/*", dice.choice((0, 2 * MINUTE))),
            )
        )

    def has_newest_slot_succeeded(self, key: str) -> bool:
        state = self.shop.state
        runs = [
            each
            for each in entries_of(state, state.job_uids[key])
            if each.outcome not in (RunState.SKIPPED, RunState.MISSED)
        ]
        newest_ms = max(entry.slot_ms for entry in runs)
        return any(entry.slot_ms == newest_ms and entry.outcome is RunState.SUCCEEDED for entry in runs)

    def read(self) -> None:
        self.shop.look()
        while message := self.shop.send():
            self.read_message(message)
        self.check_incidents()

    def read_message(self, message: Message) -> None:
        state = self.shop.state
        for subject in message.subjects:
            key = subject.entries[0].notice.problem.subject
            if any(problem.subject == key for problem in state.problems.values()):
                assert "is well" not in subject.title + subject.text(), (subject.text(), self.shop.open())
            self.seen["well"] += "is well again" in subject.title
            for entry in subject.entries:
                self.seen[f"{entry.notice.kind} {entry.notice.problem.kind}"] += 1
                assert entry.notice.why or entry.notice.kind is not NoticeKind.ENDED
                event = event_of("key", message, entry)
                if event["event_action"] == "trigger":
                    self.incidents.add(event["dedup_key"])
                else:
                    assert event["dedup_key"] in self.incidents, "only an open incident is closed"
                    self.incidents.remove(event["dedup_key"])

    def check_incidents(self) -> None:
        """Incidents are open problems. An open problem is an incident, unless a key or an incident covers it."""
        state = self.shop.state
        problems = {f"{name} {problem.since_ms}": problem for name, problem in state.problems.items()}
        assert self.incidents <= problems.keys()
        if any(silence.until_ms > self.shop.now_ms for silence in state.silences.values()):
            return
        has_failure = any(problems[key].kind in OF_FAILURES for key in self.incidents)
        for key, problem in problems.items():
            notify = state.jobs[state.job_uids[problem.subject]].definition.notify
            is_due = bool(notify.to) and (notify.after == 1 or problem.count >= notify.after)
            is_due &= notify.after == 1 or problem.kind is not ProblemKind.FLAPPING
            is_covered = problem.kind in OF_FAILURES and (has_failure or bool(problem.step and state.flows))
            is_flapping = any(each.startswith(f"flapping {problem.subject} ") for each in self.incidents)
            is_covered |= problem.kind in {"unfinished", "late", "long", "flow_late"} and is_flapping
            assert key in self.incidents or is_covered or not is_due, problem

    def recover(self) -> None:
        """Repair the jobs, and let all runs succeed for a while."""
        shop = self.shop
        shop.do(ResumeCluster())
        for name in self.names:
            shop.do(ResumeJob(f"default/{name}"))
            shop.do(PutJob(replace(job(shop.state, name).definition, nodes=(), overlap=Overlap.QUEUE_ALL)))
        for _ in range(8):
            shop.wait()
            while name := next((name for name in self.names if shop.running(name)), ""):
                shop.end(SUCCEEDED, name)
        self.read()


def play(seed: int, steps: int = 250) -> Counter[str]:
    history = History(seed)
    for _ in range(steps):
        history.step()
    if seed % 4:
        history.recover()
    else:
        for name in reversed(history.names):
            history.shop.do(DeleteJob(f"default/{name}"))
        history.read()
    assert (history.shop.open(), history.incidents) == ([], set())
    return history.seen


def test_no_message_calls_a_job_well_that_has_a_problem_and_each_incident_is_opened_and_closed() -> None:
    seen = sum((play(seed) for seed in (*range(13), 20)), Counter())
    kinds = ("failed", "missed", "flow", "flow_late", "late", "long", "no_success", "stalled", "flapping", "unfinished")
    assert [kind for kind in kinds if not seen[f"opened {kind}"]] == []
    assert seen["well"] > 10


@pytest.mark.parametrize("seed", [14, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(15, 200))])
def test_the_same_holds_for_more_histories(seed: int) -> None:
    play(seed)
