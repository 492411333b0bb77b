"""Nodes that find each other in DNS create only one cluster, even if DNS hides some of them or some disappear."""

from __future__ import annotations

import random
from collections.abc import Mapping
from dataclasses import dataclass, field

import pytest

from peercron.node.membership.bootstrap import Answer, Bootstrap, Found, Join, Member, Wait, Waiting

#: Written out instead of imported, so that these tests fail if the code changes a value.
HOLD_S = 10.0
ROUND_S_MAX = 3.0

A, B, C, D = (f"10.0.0.{n}:7400" for n in range(1, 5))
ABC = (A, B, C)


def ready(*founders: str, sees: tuple[str, ...] = (), expect: int = 3) -> Waiting:
    return Waiting(expect, founders, sees)


def test_nodes_found_the_cluster_when_all_founders_name_each_other() -> None:
    one = Bootstrap(A, 3)
    assert one.decide([B, C], {B: ready(), C: ready()}, 0.0, 0.1) == Wait(
        f"{B}, {C} must also be ready to found the cluster of {A}, {B}, {C}"
    )
    assert one.answer(0.2) == ready(*ABC, sees=(B, C))
    assert one.decide([B, C], {B: ready(*ABC), C: ready()}, 1.0, 1.1) == Wait(
        f"{C} must also be ready to found the cluster of {A}, {B}, {C}"
    )
    assert one.decide([B, C], {B: ready(*ABC), C: ready(*ABC)}, 2.0, 2.1) == Found(ABC)


@pytest.mark.parametrize(
    ("answers", "reason"),
    [
        ({B: ready()}, f"2 of 3 expected nodes are there: {A}, {B}"),
        ({B: ready(), C: None}, f"no answer from {C}, which may already belong to a cluster"),
        ({B: ready(sees=(D,)), C: ready()}, f"no answer from {D}"),
        ({B: ready(expect=5), C: ready()}, f"--expect must be the same everywhere: this node has 3, {B} has 5"),
        ({B: Member((B, C, D), had_leader=False)}, f"no leader yet in the cluster of {B}, {C}, {D}"),
        ({B: Member(ABC, had_leader=False), C: Member((A, C, D), had_leader=False)}, "no leader yet"),
    ],
)
def test_in_doubt_a_node_waits_and_says_for_what(answers: Mapping[str, Answer], reason: str) -> None:
    decision = Bootstrap(A, 3).decide(answers, answers, 0.0, 0.1)
    assert isinstance(decision, Wait)
    assert reason in decision.reason


def test_a_node_that_is_too_many_waits_and_joins_the_cluster() -> None:
    late = Bootstrap(D, 3)
    others = {each: ready(*ABC) for each in ABC}
    assert late.decide(ABC, others, 0.0, 0.1) == Wait(f"the cluster must first be founded by {A}, {B}, {C}")
    assert late.decide(ABC, {**others, B: Member(ABC, had_leader=True)}, 1.0, 1.1) == Join((B,))


def test_a_founder_follows_another_one_that_has_begun() -> None:
    assert Bootstrap(A, 3).decide([B], {B: Member(ABC, had_leader=False)}, 0.0, 0.1) == Found(ABC)


def test_a_node_keeps_to_the_founders_that_it_has_named() -> None:
    one = Bootstrap(A, 3)
    one.decide([B, C], {B: ready(), C: ready()}, 0.0, 0.1)
    one.answer(1.0)
    others = {each: ready(A, B, D) for each in (B, D)}
    for now_s in (2.1, 0.9 + HOLD_S):
        assert one.decide([B, D], others, 2.0, now_s) == Wait("this node agreed to other founders a few seconds ago")
        assert one.answer(now_s).founders == ()
    assert one.decide([B, D], others, HOLD_S, 1.0 + HOLD_S) == Found((A, B, D))


def test_a_node_does_not_follow_other_founders_than_it_has_named() -> None:
    """The named founders may still create a cluster. So this node waits for HOLD_S before it follows other founders."""
    one, begun = Bootstrap(A, 3), {B: Member((A, B, D), had_leader=False)}
    one.decide([B, C], {B: ready(), C: ready()}, 0.0, 0.1)
    one.answer(1.0)
    assert isinstance(one.decide([B], begun, 2.0, 2.1), Wait)
    assert one.decide([B], begun, HOLD_S + 1.0, HOLD_S + 1.1) == Found((A, B, D))


def test_old_answers_do_not_count() -> None:
    """The process was suspended after it had asked the other nodes. They may have chosen other founders since."""
    one = Bootstrap(A, 3)
    answers = dict.fromkeys((B, C), ready(*ABC))
    for now_s in (60.0, ROUND_S_MAX + 0.1):
        assert one.decide([B, C], answers, 0.0, now_s) == Wait("the other nodes answered too slowly")
    assert one.decide([B, C], answers, 0.0, ROUND_S_MAX) == Found(ABC)


#: In simulated deployments, DNS hides some replicas until this time.
DNS_FAILS_S = 60.0


@dataclass
class Replica:
    """A replica of a simulated application."""

    bootstrap: Bootstrap
    next_s: float
    founders: tuple[str, ...] = ()
    #: From this time on, the node in this replica answers.
    up_s: float = float("inf")
    has_joined: bool = False
    #: Addresses of the replicas that DNS hides from this replica.
    hidden: frozenset[str] = frozenset()


