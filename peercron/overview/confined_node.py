"""The node as a reader of some namespaces sees it: a caller of the API, or the channel of a team."""

from __future__ import annotations

import sqlite3
from collections import Counter
from functools import partial
from itertools import compress
from typing import Final, cast

from peercron.access.rights import Rights
from peercron.access.sight import sight_of
from peercron.access.visible_state import visible_state
from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import Scope
from peercron.core.queries.attempts.uncertain_attempts import is_disconnected
from peercron.core.queries.leftovers import is_of_purged_team, purged_index
from peercron.formats.api.cluster import Status
from peercron.node.history.history_file import Answer, Question
from peercron.node.history.visible_rows import confine
from peercron.node.port import HistoryPort, NodePort

#: The notes of the status that every reader gets. Others count foreign attempts, or name the modules of foreign jobs.
PUBLIC_NOTES: Final = frozenset(
    {"stopped", "no_leader", "two_voters", "member_unreachable", "workers_awaited", "diverged", "states_differ"}
    | {"not_planning", "planner_failed", "session_refused", "time_ahead", "clock_off", "clocks_differ", "feature_level"}
)


def confined_node(node: NodePort, rights: Rights) -> NodePort:
    """Return the node with these rights. A reader of the whole cluster gets the node itself."""
    return node if rights.has(Scope.READ) else cast("NodePort", _VisibleNode(node, rights))


class _VisibleNode:
    """The part of NodePort that lists need."""

    def __init__(self, node: NodePort, rights: Rights) -> None:
        self._node, self._state = node, visible_state(node.state, rights)
        self.name, self.settings = node.name, node.settings
        self.leader, self.planning_stop = node.leader, node.planning_stop

    @property
    def state(self) -> ClusterState:
        if (sight := sight_of(self._state)).state is not self._node.state:  # a snapshot has replaced it
            self._state = visible_state(self._node.state, sight.rights)
        return self._state

    @property
    def history(self) -> _VisibleHistory:
        return _VisibleHistory(self._node.history, self.state)

    def status(self) -> Status:
        """Return the health of the cluster, with the reader's own numbers of attempts."""
        status, state = self._node.status(), self.state
        attempts = [attempt for run in state.runs.values() if (attempt := run.live_attempt)]
        running = Counter(each.member for each in attempts)
        cut_off = Counter(each.member for each in attempts if is_disconnected(sight_of(state).state, each))
        for member in status["members"]:
            if "running" in member:
                member["running"], member["disconnected"] = running[member["id"] or ""], cut_off[member["id"] or ""]
        is_public = [code in PUBLIC_NOTES for code in status["note_codes"]]
        status["notes"] = list(compress(status["notes"], is_public))
        status["note_codes"] = list(compress(status["note_codes"], is_public))
        status["note_steps"] = list(compress(status.get("note_steps", ()), is_public))
        return status


class _VisibleHistory:
    """The part of HistoryPort that lists need."""

    def __init__(self, history: HistoryPort, state: ClusterState) -> None:
        self._history, self._state = history, state

    @property
    def problem(self) -> str:
        return self._history.problem

    @property
    def copy_problem(self) -> str:
        return self._history.copy_problem

    @property
    def is_behind(self) -> bool:
        return self._history.is_behind

    async def ask(self, question: Question[Answer]) -> Answer:
        sight = sight_of(self._state)
        groups: dict[str, int] = {}
        for row in self._state.namespaces.values():
            after_ms = sight.state.ended_namespaces[row.name].ended_ms if purged_index(sight.state, row.name) else -1
            groups |= {group: min(after_ms, groups.get(group, after_ms)) for group in row.workers}

        def has_left(uid: str) -> bool:
            return (uid in sight.state.jobs or uid in sight.state.deleted_jobs) and not sight.run(uid)

        was_purged = any(purged_index(sight.state, name) for name in sight.namespaces)
        is_purged = partial(is_of_purged_team, sight.state) if was_purged else None

        def confined(connection: sqlite3.Connection) -> Answer:
            confine(connection, namespaces=sight.namespaces, groups=groups, has_left=has_left, is_purged=is_purged)
            return question(connection)

        return await self._history.ask(confined)
