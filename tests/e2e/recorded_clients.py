"""Clients that send requests to the nodes and record each with its times and its result, for linearizability checks."""

from __future__ import annotations

import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any

from tests.e2e.http_client import HttpClient, HttpResponse
from tests.e2e.processes import Node
from tests.e2e.websocket_client import FrameClient
from tests.linearizable import Operation, expirations

#: After this time a client stops waiting for a response. The outcome of the request is then unknown.
REQUEST_TIMEOUT_S = 2.0
#: Longest pause after a request without a usable response.
RETRY_DELAY_MAX_S = 0.05
#: A request that may be repeated is sent at most this many times, each time to another node.
TRIES = 3
#: All clients switch to new locks and queues at this interval, because the check of a long history is slow.
GENERATION_S = 8.0
_NOT_EXECUTED = frozenset({429, 503})


class Outcome(Enum):
    """The outcome of a request as its client knows it."""

    ANSWERED = "answered"
    NOT_EXECUTED = "certainly not executed"
    UNKNOWN = "unknown"


class OutcomeUnknown(Exception):
    """A node answered with an error, but the request may have had an effect."""


@dataclass(frozen=True, slots=True)
class Reply:
    """The outcome and result of a request that was sent at `call` and answered at `end` (CLOCK_MONOTONIC, seconds)."""

    outcome: Outcome
    call: float
    end: float
    result: Any = None


@dataclass(slots=True)
class History:
    """The operations of all clients. Their times are comparable, because all hosts share one CLOCK_MONOTONIC."""

    begun: float = field(default_factory=time.monotonic)
    #: Log -> its operations. Each log has the name of the model that its operations must fit.
    logs: dict[str, list[Operation]] = field(
        default_factory=lambda: {name: [] for name in ("register", "lock", "semaphore", "queue")}
    )
    outcomes: Counter[Outcome] = field(default_factory=Counter)
    #: (log, key, holder) -> (earliest end of the lease, lock delay). The lock delay is the time for which a lock stays
    #: taken after its lease has expired. None: there is no such delay.
    leases: dict[tuple[str, str, Hashable], tuple[float, float | None]] = field(default_factory=dict)
    #: (log, operation that ends the lease) for leases that may have been granted although no client got the response.
    possible_ends: list[tuple[str, Operation]] = field(default_factory=list)
    #: Descriptions of responses that no correct node sends.
    unexpected_responses: list[str] = field(default_factory=list)

    @property
    def size(self) -> int:
        return sum(map(len, self.logs.values()))

    @property
    def generation(self) -> int:
        return int((time.monotonic() - self.begun) / GENERATION_S)

    def add_lease(self, log: str, key: str, holder: Hashable, until: float, delay: float | None = None) -> None:
        """Record a lease that a node has confirmed. The lease does not end before `until`."""
        lease = log, key, holder
        self.leases[lease] = max(until, self.leases.get(lease, (0.0, None))[0]), delay

    def add_possible_lease(
        self, log: str, key: str, holder: Hashable, until: float, delay: float | None = None
    ) -> None:
        """Record a lease that may have been granted without a response. The lease does not end before `until`."""
        self.possible_ends += [(log, end) for end in expirations(key, holder, until, delay)]

    def operations(self, log: str) -> list[Operation]:
        """Return the operations in a log, with a possible expiration for each lease."""
        ends = [expirations(key, holder, *lease) for (of, key, holder), lease in self.leases.items() if of == log]
        return [
            *self.logs[log],
            *(end for each in ends for end in each),
            *(end for of, end in self.possible_ends if of == log),
        ]


