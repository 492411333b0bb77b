"""A deleted job that can still return, because its deletion may have been a mistake."""

from __future__ import annotations

from peercron.core.model.jobs import Cursor, Definition, Job
from peercron.core.model.joins import JoinSlot, UpstreamEnd
from peercron.core.model.revisions import Revision
from peercron.core.struct_rows import as_struct


@as_struct
class DeletedJob:
    """The rows that a deletion takes from their tables. The ledger and the ended runs stay in theirs."""

    job: Job
    cursor: Cursor
    deleted_ms: int
    revisions: tuple[Revision, ...]
    ended_flows: tuple[bytes, ...]
    join_slots: tuple[JoinSlot, ...]
    upstream_ends: tuple[UpstreamEnd, ...]
    #: The name and the rules of each calendar of the job, as they were at the deletion.
    calendars: tuple[tuple[str, tuple[str, ...]], ...]
    #: The size that counts against RETURNABLE_JOBS_BYTES.
    weight: int = 0


def return_key(definition: Definition) -> str:
    """Return the key and the owner of a job as one text. No key has a space."""
    return f"{definition.key} {definition.owner}"
