"""Chooses and formats the runs of a demo for its output."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING

from peercron.cli.cluster.demo.jobs import FAILING, MOVING, SHOWN
from peercron.cli.output import short_name
from peercron.system.text.terminal_text import last_shown_line, shown_line
from peercron.units import parse_instant_ms

if TYPE_CHECKING:
    from peercron.formats.api.runs import AttemptView, RunView


#: The shop's programs begin each line with the time and a level, as in "07:30:00 DONE ".
_SHOP_PREFIX = re.compile(r"^[\d:]{8} [A-Z]{4} ")

#: So many runs in a row show that the work goes on.
RUNS_SHOWN = 3


@dataclass(slots=True)
class Excerpt:
    """Chooses the attempts to print without -v: a few after each event, the run that moves, and unplanned failures."""

    since_ms: int = 0
    left: int = RUNS_SHOWN

    def begin_again(self, now_ms: int) -> None:
        """Show the next runs, because a node was killed or restarted."""
        self.since_ms, self.left = now_ms, RUNS_SHOWN

    def takes(self, run: RunView, attempt: AttemptView) -> bool:
        """Return whether to print an attempt that has ended."""
        if run["job"] == MOVING and any(each["state"] == "lost" for each in run["attempts"]):
            return True
        if attempt["state"] in ("failed", "timed_out"):
            return run["job"] not in FAILING
        is_taken = run["job"] == SHOWN and run["slot"] >= self.since_ms and self.left > 0
        self.left -= is_taken
        return is_taken


def start_of(attempt: AttemptView) -> str:
    """Return the start time of an attempt. Falls back to its end time, then to the time of its assignment."""
    return str(attempt["started_at"] or attempt["finished_at"] or attempt["assigned_at"])


def attempt_line(run: RunView, attempt: AttemptView, *, in_shop: bool = False) -> str:
    """Return one line: start, node, job, outcome, delay after the slot, and the first line of the output.

    If another attempt followed, the line ends with the reason why this attempt failed, and not with the output.
    A job of the shop shows the last line of its output: its result, or its error.
    """
    started_ms = parse_instant_ms(start_of(attempt))
    outcome = "ok" if attempt["state"] == "succeeded" else attempt["state"].upper()
    number = f"attempt {attempt['n']}  " if attempt["n"] > 1 else ""
    is_last = attempt is run["attempts"][-1]
    if in_shop:
        details = _shop_details(run, attempt)
    else:
        details = shown_line(run["output_tail"].strip().partition("\n")[0]) if is_last else attempt["reason"]
    head = f"{local_time(started_ms)}  {attempt['node']:<3} {short_name(run['job']):<{16 if in_shop else 7}}"
    return f"{head} {outcome:<4} {started_ms - run['slot']:+5} ms  {number}{details}"


def _shop_details(run: RunView, attempt: AttemptView) -> str:
    """Return the result of an attempt in the shop. Only the planned error of a job is called "on purpose"."""
    line = last_shown_line(run["output_tail"]) if attempt is run["attempts"][-1] else ""
    if attempt["state"] == "succeeded":
        return _SHOP_PREFIX.sub("", line)
    if attempt["state"] != "failed" or not line:
        return attempt["reason"]
    kind = line.partition(":")[0]
    return f"on purpose: {kind.rpartition('.')[2]}" if kind == FAILING.get(run["job"]) else line


def local_time(at_ms: int) -> str:
    """Return the local time of day, with milliseconds."""
    instant = datetime.fromtimestamp(at_ms / 1_000).astimezone()
    return instant.strftime("%H:%M:%S.") + f"{at_ms % 1_000:03}"
