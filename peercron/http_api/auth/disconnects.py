"""Detects that the client of a request has disconnected, or has lost its rights."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from aiohttp import web

from peercron.errors import PeercronError, Refused
from peercron.formats.api.credentials import is_token
from peercron.http_api.auth.auth import authorize_again, bearer_token, proxy_user
from peercron.node.coordination.disconnects import IsAbandoned


def is_disconnected(request: web.Request) -> bool:
    """Tell whether the client has closed the connection of this request."""
    return request.transport is None or request.transport.is_closing()


@contextmanager
def watch_caller(request: web.Request) -> Iterator[IsAbandoned]:
    """Yield a test of whether a waiting request must get nothing. If it has lost its rights, the block raises Refused.

    The root credential cannot be revoked, and what a run waits for ends with the run. So these are not checked again.
    """
    is_revocable = is_token(bearer_token(request)) or proxy_user(request) is not None
    refusals: list[Refused] = []

    def is_abandoned() -> bool:
        if is_revocable and not refusals:
            try:
                authorize_again(request)
            except Refused as refused:
                refusals.append(refused)
        return bool(refusals) or is_disconnected(request)

    try:
        yield is_abandoned
    except PeercronError:
        if not refusals:
            raise
    if refusals:
        raise refusals[0]
