"""Flows as JSON-ready data: their state, their steps in order, and the steps that a retry would run."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from graphlib import TopologicalSorter
from typing import TYPE_CHECKING, TypeVar

from peercron.access.sight import sight_of
from peercron.access.visible_state import visible_state
from peercron.core.cluster_state import ClusterState
from peercron.core.model.dependencies import DISMISSED
from peercron.core.model.flows import Step
from peercron.core.model.runs import Run
from peercron.core.names import short_name
from peercron.core.queries.flows.jobs_of_flow import awaited, remaining_steps, steps_behind
from peercron.core.queries.flows.next_steps import steps_to_retry, without_successes
from peercron.core.queries.flows.packed_flows import KnownFlow, start_of_flow, start_of_run
from peercron.core.queries.flows.unrepaired_flows import row_of_flow
from peercron.core.queries.locks import lock_of
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.runs.history_rows import NODES_NAMED_MAX
from peercron.core.queries.runs.lookups import attempts_of, find_entry, find_run
from peercron.core.reasons import words
from peercron.core.reasons.outcomes import outcome_code
from peercron.core.row_copies import replace
from peercron.formats.flow_states import FlowState, StepState
from peercron.views.jobs.explain_slot import local_zone
from peercron.views.json_rows import instant
from peercron.views.problems.advice import repair_of_kept_flow
from peercron.views.problems.repairs import repair_view
from peercron.views.runs.error_lines import error_line_of
from peercron.views.runs.shard_summaries import with_late_result
from peercron.views.runs.waiting_runs import wait_of

if TYPE_CHECKING:
    from peercron.formats.api.flows import FlowView, StepView

Row = TypeVar("Row")


def flow_view(state: ClusterState, known: KnownFlow) -> FlowView:
    """Return the JSON of a flow."""
    return next(view for view in flow_view_in_parts(state, known) if view is not None)


def flow_view_in_parts(state: ClusterState, known: KnownFlow) -> Iterator[FlowView | None]:
    """Yield None after each step, so that the caller can let other work run, and at last the JSON of the flow.

    The state may change after the first None. The JSON shows the flow as it was until then.
    """
    flow, known = known.flow, KnownFlow(known.flow, dict(known.steps))
    job, started_ms, retry = state.jobs.get(flow.job_uid), start_of_flow(state, known), retried_now(state, known)
    is_unrepaired = (
        (row := row_of_flow(state, flow)) is not None and row.awaits_repair and bool(retry or row.is_problem)
    )
    repair = repair_view(repair_of_kept_flow(state, known)) if retry or is_unrepaired else None
    order = steps_in_order(state, known)
    after = {key: list(awaited(state, flow.job_key, key)) if key in state.job_uids else [] for key in order}
    then, steps = _with_runs_of_now(state, known), []
    for key in order:
        steps.append(_step_view(then, known, key, after[key]))
        yield None
    found, reason = _standing(known, steps)
    view: FlowView = {
        "id": flow.id,
        "job": flow.job_key,
        "slot": flow.slot_ms,
        "scheduled_for": instant(flow.slot_ms),
        "timezone": local_zone(job),
        "state": found.value,
        "reason": reason,
        "params": dict(flow.params),
        "created_at": instant(flow.created_ms),
        "started_at": instant(started_ms),
        "finished_at": instant(flow.ended_ms or None),
        "duration_ms": _duration_ms(started_ms, flow.ended_ms),
        "within_ms": (job.definition.flow.within_ms if job is not None else 0) or None,
        "steps": steps,
        "retry": retry,
        "repair": repair,
        "unrepaired": is_unrepaired,
    }
    yield view


def _with_runs_of_now(state: ClusterState, known: KnownFlow) -> ClusterState:
    """Return a state in which the runs of the flow's steps stay as they are now. It has no other runs."""
    uids = [step.run_id.partition("/")[0] for step in known.steps.values()]
    live = [state.runs[step.run_id] for step in known.steps.values() if step.run_id in state.runs]
    run_ids = [each for run in live for each in (run.id, *(f"{run.id}#{n}" for n in range(run.shards)))]
    sight = sight_of(state)
    if not sight.is_whole:  # the job of a lock's holder decides whether the reader may know it
        locks = {lock_of(state, state.jobs[run.job_uid], run) for run in live if run.job_uid in state.jobs}
        uids += [
            each.claim.run_id.partition("/")[0] for key in locks for each in state.lock_grants.get(key, {}).values()
        ]
    then = replace(
        sight.state,
        runs=_rows(state.runs, run_ids),
        ended_runs=_rows(state.ended_runs, uids),
        unrepaired_runs={uid: dict(runs) for uid, runs in _rows(state.unrepaired_runs, uids).items()},
        ledger=_rows(state.ledger, uids),
        jobs=_rows(state.jobs, uids),
        deleted_jobs=_rows(state.deleted_jobs, uids),
    )
    return visible_state(then, sight.rights)


def _rows(table: dict[str, Row], keys: Iterable[str]) -> dict[str, Row]:
    return {key: table[key] for key in keys if key in table}


def _duration_ms(started_ms: int | None, ended_ms: int | None) -> int | None:
    return ended_ms - started_ms if started_ms is not None and ended_ms else None


