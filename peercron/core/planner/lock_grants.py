"""Plans the GrantLock commands with which the leader gives locks to waiters."""

from __future__ import annotations

from collections import deque

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, Verdict
from peercron.core.commands.locks import GrantLock
from peercron.core.limits import GRANTS_PER_LOCK_MAX, GRANTS_PER_PLAN_MAX, JOBS_SEEN_PER_PLAN_MAX
from peercron.core.planner.constants import REST_MS, SESSION_REST_MS
from peercron.core.queries.locks import grant_due_ms, grantable
from peercron.core.timer_queue import TimerQueue


class LockPlanner:
    """Plans the grants of all locks. A part of `planner.Planner`."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        state.changed_locks = {}
        self._due = TimerQueue()
        #: Locks that existed before this planner and were not examined yet.
        self._unseen = deque(state.locks)
        #: Lock -> number of proposed grants whose result is not known yet.
        self._pending: dict[str, int] = {}

    def close(self) -> None:
        self._state.changed_locks = None

    def observe(self) -> None:
        """Examine the changed locks, and the next batch of the locks that existed when this planner was created."""
        changed, self._state.changed_locks = self._state.changed_locks, {}
        for key in changed or ():
            self._schedule(key)
        for _ in range(min(JOBS_SEEN_PER_PLAN_MAX, len(self._unseen))):
            self._schedule(self._unseen.popleft())

    def plan(self, now_ms: int, room: int) -> list[GrantLock]:
        """Return the grants to propose now, at most `room`."""
        grants: list[GrantLock] = []
        room = min(room, GRANTS_PER_PLAN_MAX)
        while len(grants) < room and (key := self._due.pop(now_ms)) is not None:
            if grant_due_ms(self._state, key) is None:
                continue
            namespace, _, name = key.partition("/")
            # Propose one command even if no waiter can get the lock. The command also removes the grants of lost
            # holders whose lock delay is over.
            count = max(1, grantable(self._state, key, min(GRANTS_PER_LOCK_MAX, room - len(grants))))
            self._pending[key] = count
            grants += [GrantLock(namespace, name)] * count
        return grants

    def settle(self, command: GrantLock, verdict: Verdict | None, now_ms: int) -> None:
        """Process the result of a command from `plan`.

        `verdict` is None if the result is unknown, or if the command was not proposed.
        """
        key = f"{command.namespace}/{command.name}"
        left = self._pending.get(key, 1) - 1
        if left:
            self._pending[key] = left
            return
        self._pending.pop(key, None)
        self._schedule(key)
        if isinstance(verdict, Refused) and verdict.code is not Refusal.NOT_READY:
            self._due.put(key, now_ms + (SESSION_REST_MS if verdict.code is Refusal.STALE_SESSION else REST_MS))

    def next_ms(self) -> int | None:
        """Return when `plan` will have something to propose, or None if the state must change first."""
        return self._state.now_ms if self._unseen or self._state.changed_locks else self._due.next_ms()

    def __len__(self) -> int:
        """Return the number of proposed grants whose result is not known yet."""
        return sum(self._pending.values())

    def _schedule(self, key: str) -> None:
        if key in self._pending:
            return
        at_ms = grant_due_ms(self._state, key)
        if at_ms is None:
            self._due.drop(key)
        else:
            self._due.put(key, at_ms)
