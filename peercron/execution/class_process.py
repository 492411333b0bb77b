"""The class process: runs an attempt of a job class.

A class process imports the modules, waits for an attempt, runs it, and exits. So each attempt has its own output,
memory and child processes, and a class cannot leave anything behind for the next attempt. Class processes are started
ahead of time, so that an attempt does not wait for the import.

A plain function that has left the application's process only for its timeout needs no fresh process. If its run leaves
the process clean (`job_classes.process_state`), the process reports the end instead of exiting, and waits again.

TERM cancels the attempt: `ctx.cancelled` is set, and a coroutine gets CancelledError. A plain function with a timeout
gets an exception too, unless it has read `ctx.cancelled` (`job_classes.function_threads`). The shepherd kills the job
if it does not end within its grace period.

A process that has run a job ends as Python does (`job_classes.process_exit`).
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import importlib
import json
import logging
import math
import os
import select
import signal
import socket
import sys
import time
import zoneinfo
from typing import Any, NamedTuple, NoReturn

from peercron.clock import SystemClock
from peercron.errors import RetryLater
from peercron.execution.constants import IMPORT_BYTES_MAX, LINE_BYTES_MAX
from peercron.execution.guardian.protocol import encode
from peercron.execution.job_classes.function_threads import AttemptEnded, FunctionThreads
from peercron.execution.job_classes.job_logging import JobLogging
from peercron.execution.job_classes.left_tasks import await_left_tasks, end_left_work
from peercron.execution.job_classes.process_exit import (
    CANCELLED,
    ProcessExit,
    TermSignal,
    exit_at_once,
    exit_code_of,
    exit_if_forked,
    has_threads_of_job,
    keep_term_from_children,
    remember_threads_of_imports,
)
from peercron.execution.job_classes.process_state import ProcessState
from peercron.execution.job_classes.thread_locals import watch_thread_locals
from peercron.execution.job_classes.work import result_of
from peercron.execution.reasons import NOT_AN_APPLICATION
from peercron.jobs import class_loader, definition_checks
from peercron.jobs.cluster_client import ClusterClient, context_from
from peercron.jobs.context import RunContext
from peercron.jobs.error_scopes import own_error_scope, track_failure
from peercron.jobs.job_class import Job, describe_error, is_coroutine, perform
from peercron.jobs.retry_requests import retry_after_ms
from peercron.jobs.tracebacks import format_interruption, format_traceback
from peercron.system import linux
from peercron.system.serialization.exception_json import class_path

#: The exit code of a job that has raised an exception.
FAILED = 1
#: The class process's oom_score_adj. It is high, so that the kernel kills a job before the node when memory runs out.
OOM_SCORE = "500"
#: Lowers the class process's priority, so that the node can renew its lease even while a job uses all processors.
NICE = 5
#: Importing the cluster client (for locks, queues and state) is slow. So a class process that has been idle for this
#: long imports the client before any job needs it.
IDLE_S = 0.5
#: When the job has ended, the class process closes its client. That may take this long.
CLOSE_S = 1.0
#: The shepherd gets this much of an error. It masks the text, and then keeps far less. It would read nothing after a
#: line that is too long, and JSON may need 12 bytes for a character.
ERROR_CHARS_MAX = LINE_BYTES_MAX // 16

log = logging.getLogger(__name__)


class _NoWork(SystemExit):
    """The process gets no further work: the shepherd has closed the socket, or TERM has come."""


class _Stopped(NamedTuple):
    """A SystemExit or a KeyboardInterrupt of the job. Raised in a task, it would end the event loop at once."""

    error: BaseException


class ShepherdSocket:
    """The socket to the shepherd.

    The class process gets it as standard input, and moves it to another descriptor so that child processes do not
    inherit it.
    """

    def __init__(self) -> None:
        self._socket, self._pid = socket.socket(fileno=os.dup(0)), os.getpid()
        devnull = os.open(os.devnull, os.O_RDONLY)
        os.dup2(devnull, 0)
        os.close(devnull)

    def wait_for_work(self) -> dict[str, Any]:
        """Return the work when it arrives. Raises _NoWork if the shepherd closes the socket first."""
        if not select.select([self._socket], [], [], IDLE_S)[0]:
            # This class process is idle: import the client now, so that a run that uses it does not wait for the
            # import.
            importlib.import_module("peercron.client.client")
        with self._socket.makefile("rb") as lines:
            text = lines.readline()
        if not text:
            raise _NoWork(0)
        work: dict[str, Any] = json.loads(text)
        return work

    def send(self, **message: Any) -> None:
        if os.getpid() == self._pid:  # a child that the job has forked does not speak for it
            with contextlib.suppress(OSError):
                self._socket.sendall(encode(message))


def main(modules: list[str]) -> NoReturn:
    """Import the modules, wait for work, do it, and exit."""
    linux.set_name("peercron-work")
    linux.set_oom_score(OOM_SCORE)
    os.nice(NICE)
    zoneinfo.reset_tzpath(())  # jobs and their schedules both use the time zones of the package tzdata
    shepherd = ShepherdSocket()
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr] # here it is a TextIOWrapper
    logs, own = JobLogging(), ProcessExit(shepherd.send)
    watch_thread_locals()
    keep_term_from_children()
    definition_checks.RAISES = False
    for module in modules:
        logs.begin(module)
        with contextlib.suppress(Exception):  # an attempt that needs the module imports it again, and gets the error
            class_loader.import_user_module(module)
    try:
        assignment, state = shepherd.wait_for_work(), None
    except _NoWork:
        exit_at_once(0)
    while True:
        work = assignment["work"]
        logs.begin(work.get("target", ""))
        job = _job_for_reuse(assignment)
        if job is None or not (state := state or _state_after_imports(own)):
            _exit(_run_once(assignment, shepherd, own.term), work, shepherd, own)
        code = _run_and_stay(job, assignment, shepherd, state, own)
        assignment = _wait_again(code, shepherd, own)


def _run_once(assignment: dict[str, Any], shepherd: ShepherdSocket, term: TermSignal) -> int:
    """Do the last work of this process, and return its exit code."""
    try:
        return _do_work(assignment, shepherd, term)
    except BaseException as error:  # noqa: BLE001 - whatever the job raised is the reason for its failure
        return _report_failure(error, assignment, shepherd)


def _wait_again(code: int, shepherd: ShepherdSocket, own: ProcessExit) -> dict[str, Any]:
    """Return the next assignment, or exit with the code of the last run."""

    def stop() -> None:
        raise _NoWork

    try:
        own.term.catch(stop, interrupts=True)
        assignment = shepherd.wait_for_work()
        own.term.catch()
    except _NoWork:
        shepherd.send(ended=code)
        own.exit(code, threads_s=0)
    return assignment


def _exit(code: int, work: dict[str, Any], shepherd: ShepherdSocket, own: ProcessExit) -> NoReturn:
    """Exit after this work."""
    if "grace_s" not in work:  # a scan
        exit_at_once(code)
    if own.term.has_come:  # the attempt counts as not done, so its threads must not go on with the work
        own.exit_without_threads(code)
    if code & 0xFF in (0, *work.get("success_codes", ())):
        own.exit(code, threads_s=math.inf)
    shepherd.send(ended=code & 0xFF)
    own.exit(code, threads_s=work["grace_s"])


def _report_failure(error: BaseException, assignment: dict[str, Any], shepherd: ShepherdSocket) -> int:
    """Write and send an exception of the job. Returns the exit code."""
    _track(error, assignment["work"], shepherd)
    if isinstance(error, SystemExit):
        return exit_code_of(error)
    _write_error(format_traceback(error))
    shepherd.send(failed=describe_error(error)[:ERROR_CHARS_MAX])
    if retry_ms := retry_after_ms(error):
        shepherd.send(raised="", retry_after_ms=retry_ms)
    if assignment["work"].get("is_call"):
        text, half = format_traceback(error), ERROR_CHARS_MAX // 2
        text = text if len(text) <= ERROR_CHARS_MAX else text[:half] + text[-half:]
        shepherd.send(raised=class_path(error), traceback=text, retry_after_ms=retry_ms)
    return FAILED


def _write_error(text: str) -> None:
    with contextlib.suppress(OSError, ValueError):  # the job has closed the stream
        sys.stderr.write(text)


def _track(error: BaseException, work: dict[str, Any], shepherd: ShepherdSocket) -> None:
    """Give a failure to the job's error tracker, if the node asks for that."""
    is_success = isinstance(error, SystemExit) and error.code in (None, 0, *work.get("success_codes", ()))
    if work.get("tracks_failures") and not (is_success or isinstance(error, RetryLater)) and track_failure(error):
        shepherd.send(tracked=True)


