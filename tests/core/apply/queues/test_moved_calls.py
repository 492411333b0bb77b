"""Calls move from a queue without a job to another job."""

from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.apply.queues import waiting_items
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import MoveCalls, PutItem, ReceiveItems, TakeItem
from peercron.core.reasons import words
from tests.core.apply.queues.test_call_retries import JOB, QUEUE, cluster_with
from tests.core.builders import NOW, done

OLD = PutItem("default", "old", b"{}", callee="shop:old")
MOVE = MoveCalls("default", "old", QUEUE)


def test_calls_move_in_batches_with_their_ids_and_delays_and_then_run(monkeypatch):
    monkeypatch.setattr(waiting_items, "REPLAYED_MAX", 2)
    state = cluster_with()
    ids = [done(state, replace(OLD, delay_ms=delay_ms)).value for delay_ms in (0, 5_000, 0)]
    before = dict(state.items["default/old"])
    assert [done(state, MOVE).value for _ in range(3)] == [2, 1, 0]
    assert (list(state.items), list(state.items[QUEUE])) == ([QUEUE], ids)
    for item in state.items[QUEUE].values():
        assert item == replace(before[item.id], place=item.place, callee="shop:f")
    assert done(state, TakeItem(state.job_uids[QUEUE])).value in state.runs


@pytest.mark.parametrize(
    ("before", "move", "why"),
    [
        (OLD, replace(MOVE, name="none"), "there is no queue"),
        (OLD, replace(MOVE, job_key="default/none"), "there is no job"),
        (PutJob(replace(JOB, queue="")), MOVE, "takes no calls"),
        (PutJob(replace(JOB, name="other", queue="default/old")), MOVE, "still takes the items"),
        (ReceiveItems("default", "old"), MOVE, "has items in flight"),
    ],
)
def test_a_refused_move_changes_nothing(before, move, why):
    state = cluster_with()
    done(state, OLD)
    done(state, before)
    assert why in words(apply(state, move, NOW).detail)
    assert (list(state.items), state.queues["default/old"].moved_to) == (["default/old"], "")
