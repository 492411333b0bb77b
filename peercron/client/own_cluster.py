"""Blocking requests to the cluster of this program, without aiohttp and without an event loop."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from threading import Event
from typing import Any, Final

from peercron.client import application, pins
from peercron.client.application import POLL_S, START_S, Location
from peercron.client.blocking_connection import Answer, Connection
from peercron.client.idempotency import RepeatRule
from peercron.client.request_encoding import Request
from peercron.clock import SystemClock
from peercron.errors import Unreachable

TIMEOUT_S: Final = 5.0


def request(
    method: str,
    path: str,
    body: object = None,
    *,
    params: Mapping[str, object] | None = None,
    headers: Mapping[str, str] | None = None,
    wait_s: float = 0.0,
    timeout_s: float = TIMEOUT_S,
    again: bool = False,
) -> Any:
    """Send a request to the cluster that `Client()` would use. Returns the JSON of the answer, or None if it is empty.

    Waits for a node that is starting. `wait_s` is added to the timeout, for a request that blocks at the node.
    `Connection.request` describes the other arguments and the errors.
    """

    def send(connection: Connection) -> Answer:
        return connection.request(method, path, body, params=params, headers=headers, answer_s=wait_s, again=again)

    return _send_when_started(send, timeout_s)


def request_under(rule: RepeatRule, sent: Request) -> Any:
    """Like `request`, for a caller that calls again with the same rule while `rule.may_send` is true."""
    return _send_when_started(lambda connection: connection.request_under(rule, sent), TIMEOUT_S)


def _send_when_started(send: Callable[[Connection], Answer], timeout_s: float) -> Any:
    given, clock = application.addresses_of_environment(), SystemClock()
    began_s = ready_s = clock.monotonic()
    while True:
        location = _given_location(given) if given else application.locate()
        if location.is_starting and clock.monotonic() < began_s + START_S:
            ready_s = clock.monotonic()
        else:
            try:
                answer = send(connect(location, timeout_s))
            except Unreachable:  # the request had no effect, and the node may be restarting
                if not location.addresses or clock.monotonic() >= ready_s + timeout_s:
                    raise
            else:
                return answer.json if answer.body else None
        Event().wait(POLL_S)


def _given_location(addresses: str) -> Location:
    pin = pins.pin_in(application.token_of_environment())
    return Location(tuple(pins.given_url(address.strip(), pin) for address in addresses.split(",")))


def connect(location: Location, timeout_s: float) -> Connection:
    """Return a connection to this location. Raises Unreachable if it has no address."""
    if not location.addresses:
        raise Unreachable(location.problem)
    token = pins.or_pin(application.token_of_environment() or location.credential, location.pin)
    urls = [pins.found_url(url, pins.pin_in(token)) for url in location.addresses]
    return Connection(urls, timeout_s, token, os.environ.get("PEERCRON_CACERT") or location.ca_file or None)
