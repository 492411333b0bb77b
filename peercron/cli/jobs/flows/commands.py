"""peercron flow: show, retry, cancel and dismiss flows."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, cast

import click

from peercron.cli.administration.completion import named
from peercron.cli.errors import Conflict
from peercron.cli.instant_options import GivenTime, Time, since_option
from peercron.cli.jobs.flows.find import UNSUCCESSFUL, find_flow, find_live_flow, is_slot, slot_argument, slot_text
from peercron.cli.jobs.flows.unrepaired import dismiss_flows, retry_all
from peercron.cli.name_hints import name_of
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import (
    Column,
    in_zone,
    print_message,
    print_record,
    print_rows,
    short_duration,
    short_name,
)
from peercron.cli.pagination import pages
from peercron.errors import Refused
from peercron.formats.api import routes
from peercron.units import counted
from peercron.views.problems.repair_texts import repair_text

if TYPE_CHECKING:
    from peercron.formats.api.flows import FlowView, RetriedSteps, StepView


def _not_empty(ctx: click.Context, param: click.Parameter, value: str | None) -> str | None:
    """Refuse an empty value. Otherwise an unset shell variable would silently select the option's default."""
    if value is not None and not value.strip():
        raise click.BadParameter("must not be empty", ctx, param)
    return value


_slot = click.option(
    "--slot",
    type=Time(),
    help="The flow of this slot, like 2026-12-18 or '2026-12-18 02:00' in the job's time zone.  [default: the newest]",
)
_all = click.option("--all", "is_all", is_flag=True, help="All unrepaired flows of the job, the oldest first.")
#: `flow list` prints at most this many retry commands below the list.
REPAIRS_NAMED = 3


@click.group()
def flow() -> None:
    """Show, retry, cancel and dismiss flows.

    A flow is a run and all runs that it starts through `after`. A nightly chain of jobs makes one flow per night.
    NAME is the name of any job in the flow, or the id of the flow.
    """


