"""Numbers the revisions of a job, and keeps the earlier ones within their limits."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, is_dataclass
from functools import cache
from operator import attrgetter
from typing import Any, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import REVISIONS_KEPT_BYTES, REVISIONS_KEPT_PER_JOB
from peercron.core.model.jobs import Job
from peercron.core.model.revisions import REVISIONS_LEVEL, Revision
from peercron.core.queries.revisions import current_revision
from peercron.core.struct_rows import replace

#: About the memory of a revision without its texts.
ROW_BYTES: Final = 1_024


def as_first_revision(state: ClusterState, job: Job, *, is_applied: bool) -> Job:
    """Return a new job with its author. The job has no row in `state.revisions` until it changes."""
    if state.level < REVISIONS_LEVEL:
        return job
    return replace(job, changed_by=state.actor, is_applied=is_applied)


def as_next_revision(state: ClusterState, present: Job, job: Job, *, is_applied: bool, restored: int) -> Job:
    """Keep the revision of `present`, and return the changed `job` with the next number and its author."""
    if state.level < REVISIONS_LEVEL:
        return job
    _keep(state, present.uid, current_revision(present))
    return replace(
        job,
        revision_number=present.revision_number + 1,
        changed_ms=state.now_ms,
        changed_by=state.actor,
        is_applied=is_applied,
        restored=restored,
    )


def forget_revisions(state: ClusterState, job_uid: str) -> None:
    state.revisions_weight -= sum(map(weight, state.revisions.pop(job_uid, ())))


def weight(revision: Revision) -> int:
    """Return what a revision counts against REVISIONS_KEPT_BYTES. A new field with an empty default adds nothing."""
    return ROW_BYTES + _text_length(revision.definition)


def _keep(state: ClusterState, job_uid: str, revision: Revision) -> None:
    """Add a revision. Without room, the job's own oldest revisions make room for it, but the added one stays."""
    room = max(REVISIONS_KEPT_BYTES, state.revisions_weight)
    kept = (*state.revisions.get(job_uid, ()), revision)
    state.revisions_weight += weight(revision)
    while len(kept) > 1 and (len(kept) > REVISIONS_KEPT_PER_JOB or state.revisions_weight > room):
        state.revisions_weight -= weight(kept[0])
        kept = kept[1:]
    state.revisions[job_uid] = kept


def _text_length(value: Any) -> int:
    """Return the total length of the texts in a value. Values of enums do not count, because all rows share them."""
    kind: type = type(value)
    if kind is str or kind is bytes:
        return len(value)
    parts = value if kind is tuple else _reader_of_fields(kind)(value)
    return sum([_text_length(part) for part in parts if part])


@cache
def _reader_of_fields(kind: type) -> Callable[[Any], tuple[Any, ...]]:
    names = [field.name for field in fields(kind)] if is_dataclass(kind) else []
    return attrgetter(*names) if len(names) > 1 else lambda row: tuple([getattr(row, name) for name in names])
