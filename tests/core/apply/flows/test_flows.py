"""Flows: how they begin, which steps run, and how flows overlap, are cancelled and are retried."""

from __future__ import annotations

from copy import deepcopy
from typing import Any

import pytest

from peercron.core.apply.flows import lifecycle
from peercron.core.apply.runs import runs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import Backfill, CancelFlow, RetryFlow, RunJob
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.limits import SLICE_MS_MIN
from peercron.core.model.flows import Flow, Step
from peercron.core.model.policies import Concurrency, FlowPolicy, Mode, Overlap, Require
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import KnownFlow, flows_of, unpack_flow
from peercron.core.queries.runs.lookups import entries_of, runs_of
from peercron.core.reasons import words
from tests.core.builders import NOW, SECOND, cluster, done, finished, fire, job, place, put, refused
from tests.core.invariants import History

SUCCEEDED, FAILED = AttemptState.SUCCEEDED, AttemptState.FAILED


def pipeline(**changes: Any) -> ClusterState:
    """Return a cluster with the jobs extract → clean_a, clean_b → load."""
    state = cluster("a", "b", "c")
    put(state, "extract", trigger=EveryTrigger(SECOND), **changes)
    for name, after in (("clean_a", "extract"), ("clean_b", "extract"), ("load", "clean_a clean_b")):
        add(state, name, after, overlap=Overlap.QUEUE_ALL)
    return state


def add(state: ClusterState, name: str, after: str, **changes: Any) -> None:
    put(state, name, trigger=ManualTrigger(), after=tuple(f"default/{key}" for key in after.split()), **changes)


def begin(state: ClusterState, slot_ms: int, name: str = "extract") -> None:
    """Fire this slot of the job, and place the runs that can start."""
    done(state, fire(state, slot_ms, name=name), slot_ms)
    place(state)


def end(state: ClusterState, name: str, outcome: AttemptState = AttemptState.SUCCEEDED, slot_ms: int = 0) -> Run:
    """End the oldest running run of the job. With `slot_ms`, end the running run of that slot."""
    run = next(run for run in running(state, name) if slot_ms in {0, run.slot_ms})
    done(state, finished(run, outcome))
    place(state)
    return run


def running(state: ClusterState, name: str) -> list[Run]:
    live = [state.runs[run_id] for run_id in state.live_runs.get(job(state, name).uid, ())]
    return [run for run in live if run.state is RunState.RUNNING]


