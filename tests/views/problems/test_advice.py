"""A repair is a request that the cluster accepts, and that repeats no success."""

from __future__ import annotations

import pytest

from peercron.core.apply import apply
from peercron.core.commands import runs as commands
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import PauseJob, ResumeJob
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.message_queues import PutItem, PutQueue, TakeItem
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.limits import QUEUED_SLOTS_MAX, RUNS_KEPT_PER_JOB
from peercron.core.model.policies import Concurrency, Guarantee, Mode, Overlap, Require
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.row_copies import replace
from peercron.views.json_rows import instant
from peercron.views.problems.advice import advice_for, repair_of_edit, repair_of_ended_run
from peercron.views.problems.repair_texts import repair_text
from peercron.views.problems.repairs import (
    Backfill,
    Look,
    ReplayQueue,
    RestoreRevision,
    RetryFailedParts,
    RetryFlow,
    RetryRun,
    RunJob,
    repair_view,
)
from peercron.views.problems.run_repairs import repair_of_step
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    done,
    drop_unrepaired_flows,
    finished,
    fired,
    job,
    only_run,
    place,
    put,
    started,
)
from tests.views.listed_problems import end_attempts, listed, run_slots, troubles_of

KEY = "default/job"


def repair(state, **past):
    (problem,) = [each for each in listed(state, **past) if each.is_shown and each.is_of_job]
    return advice_for(state, problem, 0).repair


def backfill(first: int, last: int) -> Backfill:
    return Backfill(KEY, instant(NOW + first * SECOND), instant(NOW + last * SECOND))


def with_job(*nodes, **keys):
    state = cluster(*nodes or "a")
    put(state, **keys)
    return state


def add_step(state, name, after="job", **keys):
    put(state, name, trigger=ManualTrigger(), after=(f"default/{after}",), **keys)


@pytest.mark.parametrize(("outcomes", "expected"), [(".xx", backfill(2, 3)), ("x..xx", backfill(1, 5))])
def test_one_backfill_covers_the_failed_slots_and_the_successes_between_them(outcomes, expected) -> None:
    state = with_job()
    run_slots(state, outcomes)
    assert repair(state) == expected
    assert expected.command.startswith("peercron job backfill job --from 1970-01-01T00:16:4")


def test_a_backfill_has_no_more_slots_than_the_cluster_accepts() -> None:
    state = with_job()
    run_slots(state, "x" * (QUEUED_SLOTS_MAX + 5))
    assert repair(state) == backfill(6, QUEUED_SLOTS_MAX + 5)


@pytest.mark.parametrize("paused", [1, QUEUED_SLOTS_MAX])
def test_a_backfill_ends_before_slots_that_a_pause_has_skipped(paused: int) -> None:
    state = with_job()
    run_slots(state, "x")
    done(state, PauseJob(KEY))
    for second in range(2, 2 + paused):
        fired(state, NOW + second * SECOND)
    done(state, ResumeJob(KEY))
    run_slots(state, "xx", 2 + paused)
    assert repair(state) == backfill(2 + paused, 3 + paused)


def test_slots_that_the_schedule_no_longer_has_are_retried() -> None:
    state = with_job()
    _, last = run_slots(state, "xx")
    put(state, trigger=EveryTrigger(3_600 * SECOND))
    assert repair(state) == RetryRun(KEY, last)
    assert repair_of_edit(state, job(state)) == RestoreRevision(KEY, 1)
    assert RestoreRevision(KEY, 1).command == "peercron job rollback job 1"


def test_beside_a_live_run_a_slot_is_backfilled_because_a_retry_would_be_skipped() -> None:
    state = with_job(is_forbid_explicit=True)
    (run_id,) = run_slots(state, "x")
    assert repair(state) == repair_of_ended_run(state, run_id) == RetryRun(KEY, run_id)
    fired(state, NOW + 2 * SECOND)
    assert repair(state) == backfill(1, 1)


def test_no_repair_replaces_a_live_run() -> None:
    state = with_job(overlap=Overlap.REPLACE)
    _, last = run_slots(state, "xx")
    assert repair(state) == RetryRun(KEY, last), "this policy allows no backfill"
    fired(state, NOW + 3 * SECOND)
    assert repair(state) == RetryRun(KEY, last), "the retry waits for the live run"


def test_no_run_is_offered_while_no_node_could_take_it() -> None:
    state = with_job("a", "b", nodes=("b",))
    run_slots(state, "x")
    done(state, ExpireSession("id-b", 1))
    fired(state, NOW + 2 * SECOND)
    assert repair(state) == Look(job=KEY)


