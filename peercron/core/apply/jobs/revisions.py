"""Numbers the revisions of a job, and keeps the earlier ones within their limits."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, is_dataclass
from functools import cache
from operator import attrgetter
from typing import Any, Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import REVISIONS_KEPT_BYTES, REVISIONS_KEPT_PER_JOB
from peercron.core.model.jobs import Job
from peercron.core.model.revisions import Revision
from peercron.core.queries.jobs.revisions import current_revision
from peercron.core.row_copies import replace

#: About the memory of a revision without its texts.
ROW_BYTES: Final = 1_024
#: The fields of a definition that can be long. Measuring all fields would delay a file that changes thousands of jobs.
_long_fields: Final = attrgetter(
    "task", "params", "declared_params", "checks", "description", "nodes", "order", "after", "where"
)


def as_first_revision(state: ClusterState, job: Job, *, is_applied: bool) -> Job:
    """Return a new job with its author. The job has no row in `state.revisions` until it changes."""
    if state.level not in rules.REVISIONS:
        return job
    return replace(job, changed_by=state.actor, is_applied=is_applied)


def as_next_revision(state: ClusterState, present: Job, job: Job, *, is_applied: bool, restored: int) -> Job:
    """Keep the revision of `present`, and return the changed `job` with the next number and its author."""
    if state.level not in rules.REVISIONS:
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
    return ROW_BYTES + _text_length(_long_fields(revision.definition))


def _keep(state: ClusterState, job_uid: str, revision: Revision) -> None:
    """Add a revision. Without room, the job's own oldest revisions make room for it, but the added one stays."""
    room = max(REVISIONS_KEPT_BYTES, state.revisions_weight)
    kept = (*state.revisions.get(job_uid, ()), revision)
    state.revisions_weight += weight(revision)
    while len(kept) > 1 and (len(kept) > REVISIONS_KEPT_PER_JOB or state.revisions_weight > room):
        state.revisions_weight -= weight(kept[0])
        kept = kept[1:]
    state.revisions[job_uid] = kept


def _text_length(parts: tuple[Any, ...]) -> int:
    """Return the total length of the texts in these values. Values of enums do not count: all rows share them."""
    length = 0
    for part in filter(None, parts):
        kind: type = type(part)
        if kind is str or kind is bytes:
            length += len(part)
        elif kind is tuple:
            length += _text_length(part)
        elif (read_fields := _reader_of_fields(kind)) is not None:
            length += _text_length(read_fields(part))
    return length


@cache
def _reader_of_fields(kind: type) -> Callable[[Any], tuple[Any, ...]] | None:
    """Return a function that gives the values of a row's fields, or None if this is not the class of a row."""
    if not is_dataclass(kind):
        return None
    names = [field.name for field in fields(kind)]
    return attrgetter(*names) if len(names) > 1 else lambda row: tuple([getattr(row, name) for name in names])
