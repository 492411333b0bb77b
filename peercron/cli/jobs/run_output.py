"""Prints the output of a run, also while the run is active. Turns the result of the run into an exit code."""

from __future__ import annotations

import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from types import FrameType
from typing import TYPE_CHECKING, NoReturn, TypeVar

from peercron.cli.errors import FAILED, OK, RUN_STATUS_MAX, WAITED_TOO_LONG
from peercron.cli.jobs.run_shards import LABEL_WIDTH, summary_lines, summary_of_large
from peercron.cli.options import Options
from peercron.cli.output import in_zone, print_line
from peercron.cli.route_paths import run_path
from peercron.errors import Unreachable

if TYPE_CHECKING:
    from peercron.formats.api.runs import RunList, RunView


#: How long one request waits for a run to change.
WAIT_S = 30
#: Pause between two reads of a run with many shards.
LARGE_POLL_S = 1
#: `follow_job` gets at most this many runs in one response.
RUNS = 20

Result = TypeVar("Result")


class WaitedTooLong(Exception):
    """Raised when the time limit of --wait has expired. The run itself continues."""


def follow_run(options: Options, run_id: str, wait_s: float | None) -> int:
    """Print a run's output until the run ends. Returns its exit code, or 124 if it still runs after `wait_s`."""
    try:
        run = _within(wait_s, partial(_print_until_ended, options, run_id))
    except WaitedTooLong:
        print_line(f"run {run_id} continues; follow its output with: peercron run logs -f {run_id}", err=True)
        return WAITED_TOO_LONG
    _print_failure(run)
    if options.for_people and sys.stderr.isatty():
        _print_silent_success(run)
    return run_exit_code(run)


def run_exit_code(run: RunView) -> int:
    """Return 0 if the run's work is done, otherwise the exit code of the last attempt, but at most 125.

    Returns 1 if the run did not succeed and its exit code is missing, 0 or negative.

    >>> run_exit_code({"state": "failed", "attempts": [{"exit_code": 3}]})
    3
    """
    if run["state"] == "succeeded" or run.get("reason_code") == "done_by":
        return OK
    code = run["attempts"][-1]["exit_code"] if run["attempts"] else None
    return min(code, RUN_STATUS_MAX) if code and code > 0 else FAILED


def _print_until_ended(options: Options, run_id: str) -> RunView:
    printed = 0
    run, index = _read(options, run_id)
    while True:
        for attempt in run["attempts"][printed:]:
            printed = attempt["n"]
            _print_attempt(options, run_id, attempt["n"])
        if run["finished_at"] is not None:
            _print_shards(options, run)
            return run
        if summary_of_large(run):  # such a run changes all the time, and each answer costs the node much work
            time.sleep(LARGE_POLL_S)  # noqa: TID251 - the command line has no event loop
            run, index = _read(options, run_id)
            continue
        run, index = _read(options, run_id, index=index, wait=f"{WAIT_S}s")


def _read(options: Options, run_id: str, **params: object) -> tuple[RunView, str]:
    answer = options.connection().request("GET", run_path(run_id), params=params, answer_s=WAIT_S if params else 0)
    return answer.json, answer.headers["peercron-index"]


def _print_attempt(options: Options, run_id: str, number: int) -> None:
    """Print the output of one attempt. If no node can send the rest of the output, say so on stderr."""
    try:
        print_output(options, run_id, follow=True, attempt=number)
    except Unreachable as error:
        print_line(f"the output of attempt {number} is incomplete: {error}", err=True)


def print_output(options: Options, run_id: str, *, follow: bool = False, attempt: int | None = None) -> None:
    """Print the output of a run to stdout, byte for byte.

    If the run has failed and has no output, print the reason for the failure to stderr.
    """
    params: dict[str, object] = {"follow": 1} if follow else {}
    params |= {"attempt": attempt} if attempt else {}
    empty = attempt is None
    for piece in options.connection().stream(run_path(run_id, "/log"), params=params | options.read_params):
        sys.stdout.buffer.write(piece)
        sys.stdout.buffer.flush()
        empty = False
    if empty:
        run: RunView = options.get(run_path(run_id))
        _print_shards(options, run)
        if options.for_people:
            _print_failure(run)


def _print_shards(options: Options, run: RunView) -> None:
    """If several nodes share the run, print the output of each node's shard. Of many shards, print a summary."""
    if summary := summary_of_large(run):
        for label, text in summary_lines(run, summary):
            for n, line in enumerate(text.split("\n")):
                print_line(f"{'' if n else label:<{LABEL_WIDTH - 2}}  {line}", err=True)
        return
    for shard in run.get("shards", ()):
        print_line(f"--- {shard['id']}  {shard['node']}", err=True)
        print_output(options, shard["id"])


def _print_failure(run: RunView) -> None:
    """Print the state and the reason of a run that has ended without success."""
    if run["finished_at"] is not None and run["state"] != "succeeded":
        print_line(f"run {run['id']}: {run['state']}{': ' if run['reason'] else ''}{in_zone(run['reason'])}", err=True)


def _print_silent_success(run: RunView) -> None:
    """Report the success of a run that printed nothing. Otherwise people could not tell whether it ran at all."""
    if run["state"] == "succeeded" and not run["output_tail"] and not run.get("shards"):
        print_line(f"run {run['id']}: succeeded without output", err=True)


def follow_job(options: Options, runs_path: str) -> NoReturn:
    """Print the output of a job's newest run and of all later ones, until Ctrl-C."""
    seen: set[str] | None = None
    index = "0"
    while True:
        params = {"limit": RUNS, "index": index, "wait": f"{WAIT_S}s"}
        answer = options.connection().request("GET", runs_path, params=params, answer_s=WAIT_S)
        index = answer.headers["peercron-index"]
        page: RunList = answer.json
        runs = page["runs"][::-1]
        if seen and len(runs) == RUNS and seen.isdisjoint(run["id"] for run in runs):
            print_line("--- runs are missing here: see peercron run list --since 1h", err=True)
        for run in runs[-1:] if seen is None else [run for run in runs if run["id"] not in seen]:
            print_line(f"--- {run['id']}  {in_zone(run['scheduled_for'])}", err=True)
            _print_until_ended(options, run["id"])
        seen = {run["id"] for run in runs}


def _within(seconds: float | None, work: Callable[[], Result]) -> Result:
    """Return the result of the work, or raise WaitedTooLong. Windows has no alarm signal, so it needs a thread."""
    if seconds is None or hasattr(signal, "SIGALRM"):
        with _time_limit(seconds):
            return work()
    done: Future[Result] = Future()

    def run() -> None:
        try:
            done.set_result(work())
        except Exception as error:  # noqa: BLE001 - the caller raises it
            done.set_exception(error)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    thread.join(seconds)
    if not done.done():
        raise WaitedTooLong
    return done.result()


@contextmanager
def _time_limit(seconds: float | None) -> Iterator[None]:
    """Raise WaitedTooLong inside the block after this time, even if the program is blocked in a read."""
    if seconds is None:
        yield
        return

    def interrupt(number: int, frame: FrameType | None) -> NoReturn:
        raise WaitedTooLong

    before = signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, max(seconds, 0.001))
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)
