"""Which error a client raises for a response, a missing response or a failed connection."""

from __future__ import annotations

import http.client
import ssl
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.client.errors import (
    CertificateRefused,
    error_of,
    foreign_response_error,
    more_informative,
    no_response_error,
    parse_stream_line,
    reason_of,
)
from peercron.errors import Busy, Compacted, NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable


@pytest.mark.parametrize(
    ("first", "second", "kept"),
    [
        (Unreachable("1"), Unreachable("2"), "2"),
        (Unreachable("1"), NoLeader("2"), "2"),
        (NoLeader("1"), Unreachable("2"), "1"),
        (CertificateRefused("1"), Unreachable("2"), "1"),
        (CertificateRefused("1"), CertificateRefused("2"), "2"),
        (NoLeader("1"), Busy("2"), "2"),
        (OutcomeUnknown("1"), Busy("2"), "1"),
    ],
)
def test_the_error_that_says_more_is_kept(first: PeercronError, second: PeercronError, kept: str) -> None:
    assert str(more_informative(first, second)) == kept


@pytest.mark.parametrize(
    ("status", "method", "kind"),
    [
        (200, "PUT", Unreachable),
        (499, "PUT", Unreachable),
        (500, "PUT", OutcomeUnknown),
        (500, "GET", Unreachable),
    ],
)
def test_a_gateway_that_fails_may_have_passed_a_write_on(status: int, method: str, kind: type) -> None:
    assert foreign_response_error(status, "0", "a", method) is None
    for error in (foreign_response_error(status, None, "a", method), error_of(status, b"<html>", "a", method)):
        assert type(error) is kind
        assert str(error).startswith(f"a is not a peercron node: unexpected HTTP {status} response")


@pytest.mark.parametrize(
    ("status", "advice"),
    [(401, "sign in"), (403, "sign in"), (404, "prefix"), (413, "size"), (502, "reach its node"), (504, "timeout")],
)
def test_the_usual_answers_of_a_reverse_proxy_get_advice(status: int, advice: str) -> None:
    assert advice in str(foreign_response_error(status, None, "a", "GET")).partition("; if it is a proxy, ")[2]
    assert "proxy" not in str(foreign_response_error(200, None, "a", "GET"))


def test_only_a_write_without_a_response_has_an_unknown_outcome() -> None:
    errors = [no_response_error("a", method, "timed out") for method in ("GET", "HEAD", "PUT")]
    assert [type(error) for error in errors] == [Unreachable, Unreachable, OutcomeUnknown]


@pytest.mark.parametrize(
    ("body", "error"),
    [
        (b'{"code": "compacted", "detail": "why", "index": 4}', Compacted(4, "why")),
        (b'{"code": "compacted", "detail": "why"}', Compacted(0, "why")),
        (b'{"code": "stale_session", "detail": "why"}', NoLeader("why")),
        (b'{"code": "conflict", "detail": "why", "errors": []}', Refused("conflict", "why")),
    ],
)
def test_a_problem_becomes_an_error(body: bytes, error: PeercronError) -> None:
    found = error_of(400, body, "a")
    assert (type(found), vars(found), str(found)) == (type(error), vars(error), str(error))


@pytest.mark.parametrize(
    ("line", "row"),
    [(b"\n", None), (b"id: 1\n", None), (b'data: {"a": 1}\n', {"a": 1}), (b'{"a": 1}\n', {"a": 1})],
)
def test_only_some_lines_of_a_stream_have_a_row(line: bytes, row: dict[str, Any] | None) -> None:
    assert parse_stream_line(line) == row


def _refused(message: str) -> ssl.SSLCertVerificationError:
    error = ssl.SSLCertVerificationError(1, "certificate verify failed")
    error.verify_message = message
    return error


ADVICE = (
    "; name the file of the cluster's certificate authority with --cacert or PEERCRON_CACERT; "
    "with --tls auto, an access token is enough, and must end with the pin, which "
    "`peercron authority --pin --secret-file FILE` prints "
    "(add --cluster NAME if the cluster has a name)"
)


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (TimeoutError(), "timed out"),
        (OSError(111, "Connection refused"), "Connection refused"),
        (ValueError("odd"), "odd"),
        (ValueError(), "ValueError"),
        (http.client.IncompleteRead(b""), "the response was cut off"),
        (http.client.RemoteDisconnected("closed"), "closed"),
        (_refused("certificate has expired."), "its TLS certificate is refused: certificate has expired"),
        (_refused("unable to get issuer"), f"its TLS certificate is refused: unable to get issuer{ADVICE}"),
        (_refused("self-signed"), f"its TLS certificate is refused: self-signed{ADVICE}"),
    ],
)
def test_a_failed_connection_has_a_short_reason(error: Exception, reason: str) -> None:
    assert reason_of(error) == reason
    if isinstance(error, ssl.SSLCertVerificationError):
        wrapped: Any = SimpleNamespace(certificate_error=error)  # aiohttp wraps the error like this
        assert reason_of(wrapped) == reason


def test_bytes_of_another_server_are_not_shown() -> None:
    assert "not an HTTP server" in reason_of(http.client.BadStatusLine("\x1b[2J"))
