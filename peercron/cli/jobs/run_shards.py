"""peercron run shards, and the summary that other commands print for a run with many shards."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, in_zone, print_pages, short_duration, wrapped
from peercron.cli.pagination import pages
from peercron.cli.terminal.job_output import plain_reason
from peercron.core.part_names import part_name
from peercron.formats.api import routes
from peercron.views.problems.repair_texts import repair_text
from peercron.views.runs.shard_lines import SHARDS_TOLD_MAX, counts_line, failed_count, group_lines

if TYPE_CHECKING:
    from peercron.formats.api.runs import RunView, ShardSummary, ShardView

#: Room for the labels of a summary, such as "2000 timed out".
LABEL_WIDTH = 16


def summary_of_large(run: RunView) -> ShardSummary | None:
    """Return the summary of a run that has too many shards for a line each. Otherwise return None."""
    summary = run.get("shard_summary")
    return summary if summary and max(summary["total"], summary["left_out"]) > SHARDS_TOLD_MAX else None


def summary_lines(run: RunView, summary: ShardSummary) -> list[tuple[str, str]]:
    """Return labels and texts: the counts, the failures by error line, and the commands that go on from there."""
    return [("shards", wrapped(counts_line(summary), LABEL_WIDTH)), *cause_lines(run, summary)]


def cause_lines(run: RunView, summary: ShardSummary) -> list[tuple[str, str]]:
    """Return `summary_lines` without the counts."""
    lines = []
    for label, cause, names in group_lines(summary):
        lines.append((label, wrapped(cause, LABEL_WIDTH) + (f"\n  {names}" if names else "")))
    states = dict.fromkeys(group["state"] for group in summary["failures"])
    lines.append(("list", f"peercron run shards {run['id']}" + (f" --state {','.join(states)}" if states else "")))
    if example := next((group["example"] for group in summary["failures"] if group["state"] != "lost"), ""):
        lines.append(("output", f"peercron run logs {shlex.quote(example)}"))
    if run["finished_at"] and failed_count(summary) and (retry := _retry(run)):
        lines.append(("retry", retry))
    return lines


def _retry(run: RunView) -> str:
    """Return the command that repeats the failed shards of a run, or "" if their slot needs or allows none."""
    # Such runs are no problem, so the node names no repair.
    if "repair" not in run or run["state"] in ("succeeded", "cancelled"):
        return f"peercron run retry {run['id']} --failed"
    return repair_text(run["repair"]) if run["repair"] and run["repair"]["kind"] != "look" else ""


def _took(shard: ShardView) -> str:
    from peercron.units import parse_instant_ms

    attempt = shard["attempt"]
    if attempt is None or not attempt["started_at"] or not attempt["finished_at"]:
        return "–"
    return short_duration(max(0, parse_instant_ms(attempt["finished_at"]) - parse_instant_ms(attempt["started_at"])))


def _state(shard: ShardView) -> str:
    return "disconnected" if shard["attempt"] and shard["attempt"].get("disconnected") else shard["state"]


def _why(shard: ShardView) -> str:
    return plain_reason(": ".join(filter(None, (in_zone(shard["reason"]), shard.get("error"))))) or "–"


def element_name(shard: ShardView | RunView) -> str:
    """Return the shard's element in quotes, or "" if it has none."""
    return part_name(shard["element"]) if "element" in shard else ""


_ELEMENT: Column[ShardView] = Column("ELEMENT", element_name, min_width=24)
_COLUMNS: tuple[Column[ShardView], ...] = (
    Column("SHARD", lambda row: row["id"]),
    Column("NODE", lambda row: row["node"] or "–"),
    Column("STATE", _state),
    Column("ATTEMPTS", lambda row: str(row["attempt"]["n"] if row["attempt"] else 0), wide=True),
    Column("TOOK", _took, priority=2),
    Column("WHY", _why, below=True),
)


@click.command()
@named("run_id", metavar="RUN")
@click.option("--state", metavar="STATE[,STATE…]", help="Only shards in these states, like failed,lost.")
@click.option("--node", metavar="NAME", help="Only shards of this member or worker.")
@common()
def shards(run_id: str, state: str | None, node: str | None) -> None:
    """List the shards of a run: the parts that its nodes do."""
    options = options_of()
    filters = {key: value for key, value in (("state", state), ("node", node)) if value}
    rows: Iterator[list[ShardView]] = pages(options, routes.LIST_SHARDS.of(run_id), "shards", filters)
    first = next(rows, [])
    columns = (_COLUMNS[0], _ELEMENT, *_COLUMNS[1:]) if first and "element" in first[0] else _COLUMNS
    print_pages(options, chain([first], rows), columns, name="id")