def _job_for_reuse(assignment: dict[str, Any]) -> type[Job] | None:
    """Return the job of the assignment if this process may serve further attempts after it.

    A module that is imported within a run could keep the variables of that run. The objects of a coroutine's module may
    belong to one event loop.
    """
    if assignment.get("reuse") and (target := assignment["work"]["target"]).partition(":")[0] in sys.modules:
        with contextlib.suppress(Exception):  # `_do_work` reports it
            job = class_loader.load(target)
            return job if job.in_process is None and not is_coroutine(job.run) else None
    return None


def _state_after_imports(own: ProcessExit) -> ProcessState | None:
    own.files.search()
    gc.freeze()  # a collection then looks only at the objects of runs
    try:
        return ProcessState()
    except OSError:  # for example, a deployment has removed the working directory
        return None


def _run_and_stay(
    job: type[Job], assignment: dict[str, Any], shepherd: ShepherdSocket, state: ProcessState, own: ProcessExit
) -> int:
    """Run an attempt, report its end, and return its exit code. Exits instead if this process is not clean."""
    work, context, loop = assignment["work"], state.begin_run(), asyncio.new_event_loop()
    threads, is_clean = FunctionThreads(loop, own.term), True
    try:
        _enter(assignment)
        code = context.run(_run_in_loop, job, work, shepherd, loop, threads)
    except BaseException as error:  # noqa: BLE001 - whatever the job raised is the reason for its failure
        code = context.run(_report_failure, error, assignment, shepherd)
        is_clean = isinstance(error, Exception) and not isinstance(error, MemoryError)
    if not is_clean or own.term.has_come or not loop.is_closed():
        _exit(code, work, shepherd, own)
    threads.join()
    if has_threads_of_job():
        _exit(code, work, shepherd, own)
    shepherd.send(ended=code)
    del context
    if code:
        gc.collect()  # the traceback is in a cycle with the job's frames, which may hold files and their locks
    own.flush_files()  # a kill of the waiting process must lose nothing of a run that counts as done
    usage = state.usage()
    if not state.restore(threads.native_id):
        _exit(code, work, shepherd, own)
    shepherd.send(done=code, **usage)
    return code


