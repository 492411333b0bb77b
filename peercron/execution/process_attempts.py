"""Attempts of commands and job classes. The node sends them to its guardian, a process that starts and ends them.

When a guardian dies, its attempts are reported as lost as soon as their processes are dead. Attempts that are launched
after its death are sent to the next guardian.
"""

from __future__ import annotations

import asyncio
import logging
import math
from base64 import b64encode
from binascii import crc32
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, replace
from functools import lru_cache
from typing import Any
from urllib.parse import quote

from peercron.clock import Clock
from peercron.core.limits import PROCESSES_MAX_MAX
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import (
    NOT_NOW_EXIT_CODE,
    WAIT_OF_OLD_IMPORTS,
    Background,
    ClassTask,
    CommandTask,
    is_valid_script_name,
)
from peercron.execution import reasons
from peercron.execution.constants import CONTAINER_PROCESSES_MAX, LINE_BYTES_MAX, MEASURE_WAIT_S, PROCESSES_MAX
from peercron.execution.guardian.protocol import Holds, Launch, encode
from peercron.execution.guardian_client.restart import GuardianRestarter
from peercron.execution.interfaces import AttemptResult, AttemptSpec, ExecutionConfig
from peercron.execution.job_classes.process_pool import ClassProcessPool
from peercron.execution.secrets.launch_references import add_references
from peercron.execution.stopped_calls import one_run_mark
from peercron.first_use import dataclass
from peercron.system.shell.guards import flock_takes_exit_code, with_guards
from peercron.system.shell.inner_shells import flaw_of_inner_shells
from peercron.system.shell.redirections import BASH, misreads_redirection

log = logging.getLogger(__name__)


_LATE_LEASE = reasons.not_started(reasons.NO_LEASE)
#: The fields of `AttemptSpec` that a guardian keeps for the next node, which may be of the next release.
KNOWN_AFTER_ADOPTION = ("run_id", "token", "attempt", "job_key", "slot_ms", "timeout_ms", "kill_grace_ms")


@lru_cache(maxsize=256)  # each step of an attempt asks for it
def file_stem(run_id: str, token: int) -> str:
    """Return the name of an attempt's files, without a suffix.

    >>> file_stem("7f3a/1700000000000", 42)
    '42-7f3a%2F1700000000000'
    """
    return f"{token}-{quote(run_id, safe='')[:180]}"


@dataclass(slots=True)
class _RunningAttempt:
    spec: AttemptSpec
    #: The message that starts the attempt. None: the message was sent to a guardian.
    unsent: dict[str, Any] | None
    #: True: the guardian did not start the attempt, because the lease had ended. The next `set_lease` relaunches it.
    waits_for_lease: bool = False
    #: True: the guardian was asked to end the attempt.
    is_ending: bool = False
    lost_after_s: float = 0.0
    #: True: the guardian of an earlier start has the attempt.
    is_adopted: bool = False
    #: The answer of its shepherd after a halt. None: there is none.
    has_filled_disk: bool | None = None

    @property
    def is_with_guardian(self) -> bool:
        return self.unsent is None and not self.waits_for_lease


