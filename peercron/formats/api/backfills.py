"""Backfills that were started: list, read and cancel them. `jobs.BACKFILL` starts one."""

from typing import Final, Literal, NotRequired, TypedDict

from peercron.core.model.runs import RunState
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoFields, NoQuery, Reads
from peercron.formats.api.field_types import Instant, Key, Query, ValueOf
from peercron.formats.api.parameters import Limit, text

BackfillState = Literal["running", "paused", "succeeded", "failed", "cancelled"]


class BackfillSlot(TypedDict):
    """One slot of a backfill.

    run: id of its run, and of the flow that this run begins
    state: that of the run, or of its whole flow; skipped: another run has done the work, or see `reason`
    reason: why the slot was left out after an edit of the schedule or of a calendar
    """

    slot: Instant
    run: str
    state: ValueOf[RunState]
    reason: NotRequired[str]


class BackfillView(TypedDict):
    """A backfill.

    timezone: time zone of the job
    state: paused: its job or the cluster is paused; failed: it has ended, and not all its slots have succeeded
    force: it also runs slots that had succeeded
    finished_at: null: it is live
    """

    id: str
    job: Key
    timezone: str
    state: BackfillState
    force: bool
    created_at: Instant
    finished_at: Instant | None
    slots: list[BackfillSlot]


class BackfillList(TypedDict):
    """Backfills: the live ones first, and among equals the newest."""

    backfills: list[BackfillView]


class BackfillsQuery(Query):
    """Which backfills are listed.

    job: only those of this job: its name in the caller's own namespace, or namespace/name
    limit: maximum number of backfills
    """

    job: str | None = None
    limit: Limit = 100


_BACKFILL: Final = "/v1/backfills/{id:[^:]+}"
_ID: Final = {"id": text("id of a backfill; its slash may be sent as / or as %2F", minLength=1)}

LIST: Final = Endpoint[BackfillsQuery, BackfillList](
    "listBackfills", "GET", "/v1/backfills", Scope.READ, Access.LIST, reads=Reads.BLOCKING, extra_errors=(404,)
)
GET: Final = Endpoint[NoQuery, BackfillView](
    "getBackfill", "GET", _BACKFILL, Scope.READ, Access.ID, reads=Reads.BLOCKING, path_parameters=_ID
)
CANCEL: Final = Endpoint[NoFields, BackfillView](
    "cancelBackfill", "POST", f"{_BACKFILL}:cancel", Scope.RUN, Access.ID, status=202, path_parameters=_ID
)
