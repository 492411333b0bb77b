"""Random operations on the shared state: registers (get, put, compare-and-swap, delete) and counters."""

from __future__ import annotations

from tests.e2e.http_client import HttpResponse
from tests.e2e.recorded_clients import Client

LOG = "register"
REGISTERS, COUNTERS = [f"k{i}" for i in range(5)], [f"n{i}" for i in range(2)]


class Registers:
    """Operations of one client on a few keys. Every value is written only once."""

    def __init__(self, client: Client) -> None:
        self._client = client
        #: Key -> the last revision that this client saw.
        self._revisions: dict[str, int] = {}

    def act(self) -> None:
        client = self._client
        key = client.random.choice(REGISTERS)
        kind = client.random.choices(("get", "put", "cas", "delete"), (45, 20, 27, 8))[0]
        value, expected = client.unique(), self._revisions.get(key, 0)
        path = f"/v1/state/chaos/{key}"
        if kind == "get":
            reply = client.request("GET", path, parse=value_and_revision)
            client.record(LOG, key, kind, None, reply)
            self._revisions[key] = reply.result[1] if reply.result else 0
        elif kind == "put":
            reply = client.request("PUT", path, value.encode(), parse=written)
            client.record(LOG, key, kind, value, reply)
            self._revisions[key] = reply.result or expected
        elif kind == "cas":
            reply = client.request("PUT", path, value.encode(), condition(expected), parse=written)
            client.record(LOG, key, kind, (expected, value), reply)
            self._revisions[key] = reply.result or expected
        else:
            chosen = expected if expected and client.chance(0.5) else None
            reply = client.request("DELETE", path, None, condition(chosen) if chosen else {}, parse=deleted)
            client.record(LOG, key, kind, chosen, reply)


class Counters:
    """Reads and increments counters. If a request for an increment is repeated, its Idempotency-Key prevents a second
    increment.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

    def act(self) -> None:
        client = self._client
        key = client.random.choice(COUNTERS)
        path = f"/v1/state/chaos/{key}"
        if client.chance(0.4):
            client.record(LOG, key, "get", None, client.request("GET", path, parse=number_and_revision))
        else:
            amount = client.random.choice([-2, 1, 5])
            headers = {"Idempotency-Key": client.unique()}
            reply = client.request_with_retries("POST", f"{path}:incr", {"by": amount}, headers, parse=incremented)
            client.record(LOG, key, "incr", amount, reply)


def condition(revision: int) -> dict[str, str]:
    """Return the header that allows a write only over this revision; 0: only if the key does not exist."""
    return {"If-Match": f'"{revision}"'} if revision else {"If-None-Match": "*"}


def written(response: HttpResponse) -> int | bool:
    """Return the revision of the write, or False if its condition was not met. Raises KeyError on any other status."""
    if response.ok and response.etag:
        return response.etag
    return {412: False}[response.status]


def deleted(response: HttpResponse) -> bool:
    return response.ok or {412: False, 404: False}[response.status]


def value_and_revision(response: HttpResponse) -> tuple[str, int] | None:
    if response.ok and response.etag:
        return response.body.decode(), response.etag
    return {404: None}[response.status]


def number_and_revision(response: HttpResponse) -> tuple[int, int] | None:
    if response.ok and response.etag:
        return int(response.body), response.etag
    return {404: None}[response.status]


def incremented(response: HttpResponse) -> tuple[int, int]:
    return {True: (response.body["value"], response.body["revision"])}[response.ok]
