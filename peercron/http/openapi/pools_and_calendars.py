"""Pools limit how many attempts run at the same time. Calendars are named sets of days that jobs include or exclude."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta

from peercron.api.field_types import DATE, MONTH_DAY, Count, JsonObject
from peercron.core.limits import CALENDAR_RULES_MAX, POOL_SIZE_MAX
from peercron.core.schedule.calendars import WEEKDAYS
from peercron.http.openapi.operation import Operation

_Size = Annotated[int, Meta(ge=0, le=POOL_SIZE_MAX, description="0: nothing runs")]
_Day = Annotated[str, Meta(pattern=rf"^({DATE}(\.\.{DATE})?|{MONTH_DAY}|{'|'.join(WEEKDAYS)})$")]
_Days = Annotated[
    list[_Day],
    Meta(
        min_length=1,
        max_length=CALENDAR_RULES_MAX,
        description="days such as 2026-12-25, 2026-12-24..2027-01-01 (a range), 12-25 (every year) or sat (every week)",
    ),
]


class PoolBody(JsonObject):
    """How many attempts of the pool's jobs may run at the same time."""

    size: _Size


class Pool(JsonObject):
    """A pool.

    used: number of its live attempts
    waiting: ids of the runs that wait for the pool, the next one first
    """

    name: str
    size: _Size
    used: Count
    waiting: list[str]


class PoolList(JsonObject):
    """Pools in order of name."""

    pools: list[Pool]


class CalendarBody(JsonObject):
    """The days of a calendar."""

    days: _Days


class Calendar(JsonObject):
    """A named set of days."""

    name: str
    days: _Days


class CalendarList(JsonObject):
    """Calendars in order of name."""

    calendars: list[Calendar]


class RowDeleted(JsonObject):
    """The name of the pool or calendar that was deleted."""

    deleted: str


OPERATIONS: Final = {
    "GET /v1/pools": Operation("listPools", {200: PoolList}, summary="List the pools in order of name"),
    "GET /v1/pools/{name}": Operation("getPool", {200: Pool}, summary="Read a pool"),
    "PUT /v1/pools/{name}": Operation(
        "putPool", {200: Pool}, body=PoolBody, summary="Create a pool or change its size"
    ),
    "DELETE /v1/pools/{name}": Operation(
        "deletePool", {200: RowDeleted}, summary="Delete a pool. Refused while a job uses it."
    ),
    "GET /v1/calendars": Operation("listCalendars", {200: CalendarList}, summary="List the calendars in order of name"),
    "GET /v1/calendars/{name}": Operation("getCalendar", {200: Calendar}, summary="Read a calendar"),
    "PUT /v1/calendars/{name}": Operation(
        "putCalendar", {200: Calendar}, body=CalendarBody, summary="Create a calendar or replace its days"
    ),
    "DELETE /v1/calendars/{name}": Operation(
        "deleteCalendar", {200: RowDeleted}, summary="Delete a calendar. Refused while a job uses it."
    ),
}
