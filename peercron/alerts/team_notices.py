"""Limits a notice to what the teams of its channel may see, by the rules of the API.

A notice that they may not see still arrives, without names and details. So no alert is lost in silence.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from peercron.access.rights import Rights, rights_from
from peercron.access.sight import Sight, sight_of
from peercron.access.visible_state import visible_state
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OF_JOBS, OF_QUEUES, Notice, NoticeKind, OpenAlert, ProblemKind
from peercron.core.model.tokens import Scope
from peercron.core.queries.alerts.teams import teams_of_problem
from peercron.core.queries.namespaces import namespace_of_uid, namespaces_of_flow
from peercron.core.row_copies import replace

#: Stands for the name of a job, a queue, a group or a worker.
ELSEWHERE: Final = "in another namespace"
WHOM_TO_ASK: Final = "an administrator of the cluster sees more with `peercron alert list`"


class Shown(NamedTuple):
    notice: Notice
    #: The state from which its details come. None: the channel gets none.
    state: ClusterState | None


def rights_of_teams(teams: frozenset[str]) -> Rights:
    return rights_from([], [(Scope.READ, name) for name in teams])


def shown_to(state: ClusterState, teams: frozenset[str], notice: Notice) -> Shown:
    """Return a notice for a channel of these teams, with the name by which its receiver pairs the begin and the end."""
    shown, visible = _limited(state, teams, notice)
    name = notice.alias or notice.problem.first_subject or notice.problem.subject
    first = name if name != shown.problem.subject or name == notice.problem.first_subject else ""
    return Shown(replace(shown, problem=replace(shown.problem, first_subject=first, aliases=())), visible)


def _limited(state: ClusterState, teams: frozenset[str], notice: Notice) -> Shown:
    """Return what these teams may see of a notice. Only an administrator sends them a problem that is of no team."""
    if not teams:
        return Shown(notice, state)
    problem = notice.problem
    has_namespace = problem.kind in OF_JOBS or problem.kind in OF_QUEUES
    has_team = bool(teams_of_problem(state, problem.kind, problem.subject))
    if not (has_team or has_namespace or problem.kind is ProblemKind.NODE_LOST):
        return Shown(notice, state)
    namespaces = teams if has_team else teams | (_namespaces_in(state, problem) - state.namespaces.keys())
    visible = visible_state(state, rights_of_teams(namespaces))
    sight = sight_of(visible)
    if not sight.alert(problem):
        return Shown(_without_details(sight, notice), None)
    runs = tuple(filter(sight.run, problem.runs))
    count = problem.runs_count - (len(problem.runs) - len(runs))
    return Shown(replace(notice, problem=replace(problem, runs=runs, runs_count=count)), visible)


def _namespaces_in(state: ClusterState, problem: OpenAlert) -> set[str]:
    names = [key.partition("/")[0] for key in (problem.subject, problem.first_subject, problem.step) if "/" in key]
    names += [namespace_of_uid(state, run_id) for run_id in (problem.run_id, *problem.runs)]
    return set(filter(None, names)) | namespaces_of_flow(state, problem.run_id)


def _without_details(sight: Sight, notice: Notice) -> Notice:
    """Return a notice that keeps only visible names."""
    problem = notice.problem
    first = problem.first_subject if sight.key(problem.first_subject) else ""
    subject = problem.subject if "/" in problem.subject and sight.key(problem.subject) else first or ELSEWHERE
    bare = OpenAlert(
        problem.kind, subject, problem.since_ms, problem.since_ms, 1, first_since_ms=problem.first_since_ms
    )
    return Notice(notice.kind, bare, notice.at_ms, WHOM_TO_ASK if notice.kind is NoticeKind.ENDED else "")
