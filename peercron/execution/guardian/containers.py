"""Removes the containers of attempts whose shepherd was killed or hangs. Such an attempt ends only after that."""

from __future__ import annotations

from peercron.execution import reasons
from peercron.execution.containers.removal import Remover, keep_trying, record_path
from peercron.execution.containers.watch import not_removed
from peercron.execution.guardian.attempt import Attempt, result_without_report
from peercron.execution.guardian.protocol import Ended


class Removals:
    """The children of the guardian that remove containers. `records` is the folder of the attempt records."""

    def __init__(self, records: str) -> None:
        self._records = records
        self._waiting: dict[int, tuple[Remover, Attempt, str]] = {}
        #: All children that have not been reaped, also those that go on after their attempt has ended.
        self.pids: set[int] = set()

    @property
    def attempts(self) -> list[Attempt]:
        """The attempts that wait for the removal of their container."""
        return [attempt for _, attempt, _ in self._waiting.values()]

    def start(self, attempt: Attempt, reason: str) -> Ended | None:
        """Return the result of an attempt whose processes are dead, or None if `on_exit` will return it."""
        if "container" not in attempt.launch:
            return result_without_report(attempt, reason)
        try:
            remover = Remover(record_path(self._records, attempt.key))
        except OSError as error:
            return _result(attempt, reason, not_removed(attempt.launch, f"cannot fork: {error.strerror}"))
        self._waiting[remover.pid] = remover, attempt, reason
        self.pids.add(remover.pid)
        return None

    def on_exit(self, pid: int) -> tuple[Ended, Attempt] | None:
        """Call this for each child that the guardian has reaped. Returns the attempt that has ended with it, if any."""
        self.pids.discard(pid)
        if pid not in self._waiting:
            return None
        remover, attempt, reason = self._waiting.pop(pid)
        answer = remover.take_answer()
        stays = not_removed(attempt.launch, "its removal was killed") if answer is None else answer
        if stays and (later := keep_trying(record_path(self._records, attempt.key))):
            self.pids.add(later)
        return _result(attempt, reason, stays), attempt


def _result(attempt: Attempt, reason: str, stays: str) -> Ended:
    result = result_without_report(attempt, reason)
    result["reason"] = reasons.with_warning(result["reason"], stays)
    return result
