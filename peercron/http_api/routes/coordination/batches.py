"""Route of batches: many changes of data in one request."""

from __future__ import annotations

import asyncio
from hashlib import blake2b

from aiohttp import web

from peercron.formats.api import batches as api
from peercron.http_api.endpoints import serves
from peercron.http_api.requests.idempotency import IDEMPOTENCY_KEY_MAX
from peercron.http_api.server.subrequests import InnerRequest
from peercron.system.cooperative_iteration import in_parts, list_cooperatively

#: Number of operations that start in one turn of the event loop. Their commands share one entry of the log.
STARTED_AT_ONCE = 200


@serves(api.RUN)
async def run_batch(request: web.Request, body: api.BatchBody) -> api.BatchDone:
    """Carry out many operations at once, such as writes of keys. Each has a response of its own, in the same order.

    The operations are independent: some may fail and others succeed, and they may be carried out in any order. Each may
    have an Idempotency-Key. All responses are sent together, when the last operation is finished.
    """
    key = request.headers.get("Idempotency-Key")
    inner = await list_cooperatively(
        _inner(request, operation, key and _own_key(key, n)) for n, operation in enumerate(body.operations)
    )
    async with asyncio.TaskGroup() as group:
        tasks: list[asyncio.Task[web.Response]] = []
        for part in in_parts(inner, STARTED_AT_ONCE):
            tasks += [group.create_task(each.respond()) for each in part]
            await asyncio.sleep(0)
    return {"responses": await list_cooperatively(_batched(task.result()) for task in tasks)}


def _own_key(key: str, number: int) -> str:
    """Return the Idempotency-Key of an operation: the batch's key and a number, or a digest if that is too long."""
    own = f"{key}/{number}"
    return own if len(own) <= IDEMPOTENCY_KEY_MAX else blake2b(own.encode(), digest_size=32).hexdigest()


def _inner(request: web.Request, operation: api.BatchedRequest, key: str | None) -> InnerRequest:
    headers = {"Content-Type": "application/json"} | {str(name): text for name, text in operation.headers.items()}
    if key:  # an operation without its own Idempotency-Key gets one that is derived from the batch's key
        since = request.headers.get("Idempotency-Since")
        headers = {"Idempotency-Key": key} | ({"Idempotency-Since": since} if since else {}) | headers
    body = operation.base64 or operation.body.encode()
    return InnerRequest(request, method=operation.method, target=operation.path, headers=headers, body=body)


def _batched(response: web.Response) -> api.BatchedResponse:
    content = response.body
    assert isinstance(content, bytes)
    headers = dict(response.headers)
    try:
        return {"status": response.status, "headers": headers, "body": content.decode()}
    except UnicodeDecodeError:
        return {"status": response.status, "headers": headers, "base64": content}
