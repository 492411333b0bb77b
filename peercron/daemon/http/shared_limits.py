"""Words the refusal at a limit that all namespaces share, for the sender of an HTTP request."""

from __future__ import annotations

from aiohttp import web

from peercron.daemon.http.interfaces import CLOCK, node_of
from peercron.daemon.http.rights import rights_of
from peercron.daemon.requests.shared_limits import Usages, refusal_in_words
from peercron.errors import Refused

USAGES: web.AppKey[Usages] = web.AppKey("usages", dict)


def message_for(request: web.Request, refused: Refused) -> str:
    return refusal_in_words(refused, node_of(request), rights_of(request), request.app[CLOCK], request.app[USAGES])
