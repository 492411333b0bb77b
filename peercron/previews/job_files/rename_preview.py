"""Finds the new jobs of a file that are probably present jobs under another name."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.task_kinds import Task
from peercron.core.model.triggers import Trigger
from peercron.core.names import CRONTAB_OWNER, short_name
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.owners import is_from_file
from peercron.core.queries.jobs.revisions import revisions_of


class Rename(NamedTuple):
    """A remark on a job that a file would create."""

    key: str
    text: str
    #: True: the file is from before a `job move`. It would double the job or lose its history, so it is refused.
    is_outdated: bool = False


def reverted_name(state: ClusterState, job: Job, new: Mapping[str, Definition]) -> str:
    """Return the key in `new` under which this job was stored before a job file renamed it, or "".

    The new definition must have the job's owner, and the task that the job had under that key.
    """
    revisions = revisions_of(state, job)
    for later, earlier in pairwise(reversed(revisions)):
        then = earlier.definition
        if later.definition.key != then.key and not later.is_applied:
            # This rename was not made by a job file, so reverting a file does not undo it.
            break
        if (now := new.get(then.key)) is not None and (now.owner, now.task) == (job.definition.owner, then.task):
            return then.key
    return ""


def probable_renames(
    state: ClusterState, new: Mapping[str, Definition], kept: Collection[str], pruned: Collection[str]
) -> Iterator[Rename | None]:
    """Yield a remark for each probable rename, and None after each step. The state may change between two steps.

    `new`: the jobs that the file creates. `kept`: the keys of the jobs that it has or moves.
    `pruned`: the owners whose other jobs it deletes.
    """
    owners = {definition.owner for definition in new.values()}.union(pruned)
    formerly, alike = dict[str, Job](), dict[Definition, list[Job]]()
    imported = dict[tuple[Task, Trigger], Job]()
    for job in list(state.jobs.values()) if new else ():
        yield None
        if job.key not in kept:
            formerly |= {each.definition.key: job for each in state.revisions.get(job.uid, ())}
            if job.definition.owner in owners and (job.definition.owner or is_from_file(state, job)):
                alike.setdefault(without_names(job.definition), []).append(job)
            elif job.definition.owner.startswith(CRONTAB_OWNER):
                imported[job.definition.task, job.definition.trigger] = job
    for key, definition in new.items():
        is_new = bool(alike) and returning_job(sight_of(state).state, definition) is None
        equal = alike.get(without_names(definition), ()) if is_new else ()
        if (found := formerly.get(key, equal[0] if len(equal) == 1 else None)) is None:
            twin = imported.get((definition.task, definition.trigger))
            yield None if twin is None or definition.owner.startswith(CRONTAB_OWNER) else _of_imported(key, twin)
            continue
        name, old = short_name(found.key), found.definition
        line = f'moved_from = "{found.key.removeprefix(definition.namespace + "/")}"'
        fate = "is deleted with its history" if old.owner in pruned else "stays, and both run"
        late = _late_move(key, is_pruned=old.owner in pruned)
        if key not in formerly:
            yield Rename(key, f"equals job {name}, which {fate}; to rename that job instead, add {line}; {late}")
        elif (old.owner, old.task) == (definition.owner, definition.task):
            cure = f"write that name here, or add {line} to move it back; for two jobs, list both"
            yield Rename(key, f"this job was moved to {name}; {cure}", is_outdated=True)
        else:
            cure = f"to move it back instead, add {line}; {late}"
            yield Rename(key, f"job {name} had this name before, and {fate}; {cure}")


def _of_imported(key: str, twin: Job) -> Rename:
    """Remark on a copy of an imported job. The name that `crontab import` prints may differ from that of the job."""
    cure = "for one job, give it that name here, and delete this one if you have applied it"
    return Rename(key, f"equals job {short_name(twin.key)} of {twin.definition.owner}, and both run; {cure}")


def _late_move(key: str, *, is_pruned: bool) -> str:
    """Say what must come before a `moved_from`, if the file without it was applied."""
    deletion = "with --prune" if is_pruned else f"and enter `peercron job rm {shlex.quote(short_name(key))}`"
    return f"if you have applied the new name already, first revert this change, {deletion}"


def without_names(definition: Definition) -> Definition:
    """Return a definition without what changes in a rename. The jobs in `after` may be renamed at the same time."""
    after, for_each = ("",) * len(definition.after), definition.for_each and replace(definition.for_each, step="")
    return replace(definition, name="", namespace="", owner="", description="", after=after, for_each=for_each)
