"""Batches: many changes of data in one request."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta

from peercron.api.field_types import JsonObject
from peercron.http.openapi.operation import Content, Operation
from peercron.http.routes.batches import OPERATIONS_MAX, BatchedRequest, BatchedResponse


class BatchBody(JsonObject):
    """The operations of a batch."""

    operations: Annotated[list[BatchedRequest], Meta(max_length=OPERATIONS_MAX)]


class BatchDone(JsonObject):
    """The responses, in the order of the operations."""

    responses: list[BatchedResponse]


_EXAMPLE: Final = {
    "operations": [
        {"method": "PUT", "path": "/v1/state/default/stock", "body": '{"apples": 7}'},
        {"method": "POST", "path": "/v1/state/default/sold:incr", "body": '{"by": 2}'},
    ]
}
OPERATIONS: Final = {
    "GET /v1/frames": Operation("openFrames", {101: Content(description="The connection is a WebSocket now")}),
    "POST /v1/batch": Operation("runBatch", {200: BatchDone}, body=Content(BatchBody, example=_EXAMPLE)),
}
