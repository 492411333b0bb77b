"""The election rules alone. test_replica.py tests them together with the kernel."""

from __future__ import annotations

import random
from itertools import pairwise

import pytest

from peercron.consensus.election_rules import ElectionRules, FailureDetector

#: Written out instead of imported, so that these tests fail if the code changes a value.
DEFERRED_PREVOTE_S = 0.25
EMPTY_LOG = (0, 1)
OFFER_S = 0.1
RANK_DELAY_S = 0.025
RANK_JITTER_S = 0.003
RETRY_SHARE = (0.2, 0.5)
ROUND_COUNTS_S = 1.0
SPLIT_DELAY_S = (0.005, 0.040)
YIELD_S = 0.05

MIN_S = 0.3


def detector() -> FailureDetector:
    return FailureDetector(0.05, MIN_S, 2 * MIN_S)


def rules(*peers: str) -> ElectionRules:
    return ElectionRules(detector(), random.Random(1), peers)


def test_a_single_member_campaigns_at_once() -> None:
    assert rules().may_campaign(0.0, transferring=False) == (True, None)


@pytest.mark.parametrize(("peers", "needed"), [("b", 1), ("bc", 1), ("bcd", 2), ("bcde", 2)])
def test_a_campaign_needs_pre_votes_of_a_majority(peers: str, needed: int) -> None:
    own_rules = rules(*peers)
    stand, number = own_rules.may_campaign(0.0, transferring=False)
    assert (stand, number) == (False, 1)
    assert number is not None
    answers = [own_rules.count_prevote(peer, number) for peer in [peers[0], peers[0], *peers[1:]]]
    # A repeated pre-vote counts once.
    assert answers.index(True) == (needed if needed > 1 else 0)
    assert own_rules.may_campaign(0.1, transferring=False) == (True, None)


def test_a_pre_vote_of_a_much_earlier_round_does_not_count() -> None:
    own_rules = rules("b", "c")
    own_rules.may_campaign(0.0, transferring=False)
    own_rules.may_campaign(ROUND_COUNTS_S + 0.001, transferring=False)
    assert not own_rules.count_prevote("b", 1)
    assert own_rules.count_prevote("b", 2)


def test_a_busy_member_that_answers_only_after_the_next_round_has_begun_elects_a_leader() -> None:
    own_rules, asked, elected_s = rules("b", "c"), dict[int, float](), 0.0
    for step in range(3_000):
        now_s = step / 1_000
        ready, number = own_rules.may_campaign(now_s, transferring=False)
        if ready:
            elected_s = now_s
            break
        if number is not None:
            asked[number] = now_s
        for late in [late for late, at_s in asked.items() if now_s >= at_s + MIN_S]:
            del asked[late]
            own_rules.count_prevote("b", late)
    assert MIN_S <= elected_s <= MIN_S + 0.002


def test_a_message_of_a_leader_ends_the_pre_vote_round() -> None:
    own_rules = rules("b", "c")
    own_rules.may_campaign(0.0, transferring=False)
    own_rules.heard_leader("c", 1, 0.1)
    assert not own_rules.count_prevote("b", 1)
    own_rules.may_campaign(1.0, transferring=False)
    own_rules.count_prevote("b", 2)
    own_rules.heard_leader("c", 1, 1.1)
    assert own_rules.may_campaign(1.2, transferring=False)[0] is False


def test_pre_vote_rounds_leave_time_for_the_answers() -> None:
    own_rules = rules("b", "c")
    times = [step / 1_000 for step in range(2_000)]
    begun = [now_s for now_s in times if own_rules.may_campaign(now_s, transferring=False)[1] is not None]
    assert len(begun) > 5
    for before, after in pairwise(begun):
        assert MIN_S * RETRY_SHARE[0] <= after - before <= MIN_S * RETRY_SHARE[1] + 0.002


def test_the_pre_votes_of_two_rounds_are_not_added_up() -> None:
    own_rules = rules("b", "c", "d", "e")
    for now_s, peer in ((0.0, "b"), (1.0, "c"), (2.0, "d")):
        _, round_number = own_rules.may_campaign(now_s, transferring=False)
        assert round_number is not None
        assert not own_rules.count_prevote(peer, round_number)


def test_a_leadership_transfer_needs_no_pre_vote_round() -> None:
    own_rules = rules("b", "c")
    assert own_rules.may_campaign(0.0, transferring=True) == (True, None)
    assert own_rules.transfer
    own_rules.may_campaign(1.0, transferring=False)
    own_rules.count_prevote("b", 1)
    assert own_rules.may_campaign(1.1, transferring=False) == (True, None)
    assert not own_rules.transfer


