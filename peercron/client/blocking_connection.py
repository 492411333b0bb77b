"""The blocking connection to a cluster: sends each request to one node, and to the next one if that node fails."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from threading import Event
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import urlencode, urlsplit

from peercron.client import pins
from peercron.client.errors import (
    NODE_HEADER,
    error_of,
    foreign_response_error,
    more_informative,
    no_response_error,
    reason_of,
)
from peercron.client.idempotency import LIVE, STATUS, Progress, RepeatRule
from peercron.client.kept_links import KeptLinks
from peercron.client.request_encoding import Request, authorization, encode_body, implied_header, path_header
from peercron.client.retry_loop import PAUSE_S, WITHOUT_EFFECT, RetryLoop
from peercron.clock import Clock, SystemClock
from peercron.errors import (
    Busy,
    ConfigError,
    NoLeader,
    OutcomeUnknown,
    PeercronError,
    Problem,
    Refused,
    Unreachable,
)
from peercron.formats.api.routes import Out, Route
from peercron.system.net.tls.pinned_authority import fetch
from peercron.system.net.tls.verification import verifying_context
from peercron.system.redaction.credentials import shown_address
from peercron.system.service_steps import advised
from peercron.version import __version__

if TYPE_CHECKING:
    from peercron.client.host_socket import HostSocket

T = TypeVar("T")
_CHUNK_BYTES = 64 * 1024
#: A stream may be silent for hours. After KEEPALIVE_IDLE_S without data, the kernel checks that the host answers.
KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S, KEEPALIVE_PROBES = 15, 5, 3
#: The last tokens that were forbidden to read STATUS, such as that of a worker. Nodes count each refusal.
_tokens_without_status: deque[str] = deque(maxlen=8)


@dataclass(frozen=True, slots=True)
class Answer:
    """The successful response of a node. Header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body.decode())


@dataclass(frozen=True, slots=True)
class Upload:
    """A request body that is too large for memory. Each call of `pieces` returns a new iterator over the whole body."""

    pieces: Callable[[], Iterator[bytes]]
    size: int