def slots(state: ClusterState, name: str) -> list[tuple[int, str]]:
    """Return (seconds after NOW, outcome) of each entry in the job's ledger."""
    entries = entries_of(state, job(state, name).uid)
    return [((entry.slot_ms - NOW) // SECOND, entry.outcome.value) for entry in entries]


def why(state: ClusterState, name: str) -> str:
    return words(list(entries_of(state, job(state, name).uid))[-1].reason)


def newest_flow(state: ClusterState, name: str = "extract") -> KnownFlow:
    return next(flows_of(state, job(state, name).uid))


def states(known: KnownFlow) -> dict[str, str]:
    return {key.removeprefix("default/"): step.state.value for key, step in known.steps.items()}


MONDAY, TUESDAY = NOW + SECOND, NOW + 2 * SECOND


def test_when_two_flows_overlap_each_waits_only_for_its_own_steps() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_b")
    begin(state, TUESDAY)
    end(state, "extract")
    end(state, "clean_b")
    assert running(state, "load") == [], "clean_a has not ended in either flow"
    end(state, "clean_a", slot_ms=MONDAY)
    assert [run.slot_ms for run in running(state, "load")] == [MONDAY]
    end(state, "load")
    end(state, "clean_a", slot_ms=TUESDAY)
    end(state, "load")
    assert slots(state, "load") == [(1, "succeeded"), (2, "succeeded")]
    assert state.flows == state.flow_steps == state.live_flows == state.joins == {}


def test_a_repeated_step_belongs_to_the_flow_of_the_first_run() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    failed = end(state, "clean_a", FAILED)
    end(state, "clean_b")
    assert slots(state, "load") == [(1, "skipped")]
    assert why(state, "load") == "clean_a failed (require = all_succeeded)"
    done(state, RunJob("default/clean_a", again=failed.id))
    end(state, "clean_a")
    assert [run.slot_ms for run in running(state, "load")] == [MONDAY]
    end(state, "load")
    begin(state, TUESDAY)
    end(state, "extract")
    end(state, "clean_b")
    assert running(state, "load") == [], "clean_a of Tuesday has not ended"
    end(state, "clean_a")
    end(state, "load")
    assert slots(state, "load") == [(1, "skipped"), (1, "succeeded"), (2, "succeeded")]


def test_a_run_repeated_with_alone_starts_no_later_steps() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    failed = end(state, "clean_a", FAILED)
    end(state, "clean_b")
    done(state, RunJob("default/clean_a", again=failed.id, alone=True))
    end(state, "clean_a")
    assert slots(state, "load") == [(1, "skipped")]
    assert state.runs == {}


@pytest.mark.parametrize("name", ["extract", "load"])
@pytest.mark.parametrize("is_live", [False, True])
def test_a_repeated_run_that_overlap_skips_leaves_its_flow_unchanged(name: str, is_live: bool) -> None:
    state = cluster("a")
    put(state, "extract", trigger=EveryTrigger(SECOND), is_forbid_explicit=True)
    add(state, "load", "extract", is_forbid_explicit=True)
    add(state, "report", "load", overlap=Overlap.QUEUE_ALL)
    begin(state, MONDAY)
    monday = {each: end(state, each) for each in ("extract", "load")}
    if not is_live:
        end(state, "report")
    done(state, RunJob(f"default/{name}", alone=True))
    before = deepcopy((newest_flow(state), slots(state, "report")))
    done(state, RunJob(f"default/{name}", again=monday[name].id))
    assert slots(state, name) == [(1, "succeeded"), (1, "skipped")]
    assert "overlap = forbid" in why(state, name)
    assert (newest_flow(state), slots(state, "report")) == before


def test_a_step_that_was_paused_during_a_flow_is_missing_in_that_flow_only() -> None:
    state = pipeline()
    done(state, PauseJob("default/clean_b"))
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_a")
    assert why(state, "load") == ("clean_b skipped (require = all_succeeded); the first cause: the job was paused")
    done(state, ResumeJob("default/clean_b"))
    begin(state, TUESDAY)
    end(state, "extract")
    end(state, "clean_a")
    assert running(state, "load") == []
    end(state, "clean_b")
    end(state, "load")
    assert slots(state, "load") == [(1, "skipped"), (2, "succeeded")]


def test_an_edit_applies_to_the_flow_under_way_and_keeps_its_ended_steps() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_b")
    add(state, "load", "clean_b clean_a", overlap=Overlap.QUEUE_ALL)
    end(state, "clean_a")
    assert len(running(state, "load")) == 1
    end(state, "load")
    begin(state, TUESDAY)
    end(state, "extract")
    end(state, "clean_b")
    add(state, "load", "clean_b", overlap=Overlap.QUEUE_ALL)
    place(state)
    assert [run.slot_ms for run in running(state, "load")] == [TUESDAY], "load does not wait for clean_a any more"
    end(state, "load")
    end(state, "clean_a")
    assert slots(state, "load") == [(1, "succeeded"), (2, "succeeded")]


def test_a_backfill_ends_all_steps_of_a_flow_before_the_next_flow_begins() -> None:
    state = pipeline()
    wanted = (NOW - 3 * SECOND, NOW - 2 * SECOND, NOW - SECOND)
    done(state, Backfill("default/extract", wanted))
    for slot_ms in wanted:
        assert [run.slot_ms for run in running(state, "extract")] == [slot_ms]
        end(state, "extract")
        assert running(state, "extract") == [], "the next flow waits until all steps of the current flow have ended"
        end(state, "clean_a")
        end(state, "clean_b")
        end(state, "load")
    assert slots(state, "load") == [(-3, "succeeded"), (-2, "succeeded"), (-1, "succeeded")]


def test_a_backfill_can_run_several_flows_at_once() -> None:
    state = pipeline(overlap=Overlap.ALLOW)
    wanted = tuple(NOW - n * SECOND for n in (4, 3, 2, 1))
    done(state, Backfill("default/extract", wanted, at_once=2))
    place(state)
    assert [run.slot_ms for run in running(state, "extract")] == list(wanted[:2])
    end(state, "extract")
    end(state, "clean_a")
    end(state, "clean_b")
    end(state, "load")
    assert [run.slot_ms for run in running(state, "extract")] == list(wanted[1:3])


def test_the_params_of_the_first_run_override_those_of_the_steps() -> None:
    state = pipeline()
    add(state, "clean_a", "extract", params=(("size", "5"), ("region", "eu")))
    done(state, RunJob("default/extract", params=(("region", "us"),)))
    end(state, "extract")
    assert running(state, "clean_a")[0].params == (("size", "5"), ("region", "us"))
    assert running(state, "clean_b")[0].params == (("region", "us"),)


def test_a_flow_that_begins_with_a_later_step_waits_only_for_its_own_steps() -> None:
    state = pipeline()
    done(state, RunJob("default/clean_a"))
    end(state, "clean_a")
    assert len(running(state, "load")) == 1
    end(state, "load")
    assert states(newest_flow(state, "clean_a")) == {"clean_a": "succeeded", "load": "succeeded"}


def test_a_job_after_two_scheduled_flows_waits_for_both_and_begins_a_flow_of_its_own() -> None:
    state = pipeline()
    put(state, "crm", trigger=EveryTrigger(SECOND))
    add(state, "report", "load crm")
    add(state, "mail", "report")
    for slot in (MONDAY, TUESDAY):
        begin(state, slot, "crm")
        end(state, "crm")
    begin(state, MONDAY)
    for name in ("extract", "clean_a", "clean_b", "load", "report", "mail"):
        end(state, name)
    assert len(slots(state, "mail")) == 1
    assert states(newest_flow(state, "report")) == {"report": "succeeded", "mail": "succeeded"}


def test_a_job_with_any_failed_runs_only_if_one_of_its_two_upstream_flows_failed() -> None:
    state = pipeline()
    put(state, "crm", trigger=EveryTrigger(SECOND))
    add(state, "tidy", "load crm", require=Require.ANY_FAILED)
    for slot, outcome in ((MONDAY, SUCCEEDED), (TUESDAY, FAILED)):
        begin(state, slot, "crm")
        end(state, "crm", outcome)
        begin(state, slot)
        for name in ("extract", "clean_a", "clean_b", "load"):
            end(state, name)
    end(state, "tidy")
    assert [outcome for _, outcome in slots(state, "tidy")] == ["skipped", "succeeded"]


def test_a_step_with_any_failed_runs_only_after_a_failure() -> None:
    state = pipeline()
    add(state, "tidy", "load", require=Require.ANY_FAILED)
    add(state, "told", "tidy")
    add(state, "both", "load tidy")
    begin(state, MONDAY)
    for name in ("extract", "clean_a", "clean_b", "load"):
        end(state, name)
    assert why(state, "tidy") == why(state, "told") == "not needed, because no earlier step failed"
    end(state, "both")
    begin(state, TUESDAY)
    end(state, "extract", FAILED)
    end(state, "tidy")
    end(state, "told")
    assert [slots(state, name)[-1] for name in ("tidy", "told", "both")] == [
        (2, "succeeded"),
        (2, "succeeded"),
        (2, "skipped"),
    ]


def test_a_step_with_any_succeeded_runs_after_each_success_and_is_skipped_without_one() -> None:
    state = pipeline()
    add(state, "fast", "clean_a clean_b", require=Require.ANY_SUCCEEDED, overlap=Overlap.QUEUE_ALL)
    add(state, "last", "fast", require=Require.ALL_DONE, overlap=Overlap.QUEUE_ALL)
    begin(state, MONDAY)
    for name in ("extract", "clean_a", "fast", "last", "clean_b", "fast", "last", "load"):
        end(state, name)
    begin(state, TUESDAY)
    end(state, "extract")
    end(state, "clean_a", FAILED)
    end(state, "clean_b", FAILED)
    end(state, "last")
    assert slots(state, "fast") == [(1, "succeeded"), (1, "succeeded"), (2, "skipped")]
    assert slots(state, "last") == [(1, "succeeded"), (1, "succeeded"), (2, "succeeded")]


def test_if_the_first_step_is_skipped_all_later_steps_are_skipped() -> None:
    state = pipeline()
    add(state, "tidy", "load", require=Require.ALL_DONE)
    done(state, PauseJob("default/extract"))
    begin(state, MONDAY)
    assert {name: slots(state, name) for name in ("clean_a", "load", "tidy")} == {
        "clean_a": [(1, "skipped")],
        "load": [(1, "skipped")],
        "tidy": [(1, "skipped")],
    }
    assert why(state, "load").endswith("extract skipped (require = all_succeeded); the first cause: the job was paused")


def test_a_flow_can_wait_until_all_steps_of_the_previous_flow_have_ended() -> None:
    state = pipeline(flow=FlowPolicy(Overlap.QUEUE_ALL))
    begin(state, MONDAY)
    end(state, "extract")
    begin(state, TUESDAY)
    begin(state, TUESDAY + SECOND)
    assert running(state, "extract") == []
    waiting = {words(state.runs[run_id].reason) for run_id in state.live_runs[job(state, "extract").uid]}
    assert waiting == {"waits until earlier flows of the job have ended"}
    end(state, "clean_a")
    failed = end(state, "clean_b", FAILED)
    assert [run.slot_ms for run in running(state, "extract")] == [TUESDAY]
    done(state, RunJob("default/clean_b", again=failed.id))
    end(state, "clean_b")
    end(state, "load")
    assert slots(state, "load") == [(1, "skipped"), (1, "succeeded")]


def overlaps_of_a_busy_step(policy: FlowPolicy, overlap: Overlap) -> tuple[ClusterState, list[str]]:
    """Let a flow reach `clean_a` while this job runs by hand. Return the state and the violated overlap policies."""
    state = pipeline(flow=policy)
    add(state, "clean_a", "extract", overlap=overlap, is_forbid_explicit=overlap is Overlap.FORBID)
    done(state, RunJob("default/clean_a", alone=True))
    begin(state, MONDAY)
    history = History(live_runs=dict(state.live_runs))
    end(state, "extract")
    return state, [problem for problem in history.violations(state) if "overlap policy" in problem]


@pytest.mark.parametrize("overlap", [Overlap.FORBID, Overlap.REPLACE])
@pytest.mark.parametrize("policy", [Overlap.QUEUE_ONE, Overlap.QUEUE_ALL])
def test_a_step_of_a_queued_flow_waits_for_the_live_run_of_its_job(policy: Overlap, overlap: Overlap) -> None:
    state, violations = overlaps_of_a_busy_step(FlowPolicy(policy), overlap)
    assert violations == []
    assert not end(state, "clean_a").cancel_requested
    assert [run.slot_ms for run in running(state, "clean_a")] == [MONDAY]


def test_the_invariant_finds_a_step_of_a_queued_flow_that_does_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "turn_has_come", lambda *_: True)
    assert overlaps_of_a_busy_step(FlowPolicy(Overlap.QUEUE_ALL), Overlap.FORBID)[1]


def test_the_invariant_finds_a_step_of_another_flow_that_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "overlap_obstacle", lambda *_, **__: "")
    assert overlaps_of_a_busy_step(FlowPolicy(), Overlap.FORBID)[1]


