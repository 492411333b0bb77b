"""Decides which other owners the files of a change may have had, so that `apply` names the jobs of those too.

The cluster knows files by their owner. Files without one count as those of the owner "". The jobs of another owner
get a link to the files if these take a job from that owner, or are applied together with its files. The link lasts
until that owner applies files of its own.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LINKED_OWNERS_MAX, PRUNED_OWNERS_MAX
from peercron.core.model.jobs import Job
from peercron.core.names import CRONTAB_OWNER, IMPORT_OWNER
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.jobs.former_owners import owned_since, owners_in_turn
from peercron.formats.jobspec.parse import JobsDocument
from peercron.previews.job_files.rename_preview import without_names
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively

#: Pairs of (owner, the `Job.linked_owners` of its jobs).
Links = tuple[tuple[str, tuple[str, ...]], ...]


def owners_of_files(document: JobsDocument) -> set[str]:
    owners = {spec.definition.owner for spec in document.specs}.union(document.more_owners)
    return owners | {document.owner} if document.owner or not owners else owners


def can_be_linked(job: Job) -> bool:
    """Return False for a job of Python code or of a crontab. Its owner is no former name of any files."""
    return not (is_application_job(job) or job.definition.owner.startswith((IMPORT_OWNER, CRONTAB_OWNER)))


async def owners_until_now(
    state: ClusterState, jobs: Sequence[Job], document: JobsDocument, owners: set[str], staying: Collection[str]
) -> set[str]:
    """Return the other owners that the files may have had before this commit.

    `jobs`: those that have an owner or a file. `staying`: the keys of the files' jobs that stay with another owner.
    """
    jobs = await filter_cooperatively(can_be_linked, jobs)
    listed, oldest, stays_since = {spec.key for spec in document.specs}, dict[str, int](), dict[str, int]()
    found, present, earlier = set[str](), set[str](), set[str]()
    async for job in iterate_cooperatively(jobs):
        present.add(owner := job.definition.owner)
        if staying and job.key in listed:
            earlier.update(owners_in_turn(state, job)[:-1])
        if job.key in listed and job.key not in staying:
            found.add(owner)
        elif staying:
            since = owned_since(state, job)
            for table in (oldest, stays_since) if job.key in staying else (oldest,):
                table[owner] = min(since, table.get(owner, since))
    # Some jobs of the files stay with another owner. That owner may be the name that a reverted commit gave to these
    # files, if the staying jobs are among its oldest, or if it has owned one of the files' jobs before.
    found.update(owner for owner, since in stays_since.items() if since == oldest[owner] or owner in earlier)
    # A commit may rename both a job and its owner. With `moved_from`, that has a note of its own.
    new = (spec for spec in document.specs if spec.definition.owner not in present and not spec.moved_from)
    alike = {without_names(spec.definition) async for spec in iterate_cooperatively(new if jobs else ())}
    tasks = {each.task async for each in iterate_cooperatively(alike)}
    candidates = await filter_cooperatively(lambda job: job.definition.task in tasks, jobs if alike else ())
    async for job in iterate_cooperatively(candidates):
        if job.key not in listed and without_names(job.definition) in alike:
            found.add(job.definition.owner)
    return found - owners


async def next_links(jobs: Sequence[Job], document: JobsDocument, owners: set[str], before: set[str]) -> Links:
    """Return the links that change. `before`: the result of `owners_until_now`."""
    in_order = sorted(owners)
    together = in_order[: LINKED_OWNERS_MAX + 1] if document.more_owners else []
    is_whole = bool(together) or len(owners) == 1  # otherwise it is an export, and not the file of any owner
    whole = in_order if is_whole else filter(None, [document.owner])
    links = {owner: [each for each in together if each != owner] for owner in whole}
    async for job in iterate_cooperatively(jobs if before else ()):
        owner, linked = job.definition.owner, job.linked_owners
        if owner not in links and owner not in owners and (owner in before or not before.isdisjoint(linked)):
            links[owner] = list(dict.fromkeys([*in_order[:LINKED_OWNERS_MAX], *linked]))
    return tuple([(owner, tuple(each[:LINKED_OWNERS_MAX])) for owner, each in links.items()][: 2 * PRUNED_OWNERS_MAX])
