"""Says in the reason of a run why its result does not reach the later steps of its flow.

A node reports a dropped result only by the note RESULT_DROPPED in the reason of the attempt. Journals and snapshots
have these reasons, so `apply` must look for the note to reach the same state again.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RESULTS_PER_FLOW_BYTES_MAX
from peercron.core.model.flows import ALONE
from peercron.core.model.parts import result_of_run
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.part_names import part_name
from peercron.core.placement.modes.parallel import shard_name
from peercron.core.queries.flows.packed_flows import KnownFlow
from peercron.core.reasons import coded, joined, words
from peercron.core.run_notes import RESULT_DROPPED


def has_room_for_result(state: ClusterState, flow_id: str, job_key: str, result: str) -> bool:
    """Return whether a live flow can keep this result, instead of the one that the step has left before."""
    if flow_id == ALONE:
        return True  # `repeated_alone` decides
    return fits_into(KnownFlow(state.flows[flow_id], state.flow_steps[flow_id]), job_key, result)


def fits_into(known: KnownFlow, job_key: str, result: str) -> bool:
    """Return whether a step's result fits into the flow's RESULTS_PER_FLOW_BYTES_MAX.

    For a JSON object, only the flow's other objects count. So an object has the same room as before steps could leave
    other JSON values.
    """
    step = known.steps.get(job_key)
    excess = known.flow.results_length - (len(step.result) if step is not None else 0) + len(result)
    excess -= RESULTS_PER_FLOW_BYTES_MAX
    if excess > 0 and result.startswith("{"):
        excess -= sum(
            [len(each.result) for each in known.steps.values() if each is not step and each.result[:1] != "{"]
        )
    return excess <= 0 or not result


def reason_of_success(state: ClusterState, run: Run, reason: str) -> str:
    """Return the reason of a run that has succeeded. If a result is dropped, add why."""
    repairs_parts = (
        run.flow == ALONE and run.is_repair and run.elements is not None and state.level in rules.STEP_VALUES
    )
    if state.level not in rules.DROPPED_RESULTS or not (run.flow in state.flows or repairs_parts):
        return reason
    dropped = _dropped_of_attempts(state, run) if run.elements is None else _dropped_of_parts(state, run, run.elements)
    return joined([reason, dropped]) if dropped else reason


def why_dropped(reason: str) -> str:
    """Return why a node has dropped the result of a successful shard with this reason, or "" if it has not."""
    return words(reason).partition(RESULT_DROPPED)[2] if RESULT_DROPPED in reason else ""


def _dropped_of_attempts(state: ClusterState, run: Run) -> str:
    successes = [attempt for attempt in run.tries if attempt.state is AttemptState.SUCCEEDED]
    if not successes:
        return ""
    last = successes[-1]
    if not has_room_for_result(state, run.flow, run.job_key, last.result):
        return coded("flow_results_full", RESULTS_PER_FLOW_BYTES_MAX)
    if run.ended and RESULT_DROPPED in last.reason:  # only the shard has the reason that its node gave
        return RESULT_DROPPED + last.reason.partition(RESULT_DROPPED)[2]
    if run.definition is None or run.definition.mode is not Mode.PARALLEL or state.level not in rules.LEFT_OUT_RESULTS:
        return ""
    counts = state.shard_counts.get(run.id)
    if (counts and counts.results_differ) or any(each.result not in ("", last.result) for each in successes):
        shard = next(each for each in run.ended if last in each.attempts)
        return coded("results_left_out", shard_name(state, run, shard))
    return ""


def _dropped_of_parts(state: ClusterState, run: Run, elements: tuple[str, ...]) -> str:
    result = result_of_run(run)
    if not result or not has_room_for_result(state, run.flow, run.job_key, result):
        return coded("flow_results_full", RESULTS_PER_FLOW_BYTES_MAX)
    parts = [part for part in run.ended if part.state is RunState.SUCCEEDED and RESULT_DROPPED in part.reason]
    if not parts:
        return ""
    return coded("part_results_dropped", len(parts), part_name(elements[parts[0].n]), why_dropped(parts[0].reason))