def test_no_request_starts_a_slot_in_mode_slice() -> None:
    state = with_job(mode=Mode.SLICE, slice_ms=10 * SECOND)
    entry = SliceEntry(NOW + 9 * SECOND, RunState.MISSED, "why")
    done(state, RecordSlices("a", job(state).uid, (entry,), NOW + 9 * SECOND))
    assert repair(state) == Look(job=KEY)


def test_a_slot_whose_shards_have_partly_succeeded_is_in_no_backfill() -> None:
    state = with_job("a", "b", mode=Mode.PARALLEL)
    for second in (1, 2):
        fired(state, NOW + second * SECOND)
        end_attempts(state, lambda run: run.member == "id-a")
    partial = f"{job(state).uid}/{NOW + 2 * SECOND}"
    assert repair(state) == RetryFailedParts(KEY, partial)
    run_slots(state, "xx", 3)
    assert repair(state) == backfill(3, 4)
    run_slots(state, "." * RUNS_KEPT_PER_JOB, 5)
    assert repair_of_ended_run(state, partial) == Look(run=partial), "the cluster no longer knows the shards"


def test_a_retry_continues_from_the_last_run_that_had_attempts() -> None:
    state = with_job("a", "b", mode=Mode.PARALLEL, is_forbid_explicit=True)
    (run_id,) = run_slots(state, "x")
    again = str(done(state, commands.RunJob(KEY, again=run_id)).value)
    place(state)
    done(state, commands.RunJob(KEY, again=run_id))  # `overlap` skips this one
    first, second = [run for run in state.runs.values() if run.parent]
    done(state, finished(first))
    done(state, commands.CancelRun(again))
    done(state, finished(state.runs[second.id], AttemptState.CANCELLED))
    assert repair(state) == RetryFailedParts(KEY, again)


def test_the_failed_shards_of_a_step_come_before_the_retry_of_its_flow() -> None:
    state = with_job("a", "b")
    add_step(state, "spread", mode=Mode.PARALLEL)
    add_step(state, "rates")
    fired(state, NOW + SECOND)
    end_attempts(state, lambda run: run.member == "id-a" or run.job_key == "default/rates")
    (found,) = {advice_for(state, each, 0).repair for each in listed(state)}
    assert (found.kind, found.job) == ("retry_failed_parts", "default/spread")
    done(state, commands.RunJob(found.job, again=found.run, failed_only=True))
    end_attempts(state)
    assert repair(state) == RetryFlow(KEY, f"{job(state).uid}/{NOW + SECOND}")


def test_a_step_is_retried_by_itself_while_another_one_is_live() -> None:
    state = with_job()
    add_step(state, "slow")
    add_step(state, "rates")
    fired(state, NOW + SECOND)
    done(state, finished(only_run(state)))
    place(state)
    done(state, finished(run := only_run(state, "rates"), AttemptState.FAILED))
    assert repair(state) == RetryRun("default/rates", run.id)
    assert repair_of_step(state, "default/rates", run.slot_ms) == Look(flow=run.flow)


def test_a_step_is_retried_by_itself_if_its_flow_is_no_longer_kept() -> None:
    state = with_job()
    add_step(state, "load")
    fired(state, NOW + SECOND)
    end_attempts(state, lambda run: run.job_key == "default/load")
    state.ended_flows.clear()
    drop_unrepaired_flows(state)
    assert repair(state) == RetryRun("default/load", state.problems["failed default/load"].run_id)


def test_a_run_that_was_started_alone_is_retried_alone() -> None:
    state = with_job(trigger=ManualTrigger())
    add_step(state, "load")
    run_id = done(state, commands.RunJob(KEY, alone=True)).value
    end_attempts(state, lambda run: True)
    assert repair(state).command == f"peercron run retry {run_id} --alone"


def test_a_flow_that_an_item_has_begun_is_repaired_by_its_queue() -> None:
    state = cluster("a")
    done(state, PutQueue("default", "mail", 60_000, 1))
    uid = put(state, trigger=ManualTrigger(), queue="default/mail", concurrency=Concurrency(per_node=1)).uid
    add_step(state, "load")
    done(state, PutItem("default", "mail", b"1"))
    done(state, TakeItem(uid))
    end_attempts(state, lambda run: True)
    assert repair(state) == repair_of_step(state, "default/load", NOW) == ReplayQueue("default/mail", KEY)
    assert repair(state).command == "peercron queue replay mail"
    done(state, PauseJob(KEY))
    assert repair_text(repair_view(repair(state))) == "peercron queue replay mail # first resume job"
    assert repair_text(None) == ""


def test_a_run_whose_payload_was_dropped_is_not_retried() -> None:
    state = with_job(trigger=ManualTrigger())
    run_id = str(done(state, commands.RunJob(KEY)).value)
    state.runs[run_id] = replace(state.runs[run_id], payload_bytes=5)
    end_attempts(state, lambda run: True)
    assert repair(state) == Look(run=run_id)


