"""Clock offsets when a wall clock is wrong, is set, or jumps."""

from __future__ import annotations

import pytest

from peercron.consensus.clock_offsets import CLOCK_BOUND_MS, ClockOffsets, MovedClock

#: Written out instead of imported, so that these tests fail if the code changes a value.
DRIFT_SHARE = 0.02
FRESH_S = 5.0
HISTORIES_MAX = 64
JUMP_MS = 500
RESET_MS = 60_000
STEP_MS = 100

NOON_MS = 1_800_000_000_000
HOUR_MS = 3_600_000


def three_in_step(now_s: float = 100.0) -> ClockOffsets:
    clocks = ClockOffsets()
    clocks.read(NOON_MS, now_s)
    for peer in ("b", "c"):
        clocks.observe(peer, NOON_MS, now_s)
    return clocks


@pytest.mark.parametrize("step_ms", [HOUR_MS, -HOUR_MS, CLOCK_BOUND_MS + 1])
def test_a_clock_that_was_set_is_suspect_at_once_and_the_log_gets_the_median_time(step_ms: int) -> None:
    clocks = three_in_step()
    clocks.read(NOON_MS + 10 + step_ms, 100.01)
    assert clocks.suspect
    assert clocks.deviation_ms() == step_ms
    assert clocks.stamp_ms(100.01) == NOON_MS + 10


def test_a_clock_that_is_off_by_exactly_the_bound_is_still_used() -> None:
    clocks = three_in_step()
    clocks.read(NOON_MS + 10 + CLOCK_BOUND_MS, 100.01)
    assert (clocks.suspect, clocks.deviation_ms()) == (False, CLOCK_BOUND_MS)
    assert clocks.stamp_ms(100.01) == NOON_MS + 10 + CLOCK_BOUND_MS


@pytest.mark.parametrize(("step_ms", "set_ms"), [(STEP_MS, 0), (-STEP_MS, 0), (STEP_MS + 1, STEP_MS + 1)])
def test_only_a_step_beyond_the_limit_counts_as_a_correction_of_the_clock(step_ms: int, set_ms: int) -> None:
    clocks = ClockOffsets()
    clocks.read(NOON_MS, 100.0)
    assert clocks.set_ms == 0, "the first reading corrects nothing"
    clocks.read(NOON_MS + 10 + step_ms, 100.01)
    assert clocks.set_ms == set_ms


def test_after_a_stall_a_clock_counts_as_behind_only_once_the_old_messages_are_read() -> None:
    clocks, seen = three_in_step(), []
    clocks.note_stall(120.0)
    for now_s in (120.0, 121.0, 121.5):
        clocks.observe("b", NOON_MS, now_s)
        seen.append(clocks.offsets_ms["b"])
    assert seen == [0, 0, -21_500]


def test_a_stall_keeps_no_offset_from_before_the_clock_was_set() -> None:
    clocks = three_in_step()
    clocks.read(NOON_MS - HOUR_MS, 100.0)
    clocks.note_stall(100.0)
    clocks.observe("b", NOON_MS - HOUR_MS, 100.0)
    assert clocks.offsets_ms["b"] == 0


def test_the_deviation_follows_each_message_and_each_lost_peer() -> None:
    clocks = three_in_step()
    seen = [clocks.deviation_ms()]
    for peer in ("b", "c"):
        clocks.observe(peer, NOON_MS + HOUR_MS, 100.0)
        seen.append(clocks.deviation_ms())
    clocks.forget("c")
    assert [*seen, clocks.deviation_ms()] == [0, 0, -HOUR_MS, 0]


@pytest.mark.parametrize("step_ms", [HOUR_MS, -HOUR_MS])
def test_clocks_that_are_set_together_are_not_suspect(step_ms: int) -> None:
    """Nodes on one host share its clock. After the clock was set, offsets that were measured before are useless."""
    clocks = three_in_step()
    clocks.read(NOON_MS + 10 + step_ms, 100.01)
    for peer in ("b", "c"):
        clocks.observe(peer, NOON_MS + 20 + step_ms, 100.02)
    assert not clocks.suspect


