"""The executor of a node: starts attempts of all kinds, ends them in time, and reports how they ended."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import assert_never

from peercron.clock import Clock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ApplicationTask, ClassTask, CommandTask, HttpTask, TcpTask
from peercron.core.row_copies import replace
from peercron.execution import reasons
from peercron.execution.attached.application import Application
from peercron.execution.attached.failures import FailureReports
from peercron.execution.constants import (
    ENDED_REMEMBERED_MAX,
    HALTED_CALLS_WAIT_S,
    KEEPER_START_S,
    LEAST_LOST_AFTER_S,
    UNWRITTEN_KEPT_MAX,
)
from peercron.execution.http_calls.http_and_tcp_attempts import HttpAttempts
from peercron.execution.interfaces import (
    AttemptResult,
    AttemptSpec,
    ExecutionConfig,
    Executor,
    ImportedModule,
    without_input,
)
from peercron.execution.outputs.forwarder import OutputForwarder
from peercron.execution.outputs.pruner import OutputPruner
from peercron.execution.outputs.syncer import OutputSyncer
from peercron.execution.outputs.unwritten_outputs import text_in_place_of_file
from peercron.execution.process_attempts import CommandAttempts, file_stem
from peercron.execution.stopped_calls import after_stop
from peercron.system.host.file_status import is_file
from peercron.system.telemetry.job_lines import Origin
from peercron.system.text.decoding import without_surrogates

log = logging.getLogger(__name__)


def application_of(executor: Executor) -> Application | None:
    """Return the parts that serve attached processes, or None if the node is not part of an application."""
    return executor.application if isinstance(executor, Supervisor) else None


def failure_reports_of(executor: Executor) -> FailureReports | None:
    """Return the way to the application's log, or None. The scheduler for development has one without a supervisor."""
    return getattr(application_of(executor) or executor, "failures", None)


def jobs_at_stop(executor: Executor, *, restart: bool) -> list[str]:
    """Return the keys of the jobs that run, or nothing if a stop or a restart would end none of their attempts."""
    return [] if restart and not executor.ends_with_node() else [spec.job_key for spec in executor.running.values()]


def stop_wait_s(executor: Executor, stop_wait_ms: int) -> float:
    """Return how long a stop waits for the runs. The node of an application uses the rest of `shutdown_timeout`."""
    application = application_of(executor)
    return max(stop_wait_ms / 1000, application.processes.shutdown_left_s() if application else 0.0)


