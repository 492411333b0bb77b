"""The options of a lock, and the request that they make."""

from __future__ import annotations

import math
from typing import NamedTuple

from peercron.client.leases import OnLost
from peercron.client.request_encoding import format_duration
from peercron.formats.api import locks as api
from peercron.units import Duration


class LockOptions(NamedTuple):
    """The options with which a client acquires a lock."""

    name: str
    ttl: Duration | None = None
    wait: Duration | None = None
    kind: str | None = None
    permits: int = 1
    shared: bool = False
    #: Run id and fencing token of the job attempt that holds the lock, if any. The lock ends with that attempt.
    run: str = ""
    attempt: int = 0
    on_lost: OnLost | None = None

    @property
    def needs_session(self) -> bool:
        """Whether the end of the client's session releases the lock."""
        return self.ttl is None and not self.run

    @property
    def holders_max(self) -> float:
        """How many may hold the lock at once in this way."""
        return math.inf if self.shared else max(1, self.permits)

    def contender(self, owner: str) -> str:
        """Return the owner as the cluster's search for deadlocks sees it: all threads and tasks of a run are one."""
        return f"run {self.run}" if self.run else owner

    def body(self, owner: str, request: str, wait_s: float, client: int) -> api.AcquireBody:
        """Return the body of an acquire request. `client` is the id of the session that holds the lock, or 0."""
        return api.AcquireBody(
            owner=owner,
            ttl=None if self.ttl is None else format_duration(self.ttl),
            wait=format_duration(wait_s),
            kind=self.kind,
            permits=self.permits,
            shared=self.shared,
            request=request,
            client=client,
            run=self.run or None,
            attempt=self.attempt if self.run else 0,
        )
