"""The waiting slots of a backfill follow edits of calendars and schedules."""

from __future__ import annotations

import json

import pytest

from peercron.core.apply import apply
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import DeleteJob, MoveJob, PauseJob, PutJob
from peercron.core.commands.message_queues import NackItems, PutItem, PutQueue, ReceiveItems, TakeItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill, CancelBackfill, PlaceRun, ReviewBackfill, RunJob
from peercron.core.limits import RUNS_KEPT_PER_JOB
from peercron.core.model.policies import Concurrency, Mode, Move, Overlap, Require
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import CronTrigger, ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.slots.outcomes import slots_before_joins, slots_of_join
from peercron.core.reasons import words
from peercron.core.row_copies import replace
from peercron.core.schedule.slots import ScheduleError
from peercron.views.jobs.backfills import backfill_view
from tests.core import builders
from tests.core.apply.flows.nightly_cluster import DAY, MONDAY, NightlyCluster, scheduled, step
from tests.core.builders import HOUR, finished, job
from tests.core.invariants import violations

MON, TUE, WED = SLOTS = tuple([MONDAY + HOUR + day * DAY for day in range(3)])
QUEUE = {"mode": Mode.QUEUE, "queue": "default/q", "concurrency": Concurrency(per_node=1)}
CLOSE_TUESDAY = SetCalendar("closed", ("tue",))


def backfilling(*steps, folder=None, level=6, paused=False, **keys):
    cluster = NightlyCluster(folder, start_ms=WED + HOUR, level=level)
    cluster.must(SetCalendar("closed", ("12-25",)))
    for each in (scheduled("a", "0 1 * * *", **{"exclude": ("closed",)} | keys), *steps):
        cluster.must(PutJob(each))
    if paused:
        cluster.must(PauseJob("default/a"))
    cluster.must(Backfill("default/a", SLOTS))
    return cluster


def edit(cluster, **changes):
    cluster.must(PutJob(replace(job(cluster.state, "a").definition, **changes)))


def ran(cluster, name="a"):
    cluster.settle()
    return [slot_ms for slot_ms, _ in cluster.runs(name)]


def view(cluster):
    return backfill_view(cluster.state, *cluster.state.backfills.values())


@pytest.mark.parametrize("keys", [{}, {"overlap": Overlap.ALLOW}, QUEUE, QUEUE | {"overlap": Overlap.ALLOW}])
@pytest.mark.parametrize("steps", [(), (step("b", "a", require=Require.ALL_DONE),)])
def test_a_waiting_slot_does_not_run_on_a_day_that_was_excluded_meanwhile(tmp_path, keys, steps):
    cluster = backfilling(*steps, folder=tmp_path, **keys)
    cluster.must(CLOSE_TUESDAY)
    assert (ran(cluster), ran(cluster, "b")) == ([MON, WED], [MON, WED] if steps else [])
    slot = view(cluster)["slots"][1]
    assert (slot["state"], slot["reason"]) == ("skipped", "2026-10-20 is in calendar closed, which the job excludes")
    assert (view(cluster)["state"], cluster.lines(), cluster.state.item_bytes) == ("succeeded", [], 0)
    assert violations(cluster.state) == []
    cluster.close()


def test_no_slot_starts_between_the_edit_and_its_review_by_a_new_leader():
    cluster = backfilling(exclude=())
    cluster.must(CLOSE_TUESDAY)
    edit(cluster, exclude=("closed",))
    cluster.must(finished(next(iter(cluster.state.runs.values()))))
    cluster.planner = Planner(cluster.state)
    assert ran(cluster) == [WED]


@pytest.mark.parametrize(
    ("trigger", "slots", "outcome"),
    [
        (CronTrigger("0 1,13 * * *", "UTC"), [MON, TUE, WED], "succeeded"),
        (CronTrigger("0 1 * * 3", "UTC"), [MON, WED], "failed"),
        (CronTrigger("0 1 * * *", "Asia/Tokyo"), [MON], "failed"),
        (ManualTrigger(), [MON], "failed"),
    ],
)
def test_only_begun_slots_and_those_of_the_new_schedule_run(trigger, slots, outcome):
    cluster = backfilling(exclude=())
    edit(cluster, trigger=trigger)
    assert (ran(cluster), view(cluster)["state"]) == (slots, outcome)


def test_a_review_of_an_earlier_edit_is_refused():
    cluster = backfilling()
    cluster.must(CLOSE_TUESDAY)
    plans = cluster.planner.plan(cluster.now_ms)
    cluster.must(SetCalendar("closed", ("wed",)))
    for command in plans:
        cluster.planner.settle(command, cluster.do(command))
    assert ran(cluster) == [MON, TUE]


