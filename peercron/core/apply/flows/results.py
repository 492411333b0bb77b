"""Fails a step whose result cannot reach the later steps.

Below `rules.WHOLE_INPUT` such a step succeeded, and its reason said so; see `dropped_results`.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import AttemptFinished
from peercron.core.dropped_results import NO_DICT, RESULT_DROPPED, split_dropped
from peercron.core.limits import NO_RETRY, REASON_LENGTH_MAX, RESULT_BYTES_MAX, RESULTS_PER_FLOW_BYTES_MAX
from peercron.core.model.flows import ALONE
from peercron.core.model.parts import result_of_run
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, Run, RunState, Shard
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.part_names import part_name
from peercron.core.placement.modes.parallel import shard_name
from peercron.core.queries.flows.packed_flows import KnownFlow
from peercron.core.queries.flows.result_readers import has_values, is_result_read
from peercron.core.reasons import coded, first_code, free_text, joined, words
from peercron.core.row_copies import replace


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


def checked_end(state: ClusterState, run: Run, end: AttemptFinished) -> AttemptFinished:
    """Return the end of an attempt, as a failure if later steps cannot get its result. A retry would fail alike."""
    if end.outcome is not AttemptState.SUCCEEDED or state.level not in rules.WHOLE_INPUT:
        return end
    if run.definition is None or not isinstance(run.definition.task, CommandTask | ClassTask):
        return end
    reason, why = (end.reason, end.result_dropped) if end.result_dropped else split_dropped(end.reason)
    if not (why or end.result):
        return end
    why = free_text(state.level, why)[: REASON_LENGTH_MAX // 2]
    is_object = end.result.startswith("{") if end.result else not why.startswith(NO_DICT)
    if len(end.result) > RESULT_BYTES_MAX:
        why = coded("value_too_long", RESULT_BYTES_MAX)
    elif run.flow in state.flows and end.result not in ("", "null") and not _has_room(state, run, end.result):
        return _failed(end, _flow_is_full()) if is_result_read(state, run, is_object=is_object) else end
    if not why:
        return end
    why = why.removeprefix(NO_DICT)
    if is_result_read(state, run, is_object=is_object):
        return _failed(end, coded("result_too_much", why))
    return replace(end, reason=reason, result="", result_dropped=why)


def _failed(end: AttemptFinished, reason: str) -> AttemptFinished:
    return replace(end, outcome=AttemptState.FAILED, reason=reason, result="", retry_after_ms=NO_RETRY)


def _has_room(state: ClusterState, run: Run, result: str) -> bool:
    return has_room_for_result(state, run.flow, run.job_key, result)


def _flow_is_full() -> str:
    return coded("result_too_much", coded("flow_results_max", RESULTS_PER_FLOW_BYTES_MAX))


def flaw_of_shards(state: ClusterState, run: Run) -> str:
    """Return why a run must fail although its shards have succeeded, or "". Later steps must get their result."""
    if state.level not in rules.WHOLE_INPUT or not run.ended or not is_result_read(state, run):
        return ""
    result = result_of_run(run)
    if (run.elements is not None and not result) or (run.flow in state.flows and not _has_room(state, run, result)):
        return _flow_is_full()
    lost = [part for part in run.ended if run.elements and part.state is RunState.SUCCEEDED and lacks_result(part)]
    if lost and run.elements and (has_values(run) or len(lost) == len(run.elements)):
        return coded("part_result_lost", part_name(run.elements[lost[0].n]))
    return coded("results_differ") if run.elements is None and _left_out(state, run) else ""


def lacks_result(part: Shard) -> bool:
    """Return whether the result of a part that is done was lost."""
    is_late = part.state is not RunState.SUCCEEDED
    return is_late or first_code(part.reason) == "part_without_result" or RESULT_DROPPED in part.reason


def reason_of_success(state: ClusterState, run: Run, reason: str) -> str:
    """Return the reason of a run that has succeeded. Below `rules.WHOLE_INPUT`, add why a result is dropped."""
    repairs_parts = (
        run.flow == ALONE and run.is_repair and run.elements is not None and state.level in rules.STEP_VALUES
    )
    if state.level not in rules.DROPPED_RESULTS or not (run.flow in state.flows or repairs_parts):
        return reason
    if state.level in rules.WHOLE_INPUT:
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
    return _left_out(state, run)


def _left_out(state: ClusterState, run: Run) -> str:
    if run.definition is None or run.definition.mode is not Mode.PARALLEL or state.level not in rules.LEFT_OUT_RESULTS:
        return ""
    if not (successes := [attempt for attempt in run.tries if attempt.state is AttemptState.SUCCEEDED]):
        return ""
    last = successes[-1]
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
