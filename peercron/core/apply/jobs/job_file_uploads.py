"""Uploads of job files in parts. Each part is validated on arrival, so that applying the whole file is fast.

A large file in one command would block every node for longer than the election timeout.
"""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.apply.jobs.job_files import refusal_of_count, refusal_of_resource
from peercron.core.apply.jobs.jobs import apply_file
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, StageJobs
from peercron.core.limits import JOBS_PER_FILE_MAX, NAME_LENGTH_MAX, STAGED_FILE_IDLE_MS, STAGED_FILES_MAX
from peercron.core.model.job_file_uploads import StagedFile
from peercron.core.row_copies import replace
from peercron.core.validation.jobs import flaw


@applies(StageJobs)
def stage_jobs(state: ClusterState, command: StageJobs) -> Verdict:
    """Check and keep one part of a job file. Returns the number of jobs in all parts that have arrived."""
    if not 0 < len(command.file_id) <= NAME_LENGTH_MAX or command.part.number < 0:
        return refuse(state.index, Refusal.INVALID, "staged_file_id", NAME_LENGTH_MAX)
    for definition in command.part.definitions:
        if problem := flaw(definition, state.level):
            return refuse(state.index, Refusal.INVALID, "invalid_job", definition.key, problem)
    for resource in command.part.resources:
        if refused := refusal_of_resource(state, resource):
            return refused
    others = {
        file_id: file
        for file_id, file in state.staged_files.items()
        if file_id != command.file_id and state.now_ms - file.touched_ms < STAGED_FILE_IDLE_MS
    }
    file = state.staged_files.get(command.file_id, StagedFile(state.now_ms))
    parts = [part for part in file.parts if part.number != command.part.number]
    file = replace(file, touched_ms=state.now_ms, parts=(*parts, command.part))
    if file.size > JOBS_PER_FILE_MAX:
        return refuse(state.index, Refusal.LIMIT, "apply_max", JOBS_PER_FILE_MAX)
    if refused := refusal_of_count(state, [resource for part in file.parts for resource in part.resources]):
        return refused
    if len(others) >= STAGED_FILES_MAX:
        return refuse(state.index, Refusal.LIMIT, "staged_files_max", STAGED_FILES_MAX)
    state.staged_files = others | {command.file_id: file}
    return Done(state.index, file.size)


@applies(AdoptJobs)
def adopt_jobs(state: ClusterState, command: AdoptJobs) -> Verdict:
    """Apply all parts of a file, or none. Returns how many jobs were created, changed or deleted."""
    file = state.staged_files.get(command.file_id)
    parts = {part.number: part for part in file.parts} if file is not None else {}
    if not parts or set(parts) != set(range(command.parts)):
        return refuse(state.index, Refusal.CONFLICT, "parts_missing", len(parts), command.parts, command.parts)
    in_order = [parts[number] for number in range(command.parts)]
    whole = ApplyJobs(
        tuple(definition for part in in_order for definition in part.definitions),
        command.prune_owner,
        paused=tuple(pair for part in in_order for pair in part.paused),
        more_prune_owners=command.more_prune_owners,
        is_file=command.is_file,
        take_over=command.take_over,
        prune_namespaces=command.prune_namespaces,
        linked_owners=command.linked_owners,
        released=command.released,
        moves=tuple(pair for part in in_order for pair in part.moves),
        statuses=tuple(pair for part in in_order for pair in part.statuses),
        resources=tuple(resource for part in in_order for resource in part.resources),
    )
    verdict = apply_file(state, whole, checked=True)
    if isinstance(verdict, Done):
        del state.staged_files[command.file_id]
    return verdict
