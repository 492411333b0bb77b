"""The threads of a started scheduler: one runs a node and sends it the jobs, the other prints the output of runs."""

from __future__ import annotations

import logging
import os
import sys
import threading
from collections.abc import Container, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from peercron.apscheduler.function_call import END, PARAM, START
from peercron.apscheduler.successor import warn
from peercron.client import SyncClient
from peercron.client.json_types import JobView
from peercron.client.launcher import server_processes
from peercron.client.leases import TRANSIENT
from peercron.client.node_directory import DEFAULT_FOLDER, try_lock
from peercron.client.release_folders import lasting_path
from peercron.clock import SystemClock
from peercron.core.limits import PAUSE_MS_MAX
from peercron.embedded import NodeInThread, start_in_thread
from peercron.embedded.node_for_threads import call_at_exit
from peercron.errors import PeercronError, Refused
from peercron.system.host.systems import is_linux
from peercron.units import counted

#: Owner of all jobs that schedulers add.
OWNER: Final = "apscheduler"
#: How long a job that runs only once stays in the cluster after its run. If it were deleted at once, a process that
#: adds the same job later would run it again.
KEPT: Final = timedelta(days=1)
#: The longest time for which one request can pause a job.
PAUSE_MAX: Final = timedelta(milliseconds=PAUSE_MS_MAX)
#: Reason for the pause of a job that waits for its `start_date`.
WAITS_FOR_START: Final = "its start_date has not come"
#: A job that waits for its `start_date` is resumed this long before that date. Without this margin, the job could miss
#: its first slot, because the cluster times a pause only from the arrival of the request. Resuming early is harmless:
#: a run for a slot before `start_date` does not call the function.
PAUSE_MARGIN: Final = timedelta(seconds=10)
#: When no job has changed for this long, the scheduler deletes jobs that will not run again.
CLEANUP_S: Final = 3_600.0
#: The first cleanup comes sooner. It also warns of jobs that the program has not added by then.
FIRST_CLEANUP_S: Final = 5.0
#: That warning names at most this many jobs.
JOBS_NAMED: Final = 10
#: Pause before a failed request is sent again. Threads that wait for the start of the node also poll at this interval.
RETRY_S: Final = 0.3
#: After this time, `stop` returns even if changes are not sent yet or the node still runs.
STOP_S: Final = 45.0
#: Events that report the end of a run.
ENDINGS: Final = frozenset({"succeeded", "failed", "timed_out", "cancelled", "lost"})

Definition = Mapping[str, Any]
log = logging.getLogger("peercron.apscheduler")


class NodeThread:
    """Runs a node from `start` to `stop`, and sends it the changes of jobs in the background.

    Only the newest unsent change of each job is kept. So the memory does not grow with the number of changes.

    Args:
        arguments: arguments of `peercron.Node`.
        added: the ids of the jobs that the scheduler has now.
        show_output: after a scheduled function has run on a node of this program, print the last 2 KiB of its output.
    """

    def __init__(self, arguments: Mapping[str, Any], added: Container[str], *, show_output: bool) -> None:
        self._arguments, self._added, self._show_output = arguments, added, show_output
        self._has_listed = False
        #: Job -> its definition, or None if the job must be deleted. The first entry is sent next.
        self._changes: dict[str, Definition | None] = {}
        self._changed = threading.Condition()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="peercron-scheduler", daemon=True)

    def start(self) -> None:
        """Start the thread that runs the node. In the master of a server, defer this until a worker is forked."""
        if server_processes.is_master():
            server_processes.call_in_workers(self._start_in_worker)
        else:
            self._thread.start()

    def _start_in_worker(self) -> None:
        """In a forked worker, start the thread, which sends the jobs that the master has added."""
        self._changed = threading.Condition()
        self._thread.start()

    def send(self, job: str, definition: Definition | None) -> None:
        """Queue a change of a job, to be sent once the cluster has a leader. A `definition` of None deletes the job."""
        with self._changed:
            self._changes.pop(job, None)
            self._changes[job] = definition
            self._changed.notify()

    def stop(self, *, wait: bool = True) -> None:
        """Send the remaining changes, and stop the node.

        Without `wait`, the node stops in the background. At exit, the program waits until the node has stopped.
        """
        with self._changed:
            self._stopping.set()
            self._changed.notify()
        if wait and self._thread.is_alive():
            self._thread.join(STOP_S)

    def _run(self) -> None:
        # In a new Gunicorn worker, `is_master` stays true until the worker is ready. Start the node only after that.
        while server_processes.is_master():
            if self._stopping.wait(RETRY_S):
                return
        try:
            node = start_in_thread(**self._arguments)
        except (TypeError, ValueError, OSError, RuntimeError, PeercronError):
            log.exception(
                "no job runs here, because the node did not start; check the argument `node` of the scheduler"
            )
            return
        if not node.enabled:  # the node is disabled, for example in a test, so the changes are not sent
            node.stop()
            return
        client = SyncClient(node.urls)
        # Exit handlers run in reverse order, and the node has already registered its own. So `self.stop` sends the
        # last changes while the node is still running.
        call_at_exit(self.stop)
        folder = Path(lasting_path(self._arguments.get("data_dir", DEFAULT_FOLDER)))
        # On other systems the jobs run in this process, and print by themselves.
        output = _OutputPrinter(node, folder) if self._show_output and is_linux() else None
        try:
            while self._send_next(client):
                pass
        finally:
            if output is not None:
                output.stop()
            client.close()
            node.stop()

    def _send_next(self, client: SyncClient) -> bool:
        """Wait for a change and send it. Returns False when the scheduler stops."""
        while not self._wait_for_change():
            _delete_ended_jobs(client)
            if not self._has_listed:
                self._warn_of_other_jobs(client)
        with self._changed:
            if not self._changes:
                return False
            job = next(iter(self._changes))
            definition = self._changes.pop(job)
        try:
            if definition is None:
                client.jobs.delete(job)
            else:
                _pause_until_start(client, job, definition, client.jobs.put(job, definition))
        except TRANSIENT as error:
            with self._changed:
                self._changes = {job: definition} | self._changes  # retry it, unless the job has a newer change
            if self._stopping.is_set():
                log.warning(
                    "the scheduler stopped before it could send %s to the cluster: %s",
                    counted(len(self._changes), "job change"),
                    error,
                )
                return False
            self._stopping.wait(RETRY_S)
        except PeercronError as error:
            log.error("the cluster refused a change of job %s: %s", job, error)  # noqa: TRY400 - a refusal needs no traceback
        return True

    def _warn_of_other_jobs(self, client: SyncClient) -> None:
        """Name the repeating jobs whose `add_job` is gone. They are not deleted, because a user may have added them."""
        with suppress(PeercronError):  # the next cleanup tries again
            rows = client.jobs.list(owner=OWNER)
            self._has_listed = True
            others = [row["name"] for row in rows if "at" not in row and row["name"] not in self._added]
            if others:
                names = " ".join(others[:JOBS_NAMED]) + " …" * (len(others) > JOBS_NAMED)
                warn(
                    f"the cluster also runs {counted(len(others), 'job')} that this process has not added and "
                    f"get_jobs() does not list: {names}; delete one with scheduler.remove_job(ID) or "
                    "`peercron job rm ID`. This adapter cannot drop a job whose add_job line is gone"
                )

    def _wait_for_change(self) -> bool:
        """Wait until a job changes or the scheduler stops. Returns False if a cleanup is due first."""
        timeout_s = CLEANUP_S if self._has_listed else FIRST_CLEANUP_S
        with self._changed:
            return self._changed.wait_for(lambda: bool(self._changes) or self._stopping.is_set(), timeout_s)


