"""Work that no later slot makes up for waits for its turn. At a limit its sender is refused, or it fails."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.external_triggers import CallHook, EmitEvent
from peercron.core.commands.jobs import ApplyJobs, JobsPart, MoveJob, PauseJob, PutJob, ResumeJob, StageJobs
from peercron.core.commands.members import OpenSession
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.older_levels import command_for_level
from peercron.core.commands.runs import PlaceRun, RetryFlow, RunJob
from peercron.core.commands.shared_state import DeleteKey, PutKey
from peercron.core.feature_level import level_of
from peercron.core.limits import LIVE_FLOWS_PER_JOB_MAX, LIVE_RUNS_PER_JOB_MAX, POSTED_RUNS_MAX, QUEUED_SLOTS_MAX
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.policies import Concurrency, FlowPolicy, Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.triggers import (
    AtTrigger,
    ConditionTrigger,
    EventTrigger,
    EveryTrigger,
    HookTrigger,
    ManualTrigger,
    QueueTrigger,
)
from peercron.core.planner.planner import Planner
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.runs.lookups import entries_of, live_runs
from peercron.core.reasons import first_code, words
from tests.core.builders import (
    NOW,
    SECOND,
    cluster,
    definition,
    done,
    finished,
    fired,
    info,
    internal_error,
    job,
    put,
    refused,
)
from tests.core.invariants import History, violations
from tests.core.random_commands import JOBS, some_command

EVENT, DAY = EventTrigger("default", "order"), 86_400 * SECOND
ONE = Concurrency(per_node=1)
MODE_QUEUE = {"mode": Mode.QUEUE, "queue": "default/own", "concurrency": ONE}
PAUSES = {
    "cluster": (PauseCluster(), ResumeCluster()),
    "job": (PauseJob("default/job"), ResumeJob("default/job")),
}


def numbered(n):
    return (("n", str(n)),)


#: Name -> the trigger of a job, and the commands of its nth piece of work.
SOURCES = {
    "event": (EVENT, lambda n: [EmitEvent("default", "order", numbered(n))]),
    "webhook": (HookTrigger(), lambda n: [CallHook("default/job", numbered(n))]),
    "params": (ManualTrigger(), lambda n: [RunJob("default/job", numbered(n))]),
    "hand": (ManualTrigger(), lambda _: [RunJob("default/job")]),
    "item": (QueueTrigger("default", "q"), lambda _: [PutItem("default", "q", b"1")]),
    "condition": (ConditionTrigger('exists("k")'), lambda _: [PutKey("default", "k", b"1"), DeleteKey("default", "k")]),
}


def send(state, source, count):
    for n in range(count):
        for command in SOURCES[source][1](n):
            done(state, command, state.now_ms)


def lead(state, planner=None, now_ms=0):
    """Do all that the leader has to do now."""
    planner, now_ms = planner or Planner(state), now_ms or state.now_ms
    while commands := planner.plan(now_ms):
        for command in commands:
            planner.settle(command, apply(state, command, now_ms))


def work(state, *names, planner=None):
    """Let the runs of these jobs, or of all, succeed until none is running. Returns them in the order of their ends."""
    ended, planner = [], planner or Planner(state)
    lead(state, planner)
    while run := next((each for each in state.runs.values() if _is_due(each, names)), None):
        done(state, finished(run), state.now_ms)
        ended.append(run)
        lead(state, planner)
    assert not [*violations(state)]
    return ended


def _is_due(run, names):
    return run.live_attempt is not None and (not names or run.job_key.partition("/")[2] in names)


def outcomes(state, name="job"):
    return [entry.outcome.value for entry in entries_of(state, job(state, name).uid)]


def at_level_7():
    state = ClusterState()
    done(state, OpenSession(info("a", level=7), 1))
    return state


@pytest.mark.parametrize(("source", "mode"), [*[(each, {}) for each in SOURCES], ("event", MODE_QUEUE)])
def test_three_pieces_of_work_get_three_runs_in_order(source, mode):
    state = cluster("a", "b")
    put(state, trigger=SOURCES[source][0], **mode)
    send(state, source, 3)
    created = [run.id for run in live_runs(state, job(state).uid)]
    lead(state)
    assert sum(run.state is RunState.RUNNING for run in state.runs.values()) == 1
    assert [run.id for run in work(state)] == created
    assert outcomes(state) == ["succeeded"] * 3


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("is_old", [True, False])
def test_an_explicit_forbid_skips_and_so_does_level_7(source, is_old):
    state = at_level_7() if is_old else cluster("a")
    put(state, trigger=SOURCES[source][0], is_forbid_explicit=not is_old)
    send(state, source, 3)
    work(state)
    assert outcomes(state) == ["skipped", "skipped", "succeeded"]


def test_a_job_of_level_7_gets_the_new_default_without_a_revision():
    state = at_level_7()
    before = put(state, trigger=EVENT)
    done(state, OpenSession(info("a"), 2))
    assert put(state, trigger=EVENT).revision == before.revision
    send(state, "event", 3)
    assert len(work(state)) == 3


def test_a_cluster_at_level_7_takes_an_explicit_forbid_as_its_own():
    explicit = definition(is_forbid_explicit=True)
    for command in (
        PutJob(explicit),
        MoveJob("default/job", "default", "other", definition=explicit),
        ApplyJobs((explicit,)),
        StageJobs("f", JobsPart(0, (explicit,))),
    ):
        assert (level_of(command_for_level(command, 7)) <= 7, command_for_level(command, 8)) == (True, command)
    assert command_for_level(PauseCluster(), 7) == PauseCluster()


def test_a_slot_is_skipped_unless_it_is_the_last_one():
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    fired(state, NOW + 2 * SECOND)
    fired(state, NOW + 3 * SECOND, next_ms=-1)
    assert [run.slot_ms for run in work(state)] == [NOW + SECOND, NOW + 3 * SECOND]


def test_a_retry_waits_for_the_live_run():
    state = cluster("a")
    put(state, trigger=EVENT)
    send(state, "event", 2)
    first = live_runs(state, job(state).uid)[0]
    done(state, finished(first, AttemptState.FAILED))
    done(state, RunJob("default/job", again=first.id))
    assert [run.params for run in work(state)] == [numbered(1), numbered(0)]


@pytest.mark.parametrize("source", ["event", "webhook", "params", "hand"])
@pytest.mark.parametrize(
    ("keys", "most"),
    [
        ({}, QUEUED_SLOTS_MAX + 1),
        ({"overlap": Overlap.QUEUE_ALL}, QUEUED_SLOTS_MAX + 1),
        ({"flow": FlowPolicy(Overlap.QUEUE_ALL)}, QUEUED_SLOTS_MAX + 1),
        ({"overlap": Overlap.ALLOW}, LIVE_RUNS_PER_JOB_MAX),
    ],
)
def test_at_the_limit_the_sender_is_refused_and_nothing_changes(source, keys, most):
    state = cluster("a")
    put(state, trigger=SOURCES[source][0], **keys)
    send(state, source, most)
    put(state, "other", trigger=EVENT)
    before = (dict(state.runs), dict(state.ledger))
    verdict = apply(state, *SOURCES[source][1](most), NOW)
    assert (verdict.code, first_code(verdict.detail)) == (Refusal.LIMIT, "refused_as_busy")
    assert "of job" in words(verdict.detail)
    assert (dict(state.runs), dict(state.ledger)) == before


@pytest.mark.parametrize(
    ("source", "keys", "most"),
    [
        ("item", {}, LIVE_RUNS_PER_JOB_MAX),
        ("condition", {}, LIVE_RUNS_PER_JOB_MAX),
        ("condition", MODE_QUEUE, POSTED_RUNS_MAX),
    ],
)
def test_at_the_limit_work_without_a_sender_fails(source, keys, most):
    state = cluster("a")
    put(state, trigger=SOURCES[source][0], **keys)
    send(state, source, most + 1)
    assert outcomes(state) == ["failed"]
    assert len(work(state)) == most
    assert first_code(next(iter(entries_of(state, job(state).uid))).reason) == "live_runs_max"


def test_the_failure_at_the_limit_is_a_problem():
    state = cluster("a")
    put(state, trigger=SOURCES["item"][0])
    send(state, "item", LIVE_RUNS_PER_JOB_MAX + 1)
    assert problem_of(state, ProblemKind.FAILED, "default/job") is not None


def with_step(state, **keys):
    put(state, **keys)
    put(state, "bill", trigger=ManualTrigger(), after=("default/job",))
    return state


@pytest.mark.parametrize("count", [10, LIVE_FLOWS_PER_JOB_MAX + 20])
def test_each_call_of_a_burst_reaches_its_slow_step(count):
    state = with_step(cluster("a"), trigger=ManualTrigger(), queue="default/calls", concurrency=ONE)
    planner = Planner(state)
    for _ in range(count):
        done(state, PutItem("default", "calls", b"1"))
    flows = [run.flow for run in work(state, "job", planner=planner)]
    assert len(flows) == min(count, LIVE_FLOWS_PER_JOB_MAX)
    billed = [run.flow for run in work(state, planner=planner) if run.job_key == "default/bill"]
    assert (billed[: len(flows)], len(set(billed))) == (flows, count)


def test_a_slow_step_makes_the_first_job_skip_slots_and_refuse_requests():
    state = with_step(cluster("a"))
    for n in range(1, LIVE_FLOWS_PER_JOB_MAX + 2):
        fired(state, NOW + n * SECOND)
        for run in live_runs(state, job(state).uid):
            done(state, finished(run), state.now_ms)
    assert outcomes(state) == ["succeeded"] * LIVE_FLOWS_PER_JOB_MAX + ["skipped"]
    assert problem_of(state, ProblemKind.UNFINISHED, "default/job") is not None
    assert refused(state, RunJob("default/job")) is Refusal.LIMIT
    assert len(work(state)) == LIVE_FLOWS_PER_JOB_MAX


@pytest.mark.parametrize("pause", PAUSES)
@pytest.mark.parametrize(
    ("source", "keys"),
    [("event", {}), ("item", {}), ("condition", {}), ("event", {"overlap": Overlap.ALLOW}), ("event", MODE_QUEUE)],
)
def test_work_that_comes_in_a_pause_runs_afterwards(pause, source, keys):
    state = cluster("a")
    put(state, trigger=SOURCES[source][0], **keys)
    done(state, PAUSES[pause][0])
    send(state, source, 3)
    assert work(state) == []
    done(state, PAUSES[pause][1])
    assert len(work(state)) == 3


def test_work_waits_for_the_end_of_both_pauses_and_a_run_by_hand_passes_it():
    state = cluster("a")
    put(state, trigger=EVENT)
    for command in (PauseCluster(), PauseJob("default/job")):
        done(state, command)
    send(state, "event", 2)
    done(state, ResumeCluster())
    by_hand = done(state, RunJob("default/job")).value
    done(state, ResumeJob("default/job"))
    lead(state)
    assert [run.id for run in state.runs.values() if run.state is RunState.RUNNING] == [by_hand]
    assert [run.params for run in work(state)] == [(), numbered(0), numbered(1)]


def test_runs_that_wait_already_outlast_a_pause_and_an_edit():
    state = cluster("a")
    put(state, trigger=EVENT)
    send(state, "event", 3)
    done(state, PauseCluster())
    done(state, PutJob(replace(job(state).definition, timeout_ms=SECOND, is_forbid_explicit=True)), NOW + DAY)
    assert len(work(state)) == 3


def test_a_full_job_in_a_pause_refuses_events_and_says_why():
    state = cluster("a")
    put(state, trigger=EVENT)
    done(state, PauseCluster())
    send(state, "event", QUEUED_SLOTS_MAX)
    assert first_code(apply(state, EmitEvent("default", "order"), NOW).detail) == "refused_in_pause"


@pytest.mark.parametrize("keys", [{"is_forbid_explicit": True}, {"overlap": Overlap.REPLACE}])
def test_a_pause_skips_the_events_of_a_job_that_may_drop_work(keys):
    state = cluster("a")
    put(state, trigger=EVENT, **keys)
    done(state, PauseCluster())
    send(state, "event", 1)
    assert outcomes(state) == ["skipped"]


@pytest.mark.parametrize("pause", [PauseCluster(), PauseJob("default/bill")])
@pytest.mark.parametrize(
    ("trigger", "outcome"),
    [(EVENT, "succeeded"), (AtTrigger(NOW + SECOND), "succeeded"), (EveryTrigger(SECOND), "skipped")],
)
def test_a_pause_skips_only_a_step_that_a_later_slot_makes_up_for(pause, trigger, outcome):
    state = with_step(cluster("a"), trigger=trigger)
    send(state, "event", 1)
    lead(state, now_ms=NOW + SECOND)
    done(state, pause)
    assert len(work(state)) == 1
    for command in (ResumeCluster(), ResumeJob("default/bill")):
        done(state, command)
    work(state)
    assert outcomes(state, "bill") == [outcome]


def test_a_step_after_a_run_by_hand_waits_in_a_pause_if_no_schedule_repeats_it():
    state = with_step(cluster("a"), trigger=ManualTrigger())
    done(state, PauseJob("default/bill"))
    done(state, RunJob("default/job"))
    assert len(work(state)) == 1
    done(state, ResumeJob("default/bill"))
    work(state)
    assert outcomes(state, "bill") == ["succeeded"]


def test_a_join_without_a_schedule_waits_for_the_end_of_a_pause():
    state = cluster("a")
    for name in ("x", "y"):
        put(state, name, trigger=EVENT)
    put(state, trigger=ManualTrigger(), after=("default/x", "default/y"))
    done(state, PauseJob("default/job"))
    send(state, "event", 1)
    assert len(work(state)) == 2
    done(state, ResumeJob("default/job"))
    assert [run.job_key for run in work(state)] == ["default/job"]


@pytest.mark.parametrize("has_leader", [True, False])
@pytest.mark.parametrize("keys", [{}, {"is_forbid_explicit": True}])
def test_a_job_with_at_runs_after_a_long_pause_of_the_cluster(has_leader, keys):
    state = cluster("a")
    put(state, trigger=AtTrigger(NOW + SECOND), **keys)
    done(state, PauseCluster())
    if has_leader:
        lead(state, now_ms=NOW + SECOND)
        assert work(state) == []
    done(state, ResumeCluster(), NOW + 3 * DAY)
    assert [run.slot_ms for run in work(state)] == [NOW + SECOND]


@pytest.mark.parametrize("pause", PAUSES)
def test_a_pause_skips_a_job_with_at_at_level_7(pause):
    state = at_level_7()
    put(state, trigger=AtTrigger(NOW + SECOND))
    done(state, PAUSES[pause][0])
    lead(state, now_ms=NOW + SECOND)
    assert outcomes(state) == ["skipped"]


def test_a_job_with_at_is_missed_in_its_own_pause():
    state = cluster("a")
    put(state, trigger=AtTrigger(NOW + SECOND))
    done(state, PAUSES["job"][0])
    lead(state, now_ms=NOW + SECOND)
    done(state, PAUSES["job"][1], NOW + DAY)
    assert (work(state), outcomes(state)) == ([], ["missed"])
    assert problem_of(state, ProblemKind.MISSED, "default/job") is not None


@pytest.mark.parametrize("command", [RunJob("default/job", (("order", "7"),)), EmitEvent("default", "order")])
def test_the_work_of_one_millisecond_has_slots_of_its_own(command):
    state = cluster("a")
    put(state, trigger=EVENT)
    for _ in range(3):
        done(state, command)
    assert [run.slot_ms for run in work(state)] == [NOW, NOW + 1, NOW + 2]


def test_the_last_slot_of_a_schedule_is_missed_in_a_pause_of_the_cluster():
    state = cluster("a")
    put(state, trigger=EveryTrigger(SECOND, not_after_ms=NOW + 2 * SECOND))
    done(state, PauseCluster())
    lead(state, now_ms=NOW + 5 * SECOND)
    assert outcomes(state) == ["skipped", "missed"]
    assert problem_of(state, ProblemKind.MISSED, "default/job") is not None


def test_a_slot_that_a_restore_has_lost_does_not_run_after_the_pause():
    state = cluster("a")
    put(state, trigger=AtTrigger(NOW + SECOND))
    done(state, PauseCluster())
    state.lost_through_ms = NOW + SECOND
    lead(state, now_ms=NOW + SECOND)
    assert outcomes(state) == ["skipped"]


@pytest.mark.parametrize("pause", PAUSES)
def test_a_delayed_call_that_comes_due_in_a_pause_is_not_lost(pause):
    state = cluster("a")
    put(state, trigger=ManualTrigger(), queue="default/calls", concurrency=ONE)
    done(state, PutItem("default", "calls", b"1", delay_ms=SECOND))
    done(state, PAUSES[pause][0])
    lead(state, now_ms=NOW + DAY)
    assert len(work(state)) == (pause == "cluster")  # that pause stops no queue
    done(state, PAUSES[pause][1], NOW + DAY)
    work(state)
    assert outcomes(state) == ["succeeded"]


def fail(state, name):
    lead(state)
    run = next(run for run in state.runs.values() if _is_due(run, [name]))
    done(state, finished(run, AttemptState.FAILED))
    return run


def follow_another_job(state):
    put(state, "before", trigger=ManualTrigger())
    put(state, trigger=ManualTrigger(), after=("default/before",))


@pytest.mark.parametrize("failing", ["job", "bill"])
@pytest.mark.parametrize("is_of_flow", [True, False])
def test_flows_of_events_are_repaired_after_their_first_job_has_got_an_after(failing, is_of_flow):
    state = with_step(cluster("a"), trigger=EVENT)
    send(state, "event", 2)
    work(state, "job" if failing == "bill" else "bill")
    runs = [fail(state, failing) for _ in range(2)]
    follow_another_job(state)
    for n, run in enumerate(runs):
        done(state, RetryFlow(run.flow) if is_of_flow else RunJob(run.job_key, again=run.id))
        assert not [*violations(state)]
        ended = work(state)
        assert (ended[0].job_key, ended[0].params, ended[-1].job_key) == (run.job_key, numbered(n), "default/bill")
    assert (state.unrepaired_flows, problem_of(state, ProblemKind.FAILED, f"default/{failing}")) == ({}, None)


def test_an_edit_makes_the_flow_of_an_event_that_of_a_join_at_level_7():
    state = with_step(at_level_7(), trigger=EVENT)
    send(state, "event", 1)
    failed = fail(state, "job")
    follow_another_job(state)
    done(state, RetryFlow(failed.flow))
    assert [run.origin for run in state.runs.values()] == [""]


def test_a_live_flow_keeps_its_failure_when_its_first_job_gets_an_after():
    state = with_step(cluster("a"), trigger=EVENT)
    put(state, "ship", trigger=ManualTrigger(), after=("default/job",))
    send(state, "event", 1)
    work(state, "job")
    failed = fail(state, "bill")
    follow_another_job(state)
    work(state)
    assert [row.failed for row in state.unrepaired_flows[job(state).uid].values()] == [(failed.id,)]


def test_the_flow_of_a_join_is_repaired_after_its_job_has_lost_its_after():
    state = cluster("a")
    for name in ("x", "y"):
        put(state, name, trigger=EVENT)
    with_step(state, trigger=ManualTrigger(), after=("default/x", "default/y"))
    send(state, "event", 1)
    work(state, "x", "y", "job")
    failed = fail(state, "bill")
    put(state, trigger=EVENT)
    done(state, RetryFlow(failed.flow))
    assert ([run.job_key for run in work(state)], state.unrepaired_flows) == (["default/bill"], {})


def test_a_retry_from_before_an_edit_to_mode_queue_costs_no_event():
    state, history = cluster("a"), History()
    put(state, trigger=EVENT)
    send(state, "event", 1)
    done(state, RunJob("default/job", again=fail(state, "job").id))
    put(state, trigger=EVENT, overlap=Overlap.QUEUE_ONE, **MODE_QUEUE)
    history.violations(state)
    for n in range(3):
        done(state, command := EmitEvent("default", "order", numbered(n)))
        assert history.violations(state, command) == []
    assert len(work(state)) == 4


@pytest.mark.parametrize("seed", [n if n < 12 else pytest.param(n, marks=pytest.mark.exhaustive) for n in range(262)])
def test_random_work_and_pauses_keep_the_invariants(seed):
    dice, state, history = Random(seed), cluster("a", "b"), History()
    for step in range(400):
        command = some_work(dice, state) if step % 3 else some_command(dice, state)
        assert internal_error(state, apply(state, command, NOW + 100 * step)) is None
        assert history.violations(state, command) == []


def some_work(dice, state):
    name = dice.choice(JOBS)
    key = f"default/{name}"
    running = [run for run in state.runs.values() if run.live_attempt is not None]
    ended = [entry.run_id for entry in entries_of(state, state.job_uids.get(key, ""))]
    keys = dice.choice(({}, {}, MODE_QUEUE, {"flow": FlowPolicy(Overlap.QUEUE_ALL)}, {"mode": Mode.PARALLEL}))
    keys = keys | {"overlap": dice.choice((Overlap.FORBID, *Overlap)), "trigger": EVENT}
    if dice.random() < 0.3:
        keys |= {
            "trigger": ManualTrigger(),
            "after": tuple(f"default/{each}" for each in dice.sample(JOBS, dice.choice((1, 2)))),
        }
    return dice.choice(
        [
            PutJob(definition(name, **keys)),
            *[EmitEvent("default", "order", numbered(state.index))] * 2,
            RunJob(key, again=dice.choice(["", *ended[-1:]])),
            dice.choice((PauseCluster(), PauseJob(key))),
            ResumeCluster(),
            ResumeJob(key),
            *[finished(run, dice.choice((AttemptState.SUCCEEDED, AttemptState.FAILED))) for run in running[:3]],
            *[PlaceRun(run_id) for run_id in [*state.unplaced][:3]],
        ]
    )