def test_the_first_step_can_be_repeated_while_the_next_flow_waits() -> None:
    """The next flow waits for the first one. So a repeated run of the first flow must not wait for the next flow."""
    state = pipeline(flow=FlowPolicy(Overlap.QUEUE_ALL))
    begin(state, MONDAY)
    first = end(state, "extract")
    begin(state, TUESDAY)
    end(state, "clean_a")
    done(state, RunJob("default/extract", again=first.id))
    place(state)
    assert [run.slot_ms for run in running(state, "extract")] == [MONDAY]


@pytest.mark.parametrize(("policy", "outcome"), [(Overlap.FORBID, "skipped"), (Overlap.REPLACE, "running")])
def test_a_flow_can_be_skipped_or_replace_the_previous_flow(policy: Overlap, outcome: str) -> None:
    state = pipeline(flow=FlowPolicy(policy))
    begin(state, MONDAY)
    end(state, "extract")
    begin(state, TUESDAY)
    if outcome == "skipped":
        assert slots(state, "extract") == [(1, "succeeded"), (2, "skipped")]
        assert "flow.overlap = forbid" in why(state, "extract")
    else:
        assert [run.slot_ms for run in running(state, "extract")] == [TUESDAY]
        assert all(run.cancel_requested for run in running(state, "clean_a"))