@pytest.mark.parametrize(
    ("outcomes", "keys", "expected"),
    [
        ("xx.", {}, backfill(1, 2)),
        ("x.x.", {}, backfill(3, 3)),
        ("xx", {"overlap": Overlap.REPLACE}, RunJob(KEY)),
        ("x.", {"overlap": Overlap.REPLACE}, None),
        ("x", {"mode": Mode.PARALLEL}, None),
    ],
)
def test_of_slots_that_only_the_history_has_just_an_unbroken_series_is_backfilled(outcomes, keys, expected) -> None:
    state = with_job(**keys)
    run_slots(state, outcomes)
    (trouble,) = troubles_of(state)
    state.ledger.clear()
    state.ended_runs.clear()
    assert repair(state, troubles=[trouble]) == (expected or Look(run=trouble.newest.run_id))
    assert RunJob(KEY).command == "peercron job run job"


def test_the_series_of_failures_before_the_period_is_open_but_no_older_failure() -> None:
    state = with_job()
    run_slots(state, "x.xxx")
    (problem,) = listed(state)
    assert advice_for(state, problem, NOW + 5 * SECOND) == (backfill(3, 5), 3)


def test_a_run_whose_slot_has_succeeded_has_no_repair() -> None:
    state = with_job()
    (run_id,) = run_slots(state, "x")
    done(state, commands.RunJob(KEY, again=run_id))
    end_attempts(state)
    assert [repair_of_ended_run(state, each) for each in (run_id, "99/1")] == [None, None]


def test_a_lost_run_that_has_reported_its_success_is_not_repeated_and_hides_no_older_slot() -> None:
    state = with_job("a", "b", guarantee=Guarantee.AT_MOST_ONCE)
    (failed,) = run_slots(state, "x")
    fired(state, NOW + 2 * SECOND)
    run = only_run(state)
    done(state, started(run))
    done(state, ExpireSession(attempt_of(run).member, 1))
    assert repair(state) == backfill(1, 2)
    apply(state, finished(run), state.now_ms)
    assert (repair(state), repair_of_ended_run(state, run.id)) == (RetryRun(KEY, failed), Look(run=run.id))


@pytest.mark.parametrize("is_kept", [True, False])
def test_the_note_names_the_pauses_in_the_way_and_no_success_that_stays(is_kept: bool) -> None:
    state = with_job()
    add_step(state, "load")
    add_step(state, "mail", "load", require=Require.ALL_DONE)
    add_step(state, "undo", "load", require=Require.ANY_FAILED)
    fired(state, NOW + SECOND)
    end_attempts(state, lambda run: run.job_key == KEY)
    if not is_kept:
        state.ended_flows.clear()
    assert repair(state).note == ""
    for key in (KEY, "default/load", "default/undo"):
        done(state, PauseJob(key))
    assert repair(state).note == "first resume load"


def test_the_note_of_a_backfill_names_the_pause_of_its_job_and_no_success_that_stays() -> None:
    state = with_job()
    add_step(state, "mail", require=Require.ALL_DONE)
    for second in (1, 2):
        fired(state, NOW + second * SECOND)
        end_attempts(state, lambda run: run.job_key == KEY)
    state.ended_flows.clear()
    state.ended_runs.clear()
    drop_unrepaired_flows(state)
    done(state, PauseJob(KEY))
    assert (repair(state).kind, repair(state).note) == ("backfill", "first resume job")


def test_the_note_of_a_backfill_names_the_pause_of_the_cluster() -> None:
    state = with_job()
    run_slots(state, "xx")
    done(state, PauseCluster())
    assert (repair(state).kind, repair(state).note) == ("backfill", "first resume the cluster")


def test_failed_shards_are_not_retried_on_a_node_that_the_job_has_lost() -> None:
    state = with_job("a", "b", mode=Mode.PARALLEL)
    fired(state, NOW + SECOND)
    end_attempts(state, lambda run: run.member == "id-a")
    run_id = repair(state).run
    put(state, mode=Mode.PARALLEL, nodes=("b",))
    assert repair(state) == Look(run=run_id)


def test_the_note_follows_a_slot_to_its_join() -> None:
    state = with_job()
    put(state, "rates")
    put(state, "invoice", trigger=ManualTrigger(), after=(KEY, "default/rates"), require=Require.ALL_DONE)
    run_slots(state, "x")
    done(state, PauseJob("default/invoice"))
    assert repair(state).note == "first resume invoice"


def test_the_page_of_a_success_does_not_search_the_ledger(monkeypatch: pytest.MonkeyPatch) -> None:
    state = with_job()
    run_ids = run_slots(state, "x.x")
    monkeypatch.delattr("peercron.views.problems.advice.recent_slots")
    assert repair_of_ended_run(state, run_ids[1]) is None
