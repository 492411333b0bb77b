"""Which runs count as begun more than once."""

from dataclasses import replace

import pytest

from peercron.core.model.policies import Guarantee, Losers
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState, Shard
from peercron.core.queries.attempts.repeated_runs import is_repeated
from tests.core.apply.modes.test_contend import contend, contended
from tests.core.builders import NOW, cluster, done, finished, put, run_row, started
from tests.core.placement.modes.test_parallel import end, grant, shard

#: Word -> the state of an attempt, its start, and its reason.
ATTEMPTS = {
    "ok": (AttemptState.SUCCEEDED, NOW, ""),
    "failed": (AttemptState.FAILED, NOW, ""),
    "lost": (AttemptState.LOST, NOW, ""),
    "silent": (AttemptState.LOST, None, ""),
    "unstarted": (AttemptState.LOST, None, "not started: the node is stopping"),
    "refused": (AttemptState.REFUSED, NOW, ""),
    "assigned": (AttemptState.ASSIGNED, None, ""),
}


def attempts(text):
    rows = enumerate(map(ATTEMPTS.get, text.split()), 1)
    return tuple(Attempt(n, "id-a", 1, n, state, NOW, at_ms, NOW, reason=why) for n, (state, at_ms, why) in rows)


def answer(own="", shards=(), opened_ms=None, **keys):
    state = cluster("a")
    job = put(state, **keys)
    ended = tuple(Shard(n, "id-a", RunState.SUCCEEDED, attempts(each), NOW, "") for n, each in enumerate(shards))
    run = Run("1/1", job.uid, job.key, 1, False, RunState.SUCCEEDED, NOW, attempts(own), shards=len(ended), ended=ended)
    return is_repeated(state, run if opened_ms is None else replace(run, barrier_by_ms=NOW, opened_ms=opened_ms))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        *[(text, True) for text in ("lost ok", "lost lost", "failed lost failed", "silent lost refused ok")],
        *[(text, None) for text in ("silent ok", "lost silent", "silent silent")],
        *[(text, False) for text in ("ok", "lost", "failed ok", "failed lost", "unstarted ok")],
        *[(text, False) for text in ("lost refused", "lost assigned", "lost unstarted")],
    ],
)
def test_only_a_start_after_a_lost_start_is_a_repeat(text, expected) -> None:
    assert answer(text) is expected
    assert answer(shards=("lost", text, "ok")) is expected


def test_with_at_most_once_an_attempt_without_a_logged_start_has_not_begun() -> None:
    assert answer("silent ok", guarantee=Guarantee.AT_MOST_ONCE) is False


def test_an_attempt_that_was_lost_before_its_barrier_opened_has_not_begun() -> None:
    assert [answer(shards=["silent ok"], opened_ms=ms) for ms in (0, NOW + 1, NOW)] == [False, False, None]


@pytest.mark.parametrize("losers", [Losers.SKIP, Losers.WAIT])
def test_a_contender_repeats_work_only_if_it_takes_over(losers) -> None:
    state, run_id = contended("a", "b", losers=losers)
    contend(state, run_id, "b", "a")
    done(state, started(shard(state, "b")))
    done(state, finished(shard(state, "b"), AttemptState.LOST))
    grant(state)
    end(state, "a")
    assert is_repeated(state, run_row(state, run_id)) is (losers is Losers.SKIP)
    assert (state.wellness["id-b"].interruptions is not None) is (losers is Losers.SKIP)
