"""Leases. Each lease keeps one object alive: a client session, a lock grant, a delivery or a key.

If a lease expires, its object ends too. ENDS maps each kind of lease to the function that ends its object. If a client
session ends, all leases of the session end, and the functions in CLIENT_ENDS are called.
"""

from __future__ import annotations

from collections.abc import Callable

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.limits import LEASE_FORM, LEASE_MS_MAX, LEASE_MS_MIN, LEASES_MAX, NAME_LENGTH_MAX
from peercron.core.model.leases import Lease, LeaseKind

#: Called with (state, lease id, lease) after the lease was removed. Ends the object that the lease kept alive.
End = Callable[[ClusterState, int, Lease], None]


#: Called with (state, id of the client session) when a client session has ended, before the leases of this session end.
CLIENT_ENDS: list[Callable[[ClusterState, int], None]] = []


def refusal_of_ttl(state: ClusterState, ttl_ms: int, client: int = 0, what: str = "ttl") -> Refused | None:
    """Return why a lease with the lifetime `ttl_ms` cannot be created, or None if it can.

    `client`: the client session that the lease belongs to, or 0 for none. `what`: the name for `ttl_ms` in the
    refusal's text, such as "visibility".
    """
    if not LEASE_MS_MIN <= ttl_ms <= LEASE_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "lease_range", what, LEASE_FORM, ttl_ms)
    if client and not is_open(state, client):
        return refuse(state.index, Refusal.STALE_TOKEN, "client_session_ended", client)
    if len(state.leases) >= LEASES_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_leases", LEASES_MAX)
    return None


def is_open(state: ClusterState, client: int) -> bool:
    """Return whether the client session is open."""
    lease = state.leases.get(client)
    return lease is not None and lease.kind is LeaseKind.CLIENT


def begin_lease(state: ClusterState, lease: Lease) -> int:
    """Create a lease and return its id. Call `refusal_of_ttl` first."""
    state.leases[state.index] = lease
    if lease.client:
        state.client_leases.setdefault(lease.client, {})[state.index] = state.index
    state.touch_lease(state.index)
    if state.statistics is not None:
        state.statistics.leased(lease, 1)
    return state.index


def drop_lease(state: ClusterState, lease_id: int) -> Lease | None:
    """Remove a lease, but not the client session, lock grant, delivery or key that it kept alive. Returns the lease, or
    None if it has already ended.
    """
    lease = state.leases.pop(lease_id, None)
    if lease is None:
        return None
    held = state.client_leases.get(lease.client)
    if held is not None:
        held.pop(lease_id, None)
        if not held:
            del state.client_leases[lease.client]
    state.touch_lease(lease_id)
    if state.statistics is not None:
        state.statistics.leased(lease, -1)
    return lease


def end_lease(state: ClusterState, lease_id: int) -> bool:
    """End a lease, and the client session, lock grant, delivery or key that it kept alive. Returns False if the lease
    has already ended.
    """
    lease = drop_lease(state, lease_id)
    if lease is None:
        return False
    ENDS[lease.kind](state, lease_id, lease)
    return True


@applies(ExpireLease)
def expire_lease(state: ClusterState, command: ExpireLease) -> Verdict:
    """End a lease that was not renewed within its lifetime."""
    lease = state.leases.get(command.lease)
    if not end_lease(state, command.lease):
        return refuse(state.index, Refusal.STALE_TOKEN, "lease_ended", command.lease)
    if lease is not None and lease.kind is LeaseKind.CLIENT:
        state.record_event("client", "lost", lease.name, client=command.lease)
    return Done(state.index, command.lease)


@applies(OpenClient)
def open_client(state: ClusterState, command: OpenClient) -> Verdict:
    """Open a client session. Returns its id."""
    if max(len(command.label), len(command.namespace)) > NAME_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "label_length", NAME_LENGTH_MAX)
    refused = refusal_of_ttl(state, command.ttl_ms)
    if refused is not None:
        return refused
    lease = Lease(LeaseKind.CLIENT, command.ttl_ms, command.namespace, command.label)
    return Done(state.index, begin_lease(state, lease))


@applies(CloseClient)
def close_client(state: ClusterState, command: CloseClient) -> Verdict:
    """Close a client session and release everything that it holds."""
    if not is_open(state, command.client):
        return refuse(state.index, Refusal.STALE_TOKEN, "client_session_ended", command.client)
    end_lease(state, command.client)
    return Done(state.index, command.client)


def _end_client(state: ClusterState, client: int, lease: Lease) -> None:
    for end in CLIENT_ENDS:
        end(state, client)
    for lease_id in tuple(state.client_leases.get(client, ())):
        end_lease(state, lease_id)
    state.notify("client", "", str(client))


#: Kind of lease -> the function that ends what the lease kept alive. The modules for locks, deliveries and keys add
#: their own functions.
ENDS: dict[LeaseKind, End] = {LeaseKind.CLIENT: _end_client}
