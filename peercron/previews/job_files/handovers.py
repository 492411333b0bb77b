"""Keeps a job with the owner that has copied it, although the files of its former owner still have it.

Otherwise each `apply` would take the job back, and the former owner would delete it with `--prune`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.former_owners import former_owners, has_come_back, owned_since
from peercron.core.queries.jobs.owners import changes_more_than_owner
from peercron.formats.jobspec.parse import JobSpec
from peercron.system.cooperative_iteration import iterate_cooperatively, list_cooperatively


class Handovers(NamedTuple):
    """The jobs of a file that have gone from its owner to another one. Both tables have that other owner, by key."""

    staying: dict[str, str]
    #: The jobs that go back to the file's owner, because the file reverts a rename of that owner. The sign of a rename:
    #: the other owner took all its jobs at once, and the file has exactly these jobs.
    reverted: dict[str, str]


async def earlier_handovers(
    state: ClusterState, jobs: Sequence[Job], specs: Sequence[JobSpec], owners: Collection[str], now_ms: int
) -> Handovers:
    """Return the jobs that the file would take back. `jobs`: all that its sender may define. `owners`: the file's."""
    claims = dict[tuple[str, str], list[Job]]()
    async for spec in iterate_cooperatively(specs):
        job, owner = state.jobs.get(state.job_uids.get(spec.key, "")), spec.definition.owner
        if job is None or (holder := job.definition.owner) == "" or holder in owners:
            continue
        is_equal = not changes_more_than_owner(job, spec.definition, spec.paused, spec.status, now_ms)
        if is_equal and owner in former_owners(state, job):  # `apply` refuses a file that changes more
            claims.setdefault((owner, holder), []).append(job)
    given, present, listed = Handovers({}, {}), dict[str, list[Job]](), dict[str, set[str]]()
    async for job in iterate_cooperatively(jobs if claims else ()):
        present.setdefault(job.definition.owner, []).append(job)
    async for spec in iterate_cooperatively(specs if claims else ()):
        if not _returns(state, spec.definition, now_ms):
            listed.setdefault(spec.definition.owner, set()).add(spec.key)
    for (owner, holder), claimed in claims.items():
        is_revert = await _is_revert(state, claimed, present.get(holder, ()), listed[owner])
        (given.reverted if is_revert else given.staying).update({job.key: holder for job in claimed})
    return given


async def _is_revert(state: ClusterState, claimed: Sequence[Job], theirs: Sequence[Job], listed: set[str]) -> bool:
    """Return whether a file reverts a rename of its owner: the other owner took all of the file's jobs at once.

    The file may lack a job of the other owner only if that owner has had the job before, as after an earlier revert.
    """
    lacking = [job for job in theirs if job.key not in listed]
    if len(theirs) - len(lacking) < len(listed):
        return False
    if not all(await list_cooperatively(has_come_back(state, job) for job in lacking)):
        return False
    return len(set(await list_cooperatively(owned_since(state, job) for job in (*claimed, *lacking)))) == 1


def _returns(state: ClusterState, definition: Definition, now_ms: int) -> bool:
    return returning_job(sight_of(state).state, definition, now_ms) is not None


def note_on_staying(owner: str) -> str:
    return (
        f"it stays with the owner {owner}, whose files have taken it from these; "
        "remove it here, or take it back with --take-over, as after a rename of the owner"
    )


def note_on_revert(owner: str) -> str:
    return (
        f"it comes back from the owner {owner}, as in the revert of a rename; "
        f"if {owner} is another repository, apply that again, and then remove the job here"
    )
