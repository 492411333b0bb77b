"""A deadline keeps its length, whether it was set before the jump or after it."""

from __future__ import annotations

import pytest

from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.message_queues import NackItems, PutItem, ReceiveItems, RescheduleItem
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.runs import RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Retry
from peercron.core.model.rewinds import Rewind
from peercron.core.model.runs import AttemptState
from peercron.core.model.tokens import Scope
from peercron.core.queries.queues.item_runs import queue_index
from tests.core.builders import HOUR, NOW, cluster, done, finished, only_run, put

WAIT = 50_000


@pytest.mark.parametrize("by_ms", [30_000, 9_000 * HOUR])
@pytest.mark.parametrize("is_false", [False, True])
def test_deadlines_keep_their_length(by_ms, is_false):
    state = cluster("a")
    put(state, retry=Retry(1, base_ms=WAIT, cap_ms=WAIT, jitter=False))
    done(state, RunJob("default/job"))
    done(state, PutItem("default", "q", b"1"))
    delivery = done(state, ReceiveItems("default", "q")).index
    waiting = done(state, PutItem("default", "q", b"2")).value
    grant = done(state, AcquireLock("default", "l", Claim("me", 10_000, "r", delay_ms=WAIT))).index
    for command in (
        finished(only_run(state), AttemptState.FAILED, exit_code=1),
        NackItems(delivery, delay_ms=WAIT),
        RescheduleItem("default", "q", waiting, delay_ms=WAIT),
        PutItem("default", "q", b"3", delay_ms=WAIT),
        ExpireLease(grant),
        CreateToken("t", bytes(32), (Scope.ADMIN,), WAIT),
        SilenceAlerts("*", WAIT),
    ):
        done(state, command, NOW + by_ms * is_false)
    done(state, RewindTime(NOW + by_ms, NOW), NOW + by_ms)
    ends = [only_run(state).not_before_ms, *[item.not_before_ms for item in state.items["default/q"].values()]]
    ends += [state.lock_grants["default/l"][grant].free_ms, state.tokens[bytes(32)].expires_ms]
    assert [*ends, state.silences["*"].until_ms, queue_index(state, "default/q").next_ms] == [NOW + WAIT] * 8
    assert done(state, AcquireLock("default", "other", Claim("me", 10_000, "s"))).value > grant


@pytest.mark.parametrize("is_false", [False, True], ids=["moves all", "moves none"])
def test_a_rewind_that_does_not_ask_when_a_deadline_was_set_is_found(is_false, monkeypatch):
    monkeypatch.setattr(Rewind, "deadline_ms", lambda rewind, end_ms, **_: end_ms - rewind.by_ms * (not is_false))
    with pytest.raises(AssertionError):
        test_deadlines_keep_their_length(30_000, is_false)


def test_a_named_date_stays_and_a_ready_item_is_ready():
    state = cluster("a")
    for at_ms in (None, NOW + 3 * HOUR):
        done(state, PutItem("default", "q", b"1", at_ms=at_ms), NOW + 2 * HOUR)
    done(state, RewindTime(NOW + 2 * HOUR, NOW))
    index = queue_index(state, "default/q")
    assert (index.ready, index.next_ms) == (1, NOW + 3 * HOUR)