def test_a_corrected_clock_is_trusted_at_once() -> None:
    clocks = ClockOffsets()
    clocks.read(NOON_MS + HOUR_MS, 100.0)
    for peer in ("b", "c"):
        clocks.observe(peer, NOON_MS, 100.0)
    assert clocks.suspect
    clocks.read(NOON_MS + 10, 100.01)
    assert not clocks.suspect


def test_rounding_errors_of_frequent_readings_do_not_add_up() -> None:
    clocks = three_in_step()
    for tenths in range(1, int(2 * FRESH_S) * 10_000, 4):
        clocks.read(NOON_MS + tenths // 10, 100.0 + tenths / 10_000)
    assert abs(clocks.deviation_ms()) <= 1


def test_a_message_that_was_delayed_does_not_make_the_peers_clock_look_slow() -> None:
    clocks = three_in_step()
    clocks.observe("b", NOON_MS, 102.0)
    assert clocks.offsets_ms["b"] == 0
    clocks.observe("b", NOON_MS, 100.0 + FRESH_S)
    assert clocks.offsets_ms["b"] == 0
    clocks.observe("b", NOON_MS, 100.0 + FRESH_S + 1)
    assert clocks.offsets_ms["b"] == -1_000 * (FRESH_S + 1), "an offset that is older than FRESH_S is always replaced"


def test_two_clocks_cannot_tell_which_is_wrong() -> None:
    clocks = ClockOffsets()
    clocks.read(NOON_MS, 100.0)
    clocks.observe("b", NOON_MS + HOUR_MS, 100.0)
    assert not clocks.suspect


class Two:
    """The clocks of this member and of its only peer, which sends a message every second while it is connected."""

    def __init__(self, *, apart_ms: int = 0) -> None:
        self.clocks, self.now_s = ClockOffsets(), 100.0
        self.ours_ms, self.theirs_ms = apart_ms, 0
        self.go_on(3)

    def go_on(self, seconds: int, *, heard: bool = True) -> None:
        for _ in range(seconds):
            self.now_s += 1.0
            self.clocks.read(self.true_ms + self.ours_ms, self.now_s)
            if heard:
                self.clocks.observe("b", self.true_ms + self.theirs_ms, self.now_s)

    def set_ours(self, step_ms: int) -> None:
        """Move this member's clock by `step_ms`, and read it before the next message arrives."""
        self.ours_ms += step_ms
        self.clocks.read(self.true_ms + self.ours_ms, self.now_s)

    @property
    def true_ms(self) -> int:
        return NOON_MS + round(self.now_s * 1_000)

    @property
    def stamp_ms(self) -> int:
        """How far the time for new log entries is ahead of the true time, in ms."""
        return self.clocks.stamp_ms(self.now_s) - self.true_ms


@pytest.mark.parametrize("step_ms", [HOUR_MS, -HOUR_MS, CLOCK_BOUND_MS + 1])
def test_a_member_whose_clock_was_set_uses_the_clock_of_its_peer_until_both_agree(step_ms: int) -> None:
    """Time in the log never goes back. If it jumped ahead, it would stand still until the true time has caught up."""
    two = Two()
    two.set_ours(step_ms)
    assert (two.clocks.moved(), two.stamp_ms) == (MovedClock.OURS, 0)
    two.go_on(60)
    assert (two.clocks.moved(), two.stamp_ms) == (MovedClock.OURS, 0)
    two.set_ours(-step_ms)
    assert (two.clocks.moved(), two.stamp_ms) == (None, 0)


@pytest.mark.parametrize("step_ms", [HOUR_MS, -HOUR_MS])
def test_a_member_uses_its_own_clock_after_that_of_its_peer_has_jumped(step_ms: int) -> None:
    two = Two()
    two.theirs_ms += step_ms
    two.go_on(2 + int(FRESH_S))
    assert (two.clocks.moved(), two.stamp_ms) == (MovedClock.THEIRS, 0)


def test_after_both_clocks_were_set_it_is_unknown_which_one_is_wrong() -> None:
    two = Two()
    two.theirs_ms += 10_000
    two.go_on(2)
    two.set_ours(60_000)
    assert (two.clocks.moved(), two.stamp_ms) == (MovedClock.UNKNOWN, 10_000)
    two.theirs_ms += 50_000
    two.go_on(2)
    assert two.clocks.moved() is None, "both clocks were set to the same time"


def test_two_clocks_that_drift_apart_have_not_jumped() -> None:
    """If drift counted as a jump of the other clock, each of the two members would take its own clock for correct."""
    for direction in (1, -1):
        two = Two()
        for _ in range(200):
            two.theirs_ms += 20 * direction
            two.go_on(1)
        assert two.clocks.moved() is MovedClock.UNKNOWN


@pytest.mark.parametrize(
    ("step_ms", "moved"),
    [(CLOCK_BOUND_MS, None), (CLOCK_BOUND_MS + 1, MovedClock.OURS), (-CLOCK_BOUND_MS, None)],
)
def test_two_clocks_agree_up_to_the_bound(step_ms: int, moved: MovedClock | None) -> None:
    two = Two()
    two.set_ours(step_ms)
    assert two.clocks.moved() is moved
    at_the_bound = Two(apart_ms=step_ms)
    at_the_bound.set_ours(HOUR_MS)
    assert at_the_bound.clocks.moved() is (MovedClock.NEVER_AGREED if moved else MovedClock.OURS)


@pytest.mark.parametrize(("step_ms", "moved"), [(JUMP_MS - 1, MovedClock.UNKNOWN), (JUMP_MS, MovedClock.OURS)])
def test_a_small_correction_of_this_clock_is_not_to_blame(step_ms: int, moved: MovedClock) -> None:
    two = Two(apart_ms=CLOCK_BOUND_MS - 100)
    two.set_ours(step_ms)
    assert two.clocks.moved() is moved


@pytest.mark.parametrize(("more_ms", "moved"), [(0, MovedClock.UNKNOWN), (1, MovedClock.THEIRS)])
def test_a_step_of_the_peers_clock_that_drift_explains_is_not_to_blame(more_ms: int, moved: MovedClock) -> None:
    two = Two(apart_ms=100 - CLOCK_BOUND_MS)
    two.theirs_ms += JUMP_MS + round(1_000 * DRIFT_SHARE) + more_ms
    two.go_on(1)
    assert two.clocks.moved() is moved


def test_a_long_silence_may_hide_drift_and_a_short_one_does_not() -> None:
    for away_s, moved in ((1_000, MovedClock.UNKNOWN), (10, MovedClock.THEIRS)):
        two = Two()
        two.clocks.forget("b")
        two.go_on(away_s, heard=False)
        two.theirs_ms += 5_000
        two.go_on(1)
        assert two.clocks.moved() is moved


def test_a_restarted_member_has_not_agreed_with_its_peer_yet() -> None:
    two = Two(apart_ms=5_000)
    assert (two.clocks.moved(), two.stamp_ms) == (MovedClock.NEVER_AGREED, 0)
    two.set_ours(-5_000)
    two.go_on(1)
    two.set_ours(5_000)
    assert two.clocks.moved() is MovedClock.OURS


def test_only_the_last_clock_histories_are_kept() -> None:
    clocks = ClockOffsets()
    clocks.read(NOON_MS, 100.0)
    peers = [f"p{n}" for n in range(HISTORIES_MAX + 1)]
    for peer in peers:
        clocks.observe(peer, NOON_MS + HOUR_MS, 100.0)
    for peer in peers[1:]:
        clocks.forget(peer)
    assert (clocks.only_other, clocks.moved()) == (None, None)
    clocks.observe("p0", NOON_MS + HOUR_MS, 100.0)
    assert clocks.moved() is MovedClock.NEVER_AGREED


def test_as_many_clock_histories_are_kept_as_the_limit_says() -> None:
    clocks = ClockOffsets()
    clocks.read(NOON_MS, 100.0)
    for number in range(HISTORIES_MAX):
        clocks.observe(f"p{number}", NOON_MS, 100.0)
    for number in range(1, HISTORIES_MAX):
        clocks.forget(f"p{number}")
    assert clocks.only_other is not None


def test_a_jump_does_not_reach_the_log_just_after_the_peer_was_lost() -> None:
    """A leader that has just lost its only peer may still append entries, which are committed when the peer is back. So
    they must not get the time of a clock that has jumped.
    """
    two = Two()
    two.clocks.forget("b")
    two.set_ours(HOUR_MS)
    assert two.stamp_ms == 0
    two.go_on(int(FRESH_S), heard=False)
    assert two.stamp_ms == HOUR_MS, "a member that is alone for longer must use its own clock"


def test_a_clock_that_was_wrong_before_the_peer_was_lost_is_still_corrected() -> None:
    two = Two()
    two.set_ours(HOUR_MS)
    two.clocks.forget("b")
    assert two.stamp_ms == 0
    two.set_ours(-HOUR_MS)
    assert two.stamp_ms == 0


def test_a_small_correction_after_the_loss_of_the_peer_is_used() -> None:
    two = Two()
    two.clocks.forget("b")
    two.set_ours(CLOCK_BOUND_MS)
    assert two.stamp_ms == CLOCK_BOUND_MS
    two.set_ours(STEP_MS + 1)
    assert two.stamp_ms == 0


def test_a_peer_that_never_sent_a_message_does_not_prolong_the_correction() -> None:
    two = Two()
    two.clocks.forget("b")
    two.set_ours(HOUR_MS)
    two.go_on(int(FRESH_S) - 1, heard=False)
    two.clocks.forget("c")
    two.go_on(1, heard=False)
    assert two.stamp_ms == HOUR_MS


def test_a_member_still_knows_that_its_clock_was_set_after_another_member_left() -> None:
    clocks = three_in_step()
    clocks.read(NOON_MS + 10 + HOUR_MS, 100.01)
    clocks.forget("c")
    assert (clocks.moved(), clocks.stamp_ms(100.01)) == (MovedClock.OURS, NOON_MS + 10)


@pytest.mark.parametrize(
    ("clocks_ms", "stamp_ms", "ahead_ms"),
    [
        ((HOUR_MS, 0), 0, 0),
        ((HOUR_MS, HOUR_MS, 0, 0), 0, 0),
        ((-HOUR_MS, 0), 0, 0),
        ((-20_000, 0), 0, 0),
        ((-RESET_MS - 1, HOUR_MS), HOUR_MS, 0),
        ((-RESET_MS, HOUR_MS), -RESET_MS, RESET_MS),
        ((-2 * HOUR_MS, -HOUR_MS), -HOUR_MS, HOUR_MS),
        ((-HOUR_MS, -HOUR_MS, 0), -HOUR_MS, HOUR_MS),
        ((-HOUR_MS, 0, 0), 0, 0),
        ((-5_000,), -5_000, 0),
        ((-5_001,), -5_001, 5_001),
    ],
)
def test_in_a_tie_the_earlier_clock_counts_unless_it_was_reset(clocks_ms, stamp_ms, ahead_ms) -> None:
    """All times are relative to the cluster's. The first and the last member must come to the same result."""
    for own_ms, *others_ms in (clocks_ms, clocks_ms[::-1]):
        clocks = ClockOffsets(lambda: NOON_MS)
        clocks.read(NOON_MS + own_ms, 100.0)
        for number, other_ms in enumerate(others_ms):
            clocks.observe(f"p{number}", NOON_MS + other_ms, 100.0)
        assert (clocks.stamp_ms(100.0) - NOON_MS, clocks.time_ahead_ms(100.0)) == (stamp_ms, ahead_ms)
