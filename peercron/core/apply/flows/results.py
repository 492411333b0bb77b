"""Says in the reason of a run why its result does not reach the later steps of its flow."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RESULTS_PER_FLOW_BYTES_MAX
from peercron.core.model.flows import RESULT_DROPPED
from peercron.core.model.runs import AttemptState, Run
from peercron.core.reasons import coded, joined


def has_room_for_result(state: ClusterState, flow_id: str, job_key: str, result: str) -> bool:
    """Return whether a live flow can keep this result, instead of the one that the step has left before."""
    step = state.flow_steps[flow_id].get(job_key)
    others = state.flows[flow_id].results_length - (len(step.result) if step is not None else 0)
    return others + len(result) <= RESULTS_PER_FLOW_BYTES_MAX


def reason_of_success(state: ClusterState, run: Run, reason: str) -> str:
    """Return the reason of a run that has succeeded. If its result is dropped, add why."""
    last = next((attempt for attempt in reversed(run.tries) if attempt.state is AttemptState.SUCCEEDED), None)
    if state.level not in rules.DROPPED_RESULTS or run.flow not in state.flows or last is None:
        return reason
    if not has_room_for_result(state, run.flow, run.job_key, last.result):
        dropped: str = coded("flow_results_full", RESULTS_PER_FLOW_BYTES_MAX)
    elif run.ended and RESULT_DROPPED in last.reason:  # only the shard has the reason that its node gave
        dropped = RESULT_DROPPED + last.reason.partition(RESULT_DROPPED)[2]
    else:
        return reason
    return joined([reason, dropped]) if reason else dropped
