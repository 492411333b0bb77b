"""Turns failed requests into exceptions of peercron.errors, and parses the lines of streaming responses."""

from __future__ import annotations

import http.client
import json
import ssl
from typing import Any, Final

from peercron.clock import SystemClock
from peercron.errors import (
    Busy,
    Compacted,
    ConfigError,
    NoLeader,
    OutcomeUnknown,
    PeercronError,
    Problem,
    Refused,
    Unreachable,
)
from peercron.formats.service_steps import received
from peercron.system.service_steps import advised, change_setting
from peercron.units import format_instant

#: Methods that may be sent again after an attempt with an unknown outcome.
SAFE = frozenset({"GET", "HEAD"})
#: Every response of a node has this header, whatever its status is.
NODE_HEADER: Final = "Peercron-Index"
NOT_HTTP: Final = "it is not an HTTP server; by default, the HTTP port of a node is its --peers port + 1000"
PEER_PORT: Final = advised(
    "it asks for a client certificate, like the --peers port of a node; give the HTTP port in --addr, by default 8400",
    change_setting("--addr"),
)
CUT_OFF: Final = "the response was cut off"
TIMED_OUT: Final = "timed out"
CERTIFICATE_REFUSED: Final = "certificate is refused"
#: Without the name of the cluster, the command prints the pin of another authority.
PRINTS_PIN: Final = (
    "`peercron authority --pin --secret-file FILE` prints (add --cluster NAME if the cluster has a name)"
)
_NEEDS_PIN: Final = f"with --tls auto, an access token is enough, and must end with the pin, which {PRINTS_PIN}"
#: Nodes send a heartbeat on a stream every five seconds. A stream that is silent for this long is dead.
STREAM_SILENCE_S: Final = 15.0
#: OpenSSL's codes for a certificate that is not valid yet, or has expired.
_OUT_OF_TIME: Final = (9, 10)
_SIGN_IN: Final = "it must let requests with a token through without asking them to sign in"
#: The likely cause of a status that a reverse proxy sends instead of the response of its node.
_PROXY_ADVICE: Final = {
    401: _SIGN_IN,
    403: _SIGN_IN,
    404: "the address may lack a prefix, such as /cron",
    413: "raise its limit for the size of requests",
    502: "it cannot reach its node",
    504: "its timeout has ended the request",
}


class ResultDropped(OutcomeUnknown):
    """The cluster may have dropped the result of an earlier try, so it refuses all further tries."""


class CredentialEnded(Refused):
    """The credential belongs to an attempt that has ended. The node has not looked at the request."""


class CertificateRefused(Unreachable):
    """The client does not trust the certificate of the node; nothing happened."""


def more_informative(first: PeercronError, second: PeercronError) -> PeercronError:
    """Return the error that tells more about the request.

    Prefers OutcomeUnknown to all other errors, because the request may have been carried out. Prefers any other error
    to Unreachable, and a refused certificate to a node that is down or slow, because it needs an operator. Otherwise
    returns `second`, because it is newer.
    """
    if isinstance(first, OutcomeUnknown):
        return first
    if isinstance(first, CertificateRefused) and type(second) is Unreachable:
        return first
    return first if isinstance(second, Unreachable) and not isinstance(first, Unreachable) else second


def foreign_response_error(status: int, node_header: str | None, where: str, method: str) -> PeercronError | None:
    """Return an error if the response does not come from a peercron node, or None if it does.

    A response without NODE_HEADER does not come from a node, even if its status is 200.
    """
    if node_header is not None:
        return None
    return _not_a_node(f"unexpected HTTP {status} response (no {NODE_HEADER} header)", status, where, method)


def error_of(status: int, body: bytes, where: str, method: str = "GET") -> PeercronError:
    """Return the exception for a problem+json response to a request with this method."""
    try:
        problem = json.loads(body)
        code, detail = str(problem["code"]), str(problem["detail"])
        found = [Problem(str(each["path"]), str(each["message"])) for each in problem.get("errors", ())]
    except (ValueError, KeyError, TypeError):
        return _not_a_node(f"unexpected HTTP {status} response (not problem+json)", status, where, method)
    error = _error_of_problem(status, problem, code, detail, found)
    error.args = (received(error.message, problem.get("steps")),)
    return error


