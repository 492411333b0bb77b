"""The recorded data of a cluster that ran jobs of all modes while nodes failed. `modes_checker` checks it.

All times are milliseconds of UTC. They are comparable, because all processes ran on one machine.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from tests.e2e.ledger_checker import RecorderLine

Row = Mapping[str, Any]
WRONG_CLOCK = "wrong clock"


@dataclass(frozen=True, slots=True)
class Phase:
    """A period with one fault, or with none. `name` is the column in the table of results."""

    name: str
    from_ms: int
    to_ms: int
    #: From this time on the cluster must have recovered from the change at `from_ms`.
    settled_ms: int
    #: The node with the fault. Empty: there is no fault.
    node: str = ""
    #: The fault: killed, hung, cut off or wrong clock. Empty: there is none.
    fault: str = ""
    #: Start of the new session of the node that failed in the previous phase. The node gets turns from then on.
    joined_ms: int = 0


@dataclass(frozen=True, slots=True)
class Job:
    """A job with a slot at every whole multiple of `every_ms`.

    `ledger_checker.ExpectedJob` explains the fields from `created_ms` to `paused_ms`.
    """

    name: str
    mode: str
    every_ms: int
    created_ms: int = 0
    from_ms: int = 0
    to_ms: int = 0
    paused_ms: int = 0
    #: Longest time from a slot to the end of its run if nothing fails.
    takes_ms: int = 800
    misfire: str = "latest"
    #: How many shards must succeed: all, majority or any.
    quorum: str = "all"
    #: The order of the nodes, for modes that have one.
    order: tuple[str, ...] = ()
    failback_ms: int = 0
    slice_ms: int = 0
    #: A process that hangs is timed out after `timeout_ms` and killed after another `grace_ms`.
    timeout_ms: int = 2_000
    grace_ms: int = 500


@dataclass(frozen=True, slots=True)
class HungProcess:
    """A job process that received SIGSTOP. `died_ms`: when the process was found dead, None if never."""

    job: str
    run: str
    token: int
    died_ms: float | None


@dataclass(slots=True)
class Attempt:
    """One attempt as its process recorded it."""

    #: The run's id without the shard number.
    run: str
    #: The shard number; -1: the run has no shards.
    shard: int
    number: int
    token: int
    node: str
    start_ms: float
    #: Time of the last recorded event.
    last_ms: float
    #: Whether the process finished its work.
    ended: bool = False
    #: Whether another attempt of the run still ran when this one started. With --exclusive: another attempt of the job.
    overlapped: bool = False

    @property
    def slot_ms(self) -> int:
        return int(self.run.rpartition("/")[2])


@dataclass(frozen=True, slots=True)
class ClusterRecord:
    """Everything that was recorded of one cluster."""

    #: The nodes in the order in which slices are assigned to them.
    nodes: tuple[str, ...]
    lease_ms: int
    phases: Sequence[Phase]
    jobs: Sequence[Job]
    #: Job name -> uid.
    uids: Mapping[str, str]
    #: Job name -> ledger entries.
    ledgers: Mapping[str, Sequence[Row]]
    attempts: Sequence[Attempt]
    #: Run ID -> number of shards.
    shards: Mapping[str, int] = field(default_factory=dict)
    hung: Sequence[HungProcess] = ()
    #: (from, to) of periods in which the machine stalled or had no CPU time for the test.
    stalls: Sequence[tuple[float, float]] = ()

    def stalled(self, from_ms: float, to_ms: float) -> bool:
        return any(begun < to_ms and from_ms < ended for begun, ended in self.stalls)

    def phase_at(self, at_ms: float) -> Phase | None:
        return next((phase for phase in self.phases if phase.from_ms <= at_ms < phase.to_ms), None)

    def active_nodes(self, phase: Phase) -> tuple[str, ...]:
        """Return the nodes that can run jobs. A node with a wrong clock can run all jobs but those in mode slice."""
        return tuple(node for node in self.nodes if node != phase.node or phase.fault == WRONG_CLOCK)

    def has_quorum(self, phase: Phase) -> bool:
        return 2 * len(self.active_nodes(phase)) > len(self.nodes)

    def attempts_of(self, job: Job) -> list[Attempt]:
        """Return the job's attempts in the order of their starts."""
        own = [attempt for attempt in self.attempts if attempt.run.startswith(f"{self.uids[job.name]}/")]
        return sorted(own, key=lambda attempt: attempt.start_ms)


def attempts_from(lines: Iterable[RecorderLine], offset_ms: float) -> list[Attempt]:
    """Build attempts from the lines of attempts.log. `offset_ms` is the wall clock minus CLOCK_MONOTONIC."""
    attempts: list[Attempt] = []
    latest: dict[tuple[str, int, str], Attempt] = {}
    overlapped: set[tuple[str, int, str]] = set()
    for line in lines:
        key, at_ms = (line.run_id, line.token, line.node), line.at_ns / 1e6 + offset_ms
        if line.event == "overlap":
            overlapped.add(key)
        elif line.event == "start":
            run, _, shard = line.run_id.partition("#")
            latest[key] = Attempt(
                run,
                int(shard) if shard else -1,
                line.attempt,
                line.token,
                line.node,
                at_ms,
                at_ms,
                overlapped=key in overlapped,
            )
            attempts.append(latest[key])
        elif key in latest:
            latest[key].last_ms = max(latest[key].last_ms, at_ms)
            latest[key].ended |= line.event == "end"
    return attempts