def test_a_retry_of_a_flow_runs_the_failed_steps_and_all_steps_after_them() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_a", FAILED)
    end(state, "clean_b")
    flow_id = newest_flow(state).flow.id
    assert done(state, RetryFlow(flow_id)).value == 2
    assert running(state, "extract") == running(state, "clean_b") == []
    end(state, "clean_a")
    end(state, "load")
    assert states(newest_flow(state)) == dict.fromkeys(("extract", "clean_b", "clean_a", "load"), "succeeded")
    assert newest_flow(state).flow.id == flow_id
    assert refused(state, RetryFlow(flow_id)) is Refusal.CONFLICT
    assert done(state, RetryFlow(flow_id, "default/extract")).value == 4
    for name in ("extract", "clean_a", "clean_b", "load"):
        end(state, name)
    assert [run.slot_ms for run in runs_of(state, job(state, "load").uid)] == [MONDAY, MONDAY]


def test_a_repeated_step_waits_for_the_live_run_of_its_job() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract", FAILED)
    monday = newest_flow(state).flow.id
    begin(state, TUESDAY)
    done(state, RetryFlow(monday))
    place(state)
    assert [run.slot_ms for run in running(state, "extract")] == [TUESDAY]
    end(state, "extract")
    assert [run.slot_ms for run in running(state, "extract")] == [MONDAY]


