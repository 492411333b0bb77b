"""The package's interface to the node: settings, the specification and the result of an attempt, and the executor."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field
from pathlib import Path
from typing import Any, Protocol

from peercron.core.limits import NO_RETRY
from peercron.core.model.runs import AttemptState
from peercron.core.reconciler.attempt_specs import AttemptSpec as AttemptSpec
from peercron.core.reconciler.attempt_specs import Until as Until
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.constants import RUNNING_MAX
from peercron.first_use import dataclass
from peercron.system.config.settings import OUTPUT_BYTES_MAX
from peercron.system.net.forward_proxy import ForwardProxy
from peercron.system.telemetry.job_log import JobLog


@dataclass(frozen=True, slots=True)
class ExecutionConfig:
    """Settings that a node passes to its executor."""

    data_dir: Path
    node_name: str
    #: Modules with job classes (`--import`).
    modules: tuple[str, ...] = ()
    #: Name patterns that select which of the node's environment variables the job modules get (`--import-env`). "*"
    #: selects all except PEERCRON_*.
    import_env: tuple[str, ...] = ()
    #: CA file with which commands and job classes verify this node's certificate when they call its HTTPS API.
    ca: Path | None = None
    #: Maximum number of attempts that run at a time.
    running_max: int = RUNNING_MAX
    #: Maximum total size of the outputs that the node keeps.
    output_bytes_max: int = OUTPUT_BYTES_MAX
    #: The socket at which systemd starts a guardian in its own unit. None: the guardian is a child of the node.
    guardian_socket: Path | None = None
    #: False: all attempts end with the node's process, also the extended ones.
    guardian_outlives_node: bool = True
    #: The forward proxies of HTTP tasks. None: all calls are direct.
    proxy: ForwardProxy | None = None
    #: The processes of the node's application. None: the node is not part of one.
    attached: AttachedProcesses | None = None
    #: The log that gets each line of each attempt. None: the lines stay in the outputs.
    job_log: JobLog | None = None
    #: True: no guardian starts before `Supervisor.need_guardian`, or before the first process is launched.
    guardian_on_demand: bool = False


@dataclass(frozen=True, slots=True)
class AttemptResult:
    """How an attempt ended.

    When the result is reported, all processes of the attempt are dead, except those that the job keeps in the
    background.

    `outcome` is SUCCEEDED, FAILED, TIMED_OUT, CANCELLED, LOST or REFUSED. REFUSED means that this node lacks either the
    job class or the application that must run the job.

    `exit_code` is None for an HTTP call, for example, or if a signal killed the command (`reason` names the signal).
    `started_ms` is None if no start was reported.
    """

    run_id: str
    token: int
    outcome: AttemptState
    exit_code: int | None
    started_ms: int | None
    finished_ms: int
    reason: str
    output_tail: str = ""
    #: True: the attempt was ended because its own deadline (`AttemptSpec.until`) passed.
    deadline_passed: bool = False
    #: True: it is certain that this node started nothing. Then another node may run the attempt, even if the job must
    #: run at most once.
    never_started: bool = False
    #: The result for later steps of the flow, as a JSON object. Empty: none.
    result: str = ""
    #: Total CPU time of the attempt's processes, and the highest peak memory of any one of them. 0: unknown.
    cpu_ms: int = 0
    peak_bytes: int = 0
    #: The `Retry-After` of a failed HTTP call: a retry must not begin sooner. Or NO_RETRY. 0: none.
    retry_after_ms: int = 0
    #: True: the job's own process has given the failure to an error tracker.
    is_tracked: bool = False
    #: True: the attempt has not succeeded, and has filled the disk of the data directory; see `disk_usage`.
    has_filled_disk: bool = False
    #: Why a successful attempt has no `result`, although it has left one. Empty: it has not.
    result_dropped: str = ""
    #: The end of the standard error, with `AttemptSpec.reports_error_output`.
    error_output: str = ""


def without_input(spec: AttemptSpec, now_ms: int) -> AttemptResult:
    """Return the end of an attempt with a `problem`. A retry would lack the same input."""
    reason = f"cannot start: {spec.problem}"
    return AttemptResult(
        spec.run_id, spec.token, AttemptState.FAILED, None, None, now_ms, reason, retry_after_ms=NO_RETRY
    )


@dataclass(frozen=True, slots=True)
class ImportedModule:
    """A module of `--import`: the jobs that it defines, or why it could not be imported."""

    module: str
    #: The module's jobs, in the same structure as a parsed jobs.toml. None: the import failed.
    document: dict[str, Any] | None = None
    #: One line that says why the import failed.
    problem: str = ""
    #: The traceback of the failed import. Empty: there is none.
    traceback: str = ""
    #: The checksums of the files that define its jobs. A process of release 0.7.0 gives none.
    sources: Sequence[int] = field(default=(), compare=False)

    @property
    def digest(self) -> str:
        """Return a name for this version of the module, which all hosts with the same code share. "": it has failed."""
        if self.document is None:
            return ""
        text = json.dumps([self.document["jobs"], list(self.sources)], sort_keys=True)
        return hashlib.blake2b(text.encode(), digest_size=8).hexdigest()

    @property
    def is_missing(self) -> bool:
        """Return whether the import failed because the module does not exist."""
        # Applications and shepherds of release 0.7.0 report only the sentence.
        return self.problem.startswith(f"this node has no Python module {self.module}")

    def targets(self, namespace: str = "default") -> dict[str, str]:
        """Return the class or function of each job, by the job's key. `namespace` is for jobs that name none."""
        jobs = self.document["jobs"] if self.document is not None else ()
        return {f"{job.get('namespace', namespace)}/{job['name']}": job["class"] for job in jobs}


class Executor(Protocol):
    """Runs attempts. `supervisor.Supervisor` documents the methods."""

    @property
    def running(self) -> Mapping[tuple[str, int], AttemptSpec]: ...
    @property
    def ready(self) -> Collection[tuple[str, int]]: ...
    @property
    def unwritten_outputs(self) -> Mapping[str, bytes]: ...

    #: Called with (run id, token) when an attempt begins to wait for `release`.
    on_ready: Callable[[str, int], None]
    #: Called with (run id, token, names of processes) when an attempt waits for others than before.
    on_wait: Callable[[str, int, str], None]

    async def start(self) -> None: ...
    def launch(self, spec: AttemptSpec, lost_after_s: float = 0.0) -> None: ...
    def started_spec(self, run_id: str, token: int) -> AttemptSpec | None: ...
    def release(self, run_id: str, token: int) -> None: ...
    def stop(self, run_id: str, token: int, reason: str) -> None: ...
    def set_lease(self, stop_at_monotonic_s: float, kill_at_monotonic_s: float) -> None: ...
    def extend(self, run_id: str, token: int, lost_after_s: float) -> None: ...
    def held(self) -> Collection[tuple[str, int]]: ...
    def forget(self, run_id: str, token: int) -> None: ...
    async def end_unextended(self, reason: str) -> None: ...
    async def kill_all(self, reason: str) -> None: ...
    def ends_with_node(self) -> bool: ...
    async def halt(self, *, is_disk_full: bool) -> Collection[tuple[str, int]]: ...
    def wait_for_calls_s(self) -> float: ...
    async def detach(self, grace_s: float) -> None: ...
    async def close(self, grace_s: float) -> None: ...
    async def scan(self, *, renew_class_processes: bool = False) -> list[ImportedModule]: ...
    async def look_up(self, modules: Sequence[str]) -> list[ImportedModule]: ...
    def log_path(self, run_id: str, token: int) -> Path | None: ...
