"""The leader tells the log which members it cannot reach, in a simulated cluster."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.model.policies import Overlap
from peercron.core.model.triggers import EveryTrigger
from tests.core.builders import all_runs
from tests.sim.nodes.faultless_cluster import EVERY_SECOND, QuietCluster

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


@pytest.mark.parametrize(
    ("leads", "power", "noticed_ms"), [(True, False, 0), (True, True, 0), (False, False, 50), (False, True, 550)]
)
def test_a_dead_node_gets_no_run_before_its_session_has_expired(leads, power, noticed_ms):
    """`power`: the host is switched off, so its connections are not closed."""
    quiet = QuietCluster(profile="lan")
    for n in range(4):
        quiet.put_job(replace(EVERY_SECOND, name=f"job{n}", trigger=EveryTrigger(200), overlap=Overlap.ALLOW))
    quiet.run(1)
    dead = quiet.leader if leads else quiet.followers[0]
    member_id, known_ms = dead.node.member_id, quiet.leader.wall_ms() + noticed_ms
    dead.kill(power=power)
    quiet.run(1.1)
    state = quiet.api(quiet.leader).state
    assert state.members[member_id].open
    attempts = [attempt for run in all_runs(state) for attempt in run.attempts if attempt.assigned_ms > known_ms]
    assert len(attempts) >= 8
    assert member_id not in {attempt.member for attempt in attempts}


def test_an_idle_cluster_suspects_nobody_also_after_a_transfer():
    quiet = QuietCluster(members=5, profile="lan")
    before, leader = quiet.api(quiet.leader).state.index, quiet.leader
    quiet.run(10)
    leader.process.loop.call_soon(leader.node.leadership.begin_hand_over, None)
    quiet.run(10)
    assert quiet.leader is not leader
    assert quiet.api(quiet.leader).state.index == before


def test_a_node_that_stalls_again_and_again_does_not_flood_the_log():
    quiet = QuietCluster(profile="lan")
    follower, state = quiet.followers[0], quiet.api(quiet.leader).state
    before = state.index
    for _ in range(20):
        follower.pause(0.7)
        quiet.run(1.5)
    assert state.members[follower.node.member_id].suspect
    assert state.members[follower.node.member_id].info.lease_revision == 1
    assert state.index - before <= 5 + 1, "the suspicions, and one longer lease"
    quiet.run(17)
    assert not state.members[follower.node.member_id].suspect
