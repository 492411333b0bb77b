"""Blocking requests to the cluster of this program, without aiohttp and without an event loop."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any, Final, NamedTuple
from weakref import WeakSet

from peercron.client import application, pins
from peercron.client.application import POLL_S, START_S, Location, credential_in
from peercron.client.blocking_connection import Answer, Connection
from peercron.client.host_socket import HostSocket
from peercron.client.idempotency import RepeatRule
from peercron.client.imported_jobs import note_jobs
from peercron.client.kept_links import OWN_LINKS
from peercron.client.launcher.node_enabled import VARIABLE, is_test_run
from peercron.client.launcher.node_for_calls import start_if_down
from peercron.client.request_encoding import Request
from peercron.clock import SystemClock
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.errors import ConfigError, Problem, Refused, Unreachable
from peercron.formats.api import routes
from peercron.formats.api.caller_headers import OWN_HEADER

TIMEOUT_S: Final = 5.0
#: The application of each `Node` that has attached. A test may start one before the application makes its own.
STARTED: Final[WeakSet[application.Application]] = WeakSet()
#: The requests for calls have paths with these beginnings.
_OF_CALLS: Final = (routes.PUT_ITEM.prefix, routes.GET_JOB.prefix)
#: A caller with a token stays on HTTP, where it gets only what the token allows.
_TOKENS: Final = ("PEERCRON_TOKEN", "PEERCRON_TOKEN_FILE")
_IN_TEST: Final = (
    "this process runs tests, and its calls must not reach a server that happens to run: record and run them with "
    "`with peercron.testing.InlineCalls():`, or name a cluster in PEERCRON_ADDR"
)


class _Last(NamedTuple):
    """The last connection with a socket, and what has led to it."""

    choice: object
    socket: HostSocket
    connection: Connection


_last: _Last | None = None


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
    `Connection.request` describes the other arguments and the errors. A request for a call raises ConfigError in a
    test that has not chosen its cluster.
    """

    def send(connection: Connection) -> Answer:
        return connection.request(method, path, body, params=params, headers=headers, answer_s=wait_s, again=again)

    return _send_when_started(send, path, timeout_s)


def request_under(rule: RepeatRule, sent: Request) -> Any:
    """Like `request`, for a caller that calls again with the same rule while `rule.may_send` is true.

    It first starts the node of the application if that is down.
    """
    return _send_when_started(
        lambda connection: connection.request_under(rule, sent), sent.path, TIMEOUT_S, starts_node=True
    )


def ask_own_namespace() -> str:
    """Ask which namespace a name without one means in this program's calls. Raises the errors of `request`."""
    namespace = DEFAULT_NAMESPACE

    def send(connection: Connection) -> Answer:
        nonlocal namespace
        answer = connection.request(*routes.LIST_JOBS, params={"limit": 1})
        namespace = answer.headers.get(OWN_HEADER.lower(), DEFAULT_NAMESPACE)
        return answer

    with suppress(Refused):  # a token that can read no namespace means `default`
        _send_when_started(send, routes.GET_JOB.prefix, TIMEOUT_S, starts_node=True)
    return namespace


def _send_when_started(
    send: Callable[[Connection], Answer], path: str, timeout_s: float, *, starts_node: bool = False
) -> Any:
    note_jobs()  # also a scheduler of APScheduler has jobs, and a program that has unpickled a `Call`
    given, clock = application.given_location(), SystemClock()
    if not given and path.startswith(_OF_CALLS) and not _is_chosen() and is_test_run():
        raise ConfigError([Problem("enqueue", _IN_TEST)])
    if (kept := None if given else _kept_connection(timeout_s)) is None and starts_node:
        start_if_down()
    began_s = ready_s = clock.monotonic()
    while True:
        location = given or (Location(tuple(kept.addresses)) if kept else application.locate())
        if location.is_starting and clock.monotonic() < began_s + START_S:
            ready_s = clock.monotonic()
        else:
            try:
                answer = send(kept or connect(location, timeout_s))
            except Unreachable:  # the request had no effect, and the node may be restarting
                if not location.addresses or clock.monotonic() >= ready_s + timeout_s:
                    raise
            else:
                return answer.json if answer.body else None
        kept = None
        Event().wait(POLL_S)


def _kept_connection(timeout_s: float) -> Connection | None:
    """Return the last connection if its node still serves this program on its socket. This opens no file."""
    if (last := _last) is None or (last.choice, last.connection.timeout_s) != (_choice(), timeout_s):
        return None
    return last.connection if last.socket.has_same_record() and last.socket.is_connected() else None


def _choice() -> tuple[object, ...]:
    return application.choice(), *map(os.environ.get, (*_TOKENS, "PEERCRON_CACERT"))


def _is_chosen() -> bool:
    """Return whether the program has asked for its cluster: it has a node, or is only a client of named peers."""
    if os.environ.get(VARIABLE) == "1":
        return True
    if not (arguments := application.arguments_of_own_node()) or (own := application.find_application()) is None:
        return False
    has_peers = bool(arguments["peers"] or os.environ.get("PEERCRON_PEERS"))
    has_node = any(each.is_attached and each.folder == own.folder for each in (own, *STARTED))
    return has_node or own.start_node is not None or (has_peers and not own.may_start_for_calls)


def connect(location: Location, timeout_s: float) -> Connection:
    """Return a connection to this location. Raises Unreachable if it has no address."""
    if not location.addresses:
        raise Unreachable(location.problem)
    token = pins.or_pin(application.token_of_environment() or location.credential, location.pin)
    urls = [pins.found_url(url, pins.pin_in(token)) for url in location.addresses]
    # Another host may have died without closing its connections. A write would then have an unknown outcome.
    links = OWN_LINKS if urls[0].startswith("http://127.0.0.1:") and len(urls) == 1 else None
    ca_file = os.environ.get("PEERCRON_CACERT") or location.ca_file or None
    connection = Connection(urls, timeout_s, token, ca_file, links=links)
    if location.socket_folder is not None and not any(map(os.environ.get, _TOKENS)):
        _keep(connection, location.socket_folder, location.pin)
    return connection


def _keep(connection: Connection, folder: Path, pin: str) -> None:
    """Give the connection the socket in this folder, and keep both for later requests."""
    global _last  # noqa: PLW0603 - `enqueue` gets no handle of the node
    last = _last
    is_known = last is not None and last.socket.folder == folder and last.socket.has_same_record()
    connection.host_socket = socket = last.socket if last and is_known else HostSocket(folder)
    # A root credential expires, and only a request over HTTP needs one.
    _last = _Last(_choice(), socket, replace(connection, token=lambda: pins.or_pin(credential_in(folder), pin)))
