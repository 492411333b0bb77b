"""Draws the screen of `peercron top`: the state of the cluster as tables that fit the terminal."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import chain
from typing import TYPE_CHECKING, Any, TypedDict

from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from peercron.cli.cluster.members import COLUMNS
from peercron.cli.cluster.workers import GROUP_COLUMNS, counts_text
from peercron.cli.monitoring import problems as problem_list
from peercron.cli.monitoring.top.job_list import HELP, HINTS, LAST_HINTS, JobList, View, cells_of, is_failing
from peercron.cli.output import Column, R, in_zone, relative_time, short_duration, short_name, style_of
from peercron.cli.terminal.lines import width_of, wrap
from peercron.cli.terminal.tables import Line, lay_out
from peercron.system.host.timezone import zone_of_host
from peercron.system.redaction.credentials import shown_address
from peercron.system.text.control_characters import printable
from peercron.units import counted, parse_instant_ms

if TYPE_CHECKING:
    from peercron.cli.monitoring.problems import Fetched
    from peercron.formats.api.locks import LockView
    from peercron.formats.api.members import MemberView
    from peercron.formats.api.overview import ComingSlot, JobSummary, Overview, QueuedRun
    from peercron.formats.api.queues import QueueView
    from peercron.formats.api.streams import EventView


#: If the terminal has at least this width, tables stand side by side.
WIDE = 100
#: Maximum number of groups of workers on the screen: those with the most lost workers, and then the largest.
GROUPS_SHOWN = 4
#: A printed screen has at most this many lines of problems.
PROBLEM_LINES = 24
#: Event fields that the column MORE omits, because other columns show them or they are of little interest.
_HIDDEN_KEYS = ("id", "at", "kind", "what", "name", "run", "token", "reason_code")


def draw_view(
    latest: tuple[str, Overview] | None,
    view: View,
    error: str,
    width: int,
    height: int,
    problems: Fetched = None,
) -> RenderableType:
    """Draw the live screen. The arguments are as for `draw_to_fit`."""
    if view.shows_keys:
        offered = [(key, what) for key, what in HELP if view.jobs.offers(key)]
        keys = [_line(line) for key, what in offered for line in wrap(f"{key:<9}  {what}", width, 11)]
        return Group(_line("keys", "bold"), Text(), *keys, Text(), _line("press any key to go back", "dim"))
    if view.shows_jobs:
        return draw_jobs(latest, view.jobs, error, width, height, problems)
    return draw_to_fit(latest, error, width, height, problems)


def draw_to_fit(
    latest: tuple[str, Overview] | None, error: str, width: int, height: int, problems: Fetched = None
) -> RenderableType:
    """Draw the screen for a terminal of this size.

    Args:
        latest: the address that answered last, and its overview.
        error: why the overview is outdated, or "" if it is current.
        width: width of the terminal, in characters.
        height: height of the terminal, in lines.
        problems: the list of problems, or why the node has not sent it.
    """
    warning = _line(f"no new data: {error}; retrying", "bold red") if error else None
    if latest is None:
        return warning or Text("connecting …")
    address, overview = latest
    smallest = draw(address, overview, rows=1, width=width, groups_max=0, problems=problems, live_lines=())
    spare = max(0, height - bool(error) - len(Console(width=width, height=height).render_lines(smallest, pad=False)))
    has_rows = _blocks_with_rows(overview, width)
    # Half of the spare lines are kept for the tables. The problems also get the shares of the empty ones.
    listed = _problems(problems, width, spare - spare * sum(has_rows) // (2 * len(has_rows)))
    spare -= len(listed)
    groups = GROUPS_SHOWN
    if workers := overview["status"].get("workers"):
        # A low terminal gives up groups of workers first. The line with their counts stays.
        groups = max(0, min(len(workers["groups"]), GROUPS_SHOWN, spare - 1))
        spare -= bool(groups) + groups
    rows = 1 + spare // max(1, sum(has_rows))
    screen = draw(address, overview, rows=rows, width=width, groups_max=groups, problems=problems, live_lines=listed)
    return Group(warning, screen) if warning is not None else screen


def _blocks_with_rows(overview: Overview, width: int) -> list[bool]:
    """Return for each table, or each pair of tables that stand side by side, whether it has a row."""
    runs, slots, queues, locks = _run_rows(overview), overview["coming"], overview["queues"], overview["locks"]
    blocks = (runs or slots, queues or locks) if width >= WIDE else (runs, slots, queues, locks)
    return [bool(rows) for rows in (*blocks, overview["events"])]


def draw_jobs(
    latest: tuple[str, Overview] | None,
    jobs: JobList,
    error: str,
    width: int,
    height: int,
    problems: Fetched = None,
) -> RenderableType:
    """Draw the list of jobs, or the text that is shown instead of the list, for a terminal of this size."""
    if latest is None:
        return draw_to_fit(latest, error, width, height)
    address, overview = latest
    head: list[RenderableType] = _head(address, overview, width, problems)[:1]
    head += [_line(f"no new data: {error}; retrying", "bold red")] if error else []
    head += _problems_without_job(jobs, problems, width, height // 4) if not jobs.text else []
    room = max(1, height - len(head) - 3)
    if jobs.text:
        body: RenderableType = Group(*[_line(text) for text in jobs.text[jobs.line : jobs.line + room + 1]])
    else:
        repair = _repair_of_selected(jobs, problems, width)
        repair = repair if len(repair) < room else []
        body = Group(_job_table(jobs, parse_instant_ms(overview["at"]), room - len(repair), width), *repair)
    search = f"search: {jobs.search}{'▏' if jobs.is_typing else ''}" if jobs.is_typing or jobs.search else ""
    hints = "↑↓ scroll  q back" if jobs.text else search or _hints(jobs, width)
    return Group(*head, Text(), body, _line(jobs.note or hints, style="dim" if not jobs.note else "bold"))


def _hints(jobs: JobList, width: int) -> str:
    hints = list(filter(jobs.offers, HINTS))
    lines = ("  ".join((*hints[:count], *LAST_HINTS)) for count in range(len(hints), 0, -1))
    return next((line for line in lines if width_of(line) <= width), "  ".join(LAST_HINTS))


def _line(text: str | Text, style: str = "") -> Text:
    shown = text if isinstance(text, Text) else printable(text)
    return Text.assemble(shown, style=style, no_wrap=True, overflow="ellipsis")


def _texts(lines: Sequence[Line], style: str = "") -> list[Text]:
    """Draw lines of a table: all in `style`, or without one, each cell in its own color."""
    return [
        Text.assemble(*((text, "" if style else style_of(cell)) for text, cell in line), style=style, overflow="fold")
        for line in lines
    ]


def _job_table(jobs: JobList, at_ms: int, room: int, width: int) -> Group:
    """Draw the jobs around the selected one, in at most `room` lines below the titles."""
    found, place = jobs.found, jobs.place()
    first = max(0, min(place - room // 2, len(found) - room))
    columns: tuple[Column[JobSummary], ...] = (
        Column(counted(len(found), "job").upper(), lambda row: cells_of(row, at_ms)[0]),
        Column("NEXT", lambda row: cells_of(row, at_ms)[1], priority=1),
        Column("LAST RUNS", lambda row: cells_of(row, at_ms)[2], priority=2),
        Column("LAST", lambda row: cells_of(row, at_ms)[3], min_width=18),
    )
    near = found[first : first + room]
    cells = [[printable(column.text(row)) for column in columns] for row in near]
    layout = lay_out(columns, cells, width)
    rows = [
        _texts(layout.lines(texts), "reverse" if n == place else "red" if is_failing(row) else "none")
        for n, (row, texts) in enumerate(zip(near, cells, strict=True), first)
    ]
    # A long name takes a second line. Give up the rows that are farthest from the selected one.
    while len(rows) > 1 and sum(_height(row, width) for row in rows) > room:
        is_top = place - first > first + len(rows) - 1 - place
        rows.pop(0 if is_top else -1)
        first += is_top
    return Group(*_texts(layout.titles(), "dim"), *chain.from_iterable(rows))


def _height(lines: Sequence[Text], width: int) -> int:
    return sum(max(1, -(-line.cell_len // width)) for line in lines)


def draw(
    address: str,
    overview: Overview,
    *,
    rows: int,
    width: int = 0,
    groups_max: int = GROUPS_SHOWN,
    problems: Fetched = None,
    live_lines: Sequence[Text] | None = None,
) -> RenderableType:
    """Draw the header, and tables of at most `rows` rows. `width` is that of the terminal, or 0 if there is none.

    A live screen has `live_lines`, the lines of the problems that fit it. There `rows` counts lines, and the tables
    are drawn side by side if `width` >= WIDE.
    """
    is_live = live_lines is not None
    is_wide = is_live and width >= WIDE
    left, right = (width * 3 // 5 - 2, width * 2 // 5 - 2) if is_wide else (width, width)

    def table(title: str, columns: Sequence[Column[R]], shown: Sequence[R], room: int) -> RenderableType:
        return _table(title, columns, shown[:rows], room, rows if is_live else None)

    at_ms, counts = parse_instant_ms(overview["at"]), overview["counts"]
    runs, waiting = _run_rows(overview), counts.get("queued", counts["waiting"])
    tables = [
        table(f"runs  {counts['runs']}, {waiting} of them waiting", _runs(at_ms, runs[:rows]), runs, left),
        table(f"next slots of {counted(counts['jobs'], 'job')}", _next_slots(at_ms), overview["coming"], right),
        table(f"queues  {counts['queues']}, {counted(counts['items'], 'item')}", _QUEUES, overview["queues"], left),
        table(f"locks  {counts['locks']}, {counts['waiters']} waiting", _locks(at_ms), overview["locks"], right),
        table("events", _EVENTS, overview["events"][::-1], width),
    ]
    if is_wide:
        tables = [_side_by_side(tables[0], tables[1]), _side_by_side(tables[2], tables[3]), tables[4]]
    parts = _head(address, overview, width, problems)
    parts += _problems(problems, width, PROBLEM_LINES) if live_lines is None else live_lines
    parts.append(_members(overview["status"]["members"], width))
    if workers := overview["status"].get("workers"):
        groups = sorted(workers["groups"], key=lambda group: (-group["lost"], -group["total"]))
        counts_line = f"workers  {counts_text(workers['counts'])}, in {counted(workers['group_count'], 'group')}"
        parts += [Text(), _line(counts_line, "bold")]
        parts += [_table("", GROUP_COLUMNS, groups[:groups_max], width)] if groups_max else []
    for each in tables:
        parts += [Text(), each]
    return Group(*parts)


def _problems(problems: Fetched, width: int, lines_max: int) -> list[Text]:
    """Draw the most urgent problems in at most `lines_max` lines, with the error line and the repair of each."""
    if isinstance(problems, problem_list.Unavailable):
        return [*_unavailable(problems, width), Text()][:lines_max]
    lines, shown = list[Text](), 0
    for row in problem_list.problem_rows(problems):
        more = _problem_lines(row, width)
        has_more = bool(problem_list.left_out_text(problems, shown + 1))
        if len(lines) + len(more) + has_more + 1 > lines_max:
            break
        lines, shown = lines + more, shown + 1
    left_out = problem_list.left_out_text(problems, shown).removeprefix("and " * (not shown))
    lines += [_line(left_out.replace("more ", "") if not shown else left_out, "yellow")] if left_out else []
    return [*lines, Text()] if 0 < len(lines) < lines_max else []


def _problems_without_job(jobs: JobList, problems: Fetched, width: int, lines_max: int) -> list[Text]:
    """Draw the problems that the list of jobs does not show, such as lost nodes, in at most `lines_max` lines."""
    if isinstance(problems, problem_list.Unavailable):
        return _unavailable(problems, width)[:lines_max]
    keys = {job["key"] for job in jobs.rows}
    rows = [row for row in problem_list.problem_rows(problems) if row["subject"] not in keys]
    lines = list[Text]()
    for place, row in enumerate(rows):
        more, left = _problem_lines(row, width), len(rows) - place
        if len(lines) + len(more) + (left > 1) > lines_max:
            last = _line(f"{counted(left, 'more problem' if place else 'problem')}: press tab", "yellow")
            return [*lines, last if place or left > 1 else more[0]][:lines_max]
        lines += more
    return lines


def _unavailable(problems: problem_list.Unavailable, width: int) -> list[Text]:
    text = printable(problems.text)
    return [Text(line, style="yellow") for line in (wrap(text, width) if width else [text])]


def _problem_lines(row: problem_list.ProblemRow, width: int) -> list[Text]:
    head = f"{short_name(row['subject'])} {row['words']}: "
    why = _line(Text.assemble((printable(head), "yellow" if row["recovered"] else "bold red"), printable(row["why"])))
    return [why if width else Text.assemble(why), *_repair_lines(row, width)]


def _repair_lines(row: problem_list.ProblemRow, width: int) -> list[Text]:
    command = printable(f"  → {row['command']}")
    return [Text(part) for part in (wrap(command, width, 4) if width else [command])] if row["command"] else []


def _repair_of_selected(jobs: JobList, problems: Fetched, width: int) -> list[Text]:
    """Draw the repair of the most urgent problem of the selected job."""
    keys = [job["key"] for job in jobs.found[jobs.place() :][:1]]
    row = next((row for row in problem_list.problem_rows(problems) if row["subject"] in keys), None)
    return _repair_lines(row, width) if row is not None else []


def _head(address: str, overview: Overview, width: int, problems: Fetched) -> list[RenderableType]:
    status = overview["status"]
    health = problem_list.verdict_text(status, problems)
    leader, term = f"   leader {status['leader'] or '–'}", f"   term {status.get('term', '–')}"
    quorum = f"   quorum {status.get('quorum', '–')} of {status.get('voters', '–')}"
    survives = f"   survives {status.get('survives', '–')}"
    paused = "   paused" if status.get("paused") else ""
    for details in (leader + term + quorum + survives, leader + quorum + survives, leader + survives, leader, ""):
        summary = Text.assemble(
            (f"{status['cluster']}  ", "bold"), (health, style_of(health) or "yellow"), details, (paused, "yellow")
        )
        if not width or summary.cell_len <= width:
            break
    zone = zone_of_host()
    seen = f"as seen by {shown_address(address)} at {zone.phrase(overview['at'])}"
    if width and width_of(seen) > width:
        seen = f"as seen by {shown_address(address)} at {zone.local(overview['at']):%H:%M:%S} {zone.name}"
    notes = [f"note: {printable(zone.sentences(each))}" for each in status.get("notes", ())]
    lines = [line for note in notes for line in wrap(note, width)] if width else notes
    return [summary, Text(seen, style="dim"), *(_line(line, "yellow") for line in lines), Text()]


def _members(members: Sequence[MemberView], width: int) -> RenderableType:
    shown = ("NODE", "DC", "ROLE", "STATE", "BEHIND", "RTT", "CLOCK", "RUNNING", "VERSION")
    columns: list[Any] = [column for column in COLUMNS if column.title in shown]
    return _table("", columns, members, width)


def _table(
    title: str, columns: Sequence[Column[R]], rows: Sequence[R], width: int, lines_max: int | None = None
) -> RenderableType:
    """Draw a table within `width` cells. Rows that end after `lines_max` lines are left out, except for the first."""
    if not width:
        return _table_for_pipe(title, columns, rows)
    columns = (replace(columns[0], title=title or columns[0].title), *columns[1:])
    cells = [[printable(column.text(row)) for column in columns] for row in rows]
    layout = lay_out(columns, cells, width)
    lines: list[Text] = []
    for row in cells:
        more = _texts(layout.lines(row))
        if lines and lines_max is not None and _height(lines + more, width) > lines_max:
            break
        lines += more
    titles = _texts(layout.titles(), "dim")
    titles[0].stylize("bold not dim", 0, len(columns[0].title))
    return Group(*titles, *lines)


def _table_for_pipe(title: str, columns: Sequence[Column[R]], rows: Sequence[R]) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="dim", title_justify="left")
    for place, name in enumerate(column.title for column in columns):
        # The title of the table replaces the title of its first column.
        table.add_column(
            Text(title or name, "bold") if place == 0 else name,
            no_wrap=True,
            overflow="ellipsis",
            min_width=len(title) if place == 0 else None,
        )
    for row in rows:
        texts = [printable(column.text(row)) for column in columns]
        table.add_row(*(Text(text, style=style_of(text)) for text in texts))
    return table


def _side_by_side(left: RenderableType, right: RenderableType) -> Table:
    grid = Table.grid(expand=True, padding=(0, 2, 0, 0))
    grid.add_column(ratio=3)
    grid.add_column(ratio=2)
    grid.add_row(left, right)
    return grid


class _RunRow(TypedDict):
    job: str
    node: str
    state: str
    since: str
    attempt: str
    why: str


def _run_rows(overview: Overview) -> list[_RunRow]:
    """Return the live attempts, and then the runs that wait."""
    rows = list[_RunRow]()
    for row in overview["runs"]:
        state, attempt = "disconnected" if row.get("disconnected") else row["state"], str(row["attempt"])
        rows.append(_RunRow(job=row["job"], node=row["node"], state=state, since=row["since"], attempt=attempt, why=""))
    for run in overview.get("queued", ()):
        why = _why_queued(run, parse_instant_ms(overview["at"]))
        rows.append(_RunRow(job=run["job"], node="–", state="queued", since=run["since"], attempt="–", why=why))
    return rows


def _why_queued(run: QueuedRun, at_ms: int) -> str:
    """Return the reason of a run. That of a pool or a lock is brief, because the column is narrow."""
    if (lock := run.get("waits_for_lock")) and lock["holder"]:
        return f"lock {short_name(lock['lock'])}: {lock['holder']} has it"
    if (pool := run.get("waits_for_pool")) is None:
        return in_zone(run["reason"])
    start = pool["earliest_start"]
    when = f", in ≥ {short_duration(max(0, parse_instant_ms(start) - at_ms))} (rate)" if start else ""
    priority = f", priority {pool['priority']}" if pool["priority"] else ""
    return f"pool {pool['pool']} #{pool['position']}{when}{priority}"


def _runs(at_ms: int, shown: Sequence[_RunRow]) -> Sequence[Column[_RunRow]]:
    columns: tuple[Column[_RunRow], ...] = (
        Column("JOB", lambda row: short_name(row["job"])),
        Column("NODE", lambda row: row["node"], priority=1),
        Column("STATE", lambda row: row["state"]),
        Column("FOR", lambda row: short_duration(max(0, at_ms - parse_instant_ms(row["since"]))), priority=2),
        Column("TRY", lambda row: row["attempt"], priority=3),
        Column("WHY", lambda row: row["why"], min_width=28, below=True),
    )
    return columns if any(row["why"] for row in shown) else columns[:-1]


def _next_slots(at_ms: int) -> Sequence[Column[ComingSlot]]:
    return (
        Column("JOB", lambda row: short_name(row["job"])),
        Column("WHEN", lambda row: relative_time(parse_instant_ms(row["at"]) - at_ms)),
    )


_QUEUES: Sequence[Column[QueueView]] = (
    Column("QUEUE", lambda row: short_name(f"{row['namespace']}/{row['name']}")),
    Column("ITEMS", lambda row: str(row["items"])),
    Column("READY", lambda row: str(row["ready"]), priority=1),
    Column("IN FLIGHT", lambda row: str(row["in_flight"]), priority=2),
    Column("DEAD", lambda row: str(row["dead"]), priority=1),
)


def _locks(at_ms: int) -> Sequence[Column[LockView]]:
    def held(row: LockView) -> str:
        since = [parse_instant_ms(holder["since"]) for holder in row["holders"] if holder["since"]]
        return short_duration(max(0, at_ms - min(since))) if since else "–"

    return (
        Column("LOCK", lambda row: short_name(f"{row['namespace']}/{row['name']}")),
        Column("HOLDER", lambda row: ", ".join(holder["owner"] for holder in row["holders"]) or "–"),
        Column("FOR", held, priority=2),
        Column("WAIT", lambda row: str(row["waiting"]), priority=1),
    )


def _details(row: EventView) -> str:
    shown = {key: str(value) for key, value in row.items() if key not in _HIDDEN_KEYS and value != ""}
    return "  ".join(f"{key}={in_zone(value)}" for key, value in shown.items())


_EVENTS: Sequence[Column[EventView]] = (
    Column("AT", lambda row: f"{zone_of_host().local(row['at']):%H:%M:%S}" if row["at"] else "–"),
    Column("KIND", lambda row: row["kind"]),
    Column("WHAT", lambda row: row["what"]),
    Column("NAME", lambda row: short_name(row["name"])),
    Column("MORE", _details, priority=2, min_width=12),
)