def test_the_overlap_policy_of_flows_does_not_hold_back_a_retry() -> None:
    state = pipeline(flow=FlowPolicy(Overlap.FORBID))
    begin(state, MONDAY)
    monday = end(state, "extract", FAILED)
    begin(state, TUESDAY)
    end(state, "extract")
    done(state, RetryFlow(monday.flow))
    assert [run.slot_ms for run in running(state, "extract")] == [MONDAY]
    assert [run.slot_ms for run in running(state, "clean_a")] == [TUESDAY]


@pytest.mark.parametrize("start", ["", "default/clean_a"])
def test_a_retry_waits_for_a_later_job_that_forbids_overlap(start: str) -> None:
    state = pipeline()
    add(state, "clean_a", "extract", overlap=Overlap.FORBID)
    begin(state, MONDAY)
    monday = end(state, "extract")
    end(state, "clean_a", FAILED)
    end(state, "clean_b")
    done(state, RunJob("default/clean_a", alone=True))
    done(state, RetryFlow(monday.flow, start))
    assert states(newest_flow(state))["clean_a"] == "queued"


def test_a_retry_from_a_step_runs_it_although_an_earlier_step_failed() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_a", FAILED)
    end(state, "clean_b")
    assert done(state, RetryFlow(newest_flow(state).flow.id, "default/load")).value == 1
    place(state)
    end(state, "load")
    assert states(newest_flow(state))["load"] == "succeeded"


def test_a_retry_runs_a_renamed_step_and_forgets_the_failure_under_its_old_name() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_a", FAILED)
    end(state, "clean_b")
    add(state, "clean_c", "extract")
    add(state, "load", "clean_b clean_c")
    done(state, DeleteJob("default/clean_a"))
    assert done(state, RetryFlow(newest_flow(state).flow.id)).value == 2
    place(state)
    end(state, "clean_c")
    end(state, "load")
    assert states(newest_flow(state)) == dict.fromkeys(("extract", "clean_b", "clean_c", "load"), "succeeded")


def test_a_retry_is_refused_for_an_unknown_flow_and_for_a_step_that_has_not_ended() -> None:
    state = pipeline()
    assert refused(state, RetryFlow("7/1")) is Refusal.NOT_FOUND
    begin(state, MONDAY)
    flow_id = newest_flow(state).flow.id
    assert refused(state, RetryFlow(flow_id, "default/load")) is Refusal.NOT_FOUND
    assert refused(state, RetryFlow(flow_id, "default/extract")) is Refusal.CONFLICT
    assert refused(state, CancelFlow("7/1")) is Refusal.NOT_FOUND


def test_after_a_cancelled_flow_the_next_flow_continues() -> None:
    state = pipeline()
    add(state, "report", "extract", overlap=Overlap.QUEUE_ALL, nodes=("away",))
    for slot_ms in (MONDAY, TUESDAY):
        begin(state, slot_ms)
        end(state, "extract")
    monday, tuesday = state.live_runs[job(state, "report").uid]
    assert monday in state.unplaced
    assert tuesday not in state.unplaced, "the run of Tuesday waits for the run of Monday"
    done(state, CancelFlow(state.runs[monday].flow))
    assert tuesday in state.unplaced


def test_a_cancelled_flow_starts_no_further_step() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    done(state, CancelFlow(newest_flow(state).flow.id))
    end(state, "clean_a", AttemptState.CANCELLED)
    end(state, "clean_b")
    assert states(newest_flow(state)) == {
        "extract": "succeeded",
        "clean_a": "cancelled",
        "clean_b": "succeeded",
        "load": "skipped",
    }


def test_a_flow_continues_to_its_end_after_its_first_job_is_deleted() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    for name in ("clean_a", "clean_b"):
        put(state, name, trigger=ManualTrigger())
    done(state, DeleteJob("default/extract"))
    end(state, "clean_a")
    assert running(state, "load") == []
    end(state, "clean_b")
    end(state, "load")
    assert slots(state, "load")[0][1] == "succeeded"
    assert state.flows == state.flow_steps == state.live_flows == state.runs == {}


def test_a_waiting_flow_does_not_begin_while_its_first_job_runs_by_hand() -> None:
    state = pipeline(overlap=Overlap.QUEUE_ALL)
    done(state, Backfill("default/extract", (MONDAY, TUESDAY)), TUESDAY)
    place(state)
    end(state, "extract")
    done(state, RunJob("default/extract"))
    place(state)
    (by_hand,) = running(state, "extract")
    for name in ("clean_a", "clean_b", "load"):
        end(state, name)
    assert running(state, "extract") == [by_hand], "the flow of Tuesday waits for the run that was started by hand"
    end(state, "extract")
    assert [run.slot_ms for run in running(state, "extract")] == [TUESDAY]