def _run_in_loop(
    job: type[Job],
    work: dict[str, Any],
    shepherd: ShepherdSocket,
    loop: asyncio.AbstractEventLoop,
    threads: FunctionThreads,
) -> int:
    """Run an attempt, and end the tasks that it has left. Closes the loop if there were none."""
    remember_threads_of_imports()
    shepherd.send(begun=True)
    try:
        ending = threads.run(_run(job, work, shepherd, threads))
        if isinstance(ending, _Stopped):
            raise ending.error
        if ending == 0 and (cut := loop.run_until_complete(await_left_tasks(work.get("grace_s", 0), threads.term))):
            shepherd.send(failed=cut)
            return FAILED
        return ending
    finally:
        if loop.run_until_complete(end_left_work()):
            loop.remove_signal_handler(signal.SIGTERM)  # `close` would first close the pipe to which the handler writes
            threads.term.catch()
            loop.close()


def _enter(assignment: dict[str, Any]) -> None:
    """Take on the variables and the directory of an assignment."""
    os.environ.update(assignment["environment"])
    time.tzset()  # the environment of the job may have another TZ
    if assignment["cwd"]:
        os.chdir(assignment["cwd"])


def _do_work(assignment: dict[str, Any], shepherd: ShepherdSocket, term: TermSignal | None = None) -> int:
    """Run an attempt, or list the jobs of the modules. Returns the exit code."""
    _enter(assignment)
    work = assignment["work"]
    if "scan" in work:
        _scan(work, shepherd)
        return 0
    try:
        job = class_loader.load(work["target"])
    except class_loader.JobClassNotFound as error:
        sys.stderr.write("\n  ".join(["searched in:", *sys.path]) + "\n")
        shepherd.send(absent=str(error))
        return FAILED
    if job.in_process is True:
        shepherd.send(absent=NOT_AN_APPLICATION)
        return FAILED
    loop = asyncio.new_event_loop()
    return _run_in_loop(job, work, shepherd, loop, FunctionThreads(loop, term or TermSignal()))


