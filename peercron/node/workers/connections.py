"""The connection to a worker as the voter needs it, and what the voter knows about the worker at its other end."""

from __future__ import annotations

import asyncio
from dataclasses import field
from typing import Protocol

from peercron.first_use import dataclass
from peercron.formats.wire.worker_messages import Answer, Assigned, Expired, FromVoter, Rejected, WorkerCheck, pack


class WorkerConnection(Protocol):
    """Carries whole messages, in order. A WebSocket implements this, and so does the simulator's network."""

    async def receive(self) -> bytes | None:
        """Return the worker's next message, or None when either side has closed the connection."""

    def send(self, message: bytes) -> None:
        """Send a message without waiting. If too much is unsent, or the connection is closed, it is lost with it."""

    async def wait_received(self) -> None:
        """Wait until the worker has received all messages so far, or until the connection is closed."""

    def close(self) -> None:
        """Close the connection after the messages so far, without waiting."""


@dataclass(frozen=True, slots=True)
class Origin:
    """The facts about the request that has opened a connection."""

    #: The bearer token. Empty: the request had none.
    token: str = field(default="", repr=False)
    #: True: the connection has TLS, or comes from this host.
    is_private: bool = True
    #: The IP address of the worker, for the log.
    address: str = ""


@dataclass(slots=True, eq=False)
class ServedWorker:
    """A worker whose session this voter serves on one connection."""

    id: str
    session: int
    connection: WorkerConnection
    lease_ms: int
    #: When the last message arrived, in monotonic seconds.
    heard_s: float
    #: As in `Origin`.
    is_private: bool = False
    #: (run id, token) of the assigned attempts whose specs the worker has.
    has_specs: set[tuple[str, int]] = field(default_factory=set)
    #: The last list that the worker got. None: it got none yet.
    assigned: Assigned | None = None
    #: The addresses in the last `Welcome`. None: there was none yet.
    voters: tuple[str, ...] | None = None
    #: Answers that wait until the worker has the assignments that they have changed.
    answers: list[Answer] = field(default_factory=list)
    #: Number of reports that have arrived and whose answer was not sent yet.
    unanswered: int = 0
    #: The last list of health checks that the worker got, and the facts by which they were chosen. None: it got none.
    checks: tuple[WorkerCheck, ...] | None = None
    checks_basis: tuple[int, ...] = ()
    #: Held while the worker is asked for output.
    reading: asyncio.Lock = field(default_factory=asyncio.Lock)
    #: When the last `HostReport` was handled, in monotonic seconds.
    host_reported_s: float = float("-inf")
    is_closed: bool = False

    def send(self, message: FromVoter) -> None:
        if not self.is_closed:
            self.connection.send(pack(message))

    def close(self, last: Rejected | Expired | None = None) -> None:
        """Close the connection after an optional last message. That ends no session."""
        if last is not None:
            self.send(last)
        if not self.is_closed:
            self.is_closed = True
            self.connection.close()
