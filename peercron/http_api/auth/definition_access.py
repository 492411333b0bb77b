"""Refuses the definitions that a confined caller may not give to a job. `access.rights` has the rules."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TypeVar

from aiohttp import web

from peercron.access.rights import Need, Rights, is_hidden_dependent, needs_of_definition
from peercron.core.apply.jobs.jobs import find
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.application_jobs import DeclareJob
from peercron.core.commands.jobs import ApplyJobs, MoveJob, PutJob, RollBackJob
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.tokens import Scope
from peercron.core.preconditions import ANY_REVISION
from peercron.core.queries.jobs.revisions import find_revision, restored_definition
from peercron.core.row_copies import replace
from peercron.errors import Refused
from peercron.http_api.auth.rights import lacks, rights_of
from peercron.http_api.interfaces import node_of
from peercron.system.cooperative_iteration import iterate_cooperatively

#: The commands that give one job a definition.
JobEdit = PutJob | DeclareJob | MoveJob | RollBackJob
_Command = TypeVar("_Command", MoveJob, RollBackJob)


def authorize_edit(request: web.Request, state: ClusterState, command: JobEdit) -> JobEdit:
    """Return the command that the sender may propose. Raises Refused."""
    rights = rights_of(request)
    if isinstance(command, PutJob | DeclareJob):
        authorize_definition(request, state, rights, command.definition)
        return command
    if (job := find(state, command.key)) is None:
        return command
    if isinstance(command, MoveJob):
        moved = replace(command.definition or job.definition, namespace=command.namespace, name=command.name)
        _refuse_unmet(request, rights, moved.key, needs_of_definition(state, moved, is_move=True))
        return _for_revision(command, job)
    if revision := find_revision(state, job, command.number or job.revision_number - 1):
        authorize_definition(request, state, rights, restored_definition(job, revision))
    return _for_revision(command, job)


def _for_revision(command: _Command, job: Job) -> _Command:
    """Return a command that fails if the job changes first, because it would then store an unchecked definition."""
    return replace(command, if_revision=job.revision) if command.if_revision in (None, ANY_REVISION) else command


async def authorize_file(request: web.Request, state: ClusterState, rights: Rights, command: ApplyJobs) -> ApplyJobs:
    """Return the command of a job file, which prunes only where these rights allow it. Raises Refused."""
    if (namespaces := rights.namespaces(Scope.JOBS)) is None:
        return command
    async for definition in iterate_cooperatively(command.definitions):
        authorize_definition(request, state, rights, definition)
    async for old, new in iterate_cooperatively(command.moves):
        _refuse_unmet(request, rights, new, [Need(f"moved_from {old}", Scope.JOBS, old.partition("/")[0])])
    return replace(command, prune_namespaces=tuple(sorted(namespaces)))


def authorize_definition(request: web.Request, state: ClusterState, rights: Rights, definition: Definition) -> None:
    """Raise Refused unless a caller with these rights may store the definition."""
    if not rights.has(Scope.JOBS):
        _refuse_unmet(request, rights, definition.key, needs_of_definition(state, definition))


def _refuse_unmet(request: web.Request, rights: Rights, key: str, needs: Iterable[Need]) -> None:
    for need in needs:
        if not rights.has(need.scope, need.namespace):
            what = f"job {key}: {need.what}" if need.what else f"job {key}"
            raise lacks(request, need.scope, need.namespace, what=what, instead=need.instead)


def without_foreign_jobs(request: web.Request, refused: Refused) -> Refused:
    """Return a refusal of `apply` without the names of the foreign jobs that stand in the sender's way."""
    state, rights = node_of(request).state, rights_of(request)
    if not rights.confined or refused.code not in ("conflict", "invalid"):
        return refused

    def shown(found: re.Match[str]) -> str:
        job = find(state, found[0])
        return "(of another namespace)" if job and is_hidden_dependent(rights, job.definition) else found[0]

    detail = re.sub(r"[^\s,;:]+", shown, refused.detail)
    advice = "an administrator sees its name"
    return refused if detail == refused.detail else Refused(refused.code, f"{detail}; {advice}", refused.index)
