"""Routes of calendars. A calendar is a named set of days that jobs include or exclude.

A day is written 2026-12-25, 2026-12-24..2027-01-01 (a range), 12-25 (every year) or sat (every week).
"""

from __future__ import annotations

from aiohttp import web

from peercron.access.rights import sees_calendar
from peercron.core.apply.slots.calendars import refusal_of_calendar
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.reasons import words
from peercron.errors import Refused
from peercron.formats.api import pools_and_calendars as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.auth.visible_node import visible_node
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.preconditions import expected_existence
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.writes.commit import commit
from peercron.previews.calendar_preview import notes_on_calendar


def calendar_view(state: ClusterState, name: str) -> api.Calendar:
    """Return the JSON of a calendar, with its days as they were written."""
    return {"name": name, "days": list(state.calendars[name])}


@serves(api.LIST_CALENDARS)
async def list_calendars(request: web.Request, _: NoQuery) -> api.CalendarList:
    """List the calendars in order of name."""
    state = await fresh_state(request)
    return {
        "calendars": [
            calendar_view(state, name) for name in sorted(state.calendars) if sees_calendar(rights_of(request), name)
        ]
    }


@serves(api.GET_CALENDAR)
async def get_calendar(request: web.Request, _: NoQuery) -> api.Calendar:
    """Read a calendar."""
    state, name = await fresh_state(request), request.match_info["name"]
    if name not in state.calendars:
        raise Refused("not_found", f"calendar {name} does not exist", state.index)
    return calendar_view(state, name)


@serves(api.PUT_CALENDAR)
async def put_calendar(request: web.Request, body: api.CalendarBody) -> api.SavedCalendar:
    """Create a calendar or replace its days. `notes` says which slots of its jobs that concerns."""
    name = request.match_info["name"]
    command = SetCalendar(name, tuple(body.days), expected_existence(request, "calendar"))
    state = await fresh_state(request) if body.dry_run else node_of(request).state
    refused = refusal_of_calendar(state, command)
    if body.dry_run and refused is not None:
        raise Refused(refused.code.value, words(refused.detail), state.index, reason=refused.detail)
    notes = (
        await notes_on_calendar(visible_node(request).state, command, request.app[CLOCK].wall_ms())
        if refused is None
        else []
    )
    if not body.dry_run:
        await commit(request, command)
    view: api.SavedCalendar = {"name": name, "days": list(command.rules)}
    return view | {"notes": notes} if notes else view


@serves(api.DELETE_CALENDAR)
async def delete_calendar(request: web.Request, _: NoQuery) -> api.RowDeleted:
    """Delete a calendar. Refused while a job uses it."""
    name = request.match_info["name"]
    await commit(request, DeleteCalendar(name))
    return {"deleted": name}
