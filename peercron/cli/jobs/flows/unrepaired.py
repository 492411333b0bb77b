"""peercron flow retry --all and peercron flow dismiss: requests for the unrepaired flows of a job."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

import click

from peercron.cli.errors import Conflict
from peercron.cli.instant_options import GivenTime
from peercron.cli.jobs.flows.find import find_flow, is_slot, unrepaired_flows
from peercron.cli.name_hints import RUN_ID
from peercron.cli.options import Options
from peercron.cli.output import print_message, print_rows, short_name
from peercron.errors import Refused
from peercron.units import counted
from peercron.views.problems.repair_texts import repair_text

if TYPE_CHECKING:
    from peercron.formats.api.flows import FlowId, FlowView


def retry_all(options: Options, name: str, *, dry_run: bool) -> None:
    """Retry each unrepaired flow whose repair is its retry. Raises Conflict after that if others are left."""
    from peercron.formats.api import flows as api

    rows, retried, why = _unrepaired(options, name), list["FlowView"](), ""
    for row in rows:
        repair = row.get("repair")
        if repair is None or repair["kind"] != "retry_flow":
            why = why or f"a retry cannot repair flow {row['id']}: {repair_text(repair)}; or dismiss it"
            continue
        try:
            answer = row if dry_run else options.call(api.RETRY, api.FlowRetryBody(), {"id": row["id"]})
        except Refused as error:
            why = why or error.message
            if error.code == "limit":
                break
            continue
        retried.append(cast("FlowView", answer))
        if options.for_people:
            steps = ", ".join(map(short_name, row["retry"]))
            print_message(options, f"flow {row['id']}: {'would run' if dry_run else 'runs'} {steps or 'no step'}")
    if not options.for_people:
        print_rows(options, retried, (), name="id")
    elif not rows:
        print_message(options, f"{name} has no unrepaired flow")
    if left := len(rows) - len(retried):
        raise Conflict(f"{counted(left, 'flow is', 'flows are')} not retried", 0, why)


def dismiss_flows(options: Options, name: str, slot: GivenTime | None, *, is_all: bool) -> None:
    """Dismiss all unrepaired flows of a job, or the one flow that the arguments select."""
    from peercron.formats.api import flows as api
    from peercron.formats.api.endpoint import NoFields

    answers: list[FlowView | FlowId] = []
    ids = [row["id"] for row in _unrepaired(options, name)] if is_all else [_chosen(options, name, slot)]
    for flow_id in ids:
        answers.append(options.call(api.DISMISS, NoFields(), {"id": flow_id}))
        if options.for_people:
            print_message(options, f"flow {flow_id}: dismissed")
    if not options.for_people:
        print_rows(options, answers, (), name="id")
    elif not ids:
        print_message(options, f"{name} has no unrepaired flow")


def _unrepaired(options: Options, name: str) -> list[FlowView]:
    if RUN_ID.fullmatch(name):
        raise click.UsageError(f"--all needs the name of a job, and {name} is the id of a flow")
    return unrepaired_flows(options, name)


def _chosen(options: Options, name: str, slot: GivenTime | None) -> str:
    """Return the id of the flow to dismiss. Raises Conflict if the arguments fit several unrepaired flows."""
    if RUN_ID.fullmatch(name) and slot is None:
        return name  # it may be a flow that the job has dropped
    ids = [row["id"] for row in unrepaired_flows(options, name) if slot is None or is_slot(row, slot.text)]
    if len(ids) > 1:
        advice = f"name one by its id, as in `peercron flow dismiss {ids[0]}`, or dismiss all with --all"
        raise Conflict(f"job {name} has {len(ids):,} unrepaired flows{' for this slot' * bool(slot)}", 0, advice)
    return ids[0] if ids else find_flow(options, name, slot)["id"]
