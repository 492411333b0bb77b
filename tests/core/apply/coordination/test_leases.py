"""Each lease ends once. A client session, key, lock grant or delivery ends with its lease."""

from __future__ import annotations

import pytest

from peercron.core.apply.coordination import leases
from peercron.core.apply.coordination.leases import begin_lease, drop_lease, refusal_of_ttl
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.limits import LEASE_MS_MAX, LEASE_MS_MIN, NAME_LENGTH_MAX
from peercron.core.model.event_log import EventLog
from peercron.core.model.leases import Lease, LeaseKind
from tests.core.builders import cluster, done, refused


@pytest.fixture
def ended(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list to which the id of each key's lease is added when the lease ends."""
    lease_ids: list[int] = []
    monkeypatch.setitem(leases.ENDS, LeaseKind.KEY, lambda state, lease_id, lease: lease_ids.append(lease_id))
    return lease_ids


def open_client(state: ClusterState) -> int:
    return int(done(state, OpenClient("batch/1", 5_000)).value or 0)


def hold_key(state: ClusterState, client: int = 0) -> int:
    state.index += 1
    assert refusal_of_ttl(state, 1_000, client) is None
    return begin_lease(state, Lease(LeaseKind.KEY, 1_000, "default", "k", client))


def test_a_client_session_is_ended_by_its_owner_or_by_the_leader() -> None:
    state = cluster("a")
    first, second = open_client(state), open_client(state)
    assert first != second
    done(state, CloseClient(first))
    done(state, ExpireLease(second))
    assert (state.leases, state.client_leases) == ({}, {})
    assert refused(state, CloseClient(first)) is Refusal.STALE_TOKEN
    assert refused(state, ExpireLease(second)) is Refusal.STALE_TOKEN


def test_everything_that_a_client_holds_ends_with_its_session(ended: list[int]) -> None:
    state = cluster("a")
    client, other = open_client(state), open_client(state)
    held = [hold_key(state, client), hold_key(state, client)]
    kept = [hold_key(state, other), hold_key(state)]
    done(state, ExpireLease(client))
    assert ended == held
    assert list(state.leases) == [other, *kept]
    assert state.client_leases == {other: {kept[0]: kept[0]}}


def test_a_dropped_lease_does_not_end_again(ended: list[int]) -> None:
    state = cluster("a")
    client = open_client(state)
    held = hold_key(state, client)
    assert drop_lease(state, held) is not None
    assert drop_lease(state, held) is None
    done(state, CloseClient(client))
    assert refused(state, ExpireLease(held)) is Refusal.STALE_TOKEN
    assert ended == []


def test_an_ended_client_session_cannot_get_a_lease() -> None:
    state = cluster("a")
    client = open_client(state)
    held = hold_key(state)
    done(state, CloseClient(client))
    for gone in (client, held, 999):  # an ended session, a key's lease, and an unknown id
        refusal = refusal_of_ttl(state, 1_000, gone)
        assert refusal is not None
        assert refusal.code is Refusal.STALE_TOKEN


@pytest.mark.parametrize("ttl_ms", [LEASE_MS_MIN - 1, LEASE_MS_MAX + 1, 0, -5])
def test_the_lifetime_is_limited(ttl_ms: int) -> None:
    state = cluster("a")
    assert refused(state, OpenClient("x", ttl_ms)) is Refusal.INVALID
    assert state.leases == {}


def test_the_length_of_a_label_is_limited() -> None:
    assert refused(cluster("a"), OpenClient("x" * (NAME_LENGTH_MAX + 1), 1_000)) is Refusal.INVALID
    done(cluster("a"), OpenClient("x" * NAME_LENGTH_MAX, 1_000))


def test_the_number_of_leases_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leases, "LEASES_MAX", 2)
    state = cluster("a")
    open_client(state)
    open_client(state)
    assert refused(state, OpenClient("x", 1_000)) is Refusal.LIMIT


def test_the_leader_and_waiting_clients_are_notified(ended: list[int]) -> None:
    state = cluster("a")
    state.changed_leases, state.changed_resources = {}, {}
    client = open_client(state)
    held = hold_key(state, client)
    assert list(state.changed_leases) == [client, held]
    done(state, CloseClient(client))
    assert state.changed_resources == {("client", "", str(client)): None}
    assert ended == [held]


def test_older_feature_levels_have_no_leases() -> None:
    assert refused(ClusterState(), OpenClient("x", 1_000)) is Refusal.UNSUPPORTED


def test_a_client_keeps_its_other_leases_when_one_is_dropped(ended: list[int]) -> None:
    state = cluster("a")
    client = open_client(state)
    first, second = hold_key(state, client), hold_key(state, client)
    drop_lease(state, first)
    assert state.client_leases == {client: {second: second}}
    done(state, CloseClient(client))
    assert ended == [second]


def test_only_a_lost_client_session_is_an_event(ended: list[int]) -> None:
    state = cluster("a")
    state.event_log = EventLog(state.index)
    client, key = open_client(state), hold_key(state)
    done(state, ExpireLease(key))
    done(state, ExpireLease(client))
    (event,) = state.event_log.last(9)
    assert (event.kind, event.what, event.name, event.facts) == ("client", "lost", "batch/1", (("client", client),))
