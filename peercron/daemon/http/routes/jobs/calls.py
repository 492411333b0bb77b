"""The route that reads the result of a call, and can wait for it."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from peercron.core import rules
from peercron.core.feature_level import RELEASES, with_missing_members
from peercron.daemon.http.auth import authorize_again
from peercron.daemon.http.disconnects import is_disconnected
from peercron.daemon.http.endpoints import serves
from peercron.daemon.http.interfaces import CLOCK, node_of
from peercron.daemon.http.request_parameters import fresh_state, path_key, query_duration_ms
from peercron.daemon.http.response import WAIT_MS_MAX
from peercron.daemon.http.route_access import is_of_team
from peercron.daemon.http.visible_node import visible_node
from peercron.errors import Refused
from peercron.formats.api import queues as api
from peercron.views.calls import call_view, is_pending, queue_of_call

#: A result wakes its waiters. They also look this often, because the item may be purged, or the client may be gone.
LOOK_AGAIN_S: Final = 1.0


@serves(api.GET_CALL)
async def get_call(request: web.Request, _: api.CallQuery) -> api.CallView:
    """Read the status and the result of a call: an item that a Python job processes.

    With `wait`, the response comes as soon as the call has succeeded or finally failed, or when this time is over.
    """
    node, clock = node_of(request), request.app[CLOCK]
    until_s = clock.monotonic() + query_duration_ms(request, "wait", 0, max_ms=WAIT_MS_MAX) / 1_000
    state, queue, id_ = await fresh_state(request), path_key(request), int(request.match_info["id"])
    if state.level not in rules.CALL_RESULTS:
        release = RELEASES[rules.first_level(rules.CALL_RESULTS)]
        detail = f"results of calls are not kept until all members run peercron {release}"
        raise Refused("unsupported", with_missing_members(state, detail))
    if not 0 < id_ <= state.last_place and not is_of_team(request):  # the ids count the items of all teams
        raise Refused("not_found", f"this cluster never had an item {id_}")
    seen = visible_node(request)
    while is_pending(seen.state, queue, id_) and (left_s := until_s - clock.monotonic()) > 0:
        await node.wait_for(("call", queue_of_call(seen.state, queue, id_), str(id_)), min(left_s, LOOK_AGAIN_S))
        if is_disconnected(request):
            break
        authorize_again(request)
    return call_view(visible_node(request).state, queue, id_, clock.wall_ms())
