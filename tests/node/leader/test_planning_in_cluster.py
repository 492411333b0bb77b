"""A leader that cannot plan hands over, whatever the cause. If no node can plan, every node says so."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.shared_state import PutKey
from peercron.core.planner.planner import Planner
from peercron.doctor.cluster.members import of_cluster
from peercron.errors import Refused
from peercron.system.service_steps import change_setting, steps_of
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.host import Host
from tests.sim.nodes.workers.scene import WorkerScene

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


class SameNames(QuietCluster):
    def prepare(self) -> None:
        for host in self.cluster.hosts.values():
            host.node_name = "same"


def restart_as(quiet: QuietCluster, host: Host, name: str) -> None:
    host.kill()
    host.node_name = name
    host.start()
    quiet.run(10)


def slots_within(quiet: QuietCluster, seconds: float) -> int:
    before = len(quiet.slots())
    quiet.run(seconds)
    return len(quiet.slots()) - before


def notes(quiet: QuietCluster, host: Host) -> dict[str, str]:
    status = quiet.api(host).status()
    return dict(zip(status["note_codes"], status["notes"], strict=True))


def with_copied_name() -> tuple[QuietCluster, Host]:
    """Return a cluster, and its member with a copied name. That member is the first in the order of campaigns."""
    quiet = QuietCluster()
    quiet.put_job()
    copy = quiet.followers[0]
    restart_as(quiet, copy, quiet.leader.name)
    return quiet, copy


def test_a_node_with_a_copied_name_wins_no_election_while_another_can_plan() -> None:
    quiet, copy = with_copied_name()
    for _ in range(3):
        leader = quiet.leader
        leader.kill()
        quiet.run(3)
        leader.start()
        assert slots_within(quiet, 10) >= 9
    assert copy.name not in list(quiet.cluster.leaders.values())[1:]


def test_each_node_gets_the_step_that_mends_a_copied_name() -> None:
    quiet, _ = with_copied_name()
    step = {"action": "change_setting", "options": ["--name"], "about": "member"}
    for host in quiet.cluster.hosts.values():
        status = quiet.api(host).status()
        assert dict(zip(status["note_codes"], status["note_steps"], strict=True))["session_refused"] == [step]
        (finding,) = (each for each in of_cluster(status, ClusterState()) if each.check == "session_refused")
        assert steps_of(finding.advice) == (change_setting("--name").of("member"),)
        assert msgspec.json.encode([status, finding.view, quiet.api(host).ready()])


def test_a_node_with_a_copied_name_hands_over_if_it_wins() -> None:
    """It alone has the newest entry, so the other survivor cannot win."""
    quiet, copy = with_copied_name()
    leader, other = quiet.leader, next(host for host in quiet.followers if host is not copy)
    other.kill()
    quiet.ask(leader, write(PutKey("default", "k", b"v")))
    leader.kill()
    other.start()
    quiet.run(12)
    assert slots_within(quiet, 10) >= 9
    assert list(quiet.cluster.leaders.values())[-2:] == [copy.name, other.name]


def test_all_nodes_name_a_copied_name_and_the_log_stays_still() -> None:
    quiet = QuietCluster()
    copy = quiet.followers[0]
    restart_as(quiet, copy, quiet.leader.name)
    quiet.run(5)
    index = quiet.api(copy).state.index
    quiet.run(20)
    for host in quiet.cluster.up:
        assert not quiet.api(host).status()["healthy"]
        assert "--name" in notes(quiet, host)["session_refused"]
    assert quiet.api(copy).state.index == index
    with pytest.raises(Refused, match="--name"):
        quiet.ask(quiet.leader, lambda node: node.transfer_leadership(copy.name))
    restart_as(quiet, copy, copy.name)
    assert all(quiet.api(host).status()["healthy"] for host in quiet.cluster.up)


def test_a_voter_with_a_copied_name_reports_under_the_name_that_the_cluster_knows() -> None:
    quiet = QuietCluster()
    copy = quiet.followers[0]
    restart_as(quiet, copy, quiet.leader.name)
    quiet.run(5)
    node = quiet.api(copy)
    assert (node.name, node.status()["node"], node.leader()) == (copy.name, copy.name, quiet.leader.name)


def test_of_founders_with_one_name_the_one_with_the_session_leads() -> None:
    quiet = SameNames()
    quiet.put_job()
    assert slots_within(quiet, 10) >= 9
    owner = quiet.leader
    owner.kill()
    quiet.run(20)
    assert [quiet.api(host).status()["planning"] for host in quiet.cluster.up] == [False, False]
    owner.start()
    quiet.run(10)
    assert (quiet.leader, quiet.api(owner).status()["planning"]) == (owner, True)


def raise_error(*_: object) -> None:
    raise RuntimeError("a defect")


def planner_raises(host: Host, patch: pytest.MonkeyPatch) -> None:
    plan = Planner.plan
    patch.setattr(Planner, "plan", lambda self, now_ms: (raise_error if is_of(host, self) else plan)(self, now_ms))


def is_of(host: Host, planner: Any) -> bool:
    return planner._state is host.node.machine.state


def commands_get_no_verdict(host: Host, patch: pytest.MonkeyPatch) -> None:
    patch.setattr(host.node.planner, "_submit", lambda *_: asyncio.get_running_loop().create_future())


def turns_fail(host: Host, patch: pytest.MonkeyPatch) -> None:
    patch.setattr(host.node.leadership, "after_turn", raise_error)


def session_is_not_renewed(host: Host, patch: pytest.MonkeyPatch) -> None:
    patch.setattr(host.node.sessions, "_renew", lambda: None)
    patch.setattr(host.node.sessions, "_report_changes", lambda: None)  # nor does it get a longer lease
    patch.setattr(host.node.sessions, "_open", lambda: asyncio.sleep(1))


Fault = Callable[[Host, pytest.MonkeyPatch], None]


@pytest.mark.parametrize("fault", [planner_raises, commands_get_no_verdict, turns_fail, session_is_not_renewed])
def test_a_leader_that_cannot_plan_hands_over(fault: Fault, monkeypatch: pytest.MonkeyPatch) -> None:
    quiet = QuietCluster()
    quiet.put_job()
    broken = quiet.leader
    fault(broken, monkeypatch)
    quiet.run(30)
    assert slots_within(quiet, 5) >= 4
    assert quiet.leader is not broken


@pytest.mark.parametrize("members", [1, 3])
@pytest.mark.parametrize("fault", [planner_raises, commands_get_no_verdict])
def test_a_cluster_that_plans_nothing_is_healthy_on_no_node(
    fault: Fault, members: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    quiet = QuietCluster(members)
    quiet.put_job()
    for host in quiet.cluster.up:
        fault(host, monkeypatch)
    quiet.run(35)
    for host in quiet.cluster.up:
        assert not quiet.api(host).status()["healthy"]
        assert "not_planning" in notes(quiet, host)
        assert not host.process.serves
    assert len(quiet.cluster.leaders) <= members, "the leadership must not go round for ever"
    monkeypatch.undo()
    quiet.run(15)
    assert slots_within(quiet, 5) >= 4
    assert all(quiet.api(host).status()["healthy"] for host in quiet.cluster.up)


def test_a_voter_without_a_session_sends_its_workers_to_others() -> None:
    """It could confirm their heartbeats, but propose none of their reports."""
    scene = WorkerScene()
    run_id = scene.begin_run(30, lost_after_ms=300_000)
    scene.run(2)
    scene.cut(scene.host, scene.others)
    restart_as(scene, scene.voter, scene.leader.name)
    scene.run(10)
    scene.cluster.network.heal()
    scene.until(lambda: scene.states(run_id) == ["succeeded"], 60)
