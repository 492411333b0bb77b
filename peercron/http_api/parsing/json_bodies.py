"""Reads the JSON body of a request."""

from __future__ import annotations

from functools import partial
from typing import Any

from aiohttp import web

from peercron.formats.jobspec.written_values import json_as_written
from peercron.http_api.requests.body_fields import parse_json
from peercron.http_api.requests.errors import BadRequest


async def optional_json_body(request: web.Request) -> Any:
    """Return `json_body`, or {} if the body is empty."""
    # `request.can_read_body` would be False here if the body was read before.
    return await json_body(request) if await request.read() else {}


async def json_body(request: web.Request) -> Any:
    """Return the parsed JSON body, whose params are as they are written. Raises BadRequest if it is not JSON."""
    check_json_type(request)
    try:
        return json_as_written(partial(parse_json, await request.read()))
    except RecursionError:
        raise BadRequest("body", "is nested too deeply") from None


def check_json_type(request: web.Request) -> None:
    """Raise BadRequest unless the content type is JSON.

    This prevents cross-site request forgery: an HTML form can send a JSON body, but it cannot declare a JSON content
    type.
    """
    if request.content_type != "application/json" and not request.content_type.endswith("+json"):
        raise BadRequest("header.Content-Type", "must be application/json", code="media_type", status=415)
