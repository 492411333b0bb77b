"""Routes by which a member asks this node to send an alert, a mail or a request that it cannot send itself."""

from __future__ import annotations

from typing import Final

import msgspec
from aiohttp import web

from peercron.formats.api import relays as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.service_steps import step_views
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import BACKGROUND, node_of
from peercron.http_api.responses.errors import BadRequest
from peercron.node.outgoing.errands import decode_errand

#: An alert about thousands of jobs exceeds the usual limit for bodies.
ERRAND_BYTES_MAX: Final = 32 << 20


@serves(api.MEANS)
async def read_means(request: web.Request, _: NoQuery) -> api.Means:
    """Say with which settings this node can send for another member. Members call this."""
    settings = node_of(request).settings
    return {"smtp": bool(settings.smtp), "beat": bool(settings.beat)}


@serves(api.RELAY)
async def relay(request: web.Request, _: NoQuery) -> api.Relayed:
    """Make one try to send an alert, a mail, a ping or the beat for another member. Members call this."""
    try:
        errand = decode_errand(await request.clone(client_max_size=ERRAND_BYTES_MAX).read())
    except msgspec.MsgspecError as error:
        raise BadRequest("body", str(error)) from None
    outcome = await errand.carry_out(node_of(request).settings, request.app[BACKGROUND].outbox)
    return {"outcome": msgspec.to_builtins(outcome, enc_hook=str), "steps": step_views(outcome.text)}