class CommandAttempts:
    """Passes attempts to the guardian, and the guardian's reports to the callbacks.

    The callbacks are called in the event loop and must not raise. `on_adopted` also gets the attempt's `lost_after_s`.
    """

    def __init__(
        self,
        config: ExecutionConfig,
        clock: Clock,
        on_started: Callable[[AttemptSpec, int], None],
        on_finished: Callable[[AttemptResult], None],
        on_prepared: Callable[[AttemptSpec], None],
        on_adopted: Callable[[AttemptSpec, float], None],
    ) -> None:
        self._clock = clock
        self._on_started = on_started
        self._on_finished = on_finished
        self._on_prepared = on_prepared
        self._on_adopted = on_adopted
        self._running: dict[str, _RunningAttempt] = {}
        #: Ended attempts whose result a guardian may still keep.
        self._kept: set[tuple[str, int]] = set()
        self._lease = {"do": "lease", "stop_at": -math.inf, "kill_at": -math.inf}
        self._lease_sent = False
        #: Set when an attempt has ended, or has got its `has_filled_disk`.
        self._measured = asyncio.Event()
        self.guardian = GuardianRestarter(
            config,
            on_message=self._handle_message,
            on_dead=self._on_guardian_dead,
            on_ready=self._on_guardian_ready,
            is_needed=lambda: bool(self._running),
        )
        self.class_processes = ClassProcessPool(config, self._send_with_lease)
        #: Variables for every attempt. PEERCRON_CACERT lets `peercron` and the Python client trust the node's HTTPS
        #: address.
        self._variables = {"PEERCRON_CACERT": str(config.ca.resolve())} if config.ca else {}
        #: Gets the names of the processes that have outlived the command of an attempt, which waits for them.
        self.on_wait: Callable[[AttemptSpec, str], None] = lambda _spec, _names: None
        #: Returns the environment that stands in for that of the node, or None.
        self.environment: Callable[[], Mapping[str, str] | None] = lambda: None

    def launch(self, spec: AttemptSpec, task: CommandTask | ClassTask, lost_after_s: float = 0.0) -> None:
        key = file_stem(spec.run_id, spec.token)
        launch = launch_message(key, spec, task, self._variables)
        if (environ := self.environment()) is not None:
            launch["environ"] = dict(environ)
        if isinstance(task, ClassTask):
            message = self.class_processes.assign(launch, spec, task, self._clock.wall_ms())
        else:
            message = {"do": "launch", "launch": launch}
        attempt = self._running[key] = _RunningAttempt(spec, message, lost_after_s=lost_after_s)
        if isinstance(task, CommandTask) and (flaw := _flaw_on_this_host(task)):
            self._end(key, AttemptState.FAILED, f"cannot start: {flaw}")
        elif len(encode(message)) > LINE_BYTES_MAX:
            self._end(key, AttemptState.FAILED, f"the task is larger than {LINE_BYTES_MAX} bytes")
        else:
            self._send_launch(attempt)
        if isinstance(task, ClassTask):
            self.class_processes.refill()

    def release(self, run_id: str, token: int) -> None:
        """Start the command of a held attempt (`spec.held`), which has so far only been prepared."""
        key = file_stem(run_id, token)
        if key in self._running:
            self.guardian.send({"do": "release", "key": key})

    def stop(self, run_id: str, token: int, reason: str) -> None:
        key = file_stem(run_id, token)
        attempt = self._running.get(key)
        if attempt is None:
            return
        if attempt.is_with_guardian:
            attempt.is_ending = True
            self.guardian.send({"do": "stop", "key": key, "reason": reason})
        else:
            self._end(key, AttemptState.CANCELLED, reason)

    def set_lease(self, stop_at: float, kill_at: float) -> None:
        self._lease = {"do": "lease", "stop_at": stop_at, "kill_at": kill_at}
        # An idle guardian needs no lease. It gets the lease before the next launch.
        self._lease_sent = bool(self._running) and self.guardian.send(self._lease)
        for attempt in [attempt for attempt in self._running.values() if attempt.waits_for_lease]:
            assert isinstance(attempt.spec.task, CommandTask | ClassTask)
            self.launch(attempt.spec, attempt.spec.task, attempt.lost_after_s)

    def extend(self, run_id: str, token: int, lost_after_s: float) -> None:
        key = file_stem(run_id, token)
        if (attempt := self._running.get(key)) is not None:
            attempt.lost_after_s = lost_after_s
            if attempt.is_with_guardian:
                self.guardian.send({"do": "extend", "key": key, "lost_after_s": lost_after_s})

    def forget(self, run_id: str, token: int) -> None:
        if (run_id, token) in self._kept:
            self._kept.remove((run_id, token))
            self.guardian.send({"do": "forget", "key": file_stem(run_id, token)})

    async def halt(self, *, is_disk_full: bool) -> list[tuple[str, int]]:
        """Tell the guardians that the node has halted. Returns the attempts that may have filled the disk."""
        self._send_with_lease({"do": "halt", "is_disk_full": is_disk_full})

        def asked() -> list[_RunningAttempt]:
            return [each for each in self._running.values() if is_disk_full and each.is_with_guardian]

        with suppress(TimeoutError):
            async with asyncio.timeout(MEASURE_WAIT_S):
                while any(each.has_filled_disk is None for each in asked()):
                    self._measured.clear()
                    await self._measured.wait()
        return [(each.spec.run_id, each.spec.token) for each in asked() if each.has_filled_disk is not False]

    def keep(self, spec: AttemptSpec, result: AttemptResult, lost_after_s: float) -> None:
        """Leave a result to the guardian, for the next node."""
        key, known = file_stem(spec.run_id, spec.token), {name: getattr(spec, name) for name in KNOWN_AFTER_ADOPTION}
        holds = Holds(key=key, attempt=known, lost_after_s=lost_after_s, keep=False)
        self.guardian.send({"do": "keep", "holds": holds, "result": asdict(result) | {"key": key}})

    async def detach(self, grace_s: float, wait_until: Callable[[Callable[[], bool]], Awaitable[None]]) -> None:
        """End all but the extended attempts, and leave these to their guardians."""
        extended = {key for key, each in self._running.items() if each.lost_after_s and each.is_with_guardian}
        self._prepare_end(reasons.NODE_STOPPED, [key for key in self._running if key not in extended])
        self.guardian.send({"do": "detach", "reason": reasons.NODE_STOPPED, "grace_s": grace_s})
        await wait_until(lambda: all(key in extended or each.is_adopted for key, each in self._running.items()))
        await self.guardian.detach()
        self._running.clear()

    def end_unextended(self, reason: str) -> None:
        """End the attempts that are not extended, with the same exception as `end_all`."""
        self._prepare_end(reason, [key for key, attempt in self._running.items() if not attempt.lost_after_s])
        self.guardian.send({"do": "end_unextended", "reason": reason})

    def end_all(self, reason: str) -> None:
        """End all attempts. An attempt with `outlives_session` is spared if the guardian already has it."""
        self._prepare_end(reason, list(self._running))
        self.guardian.send({"do": "end_all", "reason": reason})

    def _prepare_end(self, reason: str, keys: list[str]) -> None:
        """End those of the attempts that no guardian has. The caller must tell the guardian to end the others."""
        for key in keys:
            if self._running[key].is_with_guardian:
                self._running[key].is_ending = True
            else:
                self._end(key, AttemptState.LOST, reasons.not_started(reason), never_started=True)

    # Messages to and from the guardian.

    def _send_launch(self, attempt: _RunningAttempt) -> None:
        assert attempt.unsent is not None
        if attempt.lost_after_s:
            attempt.unsent["launch"]["lost_after_s"] = attempt.lost_after_s
        if self._send_with_lease(attempt.unsent):
            attempt.unsent = None

    def _send_with_lease(self, message: dict[str, Any]) -> bool:
        """Send a message to the guardian. Returns False if no guardian runs.

        If the guardian has not been sent the current lease yet, the lease is sent first.
        """
        self._lease_sent = self._lease_sent or self.guardian.send(self._lease)
        return self.guardian.send(message)

    def _on_guardian_ready(self) -> None:
        self._lease_sent = False
        for attempt in self._running.values():
            if attempt.unsent is not None:
                self._send_launch(attempt)
        self.class_processes.on_guardian_ready()

    def _on_guardian_dead(self, containers_left: Mapping[str, str]) -> None:
        self.class_processes.on_guardian_dead()
        for key, attempt in tuple(self._running.items()):
            if attempt.is_with_guardian and not attempt.is_adopted:
                self._end(
                    key, AttemptState.LOST, reasons.with_warning(reasons.GUARDIAN_DIED, containers_left.get(key, ""))
                )

    def _handle_message(self, message: dict[str, Any]) -> None:
        if self.class_processes.handle_message(message):
            return
        attempt = self._running.get(message["key"])
        if message["is"] == "holds":
            self._adopt(message)
        elif attempt is None:
            log.error("ignored a report of the guardian about an unknown attempt: %s", message["key"])
        elif message["is"] == "started":
            self._on_started(attempt.spec, message["started_ms"])
        elif message["is"] == "gone":
            self._end(
                message["key"],
                AttemptState.LOST,
                reasons.with_warning(reasons.GUARDIAN_DIED, message.get("warning", "")),
            )
        elif message["is"] == "measured":
            attempt.has_filled_disk = message["has_filled_disk"]
            self._measured.set()
        elif message["is"] == "waits_for":
            self.on_wait(attempt.spec, message["names"])
        elif message["is"] == "held":
            self._on_prepared(attempt.spec)
        elif message["is"] == "ended":  # other kinds are ignored: a newer guardian may send unknown ones
            result = _result(attempt.spec, message)
            if result.never_started and result.reason == _LATE_LEASE and not (attempt.is_ending or attempt.is_adopted):
                attempt.waits_for_lease = True  # this machine is so busy that the lease was renewed too late
            else:
                self._finish(message["key"], result)

    def _adopt(self, holds: dict[str, Any]) -> None:
        """Take over an attempt of an earlier start. Its spec lacks task and variables: it never starts again."""
        known = {name: holds["attempt"][name] for name in KNOWN_AFTER_ADOPTION}
        env = one_run_mark(holds["attempt"])
        spec = AttemptSpec(**known, task=CommandTask(), env=env, keep_on_disconnect=holds["keep"])
        self._running[holds["key"]] = _RunningAttempt(spec, None, lost_after_s=holds["lost_after_s"], is_adopted=True)
        self._on_adopted(spec, holds["lost_after_s"])

    def _end(self, key: str, outcome: AttemptState, reason: str, *, never_started: bool = False) -> None:
        """Report the end of an attempt that no guardian will report."""
        spec = self._running[key].spec
        finished_ms = self._clock.wall_ms()
        result = AttemptResult(spec.run_id, spec.token, outcome, None, None, finished_ms, reason)
        self._finish(key, replace(result, never_started=never_started))

    def _finish(self, key: str, result: AttemptResult) -> None:
        self.class_processes.reused.on_attempt_end(key)
        self._measured.set()
        if self._running.pop(key).lost_after_s:
            self._kept.add((result.run_id, result.token))
        self._on_finished(result)