@dataclass
class Deployment:
    """Replicas whose DNS and network fail at random, and that are replaced at random."""

    seed: int
    expect: int
    size: int
    now_s: float = 0.0
    count: int = 0
    replicas: dict[str, Replica] = field(default_factory=dict)
    #: Pairs of replicas that cannot reach each other.
    cuts: set[frozenset[str]] = field(default_factory=set)
    #: The founders of each cluster that ever had a leader.
    led: set[tuple[str, ...]] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.dice = random.Random(self.seed)
        for _ in range(self.size):
            self.start()

    def start(self) -> None:
        self.count += 1
        # Like containers, replicas get their addresses in random order.
        address = f"10.0.{self.dice.randrange(256)}.{self.count}:7400"
        self.replicas[address] = Replica(Bootstrap(address, self.expect), self.now_s + self.dice.uniform(0, 5))

    def has_leader(self, founders: tuple[str, ...]) -> bool:
        running = [each for each in founders if (one := self.replicas.get(each)) and one.founders == founders]
        up = [each for each in running if self.replicas[each].up_s <= self.now_s]
        return any(sum(frozenset((leader, each)) not in self.cuts for each in up) > len(founders) // 2 for leader in up)

    def answer(self, asking: str, asked: str) -> Answer:
        other = self.replicas.get(asked)
        if other is None or frozenset((asking, asked)) in self.cuts or self.dice.random() < 0.05:
            return None
        if other.has_joined:
            return Member((), had_leader=True)
        if other.founders:
            is_up = other.up_s <= self.now_s
            return Member(other.founders, had_leader=other.founders in self.led) if is_up else None
        return other.bootstrap.answer(self.now_s)

    def run(self, faults_s: float, until_s: float) -> None:
        while self.now_s < until_s:
            self.now_s += 0.1
            if self.now_s < faults_s:
                self.break_something()
            else:
                self.cuts.clear()
            begun = {replica.founders for replica in self.replicas.values() if replica.founders}
            running = {founders for founders in begun if self.has_leader(founders)}
            assert len(running) <= 1, f"seed {self.seed}: two clusters at {self.now_s:.1f} s: {running}"
            self.led |= running
            for address, replica in list(self.replicas.items()):
                if replica.next_s <= self.now_s:
                    replica.next_s = self.now_s + self.dice.uniform(0.3, 1.0)
                    self.ask(address, replica)

    def ask(self, address: str, replica: Replica) -> None:
        if replica.has_joined:
            return
        if replica.founders:
            if replica.founders not in self.led and self.now_s > replica.up_s + 60:
                replica.founders, replica.up_s = (), float("inf")  # no leader for a minute: the replica starts again
                replica.bootstrap = Bootstrap(address, self.expect)
            return
        if self.now_s > DNS_FAILS_S:
            replica.hidden = frozenset()
        elif self.dice.random() < 0.2:
            replica.hidden = frozenset(each for each in self.replicas if self.dice.random() < 0.4)
        seen = [each for each in self.replicas if each != address and each not in replica.hidden]
        answers = {each: self.answer(address, each) for each in seen}
        match replica.bootstrap.decide(seen, answers, self.now_s, self.now_s + 0.1):
            case Found(founders):
                replica.founders, replica.up_s = founders, self.now_s + self.dice.uniform(0.5, 5)
            case Join():
                replica.has_joined = True

    def break_something(self) -> None:
        if self.dice.random() < 0.02:
            del self.replicas[self.dice.choice(list(self.replicas))]
            self.start()
        if self.dice.random() < 0.04:
            self.cuts = {
                frozenset(self.dice.sample(sorted(self.replicas), 2)) for _ in range(self.dice.randrange(self.size))
            }


@pytest.mark.parametrize(("expect", "size"), [(3, 3), (3, 4), (5, 7)])
def test_random_deployments_have_one_cluster(expect: int, size: int) -> None:
    """Until second 30, connections break and replicas are replaced. Until second 60, DNS hides replicas from each
    other. At second 200, all replicas must belong to one cluster.
    """
    complete = 0
    for seed in range(25):
        deployment = Deployment(seed, expect, size)
        deployment.run(faults_s=30, until_s=200)
        complete += all(one.has_joined or one.founders in deployment.led for one in deployment.replicas.values())
    assert complete == 25


def decision(node, now_s, **answers):
    return node.decide(answers, answers, now_s, now_s)


def test_a_replica_that_has_seen_a_cluster_founds_none_and_lets_no_other_found_one():
    seen, fresh = Bootstrap("a", 1), Bootstrap("0", 1)
    assert decision(seen, 0, b=Member(("b",), had_leader=True)) == Join(("b",))
    assert "saw is gone" in decision(seen, 1_000).reason
    assert "that a saw is gone" in decision(fresh, 1_000, a=seen.answer(1_000)).reason


def test_with_recover_after_it_founds_one_when_nobody_has_been_silent_for_that_long():
    node = Bootstrap("a", 1, recover_after_s=120, seen_s=0)
    assert isinstance(decision(node, 100, b=None), Wait)
    assert isinstance(decision(node, 219), Wait)
    assert decision(node, 220) == Found(("a",))


def test_a_replica_waits_outside_a_cluster_without_a_leader():
    node = Bootstrap("a", 1, recover_after_s=120)
    for now_s in (0, 500):
        assert "has no leader" in decision(node, now_s, b=Member(("b",), had_leader=True, has_leader=False)).reason


def test_bootstrap_0_forbids_founding_even_with_recover_after():
    assert "PEERCRON_BOOTSTRAP=0" in decision(Bootstrap("a", 1, False, 10, 0), 500).reason
