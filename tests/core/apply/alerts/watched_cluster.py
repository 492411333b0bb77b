"""A cluster with a leader that plans, looks for problems and sends messages, on a manual clock."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from peercron.alerts.message import Message, message_of
from peercron.core.apply import apply
from peercron.core.commands import Command
from peercron.core.commands.alerts import BeginMessage, RecordDelivery, ReportProblems, SetChannel
from peercron.core.model.alerts import OF_JOBS, REPORTED, ChannelKind, ProblemReport, problem_id
from peercron.core.model.policies import Notify
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.triggers import EveryTrigger
from peercron.core.planner.job_problems import problems_of_jobs
from peercron.core.planner.planner import Planner
from peercron.core.queries.alerts.recipients import channels_to_remind, untold_channels
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.reasons import words
from tests.core.builders import NOW, SECOND, cluster, done, finished, internal_error, job, put

MINUTE = 60 * SECOND
OPS = Notify(("ops",))
FAILED, SUCCEEDED = AttemptState.FAILED, AttemptState.SUCCEEDED


class WatchedCluster:
    """Nodes a and b, and the PagerDuty channel ops. Runs hang until the test ends them."""

    def __init__(self) -> None:
        self.state, self.now_ms = cluster("a", "b"), NOW
        self.planner = Planner(self.state)
        done(self.state, SetChannel("ops", ChannelKind.PAGERDUTY, file="/run/key"))

    def put(self, name: str = "job", *, every_ms: int = MINUTE, **keys: Any) -> None:
        put(self.state, name, now_ms=self.now_ms, **({"trigger": EveryTrigger(every_ms, NOW), "notify": OPS} | keys))
        self.plan()

    def do(self, command: Command) -> None:
        """Apply a command, which may be refused."""
        if error := internal_error(self.state, apply(self.state, command, self.now_ms)):
            raise error
        self.plan()

    def plan(self) -> None:
        for _ in range(100):
            commands = self.planner.plan(self.now_ms)
            if not commands:
                return
            for command in commands:
                verdict = apply(self.state, command, self.now_ms)
                if error := internal_error(self.state, verdict):
                    raise error
                self.planner.settle(command, verdict)

    def look(self) -> None:
        """Report what has changed, as `ProblemWatcher` does."""
        state = self.state
        found = {problem_id(each.kind, each.subject): each for each in problems_of_jobs(state, self.now_ms) if each}
        reports = [report for name, report in found.items() if name not in state.problems]
        for name, problem in state.problems.items():
            if problem.kind in REPORTED & OF_JOBS and name not in found:
                reports.append(ProblemReport(problem.kind, problem.subject, False))
            elif untold_channels(state, problem, self.now_ms) or channels_to_remind(state, problem, self.now_ms):
                reports.append(ProblemReport(problem.kind, problem.subject, True, recheck=True))
        if reports:
            self.do(ReportProblems(tuple(reports)))

    def wait(self, steps: int = 1, step_ms: int = MINUTE, each: Callable[[], object] = lambda: None) -> None:
        for _ in range(steps):
            self.now_ms += step_ms
            self.plan()
            each()
            self.look()

    def running(self, name: str = "job") -> list[Run]:
        return [run for run in live_runs(self.state, job(self.state, name).uid) if run.live_attempt is not None]

    def end(self, outcome: AttemptState = SUCCEEDED, name: str = "job") -> str:
        """End the job's oldest running run, and return its id."""
        run = self.running(name)[0]
        self.do(finished(run, outcome, finished_ms=self.now_ms))
        return run.id

    def slot(self, outcome: AttemptState = SUCCEEDED) -> str:
        """Let the next slot of the job run. Return the id of its run."""
        self.wait()
        return self.end(outcome)

    def send(self, channel: str = "ops") -> Message | None:
        """Send the next message, as `AlertSender` does."""
        if channel not in self.state.notices:
            return None
        last = done(self.state, BeginMessage(channel, max(self.state.notices[channel])), self.now_ms).value
        notices = {number: each for number, each in self.state.notices[channel].items() if number <= last}
        message = message_of(self.state, "shop", channel, notices)
        done(self.state, RecordDelivery(channel, last), self.now_ms)
        return message

    def told(self, channel: str = "ops") -> list[str]:
        """Send the waiting notices, and return them as "kind of notice, kind of problem, job"."""
        notices = list(self.state.notices.get(channel, {}).values())
        self.why = [words(notice.why) for notice in notices]
        self.message = self.send(channel)
        return [f"{each.kind} {each.problem.kind} {each.problem.subject.removeprefix('default/')}" for each in notices]

    def open(self) -> list[str]:
        return sorted(name.replace("default/", "") for name in self.state.problems)
