"""The change history has the latest writes and deletions of all keys, in order."""

from __future__ import annotations

import pytest

from peercron.core.apply.coordination import shared_state
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.members import Configuration
from peercron.core.model.shared_state import Change
from tests.core.builders import cluster, done, info, refused


def put(state: ClusterState, key: str = "k", value: bytes = b"v", **more: int) -> int:
    return done(state, PutKey("default", key, value, **more)).index


def kept(state: ClusterState) -> list[Change]:
    return list(state.changes.values())


def test_every_write_and_every_deletion_is_kept() -> None:
    state = cluster("a")
    first = put(state)
    count = done(state, IncrKey("default", "n", 7)).index
    gone = done(state, DeleteKey("default", "k")).index
    ending = put(state, "t", ttl_ms=1_000)
    ended = done(state, ExpireLease(ending)).index
    assert kept(state) == [
        Change(first, "default", "k", b"v"),
        Change(count, "default", "n", b"7"),
        Change(gone, "default", "k", None),
        Change(ending, "default", "t", b"v"),
        Change(ended, "default", "t", None),
    ]


def test_a_refused_write_is_not_a_change() -> None:
    state = cluster("a")
    refused(state, PutKey("default", "k", b"v", if_revision=9))
    assert kept(state) == []


def test_the_number_of_changes_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_state, "CHANGES_KEPT", 2)
    state = cluster("a")
    written = [put(state) for _ in range(5)]
    assert [change.revision for change in kept(state)] == written[3:]
    assert state.changes_floor == written[2]


def test_the_size_of_the_changes_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_state, "CHANGES_KEPT_BYTES", 1_000)
    state = cluster("a")
    written = [put(state, value=bytes(300)) for _ in range(5)]
    assert [change.revision for change in kept(state)] == written[3:]
    assert state.changes_bytes == sum(map(shared_state.size_of, kept(state))) <= 1_000


def test_changes_that_just_fit_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    state = cluster("a")
    put(state)
    monkeypatch.setattr(shared_state, "CHANGES_KEPT_BYTES", 2 * state.changes_bytes)
    put(state)
    assert len(kept(state)) == 2
    put(state)
    assert len(kept(state)) == 2


def test_the_history_begins_when_the_feature_level_supports_it() -> None:
    state = ClusterState()
    done(state, OpenSession(info("a", level=1), 1))
    put(state)
    assert (kept(state), state.changes_floor) == ([], 0)
    raised = done(state, OpenSession(info("a"), 2)).index
    assert state.changes_floor == raised
    written = put(state)
    assert [change.revision for change in kept(state)] == [written]


def test_a_recovery_drops_the_history() -> None:
    state = cluster("a")
    put(state)
    configure(state, Configuration((), recoveries=1))
    assert kept(state) == []
    assert state.changes_floor == state.index == 1 << GENERATION_SHIFT
