"""In mode queue, the dead letter of a slot is one more way to ask for that slot's work."""

from __future__ import annotations

import pytest

from peercron.core.commands.message_queues import ReplayItems
from peercron.core.commands.runs import Backfill
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import AttemptState
from tests.core.apply.flows.nightly_cluster import NightlyCluster, scheduled, step
from tests.core.builders import HOUR
from tests.core.queries.slots.test_admission import BILL, BY_QUEUE, NIGHTS, finish, successes

BACKFILL, REPLAY = Backfill(BILL, NIGHTS), ReplayItems("default", "bills", 100)


@pytest.mark.parametrize("overlap", [Overlap.FORBID, Overlap.ALLOW])
@pytest.mark.parametrize("between", [lambda cluster: None, lambda cluster: cluster.settle(), finish])
@pytest.mark.parametrize(("first", "second"), [(BACKFILL, REPLAY), (REPLAY, BACKFILL)])
def test_a_replay_and_a_backfill_do_each_night_once(first, second, between, overlap):
    cluster = NightlyCluster(None, scheduled("bill", "0 2 * * *", overlap=overlap, **BY_QUEUE), step("send", "bill"))
    cluster.outcome = lambda run: AttemptState.FAILED
    cluster.run_until(NIGHTS[-1] + 10 * HOUR)
    cluster.outcome = lambda run: None
    assert len(cluster.state.items["default/bills.dead"]) == 3
    cluster.must(first)
    between(cluster)
    cluster.must(second)
    finish(cluster)
    assert sorted(successes(cluster)) == sorted(successes(cluster, "send")) == list(NIGHTS)
    assert (cluster.state.items, cluster.state.runs) == ({}, {})