def test_only_the_newest_result_of_a_step_counts_towards_the_size_limit_of_the_flow() -> None:
    state = pipeline()
    add(state, "report", "clean_a clean_b", require=Require.ANY_SUCCEEDED, overlap=Overlap.QUEUE_ALL)
    begin(state, MONDAY)
    end(state, "extract")
    for name in ("clean_a", "clean_b"):
        end(state, name)
        (report,) = running(state, "report")
        done(state, finished(report, result='{"rows":1}'))
    (flow,) = state.flows.values()
    assert flow.results_length == len('{"rows":1}')


def test_a_flow_waits_for_the_previous_one_even_if_its_first_job_runs_on_all_nodes() -> None:
    state = pipeline(mode=Mode.PARALLEL, flow=FlowPolicy(Overlap.QUEUE_ONE))
    begin(state, MONDAY)
    done(state, fire(state, TUESDAY, name="extract"), TUESDAY)
    assert [run.slot_ms for run in state.runs.values() if not run.parent] == [MONDAY, TUESDAY]
    assert slots(state, "extract") == []


def test_a_flow_shows_the_outcome_of_each_step() -> None:
    state = pipeline()
    add(state, "tidy", "clean_b", require=Require.ANY_FAILED)
    begin(state, MONDAY)
    first = running(state, "extract")[0]
    done(state, finished(first, result="[1]"), TUESDAY)
    place(state)
    clean_a, clean_b = running(state, "clean_a")[0], running(state, "clean_b")[0]
    done(state, finished(clean_a, FAILED, reason="no disk", result="[2]"))
    done(state, finished(clean_b))
    known = newest_flow(state)
    extract = job(state, "extract")
    assert known.flow == Flow(first.id, extract.uid, extract.key, MONDAY, MONDAY, ended_ms=TUESDAY, results_length=3)
    tidy, load = known.steps["default/tidy"], known.steps["default/load"]
    assert known.steps == {
        "default/extract": Step(first.id, (), RunState.SUCCEEDED, TUESDAY, result="[1]"),
        "default/clean_a": Step(clean_a.id, (first.id,), RunState.FAILED, TUESDAY, "no disk", failed=True),
        "default/clean_b": Step(clean_b.id, (first.id,), RunState.SUCCEEDED, TUESDAY),
        "default/tidy": Step(tidy.run_id, (clean_b.id,), RunState.SKIPPED, TUESDAY, tidy.reason, needless=True),
        "default/load": Step(
            load.run_id, (clean_a.id, clean_b.id), RunState.SKIPPED, TUESDAY, load.reason, failed=True
        ),
    }


def test_a_retry_forgets_the_results_of_the_repeated_steps() -> None:
    state = pipeline()
    begin(state, MONDAY)
    done(state, finished(running(state, "extract")[0], result="[1]"))
    place(state)
    done(state, finished(running(state, "clean_a")[0], result="[22]"))
    end(state, "clean_b", FAILED)
    flow_id = newest_flow(state).flow.id
    assert newest_flow(state).flow.results_length == len("[1][22]")
    done(state, RetryFlow(flow_id, "default/clean_a"))
    assert state.flows[flow_id].results_length == len("[1]")


def test_a_flow_that_is_live_again_is_no_longer_among_the_ended_ones() -> None:
    state = pipeline()
    for slot in (MONDAY, TUESDAY):
        begin(state, slot)
        end(state, "extract", FAILED)
    uid = job(state, "extract").uid
    monday, tuesday = (unpack_flow(packed).flow.id for packed in state.ended_flows[uid])
    for flow_id, left in ((monday, [tuesday]), (tuesday, [])):
        done(state, RetryFlow(flow_id))
        assert [unpack_flow(packed).flow.id for packed in state.ended_flows.get(uid, ())] == left
    assert uid not in state.ended_flows


def test_jobs_share_the_memory_for_ended_flows(monkeypatch: pytest.MonkeyPatch) -> None:
    state = pipeline()

    def flows_after(count: int) -> int:
        for _ in range(count):
            done(state, RunJob("default/clean_a"))
            end(state, "clean_a", FAILED)
        return len(state.ended_flows[job(state, "clean_a").uid])

    flows_after(1)
    (one,) = map(len, state.ended_flows[job(state, "clean_a").uid])
    monkeypatch.setattr(lifecycle, "FLOWS_KEPT_BYTES", len(state.jobs) * (5 * one + 30))
    assert flows_after(9) == 5
    monkeypatch.setattr(lifecycle, "FLOWS_KEPT_BYTES", 1)
    assert flows_after(2) == 1, "the last flow is always kept"
    monkeypatch.undo()
    monkeypatch.setattr(lifecycle, "FLOWS_KEPT_PER_JOB", 3)
    assert flows_after(5) == 3


