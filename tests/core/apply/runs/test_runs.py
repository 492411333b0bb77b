"""Runs and attempts: only the token of the live attempt is valid, and old rows are dropped."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import AttemptFinished, CancelRun, PlaceRun, RunJob
from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX, REASON_LENGTH_MAX, RUNS_KEPT_PER_JOB
from peercron.core.model.health_checks import Check, CommandProbe, HealthReport
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState, LedgerEntry, Run, RunState
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.runs.lookups import entries_of, runs_of
from peercron.core.queries.runs.packed_runs import pack_run
from peercron.core.reasons import coded, words
from tests.core.builders import (
    NOW,
    SECOND,
    all_runs,
    attempt_of,
    cluster,
    done,
    entries,
    finished,
    fired,
    info,
    job,
    node_of,
    only_run,
    outcomes,
    place,
    put,
    refused,
    run_row,
    started,
)

SLOT = NOW + SECOND


def running(*names: str) -> ClusterState:
    state = cluster(*(names or ("a",)))
    put(state)
    fired(state, SLOT)
    return state


@pytest.mark.parametrize("outcome", ["succeeded", "failed", "timed_out", "cancelled"])
def test_the_outcome_of_the_attempt_is_the_outcome_of_the_slot(outcome: str) -> None:
    state = running()
    run = only_run(state)
    done(state, finished(run, AttemptState(outcome), reason="why", output_tail="said", exit_code=3))
    entry = entries(state)[SLOT]
    assert (entry.outcome.value, words(entry.reason), entry.attempts) == (outcome, "why", 1)
    assert (entry.member, entry.token) == ("id-a", attempt_of(run).token)
    last = run_row(state, run.id).attempts[-1]
    assert (last.exit_code, last.output_tail, last.finished_ms) == (3, "said", NOW)
    assert (state.live_runs, state.live_attempts) == ({}, {})


def test_a_live_state_is_not_a_valid_outcome() -> None:
    state = running()
    assert refused(state, finished(only_run(state), AttemptState.STARTED)) is Refusal.INVALID


def test_reporting_a_start_twice_changes_nothing() -> None:
    state = running()
    done(state, started(only_run(state)))
    done(state, started(only_run(state)))
    assert attempt_of(only_run(state)).state is AttemptState.STARTED


def test_a_result_with_a_stale_token_only_leaves_a_note() -> None:
    state = running("a", "b")
    old = only_run(state)
    done(state, ExpireSession(attempt_of(old).member, 1))
    new = only_run(state)
    assert refused(state, started(old)) is Refusal.STALE_TOKEN
    assert refused(state, finished(old)) is Refusal.STALE_TOKEN
    assert attempt_of(only_run(state)) == attempt_of(new)
    assert "succeeded" in words(only_run(state).attempts[0].note)
    refused(state, finished(old, AttemptState.FAILED))
    assert "succeeded" in words(only_run(state).attempts[0].note)
    done(state, finished(new, AttemptState.FAILED))
    assert outcomes(state) == {SLOT: "failed"}


def test_a_second_result_is_refused() -> None:
    state = running()
    run = only_run(state)
    done(state, finished(run))
    assert refused(state, finished(run, AttemptState.FAILED)) is Refusal.STALE_TOKEN
    assert outcomes(state) == {SLOT: "succeeded"}
    assert words(run_row(state, run.id).attempts[0].note) == ""


def test_a_result_for_an_unknown_run_is_refused() -> None:
    assert refused(cluster("a"), AttemptFinished("1/1", 1, AttemptState.FAILED, NOW)) is Refusal.STALE_TOKEN


def test_an_attempt_reported_as_lost_is_retried() -> None:
    state = running("a", "b")
    holder = node_of(state, only_run(state))
    done(state, finished(only_run(state), AttemptState.LOST, reason="out of memory"))
    run = only_run(state)
    assert attempt_of(run).n == 2
    assert node_of(state, run) != holder
    assert words(run.attempts[0].reason) == "out of memory"


def test_long_reports_are_shortened_and_not_refused() -> None:
    state = running()
    run = only_run(state)
    output = "ä" * OUTPUT_TAIL_BYTES_MAX
    done(state, finished(run, reason="y" * 9_999, output_tail="x" + output))
    last = run_row(state, run.id).attempts[-1]
    assert last.output_tail == output[: OUTPUT_TAIL_BYTES_MAX // 2]
    assert len(last.reason) == REASON_LENGTH_MAX


def test_a_shortened_output_has_only_whole_characters() -> None:
    state = running()
    run = only_run(state)
    done(state, finished(run, output_tail="ä" * OUTPUT_TAIL_BYTES_MAX + "x"))
    tail = run_row(state, run.id).attempts[-1].output_tail
    assert set(tail) == {"ä", "x"}
    assert len(tail.encode()) == OUTPUT_TAIL_BYTES_MAX - 1


def test_cancelling_a_running_run_asks_its_node_to_end_it() -> None:
    state = running()
    assert done(state, CancelRun(only_run(state).id)).value == "running"
    assert done(state, CancelRun(only_run(state).id)).value == "running"
    done(state, finished(only_run(state), AttemptState.CANCELLED, reason="stopped"))
    assert words(entries(state)[SLOT].reason) == "cancelled on request"


def test_a_run_that_ends_by_itself_before_the_cancellation_reaches_it_keeps_its_outcome() -> None:
    state = running()
    done(state, CancelRun(only_run(state).id))
    done(state, finished(only_run(state)))
    assert outcomes(state) == {SLOT: "succeeded"}


def test_cancelling_a_queued_run_ends_it_and_starts_the_next() -> None:
    state = cluster()
    uid = put(state, overlap=Overlap.QUEUE_ALL).uid
    for n in range(1, 4):
        fired(state, NOW + n * SECOND)
    first, second, third = state.live_runs[uid]
    assert list(state.unplaced) == [first]
    assert done(state, CancelRun(first)).value == "cancelled"
    assert list(state.unplaced) == [second]
    done(state, CancelRun(third))
    assert state.live_runs[uid] == (second,)
    assert refused(state, CancelRun(first)) is Refusal.CONFLICT
    assert refused(state, CancelRun("1/1")) is Refusal.NOT_FOUND


def test_a_run_without_a_node_waits_until_one_joins() -> None:
    state = cluster()
    put(state, nodes=("b",))
    fired(state, SLOT)
    run = only_run(state)
    assert (run.state, bool(run.reason)) == (RunState.QUEUED, True)
    done(state, OpenSession(info("a"), 1))
    assert refused(state, PlaceRun(run.id)) is Refusal.NOT_READY
    done(state, OpenSession(info("b"), 1))
    assert done(state, PlaceRun(run.id)).value == attempt_of(only_run(state)).token
    assert refused(state, PlaceRun(run.id)) is Refusal.NOT_READY
    assert refused(state, PlaceRun("1/1")) is Refusal.NOT_FOUND


def test_a_shard_that_moves_to_another_full_node_waits_for_room_there() -> None:
    state = cluster("a", "b", "c")
    for node in "abc":
        done(state, OpenSession(info(node, runs_max=1), 1))
    for node in "ac":
        put(state, f"on-{node}", nodes=(node,))
        done(state, RunJob(f"default/on-{node}"))
    uid = put(state, mode=Mode.PARALLEL, count=2, checks=(Check("disk", CommandProbe(("true",))),)).uid

    def report(node: str, *, well: bool) -> None:
        done(state, ReportHealth(f"id-{node}", 1, (HealthReport(uid, "disk", f"id-{node}", well),)))

    for node in "abc":
        report(node, well=True)
    done(state, RunJob("default/job"))
    place(state)
    on_b, waiting = live_shards(state, only_run(state))
    assert (on_b.member, list(state.room_queues)) == ("id-b", [waiting.member])
    report(waiting.member.removeprefix("id-"), well=False)
    done(state, finished(on_b))
    place(state)
    (other,) = {"id-a", "id-c"} - {waiting.member}
    assert list(state.room_queues) == [other]
    done(state, finished(only_run(state, other.replace("id", "on"))))
    assert node_of(state, state.runs[waiting.id]) == other.removeprefix("id-")


def test_a_run_that_waits_for_another_cannot_be_placed() -> None:
    state = cluster("a")
    uid = put(state, overlap=Overlap.QUEUE_ONE).uid
    fired(state, SLOT)
    fired(state, SLOT + SECOND)
    second = state.live_runs[uid][1]
    assert refused(state, PlaceRun(second)) is Refusal.NOT_READY


def test_editing_the_overlap_policy_updates_the_waiting_runs() -> None:
    state = cluster("a")
    uid = put(state, overlap=Overlap.QUEUE_ALL).uid
    for n in range(1, 4):
        fired(state, NOW + n * SECOND)
    put(state, overlap=Overlap.ALLOW)
    assert list(state.unplaced) == list(state.live_runs[uid][1:])
    put(state, overlap=Overlap.QUEUE_ALL)
    assert state.unplaced == {}
    done(state, finished(state.runs[state.live_runs[uid][0]]))
    assert only_live_states(state) == [RunState.RUNNING, RunState.QUEUED]


def only_live_states(state: ClusterState) -> list[RunState]:
    return [state.runs[run_id].state for run_id in state.live_runs[job(state).uid]]


def test_a_run_keeps_the_definition_of_its_first_attempt() -> None:
    state = cluster()
    put(state, timeout_ms=1)
    fired(state, SLOT)
    pinned = put(state, timeout_ms=2).definition
    done(state, OpenSession(info("a"), 1))
    done(state, PlaceRun(only_run(state).id))
    put(state, timeout_ms=3)
    done(state, OpenSession(info("a"), 2))
    assert attempt_of(only_run(state)).n == 2
    assert only_run(state).definition == pinned
    done(state, finished(only_run(state)))
    assert [run.definition for run in all_runs(state)] == [None]


def end_runs(state: ClusterState, count: int, *, name: str = "job", **changes: object) -> list[str]:
    """Start and end this many runs of the job. Return the ids of the runs that were not dropped, the oldest first."""
    put(state, name)
    for n in range(count):
        done(state, RunJob(f"default/{name}"), NOW + n)
        done(state, finished(only_run(state, name), **changes))
    return [run.id for run in runs_of(state, job(state, name).uid)][::-1]


def test_jobs_share_the_memory_for_ended_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    state = cluster("a")
    one = len(pack_run(all_runs(state)[0])) if end_runs(state, 1) else 0
    monkeypatch.setattr("peercron.core.apply.slots.ledger.RUNS_KEPT_BYTES", 6 * one + 20)
    assert len(end_runs(state, 9)) == 6
    put(state, "other")
    assert len(end_runs(state, 1)) == 3
    # The last run is kept even if it is larger than the job's share of memory.
    assert len(end_runs(state, 1, output_tail="x" * 9 * one)) == 1


def test_jobs_share_the_entries_of_the_ledger(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.slots.ledger.LEDGER_KEPT", 8)
    state = cluster("a")
    end_runs(state, 9)
    uid = job(state).uid
    assert len(state.ledger[uid]) == 8
    put(state, "other")
    end_runs(state, 1)
    assert len(state.ledger[uid]) == 4
    assert [entry.run_id for entry in entries_of(state, uid)][-1] == all_runs(state)[-1].id


def test_the_last_runs_are_kept_in_full() -> None:
    state = cluster("a")
    uid = put(state).uid
    for n in range(RUNS_KEPT_PER_JOB + 5):
        done(state, RunJob("default/job"), NOW + n)
        done(state, finished(only_run(state)))
    assert len(state.ledger[uid]) == RUNS_KEPT_PER_JOB + 5
    assert state.runs == {}
    ended = [run.id for run in runs_of(state, uid)]
    assert len(ended) == RUNS_KEPT_PER_JOB
    assert ended[::-1] == [entry.run_id for entry in entries_of(state, uid)][5:]


def test_a_run_and_its_ledger_entry_record_who_has_done_the_work() -> None:
    state = running()
    run = only_run(state)
    assert run == Run(
        run.id,
        job(state).uid,
        "default/job",
        SLOT,
        False,
        RunState.RUNNING,
        SLOT,
        attempts=run.attempts,
        definition=job(state).definition,
        revision_number=1,
    )
    done(state, CancelRun(run.id))
    done(state, finished(only_run(state), AttemptState.CANCELLED), SLOT + 5)
    why = coded("cancelled_on_request")
    assert run_row(state, run.id) == replace(
        run,
        state=RunState.CANCELLED,
        attempts=run_row(state, run.id).attempts,
        finished_ms=SLOT + 5,
        reason=why,
        cancel_requested=True,
        definition=None,
    )
    token = attempt_of(run).token
    assert entries(state)[SLOT] == LedgerEntry(
        run.id, SLOT, False, RunState.CANCELLED, why, 1, "id-a", token, SLOT + 5, revision_number=1
    )


def test_the_ledger_entry_of_a_run_without_an_attempt_names_no_node() -> None:
    state = cluster("a")
    put(state, nodes=("b",))
    fired(state, SLOT)
    run = only_run(state)
    done(state, CancelRun(run.id))
    why = coded("cancelled_on_request")
    assert entries(state)[SLOT] == LedgerEntry(run.id, SLOT, False, RunState.CANCELLED, why, 0, "", 0, SLOT)


def test_jitter_delays_scheduled_runs_and_no_others() -> None:
    state = cluster("a")
    put(state, jitter_ms=SECOND, overlap=Overlap.ALLOW)
    fired(state, SLOT)
    assert SLOT <= only_run(state).not_before_ms < SLOT + SECOND
    run_id = str(done(state, RunJob("default/job")).value)
    assert state.runs[run_id].not_before_ms == 0


def test_the_memory_for_ended_runs_is_used_to_the_last_byte(monkeypatch: pytest.MonkeyPatch) -> None:
    def kept(bytes_max: int) -> list[int]:
        monkeypatch.setattr("peercron.core.apply.slots.ledger.RUNS_KEPT_BYTES", bytes_max)
        state = cluster("a")
        end_runs(state, 5)
        return list(map(len, state.ended_runs[job(state).uid]))

    lengths = kept(1 << 30)
    assert kept(sum(lengths[-3:])) == lengths[-3:]
    assert kept(sum(lengths[-3:]) - 1) == lengths[-2:]
