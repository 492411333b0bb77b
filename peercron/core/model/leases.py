"""Leases: a client session, a lock grant, a delivery or a key can have a lease, and then expires unless it is renewed.

The leader measures the time, so renewals do not enter the log.
"""

from __future__ import annotations

from enum import StrEnum

from peercron.first_use import dataclass


class LeaseKind(StrEnum):
    """The kind of object that ends with the lease."""

    CLIENT = "client"  # A client session.
    LOCK = "lock"  # A grant of a lock.
    DELIVERY = "delivery"  # A delivery of queue items to a client.
    KEY = "key"  # A key of the shared state.


@dataclass(frozen=True, slots=True)
class Lease:
    """A lease. Its id is the index of the command that created the lease.

    The expiry time is not stored. The leader measures `ttl_ms` on its monotonic clock from the last renewal. A new
    leader restarts this timer when it is elected, so that no lease ends early.
    """

    kind: LeaseKind
    ttl_ms: int
    #: Namespace and name of the lock, the queue or the key. For a client session, they are the namespace and the label
    #: of `OpenClient`.
    namespace: str
    name: str
    #: Id of a client session. When that session ends, this lease ends too. 0: no session.
    client: int = 0
