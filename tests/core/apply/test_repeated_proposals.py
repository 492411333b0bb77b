"""A proposal is applied once, however often it is repeated, and only for an open session.

The floor of a proposal is the lowest sequence number whose result the sender may still need.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core import apply
from peercron.core.apply import apply_proposal
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands import Command, Proposal
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.limits import RESULTS_PER_SESSION_MAX
from tests.core.builders import NOW, cluster, code, done, info, put


def propose(state: ClusterState, seq: int, command: Command, *, session: int = 1, floor: int = 0) -> Verdict:
    return apply_proposal(state, Proposal("id-a", session, seq, floor, command), NOW)


def write(value: bytes = b"v") -> PutKey:
    return PutKey("default", "k", value)


def test_a_retry_gets_the_first_result_and_changes_nothing() -> None:
    state = cluster("a")
    put(state)
    first = propose(state, 1, RunJob("default/job"))
    index = state.index
    assert propose(state, 1, RunJob("default/job")) == first
    assert state.index == index
    assert len(state.runs) == 1


def test_a_retry_gets_the_first_refusal() -> None:
    state = cluster("a")
    first = propose(state, 1, RunJob("default/job"))
    put(state)
    assert code(first) is Refusal.NOT_FOUND
    assert propose(state, 1, RunJob("default/job")) == first


def test_a_refused_session_stores_no_result() -> None:
    """Results are kept until their member opens its next session or leaves. A refused newcomer may never do either."""
    state = cluster("a")
    opening = OpenSession(replace(info("z"), name="a b"), 1)
    assert code(apply_proposal(state, Proposal("id-z", 1, 1, 0, opening), NOW)) is Refusal.INVALID
    assert "id-z" not in state.results


def test_unknown_members_and_other_sessions_are_refused() -> None:
    state = cluster("a")
    index = state.index
    assert code(apply_proposal(state, Proposal("id-z", 1, 1, 0, write()), NOW)) is Refusal.STALE_SESSION
    assert code(propose(state, 1, write(), session=2)) is Refusal.STALE_SESSION
    assert state.index == index
    assert not state.keys


def test_an_expired_session_gets_old_results_but_applies_nothing_new() -> None:
    state = cluster("a")
    first = propose(state, 1, write())
    done(state, ExpireSession("id-a", 1))
    assert propose(state, 1, write()) == first
    assert code(propose(state, 2, write())) is Refusal.STALE_SESSION


def test_each_session_has_its_own_sequence_numbers() -> None:
    state = cluster("a")
    propose(state, 1, write(b"old"), floor=1)
    assert isinstance(propose(state, 1, OpenSession(info("a"), 2), session=2), Done)
    assert isinstance(propose(state, 2, write(b"new"), session=2), Done)
    assert state.keys["default"]["k"].value == b"new"
    assert code(propose(state, 1, write(b"old"))) is Refusal.STALE_SESSION


def test_proposals_below_the_floor_are_never_applied_again() -> None:
    state = cluster("a")
    for seq in range(1, 6):
        propose(state, seq, write())
    propose(state, 6, write(), floor=5)
    assert sorted(state.results["id-a"]) == [5, 6]
    assert code(propose(state, 3, write(b"again"), floor=5)) is Refusal.STALE_SESSION
    assert state.keys["default"]["k"].value == b"v"


def test_raising_the_floor_by_a_huge_number_is_fast() -> None:
    state = cluster("a")
    propose(state, 1, write())
    assert isinstance(propose(state, 10**15, write(), floor=10**15), Done)
    assert list(state.results["id-a"]) == [10**15]


def test_a_high_floor_drops_only_the_results_below_it() -> None:
    state = cluster("a")
    for seq, floor in ((1, 1), (10**15, 1), (10**15 + 1, 10**15)):
        propose(state, seq, write(), floor=floor)
    assert list(state.results["id-a"]) == [10**15, 10**15 + 1]


def test_the_result_of_a_proposal_below_its_own_floor_is_kept() -> None:
    state = cluster("a")
    first = propose(state, 7, write(), floor=100)
    assert propose(state, 7, write(), floor=100) == first


def test_a_member_that_never_raises_its_floor_is_refused() -> None:
    state = cluster("a")
    for seq in range(RESULTS_PER_SESSION_MAX):
        assert isinstance(propose(state, seq, write()), Done)
    assert code(propose(state, RESULTS_PER_SESSION_MAX, write())) is Refusal.LIMIT
    assert code(propose(state, RESULTS_PER_SESSION_MAX, OpenSession(info("a"), 1))) is Refusal.LIMIT
    assert isinstance(propose(state, RESULTS_PER_SESSION_MAX, write(), floor=9), Done)
    assert isinstance(propose(state, 1, OpenSession(info("a"), 2), session=2), Done)


def test_opening_a_session_can_be_repeated() -> None:
    state = ClusterState()
    first = propose(state, 1, OpenSession(info("a"), 1))
    assert isinstance(first, Done)
    assert propose(state, 1, OpenSession(info("a"), 1)) == first
    assert isinstance(propose(state, 2, OpenSession(info("a"), 1)), Done)
    assert state.index == 2


def test_a_member_cannot_open_a_session_for_another() -> None:
    state = ClusterState()
    assert code(propose(state, 1, OpenSession(info("b"), 1))) is Refusal.INVALID
    assert code(propose(state, 1, OpenSession(info("a"), 2))) is Refusal.INVALID
    assert not state.members


def deliver(dice: Random, state: ClusterState, sent: list[Proposal]) -> list[tuple[Proposal, Verdict]]:
    """Apply all proposals in random order, some of them several times. Return the results."""
    queue = [*sent, *(dice.choice(sent) for _ in range(2 * len(sent)))]
    dice.shuffle(queue)
    return [(proposal, apply_proposal(state, proposal, NOW)) for proposal in queue]


def applied_twice(dice: Random) -> bool:
    """Return whether a repeated proposal was applied again, or got another result."""
    state = cluster("a")
    sent = [Proposal("id-a", 1, seq, 0, PutKey("default", f"k{seq}", b"", if_revision=0)) for seq in range(12)]
    answers: dict[int, Verdict] = {}
    results = deliver(dice, state, sent)
    same = all(answers.setdefault(proposal.seq, verdict) == verdict for proposal, verdict in results)
    return not same or state.index != 1 + len(sent) or any(isinstance(verdict, Refused) for verdict in answers.values())


@settings(max_examples=30)
@given(st.randoms(use_true_random=False))
def test_repeated_proposals_in_any_order_are_applied_once(dice: Random) -> None:
    assert not applied_twice(dice)


def test_without_the_table_of_results_proposals_are_applied_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    def without_results(state: ClusterState, proposal: Proposal, now_ms: int) -> Verdict:
        return apply.apply(state, proposal.command, now_ms)

    monkeypatch.setitem(globals(), "apply_proposal", without_results)
    assert applied_twice(Random(0))
