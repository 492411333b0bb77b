"""Route of the API description: all routes as an OpenAPI 3.1 document."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import msgspec
from aiohttp import web

from peercron.formats.api import cluster as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.auth.auth import refuse_strangers
from peercron.http_api.endpoints import serves_response
from peercron.http_api.parsing.request_parameters import Route
from peercron.http_api.responses.response import cacheable_response, content_etag


class OpenApiContent:
    """The OpenAPI document as JSON. It is made at the first request and then kept.

    >>> document = OpenApiContent(ROUTES)       # doctest: +SKIP
    >>> await document.content()                # doctest: +SKIP
    """

    def __init__(self, routes: Iterable[Route]) -> None:
        self._routes = tuple(routes)
        self._content = b""
        self.etag = ""

    async def content(self) -> bytes:
        if not self._content:
            # Making the document takes tens of milliseconds, so do it in a thread.
            self._content = await asyncio.to_thread(self._encode)
            self.etag = content_etag(self._content)
        return self._content

    def _encode(self) -> bytes:
        # Import the package only here, because the import is slow and most nodes never need the document.
        from peercron.http_api.openapi.document import document

        return msgspec.json.encode(document(self._routes))


OPENAPI: web.AppKey[OpenApiContent] = web.AppKey("openapi", OpenApiContent)


@serves_response(api.DESCRIBE)
async def openapi(request: web.Request, _: NoQuery) -> web.Response:
    """Read the OpenAPI description of all routes. Works without a leader. The ETag changes with the node's version.

    Other users and other hosts need an access token, with any scope.
    """
    refuse_strangers(request)
    document = request.app[OPENAPI]
    body = await document.content()
    return cacheable_response(request, body, document.etag, "application/json")
