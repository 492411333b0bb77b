"""peercron top: a live screen of jobs, runs, queues, locks and events.

If a node fails, the data is fetched from another node.
"""

from __future__ import annotations

import os
import select
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event, Thread
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.errors import OK
from peercron.cli.monitoring.problems import Fetched, fetch_problems
from peercron.cli.options import Options, common, duration, options_of
from peercron.cli.output import in_zone, print_record, short_name, terminal_width, uses_colors
from peercron.cli.terminal.job_output import plain_reason
from peercron.cli.terminal.lines import wrap
from peercron.clock import SystemClock
from peercron.errors import Busy, NoLeader, PeercronError, Unreachable
from peercron.formats.api import routes
from peercron.formats.api.routes import Route

if TYPE_CHECKING:
    from rich.console import Console

    from peercron.cli.monitoring.top.job_list import Action, JobList
    from peercron.client import Connection
    from peercron.formats.api.members import MemberView
    from peercron.formats.api.overview import JobSummary, Overview

_ACTIONS: dict[str, Route[Any]] = {"run": routes.RUN_JOB, "pause": routes.PAUSE_JOB, "resume": routes.RESUME_JOB}
#: The live screen spends at most this fraction of its time on jobs and problems, so long lists refresh less often.
JOBS_SHARE = 0.1
#: Maximum wait for an answer from one node. It is short: if a node hangs, the next one is asked soon.
ASK_S = 2.0
#: The live screen requests this many rows for each table. A small terminal shows fewer.
ROWS = 20
#: With --once, each table has at most this many rows.
ROWS_ONCE = 10
#: How long the live screen waits for a key press before it looks for new data.
KEY_S = 0.1
#: Maximum number of bytes that are read from the keyboard at once.
KEYS_MAX = 1_024
#: Number of lines on the screen that do not show jobs.
HEAD = 4
#: Width of a printed screen in a pipe or with -o wide, where no line is cut.
WIDTH_UNFITTED = 100_000


@click.command()
@click.option(
    "--once", is_flag=True, help="Print one screen and exit. Implied if stdout is not a terminal or colors are off."
)
@duration("--every", default="1s", help="How often the screen is updated.  [default: 1s]")
@common()
def top(once: bool, every: float) -> int:
    """Show problems, jobs, runs, queues and locks on a live screen.

    The tab key switches between the list of jobs and the overview. The arrow keys select a job. The key ? shows the
    other keys. Press q or Ctrl-C to quit. The screen shows the cluster as one node sees it, and works without a leader.
    If that node fails, the data is fetched from another node. -o json prints the data once.
    """
    options = options_of()
    source = OverviewSource(options)
    if options.output == "name":
        print_record(options, source.fetch(ROWS_ONCE)[1]["status"], (), name="cluster")
    elif not options.for_people:
        print_record(options, source.fetch(ROWS_ONCE)[1], ())
    elif once or not (sys.stdout.isatty() and uses_colors(options)):
        _print_once(options, *source.fetch(ROWS_ONCE), source.fetch_problems())
    else:
        _show_live(options, source, every)
    return OK


class OverviewSource:
    """Fetches the overview from one node, and from the next one if that node does not answer."""

    def __init__(self, options: Options) -> None:
        self._options = options
        #: The addresses from --addr, and those of the members. The node that answered last comes first.
        self.addresses = list(options.addresses)

    def fetch(self, rows: int) -> tuple[str, Overview]:
        """Return the address that answered, and the overview. Raises the last error if no node has sent an overview."""
        last: PeercronError = Unreachable()
        for _ in range(len(self.addresses)):
            try:
                overview = self._fetch_from(self.addresses[0], rows)
            except (Unreachable, NoLeader, Busy) as error:
                last = error
                self.addresses.append(self.addresses.pop(0))
            else:
                self._add_members(overview["status"]["members"])
                return self.addresses[0], overview
        raise last

    def fetch_jobs(self) -> list[JobSummary]:
        """Return a short row for each job, from the node that has answered last."""
        connection = self._connection(self.addresses[0])
        answer = connection.ask(routes.LIST_JOB_SUMMARIES, params={"consistency": "stale"})
        return answer["jobs"]

    def fetch_problems(self) -> Fetched:
        """Return the problems from the node that has answered last, or why it has not sent them."""
        return fetch_problems(self._connection(self.addresses[0]))

    def _fetch_from(self, address: str, rows: int) -> Overview:
        params = {"limit": rows, "consistency": "stale"}
        return self._connection(address).ask(routes.GET_OVERVIEW, params=params)

    def _connection(self, address: str) -> Connection:
        from peercron.client import Connection

        like = self._options.connection()
        return Connection((address,), min(ASK_S, like.timeout_s), like.token, like.ca_file)

    def _add_members(self, members: list[MemberView]) -> None:
        scheme = self.addresses[0].partition("://")[0]
        found = [f"{scheme}://{row['http']}" for row in members if row.get("http")]
        self.addresses += [address for address in found if address not in self.addresses]


def _print_once(options: Options, address: str, overview: Overview, problems: Fetched) -> None:
    from rich.console import Console

    from peercron.cli.monitoring.top.screen import draw

    colors = uses_colors(options)
    width = terminal_width(options)
    console = Console(
        width=width or WIDTH_UNFITTED, force_terminal=colors or None, no_color=not colors, highlight=False
    )
    console.print(draw(address, overview, rows=ROWS_ONCE, width=width, problems=problems))


