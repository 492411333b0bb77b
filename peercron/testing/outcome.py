"""The outcomes of runs and flows, as a test sees them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime

from peercron.core.cluster_state import ClusterState
from peercron.core.names import short_name
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.runs import lookups as run_queries
from peercron.core.reasons import words
from peercron.errors import RunNotFound
from peercron.system.serialization.json_conversion import JsonValue
from peercron.views.runs.flows import flow_view


@dataclass(frozen=True, slots=True)
class Outcome:
    """A run, or a slot that got no run."""

    id: str
    slot: datetime
    #: "queued" or "running"; at the end "succeeded", "failed", "timed_out", "cancelled", "lost", "skipped" or "missed".
    state: str
    #: Why the run is in this state, such as the exception of a failed run. May be empty.
    reason: str
    attempts: int
    #: The exception of the last attempt.
    error: BaseException | None = None


@dataclass(frozen=True, slots=True)
class StepOutcome:
    """A step of a flow."""

    #: One of the values of `Outcome.state`, or "waiting", or "not_needed". An example of "not_needed": the step runs
    #: only after a failure, and no earlier step failed.
    state: str
    reason: str
    #: How many runs the job had in this flow. 0: the step was skipped, was not needed, or still waits.
    runs: int
    #: The result that the last run returned for later steps, or None.
    result: dict[str, JsonValue] | None


@dataclass(frozen=True, slots=True)
class FlowOutcome:
    """A flow: the run that began it, and the jobs that ran after it."""

    id: str
    slot: datetime
    #: "queued" or "running"; at the end "succeeded", "failed", "cancelled" or "skipped".
    #: "skipped" means that a step did not run although nothing had failed.
    state: str
    #: The step that explains the state, such as "clean_a failed: exit code 1". Empty if all steps succeeded or were not
    #: needed.
    reason: str
    #: Name of the job -> its step. Each step comes after the steps that it waits for.
    steps: dict[str, StepOutcome]


def flow_outcome(state: ClusterState, flow_id: str) -> FlowOutcome:
    """Return the outcome of a flow that the state still holds."""
    known = find_flow(state, flow_id)
    assert known is not None, "the caller must check that the flow exists"
    view = flow_view(state, known)
    steps = {
        short_name(step["job"]): StepOutcome(
            step["state"], step["reason"], _count_runs(state, step["job"], flow_id), step["result"]
        )
        for step in view["steps"]
    }
    return FlowOutcome(flow_id, _instant(known.flow.slot_ms), view["state"], view["reason"], steps)


def _count_runs(state: ClusterState, job_key: str, flow_id: str) -> int:
    uid = state.job_uids.get(job_key, "")
    return sum(run.flow == flow_id for run in run_queries.runs_of(state, uid))


def outcome_of(state: ClusterState, run_id: str, error: BaseException | None) -> Outcome:
    """Return the outcome of a run, or of a slot that got no run. Raises RunNotFound if the id is unknown."""
    run = run_queries.find_run(state, run_id)
    if run is not None:
        return Outcome(run.id, _instant(run.slot_ms), run.state.value, words(run.reason), len(run.attempts), error)
    entry = run_queries.find_entry(state, run_id)
    if entry is None:
        raise RunNotFound(run_id)
    return Outcome(run_id, _instant(entry.slot_ms), entry.outcome.value, words(entry.reason), entry.attempts)


def _instant(at_ms: int) -> datetime:
    return datetime.fromtimestamp(at_ms / 1_000, UTC)