def _error_of_problem(status: int, problem: Any, code: str, detail: str, found: list[Problem]) -> PeercronError:
    match code:
        case "no_leader" | "stale_session":
            return NoLeader(detail)
        case "busy":
            return Busy(detail)
        case "unknown_outcome":
            return ResultDropped(detail) if "index" in problem else OutcomeUnknown(detail)
        case "stale_token" if status == http.client.UNAUTHORIZED:
            return CredentialEnded(code, detail)
        case "compacted":
            return Compacted(int(problem.get("index", 0)), detail)
        case _ if found:
            return ConfigError(found)
        case _ if "reason" in problem:
            from peercron.core.reasons import coded  # imported here, because it loads the texts of all reasons

            return Refused(code, detail, reason=coded(*problem["reason"]))
        case _:
            return Refused(code, detail)


def parse_stream_line(line: bytes) -> dict[str, Any] | None:
    """Parse one line of a stream of JSON lines or server-sent events. Return its JSON object, or None if it has none.

    Raises:
        Compacted: some of the requested rows are no longer kept.
        NoLeader: this node cannot continue the stream, but another one may.
    """
    text = line.removeprefix(b"data: ")
    if not text.startswith(b"{"):
        return None  # an empty line, or the "id:" or "event:" line of a server-sent event
    row: dict[str, Any] = json.loads(text)
    error = row.get("error")
    if error is None:
        return row
    if error["code"] == "compacted":
        raise Compacted(error["index"], error["detail"])
    raise NoLeader(error["detail"])


def _not_a_node(why: str, status: int, where: str, method: str) -> PeercronError:
    if advice := _PROXY_ADVICE.get(status):
        why += f"; if it is a proxy, {advice}"
    # A gateway may answer with an error although it has passed the request on to a node.
    if status >= http.client.INTERNAL_SERVER_ERROR and method not in SAFE:
        return OutcomeUnknown(
            f"{where} is not a peercron node: {why}; a node behind it may have carried out the request"
        )
    return Unreachable(f"{where} is not a peercron node: {why}")


def no_response_error(where: str, method: str, reason: str) -> PeercronError:
    """Return the error for a request that was sent and not answered."""
    if method in SAFE:
        return Unreachable(f"no response from {where}: {reason}")
    return OutcomeUnknown(f"no response from {where}: {reason}; the request may have been carried out")


def reason_of(error: BaseException) -> str:
    """Describe an error of the network or of `http.client` in a few words."""
    if isinstance(error, TimeoutError):
        return TIMED_OUT
    if (refused := verification_error(error)) is not None:
        return _certificate_reason(refused)
    if isinstance(error, http.client.BadStatusLine) and not isinstance(error, http.client.RemoteDisconnected):
        return NOT_HTTP  # the error's own text has bytes from the server, which may harm a terminal
    if isinstance(error, http.client.IncompleteRead):
        return CUT_OFF
    return getattr(error, "strerror", None) or str(error) or type(error).__name__


def verification_error(error: BaseException) -> ssl.SSLCertVerificationError | None:
    """Return the error of `ssl` if a server's certificate was refused."""
    cause = getattr(error, "certificate_error", error)  # aiohttp keeps the error of ssl in this attribute
    return cause if isinstance(cause, ssl.SSLCertVerificationError) else None


def is_unknown_issuer(error: ssl.SSLCertVerificationError) -> bool:
    return "issuer" in error.verify_message or "self-signed" in error.verify_message


def _certificate_reason(error: ssl.SSLCertVerificationError) -> str:
    reason = f"its TLS {CERTIFICATE_REFUSED}: {error.verify_message.rstrip('.')}"
    if is_unknown_issuer(error):
        return (
            f"{reason}; name the file of the cluster's certificate authority with --cacert or PEERCRON_CACERT; "
            f"{_NEEDS_PIN}"
        )
    if getattr(error, "verify_code", 0) in _OUT_OF_TIME:
        today = format_instant(SystemClock().wall_ms())[:10]
        return f"{reason}; this host's date is {today}: correct its clock or that of the node, if one is wrong"
    return reason
