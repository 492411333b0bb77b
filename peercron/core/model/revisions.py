"""Revisions: the definitions that a job has had, with the author and the time of each change.

`Job.revision` is the index of a command. It is unique in the cluster, so conditional writes compare it. People count
the revisions of one job from 1 instead.
"""

from __future__ import annotations

from peercron.core.model.jobs import Definition
from peercron.core.struct_rows import as_struct


@as_struct
class Revision:
    """One definition of a job."""

    number: int
    #: The `Job.revision` that the job had with this definition.
    index: int
    definition: Definition
    #: When the definition was set. 0: with the creation of the job, or below `rules.REVISIONS`.
    changed_ms: int
    #: The client that has set it, as in `Proposal.by`. Empty: unknown.
    changed_by: str
    #: True: it came with a file of jobs.
    is_applied: bool
    #: Number of the revision that it has restored. 0: none.
    restored: int