@pytest.mark.parametrize(
    ("name", "policy", "begins"),
    [("alone", FlowPolicy(), False), ("alone", FlowPolicy(Overlap.FORBID), True), ("extract", FlowPolicy(), True)],
)
def test_only_a_job_with_later_steps_or_flow_settings_begins_flows(name: str, policy: FlowPolicy, begins: bool) -> None:
    state = pipeline()
    put(state, name, trigger=ManualTrigger(), flow=policy)
    run_id = str(done(state, RunJob(f"default/{name}")).value)
    assert (state.runs[run_id].flow, list(state.flows)) == ((run_id, [run_id]) if begins else ("", []))


def test_a_cancelled_flow_stays_cancelled_until_its_last_run_has_ended() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    (flow_id,) = state.flows
    done(state, CancelFlow(flow_id))
    assert state.flows[flow_id].cancelled
    end(state, "clean_a")
    end(state, "clean_b")
    assert words(newest_flow(state).steps["default/load"].reason) == "the flow was cancelled"


def test_a_run_whose_flow_was_dropped_is_repeated_in_a_new_flow() -> None:
    state = pipeline()
    before = str(done(state, RunJob("default/clean_a")).value)
    end(state, "clean_a", FAILED)
    state.ended_flows.clear()
    again = str(done(state, RunJob("default/clean_a", again=before)).value)
    assert state.runs[again].flow == again


def test_the_later_steps_are_skipped_too_if_overlap_skips_the_first_one() -> None:
    state = pipeline()
    begin(state, MONDAY)
    begin(state, TUESDAY)
    assert slots(state, "extract") == slots(state, "clean_a") == slots(state, "load") == [(2, "skipped")]


def test_a_step_after_a_skipped_job_that_waited_for_two_flows_knows_whether_that_was_a_failure() -> None:
    for outcome, ran in ((FAILED, "succeeded"), (SUCCEEDED, "skipped")):
        state = pipeline()
        put(state, "crm", trigger=EveryTrigger(SECOND))
        require = Require.ALL_SUCCEEDED if outcome is FAILED else Require.ANY_FAILED
        add(state, "report", "load crm", require=require)
        add(state, "tidy", "report", require=Require.ANY_FAILED)
        begin(state, MONDAY, "crm")
        end(state, "crm", outcome)
        begin(state, MONDAY)
        for name in ("extract", "clean_a", "clean_b", "load"):
            end(state, name)
        if running(state, "tidy"):
            end(state, "tidy")
        assert [what for name in ("report", "tidy") for _, what in slots(state, name)] == ["skipped", ran]


def test_the_memory_for_ended_flows_is_used_to_the_last_byte(monkeypatch: pytest.MonkeyPatch) -> None:
    def kept(bytes_max: int) -> list[int]:
        monkeypatch.setattr(lifecycle, "FLOWS_KEPT_BYTES", bytes_max)
        state = pipeline()
        for _ in range(5):
            done(state, RunJob("default/clean_a"))
            end(state, "clean_a", FAILED)
        assert len(state.jobs) == 4
        return list(map(len, state.ended_flows[job(state, "clean_a").uid]))

    lengths = kept(1 << 30)
    assert kept(4 * sum(lengths[-3:])) == lengths[-3:]
    assert kept(4 * sum(lengths[-3:]) - 1) == lengths[-2:]


def test_the_overlap_policy_of_flows_does_not_apply_within_a_flow() -> None:
    state = pipeline(flow=FlowPolicy(Overlap.FORBID))
    begin(state, MONDAY)
    first = end(state, "extract")
    done(state, RunJob("default/extract", again=first.id))
    place(state)
    assert [run.slot_ms for run in running(state, "extract")] == [MONDAY]


def test_an_edit_does_not_repeat_a_step_that_has_ended() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_a")
    add(state, "clean_a", "extract", require=Require.ALL_DONE)
    add(state, "other", "clean_a clean_b", require=Require.ANY_SUCCEEDED)
    place(state)
    assert (slots(state, "clean_a"), running(state, "clean_a")) == ([(1, "succeeded")], [])
    assert [run.slot_ms for run in running(state, "other")] == [MONDAY], "a new job is a step of the live flow"