def retried_now(state: ClusterState, known: KnownFlow) -> list[str]:
    """Return the steps that a retry of the whole flow would run now.

    The list is empty if no step needs a retry, if one of them is still live, or if the flow was dismissed.
    """
    if known.flow.cancelled and any(step.reason == DISMISSED for step in known.steps.values()):
        return []
    again = steps_to_retry(state, known)
    live = any(key in known.steps and not known.steps[key].ended_ms for key in again)
    return [] if live else without_successes(state, known, again)


def steps_in_order(state: ClusterState, known: KnownFlow) -> list[str]:
    """Return the steps of a flow. Each step comes after the steps that it waits for.

    Until the flow has ended, the list includes steps that have not begun. Steps that no longer belong to the flow come
    last.
    """
    first = known.flow.job_key
    expected = [first, *steps_behind(state, first)] if first in state.job_uids else []
    shown = dict.fromkeys(key for key in expected if key in known.steps or not known.flow.ended_ms)
    order = TopologicalSorter({key: [up for up in awaited(state, first, key) if up in shown] for key in shown})
    remaining = () if known.flow.ended_ms else remaining_steps(state, known.steps)
    return list(dict.fromkeys([*order.static_order(), *known.steps, *remaining]))


def _step_view(state: ClusterState, known: KnownFlow, key: str, after: list[str]) -> StepView:
    step = known.steps.get(key)
    if step is None:
        waits = "waits for " + ", ".join(_still_awaited(known, after))
        return _view(key, StepState.WAITING, after, waits)
    run = find_run(state, step.run_id)
    reason = run.reason if run is not None and not step.ended_ms else step.reason
    now = run.state if run is not None else step.state
    found = StepState.NOT_NEEDED if step.needless else StepState(now.value)
    view = _view(key, found, after, words(reason), outcome_code(found, reason))
    if run is not None and (wait := wait_of(state, run)) is not None:
        view["reason"], view["reason_code"] = wait.sentence, wait.code
    _add_run(view, state, step, run)
    return view


def _still_awaited(known: KnownFlow, after: Iterable[str]) -> Iterator[str]:
    for upstream in after:
        if upstream not in known.steps or not known.steps[upstream].ended_ms:
            yield short_name(upstream)


def _view(key: str, found: StepState, after: list[str], reason: str, reason_code: str = "") -> StepView:
    return {
        "job": key,
        "state": found.value,
        "reason": reason,
        "reason_code": reason_code,
        "run": None,
        "started_at": None,
        "finished_at": None,
        "duration_ms": None,
        "nodes": [],
        "attempts": 0,
        "result": None,
        "after": after,
    }


def _add_run(view: StepView, state: ClusterState, step: Step, run: Run | None) -> None:
    """Add what is known of a step's run. If the run has been dropped, its start and duration are missing."""
    view["run"], view["finished_at"] = step.run_id, instant(step.ended_ms or None)
    view["result"] = json.loads(step.result) if step.result.startswith("{") else None
    if run is not None:
        view["reason"] = with_late_result(view["reason"], run.attempts)
        started_ms, tries = start_of_run(state, run), attempts_of(state, run)
        view["started_at"], view["duration_ms"] = instant(started_ms), _duration_ms(started_ms, run.finished_ms)
        view["nodes"] = list(dict.fromkeys(name_of(state, attempt.member) for attempt in tries))[:NODES_NAMED_MAX]
        view["attempts"] = max((attempt.n for attempt in tries), default=0)  # each shard counts its attempts from 1
        if error := error_line_of(run).text:
            view["error"] = error
    elif (entry := find_entry(state, step.run_id)) is not None:
        view["nodes"], view["attempts"] = [name_of(state, entry.member)] if entry.member else [], entry.attempts


#: A flow has succeeded if each of its steps has ended in one of these states.
_WELL = frozenset({StepState.SUCCEEDED, StepState.NOT_NEEDED})


def _standing(known: KnownFlow, steps: Iterable[StepView]) -> tuple[FlowState, str]:
    """Return the state of a flow, and a text about the step that explains this state best."""
    flow = known.flow
    unwell = [step for step in steps if step["state"] not in _WELL]
    failed = [step for step in unwell if step["job"] in known.steps and known.steps[step["job"]].failed]
    caused = [step for step in failed if step["state"] != StepState.SKIPPED]
    if not flow.ended_ms:
        running = [step for step in unwell if step["state"] == StepState.RUNNING]
        began = running or any(step["finished_at"] for step in steps)
        shown = [*caused, *running, *unwell][:1]
        return FlowState.RUNNING if began else FlowState.QUEUED, _in_words(shown)
    if flow.cancelled:
        return FlowState.CANCELLED, _in_words([*caused, *unwell][:1])
    if failed:
        return FlowState.FAILED, _in_words([*caused, *failed][:1])
    return (FlowState.SKIPPED, _in_words(unwell[:1])) if unwell else (FlowState.SUCCEEDED, "")


def _in_words(steps: Iterable[StepView]) -> str:
    """Return the name, state and reason of the only step in `steps` as a text, or "" if `steps` is empty.

    >>> _in_words([{"job": "default/clean_a", "state": "failed", "reason": "exit code 1"}])
    'clean_a failed: exit code 1'
    """
    return "".join(
        f"{short_name(step['job'])} {step['state']}" + (f": {step['reason']}" if step["reason"] else "")
        for step in steps
    )
