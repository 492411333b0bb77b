"""Fills and empties one queue on real nodes, and checks that every item was delivered in order."""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from tests.e2e.http_client import HttpClient, HttpResponse
from tests.e2e.processes import Cluster, Node

QUEUE = "/v1/queues/default/work"
#: Visibility timeout. If the response to a receive is lost, its items return to the queue within this time.
VISIBILITY = "3s"
ITEMS_MAX = 10
#: After this time without a response a client switches to the next node.
REQUEST_TIMEOUT_S = 6.0
RETRY_DELAY_S = 0.05


@dataclass(slots=True)
class Deliveries:
    """The items that the consumers received, and the results of the acks. (group, n) is item number n of a group."""

    #: (token of the delivery, group, n) for each received item.
    receipts: list[tuple[int, str, int]] = field(default_factory=list)
    #: (group, n) -> number of acks that succeeded.
    acked: Counter[tuple[str, int]] = field(default_factory=Counter)
    #: Items that may have been acknowledged: an ack had no clear answer, and when it was repeated, it was refused.
    unknown: set[tuple[str, int]] = field(default_factory=set)
    refused: int = 0

    def violations(self, groups: Sequence[str], each: int) -> list[str]:
        """Return sentences that name the items that were lost, done twice, delivered out of order, or never put."""
        expected = set(itertools.product(groups, range(each)))
        done = set(self.acked)
        problems = [f"{item} was acknowledged {n} times" for item, n in self.acked.items() if n != 1]
        problems += [f"{item} was never acknowledged" for item in sorted(expected - done - self.unknown)]
        problems += [f"{item} was never put" for item in sorted((done | self.unknown) - expected)]
        return problems + [problem for group in groups for problem in self._out_of_order(group)]

    def _out_of_order(self, group: str) -> Iterator[str]:
        """Yield a sentence for each item of a group that was delivered out of order or done twice.

        The order of the deliveries follows from their tokens, which grow.
        """
        delivered = [n for _, of, n in sorted(self.receipts) if of == group]
        for before, after in itertools.pairwise(delivered):
            if after < before or after > before + 1:
                yield f"{group}: {after} was delivered after {before}"
        repeated = [n for n, times in Counter(delivered).items() if times > 1 and self.acked[group, n] > 1]
        yield from (f"{group}: {n} was done twice" for n in repeated)


class Client(threading.Thread):
    """A thread that sends requests to one node, and to the next node if the first one is busy or does not respond."""

    def __init__(self, nodes: Sequence[Node], node_index: int) -> None:
        super().__init__(daemon=True)
        self._nodes, self._node_index = nodes, node_index
        self._connection: HttpClient | None = None

    def run(self) -> None:
        try:
            self.work()
        finally:
            if self._connection is not None:
                self._connection.close()

    def work(self) -> None:
        raise NotImplementedError

    def request(self, path: str, body: dict[str, Any]) -> HttpResponse:
        self._connection = self._connection or self._nodes[self._node_index % len(self._nodes)].http_client(
            REQUEST_TIMEOUT_S
        )
        response = self._connection.request("POST", path, body)
        if response.status in (0, 429, 503, 504):
            self._connection.close()
            self._connection, self._node_index = None, self._node_index + 1
            time.sleep(RETRY_DELAY_S)
        return response


class Producer(Client):
    """Puts numbered items into the queue, in ascending order for each group.

    Repeats a failed request until it succeeds. The item's key makes the repetition idempotent.
    """

    def __init__(self, nodes: Sequence[Node], node_index: int, groups: Sequence[str], each: int) -> None:
        super().__init__(nodes, node_index)
        self._groups, self._each = groups, each

    def work(self) -> None:
        for n in range(self._each):
            for group in self._groups:
                item = {"payload": {"group": group, "n": n}, "group": group, "key": f"{group}-{n}"}
                while not self.request(f"{QUEUE}/items", item).ok:
                    pass


class Consumer(Client):
    """Receives and acks items until it is stopped."""

    def __init__(
        self, nodes: Sequence[Node], node_index: int, deliveries: Deliveries, stopped: threading.Event
    ) -> None:
        super().__init__(nodes, node_index)
        self._deliveries, self._stopped = deliveries, stopped

    def work(self) -> None:
        while not self._stopped.is_set():
            response = self.request(f"{QUEUE}:receive", {"max": ITEMS_MAX, "wait": "1s", "visibility": VISIBILITY})
            if response.ok and response.body["token"] is not None:
                token = int(response.body["token"])
                items = [(str(i["payload"]["group"]), int(i["payload"]["n"])) for i in response.body["items"]]
                self._deliveries.receipts += [(token, *item) for item in items]
                self._ack(token, items)

    def _ack(self, token: int, items: list[tuple[str, int]]) -> None:
        """Repeat the ack until it succeeds or is refused."""
        may_have_succeeded = False
        while True:
            response = self.request(f"{QUEUE}:ack", {"token": token})
            if response.ok:
                self._deliveries.acked.update(items)
                return
            if response.status == 409:
                self._deliveries.refused += 1
                if may_have_succeeded:
                    self._deliveries.unknown.update(items)
                return
            may_have_succeeded = may_have_succeeded or response.status in (0, 504)


def fill(cluster: Cluster, groups: Sequence[str], each: int, producers: int = 8) -> None:
    """Put `each` items into every group."""
    cluster.request("PUT", QUEUE, {"visibility": VISIBILITY, "max_attempts": 0})
    shares: dict[int, list[str]] = defaultdict(list)
    for node_index, group in enumerate(groups):
        shares[node_index % producers].append(group)
    threads = [Producer(cluster.nodes, node_index, share, each) for node_index, share in shares.items()]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def counts(cluster: Cluster) -> dict[str, Any]:
    """Return the queue, with its number of items in each state."""
    queue: dict[str, Any] = cluster.request("GET", QUEUE)
    return queue
