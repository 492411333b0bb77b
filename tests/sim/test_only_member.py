"""A whole node that is the only member: the cost of a call, and its calls while the cluster grows and shrinks."""

from __future__ import annotations

import pytest

from peercron.core.commands.message_queues import PutItem
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency
from peercron.core.model.triggers import ManualTrigger
from tests.sim.nodes import faultless_cluster
from tests.sim.nodes.clients import put_job, write
from tests.sim.nodes.modes.jobs import chance
from tests.sim.nodes.operator.hosts import serves
from tests.sim.nodes.operator.site import Site
from tests.sim.nodes.workload import Work

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
SEEDS, QUICK_SEEDS = 50, 3
CALLED = Definition("called", ManualTrigger(), chance(0.05, 0.1), queue="default/q", concurrency=Concurrency(1))


class Lone(faultless_cluster.QuietCluster):
    def __init__(self) -> None:
        super().__init__(members=1, profile="lan")
        self.site.ask(put_job(CALLED), "job add")
        self.run(3)
        self.calls = 0

    def prepare(self) -> None:
        self.site = Site(Work(self.clients, 0))

    def call(self, count: int = 1) -> None:
        for _ in range(count):
            self.calls += 1
            self.site.ask(write(PutItem("default", "q", b"1", key=f"call-{self.calls}")), "put")


def test_a_call_needs_two_entries() -> None:
    scene = Lone()
    journal = scene.leader.node.driver.replica.journal
    before = journal.last[0]
    for _ in range(5):
        scene.call()
        scene.run(1)
    assert (len(scene.cluster.ran), journal.last[0] - before) == (5, 10)


def test_the_end_of_a_call_and_the_take_of_the_next_share_an_entry() -> None:
    scene = Lone()
    node = scene.leader.node
    journal = node.driver.replica.journal
    before = journal.last[0]
    puts = [PutItem("default", "q", b"1")] * 5
    scene.leader.process.loop.call_soon(lambda: [node.proposals.submit(each, 5) for each in puts])
    scene.run(3)
    assert (len(scene.cluster.ran), journal.last[0] - before) == (5, 6)


@pytest.mark.parametrize(
    "seed", [seed if seed < QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(SEEDS)]
)
def test_each_call_runs_while_a_cluster_of_one_grows_and_shrinks(seed: int, monkeypatch) -> None:
    monkeypatch.setattr(faultless_cluster, "SEED", seed)
    scene = Lone()
    site, rng = scene.site, scene.site.rng
    for number in range(3):
        (only,) = site.voters
        scene.call(rng.randint(1, 4))
        if rng.random() < 0.5:
            site.end_process(only)
            only.switch_on()
        site.require(lambda only=only: serves(only) and only.node.driver.rests, "the rest of the only member")
        site.wait(rng.uniform(0, 5))
        site.new_voter(f"joiner-{number}").switch_on()
        scene.call(rng.randint(0, 8))
        site.require(lambda only=only: len(only.node.driver.replica.committed_configuration.voters) == 2, "the join")
        site.require(lambda: all(map(serves, site.voters)), "both sessions")
        assert not any(host.node.driver.replica.is_alone for host in site.voters)
        scene.call(rng.randint(1, 4))
        gone = rng.choice(site.voters)
        site.remove(gone, gone.node.member_id)
        site.stop(gone)
    site.require(lambda: not site.state.runs and not any(site.state.items.values()), "the end of all calls")
    assert scene.cluster.findings == []
    assert len({one.run_id for one in scene.cluster.ran if one.succeeded}) >= scene.calls


def test_the_only_member_rests_only_after_the_session_of_a_removed_one_has_expired() -> None:
    scene = Lone()
    site = scene.site
    (only,) = site.voters
    dead, alive = site.new_voter("dead"), site.new_voter("alive")
    dead.switch_on()
    alive.switch_on()
    site.require(lambda: len(only.node.driver.replica.committed_configuration.voters) == 3, "the joins")
    site.require(lambda: all(map(serves, site.voters)), "all sessions")
    ids = {host: host.node.member_id for host in (dead, alive)}
    dead.switch_off()
    for host, member_id in ids.items():
        site.remove(host, member_id)
    site.require(lambda: only.node.driver.rests, "the rest of the only member")
    assert [id_ for id_, member in site.state.members.items() if member.open] == [only.node.member_id]
