"""Runs that wait until a node has room for another attempt.

The command that ends an attempt on a full node also starts the first run that waits for this node, if possible. If a
node still has room after that, or if a new node joins, the planner proposes PlaceRun commands for waiting runs.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member
from peercron.core.queries.capacity import room_on


def free_places(state: ClusterState) -> int:
    """Return how many more attempts the cluster can take now."""
    return sum(room_on(state, member.info.id) for member in _takers(state))


def runs_with_room(state: ClusterState) -> Iterator[str]:
    """Yield the first runs from each member's queue of waiting runs, as many as the member has room for."""
    for member in _takers(state) if state.room_queues else ():
        yield from islice(state.room_queues.get(member.info.id, ()), room_on(state, member.info.id))


def _takers(state: ClusterState) -> Iterator[Member]:
    online = (member for member in state.members.values() if member.open and not member.stopping)
    return (member for member in online if member.info.id not in state.drained)
