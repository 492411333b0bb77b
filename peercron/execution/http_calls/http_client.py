"""All that HTTP calls and probes of URLs need of aiohttp. The lone node of an application imports it late."""

from __future__ import annotations

import asyncio
from concurrent.futures import Executor
from typing import Final

import aiohttp
from aiohttp import ClientError, ClientSession

from peercron.core.model.health_checks import UrlProbe
from peercron.execution.constants import CONNECT_S_MAX
from peercron.execution.http_calls.http_connections import OutsideConnector
from peercron.execution.http_calls.http_redirects import NotFollowed, RedirectChain
from peercron.execution.http_calls.http_request import open_session, run_headers, send_request
from peercron.execution.probes.limits import HEADER_BYTES_MAX, HEADERS_MAX
from peercron.execution.secrets.http_references import has_secrets, with_secrets
from peercron.system.net.tls.extra_authorities import trust_also, trust_for

__all__ = ["ClientError", "ClientSession", "NotFollowed", "RedirectChain", "has_secrets", "open_session", "run_headers"]
__all__ += ["open_probe_session", "probe_url", "reason_of", "send_request", "with_secrets"]

#: OpenSSL's codes for a certificate that no trusted authority has signed.
UNKNOWN_AUTHORITY: Final = frozenset({18, 19, 20, 21})


def reason_of(error: ClientError) -> str:
    """Return the reason of an attempt whose request has failed."""
    if isinstance(error, aiohttp.ServerTimeoutError):
        return f"no connection within {CONNECT_S_MAX:g} s"
    cause = error.certificate_error if isinstance(error, aiohttp.ClientConnectorCertificateError) else None
    is_unknown = getattr(cause, "verify_code", 0) in UNKNOWN_AUTHORITY
    advice = "; if the authority is your own, name its file in http.ca" * is_unknown
    return f"the call failed: {str(error) or type(error).__name__}{advice}"


def open_probe_session() -> ClientSession:
    """Return a session that reuses no connection, because that would not show whether the server accepts new ones."""
    return ClientSession(
        connector=OutsideConnector(limit=0, force_close=True),
        cookie_jar=aiohttp.DummyCookieJar(),
        max_line_size=HEADER_BYTES_MAX,
        max_field_size=HEADER_BYTES_MAX,
        max_headers=HEADERS_MAX,
    )


async def probe_url(session: ClientSession, probe: UrlProbe, threads: Executor) -> tuple[bool, str]:
    """Return whether the probe passes, and why. Raises OSError and ValueError."""
    trusted = await trust_for(probe.url)
    if probe.ca:
        trusted = await asyncio.get_running_loop().run_in_executor(threads, trust_also, probe.ca)
    try:
        async with session.get(probe.url, allow_redirects=False, ssl=trusted) as answer:
            well = answer.status in probe.expect_status if probe.expect_status else 200 <= answer.status < 300
            return well, f"HTTP {answer.status} {answer.reason or ''}".rstrip()
    except ClientError as error:
        if isinstance(error, OSError):  # also a timeout
            raise
        return False, str(error) or type(error).__name__
