"""Prints runs and slots from the history, for `peercron run list`."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

from peercron.cli.monitoring import problems
from peercron.cli.options import Options
from peercron.cli.output import (
    Column,
    Row,
    format_instant,
    in_zone,
    instant_in_words,
    print_line,
    print_pages,
    short_duration,
    short_name,
)
from peercron.cli.pagination import pages
from peercron.cli.progress import format_size
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.history import EndedRun, MissingTime


def print_history(options: Options, filters: dict[str, Any], count: int | None) -> None:
    """Print the runs and slots that the filters select, newest first. Active runs come before all others.

    If a part of the history is missing, say so.
    """
    answers: list[Row] = []
    found = pages(options, routes.LIST_HISTORY, "runs", filters, most=count or sys.maxsize, answers=answers)
    print_pages(options, found, history_columns(options), name="id")
    print_missing(answers[0]["missing"], options)
    if unsure := sum("node_unknown" in row for answer in answers for row in answer["runs"]):
        why = "the history names only 32 nodes of a run"
        print_line(f"not known whether {filters['node']} took part in {unsure:,} of these runs (?): {why}", err=True)


def history_columns(options: Options) -> tuple[Column[EndedRun], ...]:
    """Return the columns for lists of runs from the history."""
    return (
        Column("RUN", lambda row: row["id"]),
        Column("JOB", lambda row: short_name(row["job"])),
        Column("SLOT", lambda row: format_instant(row["scheduled_for"], options), priority=1),
        Column("STATE", lambda row: row["state"]),
        Column("TOOK", lambda row: duration_text(row["took_ms"]), priority=2),
        Column("NODES", _nodes, priority=3),
        Column("ATTEMPTS", lambda row: str(row["attempts"]), wide=True),
        Column("CPU", lambda row: duration_text(row["cpu_ms"]), wide=True),
        Column("MEMORY", lambda row: bytes_text(row["peak_bytes"]), wide=True),
        Column("FINISHED", lambda row: format_instant(row["finished_at"], options), wide=True),
        Column("WHY", why_text, below=True),
    )


def _nodes(row: EndedRun) -> str:
    others, doubt = row.get("more_nodes"), " (?)" if row.get("node_unknown") else ""
    return f"{len(row['nodes']) + others} nodes{doubt}" if others else ",".join(row["nodes"]) or "–"


def why_text(row: EndedRun) -> str:
    """Return why a run did not succeed, with its error line."""
    return problems.why_text(row["reason"], row["last_line"])


def duration_text(duration_ms: int | None) -> str:
    """Return a duration; a dash if it is not known."""
    return "–" if duration_ms is None else short_duration(duration_ms)


def bytes_text(size: int | None) -> str:
    """Return a number of bytes with its unit; a dash if it is not known.

    >>> bytes_text(1_900_000_000), bytes_text(None)
    ('1.8 GiB', '–')
    """
    return "–" if size is None else format_size(size)


def print_missing(missing: list[MissingTime], options: Options) -> None:
    """Say on stderr why an answer is incomplete."""
    for gap in missing:
        since = f"from {instant_in_words(gap['from'], options)} " if gap["from"] else "up "
        print_line(f"incomplete: {since}to {instant_in_words(gap['to'], options)}: {in_zone(gap['why'])}", err=True)
