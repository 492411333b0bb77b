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
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

from peercron.cli.errors import DEGRADED, FAILED, NOT_FOUND, OK, RUN_STATUS_MAX, WAITED_TOO_LONG
from peercron.cli.jobs.line_times import StampedLines, stamp_of
from peercron.cli.jobs.run_shards import LABEL_WIDTH, element_name, summary_lines, summary_of_large
from peercron.cli.options import Options
from peercron.cli.output import in_zone, print_line
from peercron.client.outputs import GIVE_UP_S, PASSING, PAUSE_S, OutputReader, Patience, read_output, text_of
from peercron.formats.api import routes
from peercron.formats.api.routes import Route

if TYPE_CHECKING:
    from peercron.client.blocking_connection import Answer
    from peercron.formats.api.runs import RunList, RunView, ShardView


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
    """Print a run's output until the run ends. Returns its exit code, or 124 if it still runs after `wait_s`.

    If the run has succeeded, but a part of its output is out of reach, the exit code is 5.
    """
    try:
        run, is_whole = _within(wait_s, partial(_print_until_ended, options, run_id))
    except WaitedTooLong:
        print_line(f"run {run_id} continues; follow its output with: peercron run logs -f {run_id}", err=True)
        return WAITED_TOO_LONG
    _print_failure(run)
    if options.for_people and sys.stderr.isatty():
        _print_silent_success(run)
    return run_exit_code(run) or (OK if is_whole else DEGRADED)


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


def _print_until_ended(options: Options, run_id: str, *, times: bool = False, printed: int = 0) -> tuple[RunView, bool]:
    """Print the attempts after the first `printed`. Return the ended run, and whether all of them were in reach."""
    is_whole = True
    run, index = _read(options, run_id)
    while True:
        for attempt in run["attempts"][printed:]:
            printed = attempt["n"]
            _print_attempt(options, run_id, reader := OutputReader(printed, follow=True), follow=True, times=times)
            is_whole &= not reader.is_incomplete
        if run["finished_at"] is not None:
            return run, _print_shards(options, run, follow=True, times=times) and is_whole
        if summary_of_large(run):  # such a run changes all the time, and each answer costs the node much work
            time.sleep(LARGE_POLL_S)  # noqa: TID251 - the command line has no event loop
            run, index = _read(options, run_id)
            continue
        run, index = _read(options, run_id, index=index, wait=f"{WAIT_S}s")


def _read(options: Options, run_id: str, **params: object) -> tuple[RunView, str]:
    answer = _patiently(options, routes.GET_RUN.of(run_id), params)
    return answer.json, answer.headers["peercron-index"]


def _patiently(options: Options, route: Route[Any], params: dict[str, object]) -> Answer:
    """Read until a node answers, but at most for GIVE_UP_S. The request blocks at the node if it has `wait`."""
    connection, patience = options.connection(), Patience(GIVE_UP_S)
    while True:
        try:
            return connection.request(*route, params=params, answer_s=WAIT_S if "wait" in params else 0)
        except PASSING as error:
            patience.failed(error, connection.clock.monotonic())
            connection.pause(PAUSE_S)


def print_output(
    options: Options, run_id: str, *, follow: bool = False, attempt: int | None = None, times: bool = False
) -> bool:
    """Print the output of a run to stdout, byte for byte. Returns False if a part of it is lost.

    With `follow`, a part that is out of reach counts too.

    With `follow` and without `attempt`, later attempts are printed too. If the run has failed and has no output, print
    the reason for the failure to stderr.
    """
    started = _started(options, run_id) if follow else None
    # A follower names its attempt, so that each node sends the same one.
    number = attempt or (started["attempts"][-1]["n"] if started and started["attempts"] else 0)
    reader = OutputReader(number, follow=follow)
    has_printed = _print_attempt(options, run_id, reader, follow=follow, times=times)
    is_complete = not (reader.is_incomplete if follow else reader.has_loss)
    if attempt is not None:
        return is_complete
    if started and started["finished_at"] is None:
        run, is_whole = _print_until_ended(options, run_id, times=times, printed=number)
    elif has_printed:
        return is_complete
    else:
        run = options.get(routes.GET_RUN.of(run_id))
        is_whole = _print_shards(options, run, follow=follow, times=times)
    if options.for_people and not has_printed:
        _print_failure(run)
    return is_whole and is_complete


