"""Route of batches: many changes of data in one request."""

from __future__ import annotations

import asyncio
from hashlib import blake2b
from typing import Annotated, Any, Final, Literal, get_args

import msgspec
from aiohttp import web
from msgspec import UNSET, Meta, UnsetType

from peercron.core.model.tokens import Scope
from peercron.errors import ConfigError, Problem
from peercron.http.body_fields import read_fields
from peercron.http.commit import IDEMPOTENCY_KEY_MAX
from peercron.http.request_parameters import Route
from peercron.http.response import json_response
from peercron.http.subrequests import InnerRequest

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


class BatchedResponse(msgspec.Struct):
    """The response to an operation: what a separate request would have got.

    body: its body as text
    base64: its body, if it is not text
    """

    status: int
    headers: dict[str, str]
    body: str | UnsetType = UNSET
    base64: bytes | UnsetType = UNSET


async def run_batch(request: web.Request) -> web.Response:
    """Carry out many operations at once, such as writes of keys. Each has a response of its own, in the same order.

    The operations are independent: some may fail and others succeed, and they may be carried out in any order. Each may
    have an Idempotency-Key. All responses are sent together, when the last operation is finished.
    """
    fields = await read_fields(request, "operations")
    operations = _operations(fields.values.get("operations"))
    key = request.headers.get("Idempotency-Key")
    inner = [_inner(request, operation, key and _own_key(key, n)) for n, operation in enumerate(operations)]
    responses = await asyncio.gather(*[each.respond() for each in inner])
    return json_response({"responses": [_batched(response) for response in responses]})


def _operations(given: Any) -> list[BatchedRequest]:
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


def _own_key(key: str, number: int) -> str:
    """Return the Idempotency-Key of an operation: the batch's key and a number, or a digest if that is too long."""
    own = f"{key}/{number}"
    return own if len(own) <= IDEMPOTENCY_KEY_MAX else blake2b(own.encode(), digest_size=32).hexdigest()


def _inner(request: web.Request, operation: BatchedRequest, key: str | None) -> InnerRequest:
    headers = {"Content-Type": "application/json"} | {str(name): text for name, text in operation.headers.items()}
    if key:  # an operation without its own Idempotency-Key gets one that is derived from the batch's key
        since = request.headers.get("Idempotency-Since")
        headers = {"Idempotency-Key": key} | ({"Idempotency-Since": since} if since else {}) | headers
    body = operation.base64 or operation.body.encode()
    return InnerRequest(request, method=operation.method, target=operation.path, headers=headers, body=body)


def _batched(response: web.Response) -> BatchedResponse:
    content = response.body
    assert isinstance(content, bytes)
    headers = dict(response.headers)
    try:
        return BatchedResponse(response.status, headers, body=content.decode())
    except UnicodeDecodeError:
        return BatchedResponse(response.status, headers, base64=content)


ROUTES = (Route("POST", "/v1/batch", run_batch, Scope.DATA),)
