"""The problem of a member or a worker that keeps losing attempts, so that runs begin again."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.runs import AttemptState
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.reasons import words
from peercron.core.reasons.outcomes import outcome_code
from peercron.system.service_steps import SEE_LOG, advised, steps_of
from peercron.units import span
from peercron.views.problems.problem import ListedProblem
from peercron.views.problems.repairs import Look

#: A node has the problem from this many interruptions on.
INTERRUPTIONS_MIN: Final = 3

_SILENT: Final = (
    "it stalled, crashed or was cut off",
    "check the load, disk and network of {node}, or give the job a longer lost_after",
)
#: Code of the reason of a lost attempt -> the cause, and its remedy.
_CAUSES: Final = {
    **dict.fromkeys(("session_expired", "session_replaced", "node_lease_ended", "lost_after_over"), _SILENT),
    "node_stopped": ("it was stopped", "drain {node}, and let its runs end before you stop it"),
}
_OTHER_REMEDY: Final = advised(
    "find in the log of {node} what ends its processes, such as restarts or a lack of memory", SEE_LOG
)


def repeating_nodes(state: ClusterState, now_ms: int) -> Iterator[ListedProblem | None]:
    """Yield the problem of each node, or None if it has none. The state may change at each yield."""
    return (_problem_of_node(state, node_id, now_ms) for node_id in tuple(state.wellness))


def repair_of_node(state: ClusterState, name: str) -> Look:
    """Return the remedy for the last interruption of the member or worker with this name."""
    node = next((each for each in state.members.values() if each.info.name == name), worker_named(state, name))
    wellness = state.wellness.get(node.info.id) if node is not None else None
    if wellness is None or (last := wellness.interruptions) is None:
        return Look()
    remedy, is_worker = _cause_and_remedy(last.reason)[1], node is not None and node.info.id in state.workers
    steps = [step.of("worker") if is_worker else step for step in steps_of(remedy)]
    return Look(run=last.run_id, note=advised(remedy.format(node=name), *steps))


def _problem_of_node(state: ClusterState, node_id: str, now_ms: int) -> ListedProblem | None:
    wellness, node = state.wellness.get(node_id), find_node(state, node_id)
    if node is None or wellness is None or (found := wellness.interruptions) is None:
        return None
    if found.count < INTERRUPTIONS_MIN or not found.is_recent(max(now_ms, found.last_ms)):
        return None
    kind, name, period = ProblemKind.REPEATS, node.info.name, span(found.last_ms - found.since_ms)
    reason = f"its runs had to begin again {found.count} times in {period}: {_cause_and_remedy(found.reason)[0]}"
    return ListedProblem(kind.value, name, found.since_ms, found.last_ms, reason, alert=problem_of(state, kind, name))


def _cause_and_remedy(reason: str) -> tuple[str, str]:
    return _CAUSES.get(outcome_code(AttemptState.LOST, reason), (words(reason) or "attempts were lost", _OTHER_REMEDY))
