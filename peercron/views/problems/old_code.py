"""Members that have an older version of a Python module than other nodes. They run jobs with that old code."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.names import IMPORT_OWNER
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.nodes.code_versions import newer_nodes
from peercron.views.name_lists import first_names
from peercron.views.problems.problem import ListedProblem


def members_with_old_code(state: ClusterState, now_ms: int) -> Iterator[ListedProblem | None]:
    """Yield the problem of each member, and None where the caller can let other tasks run."""
    if not sight_of(state).is_whole:  # the modules of members belong to no team
        return
    for member in tuple(state.members.values()):
        for owner, _ in state.node_code.get(member.info.id, ()) if member.open else ():
            yield None
            if names := newer_nodes(state, member.info.id, owner):
                reason = f"the code of {owner.removeprefix(IMPORT_OWNER)} is newer on {first_names(names)}"
                alert = problem_of(state, ProblemKind.OLD_CODE, member.info.name)
                since_ms = now_ms if alert is None else alert.since_ms
                yield ListedProblem(ProblemKind.OLD_CODE.value, member.info.name, since_ms, now_ms, reason, alert=alert)
                break


def outdated_text(names: Sequence[str]) -> str:
    """Return why an import has changed nothing. `names` are the nodes with a newer version of its module."""
    return f"its jobs stay as they are, because its code is newer on {first_names(names)}; install that code here too"
