"""The class process: runs an attempt of a job class.

A class process imports the modules, waits for an attempt, runs it, and exits. So each attempt has its own output,
memory and child processes, and a class cannot leave anything behind for the next attempt. Class processes are started
ahead of time, so that an attempt does not wait for the import.

A plain function that has left the application's process only for its timeout needs no fresh process. If its run leaves
the process clean (`job_classes.process_state`), the process reports the end instead of exiting, and waits again.

TERM cancels the attempt: `ctx.cancelled` is set, and a coroutine gets CancelledError. The shepherd kills the job if it
does not end within its grace period.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import gc
import importlib
import json
import logging
import os
import select
import signal
import socket
import sys
import threading
import time
import zoneinfo
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NoReturn

from peercron.execution.constants import IMPORT_BYTES_MAX
from peercron.execution.guardian.protocol import encode
from peercron.execution.job_classes.process_state import ProcessState
from peercron.execution.job_classes.work import result_of
from peercron.jobs import class_loader
from peercron.jobs.cluster_client import ClusterClient, context_from
from peercron.jobs.django_setup import close_django_connections
from peercron.jobs.job_class import Job, describe_error, is_coroutine, perform
from peercron.jobs.retry_requests import retry_after_ms
from peercron.jobs.tracebacks import format_traceback
from peercron.system import linux
from peercron.system.serialization.exception_json import class_path

#: Exit codes of a class process.
CANCELLED = 128 + signal.SIGTERM
FAILED = 1
#: The class process's oom_score_adj. It is high, so that the kernel kills a job before the node when memory runs out.
OOM_SCORE = "500"
#: Lowers the class process's priority, so that the node can renew its lease even while a job uses all processors.
NICE = 5
#: Importing the cluster client (for locks, queues and state) is slow. So a class process that has been idle for this
#: long imports the client before any job needs it.
IDLE_S = 0.5
#: When the job has ended, the class process closes its client, and then ends the asyncio tasks that the job left
#: running. Each of these two steps may take this long.
LEFT_TASKS_S = 1.0

log = logging.getLogger(__name__)


class ShepherdSocket:
    """The socket to the shepherd.

    The class process gets it as standard input, and moves it to another descriptor so that child processes do not
    inherit it.
    """

    def __init__(self) -> None:
        self._socket = socket.socket(fileno=os.dup(0))
        devnull = os.open(os.devnull, os.O_RDONLY)
        os.dup2(devnull, 0)
        os.close(devnull)

    def wait_for_work(self, exit_code: int = 0) -> dict[str, Any]:
        """Return the work when it arrives. Exits with this code if the shepherd closes the socket first."""
        if not select.select([self._socket], [], [], IDLE_S)[0]:
            # This class process is idle: import the client now, so that a run that uses it does not wait for the
            # import.
            importlib.import_module("peercron.client.client")
        with self._socket.makefile("rb") as lines:
            text = lines.readline()
        if not text:
            os._exit(exit_code)
        work: dict[str, Any] = json.loads(text)
        return work

    def send(self, **message: Any) -> None:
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
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    for module in modules:
        with contextlib.suppress(Exception):  # an attempt that needs the module imports it again, and gets the error
            class_loader.import_user_module(module)
    assignment, state = shepherd.wait_for_work(), None
    try:
        while (job := _job_for_reuse(assignment)) is not None and (state := state or _state_after_imports()):
            assignment = shepherd.wait_for_work(_run_and_stay(job, assignment, shepherd, state))
        code = _do_work(assignment, shepherd)
    except SystemExit as stop:
        code = _exit_code(stop)
    except BaseException as error:  # noqa: BLE001 - whatever the job raised is the reason for its failure
        code = _report_failure(error, assignment, shepherd)
    _exit(code)


def _report_failure(error: BaseException, assignment: dict[str, Any], shepherd: ShepherdSocket) -> int:
    """Write and send an exception of the job. Returns the exit code."""
    with contextlib.suppress(OSError, ValueError):  # the job has closed the stream
        sys.stderr.write(format_traceback(error))
    shepherd.send(failed=describe_error(error))
    if retry_ms := retry_after_ms(error):
        shepherd.send(raised="", retry_after_ms=retry_ms)
    if assignment["work"].get("is_call"):  # last, because the shepherd reads nothing after a line that is too long
        shepherd.send(raised=class_path(error), traceback=format_traceback(error), retry_after_ms=retry_ms)
    return FAILED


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


def _state_after_imports() -> ProcessState | None:
    gc.freeze()  # a collection then looks only at the objects of runs
    try:
        return ProcessState()
    except OSError:  # for example, a deployment has removed the working directory
        return None


def _run_and_stay(job: type[Job], assignment: dict[str, Any], shepherd: ShepherdSocket, state: ProcessState) -> int:
    """Run an attempt, report its end, and return its exit code. Exits instead if this process is not clean."""
    context, loop, thread = state.begin_run(), asyncio.new_event_loop(), _RunThread()
    _enter(assignment)
    shepherd.send(begun=True)
    try:
        code = context.run(loop.run_until_complete, _run(job, assignment["work"], shepherd, thread.call))
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - whatever the job raised is the reason for its failure
        code = _report_failure(error, assignment, shepherd)
    if code == CANCELLED or asyncio.all_tasks(loop):
        loop.run_until_complete(_cancel_left_tasks())
        _exit(code)
    loop.remove_signal_handler(signal.SIGTERM)  # `close` would first close the pipe to which the handler writes
    loop.close()
    thread.join()
    del context
    if code:
        gc.collect()  # the traceback is in a cycle with the job's frames, which may hold files and their locks
    usage = state.usage()
    if not state.restore(thread.native_id):
        _exit(code)
    shepherd.send(done=code, **usage)
    return code


class _RunThread:
    """The thread of one run. No other run sees its thread-local data, such as the connections of Django."""

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(1)
        self.native_id: int | None = None

    def call(self, function: Callable[..., Any], *arguments: Any) -> Awaitable[Any]:
        def call() -> Any:
            self.native_id = threading.get_native_id()
            try:
                return function(*arguments)
            finally:
                close_django_connections()

        return asyncio.get_running_loop().run_in_executor(self._executor, contextvars.copy_context().run, call)

    def join(self) -> None:
        self._executor.shutdown()


def _enter(assignment: dict[str, Any]) -> None:
    """Take on the variables and the directory of an assignment."""
    os.environ.update(assignment["environment"])
    time.tzset()  # the environment of the job may have another TZ
    if assignment["cwd"]:
        os.chdir(assignment["cwd"])


def _do_work(assignment: dict[str, Any], shepherd: ShepherdSocket) -> int:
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
    loop = asyncio.new_event_loop()
    if job.in_process is True:
        return loop.run_until_complete(_run_in_application(work, shepherd))
    shepherd.send(begun=True)
    code = loop.run_until_complete(_run(job, work, shepherd))
    loop.run_until_complete(_cancel_left_tasks())
    return code


def _scan(work: dict[str, Any], shepherd: ShepherdSocket) -> None:
    """Write a file for the node, with the jobs that each module defines. See `interfaces.ImportedModule`."""
    text = json.dumps(
        [{"module": module, **_import_jobs(module, work.get("remarks", False))} for module in work["scan"]]
    ).encode()
    if len(text) > IMPORT_BYTES_MAX:
        shepherd.send(failed=f"the job definitions take {len(text)} bytes; at most {IMPORT_BYTES_MAX} are allowed")
        sys.exit(FAILED)
    with open(work["into"], "wb") as file:
        file.write(text)


def _import_jobs(module: str, has_remarks: bool = True) -> dict[str, Any]:
    """Import a module, and return {"document": its jobs}. A node of release 0.5.0 refuses remarks, and asks for none.

    If that fails, return a dict with the key "problem", and for some errors also "traceback".
    """
    try:
        document = class_loader.document(module)
        unknown = () if has_remarks else ("warnings", "outside")
        return {"document": {key: value for key, value in document.items() if key not in unknown}}
    except (Exception, SystemExit) as error:  # noqa: BLE001 - whatever the module raised is why it failed
        return class_loader.import_problem(error)


async def _run(
    job: type[Job],
    work: dict[str, Any],
    shepherd: ShepherdSocket,
    to_thread: Callable[..., Awaitable[Any]] | None = None,
) -> int:
    loop = asyncio.get_running_loop()
    client = ClusterClient(os.environ, work["ca"], waits_for_cluster=work.get("waits_for_cluster", False))
    context = context_from(os.environ, work, client)
    task = loop.create_task(perform(job, context, to_thread))

    def cancel() -> None:
        context.cancel()
        task.cancel()

    loop.add_signal_handler(signal.SIGTERM, cancel)
    try:
        returned = await task
    except asyncio.CancelledError:
        if not context.cancelled.is_set():
            raise
        return CANCELLED
    finally:
        await _close(client)
    result, dropped = result_of(returned, work)
    if result or dropped:
        shepherd.send(result=result, dropped=dropped)
    return 0


async def _run_in_application(work: dict[str, Any], shepherd: ShepherdSocket) -> int:
    # Import this only for jobs that run in an application, so that other jobs start faster.
    from peercron.execution.application_calls import NoApplication, call_application

    try:
        end = await call_application(work.get("application", ""), work, lambda: shepherd.send(begun=True))
    except NoApplication as error:
        shepherd.send(absent=str(error))
        return FAILED
    if "failed" in end:
        sys.stderr.write(end["traceback"])
        shepherd.send(failed=end["failed"])
        return FAILED
    if "cancelled" in end:
        return CANCELLED
    if "results" in work:
        shepherd.send(result=end["result"], dropped=end["dropped"])
    return 0


async def _close(client: ClusterClient) -> None:
    with contextlib.suppress(Exception):  # the job has ended: an error here must not change its outcome
        async with asyncio.timeout(LEFT_TASKS_S):
            await client.close()


async def _cancel_left_tasks() -> None:
    """Cancel the tasks that the job left running, and wait for them for a short time."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=LEFT_TASKS_S)


def _exit_code(stop: SystemExit) -> int:
    if stop.code is None or isinstance(stop.code, int):
        return stop.code or 0
    sys.stderr.write(f"{stop.code}\n")
    return FAILED


def _exit(code: int) -> NoReturn:
    """Exit at once, even if the job left threads running."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    os._exit(code & 0xFF)
