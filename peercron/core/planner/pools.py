"""Wakes the runs for which their pool has room, and keeps one timer for each pool whose runs wait for its rate.

Only a command advances the time of the state. So when a timer is due, the leader places the first run that waits for
the rate. Once that command is applied, the other runs are woken as after any change of the pool.
"""

from __future__ import annotations

from itertools import islice

from peercron.core.cluster_state import ClusterState
from peercron.core.queries.pools.capacity import pool_room, pool_use
from peercron.core.queries.pools.queues import pool_queue, rate_room_ms
from peercron.core.timer_queue import TimerQueue


class PoolPlanner:
    """A part of `planner.Planner`."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        state.changed_pools = dict.fromkeys(state.pool_rates)
        #: Pools by the time at which their rate has more room. It is compared with the time of the state.
        self._openings = TimerQueue()
        #: The pools of `_openings` in whose queue a run waits for the rate. These timers use the leader's clock.
        self._due = TimerQueue()
        #: Id of a run that a timer has placed -> its pool.
        self._placed: dict[str, str] = {}

    def close(self) -> None:
        self._state.changed_pools = None

    def observe(self) -> list[str]:
        """Mark the runs that have room in a changed pool, and return these pools."""
        state = self._state
        changed, state.changed_pools = state.changed_pools or {}, {}
        while (opened := self._openings.pop(state.now_ms)) is not None:
            changed[opened] = None
        for name in changed:
            room = pool_room(state, name)
            for run_id in islice(pool_queue(state, name), room):
                state.touch_run(state.runs[run_id])
            self._schedule(name, room)
        return list(changed)

    def due_run(self, now_ms: int) -> str | None:
        """Return a run for which the rate of its pool has room by now, or None. Call `observe` before."""
        name = self._due.pop(now_ms)
        if name is None:
            return None
        run_id = next(islice(pool_queue(self._state, name), pool_room(self._state, name), None))
        self._placed[run_id] = name
        return run_id

    def settle(self, run_id: str, again_ms: int) -> None:
        """After the result of a PlaceRun, set the timer again, in case the command was lost or came too early."""
        if (name := self._placed.pop(run_id, None)) is not None:
            self._schedule(name, pool_room(self._state, name), again_ms)

    def next_ms(self) -> int | None:
        """Return when `due_run` will have a run, or None if the state must change first."""
        return self._due.next_ms()

    def _schedule(self, name: str, room: int, not_before_ms: int = 0) -> None:
        state = self._state
        self._due.drop(name)
        if name not in state.pool_rates or pool_use(state, name) + room >= state.pools[name]:
            return
        if (at_ms := rate_room_ms(state, name, room)) is None:
            return
        if not not_before_ms:  # after a result, `observe` may not have seen the last opening yet
            self._openings.put(name, at_ms)
        if len(state.pool_lines.get(name, ())) > room:
            self._due.put(name, max(at_ms, not_before_ms))
