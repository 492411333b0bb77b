"""Finds the flow that a user means: by the name of a job and a slot, or by its id."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime
from itertools import chain, islice
from typing import TYPE_CHECKING

from peercron.cli.errors import Conflict
from peercron.cli.options import Options
from peercron.cli.output import short_name
from peercron.cli.pagination import pages
from peercron.cli.route_paths import flow_path, job_path
from peercron.core.schedule.zones import zone_named
from peercron.errors import Refused

if TYPE_CHECKING:
    from peercron.formats.api.flows import FlowView
    from peercron.formats.api.jobs import JobView


#: The id of a flow is the id of its first run. It looks like 1f/1766019600000, or 1f/m512 if no slot started the run.
_ID = re.compile(r"[0-9a-f]{1,16}(-[0-9]{1,6})?/([me][0-9]+|[0-9]{9,})(-[0-9]+)?")
#: A message lists at most this many slots.
SLOTS_NAMED = 5


def find_flow(options: Options, name: str, slot: str | None, *, state: str = "") -> FlowView:
    """Return a job's flow for `slot`, or its newest flow if `slot` is None. Raises Refused if there is no such flow.

    `name` is the name of a job, or the id of a flow. `state` limits the search to flows in these comma-separated
    states. It is ignored if `name` is an id.
    """
    if _ID.fullmatch(name) and slot is None:
        row: FlowView = options.get(flow_path(name))
        return row
    found = next((row for row in _flows_of(options, name, state) if slot is None or is_slot(row, slot)), None)
    if found is not None:
        return found
    job: JobView = options.get(job_path(name))  # raises Refused if there is no such job
    key = job["key"]
    which = f"slot {slot}" if slot else f"state {state.replace(',', ' or ')}" if state else ""
    if not which:
        raise Refused("not_found", f"job {short_name(key)} has no flow: no job runs after it, or it has not run yet")
    raise Refused("not_found", f"job {short_name(key)} has no flow with {which}; see `peercron flow list --job {name}`")


def find_live_flow(options: Options, name: str, slot: str | None) -> FlowView:
    """Return a job's live (queued or running) flow. If `name` is the id of a flow, return that flow in any state.

    Without a slot, raises Conflict if the job has several live flows, because the user may not mean the newest.
    """
    live = "queued,running"
    found = find_flow(options, name, slot, state=live)
    if slot is None and found["id"] != name:
        slots = [slot_text(row) for row in islice(_flows_of(options, name, live), SLOTS_NAMED)]
        if len(slots) > 1:
            message = f"job {name} has several live flows, with the slots {', '.join(slots)}"
            raise Conflict(message, 0, f'name one of them: --slot "{slots[-1]}"')
    return found


def _flows_of(options: Options, name: str, state: str = "") -> Iterator[FlowView]:
    filters = {"job": name} | ({"state": state} if state else {})
    return chain.from_iterable(pages(options, "/v1/flows", "flows", filters))


def slot_text(row: FlowView) -> str:
    """Return the slot of a flow in the time zone of its schedule. Seconds are left out if they are zero.

    >>> slot_text({"scheduled_for": "2026-12-18T01:00:00.000Z", "timezone": "Europe/Berlin"})
    '2026-12-18 02:00'
    """
    text = _local_slot(row).strftime("%Y-%m-%d %H:%M:%S")
    return text.removesuffix(":00")


def is_slot(row: FlowView, slot: str) -> bool:
    """Return whether a flow has this slot. `slot` is a time with a UTC offset, or a prefix of the local slot time.

    A local time may end with the time zone of the schedule, as in the output of `flow list`.

    >>> night = {"scheduled_for": "2026-12-18T01:00:00.000Z", "timezone": "Europe/Berlin"}
    >>> [is_slot(night, text) for text in ("2026-12-18", "2026-12-18 02:00", "2026-12-18T01:00:00Z", "2026-12-17")]
    [True, True, True, False]
    >>> is_slot(night, "2026-12-18 02:00 Europe/Berlin")
    True

    A prefix must not end inside a number, because the user could mean another day or hour:

    >>> [is_slot(night, text) for text in ("2026-12-1", "2026-12-18 0", "", "2026-12", "2026-12-18 02")]
    [False, False, False, True, True]
    """
    at = _local_slot(row)
    slot = slot.strip().removesuffix(f" {row['timezone']}")
    try:
        wanted = datetime.fromisoformat(slot.strip())
    except ValueError:
        wanted = None
    if wanted is not None and wanted.tzinfo is not None:
        return wanted.replace(microsecond=0) == at
    prefix = slot.strip().replace("T", " ")
    return re.match(rf"{re.escape(prefix)}(?!\d)", at.strftime("%Y-%m-%d %H:%M:%S")) is not None


def _local_slot(row: FlowView) -> datetime:
    return local(row["scheduled_for"], row["timezone"])


def local(instant: str, timezone: str) -> datetime:
    """Convert an instant from the HTTP API to a time zone. Leaves out fractions of a second."""
    at, zone = datetime.fromisoformat(instant).replace(microsecond=0), zone_named(timezone)
    return at.astimezone(zone) if zone is not None else at
