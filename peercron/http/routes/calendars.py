"""Routes of calendars. A calendar is a named set of days that jobs include or exclude.

A day is written 2026-12-25, 2026-12-24..2027-01-01 (a range), 12-25 (every year) or sat (every week).
"""

from __future__ import annotations

from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import DeleteCalendar, SetCalendar
from peercron.http.routes.named_row_routes import NamedTable


def calendar_view(state: ClusterState, name: str) -> dict[str, Any]:
    """Return the JSON of a calendar, with its days as they were written."""
    return {"name": name, "days": list(state.calendars[name])}


def _is_list_of_texts(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(day, str) for day in value)


CALENDARS = NamedTable(
    kind="calendar",
    rows=lambda state: state.calendars,
    view=calendar_view,
    field="days",
    is_valid=_is_list_of_texts,
    must_be='a list of days, such as ["2026-12-25", "12-31", "sat"]',
    put=lambda name, days: SetCalendar(name, tuple(days)),
    delete=DeleteCalendar,
)
ROUTES = tuple(CALENDARS.routes())
