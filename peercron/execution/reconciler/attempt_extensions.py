"""Asks the cluster for the `lost_after` of this node's attempts, and passes the committed values to the executor."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from typing import Final

from peercron.clock import Clock
from peercron.core.commands.runs import ExtendAttempt
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.reconciler.assignments import AttemptTerms
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.errors import ProposalError
from peercron.execution.interfaces import Executor
from peercron.execution.reconciler.interfaces import AssignmentSource, Key, Submit
from peercron.first_use import dataclass
from peercron.system.background_tasks import start_task

log = logging.getLogger(__name__)

#: How often the node checks whether an attempt is due for a larger value.
ASK_EVERY_S: Final = 0.25
ASK_TIMEOUT_S: Final = 2.0
#: Maximum number of requests that wait for their verdict. Further attempts ask at a later check.
ASKING_MAX: Final = 1_024


@dataclass(slots=True)
class _Extension:
    #: When the attempt started, in monotonic seconds. None: unknown so far.
    started_s: float | None = None
    #: The value that the executor has got.
    passed_ms: int = 0
    #: True: its process waits at a barrier. It must not outlive the node, because the next one could not release it.
    is_held: bool = False


class AttemptExtensions:
    """Raises the `lost_after` of this node's attempts as they grow older.

    The executor gets a value only from the replicated state. So it never lets an attempt live longer than a leader
    waits for it.

    Args:
        source: has the committed values.
        clock: measures the age of attempts.
        submit: submits a command to the cluster.
        supervisor: runs the attempts.
        most_ms: the largest value that this node asks for (`--lost-after-max`).
    """

    def __init__(
        self, source: AssignmentSource, clock: Clock, submit: Submit, supervisor: Executor, most_ms: int
    ) -> None:
        self._source, self._clock, self._submit, self._supervisor = source, clock, submit, supervisor
        self._most_ms = most_ms
        self._attempts: dict[Key, _Extension] = {}
        self._asking: dict[Key, asyncio.Task[None]] = {}
        self._asked_s = float("-inf")
        #: True: the node is about to restart, so its attempts must outlive it for a while.
        self.restarts = False

    def launch(self, spec: AttemptSpec) -> None:
        """Give the executor a new attempt, with the value of its grant."""
        key = spec.run_id, spec.token
        is_held = spec.held and isinstance(spec.task, CommandTask)
        granted_ms = 0 if is_held else self._source.lost_after_ms(key)
        self._attempts[key] = _Extension(passed_ms=granted_ms, is_held=is_held)
        self._supervisor.launch(spec, granted_ms / 1000)

    def release(self, key: Key) -> None:
        """Start an attempt that has waited at a barrier."""
        self._supervisor.release(*key)
        if key in self._attempts:
            self._attempts[key].is_held = False
            self._pass_on(key)

    def add(self, key: Key) -> None:
        """Look after an attempt that the executor holds from an earlier process."""
        self._attempts[key] = _Extension()
        self._pass_on(key)

    def started(self, key: Key) -> None:
        if key in self._attempts:
            self._attempts[key].started_s = self._clock.monotonic()

    def remove(self, key: Key) -> None:
        self._attempts.pop(key, None)

    def first_value_ms(self, key: Key) -> int:
        """Return the value for the report of the attempt's start."""
        terms = self._source.terms(key)
        return 0 if terms is None else self._wanted_ms(terms, 0)

    def pass_on(self) -> None:
        """Give the executor the values that are new in the state. Call this after each change of the state."""
        for key in self._attempts:
            self._pass_on(key)

    def ask(self, *, at_once: bool = False) -> None:
        """Propose larger values for the attempts that are due for one. Call this often."""
        now_s = self._clock.monotonic()
        if not at_once and now_s - self._asked_s < ASK_EVERY_S:
            return
        self._asked_s = now_s
        started = [key for key in self._attempts if self._source.state_of(key) is AttemptState.STARTED]
        for key, wanted_ms in self._lacking(started).items():
            if key not in self._asking and len(self._asking) < ASKING_MAX:
                self._asking[key] = start_task(self._extend(key, wanted_ms))

    def lacking(self) -> dict[Key, int]:
        """Return the running attempts whose committed value is too small, each with the wanted value."""
        return self._lacking(self._attempts)

    def _lacking(self, keys: Iterable[Key]) -> dict[Key, int]:
        found = {}
        for key in keys:
            terms = self._source.terms(key)
            if terms is None or key not in self._supervisor.running or key in self._supervisor.ready:
                continue
            wanted_ms = self._wanted_ms(terms, self._age_ms(self._attempts[key], terms))
            if wanted_ms > terms.lost_after_ms:
                found[key] = wanted_ms
        return found

    def close(self) -> None:
        for task in self._asking.values():
            task.cancel()

    def _pass_on(self, key: Key) -> None:
        committed_ms, extension = self._source.lost_after_ms(key), self._attempts[key]
        if committed_ms > extension.passed_ms and not extension.is_held:
            extension.passed_ms = committed_ms
            self._supervisor.extend(*key, committed_ms / 1000)

    def _wanted_ms(self, terms: AttemptTerms, age_ms: int) -> int:
        return min(self._most_ms, terms.wanted.wanted_ms(age_ms, restarts=self.restarts))

    def _age_ms(self, extension: _Extension, terms: AttemptTerms) -> int:
        if extension.started_s is not None:
            return round((self._clock.monotonic() - extension.started_s) * 1000)
        # An earlier process of this node may have started the attempt. Then only the time of day tells its age.
        return 0 if terms.started_ms is None else self._clock.wall_ms() - terms.started_ms

    async def _extend(self, key: Key, lost_after_ms: int) -> None:
        try:
            await self._submit(ExtendAttempt(*key, lost_after_ms), ASK_TIMEOUT_S)
        except ProposalError as error:
            log.debug("attempt_not_extended_yet", extra={"run": key[0], "reason": str(error)})
        finally:
            del self._asking[key]
