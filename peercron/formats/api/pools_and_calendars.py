"""Pools limit how many attempts run at the same time. Calendars are named sets of days that jobs include or exclude."""

from typing import Annotated, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.limits import CALENDAR_RULES_MAX, POOL_SIZE_MAX
from peercron.core.model.pools import parse_rate
from peercron.core.model.tokens import Scope
from peercron.core.schedule.calendars import WEEKDAYS
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import DATE, MONTH_DAY, Count, JsonObject, must_be, parsed_by

SIZE_FORM: Final = f"a whole number from 0 (nothing runs) to {POOL_SIZE_MAX}"
_Size = Annotated[int, Meta(ge=0, le=POOL_SIZE_MAX, description="0: nothing runs")]
_Rate = Annotated[str, Meta(pattern="^(none|[0-9]{1,5}/[0-9a-z.]+)$", examples=["14/s"])]
_Day = Annotated[str, Meta(pattern=rf"^({DATE}(\.\.{DATE})?|{MONTH_DAY}|{'|'.join(WEEKDAYS)})$")]
_Days = Annotated[
    list[_Day],
    Meta(
        min_length=1,
        max_length=CALENDAR_RULES_MAX,
        description="days such as 2026-12-25, 2026-12-24..2027-01-01 (a range), 12-25 (every year) or sat (every week)",
    ),
]


def _is_size(given: object) -> bool:
    return type(given) is int and 0 <= given <= POOL_SIZE_MAX


def _is_list_of_texts(given: object) -> bool:
    return isinstance(given, list) and all(isinstance(day, str) for day in given)


def _checked_rate(given: object) -> str:
    parse_rate(text := str(given))
    return text


class PoolBody(JsonObject, omit_defaults=True):
    """How many attempts of the pool's jobs may run at the same time, and how many may start in any period.

    size: required without `rate`; missing: the pool must exist, and keeps its size
    rate: like 14/s or 100/15m; none: remove the rate; missing: the pool keeps its rate
    """

    size: Annotated[_Size, must_be(SIZE_FORM, _is_size)] | None = None
    rate: Annotated[_Rate, parsed_by(_checked_rate)] | None = None


class Pool(TypedDict):
    """A pool.

    used: number of its live attempts
    waiting: ids of the runs that wait for the pool, the next one first
    waiting_items: number of the items that wait for it too, but are no runs yet; missing: none
    rate: how many attempts may start in any period; missing: any number
    """

    name: str
    size: _Size
    used: Count
    waiting: list[str]
    waiting_items: NotRequired[Count]
    rate: NotRequired[_Rate]


class PoolList(TypedDict):
    """Pools in order of name."""

    pools: list[Pool]


class CalendarBody(JsonObject):
    """The days of a calendar.

    dry_run: only say which slots the change concerns
    """

    days: Annotated[_Days, must_be('a list of days, such as ["2026-12-25", "12-31", "sat"]', _is_list_of_texts)]
    dry_run: bool = False


class Calendar(TypedDict):
    """A named set of days."""

    name: str
    days: _Days


class SavedCalendar(Calendar):
    """A calendar that was set.

    notes: the slots within a month that the change moves, skips or costs, if there are any
    """

    notes: NotRequired[list[str]]


class CalendarList(TypedDict):
    """Calendars in order of name."""

    calendars: list[Calendar]


class RowDeleted(TypedDict):
    """The name of the pool or calendar that was deleted."""

    deleted: str


_EXISTENCE: Final = ("If-Match", "If-None-Match")
_POOL: Final = "/v1/pools/{name}"
LIST_POOLS: Final = Endpoint[NoQuery, PoolList](
    "listPools", "GET", "/v1/pools", Scope.READ, Access.LIST, reads=Reads.ONCE
)
GET_POOL: Final = Endpoint[NoQuery, Pool]("getPool", "GET", _POOL, Scope.READ, Access.RESOURCE, reads=Reads.ONCE)
PUT_POOL: Final = Endpoint[PoolBody, Pool]("putPool", "PUT", _POOL, Scope.JOBS, Access.RESOURCE, headers=_EXISTENCE)
DELETE_POOL: Final = Endpoint[NoQuery, RowDeleted]("deletePool", "DELETE", _POOL, Scope.JOBS, Access.RESOURCE)
_CALENDAR: Final = "/v1/calendars/{name}"
LIST_CALENDARS: Final = Endpoint[NoQuery, CalendarList](
    "listCalendars", "GET", "/v1/calendars", Scope.READ, Access.LIST, reads=Reads.ONCE
)
GET_CALENDAR: Final = Endpoint[NoQuery, Calendar](
    "getCalendar", "GET", _CALENDAR, Scope.READ, Access.RESOURCE, reads=Reads.ONCE
)
PUT_CALENDAR: Final = Endpoint[CalendarBody, SavedCalendar](
    "putCalendar", "PUT", _CALENDAR, Scope.JOBS, Access.RESOURCE, headers=_EXISTENCE
)
DELETE_CALENDAR: Final = Endpoint[NoQuery, RowDeleted](
    "deleteCalendar", "DELETE", _CALENDAR, Scope.JOBS, Access.RESOURCE
)
