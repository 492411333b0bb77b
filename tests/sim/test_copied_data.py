"""A node starts from a copy of a data directory: one of the two nodes stops, and no run is alive on both.

Random faults seldom copy a node while it runs an attempt. So these tests arrange it, and depend on no seed.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import RunJob
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.node.membership.member_sessions import NodeSessions
from tests.sim.nodes.checker import check_attempts
from tests.sim.nodes.clients import write
from tests.sim.nodes.copied_data import STOPS_S, copy_of
from tests.sim.nodes.faultless_cluster import EVERY_SECOND, QuietCluster
from tests.sim.nodes.mutants import instead

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
#: A job whose run outlasts the test, and ignores SIGTERM.
LONG = replace(EVERY_SECOND, trigger=ManualTrigger(), task=CommandTask(("work", "1000", "1000", "0", "1e9")))


def violations_after_a_copy() -> set[str]:
    """Start a copy of a follower that runs an attempt and hangs. Return the kinds of violations that follow.

    While the original hangs, it cannot learn of its copy. So its attempt lives until the end of its lease.
    """
    quiet = QuietCluster()
    cluster, original = quiet.cluster, quiet.followers[0]
    quiet.put_job(replace(LONG, nodes=(original.node_name,), lost_after_ms=0))
    quiet.ask(quiet.leader, write(RunJob(LONG.key)))
    quiet.run(1)
    (first,) = cluster.ran

    original.pause(2 * cluster.plan.timers.lease_ms / 1000)
    twin = copy_of(original)
    twin.start()
    quiet.run(STOPS_S)

    assert [attempt.host for attempt in cluster.ran[:2]] == [original.name, twin.name]
    kinds = {kind for kind, _ in check_attempts(first.run_id, cluster.ran)}
    if original.retired == twin.retired:
        kinds.add("copied")
    return kinds | {finding.kind for finding in cluster.findings}


@pytest.mark.usefixtures("any_seed")
def test_a_copy_takes_the_work_over_only_after_the_attempts_of_the_original_have_ended() -> None:
    assert violations_after_a_copy() == set()


async def ends_at_once(_) -> bool:
    return True


@pytest.mark.parametrize(
    ("rule", "broken", "kind"),
    [("_last_has_ended", ends_at_once, "two attempts"), ("_is_of_copy", lambda *_: False, "copied")],
)
@pytest.mark.usefixtures("any_seed")
def test_a_broken_rule_for_copies_is_noticed(rule: str, broken, kind: str) -> None:
    with instead(NodeSessions, rule, broken)():
        assert kind in violations_after_a_copy()


def writes_lost_to_a_copy_of_the_leader() -> list[str]:
    """Start a copy of the running leader, and return the keys that were acknowledged and then lost.

    One follower lacks the writes that came after the copy, and reaches the copy before the other follower does. So this
    follower and the copy are a majority whose logs both lack these writes.
    """
    quiet = QuietCluster()
    network, original, (behind, ahead) = quiet.cluster.network, quiet.leader, quiet.followers
    twin = copy_of(original)
    for one, other in ((original, behind), (ahead, behind), (ahead, twin)):
        network.block(one.name, other.name)
        network.block(other.name, one.name)
    quiet.ask(original, write(PutJob(LONG)))
    twin.start()
    quiet.run(3)
    network.heal()
    quiet.run(STOPS_S)
    return [key for key in (LONG.key,) if key not in quiet.api(quiet.leader).state.job_uids]


@pytest.mark.usefixtures("any_seed")
def test_a_copy_of_the_leader_helps_to_elect_no_member_that_lacks_acknowledged_writes() -> None:
    assert writes_lost_to_a_copy_of_the_leader() == []


@pytest.mark.usefixtures("any_seed")
def test_a_copy_that_votes_at_once_loses_acknowledged_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.consensus.replica.COPY_S", 0)
    assert writes_lost_to_a_copy_of_the_leader() == [LONG.key]
