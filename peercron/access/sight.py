"""Says which rows a reader sees. `access.visible_state` applies the answers to all tables."""

from __future__ import annotations

from collections.abc import Iterable

from peercron.access.rights import ALL_RIGHTS, Rights, sees_calendar, sees_channel, sees_group, sees_pool, sees_silence
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.problem_kinds import KINDS
from peercron.core.model.resources import DeclaredCalendar, DeclaredPool, Resource
from peercron.core.model.tokens import Scope
from peercron.core.queries.leftovers import purged_index
from peercron.core.queries.namespaces import namespace_of_resource, namespace_of_uid, namespaces_of_flow
from peercron.core.queries.nodes.workers import worker_named


class Sight:
    """Tells whether the reader sees an object. An unknown object counts as a foreign one."""

    __slots__ = ("_flows", "is_whole", "namespaces", "rights", "state")

    def __init__(self, state: ClusterState, rights: Rights) -> None:
        #: The whole state.
        self.state = state
        self.rights = rights
        #: True: the reader sees everything. Otherwise it sees `namespaces`.
        self.is_whole = rights.has(Scope.READ)
        self.namespaces = rights.namespaces(Scope.READ) or frozenset()
        #: Flow id -> answer. Each failed step of a wide flow asks, and an answer takes time for all steps.
        self._flows: dict[str, bool] = {}

    def as_of(self, index: int) -> Sight:
        """Return the sight for an event at this log index.

        It lacks each namespace that was purged at or after the index, because the event belongs to an earlier team.
        """
        if not self.state.ended_namespaces:
            return self
        pairs = frozenset(pair for pair in self.rights.confined if purged_index(self.state, pair[1]) < max(index, 1))
        return self if pairs == self.rights.confined else Sight(self.state, Rights(self.rights.everywhere, pairs))

    def key(self, key: str) -> bool:
        """Decide for a namespace, or for "namespace/name" of a job, a queue or a lock."""
        return self.is_whole or key.partition("/")[0] in self.namespaces

    def run(self, run_id: str) -> bool:
        """Decide for the id of a run or a backfill, or for the uid of a job."""
        return self.is_whole or namespace_of_uid(self.state, run_id) in self.namespaces

    def flow(self, flow_id: str) -> bool:
        if not self.is_whole and flow_id not in self._flows:
            self._flows[flow_id] = self.run(flow_id) and namespaces_of_flow(self.state, flow_id) <= self.namespaces
        return self.is_whole or self._flows[flow_id]

    def group(self, name: str) -> bool:
        return sees_group(self.state, self.rights, name)

    def pool(self, name: str) -> bool:
        return sees_pool(self.state, self.rights, name)

    def calendar(self, name: str) -> bool:
        return sees_calendar(self.rights, name)

    def channel(self, name: str) -> bool:
        return sees_channel(self.state, self.rights, name)

    def channel_names(self, names: Iterable[str]) -> list[str]:
        """Return these names, with one stand-in for the hidden ones. An empty list would say that nobody is told."""
        return list(dict.fromkeys(name if self.channel(name) else "another channel" for name in names))

    def owns(self, resource: Resource) -> bool:
        """Return whether a file of the reader's namespaces may declare the resource."""
        can_be_owned = isinstance(resource, DeclaredCalendar | DeclaredPool)
        return self.is_whole or (can_be_owned and self.key(namespace_of_resource(resource.name)))

    def silence(self, pattern: str) -> bool:
        return sees_silence(self.rights, pattern)

    def alert(self, alert: OpenAlert) -> bool:
        subject = KINDS[alert.kind].subject
        if self.is_whole or alert.kind is ProblemKind.NODE_LOST:  # the status shows that too
            return True
        if subject == "group":
            return self.group(alert.subject)
        if subject == "token":
            return "/" in alert.subject and self.key(alert.subject)
        if alert.kind is ProblemKind.REPEATS:
            return (worker := worker_named(self.state, alert.subject)) is not None and self.group(worker.group)
        if subject not in ("job", "queue") or not self.key(alert.subject):
            return False
        # The alert of a flow describes one of its steps, which may be foreign.
        if alert.kind is ProblemKind.FLOW_LATE and alert.run_id:
            return self.flow(alert.run_id)
        return all(map(self.key, filter(None, (alert.step, namespace_of_uid(self.state, alert.run_id)))))


def sight_of(state: ClusterState) -> Sight:
    """Return the sight of the reader for whom `visible_state` has made this state. A whole state shows everything."""
    return getattr(state, "sight", None) or Sight(state, ALL_RIGHTS)
