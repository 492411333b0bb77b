"""The planner proposes everything that is due. Its work does not grow with the number of jobs that are not due."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, Fire, PauseJob, PutJob
from peercron.core.commands.locks import GrantLock, ReleaseLock
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import CancelRun, PlaceRun, RunJob
from peercron.core.limits import GAP_SLOTS_MAX, LEDGER_KEPT_PER_JOB, SLOTS_PER_FIRE_MAX
from peercron.core.model.policies import Concurrency, Misfire, MisfirePolicy, Overlap, Retry
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.planner import cursors
from peercron.core.planner import planner as planning
from peercron.core.planner.constants import REST_MS
from peercron.core.planner.planner import Planner
from peercron.core.reasons import words
from peercron.core.schedule.slots import ScheduleError, next_slot
from tests.core.apply.coordination.test_locks import read, write
from tests.core.builders import (
    HOUR,
    NOW,
    SECOND,
    cluster,
    definition,
    done,
    entries,
    finished,
    fire,
    fired,
    info,
    job,
    only_run,
    outcomes,
    put,
)


def apply_plans(state: ClusterState, planner: Planner, now_ms: int) -> list[Command]:
    """Plan and apply until nothing is left to do at this instant."""
    applied: list[Command] = []
    while commands := planner.plan(now_ms):
        for command in commands:
            planner.settle(command, apply(state, command, now_ms))
        applied += commands
    return applied


def fires(commands: list[Command]) -> list[Fire]:
    return [command for command in commands if isinstance(command, Fire)]


def test_the_first_plan_for_a_job_records_its_next_slot_which_fires_when_it_is_due() -> None:
    state = cluster("a")
    planner = Planner(state)
    put(state)
    assert planner.next_due_ms() == NOW
    (first,) = fires(apply_plans(state, planner, NOW))
    assert (first.slots, first.next_ms) == ((), NOW + SECOND)
    assert planner.next_due_ms() == NOW + SECOND
    assert planner.plan(NOW + SECOND - 1) == []
    (due,) = fires(apply_plans(state, planner, NOW + SECOND))
    assert (due.slots, due.through_ms, due.next_ms, due.period_ms) == ((NOW + SECOND,), NOW + SECOND, NOW + 2000, 1000)
    assert only_run(state).slot_ms == NOW + SECOND


def test_a_job_that_is_already_due_is_planned_and_fired_together() -> None:
    state = cluster("a")
    put(state, trigger=AtTrigger(NOW - 5))
    (due,) = fires(apply_plans(state, Planner(state), NOW))
    assert (due.slots, due.next_ms) == ((NOW - 5,), -1)


@pytest.mark.parametrize("trigger", [ManualTrigger(), AtTrigger(NOW)])
def test_a_job_without_slots_is_planned_once(trigger: Any) -> None:
    state = cluster("a")
    put(state, trigger=trigger)
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    assert state.cursors[job(state).uid].next_ms == -1
    assert planner.next_due_ms() is None
    another = Planner(state)
    assert another.plan(NOW) == []
    assert another.next_due_ms() is None


def test_a_new_leader_examines_many_jobs_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.planner.planner.JOBS_SEEN_PER_PLAN_MAX", 2)
    state = cluster()
    names = [f"job-{n}" for n in range(5)]
    for name in names:
        put(state, name, trigger=EveryTrigger(SECOND), overlap=Overlap.ALLOW)
    for name in names:
        fired(state, NOW + SECOND, name=name)
    done(state, OpenSession(info("a"), 1))
    now_ms, planner, turns = NOW + 2 * SECOND, Planner(state), []
    while (due_ms := planner.next_due_ms()) is not None and due_ms <= now_ms and len(turns) < 9:
        turns.append(planner.plan(now_ms))
    # Each full batch has two jobs and two waiting runs.
    assert [len(commands) for commands in turns] == [4, 4, 2]
    assert len({repr(command) for commands in turns for command in commands}) == 10


def test_a_job_that_changes_before_its_batch_is_planned_as_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.planner.planner.JOBS_SEEN_PER_PLAN_MAX", 1)
    state = cluster("a")
    for name in ("first", "edited", "deleted"):
        put(state, name, trigger=EveryTrigger(SECOND))
        apply_plans(state, Planner(state), NOW)
    planner, now_ms = Planner(state), NOW + SECOND
    put(state, "edited", trigger=EveryTrigger(7 * SECOND))
    done(state, DeleteJob("default/deleted"))
    uids = []
    while (due_ms := planner.next_due_ms()) is not None and due_ms <= now_ms:
        uids += [command.job_uid for command in planner.plan(now_ms) if isinstance(command, Fire)]
    assert sorted(uids) == sorted([job(state, "first").uid, job(state, "edited").uid])


def test_a_pending_plan_is_not_repeated() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    assert len(planner.plan(NOW)) == 1
    assert planner.plan(NOW) == []
    assert planner.next_due_ms() is None


def test_a_plan_with_an_unknown_result_is_repeated() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    (plan,) = planner.plan(NOW)
    planner.settle(plan, None)
    assert planner.plan(NOW) == [plan]


def test_a_plan_that_is_settled_late_does_no_harm() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    (first,) = planner.plan(NOW)
    verdict = apply(state, first, NOW)
    (second,) = planner.plan(NOW + SECOND)
    planner.settle(first, verdict)
    planner.settle(first, None)
    assert planner.plan(NOW + SECOND) == []
    assert isinstance(apply(state, second, NOW + SECOND), Done)


def test_a_stale_plan_is_replaced() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    planner.plan(NOW)
    edited = put(state, trigger=EveryTrigger(2 * SECOND))
    (plan,) = fires(planner.plan(NOW))
    assert plan.revision == edited.revision


def test_an_unexpected_refusal_is_retried_after_a_pause() -> None:
    for code, pauses in ((Refusal.STALE_PLAN, False), (Refusal.STALE_SESSION, True), (Refusal.INTERNAL, True)):
        state = cluster("a")
        put(state)
        planner = Planner(state)
        (plan,) = planner.plan(NOW)
        planner.settle(plan, Refused(9, code, "why"))
        assert bool(planner.plan(NOW)) is not pauses
        assert bool(planner.problems) is pauses
        if pauses:
            due_ms = planner.next_due_ms()
            assert due_ms is not None
            assert planner.plan(due_ms) != []


def test_an_unreadable_trigger_does_not_block_other_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    def old(trigger: Any, after_ms: int, uid: str) -> int | None:
        if isinstance(trigger, CronTrigger):
            raise ScheduleError("timezone: 'Mars/Olympus' is not known")
        return next_slot(trigger, after_ms, uid)

    monkeypatch.setattr(cursors, "next_slot", old)
    state = cluster("a")
    put(state, "x", trigger=CronTrigger("* * * * *", "Mars/Olympus"))
    put(state, "y")
    planner = Planner(state)
    assert [plan.job_uid for plan in fires(apply_plans(state, planner, NOW))] == [job(state, "y").uid]
    assert planner.problems == {job(state, "x").uid: "timezone: 'Mars/Olympus' is not known"}
    put(state, "x")
    apply_plans(state, planner, NOW)
    assert planner.problems == {}


def test_a_bug_in_one_schedule_does_not_block_other_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(trigger: Any, after_ms: int, uid: str) -> int | None:
        return next_slot(trigger, after_ms, uid) if isinstance(trigger, EveryTrigger) else 1 // 0

    monkeypatch.setattr(cursors, "next_slot", broken)
    state = cluster("a")
    put(state, "x", trigger=CronTrigger("* * * * *"))
    put(state, "y")
    planner = Planner(state)
    assert len(apply_plans(state, planner, NOW)) == 1
    assert "ZeroDivisionError" in planner.problems[job(state, "x").uid]


def test_slots_without_a_leader_are_skipped_and_later_ones_missed() -> None:
    state = cluster("a")
    put(state)
    now_ms = NOW + 5 * SECOND
    apply_plans(state, Planner(state, leading_since_ms=NOW + 2 * SECOND), now_ms)
    assert list(outcomes(state).values()) == ["skipped", "skipped", "missed", "missed"]
    assert only_run(state).slot_ms == now_ms
    assert "no leader" in words(entries(state)[NOW + SECOND].reason)


def test_a_deleted_job_is_no_longer_planned() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    done(state, DeleteJob("default/job"))
    assert planner.plan(NOW + HOUR) == []
    assert planner.next_due_ms() is None


def test_a_paused_job_is_planned_like_any_other() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    done(state, PauseJob("default/job"))
    apply_plans(state, planner, NOW + SECOND)
    assert outcomes(state) == {NOW + SECOND: "skipped"}


def test_time_does_not_go_back_under_a_new_leader() -> None:
    state = cluster("a")
    put(state)
    done(state, OpenSession(info("a"), 2), NOW + SECOND)
    assert fires(Planner(state).plan(NOW - HOUR))[0].slots == (NOW + SECOND,)


def test_a_new_leader_plans_what_the_old_one_planned() -> None:
    state = cluster("a")
    for n in range(5):
        put(state, f"j{n}")
    old = Planner(state)
    apply_plans(state, old, NOW)
    old.close()
    assert state.changed_jobs is None
    assert Planner(state).plan(NOW + SECOND) == old.plan(NOW + SECOND)


def test_a_long_gap_takes_several_plans_and_every_slot_has_an_entry() -> None:
    state = cluster("a")
    put(state, misfire=Misfire(MisfirePolicy.LATEST))
    planner = Planner(state)
    now_ms = NOW + 600 * SECOND
    walked = fires(apply_plans(state, planner, now_ms))
    assert [(len(plan.slots), plan.later) for plan in walked] == [(256, 344), (256, 88), (88, 0)]
    assert set(outcomes(state)) == {NOW + n * SECOND for n in range(1, 600)}
    assert only_run(state).slot_ms == now_ms
    assert planner.next_due_ms() == now_ms + SECOND


def test_a_gap_of_years_costs_a_few_plans() -> None:
    state = cluster("a")
    put(state)
    now_ms = NOW + 10 * 365 * 24 * HOUR
    walked = fires(apply_plans(state, Planner(state), now_ms))
    assert sum(len(plan.slots) for plan in walked) == GAP_SLOTS_MAX
    assert len(walked) == -(-GAP_SLOTS_MAX // SLOTS_PER_FIRE_MAX)
    summary = entries(state)[now_ms - GAP_SLOTS_MAX * SECOND]
    assert "since 1970-01-01 00:16:40 UTC" in words(summary.reason)
    assert len(state.ledger[job(state).uid]) == LEDGER_KEPT_PER_JOB - 1  # the run of the newest slot is still live


def test_the_slots_of_a_gap_fire_once_although_the_leader_changes() -> None:
    state = cluster("a")
    put(state, misfire=Misfire(MisfirePolicy.EARLIEST), overlap=Overlap.ALLOW)
    now_ms = NOW + 600 * SECOND
    done(state, Planner(state).plan(now_ms)[0], now_ms)
    apply_plans(state, Planner(state), now_ms)
    assert only_run(state).slot_ms == NOW + SECOND


def test_one_call_of_plan_lists_a_limited_number_of_slots() -> None:
    state = cluster("a")
    for n in range(20):
        put(state, f"j{n}")
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    now_ms = NOW + 24 * HOUR
    first = fires(planner.plan(now_ms))
    assert sum(len(plan.slots) + plan.later for plan in first) < 2 * GAP_SLOTS_MAX + 1
    due_ms = planner.next_due_ms()
    assert due_ms is not None
    assert due_ms <= now_ms


def test_new_and_due_jobs_do_not_starve_each_other() -> None:
    state = cluster("a")
    put(state, "old")
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    done(state, ApplyJobs(tuple(definition(f"n{n}") for n in range(1_000))))
    plans = fires(planner.plan(NOW + SECOND))
    assert plans[0].job_uid == job(state, "old").uid
    assert 1 < len(plans) < 200


def test_waiting_runs_are_placed_when_a_node_joins() -> None:
    state = cluster()
    put(state)
    planner = Planner(state)
    apply_plans(state, planner, NOW + SECOND)
    assert planner.plan(NOW + SECOND) == []
    done(state, OpenSession(info("a"), 1))
    assert planner.next_due_ms() is not None
    assert planner.plan(NOW + SECOND) == [PlaceRun(only_run(state).id)]
    assert planner.plan(NOW + SECOND) == []


def test_one_command_starts_only_one_run_and_the_planner_places_the_others() -> None:
    state = cluster("a")
    put(state, misfire=Misfire(MisfirePolicy.ALL), overlap=Overlap.ALLOW)
    planner = Planner(state)
    applied = apply_plans(state, planner, NOW + 3 * SECOND)
    assert [type(command) for command in applied] == [Fire, PlaceRun, PlaceRun]
    assert {run.state.value for run in state.runs.values()} == {"running"}


def test_a_waiting_run_is_placed_when_its_job_is_edited() -> None:
    state = cluster("a")
    put(state, nodes=("b",))
    planner = Planner(state)
    apply_plans(state, planner, NOW + SECOND)
    put(state, nodes=("a",))
    assert PlaceRun(only_run(state).id) in apply_plans(state, planner, NOW + SECOND)


def test_a_placement_that_was_not_ready_waits_for_a_change() -> None:
    state = cluster("a")
    put(state, nodes=("b",))
    planner = Planner(state)
    apply_plans(state, planner, NOW + SECOND)
    done(state, OpenSession(info("b"), 1))
    (place,) = planner.plan(NOW + SECOND)
    planner.settle(place, Refused(9, Refusal.NOT_READY, "nobody"))
    assert planner.plan(NOW + SECOND) == []
    done(state, OpenSession(info("b"), 2))
    assert planner.plan(NOW + SECOND) == [place]
    planner.settle(place, None)
    assert planner.plan(NOW + SECOND) == [place]
    done(state, CancelRun(only_run(state).id))
    planner.settle(place, None)
    assert planner.plan(NOW + SECOND) == []


def test_a_placement_that_was_refused_for_another_reason_is_proposed_again() -> None:
    """A refusal does not change the state, so no change wakes the planner. It must try again by itself."""
    state = cluster("a")
    put(state, nodes=("b",))
    planner = Planner(state)
    apply_plans(state, planner, NOW + SECOND)
    done(state, OpenSession(info("b"), 1))
    (place,) = planner.plan(NOW + SECOND)
    planner.settle(place, Refused(9, Refusal.STALE_SESSION, "expired"))
    assert place in planner.plan(NOW + SECOND + REST_MS)


def test_the_number_of_pending_plans_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planning, "PLANS_IN_FLIGHT_MAX", 3)
    state = cluster("a")
    for n in range(5):
        put(state, f"j{n}")
    planner = Planner(state)
    plans = planner.plan(NOW)
    assert len(plans) == 3
    assert planner.next_due_ms() is None
    planner.settle(plans[0], apply(state, plans[0], NOW))
    assert len(planner.plan(NOW)) == 1


def test_slots_are_computed_only_for_jobs_that_are_due(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[str] = []

    def counted(trigger: Any, after_ms: int, uid: str) -> int | None:
        asked.append(uid)
        return next_slot(trigger, after_ms, uid)

    state = cluster("a")
    for n in range(300):
        put(state, f"idle{n}", trigger=EveryTrigger(24 * HOUR, NOW - 1))
    put(state, "busy")
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    monkeypatch.setattr(cursors, "next_slot", counted)
    for n in range(1, 11):
        apply_plans(state, planner, NOW + n * SECOND)
        done(state, finished(only_run(state, "busy")))
    assert set(asked) == {job(state, "busy").uid}


def test_a_state_accepts_the_plans_that_were_made_from_it() -> None:
    state = cluster("a")
    put(state, trigger=CronTrigger("*/7 * * * * *", "Europe/Berlin"))
    planner = Planner(state)
    for n in range(40):
        for command in planner.plan(NOW + n * 5 * SECOND):
            assert isinstance(apply(state, command, NOW + n * 5 * SECOND), Done)
    assert outcomes(state)


def test_the_builder_of_these_tests_makes_the_plans_that_the_planner_makes() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    (plan,) = planner.plan(NOW + SECOND)
    assert plan == fire(state, NOW + SECOND, period_ms=SECOND)


def test_a_slot_fires_once_although_the_job_is_edited_while_its_plan_is_pending() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    (plan,) = planner.plan(NOW + SECOND)
    done(state, PutJob(definition(timeout_ms=7)))
    planner.settle(plan, apply(state, plan, NOW + SECOND))
    (again,) = planner.plan(NOW + SECOND)
    assert isinstance(again, Fire)
    assert again.slots == (NOW + SECOND,)
    done(state, again, NOW + SECOND)
    assert only_run(state).slot_ms == NOW + SECOND


def test_slots_that_are_due_shortly_after_others_are_fired_together() -> None:
    state = cluster("a")
    for n in range(4):
        put(state, f"job-{n}", trigger=AtTrigger(NOW + SECOND + 4 * n))
    planner = Planner(state, gathered_ms=10)
    apply_plans(state, planner, NOW)
    counts = []
    for _ in range(2):
        due_ms = planner.next_due_ms()
        assert due_ms is not None
        counts.append((due_ms - NOW - SECOND, len(fires(apply_plans(state, planner, due_ms)))))
    assert counts == [(0, 1), (10, 2)]


@pytest.mark.parametrize(
    ("code", "rest_ms"),
    [
        (Refusal.STALE_PLAN, 0),
        (Refusal.NOT_FOUND, 0),
        (Refusal.STALE_SESSION, 100),
        (Refusal.LIMIT, 100),
        (Refusal.INVALID, REST_MS),
        (Refusal.INTERNAL, REST_MS),
    ],
)
def test_a_refused_plan_is_repeated_after_the_pause_of_its_refusal(code: Refusal, rest_ms: int) -> None:
    state = cluster()
    put(state)
    fired(state, NOW + SECOND)
    done(state, OpenSession(info("a"), 1))
    planner, now_ms = Planner(state), NOW + 2 * SECOND
    place, due = planner.plan(now_ms)
    assert (place, type(due)) == (PlaceRun(only_run(state).id), Fire)
    for command in (place, due):
        planner.settle(command, Refused(9, code, "why"))
    assert planner.problems == ({job(state).uid: f"{code.value}: why"} if rest_ms else {})
    assert not rest_ms or planner.next_due_ms() == now_ms + rest_ms
    early = planner.plan(now_ms + rest_ms - 1)
    assert not rest_ms or early == []
    assert [type(plan) for plan in (*early, *planner.plan(now_ms + rest_ms))] == [PlaceRun, Fire]


def test_a_deleted_job_has_no_problem_although_its_plan_is_refused_afterwards() -> None:
    state = cluster("a")
    put(state)
    planner = Planner(state)
    (plan,) = planner.plan(NOW)
    done(state, DeleteJob("default/job"))
    planner.settle(plan, Refused(9, Refusal.INTERNAL, "why"))
    assert planner.problems == {}
    assert (planner.plan(NOW + HOUR), planner.next_due_ms()) == ([], None)


def test_a_pending_plan_is_not_repeated_when_a_run_of_the_job_ends() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    planner = Planner(state)
    (plan,) = planner.plan(NOW + 2 * SECOND)
    done(state, finished(only_run(state)))
    assert planner.plan(NOW + 2 * SECOND) == []
    planner.settle(plan, None)
    assert planner.plan(NOW + 2 * SECOND) == [plan]


def test_a_planner_has_something_to_do_after_each_change_that_can_start_runs() -> None:
    state = cluster()
    put(state, trigger=ManualTrigger())
    fired(state, next_ms=-1, now_ms=NOW)
    planner = Planner(state)
    assert (planner.next_due_ms(), planner.plan(NOW), planner.next_due_ms()) == (NOW, [], None), "a new job is examined"
    done(state, RunJob("default/job"))
    assert (planner.next_due_ms(), planner.plan(NOW), planner.next_due_ms()) == (NOW, [], None), "a new run is examined"
    done(state, OpenSession(info("a"), 1))
    assert planner.next_due_ms() == NOW, "the run is examined again when there is a new node"
    state.cursors.clear()
    assert Planner(state).next_due_ms() == NOW, "a run already waited when this node became the leader"


def test_a_placement_that_something_has_unblocked_meanwhile_is_proposed_again() -> None:
    state = cluster("a")
    put(state, nodes=("b",), trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    done(state, OpenSession(info("b"), 1))
    planner, place = Planner(state), PlaceRun(only_run(state).id)
    assert place in planner.plan(NOW)
    put(state, nodes=("b", "a"), trigger=ManualTrigger())
    assert place not in planner.plan(NOW), "the result of the first proposal is not known yet"
    planner.settle(place, Refused(9, Refusal.NOT_READY, "nobody"))
    assert planner.plan(NOW) == [place]
    planner.settle(place, Refused(9, Refusal.NOT_READY, "nobody"))
    assert planner.plan(NOW) == [], "nothing has changed since"


def test_what_unblocked_an_earlier_placement_does_not_repeat_a_later_one() -> None:
    state = cluster("a")
    put(state, nodes=("b",), trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    done(state, OpenSession(info("b"), 1))
    planner, place = Planner(state), PlaceRun(only_run(state).id)
    assert place in planner.plan(NOW)
    put(state, nodes=("b", "c"), trigger=ManualTrigger())
    planner.observe()
    planner.settle(place, done(state, place))
    done(state, ExpireSession("id-b", 1))
    apply_plans(state, planner, NOW)
    done(state, OpenSession(info("b"), 2))
    assert planner.plan(NOW) == [place]
    planner.settle(place, Refused(9, Refusal.NOT_READY, "nobody"))
    assert planner.plan(NOW) == [], "nothing has changed since"


#: What the second run of the job must wait for -> the job's settings that cause this wait.
WAITS: dict[str, dict[str, Any]] = {
    "for the lock": {"lock": "default/m"},
    "for the job": {"concurrency": Concurrency(per_job=1)},
    "for the pool": {"pool": "db"},
    "for the node": {"concurrency": Concurrency(per_node=1)},
}


@pytest.mark.parametrize("changes", WAITS.values(), ids=WAITS)
def test_a_new_leader_proposes_no_placement_for_a_run_that_must_wait(changes: dict[str, Any]) -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    put(state, trigger=ManualTrigger(), overlap=Overlap.ALLOW, **changes)
    first, second = (str(done(state, RunJob("default/job")).value) for _ in range(2))
    assert list(state.unplaced) == [second]
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    assert (planner.plan(NOW), planner.next_due_ms()) == ([], None)
    assert planner.plan(NOW) == Planner(state).plan(NOW) == []
    done(state, finished(state.runs[first]))
    apply_plans(state, planner, NOW)
    assert state.runs[second].state is RunState.RUNNING


def test_a_run_is_not_placed_before_its_retry_pause_is_over() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger(), retry=Retry(max=1, base_ms=500, jitter=False))
    done(state, RunJob("default/job"))
    planner, place = Planner(state), PlaceRun(only_run(state).id)
    apply_plans(state, planner, NOW)
    done(state, finished(only_run(state), AttemptState.FAILED))
    assert (planner.plan(NOW + 499), planner.next_due_ms()) == ([], NOW + 500)
    assert Planner(state).plan(NOW + 499) == []
    assert planner.plan(NOW + 500) == [place]
    planner.settle(place, Refused(9, Refusal.NOT_READY, "too early"))
    assert (planner.plan(NOW + 499), planner.next_due_ms()) == ([], NOW + 500), "the clock of the leader was ahead"
    state.now_ms = NOW + 500
    assert planner.plan(NOW + 500) == [place]
    planner.settle(place, Refused(9, Refusal.NOT_READY, "nobody"))
    assert planner.plan(NOW + 500) == [], "the run waits for a change, because it was not too early"


def test_one_plan_has_a_limited_number_of_commands_of_each_kind(monkeypatch: pytest.MonkeyPatch) -> None:
    state = cluster()
    for n in range(9):
        put(state, f"run-{n}", trigger=ManualTrigger())
        done(state, RunJob(f"default/run-{n}"))
        put(state, f"due-{n}")
        fired(state, name=f"due-{n}", now_ms=NOW)
        put(state, f"new-{n}", trigger=EveryTrigger(HOUR))
    done(state, OpenSession(info("a"), 1))
    for name, most in (("FIRES_PER_PLAN_MAX", 2), ("CURSORS_READ_PER_PLAN_MAX", 3), ("PLACEMENTS_PER_PLAN_MAX", 4)):
        monkeypatch.setattr(planning, name, most)
    plans = Planner(state).plan(NOW + SECOND)
    due = [bool(plan.slots) for plan in fires(plans)]
    assert (due, len(plans) - len(due)) == ([True, True, False, False, False], 4)


def test_the_limit_of_pending_plans_counts_commands_of_all_kinds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planning, "PLANS_IN_FLIGHT_MAX", 4)
    state = cluster()
    put(state, "waits", trigger=ManualTrigger())
    done(state, RunJob("default/waits"))
    done(state, OpenSession(info("a"), 1))
    put(state, "takes", trigger=ManualTrigger(), queue="default/q", concurrency=Concurrency(per_node=1))
    done(state, PutItem("default", "q", b"1"))
    for command in (write("w"), read("r1"), read("r2")):
        done(state, command)
    done(state, ReleaseLock("default", "r", next(iter(state.lock_grants["default/r"]))))  # grants the lock to r1
    put(state, "due")
    put(state, "late")
    planner = Planner(state)
    plans = planner.plan(NOW)
    assert [type(plan) for plan in plans] == [GrantLock, TakeItem, PlaceRun, Fire]
    assert (planner.plan(NOW), planner.next_due_ms()) == ([], None)
    for plan in plans:
        planner.settle(plan, None)
        assert planner.next_due_ms() is not None
        assert len(planner.plan(NOW)) == 1


def test_runs_are_placed_when_their_node_can_take_more_attempts() -> None:
    state = cluster("a")
    done(state, OpenSession(info("a", runs_max=1), 1))
    for name in ("first", "second"):
        put(state, name, trigger=ManualTrigger())
        done(state, RunJob(f"default/{name}"))
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    assert planner.next_due_ms() is None
    done(state, OpenSession(info("a", runs_max=2), 1))
    assert planner.next_due_ms() == NOW
    assert planner.plan(NOW) == [PlaceRun(only_run(state, "second").id)]
    assert planner.next_due_ms() is None


def test_a_slot_does_not_wait_for_others_if_none_was_fired_just_before() -> None:
    state = cluster("a")
    put(state, trigger=AtTrigger(NOW + SECOND))
    planner = Planner(state, gathered_ms=10)
    apply_plans(state, planner, NOW)
    assert planner.plan(NOW + SECOND - 1) == []
    assert planner.next_due_ms() == NOW + SECOND
    assert len(fires(planner.plan(NOW + SECOND))) == 1


def test_slots_do_not_wait_for_others_after_a_full_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planning, "FIRES_PER_PLAN_MAX", 2)
    state = cluster("a")
    for n in range(3):
        put(state, f"job-{n}", trigger=AtTrigger(NOW + SECOND))
    planner = Planner(state, gathered_ms=10)
    apply_plans(state, planner, NOW)
    assert len(fires(planner.plan(NOW + SECOND))) == 2
    assert planner.next_due_ms() == NOW + SECOND
    assert len(fires(planner.plan(NOW + SECOND))) == 1


def test_a_plan_names_the_slots_that_a_calendar_excludes() -> None:
    state = cluster("a")
    done(state, SetCalendar("holidays", ("01-01",)))
    put(state, trigger=AtTrigger(NOW + SECOND), exclude=("holidays",))
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    (plan,) = fires(planner.plan(NOW + SECOND))
    ((slot_ms, reason),) = plan.left_out
    assert (slot_ms, words(reason)) == (NOW + SECOND, "1970-01-01 is in calendar holidays, which the job excludes")


def test_a_planner_can_work_although_an_older_one_is_closed_later() -> None:
    state = cluster("a")
    put(state)
    old, new = Planner(state), Planner(state)
    old.close()
    assert len(new.plan(NOW)) == 1


def test_after_a_planner_is_closed_no_changes_are_kept_for_it() -> None:
    state = cluster("a")
    Planner(state).close()
    put(state, trigger=ManualTrigger())
    done(state, PutItem("default", "q", b"1"))
    assert (state.changed_jobs, state.changed_locks, state.changed_queues) == (None, None, None)


def test_one_plan_lists_a_limited_number_of_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planning, "SLOTS_LISTED_PER_PLAN_MAX", 2)
    state = cluster("a")
    for n in range(3):
        put(state, f"job-{n}", trigger=AtTrigger(NOW + SECOND))
    planner = Planner(state)
    apply_plans(state, planner, NOW)
    assert [len(fires(planner.plan(NOW + SECOND))) for _ in range(2)] == [2, 1]


def test_the_plan_of_a_deleted_job_makes_room_for_another(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planning, "PLANS_IN_FLIGHT_MAX", 1)
    state = cluster("a")
    first, second = put(state, "first"), put(state, "second")
    planner = Planner(state)
    assert [plan.job_uid for plan in fires(planner.plan(NOW))] == [first.uid]
    done(state, DeleteJob(first.key))
    assert [plan.job_uid for plan in fires(planner.plan(NOW))] == [second.uid]


def test_items_are_taken_as_soon_as_a_node_joins() -> None:
    state = cluster("a")
    on_b = {"nodes": ("b",), "concurrency": Concurrency(per_node=1)}
    uid = put(state, trigger=ManualTrigger(), queue="default/q", **on_b).uid
    done(state, PutItem("default", "q", b"1"))
    planner = Planner(state)
    assert TakeItem(uid) not in apply_plans(state, planner, NOW)
    done(state, OpenSession(info("b"), 1))
    assert planner.plan(NOW) == [TakeItem(uid)]
