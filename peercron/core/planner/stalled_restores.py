"""Stalled restores: the leader abandons a restore that has received nothing for a long time."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Verdict
from peercron.core.commands.snapshot_restore import AbandonRestore
from peercron.core.limits import RESTORE_IDLE_MS_MAX


class RestorePlanner:
    """Plans the end of a stalled restore. A part of `planner.Planner`."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        #: The command that `plan` returned last, so that `plan` does not return it again. `settle` sets this to None if
        #: the command must be proposed again.
        self._planned: AbandonRestore | None = None
        #: End of the pause after a refusal. Nothing is proposed before this instant.
        self._rest_until_ms = 0

    def plan(self, now_ms: int) -> list[AbandonRestore]:
        """Return the commands to propose now."""
        due_ms, stage = self.next_ms(), self._state.stage
        if stage is None or due_ms is None or due_ms > now_ms:
            return []
        self._planned = AbandonRestore(stage.restore_id, stage.touched_ms)
        return [self._planned]

    def settle(self, command: AbandonRestore, verdict: Verdict | None, rest_ms: int) -> None:
        """Process the result of a command from `plan`.

        `verdict` is None if the result is unknown, or if the command was not proposed. `rest_ms` is how long to wait
        before another try.
        """
        if command == self._planned and (verdict is None or rest_ms):
            self._planned, self._rest_until_ms = None, self._state.now_ms + rest_ms

    def next_ms(self) -> int | None:
        """Return when the restore will be abandoned if no more of its data arrives.

        Return None if there is no restore, or if the command that abandons it was already proposed.
        """
        stage = self._state.stage
        if stage is None or self._planned == AbandonRestore(stage.restore_id, stage.touched_ms):
            return None
        return max(stage.touched_ms + RESTORE_IDLE_MS_MAX, self._rest_until_ms)