class _OutputPrinter:
    """Prints the last 2 KiB of the output of each scheduled function that has run on a node of this program."""

    def __init__(self, node: NodeInThread, folder: Path | None = None) -> None:
        self._node, self._stopped, self._folder = node, threading.Event(), folder
        self._lock: int | None = None
        self._client: SyncClient | None = None
        threading.Thread(target=self._run, name="peercron-output", daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()
        if self._client is not None:
            self._client.close()

    def _run(self) -> None:
        while self._node.address is None:  # this process has no node yet
            if self._stopped.wait(RETRY_S):
                return
        while not self._is_chosen():
            if self._stopped.wait(RETRY_S):
                return
        self._client = client = SyncClient(self._node.urls)
        while not self._stopped.is_set():
            try:
                for event in client.events(kinds=["run"]):
                    if event["what"] in ENDINGS:
                        self._print(client, event["run"])
            except PeercronError:  # the node is starting, or this thread was too slow and missed events
                self._stopped.wait(RETRY_S)
        if self._lock is not None:
            os.close(self._lock)

    def _is_chosen(self) -> bool:
        """Return whether this process prints. The processes of a host share a node, and only one of them does."""
        if self._folder is not None:
            with suppress(OSError):
                self._lock = try_lock(self._folder / "node.output")
        return self._folder is None or self._lock is not None

    def _print(self, client: SyncClient, run_id: str) -> None:
        with suppress(Refused):  # the cluster no longer keeps this run
            run = client.jobs.find_run(run_id)
            if PARAM in run["params"] and run["attempts"] and run["attempts"][-1]["node"] in self._node_names(client):
                # Replace characters that this program cannot print. An exception would end the thread.
                encoding = getattr(sys.stdout, "encoding", None) or "utf-8"
                sys.stdout.write(run["output_tail"].encode(encoding, "replace").decode(encoding))
                sys.stdout.flush()

    def _node_names(self, client: SyncClient) -> set[str]:
        """Return the names of all nodes that run in this process."""
        addresses = self._node.running_addresses
        return {member["name"] for member in client.status()["members"] if member["address"] in addresses}


def _pause_until_start(client: SyncClient, job: str, definition: Definition, row: JobView) -> None:
    """Pause a job until its `start_date`, so that no earlier slot starts a run.

    `row` is the job as the cluster has stored it.

    If the job had another `start_date` before, the pause for that date is replaced or ended. A job that was paused for
    any other reason stays paused.
    """
    if definition.get("paused") or (row["paused"] and row.get("pause_note") != WAITS_FOR_START):
        return
    start = definition["params"].get(START)
    left = datetime.fromisoformat(start) - _now() - PAUSE_MARGIN if start else timedelta()
    if left > timedelta():
        client.jobs.pause(job, duration=min(left, PAUSE_MAX), why=WAITS_FOR_START)
    elif row["paused"]:
        client.jobs.resume(job)


def _now() -> datetime:
    return datetime.fromtimestamp(SystemClock().wall_ms() / 1_000, UTC)


def _delete_ended_jobs(client: SyncClient) -> None:
    """Delete the jobs that a scheduler has added and that will not run again. APScheduler deletes such jobs, too."""
    with suppress(PeercronError):  # the next cleanup tries again
        now = _now()
        for job in client.jobs.list(owner=OWNER):
            end, last = job.get("params", {}).get(END), job["last"]
            has_run = "at" in job and last is not None and datetime.fromisoformat(last["decided_at"]) < now - KEPT
            is_over = has_run or (end is not None and datetime.fromisoformat(str(end)) < now)
            # A job with running or queued runs is kept for now, because deleting it would cancel them.
            if is_over and not job["running"] and not job["queued"]:
                client.jobs.delete(job["key"])
