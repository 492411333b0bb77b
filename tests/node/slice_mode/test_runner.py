"""A node starts its own slots by its clock alone, never twice, and reports them as soon as there is a leader."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, Verdict
from peercron.core.commands import Command
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.limits import GAP_SLOTS_MAX
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.triggers import CronTrigger, EveryTrigger
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.schedule import slice_mode
from peercron.errors import NoLeader
from peercron.execution.interfaces import AttemptResult, AttemptSpec
from peercron.node.slice_mode import reporter, runner
from peercron.node.slice_mode.journal import NAME, SliceJournal
from peercron.node.slice_mode.runner import SliceRunner
from tests.core.builders import NOW, SECOND, definition, info
from tests.http_api.openapi_check import check_schema
from tests.polling import until, until_idle
from tests.sim.simulated_disk import SimDisk

pytestmark = pytest.mark.usefixtures("idle_time")

TEN = 10 * SECOND
SPEC = AttemptSpec("", 0, 1, "", 0, definition().task, 0, 0, {})


class Supervisor:
    """Accepts every attempt. A test ends the attempt with `Stage.end`."""

    def __init__(self) -> None:
        self.running: dict[tuple[str, int], AttemptSpec] = {}
        self.launched: list[AttemptSpec] = []
        self.stopped: list[str] = []

    def launch(self, spec: AttemptSpec) -> None:
        self.running[spec.run_id, spec.token] = spec
        self.launched.append(spec)

    def stop(self, run_id: str, token: int, reason: str) -> None:
        self.stopped.append(reason)


class Stage:
    """Node `a` of the cluster a, b. Its reports reach the cluster only while `connected` is true."""

    def __init__(self) -> None:
        self.clock = ManualClock(wall_ms=NOW)
        self.disk = SimDisk(Random(7))
        self.cluster = ClusterState()
        self.clock_problem = ""
        self.connected, self.refusals = False, list[Refused]()
        self.reports: list[RecordSlices] = []
        for name in ("a", "b"):
            self.do(OpenSession(info(name), 1))
        seats = tuple(Seat(f"id-{name}", name, f"{name}:7400") for name in ("a", "b"))
        configure(self.cluster, Configuration(seats))
        self.boot(self.cluster)

    def boot(self, state: ClusterState) -> None:
        """Start or restart the node with the same disk. `state` is the cluster state that the node knows at first."""
        self.machine: Any = SimpleNamespace(state=state, generation=0)
        self.supervisor = Supervisor()
        self.slices = SliceRunner(
            name=lambda: "a",
            machine=self.machine,
            clock=self.clock,
            journal=SliceJournal(self.disk),
            spec=lambda start: replace(SPEC, run_id=start.run.id, token=start.attempt.token, slot_ms=start.run.slot_ms),
            clock_problem=lambda *_: self.clock_problem,
            submit=self.submit,  # type: ignore[arg-type]
            can_report=lambda: self.connected,
            supervisor=self.supervisor,  # type: ignore[arg-type]
        )
        self.slices.start()

    def crash(self, state: ClusterState | None = None) -> None:
        self.slices.close()
        self.boot(self.cluster if state is None else state)

    def do(self, command: Command) -> Verdict:
        return apply(self.cluster, command, self.clock.wall_ms())

    def put(self, **changes: Any) -> None:
        changes = {"trigger": EveryTrigger(TEN), "mode": Mode.SLICE, "slice_ms": TEN, "kill_grace_ms": 500} | changes
        self.do(PutJob(definition(**changes)))
        self.slices.after_turn()

    async def submit(self, command: RecordSlices, _: float) -> Verdict:
        if self.refusals:
            return self.refusals.pop()
        if not self.connected:
            raise NoLeader
        self.reports.append(command)
        verdict = self.do(command)
        self.slices.after_turn()
        return verdict

    def pass_time(self, seconds: float) -> None:
        """Let time pass in steps of a tenth of a second. The node checks its slots after each step."""
        for _ in range(round(seconds * 10)):
            self.clock.advance(0.1)
            self.slices._run_due()

    def end(
        self,
        spec: AttemptSpec,
        outcome: AttemptState = AttemptState.SUCCEEDED,
        reason: str = "",
        *,
        deadline_passed: bool = False,
    ) -> None:
        del self.supervisor.running[spec.run_id, spec.token]
        now_ms = self.clock.wall_ms()
        code = 0 if outcome is AttemptState.SUCCEEDED else None
        result = AttemptResult(spec.run_id, spec.token, outcome, code, now_ms - 5, now_ms, reason, "out")
        self.slices.finished(replace(result, deadline_passed=deadline_passed))

    @property
    def slots(self) -> list[int]:
        return [spec.slot_ms for spec in self.supervisor.launched]

    def unreported(self) -> dict[int, tuple[str, str]]:
        (job,) = self.slices.view()
        check_schema("SliceJob", job)
        return {entry["slot"]: (entry["outcome"], entry["reason"]) for entry in job["untold"]}

    def ledger(self) -> dict[int, str]:
        (uid,) = self.cluster.slices
        rows = list(entries_of(self.cluster, uid))
        assert len({row.slot_ms for row in rows}) == len(rows)
        return {row.slot_ms: row.outcome.value for row in rows}


def own(count: int, name: str = "a") -> list[int]:
    """Return the first `count` of the instants NOW + n * TEN that are in slices of node `name`."""
    return [slot for n in range(1, 2 * count + 1) if ("a", "b")[(slot := NOW + n * TEN) // TEN % 2] == name]


@pytest.fixture
async def stage(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Stage]:
    monkeypatch.setattr(reporter, "REPORT_PAUSE_S", 0)
    monkeypatch.setattr(runner, "SLEEP_S_MAX", 3_600.0)
    monkeypatch.setattr(runner, "SETTLE_S", 0.0)
    found = Stage()
    yield found
    found.slices.close()


async def test_an_isolated_node_starts_its_own_slots_and_no_others(stage: Stage) -> None:
    stage.put(overlap=Overlap.ALLOW)
    stage.pass_time(65)
    assert stage.slots == own(3)
    for spec in stage.supervisor.launched:
        assert spec.token == spec.slot_ms
        assert spec.run_id.endswith(f"/{spec.slot_ms}")
        assert spec.outlives_session


async def test_the_node_wakes_up_when_its_next_slot_is_due(stage: Stage) -> None:
    stage.put()
    stage.pass_time(0.1)
    timer, (slot_ms,) = stage.slices._timer, own(1)
    assert timer is not None
    sleeps_s = timer.when() - asyncio.get_running_loop().time()
    assert sleeps_s == pytest.approx((slot_ms - stage.clock.wall_ms()) / 1_000, abs=1.0)


async def test_a_restarted_node_wakes_up_for_its_slots_without_any_message(stage: Stage) -> None:
    """Without a quorum, the state of the node does not change, so only the timer wakes the runner."""
    stage.put()
    stage.crash()
    assert stage.slices._timer is not None


async def test_a_node_wakes_up_only_for_slots_and_clock_problems(stage: Stage) -> None:
    assert stage.slices._timer is None, "there are no jobs in mode slice"
    stage.clock_problem = "its clock was set"
    stage.slices.check_clock()
    stage.pass_time(0.1)
    timer = stage.slices._timer
    assert timer is not None
    assert stage.slices.clock_problem == "", "without jobs in mode slice, the clock prevents nothing"
    stage.slices.stopping = True
    stage.put()
    assert timer.cancelled()
    assert stage.slices._timer is timer, "a stopping node starts no slots"


async def test_a_node_that_has_stopped_does_not_wake_up_for_its_slots(stage: Stage) -> None:
    stage.put()
    stage.pass_time(0.1)
    assert (timer := stage.slices._timer) is not None
    stage.slices.close()
    assert timer.cancelled()


async def test_an_attempt_ends_before_the_end_of_its_slice(stage: Stage) -> None:
    stage.put()
    stage.pass_time(25)
    (spec,) = stage.supervisor.launched
    assert spec.until is not None
    late_s = (stage.clock.wall_ms() - spec.slot_ms) / 1000
    begun_s = stage.clock.monotonic() - late_s
    assert begun_s + 7.5 == pytest.approx(spec.until.kill_at_s, abs=0.11)
    assert spec.until.kill_at_s - spec.until.stop_at_s == pytest.approx(0.5)
    stage.end(spec, AttemptState.TIMED_OUT, "too late", deadline_passed=True)
    assert stage.unreported()[spec.slot_ms] == ("timed_out", "its slice was about to end (too late)")


async def test_results_are_reported_once_after_the_node_reconnects(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    stage.put()
    stage.pass_time(30)
    stage.end(stage.supervisor.launched[0])
    stage.pass_time(20)
    stage.end(stage.supervisor.launched[1], AttemptState.FAILED)
    await asyncio.sleep(0)
    assert stage.ledger() == {}
    assert list(stage.unreported()) == own(2)
    stage.connected = True
    await until(stage.ledger)
    assert stage.ledger() == dict(zip(own(2), ("succeeded", "failed"), strict=True))
    assert stage.unreported() == {}
    assert caplog.records == []
    stage.crash()
    stage.pass_time(1)
    await asyncio.sleep(0.01)
    assert len(stage.reports) == 1


async def test_a_node_that_stops_before_its_report_logs_no_error(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    stage.put()
    stage.pass_time(30)
    stage.end(stage.supervisor.launched[0])
    stage.slices.after_turn()
    await asyncio.sleep(0.01)
    stage.slices.close()
    stage.connected = True
    await asyncio.sleep(0.01)
    assert caplog.records == []
    assert stage.reports == [], "the next process reports the result"


async def test_a_repeated_report_makes_no_second_entry(stage: Stage) -> None:
    stage.put()
    stage.pass_time(30)
    stage.end(stage.supervisor.launched[0])
    stage.do(RecordSlices("a", *_report(stage)))
    stage.crash()  # before the node learns that the cluster has the report
    stage.connected = True
    stage.pass_time(0.1)
    await asyncio.sleep(0.01)
    assert stage.unreported() == {}
    assert list(stage.ledger()) == own(1)


def _report(stage: Stage) -> tuple[Any, ...]:
    (uid,) = stage.cluster.slices
    entries = stage.slices._journal.to_report(uid, 9)
    return uid, entries, entries[-1].slot_ms


async def test_a_restart_does_not_start_a_slot_again(stage: Stage) -> None:
    stage.put(trigger=EveryTrigger(TEN))
    stage.pass_time(21)
    assert len(stage.slots) == 1
    stage.crash()
    stage.pass_time(3)
    assert stage.slots == []
    assert stage.unreported() == {own(1)[0]: ("lost", "node a went down during the run")}


async def test_slots_during_downtime_are_missed(stage: Stage) -> None:
    stage.put()
    stage.slices.close()
    stage.clock.advance(75)
    stage.boot(stage.cluster)
    stage.pass_time(0.1)
    assert stage.unreported() == {slot: ("missed", "node a was down") for slot in own(4) if slot < NOW + 75 * SECOND}
    stage.pass_time(20)
    assert stage.slots == [own(5)[-1]] or stage.slots == [own(4)[-1]]


async def test_a_node_that_restarts_without_a_quorum_continues_with_its_journal(stage: Stage) -> None:
    """After a restart, the state is that of the last snapshot. Without a leader, the node does not know which later
    entries of its log are committed.
    """
    stage.put()
    stage.pass_time(1)
    stage.crash(ClusterState())
    behind_at_first = stage.slices.behind
    stage.pass_time(30)
    assert stage.slots == own(1)
    stage.do(DeleteJob("default/job"))
    stage.machine.state = stage.cluster
    stage.machine.generation += 1
    stage.slices.after_turn()
    assert (behind_at_first, stage.slices.behind) == (True, False), "the state has caught up with the journal"
    assert stage.supervisor.stopped == ["job default/job was deleted, or the leader starts its slots now"]
    stage.pass_time(40)
    assert stage.slots == own(1)


async def test_a_restarted_node_checks_its_jobs_as_soon_as_its_state_is_as_new_as_its_journal(stage: Stage) -> None:
    stage.put()
    stage.pass_time(1)
    stage.do(DeleteJob("default/job"))
    deleted, stage.cluster = stage.cluster, ClusterState()
    stage.crash()
    assert stage.slices.behind
    deleted.index = stage.slices._journal.index
    stage.machine.state = deleted
    deleted.changed_slices = {}
    stage.slices.after_turn()
    stage.pass_time(30)
    assert stage.slots == []


async def test_a_node_with_a_wrong_clock_starts_nothing_and_logs_it(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    stage.put()
    stage.pass_time(1)
    stage.clock_problem = "its clock is 5000 ms off the median of all clocks"
    stage.pass_time(30)
    assert stage.slots == []
    assert stage.slices.clock_problem == stage.clock_problem
    assert "slices_refused" in caplog.text
    assert stage.unreported() == {}, "no other clock says that the slot is due"
    why, stage.clock_problem = stage.clock_problem, ""
    stage.pass_time(20)
    assert stage.slices.clock_problem == ""
    assert stage.unreported() == {own(1)[0]: ("missed", f"node a refused to run its slices: {why}")}
    assert stage.slots == own(2)[1:]


async def test_a_clock_problem_is_logged_when_it_begins_and_ends(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")

    def logged() -> list[tuple[str, str, str]]:
        rows = [(record.levelname, record.message, record.__dict__.get("reason", "")) for record in caplog.records]
        caplog.clear()
        return [row for row in rows if row[1].startswith("slices_re")]

    for problem in ("its clock was set", ""):
        stage.clock_problem = problem
        stage.slices.check_clock()
    assert logged() == [], "without jobs in mode slice, the clock prevents nothing"
    stage.put()
    for problem in ("", "its clock was set", "its clock was set", "", ""):
        stage.clock_problem = problem
        stage.slices.check_clock()
    reason = "its clock was set"
    assert logged() == [("ERROR", "slices_refused", reason), ("INFO", "slices_resumed", reason)]


async def test_with_a_wrong_clock_slots_before_the_time_of_the_log_are_missed(stage: Stage) -> None:
    stage.put()
    stage.pass_time(1)
    stage.clock_problem = "its clock is 5000 ms off the median of all clocks"
    stage.pass_time(30)
    stage.do(PutKey("default", "k", b"v"))
    stage.pass_time(2)
    assert stage.unreported() == {own(1)[0]: ("missed", f"node a refuses its slices: {stage.clock_problem}")}


async def test_a_clock_that_runs_ahead_misses_no_future_slot(stage: Stage) -> None:
    """A simulation found this: a clock was five minutes ahead for four seconds, and the node skipped five minutes of
    slots.
    """
    stage.put()
    stage.pass_time(1)
    stage.clock.step_wall(300_000)
    stage.clock_problem = "its clock is 300000 ms off the median of all clocks"
    stage.pass_time(4)
    stage.clock.step_wall(-300_000)
    stage.clock_problem = ""
    stage.pass_time(25)
    assert stage.slots == own(1)


async def test_a_new_boot_waits_for_the_clocks_of_the_others(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "SETTLE_S", 2.0)
    stage.put()
    stage.slices.close()
    stage.clock.advance(20.5)
    stage.boot(stage.cluster)
    stage.pass_time(1.9)
    assert stage.slots == []
    stage.pass_time(0.3)
    assert stage.slots == own(1)


async def test_a_witness_runs_no_slot_even_if_the_job_names_it(stage: Stage) -> None:
    seats = tuple(Seat(f"id-{n}", n, f"{n}:7400", Role.WITNESS if n == "a" else Role.VOTER) for n in ("a", "b"))
    configure(stage.cluster, Configuration(seats))
    stage.put(nodes=("a", "b"))
    stage.pass_time(30)
    assert stage.slots == []
    assert stage.unreported() == {own(1)[0]: ("missed", "node a is a witness, which runs no jobs")}


async def test_a_clock_that_is_set_back_starts_nothing_twice(stage: Stage) -> None:
    stage.put()
    stage.pass_time(25)
    stage.end(stage.supervisor.launched[0])
    stage.clock.step_wall(-15_000)
    stage.pass_time(29)
    assert stage.slots == own(1)


async def test_overlap_and_pause_are_given_as_reasons(stage: Stage) -> None:
    stage.clock.advance(15)
    stage.put(trigger=EveryTrigger(SECOND))
    stage.pass_time(6.5)
    first = own(1)[0]
    assert stage.slots == [first]
    stage.end(stage.supervisor.launched[0])
    stage.do(PauseJob("default/job"))
    stage.slices.after_turn()
    stage.pass_time(1)
    reasons = {slot: why for slot, (_, why) in stage.unreported().items()}
    assert "an earlier run was still running" in reasons[first + SECOND]
    assert reasons[first + 2 * SECOND] == "the job was paused"


async def test_a_drained_node_runs_no_slots(stage: Stage) -> None:
    stage.put()
    stage.do(DrainMember("id-a"))
    stage.pass_time(30)
    assert stage.slots == []
    assert stage.unreported() == {own(1)[0]: ("missed", "node a is drained")}


async def test_a_node_with_a_full_disk_starts_no_slots(stage: Stage) -> None:
    stage.put()
    stage.pass_time(1)
    stage.disk.full = True
    stage.pass_time(30)
    assert stage.slots == []
    assert stage.unreported()[own(1)[0]] == ("missed", "node a could not write its journal of slices")
    stage.disk.full = False
    stage.pass_time(20)
    assert stage.slots == own(2)[1:]


async def test_a_stopping_node_starts_no_slots(stage: Stage) -> None:
    stage.put()
    stage.slices.stopping = True
    stage.pass_time(30)
    assert stage.slots == []


async def test_refused_results_are_kept_unless_the_job_is_unknown(stage: Stage) -> None:
    stage.put()
    stage.pass_time(25)
    stage.end(stage.supervisor.launched[0])
    stage.connected = True
    stage.refusals = [Refused(9, Refusal.STALE_SESSION, "not open")]
    await until(stage.ledger)
    stage.pass_time(20)
    stage.end(stage.supervisor.launched[1])
    stage.refusals = [Refused(9, Refusal.NOT_FOUND, "there is no job 1 with mode slice")]
    await until(lambda: not stage.unreported())
    assert list(stage.ledger()) == own(1)


async def test_a_refused_report_is_repeated_after_a_pause(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reporter, "REPORT_PAUSE_S", 60)
    stage.put()
    stage.pass_time(25)
    stage.connected = True
    stage.refusals = [Refused(9, Refusal.STALE_SESSION, "not open")] * 2
    stage.end(stage.supervisor.launched[0])
    await until_idle()
    assert len(stage.refusals) == 1


async def test_a_year_of_downtime_is_reported_in_bounded_time(stage: Stage) -> None:
    stage.put(trigger=EveryTrigger(SECOND))
    stage.slices.close()
    stage.clock.advance(365 * 86_400)
    stage.boot(stage.cluster)
    stage.pass_time(0.1)
    unreported = stage.unreported()
    assert len(unreported) + len(stage.slots) == GAP_SLOTS_MAX
    for_all = ["stands for all slots before it" in reason for _, reason in unreported.values()]
    assert for_all == [True] + [False] * (len(unreported) - 1)
    stage.connected = True
    await until(lambda: not stage.unreported())
    assert len(stage.ledger()) == len(unreported)


async def test_a_node_that_owns_no_slot_does_little_work(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    """All slots of the job are in slices of node b. Node a checks the job after each report of node b, so the check
    must be quick.
    """
    examined: list[int] = []

    def count(search: Any) -> Any:
        return lambda *given: examined.append(1) or search(*given)

    monkeypatch.setattr(slice_mode, "next_slot", count(slice_mode.next_slot))
    monkeypatch.setattr(slice_mode, "latest_slots", count(slice_mode.latest_slots))
    stage.put(trigger=EveryTrigger(2 * TEN, TEN))
    (uid,) = stage.cluster.slices
    for slot_ms in own(100, "b"):
        stage.pass_time(20)
        stage.do(RecordSlices("b", uid, (SliceEntry(slot_ms, RunState.SUCCEEDED),), slot_ms))
        stage.slices.after_turn()
    assert len(stage.ledger()) == 100
    assert stage.slots == []
    assert len(examined) < 500
    assert stage.slices.view()[0]["next"] is None
    examined.clear()
    stage.do(OpenSession(info("c"), 1))
    seats = tuple(Seat(f"id-{name}", name, f"{name}:7400") for name in ("a", "b", "c"))
    configure(stage.cluster, Configuration(seats))
    stage.do(ArrangeSlices(stage.cluster.roster_revision))
    assert len(stage.cluster.slices[uid].shares) == 2
    stage.slices.after_turn()
    assert len(examined) < 20, "slots from before the new assignment are not examined again"
    stage.pass_time(60)
    assert len(stage.slots) == 1


async def test_jobs_that_take_long_to_check_do_not_block_the_event_loop(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    decide = stage.slices._decide

    def take_long(plan: Any, now_ms: int) -> Any:
        stage.clock.advance(0.1)
        return decide(plan, now_ms)

    for name in ("one", "two"):
        stage.put(name=name)
    stage.clock.advance((own(1)[0] - NOW) / SECOND)
    monkeypatch.setattr(stage.slices, "_decide", take_long)
    stage.slices._run_due()
    assert stage.slots == own(1)
    stage.slices._run_due()
    assert stage.slots == own(1) * 2


async def test_a_slot_after_many_slots_of_other_nodes_is_found(stage: Stage) -> None:
    """Of the slots of this schedule, about 21 in a row belong to one node, and the next 21 to the other."""
    stage.put(trigger=EveryTrigger(2 * TEN + TEN // 21, TEN))
    for _ in range(100):
        stage.clock.advance(10)
        stage.slices._run_due()
    owned = [slot for n in range(100) if NOW < (slot := TEN + n * (2 * TEN + TEN // 21)) <= NOW + 1_000 * SECOND]
    owned = [slot for slot in owned if slot // TEN % 2 == own(1)[0] // TEN % 2]
    assert sorted([*stage.slots, *stage.unreported()]) == owned != []


async def test_an_unreadable_trigger_does_not_affect_other_jobs(stage: Stage, caplog: pytest.LogCaptureFixture) -> None:
    stage.put(name="odd", trigger=CronTrigger("0 0 * * *", "Mars/Olympus"))
    stage.put()
    stage.pass_time(30)
    assert stage.slots == own(1)
    assert "slices_unreadable" in caplog.text


async def test_the_view_shows_running_and_next_slots(stage: Stage) -> None:
    stage.put()
    stage.pass_time(25)
    (job,) = stage.slices.view()
    check_schema("SliceJob", job)
    assert job["job"] == "default/job"
    assert job["nodes"] == ["a", "b"]
    assert [each["slot"] for each in job["running"]] == own(1)
    assert stage.slices.is_running(stage.supervisor.launched[0].run_id, own(1)[0])
    assert job["next"] is not None


async def test_only_the_attempts_of_a_deleted_job_are_stopped(stage: Stage) -> None:
    for name in ("one", "two"):
        stage.put(name=name)
    stage.pass_time(25)
    assert len(stage.supervisor.launched) == 2
    stage.do(DeleteJob("default/two"))
    stage.slices.after_turn()
    assert stage.supervisor.stopped == ["job default/two was deleted, or the leader starts its slots now"]


async def test_a_node_says_at_its_start_that_its_journal_was_torn(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    stage.put()
    stage.crash()
    assert caplog.records == []
    stage.disk.append(NAME, b"torn")
    stage.crash()
    (record,) = caplog.records
    assert (record.message, record.__dict__["cut"], record.__dict__["unreadable"]) == ("slice_journal_torn", 4, 0)


async def test_a_node_that_gets_more_slices_starts_their_slots_in_time(stage: Stage) -> None:
    """At first, node b owns all slots of the job. Node a has searched some time ahead and found no slot of its own.
    When it gets the slices of node b, it must search this period again.
    """
    stage.put(trigger=EveryTrigger(2 * TEN, TEN), overlap=Overlap.ALLOW)
    stage.pass_time(1)
    stage.do(ExpireSession("id-b", 1))
    configure(stage.cluster, Configuration((Seat("id-a", "a", "a:7400"),)))
    stage.do(ArrangeSlices(stage.cluster.roster_revision))
    stage.slices.after_turn()
    late_ms = []
    for _ in range(1_000):
        before = len(stage.slots)
        stage.pass_time(0.1)
        late_ms += [stage.clock.wall_ms() - slot_ms for slot_ms in stage.slots[before:]]
    assert len(late_ms) >= 4
    assert max(late_ms) <= 200
