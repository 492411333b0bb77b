"""Keys: writes and deletions can require a revision, counters are incremented, and keys with a lifetime expire."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply.coordination import shared_state as keys
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.limits import KEY_BYTES_MAX, LEASE_MS_MIN, NUMBER_MAX, VALUE_BYTES_MAX
from peercron.core.model.shared_state import Key, KeyOrder
from tests.core.builders import cluster, done, refused


def put(value: bytes = b"v", if_revision: int | None = None) -> PutKey:
    return PutKey("default", "k", value, if_revision)


def test_the_revision_is_the_index_of_the_write() -> None:
    state = ClusterState()
    assert [done(state, put()).value, done(state, put(b"w")).value] == [1, 2]
    assert state.keys["default"]["k"] == Key(b"w", revision=2, created=1)
    assert state.key_count == 1


def test_a_write_can_require_a_revision() -> None:
    state = ClusterState()
    assert refused(state, put(if_revision=1)) is Refusal.CONFLICT
    created = done(state, put(if_revision=0)).index
    assert refused(state, put(if_revision=0)) is Refusal.CONFLICT
    assert done(state, put(b"w", if_revision=created)).value
    assert refused(state, put(if_revision=created)) is Refusal.CONFLICT


def test_a_deleted_key_leaves_no_rows() -> None:
    state = ClusterState()
    revision = done(state, put()).index
    assert refused(state, DeleteKey("default", "k", revision + 1)) is Refusal.CONFLICT
    done(state, DeleteKey("default", "k", revision))
    assert (state.keys, state.key_count) == ({}, 0)
    assert refused(state, DeleteKey("default", "k")) is Refusal.NOT_FOUND


@pytest.mark.parametrize(
    ("command", "why"),
    [
        (PutKey("no good", "k", b""), Refusal.INVALID),
        (PutKey("", "k", b""), Refusal.INVALID),
        (PutKey("default", "", b""), Refusal.INVALID),
        (PutKey("default", "é" * (KEY_BYTES_MAX // 2 + 1), b""), Refusal.INVALID),
        (PutKey("default", "k", bytes(VALUE_BYTES_MAX + 1)), Refusal.LIMIT),
    ],
)
def test_the_lengths_of_names_and_values_are_limited(command: PutKey, why: Refusal) -> None:
    state = ClusterState()
    assert refused(state, command) is why
    assert state.keys == {}


def test_the_number_of_keys_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys, "KEYS_MAX", 1)
    state = ClusterState()
    done(state, put())
    assert refused(state, PutKey("default", "l", b"")) is Refusal.LIMIT
    done(state, put(b"w"))


@pytest.fixture
def state() -> ClusterState:
    return cluster("a")


def test_incrementing_a_missing_key_starts_at_zero(state: ClusterState) -> None:
    assert [done(state, IncrKey("default", "n", by)).value for by in (1, 5, -7)] == [1, 6, -1]
    entry = state.keys["default"]["n"]
    assert (entry.value, entry.revision) == (b"-1", state.index)


@pytest.mark.parametrize(
    ("value", "total"), [(b"41", 42), (b" 41\n", 42), (b"-1", 0), (b"0", 1), (b"1.5", None), (b"041", None)]
)
def test_only_integers_can_be_incremented(state: ClusterState, value: bytes, total: int | None) -> None:
    done(state, PutKey("default", "n", value))
    if total is None:
        assert refused(state, IncrKey("default", "n")) is Refusal.INVALID
        assert state.keys["default"]["n"].value == value
    else:
        assert done(state, IncrKey("default", "n")).value == total


def test_a_counter_cannot_overflow(state: ClusterState) -> None:
    done(state, IncrKey("default", "n", NUMBER_MAX))
    assert refused(state, IncrKey("default", "n")) is Refusal.LIMIT
    assert refused(state, IncrKey("no good", "n")) is Refusal.INVALID


def test_a_key_is_deleted_when_its_lifetime_ends(state: ClusterState) -> None:
    state.changed_resources = {}
    lease = done(state, PutKey("default", "k", b"v", ttl_ms=1_000)).index
    done(state, ExpireLease(lease))
    assert (state.keys, state.key_count, state.leases) == ({}, 0, {})
    assert state.changed_resources == {("key", "default", "k"): None}


@pytest.mark.parametrize("again", [PutKey("default", "k", b"w"), PutKey("default", "k", b"w", ttl_ms=9_000)])
def test_writing_a_key_again_replaces_its_lifetime(state: ClusterState, again: PutKey) -> None:
    lease = done(state, PutKey("default", "k", b"v", ttl_ms=1_000)).index
    done(state, again)
    assert refused(state, ExpireLease(lease)) is Refusal.STALE_TOKEN
    assert state.keys["default"]["k"].value == b"w"
    assert [row.ttl_ms for row in state.leases.values()] == [again.ttl_ms] * bool(again.ttl_ms)


def test_incrementing_keeps_the_lifetime(state: ClusterState) -> None:
    lease = done(state, IncrKey("default", "n", ttl_ms=1_000)).index
    done(state, IncrKey("default", "n", ttl_ms=9_000))
    assert state.leases[lease].ttl_ms == 1_000
    done(state, ExpireLease(lease))
    assert state.keys == {}


def test_only_a_new_counter_needs_a_valid_lifetime(state: ClusterState) -> None:
    too_short = IncrKey("default", "n", ttl_ms=LEASE_MS_MIN - 1)
    assert refused(state, too_short) is Refusal.INVALID
    done(state, IncrKey("default", "n"))
    done(state, too_short)


def test_deleting_a_key_ends_its_lease(state: ClusterState) -> None:
    done(state, PutKey("default", "k", b"v", ttl_ms=1_000))
    done(state, DeleteKey("default", "k"))
    assert state.leases == {}
    assert refused(state, PutKey("default", "k", b"v", ttl_ms=1)) is Refusal.INVALID


def test_the_end_of_an_older_lifetime_does_not_delete_a_key(state: ClusterState) -> None:
    lease = done(state, PutKey("default", "k", b"v", ttl_ms=1_000)).index
    state.keys["default"]["k"] = replace(state.keys["default"]["k"], lease=0)
    done(state, ExpireLease(lease))
    assert list(state.keys["default"]) == ["k"]


def test_an_empty_namespace_keeps_no_order_of_its_keys(state: ClusterState) -> None:
    done(state, PutKey("default", "k", b"v"))
    state.key_orders = {"default": KeyOrder(["k"], state.index), "other": KeyOrder()}
    done(state, DeleteKey("default", "k"))
    assert list(state.key_orders) == ["other"]
