"""Names the key of a job for which a member is too old. The cluster's own refusal names only the command."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.older_levels import definition_for_level
from peercron.core.feature_level import objection
from peercron.core.model.task_kinds import Background, CommandTask, HttpTask, is_crontab_line
from peercron.core.reasons import words
from peercron.errors import Refused
from peercron.formats.jobspec.parse import JobSpec
from peercron.formats.jobspec.schema import JOB_KEYS
from peercron.views.missing_members import with_missing_members


def refuse_newer_keys(state: ClusterState, command: ApplyJobs) -> None:
    """Raise Refused if the command has a key of a job that the cluster's feature level lacks."""
    if state.level < JOB_KEYS["shared_data"].since and (name := next(_newer_keys(command), "")):
        raise Refused("unsupported", with_missing_members(state, words(objection(state, command, name=name))))


def spec_for_level(state: ClusterState, spec: JobSpec) -> JobSpec:
    """Return the job as the cluster would store it now: `spec` itself, unless that loses something."""
    definition = definition_for_level(spec.definition, state.level)
    return spec if definition is spec.definition else replace(spec, definition=definition)


def notes_on_level(state: ClusterState, spec: JobSpec) -> list[str]:
    """Return a note if the cluster would store the job without some of its keys."""
    if spec_for_level(state, spec) is spec:
        return []
    keys = {'overlap = "forbid"': spec.definition.is_forbid_explicit, "notify = []": spec.definition.notify.is_quiet}
    return [f"{', '.join(filter(keys.get, keys))}: stored only when all members run 0.8.0; apply the job again then"]


def _newer_keys(command: ApplyJobs) -> Iterator[str]:
    for definition in command.definitions:
        if definition.together_on:
            yield f"job {definition.key}: together_on"
        if is_crontab_line(definition.task):
            yield f"job {definition.key}: crontab"
        if isinstance(definition.task, CommandTask) and definition.task.shares_data:
            yield f"job {definition.key}: shared_data"
        if isinstance(definition.task, CommandTask) and definition.task.background is Background.KILL:
            yield f'job {definition.key}: background = "kill"'
        if isinstance(definition.task, HttpTask) and definition.task.shares_token:
            yield f"job {definition.key}: http.send_token = true"
