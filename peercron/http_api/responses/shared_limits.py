"""Words the refusal at a limit that all namespaces share, for the sender of an HTTP request."""

from __future__ import annotations

from aiohttp import web

from peercron.errors import Refused
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.requests.shared_limits import Usages, refusal_in_words

USAGES: web.AppKey[Usages] = web.AppKey("usages", dict)


def message_for(request: web.Request, refused: Refused) -> str:
    return refusal_in_words(refused, node_of(request), rights_of(request), request.app[CLOCK], request.app[USAGES])
