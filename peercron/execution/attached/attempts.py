"""Attempts that run in attached processes.

The node cannot kill such an attempt. It asks the process to cancel the job, and reports the end only when the function
has returned or the process has exited. A closed connection ends nothing; see `records`.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import field, replace
from pathlib import Path
from typing import Final, NamedTuple

from peercron.clock import Clock
from peercron.core.limits import NODE_UNSTARTED_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.names import ONE_RUN
from peercron.execution import lease, reasons
from peercron.execution.attached import messages, records
from peercron.execution.attached.messages import Ended, Message
from peercron.execution.attached.processes import AttachedProcess, AttachedProcesses
from peercron.execution.constants import ATTACH_WAIT_S, REASON_CHARS_MAX, WAIT_S_MAX
from peercron.execution.disk_usage import DiskUsage
from peercron.execution.interfaces import AttemptResult, AttemptSpec, ExecutionConfig
from peercron.execution.job_classes.process_pool import has_own_process_keys
from peercron.execution.job_classes.work import work_of
from peercron.execution.outputs.output import read_end, text_tail
from peercron.execution.process_attempts import KNOWN_AFTER_ADOPTION, file_stem, launch_message
from peercron.execution.stopped_calls import after_stop, one_run_mark
from peercron.first_use import dataclass
from peercron.system.background_tasks import Tasks

#: How often the node checks the record of an attempt whose process has no connection, or has not begun it.
RECORD_CHECK_S: Final = 0.05
#: With more attempts than this, the node asks for the message `Begun` instead of a mark in the record. Further attempts
#: may be waiting until these starts are reported; see NODE_UNSTARTED_MAX.
MARKED_MAX: Final = NODE_UNSTARTED_MAX // 2
#: How often the node tells a process that an attempt may go on.
RENEW_S: Final = 1.0
#: The attempts that a process gets within this time share one measurement of the disk.
DISK_USAGE_S: Final = 1.0
#: For each process, the node remembers this many runs of which it had a shard.
SHARED_RUNS_MAX: Final = 64

log = logging.getLogger(__name__)


class _ForcedEnd(NamedTuple):
    outcome: AttemptState
    reason: str
    deadline_passed: bool = False


@dataclass(slots=True)
class _Attempt:
    spec: AttemptSpec
    key: str
    #: End of the job's timeout, and the attempt's own deadline. Both are on the clock of `lease.now`.
    timeout_at: float = math.inf
    deadline_at: float = math.inf
    lost_after_s: float = 0.0
    #: None: no process has got the attempt yet, or that of an adopted attempt has not connected yet.
    process: AttachedProcess | None = None
    #: True: this node or an earlier one has sent the attempt to a process.
    was_sent: bool = False
    started_ms: int | None = None
    #: When it was sent, if its process may mark the record instead of sending `Begun`.
    marks_from_ms: int | None = None
    #: The path of its record, and the state of the disk at its start. None: there is none.
    record: Path | None = None
    disk_usage: DiskUsage | None = None
    #: When the process has last got `Renew`, or the attempt itself.
    renewed_at: float = -math.inf
    forced_end: _ForcedEnd | None = None
    ended: Ended | None = None
    #: Set when the task that follows the attempt must look at it again.
    changed: asyncio.Event = field(default_factory=asyncio.Event)

    async def wait(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.changed.wait()
        self.changed.clear()


class AttachedAttempts:
    """Gives attempts to attached processes, and follows them to their ends. The callbacks must not raise.

    `on_finished` also gets whether the application has logged the outcome itself. `on_own_process` takes over an
    attempt that has turned out to need a class process, with its `lost_after_s`.
    """

    def __init__(
        self,
        config: ExecutionConfig,
        processes: AttachedProcesses,
        clock: Clock,
        on_started: Callable[[AttemptSpec, int], None],
        on_finished: Callable[[AttemptResult, bool], None],
        on_own_process: Callable[[AttemptSpec, float], None],
    ) -> None:
        self._processes, self._clock = processes, clock
        self._on_started, self._on_finished, self._on_own_process = on_started, on_finished, on_own_process
        self._data_dir = config.data_dir.absolute()
        self._outputs = self._data_dir / "output"
        self._ca = str(config.ca.resolve()) if config.ca else ""
        self._attempts: dict[str, _Attempt] = {}
        #: Keys of ended attempts whose result a process keeps -> that process, and the attempt's record.
        self._kept: dict[str, tuple[AttachedProcess, Path | None]] = {}
        #: For each process: until when its measurement serves, and the measurement.
        self._disk_usages: dict[AttachedProcess, tuple[float, DiskUsage]] = {}
        #: For each process: the runs of which it had a shard. The process that has waited longest for work is first.
        self._shared_runs: dict[AttachedProcess, list[str]] = {}
        self._tasks = Tasks()
        #: When the node's lease ends, on the clock of `lease.now`.
        self._stop_at = -math.inf
        self._has_adopted = self._has_had_lease = self._has_halted = False
        #: False: the node runs in its only process, so no attempt outlives either of them.
        self.keeps_records = True
        #: Returns the "module:Class" that the import has given the job with a key, or "". None: it is not over yet.
        self.imported_target: Callable[[str], str | None] = lambda _: ""
        processes.on_change.append(self._handle_change)
        processes.on_message.append(self._handle_message)

    def __contains__(self, key: tuple[str, int]) -> bool:
        return file_stem(*key) in self._attempts

    async def adopt(self) -> list[AttemptSpec]:
        """Take over the attempts that processes hold from an earlier node, and return them. Raises OSError."""
        for path, record in (await asyncio.to_thread(records.held_records, self._data_dir)).items():
            spec = AttemptSpec(**record["spec"], task=ClassTask(record["target"]), env=one_run_mark(record))
            deadlines = record["timeout_at"], record["deadline_at"]
            self._follow(_Attempt(spec, path.stem, *deadlines, was_sent=True, record=path))
        # Adopted attempts get time for the first lease. The reconciler starts no others before it.
        self._stop_at = lease.now() + ATTACH_WAIT_S if self._attempts else -math.inf
        self._has_adopted = True
        self._handle_change()
        return [attempt.spec for attempt in self._attempts.values()]

    def needs_own_process(self, spec: AttemptSpec | Definition, task: ClassTask) -> bool:
        """Return whether the attempt must run in a class process. False also while no process is attached."""
        if (newest := self._processes.newest(task.target.partition(":")[0])) is None:
            return False
        if (job := newest.declaration["jobs"].get(task.target)) is None:
            return True
        # The definition in the cluster may have keys that the code lacks.
        return not job["insists"] and bool(has_own_process_keys(spec, task) or (job["is_plain"] and spec.timeout_ms))

    def launch(self, spec: AttemptSpec, *, insists: bool = False) -> None:
        """Start an attempt. `insists`: its job sets `in_process = True`, although no process has declared it."""
        deadline_at = lease.from_monotonic(spec.until.stop_at_s) if spec.until else math.inf
        self._follow(_Attempt(spec, file_stem(spec.run_id, spec.token), deadline_at=deadline_at), insists=insists)

    def stop(self, run_id: str, token: int, reason: str) -> None:
        if attempt := self._attempts.get(file_stem(run_id, token)):
            self._end(attempt, _ForcedEnd(AttemptState.CANCELLED, reason))

    def set_lease(self, stop_at: float) -> None:
        """Store when the lease ends, in seconds of CLOCK_MONOTONIC."""
        stop_at = lease.from_monotonic(stop_at)
        is_earlier, self._stop_at = stop_at < self._stop_at, stop_at
        self._has_had_lease = True
        for attempt in self._attempts.values() if is_earlier else ():
            attempt.changed.set()

    def extend(self, run_id: str, token: int, lost_after_s: float) -> None:
        if attempt := self._attempts.get(file_stem(run_id, token)):
            attempt.lost_after_s = lost_after_s

    def forget(self, run_id: str, token: int) -> None:
        if kept := self._kept.pop(key := file_stem(run_id, token), None):
            process, record = kept
            process.send(messages.Forget(key))
            if record is not None:
                records.remove_record(record)

    def keeps_result(self, run_id: str, token: int) -> bool:
        return file_stem(run_id, token) in self._kept

    def halt(self, *, is_disk_full: bool) -> list[tuple[str, int]]:
        """Tell the processes how long their attempts may go on. Returns those that may have filled the disk."""
        self._has_halted, found = True, []
        for attempt in self._attempts.values():
            if attempt.process is not None and self._has_had_lease and attempt.deadline_at == math.inf:
                left_s = max(0.0, self._stop_at + attempt.lost_after_s - lease.now())
                attempt.process.send(messages.Halted(attempt.key, left_s if left_s < math.inf else None))
            if is_disk_full and attempt.disk_usage and attempt.disk_usage.has_filled_disk(is_full=True):
                found.append((attempt.spec.run_id, attempt.spec.token))
        return found

    def end_all(self, reason: str, *, spare_extended: bool = False) -> None:
        """Cancel all attempts, except those that may outlive a session."""
        for attempt in self._attempts.values():
            if not attempt.spec.outlives_session and not (spare_extended and attempt.lost_after_s):
                self._end(attempt, _ForcedEnd(AttemptState.LOST, reason))

    async def close(self, grace_s: float, spare: Iterable[tuple[str, int]] = ()) -> list[tuple[str, int]]:
        """Cancel the attempts that are not in `spare`, and wait up to `grace_s` for them.

        Returns (run id, token) of those that go on. The next node adopts them.
        """
        spared = {file_stem(*key) for key in spare}
        ending = [each for each in self._attempts.values() if each.key not in spared or not each.was_sent]
        for attempt in ending:
            self._end(attempt, _ForcedEnd(AttemptState.LOST, reasons.NODE_STOPPED))
        keys = {attempt.key for attempt in ending}
        if awaited := [task for task in self._tasks if task.get_name() in keys]:
            await asyncio.wait(awaited, timeout=grace_s)
        for attempt in ending:  # the next node would start such a call again
            if attempt.key in self._attempts and ONE_RUN in attempt.spec.env:
                self._finish(attempt, attempt.ended or Ended(attempt.key, AttemptState.LOST, reasons.NODE_STOPPED))
        left = [(attempt.spec.run_id, attempt.spec.token) for attempt in self._attempts.values()]
        self._attempts.clear()
        self._has_adopted = False
        self._tasks.cancel()
        return left

    # Following one attempt.

    def _follow(self, attempt: _Attempt, *, insists: bool = False) -> None:
        self._attempts[attempt.key] = attempt
        self._tasks.start(self._run(attempt, insists=insists), name=attempt.key)

    async def _run(self, attempt: _Attempt, *, insists: bool) -> None:
        if not attempt.was_sent and not await self._start(attempt, insists=insists):
            return
        while attempt.ended is None:
            is_connected = attempt.process is not None and attempt.process.is_connected
            if not is_connected and await self._is_dead(attempt):
                break
            left_s = self._enforce_deadlines(attempt)
            self._renew(attempt)
            awaits_mark = attempt.started_ms is None and attempt.marks_from_ms is not None
            await attempt.wait(min(left_s, RENEW_S if is_connected and not awaits_mark else RECORD_CHECK_S))
            if awaits_mark and attempt.ended is None:
                self._read_mark(attempt)
        if attempt.ended is None:
            output = await asyncio.to_thread(read_end, self._outputs / f"{attempt.key}.log")
            self._finish(attempt, Ended(attempt.key, AttemptState.LOST, reasons.APPLICATION_ENDED, text_tail(*output)))
            return
        if attempt.process is not None:
            self._kept[attempt.key] = attempt.process, attempt.record
        self._finish(attempt, attempt.ended)

    def _read_mark(self, attempt: _Attempt) -> None:
        if attempt.record is not None and (marked_ms := records.begun_ms(attempt.record)) is not None:
            self._note_start(attempt, max(marked_ms, attempt.marks_from_ms or 0))

    def _note_start(self, attempt: _Attempt, started_ms: int) -> None:
        if attempt.started_ms is None:
            attempt.started_ms = started_ms
            self._on_started(attempt.spec, started_ms)

    def _renew(self, attempt: _Attempt) -> None:
        """Let the attempt go on. A node that fails after each adoption, before it has a lease, must not do so."""
        is_due = lease.now() >= attempt.renewed_at + RENEW_S and not self._has_halted
        if is_due and attempt.process is not None and (self._has_had_lease or attempt.spec.outlives_session):
            attempt.renewed_at = lease.now()
            attempt.process.send(messages.Renew(attempt.key, renews=self._stop_at < math.inf))

    async def _is_dead(self, attempt: _Attempt) -> bool:
        if attempt.record is None:
            return True
        try:
            return await asyncio.to_thread(records.remove_unless_locked, attempt.record)
        except OSError as error:
            log.debug("cannot check the record of an attempt: %s", error)
            return False

    async def _start(self, attempt: _Attempt, *, insists: bool) -> bool:
        """Send the attempt to a process as soon as there is one. Returns False if the attempt is over here."""
        spec, task = attempt.spec, attempt.spec.task
        assert isinstance(task, ClassTask)
        give_up_at = lease.now() + ATTACH_WAIT_S
        while True:
            self._enforce_deadlines(attempt)
            if (moved := self.after_move(spec, task)) is not None:
                task, spec = moved, replace(spec, task=moved)
                attempt.spec = spec
            elif attempt.forced_end is None and lease.now() < give_up_at:
                await attempt.wait(RECORD_CHECK_S)
                continue
            if attempt.forced_end is not None or (not insists and self.needs_own_process(spec, task)):
                break
            if not (candidates := self._candidates(task.target, insists=insists)):
                if self._processes.is_closed or lease.now() >= give_up_at:
                    self._end(attempt, _ForcedEnd(AttemptState.LOST, reasons.NO_APPLICATION))
                else:
                    await attempt.wait(WAIT_S_MAX)
            elif self._write_record(attempt, task):
                self._send(attempt, task, self._least_busy(candidates, spec))
                return True
        if attempt.forced_end is None:
            del self._attempts[attempt.key]
            self._on_own_process(spec, attempt.lost_after_s)
        else:
            attempt.forced_end = attempt.forced_end._replace(reason=reasons.not_started(attempt.forced_end.reason))
            self._finish(attempt, Ended(attempt.key, AttemptState.LOST, "", never_started=True))
        return False

    def after_move(self, spec: AttemptSpec, task: ClassTask) -> ClassTask | None:
        """Return the task with the module that its function has now. None: that is not known yet.

        At the first start after a rename, runs are due before the node has seen the move.
        """
        if not self._processes.serving or self._candidates(task.target, insists=False):
            return task
        if (target := self.imported_target(spec.job_key)) is None:
            return None
        has_moved = target.partition(":")[2] == task.target.partition(":")[2] and self._processes.declares(target)
        return replace(task, target=target) if has_moved else task

    def _write_record(self, attempt: _Attempt, task: ClassTask) -> bool:
        """Returns False if the attempt has ended, because its record could not be written."""
        spec = attempt.spec
        attempt.timeout_at = lease.now() + spec.timeout_ms / 1_000 if spec.timeout_ms else math.inf
        if not self.keeps_records:
            return True
        record = {
            "spec": {name: getattr(spec, name) for name in (*KNOWN_AFTER_ADOPTION, "keep_on_disconnect")},
            "target": task.target,
            "timeout_at": attempt.timeout_at,
            "deadline_at": attempt.deadline_at,
            **one_run_mark(spec.env),
        }
        try:
            attempt.record = records.write_record_anywhere(self._data_dir, f"{attempt.key}.json", record)
        except OSError as error:
            self._end(attempt, _ForcedEnd(AttemptState.LOST, error.strerror or str(error)))
            return False
        return True

    def _candidates(self, target: str, *, insists: bool) -> list[AttachedProcess]:
        current = self._processes.current(target.partition(":")[0])
        return [each for each in current if insists or target in each.declaration["jobs"]]

    def _least_busy(self, candidates: list[AttachedProcess], spec: AttemptSpec) -> AttachedProcess:
        """Choose a process. The shards of a run go to different ones, and equally busy processes take turns."""
        parent, is_shard, _ = spec.run_id.rpartition("#")
        busy = [attempt.process for attempt in self._attempts.values()]
        turns = {process: turn for turn, process in enumerate(self._shared_runs)}

        def rank(process: AttachedProcess) -> tuple[int, int, int]:
            return self._shared_runs.get(process, []).count(parent), busy.count(process), turns.get(process, -1)

        chosen = min(candidates, key=rank)
        runs = self._shared_runs.pop(chosen, [])
        self._shared_runs[chosen] = [*runs, parent][-SHARED_RUNS_MAX:] if is_shard else runs
        return chosen

    def _send(self, attempt: _Attempt, task: ClassTask, process: AttachedProcess) -> None:
        attempt.process, attempt.was_sent, attempt.renewed_at = process, True, lease.now()
        attempt.disk_usage = self._disk_usage_of(process) if self.keeps_records else None
        launch = launch_message(attempt.key, attempt.spec, task, {"PEERCRON_CACERT": self._ca} if self._ca else {})
        now_ms = self._clock.wall_ms()
        reads_mark = self.keeps_records and not attempt.spec.has_rate and len(self._attempts) <= MARKED_MAX
        attempt.marks_from_ms = now_ms if reads_mark else None
        process.send(
            messages.Run(
                attempt.key,
                launch=dict(launch),
                work=work_of(attempt.spec, task, ca=self._ca, now_ms=now_ms),
                record=str(attempt.record or ""),
                output=f"{self._outputs}/{attempt.key}.log",
                renews=self._stop_at < math.inf,
                reads_mark=reads_mark,
                reads_dropped=True,
            )
        )

    def _disk_usage_of(self, process: AttachedProcess) -> DiskUsage:
        """Return a recent measurement. All that the process writes counts for each of its attempts."""
        if process not in self._disk_usages or self._disk_usages[process][0] <= lease.now():
            self._disk_usages[process] = lease.now() + DISK_USAGE_S, DiskUsage(self._data_dir, process.pid)
        return self._disk_usages[process][1]

    def _enforce_deadlines(self, attempt: _Attempt) -> float:
        """Cancel the attempt if its time is over. Returns the seconds until its next deadline."""
        spec, now = attempt.spec, lease.now()
        has_own_deadline = spec.outlives_session or attempt.deadline_at < math.inf
        lease_at = math.inf if has_own_deadline else self._stop_at + attempt.lost_after_s
        if now >= lease_at:
            self._end(attempt, _ForcedEnd(AttemptState.LOST, reasons.LEASE_ENDED))
        elif now >= attempt.deadline_at:
            self._end(attempt, _ForcedEnd(AttemptState.TIMED_OUT, reasons.DEADLINE_PASSED, deadline_passed=True))
        elif now >= attempt.timeout_at:
            self._end(attempt, _ForcedEnd(AttemptState.TIMED_OUT, reasons.timed_out(spec.timeout_ms / 1_000)))
        return math.inf if attempt.forced_end else min(lease_at, attempt.deadline_at, attempt.timeout_at) - now

    def _end(self, attempt: _Attempt, end: _ForcedEnd) -> None:
        if attempt.forced_end is None and attempt.ended is None:
            attempt.forced_end = end
            attempt.changed.set()
            _send_cancel(attempt)

    def _finish(self, attempt: _Attempt, end: Ended) -> None:
        """Report an attempt. A forced end counts unless the job had ended before its process got the cancellation."""
        spec, forced = attempt.spec, attempt.forced_end
        del self._attempts[attempt.key]
        if forced is None or not end.was_cancelled:
            forced = _ForcedEnd(AttemptState(end.outcome), end.reason)
        usage = None if forced.outcome is AttemptState.SUCCEEDED or end.never_started else attempt.disk_usage
        result = AttemptResult(
            spec.run_id,
            spec.token,
            forced.outcome,
            exit_code=None if end.exit_code is None else int(end.exit_code),
            started_ms=attempt.started_ms if end.started_ms is None else end.started_ms,
            finished_ms=end.finished_ms or self._clock.wall_ms(),
            reason=forced.reason[:REASON_CHARS_MAX],
            output_tail=end.output_tail,
            deadline_passed=forced.deadline_passed,
            never_started=end.never_started and forced.outcome is AttemptState.LOST,
            result=end.result if forced.outcome is AttemptState.SUCCEEDED else end.raised,
            result_dropped=end.result_dropped if forced.outcome is AttemptState.SUCCEEDED else "",
            has_filled_disk=usage is not None and usage.has_filled_disk(),
        )
        is_stopped = self._processes.is_closed or (attempt.process is not None and attempt.process.is_leaving)
        self._on_finished(after_stop(spec, result) if is_stopped else result, end.is_logged)

    # Messages of the processes.

    def _handle_change(self) -> None:
        """Give reconnected processes their attempts back, and wake the attempts that wait for a process."""
        self._shared_runs = {each: runs for each, runs in self._shared_runs.items() if each.is_connected}
        self._disk_usages = {each: usage for each, usage in self._disk_usages.items() if each.is_connected}
        for process in self._processes.declared if self._has_adopted else ():
            held, process.held = process.held, frozenset()
            for key in held:
                if (attempt := self._attempts.get(key)) is not None:
                    attempt.process = process
                    process.send(messages.Report(key, renews=True))
                    _send_cancel(attempt)
                elif key in self._kept:
                    self._kept[key] = process, self._kept[key][1]
                else:
                    process.send(messages.Forget(key))
        for attempt in self._attempts.values():
            attempt.changed.set()

    def _handle_message(self, process: AttachedProcess, message: Message) -> None:
        if not isinstance(message, messages.Begun | Ended):
            return
        attempt = self._attempts.get(message.key)
        if attempt is None or attempt.process is not process:
            return
        if message.started_ms is not None:
            self._note_start(attempt, message.started_ms)
        if isinstance(message, Ended):
            attempt.ended = message
            attempt.changed.set()


def _send_cancel(attempt: _Attempt) -> None:
    if attempt.process is not None and (end := attempt.forced_end) is not None:
        attempt.process.send(messages.Cancel(attempt.key, outcome=end.outcome.value, reason=end.reason))
