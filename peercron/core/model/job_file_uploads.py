"""Job files that are too large for one command. They arrive in parts, and are then applied together."""

from __future__ import annotations

from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Definition
from peercron.core.model.resources import Resource
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct


@as_struct
class JobsPart:
    """A part of a job file."""

    #: Number of the part, from 0.
    number: int
    definitions: tuple[Definition, ...]
    #: Pairs of (job key, paused): True pauses the job, and False resumes it.
    paused: tuple[tuple[str, bool], ...] = ()
    #: As in ApplyJobs.
    statuses: tuple[tuple[str, JobStatus], ...] = since(5, default=())
    resources: tuple[Resource, ...] = since(5, default=())
    moves: tuple[tuple[str, str], ...] = since(5, default=())


@as_struct
class StagedFile:
    """The parts of a job file that have arrived, and the time at which the last one arrived."""

    touched_ms: int
    parts: tuple[JobsPart, ...] = ()

    @property
    def size(self) -> int:
        """Return the number of jobs in the parts that have arrived."""
        return sum(len(part.definitions) for part in self.parts)
