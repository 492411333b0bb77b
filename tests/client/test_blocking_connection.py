"""The blocking connection: asks several addresses, and reports truthfully what may have happened to a request."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from peercron.client import Connection, blocking_connection
from peercron.client.blocking_connection import KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S, KEEPALIVE_PROBES, Upload
from peercron.client.errors import error_of
from peercron.clock import ManualClock
from peercron.errors import Busy, ConfigError, NoLeader, OutcomeUnknown, Refused, Unreachable
from tests.client.refused_addresses import REFUSING, refusing_address
from tests.system.net.tls.certificate_authority import Authority

pytestmark = pytest.mark.usefixtures("idle_time")

Reply = Callable[[BaseHTTPRequestHandler], None]
Stub = Callable[..., str]


def respond(status: int, body: Any) -> Reply:
    """Return a reply with this status and body."""
    content = body if isinstance(body, bytes) else json.dumps(body).encode()

    def reply(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(status)
        handler.send_header("Content-Length", str(len(content)))
        handler.send_header("Peercron-Index", "7")
        handler.end_headers()
        handler.wfile.write(content)

    return reply


def hang_up(handler: BaseHTTPRequestHandler) -> None:
    """Close the connection, like a node that dies while it works on the request."""
    handler.close_connection = True
    handler.connection.shutdown(socket.SHUT_RDWR)


def with_status(reply: Reply, level: int = 2) -> Reply:
    """Return a reply that answers /v1/status like a node, and answers all other paths with `reply`."""

    def either(handler: BaseHTTPRequestHandler) -> None:
        if handler.path == "/v1/status":
            handler.send_response(200)
            handler.send_header("Content-Length", "0")
            handler.send_header("Peercron-Index", "40")
            handler.send_header("Peercron-Level", str(level))
            handler.end_headers()
        else:
            reply(handler)

    return either


def problem(code: str, detail: str = "why", errors: tuple[Any, ...] = ()) -> dict[str, Any]:
    return {"code": code, "detail": detail, "errors": list(errors)}


@pytest.fixture
def stub() -> Iterator[Stub]:
    """Return a function that starts a server with a given reply, and returns its URL. Requests are added to `seen`.

    `certificate` has the files of a certificate and its key, for https.
    """
    servers = []

    def start(reply: Reply, seen: list[Any] | None = None, certificate: tuple[Path, Path] | None = None) -> str:
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                length = int(self.headers.get("Content-Length") or 0)
                request = (self.command, self.path, dict(self.headers), self.rfile.read(length))
                seen.append(request) if seen is not None else None
                reply(self)

            do_POST = do_PUT = do_DELETE = do_GET  # noqa: N815

            def log_message(self, *args: Any) -> None:
                """Suppress the log of requests, which would go to stderr."""

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if certificate is not None:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(*certificate)
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        servers.append(server)
        return f"{'http' if certificate is None else 'https'}://127.0.0.1:{server.server_port}"

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


REFUSING_URL = f"http://{REFUSING}"


def connection(*addresses: str, **more: Any) -> Connection:
    """Return a connection whose clock advances by a second in every pause, and stands still otherwise."""
    clock = ManualClock()
    return Connection(addresses, clock=clock, pause=lambda _: clock.advance(1), **more)


def test_an_answer_has_status_json_and_headers(stub: Stub) -> None:
    seen: list[Any] = []
    url = stub(respond(200, {"a": 1}), seen)
    answer = connection(url, token="t").request("POST", "/v1/x", {"b": 2}, params={"n": 1}, headers={"If-Match": "5"})
    assert (answer.status, answer.json, answer.headers["peercron-index"]) == (200, {"a": 1}, "7")
    ((method, path, headers, body),) = seen
    assert (method, path, body) == ("POST", "/v1/x?n=1", b'{"b": 2}')
    assert headers.items() >= {"Authorization": "Bearer t", "Content-Type": "application/json", "If-Match": "5"}.items()


def test_the_next_address_is_asked_when_one_is_down(stub: Stub) -> None:
    assert connection(REFUSING_URL, stub(respond(200, {}))).request("POST", "/v1/x").status == 200


def test_unreachable_names_the_address_and_the_reason() -> None:
    with pytest.raises(Unreachable, match=f"cannot reach {REFUSING}: Connection refused"):
        connection(REFUSING_URL).request("GET", "/v1/x")


def test_the_next_address_is_asked_when_one_has_no_leader(stub: Stub) -> None:
    addresses = stub(respond(503, problem("no_leader"))), stub(respond(200, {}))
    assert connection(*addresses).request("PUT", "/v1/x", b"v").status == 200


def test_a_request_is_repeated_only_while_a_node_has_time_to_answer(stub: Stub) -> None:
    seen: list[Any] = []
    url = stub(respond(503, problem("no_leader")), seen)
    with pytest.raises(NoLeader, match="why"):
        connection(url, timeout_s=3.05).request("PUT", "/v1/x", b"v")
    assert len(seen) == 3  # a fourth request would have less time than a node needs to report that there is no leader


def test_a_request_succeeds_as_soon_as_there_is_a_leader(stub: Stub) -> None:
    replies = [respond(503, problem("no_leader")), respond(429, problem("busy")), respond(200, {})]

    def reply(handler: BaseHTTPRequestHandler) -> None:
        replies.pop(0)(handler)

    assert connection(stub(reply)).request("PUT", "/v1/x", b"v").status == 200


def test_bytes_of_a_server_that_does_not_speak_http_are_not_shown(stub: Stub) -> None:
    def greet(handler: BaseHTTPRequestHandler) -> None:
        handler.wfile.write(b"PCRN\x00\x1b[2J\r\n")

    with pytest.raises(Unreachable, match=r"it is not an HTTP server; .* \+ 1000$"):
        connection(stub(greet)).request("GET", "/v1/status")


def write_headers(seen: list[Any]) -> list[dict[str, str]]:
    """Return the headers of all requests except those for the status."""
    return [headers for _, path, headers, _ in seen if path != "/v1/status"]


def test_a_write_without_an_answer_is_sent_to_the_next_node_with_the_same_key(stub: Stub) -> None:
    seen: list[Any] = []
    addresses = stub(with_status(hang_up), seen), stub(with_status(respond(200, {})), seen)
    assert connection(*addresses).request("POST", "/v1/x", {}).status == 200
    first, second = write_headers(seen)
    assert first["Idempotency-Key"] == second["Idempotency-Key"]
    assert "Idempotency-Since" not in first
    assert second["Idempotency-Since"] == "40"


def test_a_write_is_not_sent_to_a_node_that_hangs(stub: Stub, idle_time: ManualClock) -> None:
    go_on, seen = threading.Event(), list[Any]()
    hung = stub(lambda handler: (go_on.wait(30), hang_up(handler))[1], seen)
    try:
        answer = Connection(
            (hung, stub(with_status(respond(200, {})))), timeout_s=0.6, clock=idle_time, pause=idle_time.advance
        ).request("PUT", "/v1/x", b"v")
    finally:
        go_on.set()
    assert answer.status == 200
    assert write_headers(seen) == []


@pytest.mark.parametrize(
    ("method", "path"),
    [("DELETE", "/v1/members/n1"), ("POST", "/v1/leader:transfer"), ("POST", "/v1/channels/ops:test")],
)
def test_a_write_that_the_cluster_would_not_recognize_is_sent_once(stub: Stub, method: str, path: str) -> None:
    seen: list[Any] = []
    addresses = stub(with_status(hang_up, 7), seen), stub(with_status(respond(200, {}), 7), seen)
    with pytest.raises(
        OutcomeUnknown,
        match="may have been carried out; the client asked no other node, so that the request is not carried out twice",
    ):
        connection(*addresses).request(method, path, {})
    assert len(write_headers(seen)) == 1


def test_an_unknown_outcome_stays_unknown_when_the_other_nodes_have_no_leader(stub: Stub) -> None:
    addresses = stub(with_status(hang_up)), stub(with_status(respond(503, problem("no_leader"))))
    with pytest.raises(OutcomeUnknown, match="may have been carried out"):
        connection(*addresses, timeout_s=3.05).request("POST", "/v1/x", {})


def test_a_read_without_an_answer_is_sent_to_the_next_node(stub: Stub) -> None:
    assert connection(stub(hang_up), stub(respond(200, {}))).request("GET", "/v1/x").status == 200


@pytest.mark.parametrize(
    ("status", "body", "kind"),
    [
        (404, problem("not_found"), Refused),
        (409, problem("conflict"), Refused),
        (422, problem("invalid", errors=({"path": "name", "message": "bad"},)), ConfigError),
        (504, problem("unknown_outcome"), OutcomeUnknown),
        (429, problem("busy"), Busy),
        (500, problem("internal"), Refused),
    ],
)
def test_each_problem_code_raises_its_error(status: int, body: dict[str, Any], kind: type[Exception]) -> None:
    error = error_of(status, json.dumps(body).encode(), "here")
    assert type(error) is kind
    assert "bad" in str(error) if body["errors"] else "why" in str(error)


@pytest.mark.parametrize("body", [b"<html>", b"[]", b"{}", b'{"code": 1}'])
def test_an_error_response_that_is_not_problem_json_comes_from_another_server(stub: Stub, body: bytes) -> None:
    with pytest.raises(Unreachable, match=r"is not a peercron node: unexpected HTTP 502 response \(not problem\+json"):
        connection(stub(respond(502, body))).request("GET", "/v1/x")


def page(status: int) -> Reply:
    """Return a reply of a server that is not a node. It lacks the header Peercron-Index, which nodes always send."""

    def reply(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(status)
        handler.send_header("Content-Length", "13")
        handler.end_headers()
        handler.wfile.write(b"<h1>hello</h1"[:13])

    return reply


@pytest.mark.parametrize("status", [200, 204, 301, 404])
@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_a_response_of_another_server_counts_as_unreachable(stub: Stub, status: int, method: str) -> None:
    with pytest.raises(Unreachable, match=f"is not a peercron node: unexpected HTTP {status} response"):
        connection(stub(page(status))).request(method, "/v1/state/default/k")
    answer = connection(stub(page(status)), stub(with_status(respond(200, {})))).request(method, "/v1/state/default/k")
    assert answer.json == {}


@pytest.mark.parametrize("status", [502, 504])
def test_a_write_that_a_gateway_reports_as_failed_has_an_unknown_outcome(stub: Stub, status: int) -> None:
    with pytest.raises(OutcomeUnknown, match=f"unexpected HTTP {status} response"):
        connection(stub(page(status))).request("POST", "/v1/x")


def test_a_write_whose_response_is_cut_off_has_an_unknown_outcome(stub: Stub) -> None:
    def half(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(200)
        handler.send_header("Content-Length", "1000")
        handler.send_header("Peercron-Index", "7")
        handler.end_headers()
        handler.wfile.write(b"{")

    with pytest.raises(OutcomeUnknown, match="the response was cut off"):
        connection(stub(half)).request("POST", "/v1/x")


def test_a_request_that_may_take_long_is_not_sent_to_a_node_that_hangs(stub: Stub) -> None:
    """A node that hangs must not use up all of `answer_s`, so that the client can still ask the next node."""
    begun: list[str] = []

    def hang(handler: BaseHTTPRequestHandler) -> None:
        begun.append(handler.path)
        ended.wait(10)
        hang_up(handler)

    ended = threading.Event()
    hangs, well = stub(hang), stub(with_status(respond(200, {"verdict": "fine"})))
    answer = connection(hangs, well, timeout_s=0.4).request("GET", "/v1/doctor", answer_s=30)
    ended.set()
    assert (answer.json, begun) == ({"verdict": "fine"}, ["/v1/status"])


@pytest.mark.parametrize(
    "address", ["", "127.0.0.1:8400", "ftp://x", "http://", "http://x:y", "http://[::1", "http://a..b"]
)
def test_addresses_must_be_urls(address: str) -> None:
    with pytest.raises(ConfigError, match="--addr"):
        connection(address).request("GET", "/v1/x")


def test_a_node_with_tls_needs_a_certificate_of_the_given_authority(stub: Stub, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    url = stub(respond(200, {"a": 1}), certificate=authority.issue("n1", "127.0.0.1"))
    assert connection(url, ca_file=str(authority.ca_file)).request("GET", "/v1/x").json == {"a": 1}
    with pytest.raises(Unreachable, match=r"its TLS certificate is refused: .* with --cacert or PEERCRON_CACERT; "):
        connection(url).request("GET", "/v1/x")
    with pytest.raises(ConfigError, match=r"--cacert: cannot use /nowhere/ca\.pem: No such file"):
        connection(url, ca_file="/nowhere/ca.pem").request("GET", "/v1/x")


def test_the_path_of_an_address_is_a_prefix(stub: Stub) -> None:
    seen: list[Any] = []
    connection(stub(respond(200, {}), seen) + "/cron/").request("GET", "/v1/x")
    assert seen[0][1] == "/cron/v1/x"


def test_a_stream_arrives_in_pieces(stub: Stub) -> None:
    assert b"".join(connection(REFUSING_URL, stub(respond(200, b"one\ntwo\n"))).stream("/log")) == b"one\ntwo\n"
    with pytest.raises(Refused, match="why"):
        connection(stub(respond(404, problem("not_found")))).stream("/log")


def test_a_stream_without_a_time_limit_notices_that_its_node_is_gone(
    stub: Stub, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A host that loses its power does not close its connections. So the kernel must probe them."""
    found: list[list[int]] = []
    keep_alive = blocking_connection._keep_alive

    def note(sock: socket.socket) -> None:
        keep_alive(sock)
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        limits = (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT)
        found.append([sock.getsockopt(socket.IPPROTO_TCP, limit) for limit in limits])

    monkeypatch.setattr(blocking_connection, "_keep_alive", note)
    for silence_s in (None, 5.0):
        list(connection(stub(respond(200, b"one"))).stream("/log", silence_s=silence_s))
    assert found == [[KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S, KEEPALIVE_PROBES]]


