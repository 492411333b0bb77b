"""`apply` handles every command, numbers each one, and never lets time go back."""

from __future__ import annotations

from typing import Any, cast

import pytest

from peercron.core import apply as applying
from peercron.core.apply import apply
from peercron.core.apply.runs import attempt_grants
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.flows import End, FlowGraph
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.pools.capacity import live_attempts_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.reasons import coded
from tests.core.builders import NOW, cluster, job, put, refused


def test_every_command_gets_the_next_index_even_if_it_is_refused() -> None:
    state = ClusterState()
    indexes = [apply(state, PutKey("default", "k", b"", if_revision=0), NOW).index for _ in range(3)]
    assert indexes == [1, 2, 3]


def test_time_never_goes_back() -> None:
    state = ClusterState()
    apply(state, PutKey("default", "k", b""), NOW)
    apply(state, PutKey("default", "k", b""), NOW - 5)
    assert state.now_ms == NOW


def test_a_bug_becomes_the_same_refusal_on_every_member(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(_state: ClusterState, _command: Any) -> None:
        raise ValueError(object())  # the text has a memory address, which differs between members

    monkeypatch.setitem(applying.APPLY, PutKey, broken)
    state = ClusterState()
    assert apply(state, PutKey("default", "k", b""), NOW) == Refused(1, Refusal.INTERNAL, "ValueError")
    assert isinstance(state.internal_error, ValueError)


def test_a_bug_in_the_middle_of_a_command_leaves_the_queue_index_correct(monkeypatch: pytest.MonkeyPatch) -> None:
    """A restarted member builds the index again from the queue's items. If the other members kept a wrong index, they
    and the restarted member would answer commands differently.
    """
    state = cluster("a")
    for value in (b"1", b"2"):
        apply(state, PutItem("default", "q", value), NOW)
    assert queue_index(state, "default/q").ready == 2

    def broken(state: ClusterState, _command: Any) -> None:
        state.items["default/q"].popitem()
        raise ValueError

    monkeypatch.setitem(applying.APPLY, PutKey, broken)
    apply(state, PutKey("default", "k", b""), NOW)
    assert queue_index(state, "default/q").ready == 1


def test_a_bug_in_the_middle_of_a_command_leaves_the_number_of_live_attempts_correct(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A restarted member counts the attempts again. If the other members kept a wrong number, they and the
    restarted member would choose different nodes for a run.
    """
    state = cluster("a")
    put(state, trigger=ManualTrigger(), concurrency=Concurrency(per_job=1))

    def broken(*_: Any) -> None:
        raise ValueError

    with monkeypatch.context() as patch:
        patch.setattr(attempt_grants, "grant_job_lock", broken)
        assert refused(state, RunJob("default/job")) is Refusal.INTERNAL
    assert live_attempts_of(state, job(state).uid) == 0


def test_an_object_that_is_not_a_command_is_refused() -> None:
    verdict = apply(ClusterState(), cast("Command", "reboot"), NOW)
    assert verdict == Refused(1, Refusal.INTERNAL, "KeyError")


def test_a_lack_of_memory_is_raised_and_not_turned_into_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    def starved(_state: ClusterState, _command: Any) -> None:
        raise MemoryError

    monkeypatch.setitem(applying.APPLY, PutKey, starved)
    with pytest.raises(MemoryError):
        apply(ClusterState(), PutKey("default", "k", b""), NOW)


def test_older_feature_levels_store_reasons_as_sentences() -> None:
    state = cluster("a")
    details = []
    for state.level in (2, 3):
        verdict = apply(state, PutKey("default", "k", b"", if_revision=7), NOW)
        assert isinstance(verdict, Refused)
        details.append(verdict.detail)
    assert details == ["key k is not there", coded("key_missing", "k")]


def test_a_bug_leaves_nothing_for_the_next_command(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(state: ClusterState, _command: Any) -> None:
        state.ended.append(End("default/x", "x/1", 1, RunState.SUCCEEDED))
        state.rewired.append("default/x")
        state.job_order, state.flow_graph = ["x"], FlowGraph()
        raise ValueError

    monkeypatch.setitem(applying.APPLY, PutKey, broken)
    state = cluster("a")
    apply(state, PutKey("default", "k", b""), NOW)
    assert (state.ended, state.rewired, state.job_order, state.flow_graph) == ([], [], None, None)
