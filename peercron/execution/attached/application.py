"""The parts of a supervisor that exist only if the processes of an application attach to its node."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from peercron.clock import Clock
from peercron.core.model.jobs import Definition
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ApplicationTask, ClassTask
from peercron.execution import reasons
from peercron.execution.attached.attempts import AttachedAttempts
from peercron.execution.attached.failures import FailureReports
from peercron.execution.attached.modules import DeclaredModules
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.interfaces import AttemptResult, AttemptSpec, ExecutionConfig
from peercron.execution.process_attempts import CommandAttempts, file_stem

#: A spare class process stays this long after a run. The next run then does not wait for its imports.
SPARE_S: Final = 60.0


class Application:
    """Runs each attempt of a Python job in an attached process or in a class process, and reports failures to one."""

    def __init__(
        self,
        config: ExecutionConfig,
        processes: AttachedProcesses,
        clock: Clock,
        commands: CommandAttempts,
        on_started: Callable[[AttemptSpec, int], None],
        on_finished: Callable[[AttemptResult], None],
    ) -> None:
        self.processes, self._commands, self._on_finished = processes, commands, on_finished
        self._outputs = config.data_dir / "output"
        self.attempts = AttachedAttempts(config, processes, clock, on_started, self._handle_end, self._use_own_process)
        self.modules = DeclaredModules(config, processes, commands.class_processes)
        self.failures = FailureReports(processes)
        #: Jobs with `in_process = True` that no process has declared, because it had not imported their modules.
        self._undeclared: set[str] = set()
        #: Attempts in class processes that were not asked to stop.
        self._in_own_process: set[tuple[str, int]] = set()
        #: Ended attempts whose outcome the application has logged itself.
        self._logged: set[tuple[str, int]] = set()
        processes.on_change.append(self._undeclared.clear)

    def environment(self) -> Mapping[str, str] | None:
        """Return the environment of the newest process. That of the node may be of an earlier deployment."""
        newest = self.processes.newest()
        return None if newest is None else newest.declaration["environment"]

    def launch(self, spec: AttemptSpec, task: ClassTask, lost_after_s: float = 0.0) -> None:
        self.modules.notice_rollback(spec.job_key, task.target)
        if task.target in self._undeclared:
            self.attempts.launch(spec, insists=True)
        elif self.attempts.after_move(spec, task) == task and self.attempts.needs_own_process(spec, task):
            self._use_own_process(spec, lost_after_s)
        else:  # this also finds out whether the job has moved
            self.attempts.launch(spec)
        self.attempts.extend(spec.run_id, spec.token, lost_after_s)

    def runs_inside(self, definition: Definition) -> bool:
        """Return whether the job needs no guardian, as far as the attached processes have told so far."""
        task = definition.task
        if not isinstance(task, ClassTask):
            return isinstance(task, ApplicationTask)
        return task.target in self._undeclared or not self.attempts.needs_own_process(definition, task)

    def stop(self, run_id: str, token: int, reason: str) -> None:
        self._in_own_process.discard((run_id, token))
        self.attempts.stop(run_id, token, reason)

    def prepare(self, target: str, seconds: float) -> None:
        """Keep a class process ready for this long, if the job needs one."""
        module = target.partition(":")[0]
        newest = self.processes.newest(module)
        if newest is not None and target not in newest.declaration["jobs"] and target not in self._undeclared:
            self.modules.use_newest(module)
            if not self._commands.class_processes.reused.prolong(target):
                self._commands.class_processes.keep_spare(module, seconds)

    def takes_over(self, spec: AttemptSpec, result: AttemptResult) -> bool:
        """Pass the attempt to an attached process if its class process has found `in_process = True`."""
        is_inside = result.outcome is AttemptState.REFUSED and result.reason == reasons.NOT_AN_APPLICATION
        if not is_inside or (spec.run_id, spec.token) not in self._in_own_process or self.processes.is_closed:
            return False
        assert isinstance(spec.task, ClassTask)
        self._in_own_process.remove((spec.run_id, spec.token))
        self._undeclared.add(spec.task.target)
        self.attempts.launch(spec, insists=True)
        return True

    def finished(self, spec: AttemptSpec, result: AttemptResult) -> None:
        """Note the end of an attempt of any kind."""
        key = (spec.run_id, spec.token)
        if key in self._in_own_process and isinstance(spec.task, ClassTask):
            self._keep_spare(spec.task.target)
        if key not in self._logged:
            self.failures.add(spec, result, self._outputs / f"{file_stem(*key)}.log")
        self._in_own_process.discard(key)
        self._logged.discard(key)

    def _use_own_process(self, spec: AttemptSpec, lost_after_s: float = 0.0) -> None:
        assert isinstance(spec.task, ClassTask)
        module = spec.task.target.partition(":")[0]
        self._in_own_process.add((spec.run_id, spec.token))
        self.modules.use_newest(module)
        self._commands.launch(spec, spec.task, lost_after_s)
        self._keep_spare(spec.task.target)

    def _keep_spare(self, target: str) -> None:
        if not self._commands.class_processes.reused.serves(target):
            self._commands.class_processes.keep_spare(target.partition(":")[0], SPARE_S)

    def _handle_end(self, result: AttemptResult, is_logged: bool) -> None:
        if is_logged:
            self._logged.add((result.run_id, result.token))
        self._on_finished(result)
