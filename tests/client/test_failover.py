"""Failover: a live node has enough time to report an error, and the most informative error is kept."""

from __future__ import annotations

import pytest

from peercron.client.retry_loop import Failover
from peercron.errors import NoLeader, Unreachable

ADDRESSES = ("a", "b", "c")


def test_the_timeout_is_shared_between_the_nodes_that_may_hang() -> None:
    failover = Failover(10.0, 6.0)
    assert failover.share_s(ADDRESSES, 10.0, 3) == 2.0
    assert failover.share_s(ADDRESSES, 10.0, 2) == 3.0, "with two shares, the first node gets half of the time"
    assert failover.share_s(ADDRESSES, 10.0, 1) == 6.0, "with one share, the first node gets all of the time"
    assert failover.share_s(ADDRESSES[2:], 14.0, 3) == 2.0, "the last node gets the rest"


def test_addresses_that_refuse_connections_get_no_share() -> None:
    failover = Failover(10.0, 6.0)
    failover.record("b", Unreachable(), 0.001)
    failover.record("c", Unreachable(), 2.0)
    assert failover.share_s(ADDRESSES, 10.0, 3) == 3.0, "node c took long to fail, so it gets a share of the time"
    failover.record("c", Unreachable(), 0.001)
    assert failover.share_s(ADDRESSES, 10.0, 3) == 6.0
    failover.record("c", Unreachable(), 0.2)
    assert failover.share_s(ADDRESSES, 10.0, 3) == 3.0, "node c is there again, but hangs"


def test_another_round_makes_sense_while_a_node_has_only_timed_out() -> None:
    failover = Failover(10.0, 6.0)
    failover.record("a", Unreachable(), 2.0)
    failover.record("b", Unreachable(), 0.001)
    assert not failover.is_hopeless(("a", "b"))
    failover.record("a", Unreachable(), 0.001)
    assert failover.is_hopeless(("a", "b"))
    failover.record("a", NoLeader(), 0.001)
    assert not failover.is_hopeless(("a", "b"))
    failover.record("a", Unreachable(), 0.001)
    assert not failover.is_hopeless(("a", "b")), "a node that has just answered may come back"


def test_a_node_that_answered_before_has_enough_time_to_answer_again() -> None:
    failover = Failover(10.0, 6.0)
    failover.record("a", NoLeader(), 1.2)
    assert failover.share_s(ADDRESSES, 13.0, 3) == 1.5
    assert failover.share_s(ADDRESSES, 13.0, 1) == 3.0
    assert failover.share_s(ADDRESSES, 15.5, 3) == 0.5, "no node gets more time than is left"
    failover.record("a", Unreachable(), 1.5)
    assert failover.share_s(ADDRESSES, 13.0, 3) == 1.0, "the node hangs now"


@pytest.mark.parametrize(("timeout_s", "over_s"), [(6.0, 4.5), (0.4, 0.2)])
def test_after_an_error_no_node_is_asked_without_enough_time_to_answer(timeout_s: float, over_s: float) -> None:
    failover = Failover(0.0, timeout_s)
    assert not failover.is_over(timeout_s - 0.01)
    assert failover.is_over(timeout_s)
    failover.record("a", NoLeader("why"), 0.0)
    failover.record("b", Unreachable("gone"), 0.0)
    assert str(failover.error) == "why"
    assert not failover.is_over(over_s - 0.01)
    assert failover.is_over(over_s + 0.01)
