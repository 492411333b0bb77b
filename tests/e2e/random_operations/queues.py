"""Random operations on queues: put, receive, ack, nack, extend the visibility timeout, and let it expire."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, replace

from tests.e2e.http_client import HttpResponse
from tests.e2e.recorded_clients import Client, Outcome, Reply, seconds_left

LOG = "queue"
#: Number of queues in use at a time.
QUEUES = 2
VISIBILITY_S = 0.6, 1.2
WAIT_S = 0.2
#: Longest time that a client works on an item before its next operation.
WORK_MAX_S = 0.03
#: Number of old deliveries that a client keeps, to use their tokens again.
OLD_KEPT = 20


@dataclass(frozen=True, slots=True)
class Delivery:
    """An item that a client received. To ack, nack or extend it, a request needs `token`."""

    key: str
    token: int
    value: str


class Queues:
    """Operations of one client on queues. Every value is put only once."""

    def __init__(self, client: Client) -> None:
        self._client = client
        #: Queues that this client has configured without a limit of deliveries, so that no item becomes a dead letter.
        self._created: set[str] = set()
        self._old: deque[Delivery] = deque(maxlen=OLD_KEPT)

    def act(self) -> None:
        client = self._client
        key = f"q{client.history.generation}-{client.random.randrange(QUEUES)}"
        if not self._create(key):
            return
        chosen = client.random.random()
        if chosen < 0.45:
            self._put(key)
        elif chosen < 0.5 and self._old:
            self._settle(client.random.choice(self._old))
        else:
            self._receive(key)

    def _create(self, key: str) -> bool:
        if key not in self._created:
            reply = self._client.request(
                "PUT", path(key), {"max_attempts": 0}, parse=lambda response: {True: 1}[response.ok]
            )
            if reply.outcome is Outcome.ANSWERED:
                self._created.add(key)
        return key in self._created

    def _put(self, key: str) -> None:
        """Put an item. Its key makes a retry idempotent."""
        value = self._client.unique()
        item = {"payload": value, "key": value}
        reply = self._client.request_with_retries(
            "POST", f"{path(key)}/items", item, parse=lambda response: response.body["id"]
        )
        self._client.record(LOG, key, "put", value, reply)

    def _receive(self, key: str) -> None:
        client = self._client
        visibility_s, wait_s = client.random.choice(VISIBILITY_S), client.random.choice([0, WAIT_S])
        body = {"visibility": visibility_s, "wait": wait_s}
        reply = client.request("POST", f"{path(key)}:receive", body, parse=received)
        if reply.outcome is Outcome.NOT_EXECUTED:
            return
        name = client.unique()
        client.record(LOG, key, "receive", name, reply)
        self._record_possible_receives(key, reply, visibility_s)
        if reply.outcome is Outcome.UNKNOWN:
            # The request may have taken an item. The lease may end at any time, because a node that cannot deliver
            # the response returns the item to the queue.
            client.history.add_possible_lease(LOG, key, name, reply.call)
        elif reply.result is not None:
            delivery = Delivery(key, *reply.result)
            client.history.add_lease(LOG, key, delivery.token, reply.call + visibility_s)
            self._work_on(delivery)

    def _record_possible_receives(self, key: str, reply: Reply, visibility_s: float) -> None:
        """Record the items that a slow receive may have got and lost again.

        A node that was cut off may receive an item whose visibility timeout ends before the node can respond. Then the
        node receives another item. This can happen once per visibility timeout.
        """
        client = self._client
        for i in range(int((reply.end - reply.call) / visibility_s)):
            name = client.unique()
            client.record(LOG, key, "receive", name, replace(reply, outcome=Outcome.UNKNOWN))
            client.history.add_possible_lease(LOG, key, name, reply.call + (i + 1) * visibility_s)

    def _work_on(self, delivery: Delivery) -> None:
        client = self._client
        client.pause(WORK_MAX_S)
        while client.chance(0.1) and self._use_token(delivery, "extend"):
            client.pause(WORK_MAX_S)
        if not client.chance(0.08):  # else the item returns to the queue when its visibility timeout ends
            self._settle(delivery)
        self._old.append(delivery)

    def _settle(self, delivery: Delivery) -> None:
        self._use_token(delivery, self._client.random.choice(["ack", "ack", "ack", "nack"]))

    def _use_token(self, delivery: Delivery, operation: str) -> bool:
        key, token = delivery.key, delivery.token
        reply = self._client.request("POST", f"{path(key)}:{operation}", {"token": token}, parse=seconds_left)
        self._client.record(LOG, key, operation, (token, delivery.value), reply, reply.result is not False)
        if operation == "extend" and reply.result:
            self._client.history.add_lease(LOG, key, token, reply.call + reply.result)
        return bool(reply.result)


def path(key: str) -> str:
    return f"/v1/queues/chaos/{key}"


def received(response: HttpResponse) -> tuple[int, str] | None:
    """Return (token, value), or None if the queue was empty."""
    token, items = response.body["token"], response.body["items"]
    return None if token is None else (token, items[0]["payload"])
