"""The asyncio connection to a cluster: sends each request to one node, and to the next one if that node fails."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from http import HTTPStatus
from typing import Any, Final, NamedTuple, TypeVar

import aiohttp
from yarl import URL

from peercron.client import pins
from peercron.client.application import KEPT_S, POLL_S, START_S, Location
from peercron.client.blocking_connection import Answer, is_base_url
from peercron.client.errors import (
    CUT_OFF,
    NODE_HEADER,
    NOT_HTTP,
    SAFE,
    STREAM_SILENCE_S,
    error_of,
    foreign_response_error,
    more_informative,
    no_response_error,
    reason_of,
)
from peercron.client.frame_connections import FrameConnections
from peercron.client.idempotency import LIVE, STATUS, Progress, RepeatRule
from peercron.client.request_encoding import Request, authorization, encode_body, implied_header, path_header
from peercron.client.retry_loop import PAUSE_S, WITHOUT_EFFECT, RetryLoop
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.errors import Busy, ConfigError, NoLeader, OutcomeUnknown, PeercronError, Problem, Unreachable
from peercron.formats.api.caller_headers import OWN_HEADER
from peercron.formats.api.frames import PATH as FRAMES_PATH
from peercron.system.net.tls.pinned_authority import fetch_async
from peercron.system.net.tls.verification import verifying_context
from peercron.system.redaction.credentials import shown_address, without_passwords
from peercron.system.service_steps import advised

#: Timeout for connecting to a node.
CONNECT_S: Final = 2.0
#: Once this many separate HTTP requests are under way, further writes wait for the frame connection (a shared
#: WebSocket). Otherwise a burst of writes would open so many HTTP connections that the writes could time out.
SEPARATE_REQUESTS_MAX: Final = 32
#: Time between two pings on a frame connection. If no answer comes in half of this time, the connection is closed.
HEARTBEAT_S: Final = 10.0

Item = TypeVar("Item")
#: Maximum length of a line of a stream. A line can hold a value of the shared state, in base64 or with all
#: characters escaped.
LINE_BYTES_MAX: Final = 4 * 1024 * 1024


class Finder(NamedTuple):
    """Finds the cluster of an application, whose addresses may change."""

    locate: Callable[[], Location]
    #: True: without a token, the connection sends the application's root credential.
    may_be_root: bool


class AsyncConnection:
    """Sends requests to the nodes of a cluster until one of them answers.

    A write carries an idempotency key. `RepeatRule` decides whether it is sent again if it gets no answer.

    Args:
        addresses: base URLs of the nodes. The node that answered last is asked first.
        token: access token. Empty: none.
        ca_file: certificate authority (PEM) for https addresses. Default: the one with the token's pin, if it has one.
        timeout_s: time limit for a request with all its attempts.
        finder: if given, its addresses replace `addresses` before each request.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        token: str = "",
        ca_file: str | None = None,
        timeout_s: float = 5.0,
        finder: Finder | None = None,
    ) -> None:
        self._locate = finder.locate if finder is not None else None
        self._is_root = finder is not None and finder.may_be_root and not token
        #: The result of the last search is valid until this time of the event loop.
        self._located_until_s = 0.0
        self._pin = self._pin_of_token = pins.pin_in(token)
        to_url = partial(pins.given_url, ca_file=ca_file) if finder is None else pins.found_url
        self.addresses: tuple[str, ...] = tuple(_base_url(to_url(each, self._pin), each) for each in addresses)
        if not self.addresses:
            raise ConfigError([Problem("addresses", "at least one address is required, like http://host:8400")])
        self._headers = authorization(token)
        self._has_token = bool(self._headers)
        #: The namespace that a name without one means, as far as a node has told.
        self.own_namespace = DEFAULT_NAMESPACE
        self._ca_file, self._timeout_s = ca_file, timeout_s
        #: True: a request goes on beyond its timeout while no node answers or there is no leader.
        self.waits_for_cluster = False
        self._session: aiohttp.ClientSession | None = None
        #: Address -> the lock of the request that fetches its authority.
        self._fetching: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._frames = FrameConnections(self._open_socket, self._record_progress)
        #: Number of unanswered requests that were sent as normal HTTP requests, not over a frame connection.
        self._separate_count = 0
        #: Event that is set when the current search for a live node ends. None while no search is running.
        self._found: asyncio.Event | None = None
        self._closed = False
        #: The event loop and the process of the first request. The sockets belong to them.
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pid = 0
        #: Index in `addresses` of the node that is asked first.
        self._first = 0
        #: Highest state index that any node has reported so far.
        self._index = 1
        #: Highest feature level that any node has reported so far, or 0 before the first report.
        self._level = 0

    @property
    def is_orphaned(self) -> bool:
        """Whether the event loop of the first request has ended, or no longer serves this connection."""
        return self._loop is not None and (self._closed or self._loop.is_closed() or self._pid != os.getpid())

    def check_loop(self) -> None:
        """Raise PeercronError unless the caller runs in the event loop and the process of the first request."""
        loop = asyncio.get_running_loop()
        if self._loop is None:
            self._loop, self._pid = loop, os.getpid()
        elif self._pid != os.getpid():
            raise PeercronError("a Client cannot be used after a fork: create one in each process")
        elif self._loop is not loop:
            self._raise_if_closed()
            advice = "create a Client in each loop, or share one SyncClient between threads"
            raise PeercronError(f"this Client cannot be used here: it belongs to another event loop; {advice}")

    async def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        params: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        answer_s: float = 0.0,
        on_accepted: Callable[[], object] | None = None,
    ) -> Answer:
        """Send a request and return the answer.

        Args:
            method: HTTP method.
            path: path of the route.
            body: bytes are sent as they are, anything else as JSON. None: no body.
            params: query parameters.
            headers: additional headers.
            answer_s: seconds to add to the timeout, for a request that blocks at the node, such as a wait for a lock.
            on_accepted: called when the leader has accepted the release of a lock, before the commit and the response.
                Called only if the request is sent over a frame connection (a shared WebSocket).

        Raises:
            Unreachable, NoLeader, Busy: the request had no effect, because no node could carry it out in time.
            OutcomeUnknown: the write may have been carried out, but no node has confirmed it.
            Refused, ConfigError, Compacted: a node refused the request.
        """
        self.check_loop()
        await self._find_application()
        rule = RepeatRule(method, path)
        retries = RetryLoop(asyncio.get_running_loop().time, self._timeout_s, rule)
        await self._learn_progress(rule, retries)
        while True:
            retries.is_endless = self.waits_for_cluster
            if (next_try := retries.next_try(self._in_order(), waits_for_start=True)) is None:
                await asyncio.sleep(PAUSE_S)
                await self._follow_application(rule, retries)
                await self._learn_progress(rule, retries)
                continue
            address, share_s = next_try
            all_headers = {**self._headers_for(path), **rule.headers, **(headers or {})}
            request = Request(method, path, body, params, all_headers, on_accepted)
            try:
                return await self._send(address, request, share_s + answer_s)
            except PeercronError as error:
                if isinstance(error, (OutcomeUnknown, *WITHOUT_EFFECT)):
                    self.skip_node(address)
                retries.record(error)

    def _headers_for(self, path: str) -> dict[str, str]:
        """Return the headers of this connection. Only a token can have a namespace of its own."""
        return self._headers | implied_header(path) if self._has_token else self._headers

    async def _learn_progress(self, rule: RepeatRule, retries: RetryLoop) -> None:
        """Tell the rule what the nodes have reported. If none has yet, and the rule needs it, ask one."""
        if self._level == 0 and rule.needs_progress:
            await self._await_live_node(retries)
        rule.learn(Progress(self._index, self._level))

    async def _find_application(self) -> bool:
        """Update the addresses and the root credential. Returns whether this had to wait for a node that was starting.

        Raises Unreachable if the application has no node, and ConfigError if a program with jobs names no cluster.
        """
        now_s = asyncio.get_running_loop().time
        if self._locate is None or now_s() < self._located_until_s:
            return False
        until_s, has_waited = now_s() + START_S, False
        while (location := self._locate()).is_starting and now_s() < until_s and not self._closed:
            has_waited = True
            await asyncio.sleep(POLL_S)
        if not location.addresses:
            raise Unreachable(location.problem)
        self._pin = self._pin_of_token or location.pin
        if (found := tuple(pins.found_url(each, self._pin) for each in location.addresses)) != self.addresses:
            self.addresses, self._first = found, 0
        if self._is_root:
            self._headers = authorization(location.credential)
        self._ca_file = self._ca_file or location.ca_file or None
        self._located_until_s = now_s() + KEPT_S
        return has_waited

    async def _follow_application(self, rule: RepeatRule, retries: RetryLoop) -> None:
        """Before another round of tries: wait for a node that restarts."""
        self._located_until_s = 0.0
        while True:
            try:
                if await self._find_application():
                    retries.extend()
            except (Unreachable, ConfigError) as error:
                if isinstance(error, ConfigError) or not self.waits_for_cluster:
                    raise rule.unknown or error from None
                await asyncio.sleep(PAUSE_S)
            else:
                return

    def _prefer(self, address: str) -> None:
        """Make later requests start at this node."""
        self._first = self.addresses.index(address) if address in self.addresses else 0

    async def _await_live_node(self, retries: RetryLoop) -> None:
        """Find a live node. If another request is already searching, wait for its result instead.

        A program may begin with many writes at once, and one search is enough for all of them.
        """
        if self._found is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(retries.failover.deadline_s):
                    await self._found.wait()
            return
        self._found = found = asyncio.Event()
        try:
            await self._find_live_node(retries)
        finally:
            self._found = None
            found.set()

    async def _find_live_node(self, retries: RetryLoop) -> None:
        """Before the first write: find a node that answers, so that the write does not go to a node that hangs.

        The answer also has the `Progress`, without which a write cannot be repeated. If no node answers, the write
        itself reports the error.
        """
        probe = Request("GET", STATUS if len(self.addresses) > 1 else LIVE, headers=self._headers)
        for address, share_s in retries.search(self._in_order()):
            try:
                await self._send(address, probe, share_s)
            except Unreachable as error:
                retries.record(error)
                continue
            except PeercronError:  # an error response, too, shows that the node is alive
                self._prefer(address)
            return

    async def stream_lines(self, path: str, params: Mapping[str, str]) -> AsyncGenerator[bytes, None]:
        """Yield the lines of a streaming response from the first node that provides one.

        Never ends normally. Raises Unreachable if the stream ends, breaks off or is silent for STREAM_SILENCE_S. If no
        node provides a stream, raises the same errors as `request`.
        """
        async with aclosing(self.stream(path, params, {}, lambda response: response.content)) as lines:
            async for line in lines:
                yield line

    async def stream(
        self,
        path: str,
        params: Mapping[str, str],
        headers: Mapping[str, str],
        read: Callable[[aiohttp.ClientResponse], AsyncIterable[Item]],
    ) -> AsyncGenerator[Item, None]:
        """Like `stream_lines`, but with request headers, and `read` makes the items of a response."""
        self.check_loop()
        await self._find_application()
        last: PeercronError = Unreachable()
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=STREAM_SILENCE_S)
        for address in self._in_order():
            try:
                response = await self._http_session().get(
                    _url(address, path),
                    params=params,
                    headers=self._headers_for(path) | path_header(address, path) | dict(headers),
                    timeout=timeout,
                    read_bufsize=LINE_BYTES_MAX,
                    ssl=await self._pinned_context(address, CONNECT_S),
                    allow_redirects=False,
                )
            except (aiohttp.ClientError, OSError, TimeoutError) as error:
                last = more_informative(last, self._unreachable(address, error))
                continue
            async with response:
                try:
                    self._record_headers(response)
                    _raise_if_foreign(response, address, "GET")
                    if response.status >= 400:
                        raise error_of(response.status, await response.read(), shown_address(address))
                    self._prefer(address)
                    async for item in read(response):
                        yield item
                    last = Unreachable(f"{shown_address(address)} ended the stream")
                except (NoLeader, Busy) as error:
                    last = error
                    continue
                except (aiohttp.ClientError, OSError, TimeoutError, ValueError) as error:
                    last = Unreachable(f"the stream of {shown_address(address)} broke off: {_reason(error)}")
                except RuntimeError:  # aiohttp's error for reading after the session was closed
                    self._raise_if_closed()
                    raise
            break
        self.skip_node(self.addresses[self._first])
        raise last

    def skip_node(self, address: str = "") -> None:
        """Make later requests start at the node after `address`. By default, skip the node that is now tried first."""
        place = self.addresses.index(address) if address in self.addresses else self._first
        self._first = (place + 1) % len(self.addresses)

    async def close(self) -> None:
        """Close the connections. Later requests fail."""
        self._closed = True
        if self._loop is not None and self._pid != os.getpid():  # the parent process still uses the sockets
            return
        if self._loop is None or self._loop is asyncio.get_running_loop():
            await self._frames.close()
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def _send(self, address: str, request: Request, timeout_s: float) -> Answer:
        """Send the request to one node."""
        connection = self._frames.find(address, request)
        if connection is None and self._separate_count >= SEPARATE_REQUESTS_MAX:
            loop = asyncio.get_running_loop()
            began_s = loop.time()
            connection = await self._frames.find_opened(address, request, timeout_s / 2)
            timeout_s -= loop.time() - began_s
        if connection is None:
            self._separate_count += 1
            try:
                answer = await self._send_separately(address, request, timeout_s)
            finally:
                self._separate_count -= 1
        else:
            frame = await connection.request(request, timeout_s)
            if frame.status == HTTPStatus.UNAUTHORIZED and self._is_root:
                await connection.close()
                raise Unreachable(f"the root credential of the connection to {shown_address(address)} has expired")
            headers = {"peercron-index": str(self._index)}
            for name, text in frame.headers.items():
                headers[name.lower()] = text
            answer = Answer(frame.status, headers, frame.body)
        if answer.status >= 400:
            raise error_of(answer.status, answer.body, shown_address(address), request.method)
        self._prefer(address)
        return answer

    async def _send_separately(self, address: str, request: Request, timeout_s: float) -> Answer:
        """Send a separate HTTP request, not a frame. Return the response, whatever its status is."""
        method = request.method
        content, content_type = encode_body(request.body)
        params: Any = request.params
        until_s = asyncio.get_running_loop().time() + timeout_s
        try:
            tls = await self._pinned_context(address, timeout_s)
        except OSError as error:
            raise self._unreachable(address, error) from None
        # `asyncio.timeout` limits the whole request, because `total` has a defect: if the caller is cancelled just when
        # `total` expires, aiohttp loses the cancellation.
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=min(CONNECT_S, timeout_s))
        try:
            async with (
                asyncio.timeout_at(until_s),
                self._http_session().request(
                    method,
                    _url(address, request.path),
                    data=content,
                    params=params,
                    headers={**content_type, **request.headers, **path_header(address, request.path)},
                    timeout=timeout,
                    ssl=tls,
                    allow_redirects=False,  # a redirected write could be repeated as a GET
                    middlewares=() if method in SAFE else (_send_once,),
                ) as response,
            ):
                received = await response.read()
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            raise self._unreachable(address, error) from None
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            raise no_response_error(shown_address(address), method, _reason(error)) from None
        self._record_headers(response)
        _raise_if_foreign(response, address, method)
        return Answer(response.status, {name.lower(): value for name, value in response.headers.items()}, received)

    async def _open_socket(self, address: str) -> aiohttp.ClientWebSocketResponse:
        tls = await self._pinned_context(address, CONNECT_S)
        return await self._http_session().ws_connect(
            address + FRAMES_PATH, headers=self._headers, heartbeat=HEARTBEAT_S, max_msg_size=0, ssl=tls
        )

    @property
    def _trusts_pin(self) -> bool:
        return bool(self._pin) and self._ca_file is None

    async def _pinned_context(self, address: str, timeout_s: float) -> ssl.SSLContext | bool:
        """Return the context that the pin demands, or True for that of the session. Raises OSError."""
        if not self._trusts_pin:
            return True
        self._raise_if_closed()
        pin = self._pin
        if (context := pins.known_context(pin, address)) is not None:
            return context
        async with asyncio.timeout(timeout_s), self._fetching[address]:  # one fetch serves a burst of requests
            return pins.known_context(pin, address) or pins.learn_context(pin, address, await fetch_async(address))

    def _unreachable(self, address: str, error: BaseException) -> Unreachable:
        is_pinned = self._trusts_pin and not isinstance(error, aiohttp.ClientResponseError)
        reason = pins.explain_failure(error, self._pin, address) if is_pinned else _reason(error)
        shown = without_passwords(reason) if is_pinned else reason
        return pins.unreachable(error, advised(f"cannot reach {shown_address(address)}: {shown}", reason))

    def _in_order(self) -> tuple[str, ...]:
        return self.addresses[self._first :] + self.addresses[: self._first]

    def _record_headers(self, response: aiohttp.ClientResponse) -> None:
        self.own_namespace = response.headers.get(OWN_HEADER, self.own_namespace)
        level, index = response.headers.get("Peercron-Level", ""), response.headers.get("Peercron-Index", "")
        self._record_progress(int(index) if index.isdigit() else 0, int(level) if level.isdigit() else 0)

    def _record_progress(self, index: int, level: int) -> None:
        self._index, self._level = max(self._index, index), max(self._level, level)

    def _raise_if_closed(self) -> None:
        if self._closed:
            raise PeercronError("this client is closed")

    def _http_session(self) -> aiohttp.ClientSession:
        self._raise_if_closed()
        if self._session is None:
            connector = aiohttp.TCPConnector(limit=0, ssl=self._tls())
            self._session = aiohttp.ClientSession(connector=connector)
        return self._session

    def _tls(self) -> ssl.SSLContext | bool:
        if self._ca_file is None and (self._pin or not any(each.startswith("https:") for each in self.addresses)):
            return True  # the authorities of the host are not needed, and loading them takes time
        try:
            return verifying_context(self._ca_file)
        except OSError as error:
            raise ConfigError([Problem("ca_file", f"cannot use {self._ca_file}: {_reason(error)}")]) from None


