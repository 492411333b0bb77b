"""The list of jobs in `peercron top`: what each key does, and what the list shows."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from peercron.cli.monitoring.problems import why_text
from peercron.cli.output import relative_time, short_duration, short_name
from peercron.core.model.runs import RunState
from peercron.units import parse_instant_ms

if TYPE_CHECKING:
    from rich.text import Text

    from peercron.formats.api.cluster import Status
    from peercron.formats.api.overview import JobSummary

#: Outcome of a slot -> its symbol in the list.
SIGNS: Final = {"succeeded": "✓", "failed": "✕", "timed_out": "T", "lost": "?", "missed": "M", "cancelled": "C"}
BAD: Final = frozenset({"failed", "timed_out", "lost", "missed"})
#: The hints in the last line. A narrow terminal loses the last ones, but keeps those of `LAST_HINTS`.
HINTS: Final = ("↑↓ select", "enter explain", "l log", "r run", "p pause", "/ search", "tab overview")
LAST_HINTS: Final = ("? keys", "q quit")
#: The keys that need scope run.
ACTING_KEYS: Final = ("r", "p")
#: The screen that `?` shows.
HELP: Final = (
    ("↑ ↓", "select a job, or scroll a text"),
    ("PgUp PgDn", "the same, by a page; Home and End go all the way"),
    ("enter", "explain why the job runs or does not run"),
    ("l", "show the output of its last run"),
    ("r r", "run the job now"),
    ("p", "pause or resume the job"),
    ("/", "search by name; esc clears the search"),
    ("tab", "switch between the jobs and the overview"),
    ("?", "show these keys"),
    ("q", "close a text, or quit; Ctrl-C always quits"),
)
#: Names of the special keys, indexed by the bytes that a terminal sends for them.
KEYS: Final = {
    **dict.fromkeys((b"\x1b[A", b"\x1bOA"), "up"),
    **dict.fromkeys((b"\x1b[B", b"\x1bOB"), "down"),
    b"\x1b[5~": "pageup",
    b"\x1b[6~": "pagedown",
    **dict.fromkeys((b"\x1b[H", b"\x1bOH", b"\x1b[1~", b"\x1b[7~"), "home"),
    **dict.fromkeys((b"\x1b[F", b"\x1bOF", b"\x1b[4~", b"\x1b[8~"), "end"),
    b"\x1b": "escape",
    b"\t": "tab",
    b"\r": "enter",
    b"\n": "enter",
    b"\x7f": "backspace",
    b"\b": "backspace",
}
#: The bytes of one key: an escape sequence, or one byte.
_KEY: Final = re.compile(rb"\x1b\[[0-?]*[ -~]|\x1bO[@-~]|.", re.DOTALL)


class Action(NamedTuple):
    """A request that a pressed key sends to the cluster."""

    #: "run", "pause", "resume", "why" or "log".
    verb: str
    job: str


def keys_of(pressed: bytes) -> list[str]:
    r"""Return the pressed keys: special keys by their names, and others as their characters.

    Special keys that are not in KEYS are dropped.

    >>> keys_of(b"\x1b[Ax\r")
    ['up', 'x', 'enter']
    """
    return [KEYS.get(key) or chr(key[0]) for key in _KEY.findall(pressed) if key in KEYS or len(key) == 1]


@dataclass(slots=True)
class JobList:
    """The state of the job list: its rows, the search, the selection, and any text that is shown in place of it."""

    rows: Sequence[JobSummary] = ()
    search: str = ""
    is_typing: bool = False
    #: The selected job, as "namespace/name". Empty: the first job.
    selected: str = ""
    #: Lines that are shown instead of the list, such as the output of a run.
    text: Sequence[str | Text] = ()
    #: Index of the first visible line of `text`.
    line: int = 0
    #: The job that starts if the user presses `r` again.
    asked: str = ""
    note: str = ""
    #: The namespaces in which the user has scope run. None: all.
    acts_in: Collection[str] | None = None

    def offers(self, label: str) -> bool:
        """Return whether the user may press a key for the selected job. `label` begins with the key."""
        if self.acts_in is None or label.partition(" ")[0] not in ACTING_KEYS:
            return True
        return bool(found := self.found) and found[self.place()]["key"].partition("/")[0] in self.acts_in

    @property
    def found(self) -> list[JobSummary]:
        """The jobs that match the search: first the failing ones, then the others, each group sorted by name."""
        rows = [row for row in self.rows if self.search.lower() in row["key"].lower()]
        return sorted(rows, key=lambda row: (not is_failing(row), row["key"]))

    def place(self) -> int:
        """Return the index of the selected job in `found`."""
        return next((n for n, row in enumerate(self.found) if row["key"] == self.selected), 0)

    def press(self, key: str, page: int) -> Action | None:
        """Handle a pressed key. Returns the action that the caller must send to the cluster, or None.

        `page` is the number of jobs that fit on the screen.
        """
        asked, self.asked, self.note = self.asked, "", ""
        if self.is_typing:
            self._type(key)
            return None
        whole = len(self.text or self.rows)
        step = {"up": -1, "down": 1, "pageup": -page, "pagedown": page, "home": -whole, "end": whole}.get(key, 0)
        if self.text:
            self.line = max(0, min(whole - (page if key == "end" else 1), self.line + step))
            if not step:
                self.text = ()
            return None
        found, place = self.found, self.place()
        if key == "/":
            self.is_typing = True
        elif key == "escape":
            self.search = ""
        elif step and found:
            self.selected = found[max(0, min(len(found) - 1, place + step))]["key"]
        elif found:
            return self._act(key, found[place], asked)
        return None

    def _type(self, key: str) -> None:
        if key in ("enter", "escape"):
            self.is_typing = False
        elif key == "backspace":
            self.search = self.search[:-1]
        elif len(key) == 1 and key.isprintable():
            self.search += key

    def _act(self, key: str, row: JobSummary, asked: str) -> Action | None:
        job = row["key"]
        self.selected = job
        if not self.offers(key):
            self.note = f"the key {key} needs scope run@{job.partition('/')[0]}; ask an administrator of the cluster"
            return None
        if key == "r" and asked != job:
            self.asked, self.note = job, f"press r again to run {short_name(job)} now"
            return None
        verbs = {"r": "run", "p": "resume" if row["paused"] else "pause", "l": "log", "enter": "why"}
        return Action(verbs[key], job) if key in verbs else None


@dataclass(slots=True)
class View:
    """The state of the live screen: the list of jobs, the overview, or the keys."""

    jobs: JobList = field(default_factory=JobList)
    shows_overview: bool = False
    shows_keys: bool = False
    is_closed: bool = False

    @property
    def shows_jobs(self) -> bool:
        return not self.shows_overview and bool(self.jobs.rows)

    def press(self, key: str, page: int) -> Action | None:
        """Handle a pressed key, as `JobList.press` does."""
        is_typing = self.shows_jobs and self.jobs.is_typing
        if self.shows_keys:
            self.shows_keys = False
        elif key == "?" and not is_typing:
            self.shows_keys, self.jobs.asked, self.jobs.note = True, "", ""
        elif key == "q" and not is_typing and not (self.shows_jobs and self.jobs.text):
            self.is_closed = True
        elif key == "tab":
            self.shows_overview = not self.shows_overview
        elif self.shows_jobs:
            return self.jobs.press(key, page)
        return None


def acting_namespaces(status: Status) -> frozenset[str] | None:
    """Return the namespaces in which the user has scope run. None: all."""
    if "run" in status.get("scopes", ["run"]):
        return None
    return frozenset(name for name, scopes in status.get("namespace_scopes", {}).items() if "run" in scopes)


def is_failing(row: JobSummary) -> bool:
    return row["last"] is not None and row["last"]["outcome"] in BAD


def cells_of(row: JobSummary, at_ms: int) -> tuple[str, str, str, str]:
    """Return a job as the list shows it: name, next slot, symbols for recent outcomes, and the last outcome."""
    upcoming = (
        relative_time(parse_instant_ms(row["next"]) - at_ms) if row["next"] else "paused" if row["paused"] else "–"
    )
    signs = "".join(SIGNS.get(outcome, "·") for _, _, outcome in row["recent"])
    if row["running"]:
        last = f"{row['running']} running"
    elif row["last"] is None:
        last = "–"
    else:
        ended = relative_time(parse_instant_ms(row["last"]["at"]) - at_ms)
        reason = why_text(row["last"]["reason"], row.get("last_line", "") if is_failing(row) else "").removeprefix("–")
        is_fine = row["last"]["outcome"] == RunState.SUCCEEDED
        last = ended if is_fine else f"{row['last']['outcome'].replace('_', ' ')} {ended}: {reason}"
    if waiting := _waiting_text(row, at_ms):
        last = f"{last}; {waiting}" if row["running"] else f"{waiting}; {last}" if is_failing(row) else waiting
    return short_name(row["key"]), upcoming, signs, last


def _waiting_text(row: JobSummary, at_ms: int) -> str:
    if (backlog := row.get("backlog")) is None:
        return f"{row['queued']} queued" if row.get("queued") else ""
    start = backlog["earliest_start"]
    when = f", next in ≥ {short_duration(max(0, parse_instant_ms(start) - at_ms))}" if start else ""
    return backlog["text"] + when
