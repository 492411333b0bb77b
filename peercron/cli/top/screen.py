"""Draws the screen of `peercron top`: the state of the cluster as tables that fit the terminal."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from peercron.cli.members import COLUMNS
from peercron.cli.output import Column, R, relative_time, short_duration, short_name, style_of
from peercron.cli.status import health_text
from peercron.cli.top.job_list import HELP, JobList, cells_of, is_failing
from peercron.cli.workers import GROUP_COLUMNS, counts_text
from peercron.text.control_characters import printable
from peercron.text.credentials import shown_address
from peercron.units import counted, parse_instant_ms

if TYPE_CHECKING:
    from peercron.api.locks import LockView
    from peercron.api.members import MemberView
    from peercron.api.overview import ComingSlot, LiveAttempt, Overview
    from peercron.api.queues import QueueView
    from peercron.api.streams import EventView


#: If the terminal has at least this width, tables stand side by side.
WIDE = 100
#: Lines above the first table: two with the status, one for a note, and a blank line.
HEAD_LINES = 4
#: Lines of each table besides its rows: the title and a blank line.
TABLE_LINES = 2
#: Maximum number of groups of workers on the screen: those with the most lost workers, and then the largest.
GROUPS_SHOWN = 4
#: Event fields that the column MORE omits, because other columns show them or they are of little interest.
_HIDDEN_KEYS = ("id", "at", "kind", "what", "name", "run", "token", "reason_code")


def draw_to_fit(latest: tuple[str, Overview] | None, error: str, width: int, height: int) -> RenderableType:
    """Draw the screen for a terminal of this size.

    Args:
        latest: the address that answered last, and its overview.
        error: why the overview is outdated, or "" if it is current.
        width: width of the terminal, in characters.
        height: height of the terminal, in lines.
    """
    warning = Text(f"no new data: {error}; retrying", style="bold red") if error else None
    if latest is None:
        return warning or Text("connecting …")
    address, overview = latest
    members = len(overview["status"]["members"])
    if workers := overview["status"].get("workers"):
        members += TABLE_LINES + 1 + min(len(workers["groups"]), GROUPS_SHOWN)
    blocks = 3 if width >= WIDE else 5
    room = height - HEAD_LINES - (TABLE_LINES + members) - bool(error) - blocks * TABLE_LINES
    screen = draw(address, overview, rows=max(1, room // blocks), width=width)
    return Group(warning, screen) if warning is not None else screen


def draw_jobs(
    latest: tuple[str, Overview] | None, jobs: JobList, error: str, width: int, height: int
) -> RenderableType:
    """Draw the list of jobs, or the text that is shown instead of the list, for a terminal of this size."""
    if latest is None:
        return draw_to_fit(latest, error, width, height)
    address, overview = latest
    head: list[RenderableType] = _head(address, overview)[:1]
    head += [Text(f"no new data: {error}; retrying", style="bold red")] if error else []
    room = max(1, height - len(head) - 3)
    if jobs.text:
        body: RenderableType = Group(*[_line(text) for text in jobs.text[jobs.line : jobs.line + room + 1]])
    else:
        body = _job_table(jobs, parse_instant_ms(overview["at"]), room)
    search = f"search: {jobs.search}{'▏' if jobs.is_typing else ''}" if jobs.is_typing or jobs.search else ""
    return Group(*head, Text(), body, _line(jobs.note or search or HELP, style="dim" if not jobs.note else "bold"))


def _line(text: str, style: str = "") -> Text:
    return Text(printable(text), style=style, no_wrap=True, overflow="ellipsis")


def _job_table(jobs: JobList, at_ms: int, room: int) -> Table:
    """Draw the jobs around the selected one."""
    found, place = jobs.found, jobs.place()
    first = max(0, min(place - room // 2, len(found) - room))
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="dim", expand=True)
    for title, ratio in ((f"{len(found)} JOBS", 3), ("NEXT", 2), ("LAST RUNS", 2), ("LAST", 5)):
        table.add_column(title, no_wrap=True, overflow="ellipsis", ratio=ratio)
    for n, row in enumerate(found[first : first + room], first):
        name, *cells = (printable(cell) for cell in cells_of(row, at_ms))
        style = "reverse" if n == place else "red" if is_failing(row) else ""
        table.add_row(Text(name, style="bold"), *cells, style=style)
    return table


def draw(address: str, overview: Overview, *, rows: int, width: int = 0) -> RenderableType:
    """Draw the header, and tables of at most `rows` rows. If `width` >= WIDE, the tables are drawn side by side."""
    at_ms, counts = parse_instant_ms(overview["at"]), overview["counts"]
    tables = [
        _table(
            f"runs  {counts['runs']}, {counts['waiting']} of them waiting",
            _runs(at_ms),
            overview["runs"],
            rows,
        ),
        _table(f"next slots of {counted(counts['jobs'], 'job')}", _next_slots(at_ms), overview["coming"], rows),
        _table(f"queues  {counts['queues']}, {counted(counts['items'], 'item')}", _QUEUES, overview["queues"], rows),
        _table(f"locks  {counts['locks']}, {counts['waiters']} waiting", _locks(at_ms), overview["locks"], rows),
        _table("events", _EVENTS, overview["events"][::-1], rows),
    ]
    if width >= WIDE:
        tables = [_side_by_side(tables[0], tables[1]), _side_by_side(tables[2], tables[3]), tables[4]]
    parts: list[RenderableType] = [*_head(address, overview), _members(overview["status"]["members"])]
    if workers := overview["status"].get("workers"):
        groups = sorted(workers["groups"], key=lambda group: (-group["lost"], -group["total"]))
        counts_line = f"workers  {counts_text(workers['counts'])}, in {counted(workers['group_count'], 'group')}"
        parts += [Text(), _line(counts_line, "bold"), _table("", GROUP_COLUMNS, groups, GROUPS_SHOWN)]
    for table in tables:
        parts += [Text(), table]
    return Group(*parts)


def _head(address: str, overview: Overview) -> list[RenderableType]:
    status = overview["status"]
    health = health_text(status) if status.get("healthy") or status["leader"] else "no leader"
    summary = Text.assemble(
        (f"{status['cluster']}  ", "bold"),
        (health, style_of(health)),
        f"   leader {status['leader'] or '–'}   term {status.get('term', '–')}   quorum {status.get('quorum', '–')}"
        f" of {status.get('voters', '–')}   survives {status.get('survives', '–')}",
    )
    if status.get("paused"):
        summary.append("   paused", "yellow")
    notes = [
        Text(f"note: {printable(each)}", style="yellow", no_wrap=True, overflow="ellipsis")
        for each in status.get("notes", ())
    ]
    return [summary, Text(f"as seen by {shown_address(address)} at {overview['at']}", style="dim"), *notes, Text()]


def _members(members: Sequence[MemberView]) -> Table:
    shown = ("NODE", "DC", "ROLE", "STATE", "BEHIND", "RTT", "CLOCK", "RUNNING", "VERSION")
    columns: list[Any] = [column for column in COLUMNS if column.title in shown]
    return _table("", columns, members, len(members))


def _table(title: str, columns: Sequence[Column[R]], rows: Sequence[R], rows_max: int) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="dim", title_justify="left")
    for place, name in enumerate(column.title for column in columns):
        # The title of the table replaces the title of its first column.
        table.add_column(
            Text(title or name, "bold") if place == 0 else name,
            no_wrap=True,
            overflow="ellipsis",
            min_width=len(title) if place == 0 else None,
        )
    for row in rows[:rows_max]:
        texts = [printable(column.text(row)) for column in columns]
        table.add_row(*(Text(text, style=style_of(text)) for text in texts))
    return table


def _side_by_side(left: Table, right: Table) -> Table:
    grid = Table.grid(expand=True, padding=(0, 2, 0, 0))
    grid.add_column(ratio=3)
    grid.add_column(ratio=2)
    grid.add_row(left, right)
    return grid


def _runs(at_ms: int) -> Sequence[Column[LiveAttempt]]:
    return (
        Column("JOB", lambda row: short_name(row["job"])),
        Column("NODE", lambda row: row["node"]),
        Column("STATE", lambda row: "disconnected" if row.get("disconnected") else row["state"]),
        Column("FOR", lambda row: short_duration(max(0, at_ms - parse_instant_ms(row["since"])))),
        Column("TRY", lambda row: str(row["attempt"])),
    )


def _next_slots(at_ms: int) -> Sequence[Column[ComingSlot]]:
    return (
        Column("JOB", lambda row: short_name(row["job"])),
        Column("WHEN", lambda row: relative_time(parse_instant_ms(row["at"]) - at_ms)),
    )


_QUEUES: Sequence[Column[QueueView]] = (
    Column("QUEUE", lambda row: short_name(f"{row['namespace']}/{row['name']}")),
    Column("ITEMS", lambda row: str(row["items"])),
    Column("READY", lambda row: str(row["ready"])),
    Column("IN FLIGHT", lambda row: str(row["in_flight"])),
    Column("DEAD", lambda row: str(row["dead"])),
)


def _locks(at_ms: int) -> Sequence[Column[LockView]]:
    def held(row: LockView) -> str:
        since = [parse_instant_ms(holder["since"]) for holder in row["holders"] if holder["since"]]
        return short_duration(max(0, at_ms - min(since))) if since else "–"

    return (
        Column("LOCK", lambda row: short_name(f"{row['namespace']}/{row['name']}")),
        Column("HOLDER", lambda row: ", ".join(holder["owner"] for holder in row["holders"]) or "–"),
        Column("FOR", held),
        Column("WAIT", lambda row: str(row["waiting"])),
    )


def _details(row: EventView) -> str:
    return "  ".join(f"{key}={value}" for key, value in row.items() if key not in _HIDDEN_KEYS and value != "")


_EVENTS: Sequence[Column[EventView]] = (
    Column("AT", lambda row: (row["at"] or "–")[11:19]),
    Column("KIND", lambda row: row["kind"]),
    Column("WHAT", lambda row: row["what"]),
    Column("NAME", lambda row: short_name(row["name"])),
    Column("MORE", _details),
)
