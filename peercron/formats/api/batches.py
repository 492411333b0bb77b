"""Batches: many changes of data in one request."""

from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict, get_args

import msgspec
from msgspec import Meta

from peercron.core.model.tokens import Scope
from peercron.errors import ConfigError, Problem
from peercron.formats.api.endpoint import Access, Content, Endpoint, NoQuery, NotJson
from peercron.formats.api.field_types import JsonObject, parsed_by
from peercron.formats.api.frames import PATH as FRAMES_PATH

OPERATIONS_MAX: Final = 1_000
#: Headers that an operation may have. Every operation uses the access token of the batch.
OwnHeader = Literal["Content-Type", "Idempotency-Key", "Idempotency-Since", "If-Match", "If-None-Match"]


#: Maps a field of an operation to the error message for an invalid value of that field.
_FORMS: Final = {
    "method": "must be PUT, POST or DELETE",
    "path": "must be the path of a route, percent-encoded, like /v1/state/default/my%20key",
    "headers": f"must be an object whose values are text; the allowed names are {', '.join(get_args(OwnHeader))}",
}


class BatchedRequest(msgspec.Struct, forbid_unknown_fields=True):
    """An operation of a batch: a request to another route that requires the scope `data`.

    path: path and query
    headers: its own headers; Content-Type is application/json by default
    body: its body as text
    base64: its body, if it is not text
    """

    method: Literal["PUT", "POST", "DELETE"]
    path: Annotated[str, Meta(pattern="^/[!-~]*$")]
    headers: dict[OwnHeader, str] = {}
    body: str = ""
    base64: bytes = b""


class BatchedResponse(TypedDict):
    """The response to an operation: what a separate request would have got.

    body: its body as text
    base64: its body, if it is not text
    """

    status: int
    headers: dict[str, str]
    body: NotRequired[str]
    base64: NotRequired[bytes]


def _operations(given: Any) -> list[BatchedRequest]:
    """Return the operations. Raises ConfigError, not ValueError, because the error names a place in the list."""
    try:
        operations = msgspec.convert(given, list[BatchedRequest])
    except msgspec.ValidationError as error:
        message, _, place = str(error).partition(" - at ")
        path = f"operations{place.partition('$')[2].rstrip('`')}"
        raise ConfigError([Problem(path, _FORMS.get(path.rpartition("].")[2], message))]) from None
    for n, operation in enumerate(operations):
        if operation.body and operation.base64:
            raise ConfigError([Problem(f"operations[{n}]", "give only one of body and base64")])
    if len(operations) > OPERATIONS_MAX:
        raise ConfigError(
            [Problem("operations", f"must be at most {OPERATIONS_MAX} operations, not {len(operations)}")]
        )
    return operations


class BatchBody(JsonObject):
    """The operations of a batch."""

    operations: Annotated[list[BatchedRequest], Meta(max_length=OPERATIONS_MAX), parsed_by(_operations)]


class BatchDone(TypedDict):
    """The responses, in the order of the operations."""

    responses: list[BatchedResponse]


_EXAMPLE: Final = {
    "operations": [
        {"method": "PUT", "path": "/v1/state/default/stock", "body": '{"apples": 7}'},
        {"method": "POST", "path": "/v1/state/default/sold:incr", "body": '{"by": 2}'},
    ]
}
RUN: Final = Endpoint[BatchBody, BatchDone]("runBatch", "POST", "/v1/batch", Scope.DATA, Access.INNER, example=_EXAMPLE)
OPEN_FRAMES: Final = Endpoint[NoQuery, NotJson](
    "openFrames",
    "GET",
    FRAMES_PATH,
    Scope.DATA,
    Access.INNER,
    responses={101: Content(description="The connection is a WebSocket now")},
)
