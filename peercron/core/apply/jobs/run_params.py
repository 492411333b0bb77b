"""Gives the runs that have not begun the new default params of their job, because they will get its new task too."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.runs.runs import end, update_waiting_runs
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.queues.item_runs import payload_of, queue_index
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.queries.runs.params import RunParams, flaw_in_command, kept_params, params_of_step, with_params
from peercron.core.row_copies import replace


def follow_default_params(state: ClusterState, job: Job, before: Definition) -> None:
    """Update the params of the job's waiting runs after an edit. A run fails if the job now refuses its params."""
    now = job.definition
    if state.level not in rules.GIVEN_PARAMS:
        if state.level in rules.OWN_HOSTS and now.params != before.params:
            _follow_in_slots_and_steps(state, job)
        return
    if (now.params, now.declared_params) == (before.params, before.declared_params):
        return
    has_failures = False
    for run in live_runs(state, job.uid):
        if run.definition is not None or run.state is not RunState.QUEUED:
            continue
        params = kept_params(state, job, run, state.flows.get(run.flow))
        edited = state.runs[run.id] = with_params(state, run, now, params)
        _update_item(state, edited)
        is_checked = now.declared_params and not run.done_by
        if is_checked and (problem := flaw_in_command(state, job, params.passed_to(state, now))):
            end(state, edited, RunState.FAILED, problem)
            has_failures = True
    if has_failures:
        update_waiting_runs(state, job)


def _update_item(state: ClusterState, run: Run) -> None:
    """In mode queue, write the run's params into its item."""
    if not run.posted:
        return
    index = queue_index(state, run.posted)
    if (item := index.items.get(index.keys.get(run.id, 0))) is not None:
        edited = state.items[run.posted][item.id] = replace(item, payload=payload_of(run))
        state.item_bytes += edited.size - item.size


def _follow_in_slots_and_steps(state: ClusterState, job: Job) -> None:
    """Give the job's new default params to its waiting runs of slots and of flow steps, below `rules.GIVEN_PARAMS`.

    Other runs keep their params, because these levels do not record whether a user gave a value or it was a default.
    """
    for run in live_runs(state, job.uid):
        flow, name = state.flows.get(run.flow), run.id.partition("/")[2]
        is_of_schedule = name.isdecimal() or (run.manual and "-" in name)  # a slot, or one of a backfill
        is_step = flow is not None and not run.manual
        if run.definition is None and (is_of_schedule or is_step):
            params = params_of_step(state, flow, job) if flow else RunParams()
            state.runs[run.id] = with_params(state, run, job.definition, params)