def test_a_stream_that_ends_too_early_is_an_error(stub: Stub) -> None:
    def reply(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(200)
        handler.send_header("Content-Length", "9")
        handler.send_header("Peercron-Index", "7")
        handler.end_headers()
        handler.wfile.write(b"half")

    pieces = connection(stub(reply)).stream("/payload")
    assert next(pieces) == b"half"
    with pytest.raises(Unreachable, match="cut off"):
        next(pieces)


@pytest.mark.parametrize("status", [200, 404])
@pytest.mark.parametrize("streams", [True, False])
def test_each_request_closes_its_connection(
    stub: Stub, monkeypatch: pytest.MonkeyPatch, status: int, *, streams: bool
) -> None:
    links: list[http.client.HTTPConnection] = []
    connect = http.client.HTTPConnection.connect
    monkeypatch.setattr(http.client.HTTPConnection, "connect", lambda link: (links.append(link), connect(link)))

    def keep_alive(handler: BaseHTTPRequestHandler) -> None:
        handler.protocol_version = "HTTP/1.1"  # the client may use the connection again
        respond(status, problem("not_found"))(handler)

    at = connection(stub(keep_alive))
    with suppress(Refused):
        b"".join(at.stream("/log")) if streams else at.request("GET", "/v1/x")
    assert [link.sock for link in links] == [None]


def test_a_stream_of_a_node_that_hangs_is_opened_at_the_next_node(stub: Stub) -> None:
    ended, in_time = threading.Event(), list[bool]()

    def hang(handler: BaseHTTPRequestHandler) -> None:
        in_time.append(ended.wait(5))
        hang_up(handler)

    pieces = connection(stub(hang), stub(respond(200, b"one\n")), timeout_s=0.1).stream("/log")
    ended.set()
    assert b"".join(pieces) == b"one\n"
    assert False not in in_time


def test_no_leader_is_reported_rather_than_an_unreachable_node(stub: Stub) -> None:
    with pytest.raises(NoLeader, match="why"):
        connection(stub(respond(503, problem("no_leader"))), REFUSING_URL, timeout_s=1.55).request("PUT", "/v1/x", b"v")


def test_an_upload_reports_no_leader_rather_than_an_unreachable_node(stub: Stub) -> None:
    body = Upload(lambda: iter((b"x",)), 1)
    with pytest.raises(NoLeader, match="why"):
        connection(stub(respond(503, problem("no_leader"))), REFUSING_URL).upload(
            "/v1/x", body, params=None, answer_s=5, again=True
        )


def after(pause_s: float, reply: Reply) -> Reply:
    """Return a reply that is sent after a pause, like that of a node that looks for a leader."""

    def late(handler: BaseHTTPRequestHandler) -> None:
        threading.Event().wait(pause_s)
        with suppress(OSError):
            reply(handler)

    return late


@pytest.mark.parametrize(("reply", "error"), [(respond(404, problem("not_found")), Refused), (hang_up, Unreachable)])
def test_a_node_may_answer_before_it_has_read_the_whole_upload(
    stub: Stub, reply: Reply, error: type[Exception]
) -> None:
    """Without an answer, the client raises Unreachable and not OutcomeUnknown: an incomplete upload has no effect."""

    def pieces() -> Iterator[bytes]:
        yield b"x"
        raise BrokenPipeError  # as if the node had closed the connection

    with pytest.raises(error, match="why" if error is Refused else "no response"):
        connection(stub(reply)).upload("/v1/x", Upload(pieces, 1), params=None, answer_s=5, again=False)


@pytest.mark.parametrize("silence_s", [None, 0.05])
def test_a_stream_may_pause_for_longer_than_the_timeout(stub: Stub, silence_s: float | None) -> None:
    def slow(handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(200)
        handler.send_header("Peercron-Index", "7")
        handler.end_headers()
        handler.wfile.write(b"one")
        timed_out.wait(0.2 if silence_s is None else 60)
        with suppress(OSError):
            handler.wfile.write(b"two")

    timed_out = threading.Event()
    pieces = connection(stub(slow), timeout_s=0.1).stream("/log", silence_s=silence_s)
    assert next(pieces) == b"one"
    if silence_s is None:
        assert next(pieces) == b"two"
    else:
        with pytest.raises(Unreachable, match="the response broke off: timed out"):
            next(pieces)
        timed_out.set()


def test_a_node_that_has_received_an_upload_has_more_time_to_answer(stub: Stub) -> None:
    at = connection(stub(after(0.3, respond(200, {"verdict": "fine"}))), timeout_s=0.1)
    body = Upload(lambda: iter((b"x",)), 1)
    assert at.upload("/v1/x", body, params=None, answer_s=30, again=False).json == {"verdict": "fine"}


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_a_node_without_a_leader_has_time_to_say_so_beside_dead_nodes(
    stub: Stub, idle_time: ManualClock, method: str
) -> None:
    """The dead nodes must not use up the live node's time: the error is NoLeader, not Unreachable or OutcomeUnknown."""
    url = stub(with_status(after(0.5, respond(503, problem("no_leader")))))
    dead = [f"http://{refusing_address()}" for _ in range(4)]
    with pytest.raises(NoLeader, match="why"):
        Connection((url, *dead), timeout_s=2.2, clock=idle_time, pause=idle_time.advance).request(method, "/v1/x")


def test_the_most_informative_error_of_all_rounds_is_raised(stub: Stub) -> None:
    replies = [respond(503, problem("no_leader")), hang_up]

    def reply(handler: BaseHTTPRequestHandler) -> None:
        replies.pop(0)(handler)

    url = stub(reply)
    with pytest.raises(NoLeader, match="why"):
        connection(url, REFUSING_URL, timeout_s=3.05).request("GET", "/v1/x")
    assert replies == []


def test_a_repeatable_write_is_sent_to_the_next_node_when_the_first_hangs_up(stub: Stub) -> None:
    addresses = stub(hang_up), stub(respond(200, {}))
    assert connection(*addresses).request("POST", "/v1/x", again=True).status == 200


def test_a_node_that_hangs_leaves_time_for_the_next_one(stub: Stub, idle_time: ManualClock) -> None:

    go_on = threading.Event()
    hung = stub(lambda handler: (go_on.wait(30), hang_up(handler))[1])
    try:
        answer = Connection(
            (hung, stub(respond(200, {}))), timeout_s=0.4, clock=idle_time, pause=idle_time.advance
        ).request("POST", "/v1/x", again=True)
    finally:
        go_on.set()
    assert answer.status == 200