def test_slots_that_were_chosen_before_an_edit_are_reviewed():
    cluster = backfilling()
    judged_index = cluster.state.index
    cluster.must(CLOSE_TUESDAY)
    cluster.must(Backfill("default/a", (TUE - 7 * DAY,), judged_index=judged_index))
    assert ran(cluster) == [MON, WED]


def test_a_leader_that_cannot_compute_the_slots_tries_again(monkeypatch):
    def fail(*_):
        raise ScheduleError("unknown zone")

    cluster = backfilling()
    cluster.must(CLOSE_TUESDAY)
    with monkeypatch.context() as patch:
        patch.setattr("peercron.core.planner.backfill_reviews.slots_of", fail)
        assert ran(cluster) == [MON]
    cluster.now_ms += HOUR
    assert ran(cluster) == [MON, WED]


def test_the_advice_of_a_refused_move_ends_a_paused_backfill():
    cluster, move = backfilling(paused=True), MoveJob("default/a", "default", "b")
    assert f"peercron backfill cancel {view(cluster)['id']}" in words(cluster.do(move).detail)
    cluster.must(CancelBackfill(view(cluster)["id"]))
    cluster.must(move)


def test_level_5_runs_all_slots():
    cluster = backfilling(level=5)
    cluster.must(CLOSE_TUESDAY)
    assert ran(cluster) == [MON, TUE, WED]


def test_a_new_join_is_backfilled_without_the_jobs_before_it():
    cluster = NightlyCluster(None, scheduled("a", "0 1 * * *"), scheduled("b", "30 0 * * *"), step("c", "a"))
    cluster.run_until(WED + HOUR)
    cluster.must(PutJob(step("join", "a b")))
    assert slots_before_joins(cluster.state, [job(cluster.state, "a")], SLOTS) == set(SLOTS)
    cluster.must(Backfill("default/a", SLOTS, judged_index=cluster.state.index))
    assert [ran(cluster, name) for name in ("a", "c", "join")] == [list(SLOTS)] * 3
    assert not slots_before_joins(cluster.state, [job(cluster.state, "a")], SLOTS)


@pytest.mark.parametrize("move", Move)
def test_a_backfill_does_not_succeed_without_a_slot_that_should_have_moved(move):
    cluster = backfilling(step("b", "a"), move=move)
    cluster.must(CLOSE_TUESDAY)
    assert (ran(cluster), view(cluster)["state"]) == ([MON, WED], "failed")
    cluster.type(f"peercron run retry {view(cluster)['slots'][1]['run']}")
    assert ran(cluster, "b") == [MON, WED, TUE]


def test_a_slot_goes_on_if_another_consumer_works_on_its_item():
    cluster = backfilling(**QUEUE)
    cluster.must(ReceiveItems("default", "q", 1, 60_000))
    cluster.must(SetCalendar("closed", ("mon", "tue")))
    cluster.settle()
    assert [slot["state"] for slot in view(cluster)["slots"]] == ["queued", "skipped", "queued"]


def test_a_join_that_returns_is_backfilled_for_its_absence():
    join = replace(step("join", "a b"), owner="ops")
    cluster = NightlyCluster(None, scheduled("a", "0 1 * * *"), scheduled("b", "30 0 * * *"), join)
    cluster.run_until(MON + HOUR)
    cluster.must(DeleteJob(join.key))
    cluster.run_until(WED + HOUR)
    cluster.must(PutJob(join))
    assert slots_before_joins(cluster.state, [job(cluster.state, "a")], SLOTS) == {TUE, WED}
    assert slots_of_join(cluster.state, job(cluster.state, "join"), first_ms=MON, last_ms=WED, limit=9).slots == (MON,)


def test_a_forced_backfill_follows_an_edit_that_overtakes_its_request():
    cluster = backfilling()
    cluster.settle()
    command = Backfill("default/a", SLOTS, force=True, judged_index=cluster.state.index)
    cluster.must(CLOSE_TUESDAY)
    cluster.must(command)
    assert ran(cluster) == [*SLOTS, MON, WED]


@pytest.mark.parametrize(("level", "is_kept"), [(5, False), (6, True)])
def test_the_slots_of_a_backfill_that_never_began_do_not_push_out_a_failed_run(level, is_kept):
    state = builders.cluster("a")
    state.level = level
    builders.done(state, PutJob(builders.definition("a")))
    run_id = builders.done(state, RunJob("default/a")).value
    builders.place(state)
    builders.done(state, finished(state.runs[run_id], AttemptState.FAILED))
    builders.done(state, Backfill("default/a", tuple(range(1, 2 * RUNS_KEPT_PER_JOB))))
    builders.done(state, CancelBackfill(*state.backfills))
    assert (find_run(state, run_id) is not None, *map(len, state.ended_runs.values())) == (is_kept, RUNS_KEPT_PER_JOB)


