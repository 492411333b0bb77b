"""Application jobs: a scheduler inside an application times and runs them, and the cluster grants each slot once.

Such a job has an `ApplicationTask`. Its `Cursor` has the last claimed slot, and the instant that is due next. A lock
per instant would not do, because each process has its own phase of an interval, and its own jitter.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from peercron.first_use import dataclass

#: The owner of the jobs that schedulers declare.
OWNER: Final = "application"
#: `Job.paused_by` of a pause that a scheduler has asked for.
PAUSED_BY: Final = "the application"
#: The end of the label of a scheduler that leaves its slots to the schedulers of servers.
SCRIPT: Final = " (script)"
#: `Cursor.next_ms` of a job that was removed in its application, or has no further slot.
ENDED: Final = -1


class Timing(StrEnum):
    """How the next instant in a declaration relates to the cursor of a job that exists already."""

    #: The cursor stays, unless the job has ended or its schedule has changed. So a restart does not shift an interval.
    KEEP = "keep"
    #: The program has named the instant at its start. Of processes that start together, the first one counts.
    START = "start"
    #: The cursor moves to the instant.
    MOVE = "move"


class ClaimOutcome(StrEnum):
    GRANTED = "granted"  # The slot has a run, which the claiming process must carry out.
    TAKEN = "taken"  # The cursor has passed the slot, or has not reached it. The process must adopt the cursor.
    SUPERSEDED = "superseded"  # The cluster has another version of the job.
    WAIT = "wait"  # The slot is claimed again later: after a backlog or a pause, or because the clock is ahead.
    PAUSED = "paused"  # The slot was skipped.
    MAX_INSTANCES = "max_instances"  # The slot was skipped.
    MISSED = "missed"  # The slot was too old to run.


@dataclass(frozen=True, slots=True)
class Declaration:
    """The last contact between a job and a scheduler that has it."""

    #: Number of the job's last change; see `ClusterState.application_changes`.
    change: int
    #: The session of the scheduler that has last declared the job or won a claim. 0: none has.
    scheduler: int
    seen_ms: int
