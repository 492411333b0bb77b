"""A survivor recovers its cluster only if that is allowed, the majority is gone for long, and its log is the newest."""

from dataclasses import replace

import pytest

from peercron.node.membership.bootstrap import Member, Waiting
from peercron.node.membership.survivors import Step, Survivor

OWN = Member(("a", "b"), had_leader=True, has_leader=False, last=(3, 50))


def steps(voters="abc", listed="a", after_s=120, **answers):
    survivor = Survivor("a", after_s)
    return [survivor.decide(OWN, voters, listed, answers, now_s) for now_s in (0, 119, 120)]


@pytest.mark.parametrize(
    "case",
    [
        {},
        {"voters": "ab"},
        {"listed": "ax", "x": Waiting(3)},
        {"listed": "abc", "b": Waiting(3), "c": Waiting(3)},
        {"voters": "abcde", "listed": "ab", "b": replace(OWN, last=(2, 99))},
    ],
)
def test_the_survivor_with_the_newest_log_recovers_after_the_time(case):
    assert steps(**case) == [Step.WAIT, Step.WAIT, Step.RECOVER]


@pytest.mark.parametrize(
    "case",
    [
        pytest.param({"after_s": None}, id="the option is not set"),
        pytest.param({"listed": ""}, id="DNS is down"),
        pytest.param({"listed": "ab", "b": None}, id="a voter is silent, but in DNS"),
        pytest.param({"b": OWN}, id="a voter answers, but is not in DNS"),
        pytest.param({"listed": "ax", "x": None}, id="a silent replica may have a newer log"),
        pytest.param({"voters": "abcde", "listed": "ab", "b": replace(OWN, last=(3, 51))}, id="another log is newer"),
        pytest.param({"voters": "abcde", "listed": "ab", "b": OWN}, id="equal logs: the other address wins"),
        pytest.param({"listed": "ax", "x": replace(OWN, has_leader=True, last=(1, 1))}, id="another one has a leader"),
        pytest.param({"listed": "ax", "x": Member(("x",), True, True, 1)}, id="another cluster was recovered"),
    ],
)
def test_otherwise_it_waits(case):
    assert steps(**case) == [Step.WAIT] * 3


def test_a_voter_that_returns_to_dns_restarts_the_time():
    survivor = Survivor("a", 120)
    rounds = [("a", 0), ("ab", 100), ("a", 110), ("a", 229), ("a", 230)]
    found = [survivor.decide(OWN, "abc", listed, {}, now_s) for listed, now_s in rounds]
    assert found == [Step.WAIT] * 4 + [Step.RECOVER]


def test_the_other_survivors_join_the_recovered_cluster():
    assert steps(listed="ab", after_s=None, b=replace(OWN, has_leader=True, recoveries=1))[0] is Step.REJOIN
