"""Lets both ends of a failed TLS handshake learn the reason.

Without this module, asyncio closes the connection before it sends the alert that says why (CPython issue 98078). The
peer would only see a closed connection.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar, Token
from typing import Final

from peercron.system.service_steps import advised, change_setting

_SAME: Final = "with --tls auto, all nodes need the same secret and the same --cluster"
_ISSUER: Final = f"with your own certificates, --tls-ca needs its issuer; {_SAME}"
_CLOCKS: Final = "compare the clocks of both hosts"
_NO_TLS: Final = advised(
    "the peer does not use TLS; give all nodes the same --tls, or all a certificate", change_setting("--tls")
)
#: OpenSSL's code for a refused certificate -> the remedy. 9: not yet valid; 10: expired; 19, 20: unknown issuer.
_REMEDIES: Final = {9: _CLOCKS, 10: _CLOCKS, 19: _ISSUER, 20: _ISSUER}
#: OpenSSL's name of an alert or an error -> a text for users that explains it.
_REASONS: Final = {
    "TLSV1_ALERT_UNKNOWN_CA": (
        f"the peer (see its --tls-ca) does not trust the issuer of this node's certificate; {_SAME}"
    ),
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": (
        f"the peer says that this node's certificate or its issuer has expired; {_CLOCKS}"
    ),
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE": "the peer says that this node's certificate is not valid for this use",
    "SSLV3_ALERT_BAD_CERTIFICATE": (
        f"the peer refuses this node's certificate; is it valid for this node's address? If so, {_CLOCKS}"
    ),
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "the peer refuses this node's certificate",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the peer requires a certificate",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the peer showed no certificate",
    "WRONG_VERSION_NUMBER": _NO_TLS,
    "HTTP_REQUEST": _NO_TLS,
}
#: Errors that show that the peer does not use TLS. Such a peer gets no alert.
_WITHOUT_ALERT: Final = frozenset({"WRONG_VERSION_NUMBER", "HTTP_REQUEST"})
#: The errors of failed handshakes in the current task. `tls_errors` creates the list, and `HandshakeObject` fills it.
_failures: ContextVar[list[ssl.SSLError]] = ContextVar("failures")


class HandshakeObject(ssl.SSLObject):
    """A TLS connection that sends the alert of a failed handshake. To be used as `SSLContext.sslobject_class`."""

    _has_failed = False

    def do_handshake(self) -> None:
        """Continue the handshake.

        If the handshake fails and the peer must get an alert, this method pretends to wait for more data. That makes
        asyncio send the alert. asyncio ends the handshake when the peer closes the connection, or after a timeout.
        """
        if self._has_failed:
            raise ssl.SSLWantReadError
        try:
            super().do_handshake()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
            raise
        except ssl.SSLError as error:
            failures = _failures.get(None)
            if failures is None:
                raise
            failures.append(error)
            if error.reason in _WITHOUT_ALERT:
                raise
            self._has_failed = True
            raise ssl.SSLWantReadError from None


@contextmanager
def tls_errors() -> Iterator[None]:
    """Raise the original ssl.SSLError if a handshake in the block fails. asyncio may raise a less specific error.

    Use this around the call that opens a connection.
    """
    failures: list[ssl.SSLError] = []
    token: Token[list[ssl.SSLError]] | None = _failures.set(failures)
    try:
        yield
    except GeneratorExit:
        # The garbage collector is closing the coroutine from outside its task. Skip the reset of `_failures` below,
        # because it works only in the context of that task.
        token = None
        raise
    except OSError as error:
        raise (failures[0] if failures else error) from None
    finally:
        if token is not None:
            _failures.reset(token)


def is_closed_here(error: ssl.SSLError) -> bool:
    """Return whether the error only says that the peer sent data after this side had closed, as when a node stops."""
    return getattr(error, "reason", None) == "APPLICATION_DATA_AFTER_CLOSE_NOTIFY"


def reason_of(error: Exception) -> str:
    """Return a text for users that says why a TLS connection could not be made."""
    if isinstance(error, ssl.SSLCertVerificationError):
        reason = f"the peer's certificate is refused: {error.verify_message.rstrip('.')}"
        return f"{reason}; {_REMEDIES[error.verify_code]}" if error.verify_code in _REMEDIES else reason
    if isinstance(error, ssl.SSLError) and error.reason:
        return _REASONS.get(error.reason, error.reason.lower().replace("_", " "))
    return advised(str(error), error)


def tls_failure(error: Exception) -> str:
    """Return `reason_of` for the log of refused peers."""
    reason = reason_of(error)
    return advised(f"TLS: {reason}", reason)


def is_without_tls(error: BaseException) -> bool:
    """Return whether a handshake has failed because the other end speaks plain text."""
    cause = getattr(error, "os_error", error)  # aiohttp keeps the error of ssl in this attribute
    return isinstance(cause, ssl.SSLError) and cause.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
