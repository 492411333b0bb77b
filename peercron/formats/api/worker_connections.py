"""The connection between a worker and its voter."""

from typing import Final

from peercron.formats.api.endpoint import Access, Content, Endpoint, NoQuery, NotJson

CONNECT: Final = Endpoint[NoQuery, NotJson](
    "connectWorker",
    "GET",
    "/v1/workers:connect",
    None,
    Access.OPEN,
    responses={101: Content(description="The connection is a WebSocket now")},
    extra_errors=(429,),
)