async def _send_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Replace the errors after which aiohttp repeats a PUT or a DELETE by itself. Only `RepeatRule` may decide that."""
    try:
        return await send(request)
    except aiohttp.ClientConnectorError:  # nothing was sent
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise aiohttp.ClientConnectionError(_reason(error)) from None


def _url(address: str, path: str) -> URL:
    """Return the URL for an already encoded path.

    The path is not normalized, because `.` and `..` are valid keys in the shared state.
    """
    base = URL(address)
    return base.with_path(base.raw_path.rstrip("/") + path, encoded=True)


def _raise_if_foreign(response: aiohttp.ClientResponse, address: str, method: str) -> None:
    """Raise an error if the response does not come from a node."""
    foreign = foreign_response_error(response.status, response.headers.get(NODE_HEADER), shown_address(address), method)
    if foreign is not None:
        raise foreign


def _base_url(url: str, address: str) -> str:
    if not is_base_url(url):
        raise ConfigError([Problem("addresses", f"must be URLs like http://host:8400, got {shown_address(address)!r}")])
    return url.rstrip("/")


def _reason(error: BaseException) -> str:
    if isinstance(error, aiohttp.ClientResponseError):
        return NOT_HTTP  # the error's own text has bytes from the server, which may harm a terminal
    if isinstance(error, aiohttp.ClientPayloadError):
        return CUT_OFF
    return without_passwords(reason_of(error))
