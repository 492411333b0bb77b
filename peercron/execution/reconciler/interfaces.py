"""The reconciler's view of the cluster. A member answers from its state, and a worker from its voter's messages."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from peercron.core.command_result import Verdict
from peercron.core.commands import Command
from peercron.core.model.runs import AttemptState
from peercron.core.reconciler.assignments import Assignments, AttemptTerms
from peercron.core.reconciler.attempt_specs import AttemptSpec

Key = tuple[str, int]  # (run id, token)
#: Submits a command with a timeout in seconds. The call and its future may raise ProposalError.
Submit = Callable[[Command, float], "asyncio.Future[Verdict]"]


class AssignmentSource(Protocol):
    """The newest committed facts about one node's attempts."""

    @property
    def index(self) -> int:
        """The state index of the facts."""

    @property
    def now_ms(self) -> int:
        """The time for reports about attempts that have no process."""

    @property
    def level(self) -> int:
        """The feature level that reports may use."""

    def assignments(self, session: int) -> Assignments: ...

    def is_open(self, session: int) -> bool: ...

    def has_room(self) -> bool:
        """Return whether the node can get another attempt."""

    def can_give_back(self, run_id: str) -> bool:
        """Return whether the stopping node may give up its unstarted attempt, without getting the run again."""

    def spec(self, key: Key, *, held: bool) -> AttemptSpec | None:
        """Return the spec of an assigned attempt, or None if it has not arrived yet."""

    def state_of(self, key: Key) -> AttemptState | None:
        """Return the state of a live attempt, or None for any other."""

    def lost_after_ms(self, key: Key) -> int:
        """Return the committed `lost_after` of a live attempt, or 0 for any other."""

    def terms(self, key: Key) -> AttemptTerms | None:
        """Return the terms of a live attempt whose session is open, or None for any other."""

    def has_ended(self, key: Key) -> bool:
        """Return whether the log has certainly ended the attempt."""