def print_selected(options: Options, run_id: str, print_one: Callable[[str], int]) -> int:
    """Call `print_one` with the id of the run, or with that of each of its shards. Return the exit code of them all."""
    run = options.get(routes.GET_RUN.of(run_id))
    if run["attempts"] or not run.get("shards"):
        return print_one(run_id)
    if summary_of_large(run):
        problem = f"run {run_id} has too many shards to read them all"
        print_line(f"{problem}; name one of them: peercron run shards {run_id}", err=True)
        return NOT_FOUND
    codes = set()
    for shard in run["shards"]:
        _print_heading(shard)
        codes.add(print_one(shard["id"]))
        sys.stdout.flush()
    return DEGRADED if DEGRADED in codes else OK if OK in codes else NOT_FOUND


def _started(options: Options, run_id: str) -> RunView:
    """Return the run as soon as it has an attempt, or has ended."""
    run = options.get(routes.GET_RUN.of(run_id))
    index = "0"
    while not run["attempts"] and run["finished_at"] is None:
        if summary_of_large(run):
            time.sleep(LARGE_POLL_S)  # noqa: TID251 - the command line has no event loop
        run, index = _read(options, run_id, index=index, wait=f"{WAIT_S}s")
    return run


def _print_attempt(options: Options, run_id: str, reader: OutputReader, *, follow: bool, times: bool) -> bool:
    """Print the output of one attempt, and return whether there was any."""
    stamped = StampedLines(stamp_of(options)) if times else None
    as_text, has_printed = stamped.text_of if stamped else text_of, False
    patience = Patience(GIVE_UP_S) if follow else None
    for part in read_output(
        options.connection(), routes.READ_RUN_LOG.of(run_id).path, reader, options.read_params, patience
    ):
        sys.stdout.buffer.write(as_text(part))
        sys.stdout.buffer.flush()
        has_printed = True
    if stamped:
        sys.stdout.buffer.write(stamped.end())
        sys.stdout.buffer.flush()
    if reader.has_loss or (follow and reader.is_incomplete):
        print_line(f"the output of run {run_id} is incomplete: a line in it says what is missing, and why", err=True)
    return has_printed


def _print_shards(options: Options, run: RunView, *, follow: bool, times: bool) -> bool:
    """If several nodes share the run, print the output of each node's shard. Of many shards, print a summary."""
    if summary := summary_of_large(run):
        for label, text in summary_lines(run, summary):
            for n, line in enumerate(text.split("\n")):
                print_line(f"{'' if n else label:<{LABEL_WIDTH - 2}}  {line}", err=True)
        return True
    is_whole = True
    for shard in run.get("shards", ()):
        _print_heading(shard)
        is_whole &= print_output(options, shard["id"], follow=follow, times=times)
    return is_whole


def _print_heading(shard: ShardView) -> None:
    print_line("  ".join(filter(None, (f"--- {shard['id']}", element_name(shard), shard["node"]))), err=True)


def _print_failure(run: RunView) -> None:
    """Print the state and the reason of a run that has ended without success."""
    if run["finished_at"] is not None and run["state"] != "succeeded":
        print_line(f"run {run['id']}: {run['state']}{': ' if run['reason'] else ''}{in_zone(run['reason'])}", err=True)


def _print_silent_success(run: RunView) -> None:
    """Report the success of a run that printed nothing. Otherwise people could not tell whether it ran at all."""
    if run["state"] == "succeeded" and not run["output_tail"] and not run.get("shards"):
        print_line(f"run {run['id']}: succeeded without output", err=True)


def follow_job(options: Options, name: str, *, times: bool = False) -> NoReturn:
    """Print the output of a job's newest run and of all later ones, until Ctrl-C."""
    seen: set[str] | None = None
    route, index = routes.LIST_RUNS_OF_JOB.of(name), "0"
    while True:
        params: dict[str, object] = {"limit": RUNS, "index": index, "wait": f"{WAIT_S}s"}
        if seen is None:  # a wrong address is reported at once
            answer = options.connection().request(*route, params=params, answer_s=WAIT_S)
        else:
            answer = _patiently(options, route, params)
        index = answer.headers["peercron-index"]
        page: RunList = answer.json
        runs = page["runs"][::-1]
        if seen and len(runs) == RUNS and seen.isdisjoint(run["id"] for run in runs):
            print_line("--- runs are missing here: see peercron run list --since 1h", err=True)
        for run in runs[-1:] if seen is None else [run for run in runs if run["id"] not in seen]:
            print_line(f"--- {run['id']}  {in_zone(run['scheduled_for'])}", err=True)
            _print_until_ended(options, run["id"], times=times)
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
