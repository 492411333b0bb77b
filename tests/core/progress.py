"""Finds work that could start, although the leader's planner has nothing left to propose.

The leader's planner looks only at rows that commands have marked as changed. Two slow oracles look at everything: a new
planner, and `apply` itself, which is asked to start each waiting run.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator
from dataclasses import fields

from peercron.core.apply import apply
from peercron.core.apply.runs.attempt_grants import HURDLES
from peercron.core.apply.runs.runs import begin_waiting_flows
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.runs import PlaceRun
from peercron.core.model.runs import RunState
from peercron.core.planner.planner import Planner
from peercron.core.queries.slots.admission import turn_has_come


def overlooked(state: ClusterState, now_ms: int) -> list[str]:
    """Return a text for each command that would start or end something now. Does not change the state."""
    found = [
        f"{command} would make progress" for command in _candidates(state, now_ms) if _helps(state, command, now_ms)
    ]
    for run in state.runs.values():
        is_lost = run.state is RunState.QUEUED and not run.parent and run.id not in state.unplaced
        if is_lost and turn_has_come(state, state.jobs[run.job_uid], run):
            found.append(f"it is the turn of run {run.id}, but the run does not wait for a node")
    return found + [f"flow {flow.id} is live without a run" for flow in state.flows.values() if not flow.live]


def _candidates(state: ClusterState, now_ms: int) -> Iterator[Command]:
    view = copy.copy(state)  # a planner replaces the marks of its state, and changes no row
    view.now_ms, view.index = max(now_ms, state.now_ms), state.index + 1
    waiting = [state.runs[run_id] for run_id in state.unplaced]
    free = [run for run in waiting if not any(hurdle(view, state.jobs[run.job_uid], run) for hurdle in HURDLES)]
    yield from dict.fromkeys([*Planner(view).plan(now_ms), *[PlaceRun(run.id) for run in free]])


def _helps(state: ClusterState, command: Command, now_ms: int) -> bool:
    replicated = [field.name for field in fields(state) if not field.metadata.get("transient")]
    trial = ClusterState(**copy.deepcopy({name: getattr(state, name) for name in replicated}))
    apply(trial, command, now_ms)
    return _work(trial) != _work(state)


def _work(state: ClusterState) -> tuple[object, ...]:
    """Return the parts of the state that change when something starts or ends. Reasons are not among them."""
    runs = {run.id: (run.state, len(run.attempts)) for run in state.runs.values()}
    paused = [job.uid for job in state.jobs.values() if job.paused]
    return runs, state.lock_grants, state.deliveries, state.cursors, paused, state.upstream_ends


def begins_flows_unmarked(state: ClusterState, job_uid: str) -> None:
    """A broken `begin_waiting_flows`: it does not mark the job as changed, so the planner is not woken."""
    marks, state.changed_jobs = state.changed_jobs, None
    begin_waiting_flows(state, job_uid)
    state.changed_jobs = marks