def test_a_job_takes_no_item_of_a_backfill_between_an_edit_and_its_review():
    cluster = backfilling(**QUEUE)
    cluster.must(SetCalendar("closed", ("mon",)))
    apply(cluster.state, TakeItem(job(cluster.state, "a").uid), cluster.state.now_ms)
    assert ran(cluster) == [TUE, WED]


def receive(cluster):
    """Receive as a consumer outside the job. Return the slots of the items, with None for that of another sender."""
    state = cluster.state
    token = cluster.must(ReceiveItems("default", "q", 10, 60_000))
    items = state.deliveries[token].items if token else ()
    return [json.loads(state.items["default/q"][each].payload).get("slot") for each in items]


def review(cluster):
    for command in cluster.planner.plan(cluster.now_ms):
        if isinstance(command, ReviewBackfill):
            cluster.must(command)


@pytest.mark.parametrize("overlap", [Overlap.FORBID, Overlap.ALLOW])
@pytest.mark.parametrize(("closed", "first"), [("mon", TUE), ("tue", MON)])
@pytest.mark.parametrize("is_restarted", [False, True])
def test_another_consumer_gets_the_item_of_a_backfill_only_after_the_review(overlap, closed, first, is_restarted):
    cluster = backfilling(**QUEUE, overlap=overlap)
    cluster.must(SetCalendar("closed", (closed,)))
    cluster.must(PutItem("default", "q", b"{}", priority=-5))
    if is_restarted:
        cluster.state.queue_indexes.clear()
    assert receive(cluster) == [None]
    index = queue_index(cluster.state, "default/q")
    assert (index.ready, index.next_ms, index.behind) == (0, None, len(index.items) - 1)
    review(cluster)
    assert "default/q" in cluster.state.changed_queues
    assert (receive(cluster)[0], index.behind) == (first, 0)


@pytest.mark.parametrize(("closed", "first"), [("mon", TUE), ("tue", MON)])
def test_an_item_that_returns_before_the_review_waits_for_it(closed, first):
    cluster = backfilling(**QUEUE)
    receive(cluster)
    cluster.must(SetCalendar("closed", (closed,)))
    cluster.must(NackItems(*cluster.state.deliveries))
    assert receive(cluster) == []
    review(cluster)
    assert receive(cluster) == [first]


def test_an_item_that_moves_to_another_queue_still_waits_for_the_review():
    cluster = backfilling(**QUEUE | {"queue": "default/old"})
    cluster.must(CLOSE_TUESDAY)
    edit(cluster, queue="default/q")
    assert receive(cluster) == []
    review(cluster)
    assert receive(cluster) == [MON]


@pytest.mark.parametrize(("closed", "slots"), [("mon", [TUE, WED]), ("tue", [MON, WED])])
def test_a_run_that_has_its_item_and_waits_for_a_pool_does_not_start_before_the_review(closed, slots):
    cluster = backfilling(**QUEUE)
    cluster.must(SetPool("db", 1))
    cluster.must(PutJob(scheduled("other", "0 5 * * *", pool="db")))
    edit(cluster, pool="db")
    other = cluster.must(RunJob("default/other"))
    waiting = cluster.must(TakeItem(job(cluster.state, "a").uid))
    cluster.must(SetCalendar("closed", (closed,)))
    cluster.must(finished(cluster.state.runs[other]))
    cluster.do(PlaceRun(waiting))
    assert ran(cluster) == slots


def test_a_dead_letter_waits_for_no_review():
    cluster = backfilling(**QUEUE)
    cluster.must(PutQueue("default", "q", 60_000, 1, "dead"))
    receive(cluster)
    cluster.must(CLOSE_TUESDAY)
    cluster.must(NackItems(*cluster.state.deliveries))
    assert queue_index(cluster.state, "default/dead").ready == 1


def test_another_job_takes_no_item_of_a_backfill_before_the_review():
    other = replace(scheduled("other", "0 1 * * *", **QUEUE), mode=Mode.SINGLE, trigger=ManualTrigger())
    cluster = backfilling(other, **QUEUE)
    cluster.must(SetCalendar("closed", ("mon",)))
    apply(cluster.state, TakeItem(job(cluster.state, "other").uid), cluster.state.now_ms)
    assert not cluster.state.deliveries