def test_a_live_run_begins_a_flow_when_its_job_gets_its_first_later_step() -> None:
    state = cluster("a")
    put(state, "extract")
    begin(state, MONDAY)
    add(state, "load", "extract")
    end(state, "extract")
    assert [run.slot_ms for run in running(state, "load")] == [MONDAY]
    assert states(newest_flow(state)) == {"extract": "succeeded", "load": "queued"}


def test_the_run_of_a_queue_item_begins_a_flow() -> None:
    state = cluster("a")
    put(state, "extract", trigger=ManualTrigger(), queue="default/q", concurrency=Concurrency(per_node=1))
    add(state, "load", "extract")
    done(state, PutItem("default", "q", b"1"))
    done(state, TakeItem(job(state, "extract").uid))
    end(state, "extract")
    assert states(newest_flow(state)) == {"extract": "succeeded", "load": "queued"}
    flow_id = newest_flow(state).flow.id
    end(state, "load", AttemptState.FAILED)
    assert refused(state, RetryFlow(flow_id, "default/extract")) is Refusal.CONFLICT  # it would run without the item
    assert done(state, RetryFlow(flow_id)).value == 1


def test_the_run_of_a_slice_begins_a_flow() -> None:
    state = cluster("a")
    put(state, "extract", mode=Mode.SLICE, slice_ms=SLICE_MS_MIN)
    add(state, "load", "extract")
    entry = SliceEntry(MONDAY, RunState.SUCCEEDED, started_ms=MONDAY, finished_ms=MONDAY)
    done(state, RecordSlices("a", job(state, "extract").uid, (entry,), MONDAY), MONDAY)
    assert [run.slot_ms for run in running(state, "load")] == [MONDAY]
    assert states(newest_flow(state)) == {"extract": "succeeded", "load": "queued"}


def test_a_failed_step_leaves_no_result_even_if_one_of_its_shards_has_succeeded() -> None:
    state = pipeline(mode=Mode.PARALLEL, nodes=("a", "b"))
    begin(state, MONDAY)
    succeeded, failed = (run for run in state.runs.values() if run.parent)
    done(state, finished(succeeded, result="1"))
    done(state, finished(failed, FAILED))
    assert newest_flow(state).steps["default/extract"].result == ""


def test_the_planner_learns_of_a_step_that_a_retry_leaves_waiting() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract", FAILED)
    put(state, "extract", trigger=EveryTrigger(SECOND), nodes=("away",))
    state.changed_jobs = {}
    done(state, RetryFlow(newest_flow(state).flow.id))
    assert job(state, "extract").uid in state.changed_jobs


def test_of_two_runs_of_a_step_the_flow_keeps_the_result_of_the_one_that_ends_last() -> None:
    state = pipeline()
    add(state, "report", "clean_a clean_b", require=Require.ANY_SUCCEEDED, overlap=Overlap.ALLOW)
    begin(state, MONDAY)
    end(state, "extract")
    end(state, "clean_a")
    end(state, "clean_b")
    first, second = running(state, "report")
    for run, result in ((second, "22"), (first, "1")):
        done(state, finished(run, result=result))
        (flow,) = state.flows.values()
        assert flow.results_length == len(result)
        assert state.flow_steps[flow.id]["default/report"].result == result


def test_a_step_that_is_repeated_twice_shows_its_newest_run() -> None:
    state = pipeline()
    begin(state, MONDAY)
    end(state, "extract")
    failed = end(state, "clean_a", FAILED)
    for _ in range(2):
        newest = done(state, RunJob("default/clean_a", again=failed.id)).value
        assert newest_flow(state).steps["default/clean_a"].run_id == newest


def test_the_first_job_run_alone_starts_no_later_job() -> None:
    state = cluster("a")
    put(state, "first", trigger=ManualTrigger())
    add(state, "later", "first")
    done(state, RunJob("default/first", alone=True))
    end(state, "first")
    assert (state.runs, slots(state, "later"), state.joins) == ({}, [], {})


def test_a_step_that_has_ended_does_not_run_again_when_it_gets_another_upstream_job() -> None:
    state = pipeline()
    add(state, "report", "clean_a", require=Require.ANY_SUCCEEDED)
    begin(state, MONDAY)
    for name in ("extract", "clean_b", "clean_a", "report"):
        end(state, name)
    add(state, "report", "clean_a clean_b", require=Require.ANY_SUCCEEDED)
    place(state)
    assert (slots(state, "report"), running(state, "report")) == ([(1, "succeeded")], [])