@flow.command("list")
@click.option(
    "--job", "job_name", metavar="NAME", callback=name_of("job"), help="Only flows in which this job takes part."
)
@click.option("--state", metavar="STATE[,STATE…]", help="Only flows in these states, like failed or failed,cancelled.")
@since_option(help="Leave out flows that ended before this time. A duration like 8h, a time like 18:00, or a date.")
@click.option("-n", "count", type=click.IntRange(1), default=50, help="Show at most N flows.  [default: 50]")
@common()
def list_flows(job_name: str | None, state: str | None, since: str | None, count: int) -> None:
    """List the flows of all jobs, newest first."""
    options = options_of()
    given = {"job": job_name, "state": state, "since": since}
    filters = {key: value for key, value in given.items() if value}
    rows: list[FlowView] = list(chain.from_iterable(pages(options, routes.LIST_FLOWS, "flows", filters, most=count)))
    is_unique = len({(row["job"], row["slot"] // 1_000) for row in rows}) == len(rows)
    columns: tuple[Column[FlowView], ...] = (
        Column("FLOW", lambda row: short_name(row["job"])),
        Column("SLOT", lambda row: slot_text(row, options.zone)),
        Column("STATE", lambda row: row["state"]),
        Column("STEPS", _counts, priority=3),
        Column("TOOK", _took, priority=2),
        Column("WHERE IT STANDS", lambda row: in_zone(row["reason"]) or "–", below=True),
        Column("ID", lambda row: row["id"], wide=is_unique),
    )
    print_rows(options, rows, columns, name="id")
    repairs = [_repair(row, _selection(options, row, rows)) for row in rows if _has_repair(row)]
    for command in repairs[:REPAIRS_NAMED]:
        print_message(options, f"When the cause is fixed: {command}")
    if len(repairs) > REPAIRS_NAMED:
        print_message(options, f"{counted(len(repairs) - REPAIRS_NAMED, 'more flow')} can be retried")


def _selection(options: Options, row: FlowView, rows: Sequence[FlowView]) -> str:
    """Return the arguments that select a flow: its job and slot, or its id if these are not unique."""
    slot = slot_argument(row, options.zone)
    alike = [each for each in rows if each["job"] == row["job"] and is_slot(each, slot)]
    return row["id"] if len(alike) > 1 else f"{short_name(row['job'])} --slot '{slot}'"


def _counts(row: FlowView) -> str:
    """Return how many steps are in each state."""
    states = [step["state"] for step in row["steps"]]
    return ", ".join(f"{states.count(state)} {state.replace('_', ' ')}" for state in dict.fromkeys(states))


def _took(row: FlowView | StepView) -> str:
    """Return how long a flow or a step took, or has taken so far."""
    if row["duration_ms"] is not None:
        return short_duration(row["duration_ms"])
    if row["finished_at"] is not None or row["started_at"] is None:
        return "–"
    from peercron.clock import SystemClock
    from peercron.units import parse_instant_ms

    return f"{short_duration(max(0, SystemClock().wall_ms() - parse_instant_ms(row['started_at'])))} so far"


@flow.command()
@named("name")
@_slot
@common()
def show(name: str, slot: GivenTime | None) -> None:
    """Show the steps of a flow: how each ended, where, and why."""
    options = options_of()
    row = find_flow(options, name, slot)
    if not options.for_people:
        print_record(options, row, (), name="id")
        return
    over = f", longer than `flow.within` ({short_duration(row['within_ms'] or 0)})" if _is_late(row) else ""
    params = "".join(f", {key}={value}" for key, value in row["params"].items())
    took = f", {_took(row)}" if row["started_at"] is not None else ""
    print_message(options, f"flow {_title(row)}{params}: {row['state']}{took}{over}")
    columns: tuple[Column[StepView], ...] = (
        Column("STEP", lambda step: short_name(step["job"])),
        Column("STATE", lambda step: step["state"].replace("_", " ")),
        Column("STARTED", lambda step: _time_of_day(step["started_at"], options), priority=2),
        Column("TOOK", _took, priority=2),
        Column("NODES", _nodes, priority=3),
        Column("RESULT", _result, below=True),
        Column("RUN", lambda step: step["run"] or "–", wide=True),
    )
    print_rows(options, row["steps"], columns)
    if _has_repair(row):
        again = ", ".join(map(short_name, row["retry"]))
        kept = ", ".join(short_name(step["job"]) for step in row["steps"] if step["job"] not in row["retry"])
        command = _repair(row, name + (f" --slot '{_fixed(slot, row, options)}'" if slot else ""))
        steps = f"     (runs {again}{'; keeps ' * bool(kept)}{kept})" * command.startswith("peercron flow retry")
        print_message(options, f"When the cause is fixed: {command}{steps}")


def _has_repair(row: FlowView) -> bool:
    repair = row.get("repair")
    return bool(row["retry"]) and (repair is None or repair["kind"] != "look")


def _repair(row: FlowView, selection: str) -> str:
    """Return the repair of a flow. Its retry names it by `selection`."""
    repair = row.get("repair") or {"kind": "retry_flow", "command": ""}
    if repair["kind"] == "retry_flow":
        repair = {**repair, "command": f"peercron flow retry {selection}"}
    return repair_text(repair)


def _fixed(slot: GivenTime, row: FlowView, options: Options) -> str:
    """Return a value of --slot that selects this flow tomorrow too, which a time of day does not."""
    return slot.text if slot.has_date else options.zone.word(row["scheduled_for"])


def _title(row: FlowView) -> str:
    return f"{short_name(row['job'])} of {slot_text(row, options_of().zone)}"


def _is_late(row: FlowView) -> bool:
    return bool(row["within_ms"] and row["duration_ms"] and row["duration_ms"] > row["within_ms"])


def _time_of_day(instant: str | None, options: Options) -> str:
    return "–" if instant is None else f"{options.zone.local(instant):%H:%M:%S}"


def _nodes(step: StepView) -> str:
    tries = f" ({step['attempts']} tries)" if step["attempts"] > 1 else ""
    return ", ".join(step["nodes"]) + tries if step["nodes"] else "–"


def _result(step: StepView) -> str:
    """Return the result of a step, which later steps receive, and the reason for its state with its error line.

    >>> _result({"result": {"rows": 5}, "reason": "exit code 1"})
    'rows=5; exit code 1'
    """
    from peercron.system.text.error_lines import with_error_line

    values = ", ".join(f"{key}={_short(value)}" for key, value in (step["result"] or {}).items())
    why = with_error_line(in_zone(step["reason"]), step.get("error", ""))
    return "; ".join(filter(None, (values, why))) or "–"


def _short(value: Any) -> str:
    return counted(len(value), "item") if isinstance(value, list | dict) else str(value)


@flow.command()
@named("name")
@_slot
@click.option(
    "--from",
    "start",
    metavar="STEP",
    callback=_not_empty,
    help="Start at this step. If it has succeeded, it and all steps after it run again.",
)
@_all
@click.option("--dry-run", is_flag=True, help="Only show which steps would run.")
@common()
def retry(name: str, slot: GivenTime | None, start: str | None, is_all: bool, dry_run: bool) -> None:
    """Run the unsuccessful steps again, and all steps after them.

    The runs have the same slot and parameters as before. All other steps keep their results.
    """
    from peercron.formats.api import flows as api

    options = options_of()
    if is_all:
        _refuse_beside_all(slot=slot, start=start)
        retry_all(options, name, dry_run=dry_run)
        return
    row = find_flow(options, name, slot)
    path, step = {"id": row["id"]}, _step_named(row, start) if start else ""
    try:
        steps = cast("RetriedSteps", options.call(api.RETRY, api.FlowRetryBody(step, dry_run=True), path))
    except Refused as error:
        raise _with_advice(options, error, name, row) if not start else error from None
    answer = steps if dry_run else options.call(api.RETRY, api.FlowRetryBody(step), path)
    if not options.for_people:
        print_record(options, answer, (), name="flow" if dry_run else "id")
        return
    again, kept = (", ".join(map(short_name, keys)) for keys in (steps["again"], steps["kept"]))
    would = "would run" if dry_run else "runs"
    print_message(options, f"flow {_title(row)}: {would} {again or 'no step'}{'; keeps ' * bool(kept)}{kept}")


def _refuse_beside_all(*, slot: GivenTime | None, start: str | None = None) -> None:
    if slot or start:
        raise click.UsageError(f"--all cannot be combined with {'--slot' if slot else '--from'}; leave out one of them")


def _step_named(row: FlowView, name: str) -> str:
    """Add the namespace to the name of a step, if the user has left it out.

    If `name` matches no step or several steps of the flow, it is returned unchanged.
    """
    names = [short_name(step["job"]) for step in row["steps"]]
    alike = [each for each in names if each.rpartition("/")[2] == name]
    return alike[0] if name not in names and len(alike) == 1 else name


def _with_advice(options: Options, error: Refused, name: str, tried: FlowView) -> Refused:
    """Return the error for a refused retry. If the flow is unfinished or has succeeded, add advice where possible."""
    is_live = tried["finished_at"] is None
    if error.code != "conflict" or not (is_live or tried["state"] == "succeeded"):
        return error
    earlier: list[FlowView] = next(
        pages(options, routes.LIST_FLOWS, "flows", {"job": name, "state": UNSUCCESSFUL}, most=1)
    )
    if earlier:
        slot = slot_argument(earlier[0], options.zone)
        is_unique = find_flow(options, name, GivenTime(slot, "--slot", False))["id"] == earlier[0]["id"]
        command = "peercron flow retry " + (f"{name} --slot '{slot}'" if is_unique else earlier[0]["id"])
        advice = f"to retry another flow ({earlier[0]['state']}): {command}"
    elif is_live:
        return error
    else:
        advice = "to repeat a step and all steps after it, add --from STEP"
    message = error.message if is_live else f"nothing to retry: flow {_title(tried)} succeeded"
    return Conflict(message, error.index, advice)


@flow.command()
@named("name")
@_slot
@common()
def cancel(name: str, slot: GivenTime | None) -> None:
    """Cancel a flow: its live runs, and all further steps."""
    from peercron.formats.api import flows as api
    from peercron.formats.api.endpoint import NoFields

    options = options_of()
    row = find_live_flow(options, name, slot)
    row |= cast("FlowView", options.call(api.CANCEL, NoFields(), {"id": row["id"]}))  # a FlowId changes nothing
    if options.for_people:
        print_message(options, f"flow {_title(row)}: {'cancelling' if row['finished_at'] is None else 'cancelled'}")
    else:
        print_record(options, row, (), name="id")


@flow.command()
@named("name")
@click.option("--slot", type=Time(), help="The flow of this slot, like '2026-12-18 02:00' in the job's time zone.")
@_all
@common()
def dismiss(name: str, slot: GivenTime | None, is_all: bool) -> None:
    """Give up the undone steps of a flow.

    The flow is then no problem any more. If the job has several unrepaired flows, name one by its id, or give --all.
    """
    if is_all:
        _refuse_beside_all(slot=slot)
    dismiss_flows(options_of(), name, slot, is_all=is_all)