def _scan(work: dict[str, Any], shepherd: ShepherdSocket) -> None:
    """Write a file for the node, with the jobs that each module defines. See `interfaces.ImportedModule`."""
    text = json.dumps(
        [{"module": module, **_import_jobs(module, with_sources="sources" in work)} for module in work["scan"]]
    ).encode()
    if len(text) > IMPORT_BYTES_MAX:
        shepherd.send(failed=f"the job definitions take {len(text)} bytes; at most {IMPORT_BYTES_MAX} are allowed")
        sys.exit(FAILED)
    with open(work["into"], "wb") as file:
        file.write(text)


def _import_jobs(module: str, *, with_sources: bool = False) -> dict[str, Any]:
    """Import a module, and return {"document": its jobs}.

    If that fails, return a dict with the key "problem", and for some errors also "traceback". A node of
    0.7.0 does not ask for "sources", and would not understand them.
    """
    try:
        found = {"document": class_loader.document(module)}
        return {**found, "sources": class_loader.source_checksums(sys.modules[module])} if with_sources else found
    except (Exception, SystemExit) as error:  # noqa: BLE001 - whatever the module raised is why it failed
        return class_loader.import_problem(error)


async def _run(
    job: type[Job], work: dict[str, Any], shepherd: ShepherdSocket, threads: FunctionThreads | None = None
) -> int | _Stopped:
    loop = asyncio.get_running_loop()
    client = ClusterClient(os.environ, work["ca"], waits_for_cluster=work.get("waits_for_cluster", False))
    context = context_from(os.environ, work, client)
    task = loop.create_task(_perform(job, context, work, shepherd, threads))

    def cancel() -> None:
        if not context.cancelled.is_set():
            context.cancel()
            task.cancel()

    loop.add_signal_handler(signal.SIGTERM, cancel)
    if threads is not None:
        threads.term.catch()
        if threads.term.has_come:
            cancel()
        elif work.get("deadline_ms") and not is_coroutine(job.run):
            threads.prepare(context, cancel, work.get("grace_s", 0))
    try:
        returned = await task
    except asyncio.CancelledError:
        if not context.cancelled.is_set():
            raise
        return CANCELLED
    finally:
        await _close(client)
    if isinstance(returned, _Stopped):
        return returned
    result, dropped = result_of(returned, work)
    if result or dropped:
        shepherd.send(result=result, dropped=dropped)
    return 0


async def _perform(
    job: type[Job], context: RunContext, work: dict[str, Any], shepherd: ShepherdSocket, threads: FunctionThreads | None
) -> object:
    """Run the job, and give its failure to the error tracker, with the user and the tags that the run has set."""
    pid = os.getpid()
    with own_error_scope():
        try:
            returned = await perform(job, context, threads.call if threads else None)
        except (asyncio.CancelledError, AttemptEnded) as stop:
            if isinstance(stop, AttemptEnded):
                _write_error(format_interruption(stop))
            if context.cancelled.is_set() and 0 < work.get("deadline_ms", 0) <= SystemClock().wall_ms():
                _track(TimeoutError("the attempt has timed out").with_traceback(stop.__traceback__), work, shepherd)
            if isinstance(stop, AttemptEnded):
                raise asyncio.CancelledError from None
            raise
        except BaseException as error:
            exit_if_forked(pid, error)
            _track(error, work, shepherd)
            if isinstance(error, SystemExit | KeyboardInterrupt):
                return _Stopped(error)
            raise
    exit_if_forked(pid, None)
    return returned


async def _close(client: ClusterClient) -> None:
    with contextlib.suppress(Exception):  # the job has ended: an error here must not change its outcome
        async with asyncio.timeout(CLOSE_S):
            await client.close()
