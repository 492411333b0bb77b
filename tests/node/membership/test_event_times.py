"""The events of a change of the members have the time of that change, even if the last command is old."""

from __future__ import annotations

import pytest

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.model.event_log import EventLog
from peercron.core.model.members import Role
from peercron.core.row_copies import replace
from tests.core.apply.members.test_raft_configuration import seats
from tests.sim.nodes.faultless_cluster import QuietCluster

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def test_a_removal_from_a_quiet_cluster_has_its_own_time() -> None:
    quiet = QuietCluster()
    gone, other = quiet.followers
    quiet.run(30)
    asked_ms = quiet.leader.wall_ms()
    quiet.ask(quiet.leader, lambda api: api.remove_member(gone.address, 10))
    quiet.run(3)
    events = [event for host in (quiet.leader, other) for event in host.api.state.event_log.last(9)]
    first_ms, second_ms = (event.at_ms for event in events if event.what == "left")
    assert first_ms == second_ms == pytest.approx(asked_ms, abs=1_000)


def test_events_have_the_time_of_their_configuration_but_the_time_never_goes_back() -> None:
    state = ClusterState(event_log=EventLog(0), now_ms=1_000)
    steps = {0: seats("a"), 5_000: seats("a", b=Role.LEARNER), 9_000: seats("a", "b"), 8_000: seats("b")}
    for at_ms, step in steps.items():
        configure(state, replace(step, at_ms=at_ms))
    assert state.event_log is not None
    assert [event.at_ms for event in state.event_log.last(9)] == [1_000, 5_000, 9_000, 9_000]
