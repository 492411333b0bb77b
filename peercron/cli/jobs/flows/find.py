"""Finds the flow that a user means: by the name of a job and a slot, or by its id."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC
from itertools import chain, islice
from typing import TYPE_CHECKING

from peercron.cli.errors import Conflict
from peercron.cli.instant_options import GivenTime, now
from peercron.cli.name_hints import RUN_ID
from peercron.cli.options import Options
from peercron.cli.output import short_name
from peercron.cli.pagination import pages
from peercron.errors import Refused
from peercron.formats.api import routes
from peercron.system.text.instant_parser import parse_period
from peercron.system.text.time_zones import Zone, named_zone

if TYPE_CHECKING:
    from peercron.formats.api.flows import FlowView


#: A message lists at most this many slots.
SLOTS_NAMED = 5
#: A node chooses the repair of each failed flow in a page, so larger pages can take longer than a client waits.
FLOWS_PER_PAGE = 100
#: States of flows that can be retried without --from.
UNSUCCESSFUL = "failed,cancelled,skipped"


def find_flow(options: Options, name: str, slot: GivenTime | None, *, state: str = "") -> FlowView:
    """Return a job's flow for `slot`, or its newest flow if `slot` is None. Raises Refused if there is no such flow.

    `name` is the name of a job, or the id of a flow. `state` limits the search to flows in these comma-separated
    states. It is ignored if `name` is an id. The time zone of the flow becomes that of the output.
    """
    row = _find(options, name, slot.text if slot else None, state)
    options.use_zone(row["timezone"])
    return row


def _find(options: Options, name: str, slot: str | None, state: str) -> FlowView:
    if RUN_ID.fullmatch(name) and slot is None:
        return options.get(routes.GET_FLOW.of(name))
    found = next((row for row in _flows_of(options, name, state) if slot is None or is_slot(row, slot)), None)
    if found is not None:
        return found
    job = options.get(routes.GET_JOB.of(name))  # raises Refused if there is no such job
    key = job["key"]
    which = f"slot {slot}" if slot else f"state {state.replace(',', ' or ')}" if state else ""
    if not which:
        why = "no job runs after it, or it has not run yet"
        if "read" not in options.get(routes.GET_STATUS).get("scopes", ["read"]):
            why += ", or a step is in a namespace that you may not read"
        raise Refused("not_found", f"job {short_name(key)} has no flow: {why}")
    raise Refused("not_found", f"job {short_name(key)} has no flow with {which}; see `peercron flow list --job {name}`")


def find_live_flow(options: Options, name: str, slot: GivenTime | None) -> FlowView:
    """Return a job's live (queued or running) flow. If `name` is the id of a flow, return that flow in any state.

    Without a slot, raises Conflict if the job has several live flows, because the user may not mean the newest.
    """
    live = "queued,running"
    found = find_flow(options, name, slot, state=live)
    if slot is None and found["id"] != name:
        slots = [slot_argument(row, options.zone) for row in islice(_flows_of(options, name, live), SLOTS_NAMED)]
        if len(slots) > 1:
            message = f"job {name} has several live flows, with the slots {', '.join(slots)}"
            raise Conflict(message, 0, f'name one of them: --slot "{slots[-1]}"')
    return found


def unrepaired_flows(options: Options, name: str) -> list[FlowView]:
    """Return the unrepaired flows in which a job takes part, oldest first. Raises Refused if there is no such job."""
    options.get(routes.GET_JOB.of(name))
    rows = list(_flows_of(options, name, UNSUCCESSFUL))
    if any("unrepaired" not in row for row in rows):
        advice = "upgrade all members to 0.7.0, or retry each flow by its id"
        raise Conflict("the cluster cannot tell yet which flows are unrepaired", 0, advice)
    return [row for row in reversed(rows) if row["unrepaired"]]


def _flows_of(options: Options, name: str, state: str = "") -> Iterator[FlowView]:
    filters = {"job": name, "limit": FLOWS_PER_PAGE} | ({"state": state} if state else {})
    return chain.from_iterable(pages(options, routes.LIST_FLOWS, "flows", filters))


def slot_text(row: FlowView, zone: Zone) -> str:
    """Return the slot of a flow in a time zone, with the name of that zone. Seconds are left out if they are zero.

    >>> slot_text({"scheduled_for": "2026-12-18T01:00:00.000Z"}, named_zone("Europe/Berlin"))
    '2026-12-18 02:00 Europe/Berlin'
    """
    return re.sub(r"( \d\d:\d\d):00", r"\1", zone.phrase(row["scheduled_for"]), count=1)


def slot_argument(row: FlowView, zone: Zone) -> str:
    """Return the value of --slot for a flow, in the zone of an output. It has an offset where a local time won't do.

    >>> flow = {"scheduled_for": "2026-12-18T01:00:00.000Z", "timezone": "Europe/Berlin"}
    >>> slot_argument(flow, named_zone("Europe/Berlin")), slot_argument(flow, named_zone("Asia/Tokyo"))
    ('2026-12-18 02:00', '2026-12-18T10:00:00+09:00')
    """
    if zone != named_zone(row["timezone"]):
        return zone.word(row["scheduled_for"])
    return slot_text(row, zone).removesuffix(f" {zone.name}")


def is_slot(row: FlowView, slot: str) -> bool:
    """Return whether a flow has this slot. `slot` is a time or a day, or a prefix of the local slot time.

    A local time is in the time zone of the schedule, unless it names another, as in the output of `flow list`.

    >>> flow = {"scheduled_for": "2026-12-18T01:00:00.000Z", "timezone": "Europe/Berlin"}
    >>> [is_slot(flow, text) for text in ("2026-12-18", "2026-12-18 02:00", "2026-12-18T01:00:00Z", "2026-12-17")]
    [True, True, True, False]
    >>> is_slot(flow, "2026-12-18 02:00 Europe/Berlin")
    True

    A prefix must not end inside a number, because the user could mean another day or hour:

    >>> [is_slot(flow, text) for text in ("2026-12-1", "2026-12-18 0", "", "2026-12", "2026-12-18 02")]
    [False, False, False, True, True]
    """
    zone = named_zone(row["timezone"])
    at = zone.local(row["scheduled_for"])
    prefix = slot.strip().removesuffix(f" {zone.name}").replace("T", " ")
    if re.match(rf"{re.escape(prefix)}(?!\d)", f"{at:%Y-%m-%d %H:%M:%S}"):
        return True
    try:
        first, last, is_day = parse_period(slot, now(), zone.rules)
    except ValueError:
        return False
    at = at.astimezone(UTC).replace(microsecond=0)  # in its zone, a time that occurs twice equals no other time
    return first <= at <= last if is_day else at in (first.replace(microsecond=0), last.replace(microsecond=0))
