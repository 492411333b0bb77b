"""The view of a backfill says how far it has come."""

from __future__ import annotations

from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.runs import Backfill, CancelBackfill
from peercron.core.model.runs import AttemptState
from peercron.views.jobs.backfills import backfill_view
from tests.core.queries.slots.test_admission import BILL, NIGHTS, after_three_failures, finish


def begun():
    cluster = after_three_failures()
    cluster.must(Backfill(BILL, NIGHTS))
    cluster.settle()
    return cluster


def states(cluster):
    (row,) = cluster.state.backfills.values()
    view = backfill_view(cluster.state, row)
    return view["state"], [slot["state"] for slot in view["slots"]], view["finished_at"] is not None


def test_a_backfill_runs_one_slot_after_the_other_until_it_has_succeeded():
    cluster = begun()
    assert states(cluster) == ("running", ["running", "queued", "queued"], False)
    finish(cluster)
    assert states(cluster) == ("succeeded", ["succeeded"] * 3, True)


def test_one_failed_slot_fails_the_backfill():
    cluster = begun()
    cluster.outcome = lambda run: AttemptState.FAILED if run.slot_ms == NIGHTS[1] else AttemptState.SUCCEEDED
    cluster.settle()
    assert states(cluster) == ("failed", ["succeeded", "failed", "succeeded"], True)


def test_a_paused_backfill_can_be_cancelled():
    cluster = begun()
    cluster.must(PauseJob(BILL))
    finish(cluster)
    assert states(cluster) == ("paused", ["succeeded", "queued", "queued"], False)
    cluster.must(CancelBackfill(*cluster.state.backfills))
    assert states(cluster) == ("cancelled", ["succeeded", "cancelled", "cancelled"], True)
