"""Idempotency keys: a request is applied once, even if several members propose it several times."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply import apply_proposal, idempotency
from peercron.core.apply.idempotency import answer_once
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands import Proposal
from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.shared_state import IncrKey, PutKey
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.idempotency import Once
from peercron.core.model.shared_state import Key
from tests.core.builders import NOW, SECOND, cluster, code, entries, fired, only_run, put

REQUEST = Once("abc", b"12345678")


def propose(state: ClusterState, seq: int, by: int = 1, known: Once | None = REQUEST, member: str = "id-a") -> Verdict:
    return apply_proposal(state, Proposal(member, 1, seq, 0, IncrKey("default", "n", by), known), NOW)


def test_a_retry_through_another_member_gets_the_first_result() -> None:
    state = cluster("a", "b")
    first = propose(state, 1)
    index = state.index
    assert propose(state, 1, member="id-b") == propose(state, 2) == first == Done(index, 1)
    assert state.index == index
    assert state.keys["default"]["n"].value == b"1"


def test_level_2_stores_the_refusals_of_keys_in_the_words_of_its_release() -> None:
    state = cluster("a")
    state.level, state.answers_floor = 2, 9
    for seq, once in enumerate([REQUEST, Once("abc", b"other"), Once("", b""), Once("old", b"", since=1)]):
        propose(state, seq, known=once)
    assert [each.detail for each in state.results["id-a"].values() if isinstance(each, Refused)] == [
        "idempotency key abc was used for another request",
        f"an idempotency key wants 1 to {NAME_LENGTH_MAX} characters",
        "this request may have been carried out before, and what was answered then is not kept any more",
    ]


def test_a_retry_through_another_member_gets_the_first_refusal() -> None:
    state = cluster("a", "b")
    command = PutKey("default", "k", b"v", if_revision=5)
    verdicts = [apply_proposal(state, Proposal("id-a", 1, 1, 0, command, REQUEST), NOW)]
    state.keys["default"] = {"k": Key(b"w", 5, 5)}
    state.key_count = 1
    verdicts.append(apply_proposal(state, Proposal("id-b", 1, 1, 0, command, REQUEST), NOW))
    assert [code(verdict) for verdict in verdicts] == [Refusal.CONFLICT] * 2
    assert state.keys["default"]["k"].value == b"w"


def test_a_key_cannot_be_reused_for_another_request() -> None:
    state = cluster("a")
    propose(state, 1)
    assert code(propose(state, 2, known=replace(REQUEST, request=b"other"))) is Refusal.INVALID
    assert isinstance(propose(state, 3, known=replace(REQUEST, key="abd")), Done)


@pytest.mark.parametrize("wrong", [Once("", b""), Once("x" * (NAME_LENGTH_MAX + 1), b""), Once("x", bytes(33))])
def test_the_length_of_a_key_is_limited(wrong: Once) -> None:
    state = cluster("a")
    assert code(propose(state, 1, known=wrong)) is Refusal.INVALID
    assert state.keys == {}


def test_the_oldest_results_are_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idempotency, "ANSWERS_KEPT", 3)
    state = cluster("a")
    for n in range(5):
        propose(state, n, known=Once(f"k{n}", b""))
    assert list(state.answers) == list(state.answer_keys.values()) == ["k2", "k3", "k4"]
    assert propose(state, 5, known=Once("k2", b"")) == Done(4, 3)
    assert propose(state, 6, known=Once("k1", b"")) == Done(state.index, 6)


def test_a_retry_is_refused_if_its_result_may_have_been_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(idempotency, "ANSWERS_KEPT", 3)
    state = cluster("a")
    before = [state.index]
    for n in range(5):
        propose(state, n, known=Once(f"k{n}", b""))
        before.append(state.index)
    index = state.index
    dropped = [propose(state, 10 + n, known=Once(f"k{n}", b"", before[n])) for n in range(2)]
    assert [code(verdict) for verdict in dropped] == [Refusal.UNKNOWN] * 2
    assert [propose(state, 20 + n, known=Once(f"k{n}", b"", before[n])) for n in (2, 3, 4)] == [
        Done(before[n + 1], n + 1) for n in (2, 3, 4)
    ]
    assert (state.index, state.keys["default"]["n"].value) == (index, b"5")
    assert isinstance(propose(state, 30, known=Once("new", b"", before[2])), Done), (
        "only results up to index `before[2]` were dropped"
    )


def test_older_feature_levels_keep_no_results() -> None:
    state = cluster("a")
    state.level = 1
    for seq in (1, 2):
        apply_proposal(state, Proposal("id-a", 1, seq, 0, PutKey("default", "k", b"v"), REQUEST), NOW)
    assert state.answers == {}
    assert state.keys["default"]["k"].revision == state.index


def test_the_longest_key_and_digest_are_accepted() -> None:
    assert isinstance(propose(cluster("a"), 1, known=Once("x" * NAME_LENGTH_MAX, bytes(32))), Done)


@pytest.mark.parametrize(("code", "is_kept"), [(Refusal.LIMIT, False), (Refusal.INTERNAL, True)])
def test_a_refused_webhook_call_uses_up_its_key_only_after_a_bug(code, is_kept) -> None:
    state = cluster("a")
    first, second = refuse(state.index, code, "no_job", "default/job"), Done(state.index, "1/m9")
    assert answer_once(state, Once("key", b"x"), CallHook("default/job"), lambda: first) == first
    assert answer_once(state, Once("key", b"x"), CallHook("default/job"), lambda: second) == (
        first if is_kept else second
    )


def test_a_webhook_call_uses_up_its_key_only_if_its_run_was_not_skipped() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    fired(state, NOW + 2 * SECOND)
    skipped, started = entries(state)[NOW + 2 * SECOND].run_id, only_run(state).id
    answers = [
        answer_once(
            state, Once("key", b"x"), CallHook("default/job"), lambda run_id=run_id: Done(state.index, run_id)
        ).value
        for run_id in (skipped, started, "another")
    ]
    assert answers == [skipped, started, started]
