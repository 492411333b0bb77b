"""Lets the scheduler of a script that has imported the application leave the slots to the server."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

from peercron.clock import Clock
from peercron.contrib.apscheduler.cluster import Cluster
from peercron.contrib.apscheduler.slots import to_ms

#: If no server has claimed a slot after this time, or after half of `misfire_grace_time`, none has the job.
SERVER_S: Final = 15.0


class Standby:
    """Decides which slots a script claims: all while no server runs, and else those of the jobs that no server has."""

    def __init__(self, cluster: Cluster, clock: Clock) -> None:
        self._cluster, self._clock = cluster, clock
        #: Names of the jobs that the servers lack, as far as this process knows.
        self._own: set[str] = set()
        #: Name -> the instant that is left to the servers, and the monotonic time since when.
        self._left: dict[str, tuple[int, float]] = {}
        cluster.listeners.append(self._forget_ended)

    def must_wait(self, name: str, job: Any) -> bool:
        """Return whether the due slot of this job is still left to the servers."""
        if self._is_own(name):
            return False
        due_ms, now_s = to_ms(job.next_run_time), self._clock.monotonic()
        left_ms, since_s = self._left.get(name, (0, 0.0))
        if left_ms != due_ms:
            self._left[name] = _, since_s = due_ms, now_s
        return now_s - since_s < min(SERVER_S, (job.misfire_grace_time or float("inf")) / 2)

    def takes_job(self, name: str, *, is_stored: bool) -> bool:
        """Note that this process declares the job. Returns whether the cluster can count on it to run the job."""
        row = self._cluster.jobs.get(name)
        if self._cluster.servers and not is_stored and (row is None or row["ended"]):
            self._own.add(name)
        return self._is_own(name)

    def note_outcome(self, name: str, outcome: str) -> None:
        """Note the outcome of a claim."""
        if outcome in ("taken", "superseded"):
            self._own.discard(name)
            self._left.pop(name, None)
        elif self._cluster.servers and outcome != "wait":
            self._own.add(name)

    def _is_own(self, name: str) -> bool:
        return not self._cluster.servers or name in self._own

    def _forget_ended(self, names: Collection[str]) -> None:
        for name in names:
            if (row := self._cluster.jobs.get(name)) is None or row["ended"]:
                self._own.discard(name)
                self._left.pop(name, None)