def launch_message(key: str, spec: AttemptSpec, task: CommandTask | ClassTask, variables: Mapping[str, str]) -> Launch:
    """Describe an attempt for the guardian. For a job class, `ClassProcessPool.assign` adds the command line."""
    command = task if isinstance(task, CommandTask) else CommandTask()
    launch = Launch(
        key=key,
        argv=[each.removesuffix(WAIT_OF_OLD_IMPORTS) for each in command.argv],
        shell=command.shell.removesuffix(WAIT_OF_OLD_IMPORTS),
        env=[[entry.name, entry.source.value, entry.value] for entry in task.env],
        cwd=task.cwd,
        user=command.user,
        variables={**variables, **spec.env},
        timeout_s=spec.timeout_ms / 1_000,
        grace_s=spec.kill_grace_ms / 1_000,
        worker=False,
        work="",
        keep=spec.outlives_session,
        until=list(spec.until or ()),
        held=spec.held and isinstance(task, CommandTask),
        processes=spec.processes_max or PROCESSES_MAX,
        memory=task.memory_max_bytes,
        background=command.background is Background.KEEP,
        attempt={name: getattr(spec, name) for name in KNOWN_AFTER_ADOPTION} | one_run_mark(spec.env),
    )
    add_references(launch, task.env, task.env_file)
    if spec.secrets is not None:
        launch["secrets"] = dict(spec.secrets.by_name)
    if spec.payload is not None and isinstance(task, CommandTask):
        launch["input"] = b64encode(spec.payload).decode()
    if command.script:
        launch["script"] = command.script
        launch["script_name"] = _name_of_copy(command.script_name, spec.job_key)
    if command.background is Background.KILL:
        launch["kills_background"] = True
    if _needs_bash_as_shell(command):
        launch["variables"]["SHELL"] = BASH
    if command.container is not None:
        # The engine limits the container. The limits of a launch would count its clients and helpers.
        limits = {"memory": launch.pop("memory"), "processes": spec.processes_max or CONTAINER_PROCESSES_MAX}
        launch["container"] = asdict(command.container) | limits
        launch["processes"] = PROCESSES_MAX_MAX
    if spec.output_bytes_max:
        launch["output_bytes_max"] = spec.output_bytes_max
    if spec.reports_error_output:
        launch["reports_error_output"] = True
    if spec.success_codes:
        launch["success_codes"] = list(spec.success_codes)
    if spec.results is not None:
        launch["results"] = spec.results
    if command.is_of_crontab:
        launch["crontab"], launch["cron_settings"] = True, command.cron_settings
        _add_guards(launch)
    return launch


