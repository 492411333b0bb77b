"""peercron backfill: list, follow and cancel backfills."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import click

from peercron.cli.errors import FAILED, OK
from peercron.cli.name_hints import name_of
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import (
    Column,
    format_instant,
    print_message,
    print_record,
    print_result,
    print_rows,
    short_name,
)

if TYPE_CHECKING:
    from peercron.formats.api.backfills import BackfillSlot, BackfillView

#: How long one request waits for a change.
WAIT_S = 20


@click.group()
def backfill() -> None:
    """List, follow and cancel backfills.

    `peercron job backfill` starts one, and prints its ID.
    """


@backfill.command("list")
@click.option("--job", "job_name", metavar="NAME", callback=name_of("job"), help="Only the backfills of this job.")
@click.option("-n", "count", type=click.IntRange(1, 1_000), default=50, help="Show at most N backfills.  [default: 50]")
@common()
def list_backfills(job_name: str | None, count: int) -> None:
    """List the live backfills, and then those that have ended."""
    from peercron.formats.api import backfills as api
    from peercron.system.text.time_zones import named_zone

    options = options_of()
    rows = options.call(api.LIST, api.BackfillsQuery(job=job_name, limit=count))["backfills"]
    if job_name and rows:
        options.use_zone(rows[0]["timezone"])
    columns: tuple[Column[BackfillView], ...] = (
        Column("ID", lambda row: row["id"]),
        Column("JOB", lambda row: short_name(row["job"])),
        Column("STATE", lambda row: row["state"]),
        Column("FROM", lambda row: named_zone(row["timezone"]).word(row["slots"][0]["slot"]), priority=2),
        Column("TO", lambda row: named_zone(row["timezone"]).word(row["slots"][-1]["slot"]), priority=2),
        Column("STARTED", lambda row: format_instant(row["created_at"], options), priority=3),
        Column("SLOTS", _counts, below=True),
    )
    print_rows(options, rows, columns, name="id")


def _counts(row: BackfillView) -> str:
    """Return how many slots are in each state."""
    states = Counter(slot["state"] for slot in row["slots"])
    return ", ".join(f"{count} {state.replace('_', ' ')}" for state, count in states.items())


@backfill.command()
@click.argument("backfill_id", metavar="ID")
@click.option("--wait", is_flag=True, help="Report the progress until the end. Exit with 1 unless it succeeds.")
@common()
def show(backfill_id: str, wait: bool) -> int:
    """Show how far each slot of a backfill has come.

    The slots are in the job's time zone.
    """
    from peercron.formats.api import backfills as api
    from peercron.formats.api.endpoint import NoQuery

    options = options_of()
    row = _follow(options, backfill_id) if wait else options.call(api.GET, NoQuery(), {"id": backfill_id})
    if options.for_people:
        options.use_zone(row["timezone"])
        print_message(options, _summary(row))
        columns: tuple[Column[BackfillSlot], ...] = (
            Column("SLOT", lambda slot: options.zone.word(slot["slot"])),
            Column("STATE", lambda slot: slot["state"].replace("_", " ")),
            Column("RUN", lambda slot: slot["run"]),
        )
        if any("reason" in slot for slot in row["slots"]):
            columns += (Column("REASON", lambda slot: slot.get("reason", ""), below=True),)
        print_rows(options, row["slots"], columns)
    else:
        print_record(options, row, (), name="id")
    return FAILED if wait and row["state"] != "succeeded" else OK


def _follow(options: Options, backfill_id: str) -> BackfillView:
    """Print a line whenever a slot has changed its state. Returns the backfill when it has ended."""
    from peercron.client.endpoints import path_of
    from peercron.formats.api import backfills as api

    path, params, printed = path_of(api.GET, {"id": backfill_id}), dict[str, str](), ""
    while True:
        answer = options.connection().request(api.GET.method, path, params=params, answer_s=WAIT_S)
        row: BackfillView = answer.json
        if row["finished_at"] is not None:
            return row
        if options.for_people and _summary(row) != printed:
            print_message(options, printed := _summary(row))
        params = {"index": answer.headers["peercron-index"], "wait": f"{WAIT_S}s"}


def _summary(row: BackfillView) -> str:
    state = "waits until its job or the cluster is resumed" if row["state"] == "paused" else row["state"]
    return f"backfill {row['id']} of {short_name(row['job'])}: {state} ({_counts(row)})"


@backfill.command()
@click.argument("backfill_id", metavar="ID")
@common()
def cancel(backfill_id: str) -> None:
    """Cancel a backfill: the slots that wait, and those that run."""
    from peercron.formats.api import backfills as api
    from peercron.formats.api.endpoint import NoFields

    options = options_of()
    row = options.call(api.CANCEL, NoFields(), {"id": backfill_id})
    result = "cancelling" if row["finished_at"] is None else "cancelled"
    print_result(
        options, row, f"backfill {row['id']} of {short_name(row['job'])}: {result} ({_counts(row)})", name="id"
    )
