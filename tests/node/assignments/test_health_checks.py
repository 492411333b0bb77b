"""A node reports its health verdicts until the replicated state has them."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.limits import HEALTH_REPORTS_MAX
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, EndpointProbe, FileProbe, Probe
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.model.watched_files import FileIdentity
from peercron.errors import NoLeader, OutcomeUnknown
from peercron.execution.probes.single_probe import Result
from peercron.execution.reconciler import health_reports
from peercron.node.assignments.health_checks import HealthReporter
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import NOW, definition, done, info
from tests.manual_time_loop import run_in_manual_time

pytestmark = pytest.mark.usefixtures("idle_time")

PORT = Check("port", EndpointProbe("", 80), interval_ms=200, rise=1, fall=1)


@dataclass
class Staged:
    """A health reporter in a fake cluster. Each probe succeeds while `well` is true."""

    machine: StateMachine = field(default_factory=lambda: StateMachine("id-a"))
    well: bool = True
    file: FileIdentity | None = None
    looked: asyncio.Event = field(default_factory=asyncio.Event)
    reported: list[ReportHealth] = field(default_factory=list)
    no_leader: bool = False
    #: Used while `no_leader` is set. True: reports are sent, but their outcome is unknown. False: they are refused.
    sent: bool = False
    refused: asyncio.Event = field(default_factory=asyncio.Event)
    #: True: the cluster answers no report until `answer` is called.
    slow: bool = False
    unanswered: list[tuple[ReportHealth, asyncio.Future[Verdict]]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.health = HealthReporter("id-a", self.machine, self.submit, self)
        for name in ("a", "b"):
            done(self.machine.state, OpenSession(info(name), 1))

    async def look(self, probe: Probe, host: str, timeout_s: float) -> Result:
        self.looked.set()
        return Result(self.well, f"at {host}", self.file)

    async def close(self) -> None:
        pass

    def submit(self, command: Command, timeout_s: float) -> asyncio.Future[Verdict]:
        future: asyncio.Future[Verdict] = asyncio.get_running_loop().create_future()
        if self.no_leader:
            self.refused.set()
            if not self.sent:
                raise NoLeader
            future.set_exception(OutcomeUnknown())
            return future
        assert isinstance(command, ReportHealth)
        self.reported.append(command)
        self.unanswered.append((command, future))
        if not self.slow:
            self.answer()
        return future

    def answer(self) -> None:
        command, future = self.unanswered.pop()
        future.set_result(apply(self.machine.state, command, NOW))

    def verdicts(self) -> dict[str, bool]:
        """Return checked node -> whether it is healthy, as node "a" has reported it to the cluster."""
        rows = next(iter(self.machine.state.health.values()), {})
        return {subject[3:]: each.well for (_, subject, observer), each in rows.items() if observer == "id-a"}

    async def until(self, verdicts: dict[str, bool]) -> None:
        async with asyncio.timeout(10):
            while self.verdicts() != verdicts:
                self.looked.clear()
                await self.looked.wait()


@pytest.fixture(autouse=True)
def short_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(health_reports, "REPORT_PAUSE_S", 0.001)


async def test_changed_verdicts_are_reported() -> None:
    staged = Staged()
    done(staged.machine.state, PutJob(definition(checks=(PORT,))))
    staged.health.after_turn(1)
    await staged.until({"a": True, "b": True})
    count = len(staged.reported)
    staged.looked.clear()
    await staged.looked.wait()
    assert len(staged.reported) == count
    staged.well = False
    await staged.until({"a": False, "b": False})
    await staged.health.close()


@pytest.mark.parametrize("sent", [False, True])
async def test_a_lost_report_is_repeated(*, sent: bool) -> None:
    staged = Staged(no_leader=True, sent=sent)
    done(staged.machine.state, PutJob(definition(checks=(PORT,))))
    staged.health.after_turn(1)
    await staged.refused.wait()
    staged.no_leader = False
    await staged.until({"a": True, "b": True})
    await staged.health.close()


def test_a_node_that_stops_does_not_repeat_a_lost_report() -> None:
    async def stop() -> int:
        staged = Staged(slow=True)
        done(staged.machine.state, PutJob(definition(checks=(PORT,))))
        staged.health.after_turn(1)
        await asyncio.sleep(0.1)
        ((_, future),) = staged.unanswered
        await staged.health.close()
        future.cancel()
        await asyncio.sleep(1.0)
        return len(staged.reported)

    assert run_in_manual_time(stop()) == 1


async def test_a_new_session_reports_all_verdicts_again() -> None:
    staged = Staged()
    done(staged.machine.state, PutJob(definition(checks=(PORT,))))
    staged.health.after_turn(1)
    await staged.until({"a": True, "b": True})
    done(staged.machine.state, ExpireSession("id-a", 1))
    staged.health.after_turn(1)
    assert staged.verdicts() == {}
    done(staged.machine.state, OpenSession(info("a"), 2))
    staged.health.after_turn(2)
    await staged.until({"a": True, "b": True})
    assert staged.reported[-1].session == 2
    await staged.health.close()


async def test_nothing_is_reported_until_the_new_session_is_open() -> None:
    staged = Staged()
    done(staged.machine.state, PutJob(definition(checks=(PORT,))))
    staged.health.after_turn(2)
    for _ in range(3):
        staged.looked.clear()
        await staged.looked.wait()
    assert staged.reported == []
    done(staged.machine.state, OpenSession(info("a"), 2))
    staged.health.after_turn(2)
    await staged.until({"a": True, "b": True})
    await staged.health.close()


async def test_a_command_holds_a_limited_number_of_reports() -> None:
    staged = Staged()
    for number in range(HEALTH_REPORTS_MAX):
        done(staged.machine.state, PutJob(definition(f"job{number}", checks=(PORT,))))
    staged.health.after_turn(1)
    async with asyncio.timeout(10):
        while sum(len(verdicts) for verdicts in staged.machine.state.health.values()) < 2 * HEALTH_REPORTS_MAX:
            staged.looked.clear()
            await staged.looked.wait()
    assert max(len(command.reports) for command in staged.reported) == HEALTH_REPORTS_MAX
    await staged.health.close()


async def test_a_job_without_checks_starts_no_probes() -> None:
    staged = Staged()
    done(staged.machine.state, PutJob(definition()))
    staged.health.after_turn(1)
    await asyncio.sleep(0)
    assert not staged.looked.is_set()
    assert staged.reported == []
    await staged.health.close()


async def test_one_report_is_pending_at_a_time_and_has_only_verdicts() -> None:
    staged = Staged(slow=True)
    done(staged.machine.state, PutJob(definition(checks=(PORT,))))
    for session in (1, 1):
        staged.health.after_turn(session)
        await staged.looked.wait()
        staged.looked.clear()
        done(staged.machine.state, PutJob(definition("another", checks=(PORT,))))
    assert len(staged.reported) == 1
    assert all(isinstance(report.well, bool) for report in staged.reported[0].reports)
    staged.slow = False
    staged.answer()
    await staged.until({"a": True, "b": True})
    await staged.health.close()


async def test_a_node_whose_session_has_ended_reports_nothing() -> None:
    staged = Staged()
    done(staged.machine.state, PutJob(definition(checks=(PORT,))))
    staged.health.after_turn(1)
    await staged.until({"a": True, "b": True})
    count = len(staged.reported)
    done(staged.machine.state, ExpireSession("id-a", 1))
    staged.health.after_turn(1)
    staged.looked.clear()
    await staged.looked.wait()
    assert len(staged.reported) == count
    await staged.health.close()


async def test_a_report_names_its_file() -> None:
    staged, check = Staged(file=FileIdentity((1,))), Check(TRIGGER_CHECK, FileProbe("/in"), 200, rise=1, fall=1)
    done(staged.machine.state, PutJob(definition(trigger=ProbeTrigger(check, well=False))))
    staged.health.after_turn(1)
    await staged.until({"a": True})
    staged.well, staged.file = False, FileIdentity((2,))
    await staged.until({"a": False})
    await staged.health.close()
    files = [each.reports[0].file for each in staged.reported]
    assert files == [FileIdentity((1,)), FileIdentity((2, 1))]
