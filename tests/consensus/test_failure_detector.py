"""The time after which a silent leader counts as lost."""

from __future__ import annotations

from peercron.consensus.election_rules import FailureDetector
from peercron.system.config.timeouts import PROFILES
from tests.consensus.replica_harness import ReplicaHarness

#: Written out instead of imported, so that these tests fail if the code changes a value.
DELAYS = 4
HALF_LIFE_S = 60.0

HEARTBEAT_S, MIN_S, MAX_S = 0.05, 0.25, 0.6


def listen(detector: FailureDetector, *silences_s: float, now_s: float = 100.0) -> float:
    """Let the leader send a message after each of these silences. Returns the time of the last message."""
    detector.heard(now_s)
    for silence_s in silences_s:
        now_s += silence_s
        detector.heard(now_s)
    return now_s


def test_punctual_heartbeats_give_the_shortest_timeout() -> None:
    detector = FailureDetector(HEARTBEAT_S, MIN_S, MAX_S)
    now_s = listen(detector, *[0.052] * 100)
    assert detector.timeout_s == MIN_S
    assert detector.silent_at_s == now_s + MIN_S


def test_one_late_heartbeat_makes_the_timeout_longer_at_once() -> None:
    detector = FailureDetector(HEARTBEAT_S, MIN_S, MAX_S)
    listen(detector, 0.05, 0.13, 0.05)
    assert HEARTBEAT_S + DELAYS * 0.079 < detector.timeout_s <= HEARTBEAT_S + DELAYS * 0.081
    listen(detector, 0.5)
    assert detector.timeout_s == MAX_S


def test_an_old_delay_is_forgotten() -> None:
    detector = FailureDetector(HEARTBEAT_S, MIN_S, MAX_S)
    listen(detector, 0.15, *[HEARTBEAT_S] * round(2 * HALF_LIFE_S / HEARTBEAT_S))
    assert detector.timeout_s == MIN_S


def test_the_time_without_a_leader_does_not_count_as_a_delay() -> None:
    """If the same member leads again in a later term, the time between its terms is no delay of its messages."""
    harness = ReplicaHarness("b", "c")
    for term in (3, 4):
        harness.append("b", term, (1, 0))
        assert harness.replica.next_due_s() - harness.now_s < 0.35
        harness.now_s += 5


def test_a_follower_waits_longer_after_late_heartbeats() -> None:
    harness = ReplicaHarness("b", "c")
    for wait_s, timeout_s in ((0.05, 0.3), (0.2, 0.6)):
        harness.now_s += wait_s
        harness.append("b", 3, (1, 0))
        harness.now_s += 0.05
        harness.append("b", 3, (1, 0))
        assert timeout_s <= harness.replica.next_due_s() - harness.now_s < timeout_s + 0.05


def test_every_profile_tolerates_some_lost_heartbeats() -> None:
    for timers in PROFILES.values():
        detector = FailureDetector(timers.heartbeat_ms, timers.election_min_ms, timers.election_max_ms)
        assert detector.timeout_s >= 4 * timers.heartbeat_ms