class _Poller(Thread):
    """Fetches the overview and the jobs in the background, so that keys respond at once."""

    def __init__(self, source: OverviewSource, every_s: float) -> None:
        super().__init__(name="top", daemon=True)
        self._source, self._every_s, self._clock = source, every_s, SystemClock()
        #: The result of the last successful fetch: the address of the node, and the overview that it sent.
        self.latest: tuple[str, Overview] | None = None
        self.jobs: list[JobSummary] = []
        self.problems: Fetched = None
        self._next_jobs_s = 0.0
        #: Why the last fetch failed, or "" if it succeeded.
        self.error = ""
        self.updated = Event()
        self.stopping = Event()

    def run(self) -> None:
        while not self.stopping.is_set():
            try:
                self.latest, self.error = self._source.fetch(ROWS), ""
                began_s = self._clock.monotonic()
                if began_s >= self._next_jobs_s:
                    self.jobs = self._source.fetch_jobs()
                    self.problems = self._source.fetch_problems()
                    took_s = self._clock.monotonic() - began_s
                    self._next_jobs_s = began_s + took_s / JOBS_SHARE
            except PeercronError as error:
                self.error = error.message
            self.updated.set()
            self.stopping.wait(self._every_s)


def _show_live(options: Options, source: OverviewSource, every_s: float) -> None:
    from rich.console import Console
    from rich.live import Live

    from peercron.cli.monitoring.top.job_list import View, acting_namespaces
    from peercron.cli.monitoring.top.screen import draw_view

    poller, view = _Poller(source, every_s), View()
    console = Console(highlight=False, no_color=bool(os.environ.get("NO_COLOR")))  # rich 13 also obeys an empty one
    with _interrupts() as interrupted, _single_keys(), Live(console=console, screen=True, auto_refresh=False) as live:
        poller.start()
        try:
            while not interrupted.is_set():
                keys = _pressed_keys()
                if keys is None:
                    return
                for key in keys:
                    if action := view.press(key, console.size.height - HEAD):
                        _ask_cluster(options, view.jobs, action, console)
                    if view.is_closed:
                        return
                if keys or poller.updated.is_set():
                    poller.updated.clear()
                    view.jobs.rows = poller.jobs
                    view.jobs.acts_in = acting_namespaces(poller.latest[1]["status"]) if poller.latest else None
                    screen = draw_view(poller.latest, view, poller.error, *console.size, problems=poller.problems)
                    live.update(screen, refresh=True)
        finally:
            poller.stopping.set()


def _ask_cluster(options: Options, jobs: JobList, action: Action, console: Console) -> None:
    """Send the request that a pressed key stands for, and put the answer of the cluster into `jobs`."""
    from peercron.cli.monitoring.top.job_output import last_lines, output_rows

    name = short_name(action.job)
    try:
        connection = options.connection()
        if action.verb == "why":
            explanation = connection.ask(routes.EXPLAIN_JOB.of(action.job))
            sentences = [in_zone(plain_reason(sentence)) for sentence in explanation["why"]]
            why = [line for sentence in sentences for line in wrap(sentence, console.width)]
            jobs.text, jobs.line = output_rows([name, "", *why], console), 0
        elif action.verb == "log":
            run = next(row["last"]["run"] for row in jobs.rows if row["key"] == action.job and row["last"])
            lines = last_lines(connection, run) or ["no output"]
            jobs.text = [f"output of run {run}", "", *output_rows(lines, console)]
            jobs.line = max(0, len(jobs.text) - (console.size.height - HEAD))
        else:
            connection.ask(_ACTIONS[action.verb].of(action.job))
            jobs.note = f"{name}: {action.verb}"
    except StopIteration:
        jobs.note = f"{name} has not run yet"
    except PeercronError as error:
        jobs.note = error.message


@contextmanager
def _interrupts() -> Iterator[Event]:
    """Make Ctrl-C set an event instead of raising KeyboardInterrupt, and yield that event.

    A KeyboardInterrupt could get lost: Python discards it if Ctrl-C arrives during a callback of the garbage collector.
    """
    interrupted = Event()
    before = signal.signal(signal.SIGINT, lambda *_: interrupted.set())
    try:
        yield interrupted
    finally:
        signal.signal(signal.SIGINT, before)


def _pressed_keys() -> list[str] | None:
    """Wait up to KEY_S for keys, and return them. If the terminal is gone, return None."""
    from peercron.cli.monitoring.top.job_list import keys_of

    if not sys.stdin.isatty():
        Event().wait(KEY_S)
        return []
    if not select.select([sys.stdin], [], [], KEY_S)[0]:
        return []
    pressed = os.read(sys.stdin.fileno(), KEYS_MAX)
    return keys_of(pressed) if pressed else None


@contextmanager
def _single_keys() -> Iterator[None]:
    """Let the terminal deliver each key at once and without echo."""
    if not sys.stdin.isatty():
        yield
        return
    import termios
    import tty

    before = termios.tcgetattr(sys.stdin)
    try:
        tty.setcbreak(sys.stdin)
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)
