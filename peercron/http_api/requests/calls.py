"""Puts, cancels and moves the items of calls, and reads their results. The HTTP routes describe each request."""

from __future__ import annotations

import base64
import json
import re
from typing import Final
from urllib.parse import unquote

import msgspec

from peercron.core.commands.message_queues import CancelItem, PutItem, RescheduleItem
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import queues as api
from peercron.formats.api.field_types import millis
from peercron.http_api.requests.errors import BadRequest
from peercron.http_api.requests.interfaces import Request, Routes
from peercron.http_api.requests.parameters import WAIT_MS_MAX, query_duration_ms
from peercron.views.runs.calls import call_view, is_pending, queue_of_call

#: A result wakes its waiters. They also look this often, because the item may be purged, or the client may be gone.
LOOK_AGAIN_S: Final = 1.0


async def put_item(request: Request, body: api.ItemBody) -> api.ItemPut:
    payload, is_binary = _payload(body)
    is_call = "Peercron-Call" in request.headers
    at_ms, callee = _at_ms(request), unquote(_header(request, "Peercron-Callee", api.CALLEE))
    headers = _call_headers(request) or ("{}" if is_call and not callee else "")
    command = PutItem(
        *_namespace_and_name(request),
        payload,
        is_binary,
        key=body.key or "",
        priority=body.priority,
        group=body.group or "",
        delay_ms=millis(body.delay),
        marks_duplicate=True,
        has_lasting_id=is_call,
        at_ms=at_ms,
        callee=callee,
        has_one_run="Peercron-One-Run" in request.headers,
        headers=headers,
    )
    done = await request.commit(command)
    id_ = int(done.value or 0)
    return {"queue": _key(request), "id": abs(id_), "added": id_ >= done.index}


async def cancel_item(request: Request, body: api.WaitingItemBody) -> api.ItemChanged:
    done = await request.commit(CancelItem(*_namespace_and_name(request), body.id, body.key or ""))
    return {"queue": _key(request), "id": int(done.value or 0) or None}


async def reschedule_item(request: Request, body: api.RescheduleBody) -> api.ItemChanged:
    command = RescheduleItem(
        *_namespace_and_name(request), body.id, body.key or "", millis(body.delay), _at_ms(request)
    )
    return {"queue": _key(request), "id": int((await request.commit(command)).value or 0) or None}


async def get_call(request: Request, query: api.CallQuery) -> api.CallView:
    node, clock = request.node, request.clock
    until_s = clock.monotonic() + query_duration_ms({"wait": query.wait}, "wait", 0, max_ms=WAIT_MS_MAX) / 1_000
    state, queue, id_ = await request.fresh_state(), _key(request), int(request.names["id"])
    if not 0 < id_ <= state.last_place and not request.is_of_team:  # the ids count the items of all teams
        raise Refused("not_found", f"this cluster never had an item {id_}")
    while is_pending(seen := request.visible_state(), queue, id_) and (left_s := until_s - clock.monotonic()) > 0:
        await node.wait_for(("call", queue_of_call(seen, queue, id_), str(id_)), min(left_s, LOOK_AGAIN_S))
        if not request.still_waits():
            break
    return call_view(request.visible_state(), queue, id_, clock.wall_ms())


def _at_ms(request: Request) -> int | None:
    return int(text) if (text := _header(request, "Peercron-At", api.UNIX_MS)) else None


def _call_headers(request: Request) -> str:
    """Return the headers of a call as its item stores them, or ""."""
    if not (text := _header(request, "Peercron-Call-Headers", api.CALL_HEADERS)):
        return ""
    try:
        return json.dumps(msgspec.json.decode(base64.b64decode(text), type=dict[str, str]), separators=(",", ":"))
    except (ValueError, msgspec.DecodeError):
        raise BadRequest("header.Peercron-Call-Headers", "must be Base64 of a JSON object of texts") from None


def _header(request: Request, name: str, pattern: str) -> str:
    """Return an option of a call, or ""."""
    text = request.headers.get(name, "")
    if not re.fullmatch(pattern, text):
        raise BadRequest(f"header.{name}", f"must match {pattern}")
    return text


def _payload(body: api.ItemBody) -> tuple[bytes, bool]:
    """Return the payload of a new item, and whether it is binary (not JSON)."""
    if (body.payload is msgspec.UNSET) == (body.payload_base64 is msgspec.UNSET):
        raise ConfigError([Problem("payload", "exactly one of payload (any JSON) and payload_base64 is required")])
    if body.payload_base64 is msgspec.UNSET:
        return msgspec.json.encode(body.payload), False
    return base64.b64decode(body.payload_base64), True


def _namespace_and_name(request: Request) -> tuple[str, str]:
    return request.names["namespace"], request.names["name"]


def _key(request: Request) -> str:
    return "/".join(_namespace_and_name(request))


ROUTES: Final[Routes] = {
    api.PUT_ITEM: put_item,
    api.GET_CALL: get_call,
    api.CANCEL_ITEM: cancel_item,
    api.RESCHEDULE_ITEM: reschedule_item,
}