class Supervisor:
    """Runs the attempts of a node. It uses one event loop and one guardian, and those of earlier starts.

    The callbacks are called in that loop, but never while `launch`, `release` or `stop` runs. `on_started` gets the run
    id, the token and the start time in ms; `on_finished` gets the result.

    Attempts run only under a lease: call `set_lease` before the first `launch`, and again before the lease ends. A node
    that needs no lease passes `math.inf`. Attempts with deadlines of their own (`until`) need no lease. A command that
    is launched after the end of the lease waits for a new lease. If `running_max` attempts run already, a further one
    is refused and reported as lost.

        supervisor = Supervisor(ExecutionConfig(data_dir, "a"), SystemClock(), on_started=…, on_finished=…)
        await supervisor.start()
        supervisor.set_lease(loop.time() + 2.0, loop.time() + 3.0)
        supervisor.launch(spec)
    """

    def __init__(
        self,
        config: ExecutionConfig,
        clock: Clock,
        on_started: Callable[[str, int, int], None],
        on_finished: Callable[[AttemptResult], None],
    ) -> None:
        self._outputs = config.data_dir / "output"
        self._modules = config.modules
        self._running_max = config.running_max
        self._output_bytes_max = config.output_bytes_max
        self._on_started = on_started
        self._on_finished = on_finished
        self._clock = clock
        self._commands = CommandAttempts(
            config, clock, self._handle_start, self._handle_result, self._handle_prepared, self._handle_adopted
        )
        self._calls = HttpAttempts(clock, self._handle_start, self._handle_result, self._outputs, config.proxy)
        #: None: the node is not part of an application.
        self.application: Application | None = None
        if config.attached is not None:
            self.application = Application(
                config, config.attached, clock, self._commands, self._handle_start, self._handle_result
            )
            config.attached.running = lambda: {key: spec.job_key for key, spec in self._running.items()}
            self._commands.environment = self._calls.environment = self.application.environment
        self._running: dict[tuple[str, int], AttemptSpec] = {}
        self._ended: dict[tuple[str, int], None] = {}
        #: Attempts for which `forget` has not been called yet. They may have ended.
        self._unforgotten: set[tuple[str, int]] = set()
        #: `lost_after_s` of the running attempts that are extended.
        self._extended: dict[tuple[str, int], float] = {}
        #: Held attempts that wait for a call of `release`. An attempt that runs a command is added once its process is
        #: prepared. Other attempts need no preparation, and are added at their launch.
        self._ready: dict[tuple[str, int], AttemptSpec] = {}
        #: Set by the node. Called in the event loop with (run id, token) when an attempt begins to wait for `release`.
        self.on_ready: Callable[[str, int], None] = lambda _run_id, _token: None
        self.on_wait: Callable[[str, int, str], None] = lambda _run_id, _token, _names: None
        self._commands.on_wait = lambda spec, names: self.on_wait(spec.run_id, spec.token, names)
        self._attempt_ended = asyncio.Event()
        self._outlives_node = config.guardian_outlives_node
        self._adopted: set[tuple[str, int]] = set()
        #: Results of adopted attempts that wait for the first lease. Before it, the node's state may be too old to
        #: report them. None: results wait no more.
        self._early_results: list[AttemptResult] | None = []
        #: The results that are not forgotten, and that no earlier guardian keeps. A halt leaves them to the guardian.
        self._results: dict[tuple[str, int], tuple[AttemptSpec, AttemptResult, float]] = {}
        #: Name of an output that the disk has refused -> `text_in_place_of_file`. The oldest comes first.
        self.unwritten_outputs: dict[str, bytes] = {}
        self._is_lease_endless = False
        #: When the node has halted, in monotonic seconds. None: it has not.
        self._halted_s: float | None = None
        self._closing = False
        self._forwarder = OutputForwarder(config.data_dir, config.job_log, clock) if config.job_log else None
        self._pruner = OutputPruner(self._outputs, config.output_bytes_max)
        self._syncer = OutputSyncer(self._outputs)

    @property
    def running(self) -> dict[tuple[str, int], AttemptSpec]:
        """(Run id, token) -> attempt that was launched, and whose end has not been reported yet. Do not modify."""
        return self._running

    def started_spec(self, run_id: str, token: int) -> AttemptSpec | None:
        """Return the spec of a running attempt, unless it was adopted: such a spec lacks its true task."""
        return None if (run_id, token) in self._adopted else self._running.get((run_id, token))

    @property
    def ready(self) -> dict[tuple[str, int], AttemptSpec]:
        """(Run id, token) -> attempt that is prepared and waits for its release. Do not modify."""
        return self._ready

    @property
    def guardian_pid(self) -> int | None:
        """Pid of the guardian. None: no guardian runs now."""
        return self._commands.guardian.guardian_pid

    @property
    def wants_guardian(self) -> bool:
        """False: nothing has needed a guardian so far; see `ExecutionConfig.guardian_on_demand`."""
        return self._commands.guardian.is_wanted

    def need_guardian(self) -> None:
        """Start the guardian now, so that the first attempt that needs it does not wait."""
        self._commands.guardian.want()

    async def start(self) -> None:
        """Adopt the extended attempts of earlier starts, wait until all others are dead, and start a new guardian.

        Adopted attempts are in `running` like all others. Their results are reported after the first `set_lease`.

        Raises DataDirError if another node uses the data directory, or if this process cannot write there. Raises
        GuardianNotStarted, an OSError, if a process cannot be killed or the guardian does not start.
        """
        await self._commands.guardian.start()
        for spec in await self.application.attempts.adopt() if self.application else ():
            self._handle_adopted(spec, 0.0)
        if self._forwarder is not None:
            self._forwarder.start()
        self._pruner.prune_soon()
        self._syncer.start()

    def launch(self, spec: AttemptSpec, lost_after_s: float = 0.0) -> None:
        """Start an attempt, unless it runs already or has ended. `lost_after_s`: see `extend`."""
        key = (spec.run_id, spec.token)
        if key in self._running or key in self._ended:
            log.warning("already started, not started again: run %s, fencing token %d", spec.run_id, spec.token)
            return
        if spec.output_bytes_max > self._output_bytes_max:  # a fast job must not fill the disk between two prunings
            spec = replace(spec, output_bytes_max=self._output_bytes_max)
        self._running[key] = spec
        self._forward(spec)
        self._pruner.add(name := _output_name(*key))
        self._syncer.add(name)
        if spec.until is None:  # an attempt with its own deadlines belongs to no session
            self._unforgotten.add(key)
            if lost_after_s:
                self._extended[key] = lost_after_s
        if self._closing or len(self._running) > self._running_max:
            self._refuse(spec)
        elif spec.held and not isinstance(spec.task, CommandTask):
            self._ready[key] = spec
            asyncio.get_running_loop().call_soon(self._report_ready, key)
        else:
            self._start(spec)

    def release(self, run_id: str, token: int) -> None:
        """Start an attempt that waits in `ready`. Does nothing if the attempt is not there."""
        spec = self._ready.pop((run_id, token), None)
        if spec is None:
            return
        spec = self._running[run_id, token] = replace(spec, held=False)
        if isinstance(spec.task, CommandTask):
            self._commands.release(run_id, token)
        else:
            self._start(spec)

    def _start(self, spec: AttemptSpec) -> None:
        lost_after_s = self._extended.get((spec.run_id, spec.token), 0.0)
        match spec.task:
            case _ if spec.problem:
                self._handle_result(without_input(spec, self._clock.wall_ms()))
            case _ if spec.secrets is not None and spec.secrets.problem:
                now_ms, reason = self._clock.wall_ms(), f"cannot start: {spec.secrets.problem}"
                self._handle_result(
                    AttemptResult(spec.run_id, spec.token, AttemptState.FAILED, None, None, now_ms, reason)
                )
            case ClassTask() as task if self.application is not None:
                self.application.launch(spec, task, lost_after_s)
            case CommandTask() | ClassTask() as task:
                self._commands.launch(spec, task, lost_after_s)
            case HttpTask() | TcpTask() as task:
                self._calls.launch(spec, task, lost_after_s)
            case ApplicationTask():
                raise AssertionError("a node never gets an attempt of an application job")
            case _ as never:
                assert_never(never)

    def stop(self, run_id: str, token: int, reason: str) -> None:
        """End an attempt. Its processes get TERM, and KILL after the grace period.

        The attempt is reported as cancelled, unless it had already ended or was being ended for another reason.
        """
        self._end_held(AttemptState.CANCELLED, reason, [(run_id, token)])
        self._commands.stop(run_id, token, reason)
        self._calls.stop(run_id, token, reason)
        if self.application is not None:
            self.application.stop(run_id, token, reason)

    def set_lease(self, stop_at_monotonic_s: float, kill_at_monotonic_s: float) -> None:
        """Replace the lease.

        At `stop_at_monotonic_s`, the attempts that depend on the lease are ended: processes get TERM, and HTTP and TCP
        calls are cancelled. At `kill_at_monotonic_s`, the remaining processes get KILL.

        The lease also applies to adopted attempts. So it must be that of a session which has adopted them in the log.
        """
        self._is_lease_endless = stop_at_monotonic_s == math.inf
        self._report_early_results()
        self._commands.set_lease(stop_at_monotonic_s, kill_at_monotonic_s)
        self._calls.set_lease(stop_at_monotonic_s)
        if self.application is not None:
            self.application.attempts.set_lease(stop_at_monotonic_s)

    def extend(self, run_id: str, token: int, lost_after_s: float) -> None:
        """Let a running attempt outlive the lease: its TERM and KILL come `lost_after_s` later. Never lowers the value.

        Pass only a value that the log has committed. Otherwise the cluster could start the next attempt too early.
        """
        key = (run_id, token)
        if key in self._running and self._running[key].until is None and lost_after_s > self._extended.get(key, 0.0):
            self._extended[key] = lost_after_s
            self._pass_extension(run_id, token)

    def _pass_extension(self, run_id: str, token: int) -> None:
        if lost_after_s := self._extended.get((run_id, token)):
            self._commands.extend(run_id, token, lost_after_s)
            self._calls.extend(run_id, token, lost_after_s)
            if self.application is not None:
                self.application.attempts.extend(run_id, token, lost_after_s)

    def held(self) -> set[tuple[str, int]]:
        """Return (run id, token) of the attempts that run, are being ended, or have a result that is not forgotten.

        Any other attempt that this node was ever given is dead, unless it has deadlines of its own.
        """
        return self._unforgotten | {key for key, spec in self._running.items() if spec.until is None}

    def forget(self, run_id: str, token: int) -> None:
        """Drop the result of an attempt, now or when it ends. Call this when the log has ended the attempt."""
        self._unforgotten.discard((run_id, token))
        self._forget_result(run_id, token)

    def _forget_result(self, run_id: str, token: int) -> None:
        self._results.pop((run_id, token), None)
        self._commands.forget(run_id, token)
        if self._forwarder is not None:
            self._forwarder.forget(_output_name(run_id, token))
        if self.application is not None:
            self.application.attempts.forget(run_id, token)

    def _is_attached(self, key: tuple[str, int]) -> bool:
        """Return whether the attempt is in a process of the application, where nobody can kill it."""
        return self.application is not None and key in self.application.attempts

    def _is_attached_result(self, key: tuple[str, int]) -> bool:
        return self.application is not None and self.application.attempts.keeps_result(*key)

    async def end_unextended(self, reason: str) -> None:
        """End the attempts that end with the lease, and wait until they are dead. Call this when the session was lost.

        Processes get TERM first. Those that do not exit get KILL no later than the lease's KILL deadline. Attempts
        in attached processes are cancelled, but not waited for: the next session holds them until they end.
        """
        keys = [key for key, spec in self._running.items() if not spec.outlives_session and key not in self._extended]
        self._end_held(AttemptState.LOST, reason, [key for key in self._ready if key not in self._extended])
        self._commands.end_unextended(reason)
        self._calls.end_unextended(reason)
        if self.application is not None:
            self.application.attempts.end_all(reason, spare_extended=True)
        await self._wait_until(lambda: all(key not in self._running or self._is_attached(key) for key in keys))

    async def kill_all(self, reason: str) -> None:
        """End all attempts that depend on the node's session, also the extended ones, and wait until they are dead.

        Processes get TERM first. Those that do not exit get KILL after their grace period, or at their KILL deadline.
        """
        self._report_early_results()
        self._end_held(AttemptState.LOST, reason, list(self._ready))
        self._commands.end_all(reason)
        self._calls.end_all(reason)
        if self.application is not None:
            self.application.attempts.end_all(reason)
        await self._wait_until(
            lambda: all(spec.outlives_session or self._is_attached(key) for key, spec in self._running.items())
        )

    def ends_with_node(self) -> bool:
        """Return whether `detach` would end any attempt."""
        return any(
            not self._outlives_node or key not in self._extended or isinstance(spec.task, HttpTask | TcpTask)
            for key, spec in self._running.items()
            if not self._is_attached(key)
        )

    async def halt(self, *, is_disk_full: bool) -> list[tuple[str, int]]:
        """Prepare the attempts for the end of a node that has halted. Call `detach` afterwards.

        They then last as long as the lease and their `lost_after`, so those of the only member for any time.
        Returns the attempts that may have filled the disk, if `is_disk_full`.
        """
        self._halted_s, self._outlives_node = self._clock.monotonic(), True
        for key, spec in self._running.items():
            if self._is_lease_endless and not spec.held:
                self.extend(*key, LEAST_LOST_AFTER_S)
        attached = self.application.attempts.halt(is_disk_full=is_disk_full) if self.application else []
        found = [*attached, *await self._commands.halt(is_disk_full=is_disk_full)]
        return [key for key in found if key in self._unforgotten]

    def wait_for_calls_s(self) -> float:
        """Return how much longer a halted node should stay for its HTTP and TCP calls. 0: it has none, or must go.

        While this node stays, no successor can adopt its other attempts. So it waits for at most half of their
        `lost_after`, and leaves the other half for the adoption.
        """
        calls = {key for key, spec in self._running.items() if isinstance(spec.task, HttpTask | TcpTask)}
        if self._halted_s is None or not calls - self._ready.keys():
            return 0.0
        halves_s = [each / 2 for key, each in self._extended.items() if key not in calls and not self._is_lease_endless]
        return max(0.0, self._halted_s + min([HALTED_CALLS_WAIT_S, *halves_s]) - self._clock.monotonic())

    async def detach(self, grace_s: float) -> None:
        """Like `close`, but leave the extended commands and job classes to their guardians, for the next node.

        Attempts in attached processes go on too.
        """
        await self._leave_application(grace_s, restarts=True)
        if not self._outlives_node:
            await self.close(grace_s)
            return
        self._closing = True
        self._commands.class_processes.close()
        self._end_held(AttemptState.LOST, reasons.NODE_STOPPED, list(self._ready))
        await self._calls.close()
        if self._halted_s is not None:
            await asyncio.sleep(0)  # `_handle_result` has scheduled the last reports
            if self._results:
                self.need_guardian()
                await self._commands.guardian.wait_for_start(KEEPER_START_S)
            for kept in self._results.values():
                self._commands.keep(*kept)
        await self._commands.detach(grace_s, self._wait_until)
        await asyncio.sleep(0)  # `_handle_result` has scheduled the last reports
        await self._stop_forwarding()
        await self._syncer.close()
        await self._pruner.close()

    async def close(self, grace_s: float) -> None:
        """End everything, and wait until all attempts are dead and reported.

        Processes get TERM first, and KILL after `grace_s` or the grace period of their attempt, whichever is shorter.
        """
        self._closing = True
        self._commands.class_processes.close()
        self._end_held(AttemptState.LOST, reasons.NODE_STOPPED, list(self._ready))
        self._report_early_results()
        self._commands.end_all(reasons.NODE_STOPPED)
        await self._calls.close()
        await self._leave_application(grace_s, restarts=False)
        await self._commands.guardian.close(grace_s)
        await self._wait_until(lambda: not self._running)
        await self._stop_forwarding()
        if self.application is not None:
            await self.application.failures.close()
        await self._syncer.close()
        await self._pruner.close()

    async def _leave_application(self, grace_s: float, *, restarts: bool) -> None:
        """Stop following the attempts in attached processes. Those that go on are not reported."""
        if self.application is not None:
            self.application.processes.close()
            for key in await self.application.attempts.close(grace_s, spare=self._running if restarts else ()):
                del self._running[key]
            await asyncio.sleep(0)  # `_handle_result` has scheduled the last reports

    async def scan(self, *, renew_class_processes: bool = False) -> list[ImportedModule]:
        """Import the configured modules in a new process, and return what each defines, or why it failed.

        The import waits until the node has a lease. After the import, class processes are started for later attempts.
        With `renew_class_processes`, the waiting class processes are ended first, because they may have imported older
        code. Running attempts are not affected.
        """
        if self.application is not None:
            found = await self.application.modules.scan(again=renew_class_processes)
        else:
            found = await self._commands.class_processes.scan(self._modules)
        if renew_class_processes:
            self._commands.class_processes.end_waiting()
        self._commands.class_processes.refill()
        return found

    async def look_up(self, modules: Sequence[str]) -> list[ImportedModule]:
        """Return what these modules define in the newest code, also if they are not configured."""
        if self.application is not None:
            return await self.application.modules.look_up(modules)
        return await self._commands.class_processes.scan(modules)

    def log_path(self, run_id: str, token: int) -> Path | None:
        """Return the output file of an attempt.

        Returns None if the attempt wrote nothing, if its file could not be written, or if the file was removed later.
        """
        path = self._outputs / _output_name(run_id, token)
        return path if is_file(path) and path.stat().st_size else None

    def _handle_adopted(self, spec: AttemptSpec, lost_after_s: float) -> None:
        key = (spec.run_id, spec.token)
        self._running[key], self._extended[key] = spec, lost_after_s
        self._unforgotten.add(key)
        self._adopted.add(key)
        self._pruner.add(name := _output_name(*key))
        self._syncer.add(name)
        self._forward(spec)

    def _forward(self, spec: AttemptSpec) -> None:
        if self._forwarder is not None:
            origin = Origin(spec.job_key, spec.run_id, spec.attempt)
            self._forwarder.follow(_output_name(spec.run_id, spec.token), origin)

    async def _stop_forwarding(self) -> None:
        if self._forwarder is not None:
            await asyncio.to_thread(self._forwarder.close)

    def _report_early_results(self) -> None:
        results, self._early_results = self._early_results, None
        for result in results or ():
            self._handle_result(result)

    def _handle_prepared(self, spec: AttemptSpec) -> None:
        key = (spec.run_id, spec.token)
        if key in self._running and not self._closing:
            self._ready[key] = spec
            self._report_ready(key)

    def _report_ready(self, key: tuple[str, int]) -> None:
        if key in self._ready:
            self.on_ready(*key)

    def _end_held(self, outcome: AttemptState, reason: str, keys: list[tuple[str, int]]) -> None:
        """End the attempts in `keys` that still wait for their release, and report them as not started.

        An attempt that runs a command is not reported here: the caller must tell the guardian to end its process.
        """
        for key in keys:
            spec = self._ready.pop(key, None)
            if spec is not None and not isinstance(spec.task, CommandTask):
                self._report_not_started(spec, outcome, reason)

    def _refuse(self, spec: AttemptSpec) -> None:
        reason = reasons.NODE_STOPPING if self._closing else reasons.too_many_attempts(self._running_max)
        self._report_not_started(spec, AttemptState.LOST, reason)

    def _report_not_started(self, spec: AttemptSpec, outcome: AttemptState, reason: str) -> None:
        now_ms, text = self._clock.wall_ms(), reasons.not_started(reason)
        self._handle_result(
            AttemptResult(spec.run_id, spec.token, outcome, None, None, now_ms, text, never_started=True)
        )

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._attempt_ended.clear()
            await self._attempt_ended.wait()

    # Telling the node when attempts start and end.

    def _handle_start(self, spec: AttemptSpec, started_ms: int) -> None:
        try:
            self._on_started(spec.run_id, spec.token, started_ms)
        except Exception:
            log.exception("internal error at the start of run %s, fencing token %d", spec.run_id, spec.token)

    def _handle_result(self, result: AttemptResult) -> None:
        key = (result.run_id, result.token)
        if self._early_results is not None and key in self._adopted:
            self._early_results.append(result)
            return
        if self.application is not None and self.application.takes_over(self._running[key], result):
            self._pass_extension(*key)
            return
        # The reason may quote a job's exception or a server's answer, which can contain invalid Unicode.
        if not result.reason.isascii():
            result = replace(result, reason=without_surrogates(result.reason))
        asyncio.get_running_loop().call_soon(self._finish, result)

    def _finish(self, result: AttemptResult) -> None:
        key = (result.run_id, result.token)
        spec = self._running.pop(key)
        if self._closing:
            result = after_stop(spec, result)
        if self._forwarder is not None:
            self._forwarder.end(_output_name(*key))
        if self.application is not None:
            self.application.finished(spec, result)
        self._ready.pop(key, None)
        lost_after_s = self._extended.pop(key, LEAST_LOST_AFTER_S)
        if key not in self._unforgotten:
            self._forget_result(*key)
        elif result.outcome is not AttemptState.LOST and key not in self._adopted and not self._is_attached_result(key):
            self._results[key] = spec, result, lost_after_s or LEAST_LOST_AFTER_S
        self._ended[key] = None
        if len(self._ended) > ENDED_REMEMBERED_MAX:
            oldest = next(iter(self._ended))
            del self._ended[oldest]
            self.forget(*oldest)
        if text := text_in_place_of_file(result):
            self.unwritten_outputs[_output_name(*key)] = text
            if len(self.unwritten_outputs) > UNWRITTEN_KEPT_MAX:
                del self.unwritten_outputs[next(iter(self.unwritten_outputs))]
        self._attempt_ended.set()
        try:
            self._on_finished(result)
        except Exception:
            log.exception("internal error at the end of run %s, fencing token %d", result.run_id, result.token)
        self._pruner.end(name := _output_name(*key))
        self._syncer.end(name, was_interrupted=key in self._adopted and result.outcome is AttemptState.LOST)


def _output_name(run_id: str, token: int) -> str:
    return f"{file_stem(run_id, token)}.log"