@dataclass(slots=True)
class Connection:
    """Sends requests to the nodes of a cluster until one of them answers.

    Addresses are base URLs, tried in order. `timeout_s` limits a request with all its attempts. `token` may be a
    function, for a credential that expires. Without `ca_file`, a token with a pin names the authority to trust.

    >>> Connection(["http://127.0.0.1:8400"]).ask(routes.GET_STATUS)      # doctest: +SKIP
    """

    addresses: Sequence[str]
    timeout_s: float = 5.0
    token: str | Callable[[], str] = field(default="", repr=False)
    ca_file: str | None = None
    clock: Clock = field(default_factory=SystemClock)
    #: Called before all addresses are tried again, with the number of seconds to sleep.
    pause: Callable[[float], object] = field(default_factory=lambda: Event().wait)
    #: Returns the exception for an error response, from its status and body, the node's address and the method.
    to_error: Callable[[int, bytes, str, str], PeercronError] = error_of
    #: Keeps connections open for further requests. None: each request has its own.
    links: KeptLinks | None = None
    #: Called with the headers of each response of a node.
    on_response: Callable[[http.client.HTTPMessage], object] | None = None
    #: The socket of the node at the first address. That node gets a request over HTTP only if its socket declines it.
    host_socket: HostSocket | None = None

    def ask(self, route: Route[Out], body: object = None, **more: Any) -> Out:
        """Return the JSON of the response. `more` has further arguments of `request`."""
        answer: Out = self.request(route.method, route.path, body, **more).json
        return answer

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        params: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
        answer_s: float = 0.0,
        again: bool = False,
    ) -> Answer:
        """Send a request and return the answer.

        If there are several addresses, the client looks for a responsive node before it sends a write with
        `again=False` or a request with `answer_s`. Otherwise such a request could wait at a hung node until it times
        out.

        Args:
            method: HTTP method.
            path: path of the route.
            body: bytes are sent as they are, anything else as JSON. None: no body.
            params: query parameters.
            headers: additional headers.
            answer_s: seconds to add to the timeout, for a request that blocks at the node, such as a wait for a lock.
            again: whether the write may be carried out twice without harm. If True, an unanswered write is sent to the
                next node. If False, that happens only if the cluster recognizes a repeated write by its
                Idempotency-Key.

        Raises:
            Unreachable, NoLeader, Busy: the request had no effect, because no node could carry it out.
            OutcomeUnknown: the write may have been carried out, but no node has confirmed it.
            Refused, ConfigError: a node refused the request.
        """
        request = Request(method, path, body, params, dict(headers or {}))
        rule = RepeatRule(method, path, is_harmless=again)
        needs_search = len(self.addresses) > 1 and (rule.needs_progress or answer_s > 0)
        return self._try_nodes(request, rule, self._probe_path() if needs_search else None, answer_s)

    def request_under(self, rule: RepeatRule, request: Request) -> Answer:
        """Like `request`, for a caller that calls again with the same rule while `rule.may_send` is true."""
        assert rule.may_send
        return self._try_nodes(request, rule, LIVE if rule.needs_progress else None, 0.0)

    def _try_nodes(self, request: Request, rule: RepeatRule, probe: str | None, answer_s: float) -> Answer:
        """Make the tries of a request. With `probe`, begin at a node that has answered a GET of this path."""
        retries = RetryLoop(self.clock.monotonic, self.timeout_s, rule)
        addresses = self.addresses if probe is None else self._find_live_node(retries, rule, probe)
        while True:
            if (next_try := retries.next_try(addresses, waits_for_start=False)) is None:
                self.pause(PAUSE_S)
                continue
            address, share_s = next_try
            if rule.is_recognized:
                request = replace(request, headers={**rule.headers, **request.headers})
            try:
                return self._send(address, request, share_s + answer_s)
            except PeercronError as error:
                retries.record(error)

    def _find_live_node(self, retries: RetryLoop, rule: RepeatRule, probe: str) -> tuple[str, ...]:
        """Return the addresses, rotated so that a node that answers comes first. Raises Unreachable if none does.

        The rule learns the progress of the cluster from the answer.
        """
        for place, (address, share_s) in enumerate(retries.search(self.addresses)):
            try:
                with suppress(NoLeader, Busy):  # an error response, too, shows that the node is alive
                    rule.learn(Progress.from_headers(self._probe(address, probe, share_s).headers))
            except Unreachable as error:
                retries.record(error)
                continue
            return (*self.addresses[place:], *self.addresses[:place])
        if probe == LIVE and not retries.failover.is_over(self.clock.monotonic()):
            return tuple(self.addresses)  # a proxy may pass on only the routes under /v1
        raise retries.failover.error

    def _probe_path(self) -> str:
        """Return the route that tells whether a node answers. A run on a worker may not read STATUS."""
        if self.host_socket is not None:
            return LIVE
        token = self._token()
        return LIVE if token.startswith("pcr_run_") or token in _tokens_without_status else STATUS

    def _probe(self, address: str, path: str, timeout_s: float) -> Answer:
        """Return the answer of a live node. If the token may not read `path`, ask for LIVE instead."""
        try:
            return self._send(address, Request("GET", path), timeout_s)
        except Refused as error:
            if error.code != "forbidden":
                raise
        _tokens_without_status.append(self._token())
        try:
            return self._send(address, Request("GET", LIVE), timeout_s)
        except Unreachable:  # a proxy may pass on only the routes under /v1; the refusal came from a live node
            return Answer(http.client.FORBIDDEN, {}, b"")

    def request_once(self, request: Request) -> Answer:
        """Like `request`, but ask no node twice. This is for a caller that decides itself when to try again."""
        return self._ask_each_node(request, lambda address: self._send(address, request, self.timeout_s))

    def stream(
        self, path: str, *, params: Mapping[str, object] | None = None, silence_s: float | None = None
    ) -> Iterator[bytes]:
        """Return the body of a GET in pieces, as they arrive. There is no time limit for the whole body.

        The iterator raises Unreachable when nothing arrives for `silence_s`. Raises the same errors as `request`.
        """
        request = Request("GET", path, params=params)

        def open_stream(address: str) -> Iterator[bytes]:
            return _pieces(*self._open(address, request, self.timeout_s, read_s=silence_s))

        return self._ask_each_node(request, open_stream)

    @contextmanager
    def streamed(
        self, path: str, params: Mapping[str, object], headers: Mapping[str, str], silence_s: float | None
    ) -> Iterator[tuple[dict[str, str], Iterator[bytes]]]:
        """Like `stream`, but with request headers. It also gives those of the response, with names in lower case."""
        request = Request("GET", path, None, params, dict(headers))
        link, response = self._ask_each_node(
            request, lambda address: self._open(address, request, self.timeout_s, read_s=silence_s)
        )
        try:
            yield {name.lower(): value for name, value in response.getheaders()}, _pieces(link, response)
        finally:
            response.close()
            link.close()

    def upload(
        self,
        path: str,
        body: Upload,
        *,
        params: Mapping[str, object] | None,
        answer_s: float,
        again: bool,
        method: str = "PUT",
    ) -> Answer:
        """Send a large body to the first node that accepts it. No node is asked twice.

        After a node has received the body, it has `answer_s` to answer. `again`: whether the upload may be carried out
        twice without harm. Raises the same errors as `request`.
        """
        request = Request(method, path, body, params)
        return self._ask_each_node(
            request, lambda address: self._send(address, request, self.timeout_s, answer_s), again=again
        )

    def _ask_each_node(self, request: Request, ask: Callable[[str], T], *, again: bool = False) -> T:
        """Ask each node once, until one answers. `again`: the request may be carried out twice without harm."""
        rule = RepeatRule(request.method, request.path, is_harmless=again)
        last: PeercronError = Unreachable()
        for address in self.addresses:
            try:
                return ask(address)
            except WITHOUT_EFFECT as error:
                last = more_informative(last, error)
            except OutcomeUnknown as error:
                rule.record_unknown(error)
                if not rule.may_send:
                    raise
                last = error
            except Refused as error:
                if not isinstance(last, OutcomeUnknown):
                    raise
                # Perhaps this node refuses the request only because an earlier node has carried it out.
                raise OutcomeUnknown(
                    f"{last.message}; {shown_address(urlsplit(address).netloc)} then said: {error.message}"
                ) from None
        raise last

    def _send(self, address: str, request: Request, timeout_s: float, answer_s: float | None = None) -> Answer:
        """Send the request to one node and read the whole answer."""
        if address == self.addresses[0] and (answer := self._send_over_socket(request, answer_s or timeout_s)):
            return answer
        link, response = self._open(address, request, timeout_s, read_s=timeout_s, answer_s=answer_s or timeout_s)
        content = None
        try:
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise no_response_error(shown_address(urlsplit(address).netloc), request.method, reason_of(error)) from None
        finally:
            response.close()
            if content is None or self.links is None:
                link.close()
            else:
                self.links.keep(address, link, self.clock.monotonic())
        return Answer(response.status, {name.lower(): value for name, value in response.getheaders()}, content)

    def _send_over_socket(self, request: Request, timeout_s: float) -> Answer | None:
        if self.host_socket is None or isinstance(request.body, Upload | bytes):
            return None
        head = (request.method, _target(request), dict(request.headers))
        if (got := self.host_socket.exchange(head, encode_body(request.body)[0] or b"", timeout_s)) is None:
            return None
        if got.status >= http.client.BAD_REQUEST:
            raise self.to_error(got.status, got.body, self.host_socket.name, request.method)
        return Answer(got.status, {"peercron-index": str(got.state_index), "peercron-level": str(got.level)}, got.body)

    def _open(
        self, address: str, request: Request, timeout_s: float, *, read_s: float | None, answer_s: float | None = None
    ) -> tuple[http.client.HTTPConnection, http.client.HTTPResponse]:
        """Send the request to one node and return the successful response, whose body is not read yet.

        Args:
            address: the address of the node.
            request: what to send.
            timeout_s: time limit for connecting and for each write.
            read_s: time limit for each read of the body.
            answer_s: time limit for the start of the response. Default: `timeout_s`.
        """
        if not is_base_url(address):
            raise ConfigError(
                [Problem("--addr", f"must be a URL like http://host:8400, got {shown_address(address)!r}")]
            )
        pin = pins.pin_in(token := self._token())
        url, method = urlsplit(pins.given_url(address, pin)), request.method
        content, content_headers = _content(request.body)
        headers = {
            "User-Agent": f"peercron/{__version__}",
            **content_headers,
            **authorization(token),
            **request.headers,
        }
        headers |= path_header(address, request.path) | implied_header(request.path)
        link = self._connect(address, pin if self.ca_file is None else "", timeout_s)
        sent_whole = not isinstance(request.body, Upload)
        try:
            sock = link.sock
            # A node may refuse an upload before it has read all of it. The node then closes the connection, and
            # sending the rest fails.
            with suppress(*(() if sent_whole else (BrokenPipeError, ConnectionResetError))):
                link.request(method, url.path.rstrip("/") + _target(request), content, headers)
                sent_whole = True
            sock.settimeout(answer_s or timeout_s)
            response = link.getresponse()
            sock.settimeout(read_s)
            if read_s is None:
                _keep_alive(sock)
            foreign = foreign_response_error(
                response.status, response.headers.get(NODE_HEADER), shown_address(url.netloc), method
            )
            if foreign is None and self.on_response is not None:
                self.on_response(response.headers)
            if foreign is None and response.status < http.client.BAD_REQUEST:
                return link, response
            received = response.read() if foreign is None else b""
        except (OSError, http.client.HTTPException) as error:
            link.close()
            # An incomplete upload has no effect, so the error must be Unreachable, not OutcomeUnknown.
            # `no_response_error` returns Unreachable if it is given the method "GET".
            raise no_response_error(
                shown_address(url.netloc), method if sent_whole else "GET", reason_of(error)
            ) from None
        response.close()
        link.close()
        raise foreign or self.to_error(response.status, received, shown_address(url.netloc), method)

    def _token(self) -> str:
        return self.token if isinstance(self.token, str) else self.token()

    def _connect(self, address: str, pin: str, timeout_s: float) -> http.client.HTTPConnection:
        """Return an open connection to a node, which is verified if it has TLS. Raises Unreachable."""
        if self.links is not None and (kept := self.links.take(address, self.clock.monotonic())) is not None:
            kept.sock.settimeout(timeout_s)
            return kept
        url, link = urlsplit(address), None
        try:
            if url.scheme == "http":
                link = http.client.HTTPConnection(url.hostname or "", url.port, timeout=timeout_s)
            else:
                tls = self._pinned_context(address, pin, timeout_s) if pin else self._context()
                link = http.client.HTTPSConnection(url.hostname or "", url.port, timeout=timeout_s, context=tls)
            link.connect()
        except OSError as error:
            if link is not None:
                link.close()
            reason = pins.explain_failure(error, pin, address) if pin else reason_of(error)
            message = advised(f"cannot reach {shown_address(url.netloc)}: {reason}", reason)
            raise pins.unreachable(error, message) from None
        return link

    def _pinned_context(self, address: str, pin: str, timeout_s: float) -> ssl.SSLContext:
        until_s = self.clock.monotonic() + timeout_s
        return pins.known_context(pin, address) or pins.learn_context(
            pin, address, fetch(address, lambda: until_s - self.clock.monotonic())
        )

    def _context(self) -> ssl.SSLContext:
        try:
            return verifying_context(self.ca_file)
        except OSError as error:
            raise ConfigError([Problem("--cacert", f"cannot use {self.ca_file}: {reason_of(error)}")]) from None