def _add_guards(launch: Launch) -> None:
    """Let the command end well if a guard says "not now". The cluster tells that from a success by the exit code."""
    argv = launch["argv"] or ["/bin/sh", "-c", launch["shell"]]
    if (guarded := with_guards(argv, changes_flock=flock_takes_exit_code())) == argv:
        return
    launch["success_codes"] = [*launch.get("success_codes", ()), NOT_NOW_EXIT_CODE]
    if launch["argv"]:
        launch["argv"] = guarded
    else:
        launch["shell"] = guarded[-1]


def _needs_bash_as_shell(command: CommandTask) -> bool:
    """Return whether the program in SHELL would misread an `&>` of the command. `flock -c` starts that program."""
    if not any("&>" in text for text in (command.shell, command.script, *command.argv)):
        return False
    return misreads_redirection(next((each.value for each in command.env if each.name == "SHELL"), "sh"))


def _flaw_on_this_host(task: CommandTask) -> str:
    """Return why a stored job would lose work here, or "". A new one is refused when it is defined."""
    flaw = flaw_of_inner_shells(task)
    return flaw if flaw and (task.container or misreads_redirection()) else ""


def _name_of_copy(script_name: str, job_key: str) -> str:
    """Return the name of a script's copy.

    Scripts name their locks after it, so it differs between jobs. It is not the job's name, or `pgrep -f NAME` in the
    script would find the script itself.
    """
    return script_name if is_valid_script_name(script_name) else f"job-{crc32(job_key.encode()):08x}"


def _result(spec: AttemptSpec, message: dict[str, Any]) -> AttemptResult:
    return AttemptResult(
        run_id=spec.run_id,
        token=spec.token,
        outcome=AttemptState(message["outcome"]),
        exit_code=message["exit_code"],
        started_ms=message["started_ms"],
        finished_ms=message["finished_ms"],
        reason=message["reason"],
        output_tail=message["output_tail"],
        error_output=message.get("error_output", ""),
        deadline_passed=message.get("deadline_passed", False),
        never_started=message.get("never_started", False),
        result=message.get("result", ""),
        result_dropped=message.get("result_dropped", ""),
        cpu_ms=message.get("cpu_ms", 0),
        peak_bytes=message.get("peak_bytes", 0),
        retry_after_ms=message.get("retry_after_ms", 0),
        is_tracked=message.get("is_tracked", False),
        has_filled_disk=message.get("has_filled_disk", False),
    )
