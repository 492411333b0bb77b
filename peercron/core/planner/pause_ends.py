"""Timed pauses: the leader resumes a job when its pause is over."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ResumeJob
from peercron.core.limits import RESUMED_PER_PLAN_MAX
from peercron.core.timer_queue import TimerQueue


class PausePlanner:
    """Plans the end of pauses. A part of `planner.Planner`.

    >>> PausePlanner(ClusterState()).plan(now_ms=1_000, room=9)
    []
    """

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        #: Paused jobs, each due when its pause ends.
        self._ends = TimerQueue()
        #: Keys of jobs with a proposed command whose result is not known yet.
        self._pending: set[str] = set()

    def examine(self, uid: str) -> None:
        """Schedule the end of the job's pause, if it has one."""
        job = self._state.jobs.get(uid)
        if job is None or not job.pause_end_ms:
            self._ends.drop(uid)
        elif job.key not in self._pending:
            self._ends.put(uid, job.pause_end_ms)

    def plan(self, now_ms: int, room: int) -> list[ResumeJob]:
        """Return the commands to propose now, at most `room`.

        A command is not returned again until its result has been passed to `settle`.
        """
        plans: list[ResumeJob] = []
        while len(plans) < min(room, RESUMED_PER_PLAN_MAX) and (uid := self._ends.pop(now_ms)) is not None:
            job = self._state.jobs[uid]
            plans.append(ResumeJob(job.key, job.pause_end_ms))
            self._pending.add(job.key)
        return plans

    def settle(self, command: ResumeJob, rest_ms: int) -> None:
        """Process the result of a command from `plan`.

        If the job's pause must still be ended, the command is proposed again after `rest_ms` at the earliest.
        """
        self._pending.discard(command.key)
        uid = self._state.job_uids.get(command.key, "")
        job = self._state.jobs.get(uid)
        if job is not None and job.pause_end_ms:
            self._ends.put(uid, max(job.pause_end_ms, self._state.now_ms + rest_ms))

    def next_ms(self) -> int | None:
        """Return when `plan` will have something to propose, or None if the state must change first."""
        return self._ends.next_ms()

    def __len__(self) -> int:
        """Return the number of proposed commands whose result is not known yet."""
        return len(self._pending)