def _keep_alive(sock: socket.socket) -> None:
    """Turn on TCP keepalive, so that reads fail instead of blocking forever if the node's host goes down."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if hasattr(socket, "TCP_KEEPIDLE"):  # missing on macOS: its default times apply
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, KEEPALIVE_PROBES)


def is_base_url(text: str) -> bool:
    """Return whether the text is a well-formed http or https URL with a host.

    >>> [is_base_url(text) for text in ("http://[::1]:8400", "http://[::1", "http://a..b", "http://a:99999")]
    [True, False, False, False]
    """
    try:
        url = urlsplit(text)
        host, _ = url.hostname or "", url.port  # reading `port` raises a ValueError if the port is invalid
        # Refuse names that cannot be encoded. Connecting to them would raise a UnicodeError, not an OSError.
        host.encode("idna")
    except ValueError:
        return False
    return url.scheme in ("http", "https") and bool(host)


def _target(request: Request) -> str:
    return f"{request.path}?{urlencode(request.params)}" if request.params else request.path


def _content(body: object) -> tuple[bytes | Iterator[bytes] | None, dict[str, str]]:
    if isinstance(body, Upload):
        return body.pieces(), {"Content-Type": "application/octet-stream", "Content-Length": str(body.size)}
    return encode_body(body)


def _pieces(link: http.client.HTTPConnection, response: http.client.HTTPResponse) -> Iterator[bytes]:
    try:
        while piece := response.read1(_CHUNK_BYTES):
            yield piece
        if response.length:  # the body is shorter than its Content-Length; `read1` raises no error for that
            raise http.client.IncompleteRead(b"", response.length)
    except (OSError, http.client.HTTPException) as error:
        raise Unreachable(f"the response broke off: {reason_of(error)}") from None
    finally:
        response.close()
        link.close()
