"""Requests the URL of an external watcher: a service that raises an alarm if no request comes."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping
from typing import Final

import aiohttp

from peercron.alerts.daemon_threads import in_daemon_thread
from peercron.alerts.failures import MeansMissing, NotHandedOver, NotSent
from peercron.alerts.senders import CONNECT_SHARE, NOT_CONNECTED
from peercron.core.model.alerts import PingSignal
from peercron.core.model.task_kinds import Reference
from peercron.system.host.references import Unresolved, resolve_reference
from peercron.system.net.tls.extra_authorities import trust_for
from peercron.system.service_steps import advised

#: Timeout of a request.
REQUEST_S: Final = 10.0
#: Healthchecks answers with status 200 and one of these texts if it has not counted a request.
IGNORED: Final = {
    "OK (not found)": "the watcher has no check with this URL",
    "OK (rate limited)": "the watcher gets too many requests for this URL",
}


async def request_url(session: aiohttp.ClientSession, url: str) -> None:
    """Request a URL. Raises NotSent, whose text omits the URL, since it may be a secret."""
    timeout = aiohttp.ClientTimeout(connect=REQUEST_S * CONNECT_SHARE)
    try:
        async with asyncio.timeout(REQUEST_S), session.get(url, timeout=timeout, ssl=await trust_for(url)) as response:
            problem = await _problem_of(response)
    except (aiohttp.ClientError, OSError, ValueError) as error:
        failure = NotHandedOver if isinstance(error, NOT_CONNECTED) else NotSent
        if isinstance(error, TimeoutError):
            raise failure(f"no answer within {REQUEST_S:g} s") from None
        reason = (error.strerror if isinstance(error, OSError) else "") or type(error).__name__
        raise failure(advised(reason, error)) from None
    if problem:
        raise NotSent(problem)


async def _problem_of(response: aiohttp.ClientResponse) -> str:
    """Return why the watcher has not counted a request, or ""."""
    if response.status >= 400:
        return f"HTTP {response.status}"
    try:
        start = await response.content.readexactly(max(map(len, IGNORED)))
    except asyncio.IncompleteReadError as short:
        start = short.partial
    answer = start.decode(errors="replace").strip()
    return f'HTTP {response.status} "{answer}": {IGNORED[answer]}' if answer in IGNORED else ""


async def ping_url(
    url: str, reference: Reference | None, signal: PingSignal | None, stored: Callable[[], Mapping[str, str]] = dict
) -> str:
    """Return a job's URL for a signal, or for a success. Raises MeansMissing, which does not contain the URL.

    `stored` returns the stored secrets that the reference may name, or raises Unresolved.
    """
    if reference is not None:
        try:
            async with asyncio.timeout(REQUEST_S):
                url = await in_daemon_thread(lambda: resolve_reference("ping", reference, os.environ, stored()))
        except TimeoutError:
            raise MeansMissing(f"ping: {reference.value} was not read within {REQUEST_S:g} s") from None
        except (Unresolved, OSError) as error:
            raise MeansMissing(advised(str(error), error)) from None
        if not url.startswith(("http://", "https://")):
            raise MeansMissing(f"ping: {reference.source} {reference.value} must have a URL with http:// or https://")
    if signal is None:
        return url
    base, mark, query = url.partition("#")[0].partition("?")
    return f"{base.rstrip('/')}/{signal}{mark}{query}"
