"""The executor of the scheduler for development. It gives each attempt to the application's side of this process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from peercron.clock import Clock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.execution import reasons
from peercron.execution.attached import messages
from peercron.execution.attached.attempts import AttachedAttempts
from peercron.execution.attached.failures import FailureReports
from peercron.execution.attached.messages import Message
from peercron.execution.attached.part_limits import with_part_limits
from peercron.execution.attached.processes import AttachedProcess, AttachedProcesses
from peercron.execution.interfaces import AttemptResult, AttemptSpec, ExecutionConfig, ImportedModule, without_input
from peercron.execution.outputs.pruner import OutputPruner
from peercron.execution.process_attempts import file_stem
from peercron.formats.jobspec.schema import JOB_KEYS
from peercron.system.host.file_status import is_file
from peercron.system.text.decoding import without_surrogates

ONLY_PYTHON: Final = "the scheduler for development runs only Python jobs; this job needs a node on Linux"

Key = tuple[str, int]


class InProcessExecutor:
    """Implements `Executor`; `execution.supervisor.Supervisor` documents the methods. It never waits for a thread."""

    def __init__(
        self,
        config: ExecutionConfig,
        processes: AttachedProcesses,
        clock: Clock,
        on_started: Callable[[str, int, int], None],
        on_finished: Callable[[AttemptResult], None],
    ) -> None:
        self._processes, self._clock, self._on_finished = processes, clock, on_finished
        self._outputs = config.data_dir / "output"
        self.failures = FailureReports(processes)
        self._attempts = AttachedAttempts(
            config,
            processes,
            clock,
            lambda spec, started_ms: on_started(spec.run_id, spec.token, started_ms),
            self._handle_end,
            lambda spec, _: self._start(spec),
        )
        self._attempts.keeps_records = False
        self.running: dict[Key, AttemptSpec] = {}
        self.ready: dict[Key, AttemptSpec] = {}
        self.unwritten_outputs: dict[str, bytes] = {}
        self.on_ready: Callable[[str, int], None] = lambda _run_id, _token: None
        self.on_wait: Callable[[str, int, str], None] = lambda _run_id, _token, _names: None
        self._unforgotten: set[Key] = set()
        self._pruner = OutputPruner(self._outputs, config.output_bytes_max)
        self._described: asyncio.Queue[list[ImportedModule]] = asyncio.Queue()
        processes.on_message.append(self._handle_message)

    async def start(self) -> None:
        self._outputs.mkdir(exist_ok=True)

    def launch(self, spec: AttemptSpec, lost_after_s: float = 0.0) -> None:
        if (key := (spec.run_id, spec.token)) in self.running or key in self._unforgotten:
            return
        self.running[key] = spec
        self._pruner.add(self._output(*key).name)
        if spec.until is None:
            self._unforgotten.add(key)
        if spec.held:
            self.ready[key] = spec
            asyncio.get_running_loop().call_soon(self._report_ready, key)
        else:
            self._start(spec)
            self.extend(*key, lost_after_s)

    def started_spec(self, run_id: str, token: int) -> AttemptSpec | None:
        return self.running.get((run_id, token))

    def release(self, run_id: str, token: int) -> None:
        if (spec := self.ready.pop((run_id, token), None)) is not None:
            self._start(replace(spec, held=False))

    def stop(self, run_id: str, token: int, reason: str) -> None:
        if (spec := self.ready.pop((run_id, token), None)) is not None:
            self._end_unstarted(spec, AttemptState.CANCELLED, reasons.not_started(reason))
        self._attempts.stop(run_id, token, reason)

    def set_lease(self, stop_at_monotonic_s: float, kill_at_monotonic_s: float) -> None:
        self._attempts.set_lease(stop_at_monotonic_s)

    def extend(self, run_id: str, token: int, lost_after_s: float) -> None:
        self._attempts.extend(run_id, token, lost_after_s)

    def held(self) -> set[Key]:
        return self._unforgotten | {key for key, spec in self.running.items() if spec.until is None}

    def forget(self, run_id: str, token: int) -> None:
        self._unforgotten.discard((run_id, token))
        self._attempts.forget(run_id, token)

    async def end_unextended(self, reason: str) -> None:
        self._attempts.end_all(reason, spare_extended=True)

    async def kill_all(self, reason: str) -> None:
        self._attempts.end_all(reason)

    def ends_with_node(self) -> bool:
        return bool(self.running)

    async def halt(self, *, is_disk_full: bool) -> list[Key]:
        return []

    def wait_for_calls_s(self) -> float:
        return 0.0

    async def detach(self, grace_s: float) -> None:
        await self.close(grace_s)

    async def close(self, grace_s: float) -> None:
        self._processes.close()
        await self._attempts.close(0.0)
        await self.failures.close()
        self._pruner.stop()

    async def scan(self, *, renew_class_processes: bool = False) -> list[ImportedModule]:
        while (process := self._processes.newest()) is None:
            await self._processes.changed()
        process.send(messages.Describe(modules=self._processes.modules, keys=list(JOB_KEYS), parameters=True))
        return await self._described.get()

    async def look_up(self, modules: Sequence[str]) -> list[ImportedModule]:
        """Return nothing: this scheduler keeps no jobs of earlier code."""
        return []

    def log_path(self, run_id: str, token: int) -> Path | None:
        path = self._output(run_id, token)
        return path if is_file(path) and path.stat().st_size else None

    def _output(self, run_id: str, token: int) -> Path:
        return self._outputs / f"{file_stem(run_id, token)}.log"

    def _report_ready(self, key: Key) -> None:
        if key in self.ready:
            self.on_ready(*key)

    def _start(self, spec: AttemptSpec) -> None:
        if spec.problem:
            self._handle_end(without_input(spec, self._clock.wall_ms()), is_logged=False)
        elif isinstance(spec.task, ClassTask):
            self._attempts.launch(spec, insists=True)
        else:
            self._end_unstarted(spec, AttemptState.FAILED, ONLY_PYTHON)

    def _end_unstarted(self, spec: AttemptSpec, outcome: AttemptState, reason: str) -> None:
        result = AttemptResult(spec.run_id, spec.token, outcome, None, None, self._clock.wall_ms(), reason)
        self._handle_end(replace(result, never_started=outcome is AttemptState.CANCELLED), is_logged=False)

    def _handle_message(self, _: AttachedProcess, message: Message) -> None:
        if isinstance(message, messages.Described):
            self._described.put_nowait([with_part_limits(ImportedModule(**each)) for each in message.modules])

    def _handle_end(self, result: AttemptResult, is_logged: bool) -> None:
        result = replace(result, reason=without_surrogates(result.reason))
        asyncio.get_running_loop().call_soon(self._finish, result, is_logged)

    def _finish(self, result: AttemptResult, is_logged: bool) -> None:
        spec = self.running.pop(key := (result.run_id, result.token))
        if not is_logged:
            self.failures.add(spec, result, self._output(*key))
        if key not in self._unforgotten:
            self._attempts.forget(*key)
        self._on_finished(result)
        self._pruner.end(self._output(*key).name)