def test_members_campaign_one_after_another_when_the_leader_is_lost() -> None:
    names = ("a", "b", "c", "d", "e")
    delays = []
    for me in ("a", "b", "d", "e"):
        own_rules = ElectionRules(detector(), random.Random(5), tuple(n for n in names if n != me), names)
        own_rules.heard_leader("c", 1, 9.9)
        campaign_at_s, first = own_rules.lost_leader(me, "c", 10.0, connected=set(names) - {me, "c"})
        assert first == "a"
        delays.append(campaign_at_s - 10.0)
        assert not own_rules.hears_leader(10.0)
    for rank, delay in enumerate(delays):
        assert rank * RANK_DELAY_S <= delay <= rank * RANK_DELAY_S + RANK_JITTER_S
    assert RANK_JITTER_S < RANK_DELAY_S


@pytest.mark.parametrize(
    ("me", "leader", "connected", "first", "rank"),
    [
        ("b", "a", "cd", "b", 0),
        ("c", "a", "bd", "b", 1),
        ("c", "a", "d", "c", 0),
        ("d", "a", "c", "c", 1),
        ("d", "b", "ac", "a", 2),
        ("x", "a", "bc", "b", 2),
        ("x", "a", "", "x", 0),
    ],
)
def test_members_that_cannot_be_reached_lose_their_turn(
    me: str, leader: str, connected: str, first: str, rank: int
) -> None:
    own_rules = ElectionRules(detector(), random.Random(5), order=("a", "b", "c", "d"))
    campaign_at_s, chosen = own_rules.lost_leader(me, leader, 0.0, connected)
    assert (chosen, campaign_at_s // RANK_DELAY_S) == (first, rank)


def test_a_member_that_knows_no_leader_waits_for_a_random_time() -> None:
    """If all members have started together, they must not all campaign at the same moment."""
    own_rules = ElectionRules(detector(), random.Random(5), ("b", "c"), ("a", "b", "c"))
    timeouts_s = [own_rules.election_timeout_s("a") for _ in range(50)]
    assert MIN_S <= min(timeouts_s) < 1.1 * MIN_S
    assert 1.9 * MIN_S < max(timeouts_s) <= 2 * MIN_S
    own_rules.heard_leader("c", 1, 0.0)
    for rank, me in enumerate("ab"):
        assert 0 <= own_rules.election_timeout_s(me) - MIN_S - rank * RANK_DELAY_S <= RANK_JITTER_S


@pytest.mark.parametrize(
    ("me", "peer", "theirs", "now_s", "granted"),
    [
        ("a", "b", (2, 5), YIELD_S / 2, False),
        ("a", "b", (2, 6), YIELD_S / 2, True),
        ("a", "b", (2, 5), YIELD_S, True),
        ("b", "a", (2, 5), YIELD_S / 2, True),
        ("x", "a", (2, 5), YIELD_S / 2, True),
        ("a", "x", (2, 5), YIELD_S / 2, True),
    ],
)
def test_a_member_in_a_pre_vote_round_yields_to_earlier_members_and_newer_logs(
    me: str, peer: str, theirs: tuple[int, int], now_s: float, granted: bool
) -> None:
    own_rules = ElectionRules(detector(), random.Random(5), ("b", "c"), ("a", "b", "c"))
    own_rules.may_campaign(0.0, transferring=False)
    assert own_rules.yields(me, peer, (2, 5), theirs, now_s) is granted
    assert own_rules.count_prevote("c", 1) is not granted, "a member that has yielded does not campaign"


def test_a_member_that_has_won_its_pre_vote_round_does_not_yield_to_later_members() -> None:
    own_rules = ElectionRules(detector(), random.Random(5), ("b", "c"), ("a", "b", "c"))
    own_rules.may_campaign(0.0, transferring=False)
    assert own_rules.count_prevote("c", 1)
    assert not own_rules.yields("a", "b", (2, 5), (2, 5), 2 * YIELD_S)
    assert own_rules.yields("a", "b", (2, 5), (2, 6), 2 * YIELD_S)
    assert own_rules.may_campaign(2 * YIELD_S, transferring=False) == (False, None), "the peer's log is newer"


def test_a_member_that_has_yielded_waits_and_yields_to_everybody() -> None:
    own_rules = ElectionRules(detector(), random.Random(5), ("b", "c"), ("a", "b", "c"))
    own_rules.may_campaign(1.0, transferring=False)
    assert own_rules.yields("a", "b", (2, 5), (2, 6), 1.0)
    assert own_rules.yields("a", "c", (2, 5), (2, 5), 1.0), "its own round is over, so it does not compete any more"
    assert own_rules.may_campaign(1.0 + YIELD_S / 2, transferring=False) == (False, None)
    assert own_rules.may_campaign(1.0 + YIELD_S, transferring=False)[1] is not None


def test_the_next_pre_vote_round_begins_when_it_is_due() -> None:
    own_rules = rules("b", "c")
    own_rules.may_campaign(0.0, transferring=False)
    due_s = own_rules.retry_at_s
    assert own_rules.may_campaign(due_s - 0.001, transferring=False) == (False, None)
    assert own_rules.may_campaign(due_s, transferring=False) == (False, 2)


@pytest.mark.parametrize(("age_s", "counts"), [(OFFER_S, True), (OFFER_S + 0.001, False)])
def test_an_offered_pre_vote_counts_for_a_short_time(age_s: float, counts: bool) -> None:
    own_rules = rules("b", "c")
    own_rules.add_offer("removed", 3, (2, 5), 0.0)
    assert not own_rules.count_offers(3, (2, 5), 0.0)
    own_rules.add_offer("b", 3, (2, 5), 0.0)
    assert own_rules.count_offers(3, (2, 5), age_s) is counts


def test_a_split_vote_is_repeated_within_milliseconds() -> None:
    assert SPLIT_DELAY_S[0] <= rules("b").split_retry_at(0.0) <= SPLIT_DELAY_S[1] < MIN_S


def test_a_leader_counts_as_heard_for_the_minimum_timeout() -> None:
    own_rules = rules("b", "c")
    own_rules.heard_leader("c", 1, 5.0)
    assert own_rules.hears_leader(5.0 + MIN_S - 0.001)
    assert not own_rules.hears_leader(5.0 + MIN_S)


def test_only_late_messages_of_one_leader_make_the_timeout_longer() -> None:
    own_rules = rules("b", "c")
    for leader, term, now_s in (("b", 1, 0.0), ("b", 1, 0.05), ("c", 2, 3.0)):
        own_rules.heard_leader(leader, term, now_s)
    assert own_rules.detector.timeout_s == MIN_S, "the time before a new leader's first message is no delay"
    own_rules.heard_leader("c", 2, 3.2)
    assert own_rules.detector.timeout_s == 2 * MIN_S


def test_only_one_vote_counts_per_member_and_term() -> None:
    own_rules = rules("b", "c")
    assert own_rules.count_vote(3, "b")
    assert not own_rules.count_vote(3, "b")
    assert own_rules.count_vote(3, "c")
    assert own_rules.count_vote(4, "b")


def test_a_deferred_request_for_a_pre_vote_is_returned_once_and_expires_soon() -> None:
    own_rules = rules("b", "c")
    own_rules.defer_prevote("b", {"term": 4}, 1.0)
    assert own_rules.take_deferred_prevote(1.0 + DEFERRED_PREVOTE_S / 2) == ("b", {"term": 4})
    assert own_rules.take_deferred_prevote(1.0 + DEFERRED_PREVOTE_S / 2) is None
    own_rules.defer_prevote("b", {"term": 4}, 1.0)
    assert own_rules.take_deferred_prevote(1.0 + DEFERRED_PREVOTE_S) is not None
    own_rules.defer_prevote("b", {"term": 4}, 1.0)
    assert own_rules.take_deferred_prevote(1.0 + DEFERRED_PREVOTE_S * 1.1) is None


def test_only_candidates_with_a_log_at_least_as_new_get_a_vote() -> None:
    own_rules = rules("b", "c")
    for theirs, expected in (((2, 5), True), ((2, 6), True), ((3, 1), True), ((2, 4), False), ((1, 99), False)):
        assert own_rules.would_vote("b", 9, (2, 5), theirs, incomplete=False) is expected


def test_a_new_cluster_elects_its_first_leader_with_incomplete_journals() -> None:
    """All journals are new, so none can have lost anything."""
    own_rules = rules("b", "c")
    assert own_rules.would_vote("b", 1, EMPTY_LOG, EMPTY_LOG, incomplete=True)
    assert not own_rules.would_vote("b", 1, EMPTY_LOG, (1, 2), incomplete=True)


def test_with_an_incomplete_journal_a_vote_needs_the_logs_of_all_other_members() -> None:
    own_rules = rules("b", "c", "d")
    mine, theirs = (2, 5), (2, 8)
    assert not own_rules.would_vote("b", 9, mine, theirs, incomplete=True)
    own_rules.peer_logs["c"] = ((2, 8), 3)
    assert not own_rules.would_vote("b", 9, mine, theirs, incomplete=True)
    own_rules.peer_logs["d"] = ((2, 7), 8)
    assert own_rules.would_vote("b", 9, mine, theirs, incomplete=True)
    # Member "d" has a newer log than the candidate. That log may hold entries that the voting member has lost.
    own_rules.peer_logs["d"] = ((2, 9), 8)
    assert not own_rules.would_vote("b", 9, mine, theirs, incomplete=True)
    # Member "d" is already in term 9. So the voting member may have voted in term 9 and forgotten it.
    own_rules.peer_logs["d"] = ((2, 7), 9)
    assert not own_rules.would_vote("b", 9, mine, theirs, incomplete=True)


def test_a_member_with_an_incomplete_journal_campaigns_only_if_it_knows_all_other_logs() -> None:
    own_rules = rules("b", "c")
    assert not own_rules.would_vote("a", 9, (2, 5), (2, 5), incomplete=True)
    own_rules.peer_logs.update(b=((2, 5), 3), c=((2, 4), 3))
    assert own_rules.would_vote("a", 9, (2, 5), (2, 5), incomplete=True)