class Client(threading.Thread):
    """A thread that sends one request after another to its own node, until it is stopped. Retries go to other nodes."""

    def __init__(
        self, nodes: Sequence[Node], home: int, name: str, history: History, stopped: threading.Event, pace_s: float
    ) -> None:
        super().__init__(name=name, daemon=True)
        self._nodes, self._home, self._pace_s = nodes, home, pace_s
        self._connections: dict[int, HttpClient] = {}
        self.history = history
        self.random = random.Random(name)
        #: About half of the clients send their writes over a WebSocket.
        self._kind = self.random.choice([HttpClient, FrameClient])
        self._stopped = stopped
        #: The client calls a random one of these functions again and again.
        self.actions: list[Callable[[], None]] = []
        self._count = 0

    @property
    def stopped(self) -> bool:
        return self._stopped.is_set()

    def run(self) -> None:
        try:
            while not self.stopped:
                self.random.choice(self.actions)()
                self.pause(self._pace_s)
        finally:
            for connection in self._connections.values():
                connection.close()

    def pause(self, seconds_max: float) -> None:
        self._stopped.wait(self.random.uniform(0, seconds_max))

    def chance(self, part: float) -> bool:
        return self.random.random() < part

    def unique(self) -> str:
        """Return a name that no other call returns."""
        self._count += 1
        return f"{self.name}:{self._count}"

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        headers: dict[str, str] | None = None,
        *,
        parse: Callable[[HttpResponse], Any],
        node_offset: int = 0,
    ) -> Reply:
        """Send one request. `parse` turns the response into a result. `node_offset` 0 is the client's own node."""
        index = (self._home + node_offset) % len(self._nodes)
        if index not in self._connections:
            node = self._nodes[index]
            self._connections[index] = self._kind(node.host, node.http_port, REQUEST_TIMEOUT_S, node.namespace)
        call = time.monotonic()
        response = self._connections[index].request(method, path, body, headers)
        reply = Reply(outcome_of(response), call, time.monotonic())
        if reply.outcome is Outcome.ANSWERED:
            try:
                reply = replace(reply, result=parse(response))
            except OutcomeUnknown:
                reply = replace(reply, outcome=Outcome.UNKNOWN)
            except (LookupError, TypeError, ValueError):
                self.history.unexpected_responses.append(f"{method} {path} at {self.name}: {response}")
                reply = replace(reply, outcome=Outcome.UNKNOWN)
        self.history.outcomes[reply.outcome] += 1
        if reply.outcome is not Outcome.ANSWERED:
            self.pause(RETRY_DELAY_MAX_S)
        return reply

    def request_with_retries(self, *arguments: Any, **options: Any) -> Reply:
        """Send an idempotent request until it is answered, but at most TRIES times.

        Returns the last reply, but its `call` is the time of the first try. Without an answer, the outcome is UNKNOWN
        if a node may have executed any of the tries.
        """
        replies: list[Reply] = []
        while len(replies) < TRIES and not self.stopped:
            replies.append(self.request(*arguments, **options, node_offset=len(replies)))
            if replies[-1].outcome is Outcome.ANSWERED:
                return replace(replies[-1], call=replies[0].call)
        if not replies:
            now = time.monotonic()
            return Reply(Outcome.NOT_EXECUTED, now, now)
        unknown = any(reply.outcome is Outcome.UNKNOWN for reply in replies)
        return replace(replies[-1], call=replies[0].call, outcome=Outcome.UNKNOWN if unknown else Outcome.NOT_EXECUTED)

    def record(self, log: str, key: Hashable, kind: str, argument: Any, reply: Reply, result: Any = None) -> None:
        """Add the operation to a log unless it was certainly not executed. `result` replaces the reply's result."""
        if reply.outcome is Outcome.ANSWERED:
            shown = reply.result if result is None else result
            self.history.logs[log].append(Operation(self.name, key, reply.call, reply.end, kind, argument, shown))
        elif reply.outcome is Outcome.UNKNOWN:
            self.history.logs[log].append(Operation(self.name, key, reply.call, None, kind, argument))


def outcome_of(response: HttpResponse) -> Outcome:
    if response.status == 0:
        return Outcome.UNKNOWN if response.sent else Outcome.NOT_EXECUTED
    # The node's session ended while the client waited for a lock. The lock may have been granted and lost again.
    if response.code == "stale_session":
        return Outcome.UNKNOWN
    if response.status in _NOT_EXECUTED:
        return Outcome.NOT_EXECUTED
    return Outcome.UNKNOWN if response.status == 504 else Outcome.ANSWERED


def seconds_left(response: HttpResponse) -> float | bool:
    """Return the seconds until the lease ends, False if it has already ended, or True if the response gives no time."""
    if response.ok:
        return float(response.body["expires_in"]) if "expires_in" in response.body else True
    return {"stale_token": False}[response.code]
