"""One replica with scripted peers, for rules that random faults in the simulator seldom touch."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from peercron.consensus import replica
from peercron.consensus.journal import Journal
from peercron.consensus.log_matching import SafetyViolation
from peercron.consensus.messages import ProtocolError
from peercron.core.model.members import Role, Seat
from peercron.errors import TooOld
from peercron.formats.wire.untyped_msgpack import pack
from tests.consensus.replica_harness import ReplicaHarness, command, new_disk
from tests.sim.consensus_mutants import CommitsOldTermsByCount, CountsAnswersOfOtherTerms, ForgetsVotes

#: Written out instead of imported, so that these tests fail if the code changes a value.
OFFER = 0
CLOCK_HOLD_S = 1.0
BATCH_FORMAT = 1
QUEUE_MAX = 8_192
ACKNOWLEDGE_EVERY = 4
ANNOUNCE_AFTER_S = 0.002


def test_a_member_votes_once_a_term_even_after_a_power_loss() -> None:
    harness = ReplicaHarness("b", "c")
    assert harness.request("b", 5)
    assert not harness.request("c", 5)
    harness.lose_power()
    assert harness.replica.kernel.term == 5
    assert not harness.request("c", 5)
    assert harness.request("c", 6)


def test_a_journal_that_forgets_votes_lets_a_member_vote_twice() -> None:
    harness = ReplicaHarness("b", "c", journal=ForgetsVotes)
    assert harness.request("b", 5)
    harness.lose_power()
    assert harness.request("c", 5)


def test_a_vote_is_sent_only_after_the_flush() -> None:
    harness = ReplicaHarness("b", "c")
    harness.deliver("b", "request_vote", term=5, last_log_term=0, last_log_index=1, transfer=False)
    out = harness.replica.step(harness.now_s, 0)
    assert [m["type"] for _, m in out.early] == []
    assert "response_vote" in [m["type"] for _, m in out.late]
    assert harness.replica.journal.dirty


def test_only_pre_votes_of_voters_let_a_member_campaign() -> None:
    harness = ReplicaHarness("b", "c")
    harness.turn(1.0)
    (asked,) = harness.sent("prevote", "b")
    harness.replica.connected("removed", harness.now_s)
    harness.receive("removed", "prevote_ok", round=asked["round"])
    assert harness.sent("request_vote") == []
    harness.receive("b", "prevote_ok", round=asked["round"])
    assert harness.sent("request_vote", "c")


def test_a_pre_vote_that_arrives_late_does_not_disturb_the_new_leader() -> None:
    harness = ReplicaHarness("b", "c")
    harness.turn(1.0)
    (asked,) = harness.sent("prevote", "b")
    harness.append("c", 1, (1, 0))
    harness.receive("b", "prevote_ok", round=asked["round"])
    assert (harness.sent("prevote"), harness.replica.kernel.leader) == ([], "c")


def test_a_leader_that_has_lost_its_majority_asks_for_new_pre_votes() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    harness.now_s += 0.7
    harness.receive("b", "prevote_ok", round=OFFER, term=term + 1, last_log_index=1, last_log_term=0)
    assert not harness.replica.kernel.is_leader
    harness.turn(1.0)
    assert harness.sent("prevote")
    assert not harness.sent("request_vote")


def test_a_candidate_with_an_older_log_gets_no_vote_but_its_term_counts() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 3, (1, 0), (command(b"x"), 2, 3))
    harness.turn(1.0)
    assert not harness.request("c", 5, (2, 9))
    assert not harness.request("c", 5, (3, 1))
    assert harness.replica.kernel.term == 5
    assert harness.request("c", 6, (3, 2))


def test_a_member_that_hears_a_leader_does_not_vote() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 3, (1, 0))
    assert not harness.request("c", 4)
    assert harness.replica.kernel.term == 3  # the member stays in the term of its leader
    assert harness.request("c", 4, transfer=True)


def test_a_repeated_vote_counts_once() -> None:
    harness = ReplicaHarness("b", "c", "d", "e")
    term = harness.campaign()
    for _ in range(3):
        harness.receive("b", "response_vote", term=term)
    assert not harness.replica.kernel.is_leader
    harness.receive("c", "response_vote", term=term)
    assert harness.replica.kernel.is_leader


def test_a_vote_of_another_term_does_not_count() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.campaign()
    harness.receive("b", "response_vote", term=term - 1)
    assert not harness.replica.kernel.is_leader


def test_a_member_does_not_campaign_without_a_majority_of_pre_votes() -> None:
    harness = ReplicaHarness("b", "c", "d", "e")
    for _ in range(20):
        harness.turn(0.5)
        for message in harness.sent("prevote", "b"):
            harness.receive("b", "prevote_ok", round=message["round"])
            harness.receive("b", "prevote_ok", round=message["round"])
    assert harness.replica.kernel.term == 0
    assert harness.sent("request_vote") == []


def test_a_silent_leader_is_forgotten_until_its_next_message() -> None:
    """The replica forgets the leader even if no other member can be elected."""
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0))
    assert harness.replica.kernel.leader == "b"
    harness.turn(0.2)
    assert harness.replica.kernel.leader == "b"
    for _ in range(3):
        harness.turn(0.7)
        assert harness.replica.kernel.leader is None
    harness.append("b", 1, (1, 0))
    assert (harness.replica.kernel.leader, harness.replica.kernel.term) == ("b", 1)


def test_a_disconnected_leader_is_forgotten_even_without_an_election() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0))
    harness.replica.disconnected("b", harness.now_s)
    harness.turn(0.05)
    assert (harness.replica.kernel.leader, harness.replica.kernel.term) == (None, 1)


def test_a_split_vote_is_repeated_soon() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.campaign()
    assert not harness.request("b", term)
    assert harness.replica.next_due_s() <= harness.now_s + 0.041
    harness.turn(0.05)
    assert harness.sent("prevote")


def test_a_member_that_has_just_voted_does_not_campaign_against_its_candidate() -> None:
    """The member waits, even if it was a candidate itself in the term before."""
    for was_candidate in (False, True):
        harness = ReplicaHarness("b", "c")
        term = harness.campaign() if was_candidate else 0
        assert harness.request("b", term + 1)
        assert not harness.request("c", term + 1)
        harness.turn(0.1)
        assert (harness.sent("prevote"), harness.sent("request_vote")) == ([], [])


def test_a_peer_in_an_old_term_learns_the_new_one() -> None:
    harness = ReplicaHarness("b", "c")
    harness.request("b", 5)
    log = {"last_log_index": 9, "last_log_term": 9}
    for kind, more in (("request_vote", {"transfer": False}), ("prevote", {"round": 7})):
        harness.receive("c", kind, term=4, **log, **more)
        assert [message["term"] for message in harness.sent("term_notice", "c")] == [5]
    harness.receive("c", "prevote", term=5, round=7, **log)
    assert harness.sent("term_notice", "c"), "a campaign needs a term after 5"
    harness.receive("c", "prevote", term=6, round=7, **log)
    assert not harness.sent("term_notice")


def test_a_candidate_with_its_pre_votes_asks_only_for_votes() -> None:
    harness = ReplicaHarness("b", "c")
    harness.campaign()
    assert {message["type"] for _, message in (*harness.last.early, *harness.last.late)} == {"request_vote"}


def lead_with_an_old_entry(harness: ReplicaHarness) -> tuple[int, int]:
    """Make the replica a leader whose log holds an uncommitted entry of an older term. Returns (the leader's term, the
    index of the first entry of this term).
    """
    harness.append("b", 1, (1, 0), (command(b"old"), 2, 1))
    term = harness.lead()
    assert harness.replica.journal.last == (3, term)
    return term, 3


def test_an_entry_of_an_old_term_is_not_committed_by_count() -> None:
    """Figure 8 of the Raft paper: a later leader may still replace an entry of an old term that a majority has."""
    harness = ReplicaHarness("b", "c")
    _, own = lead_with_an_old_entry(harness)
    harness.acknowledge("b", 2)
    harness.acknowledge("c", 2)
    harness.turn()
    assert harness.replica.kernel.commit == 1
    harness.acknowledge("b", own)
    harness.turn()
    assert harness.replica.kernel.commit == own
    assert harness.machine.values == [b"old"]


def lead_with_a_committed_log() -> tuple[ReplicaHarness, int]:
    """Return (leader, its last index). The followers have the whole log, and know that it is committed."""
    harness = ReplicaHarness("b", "c")
    harness.lead()
    index = harness.replica.journal.last[0]
    for peer in harness.peers:
        harness.acknowledge(peer, index)
    harness.turn(ANNOUNCE_AFTER_S)
    return harness, index


def test_the_next_entries_carry_the_commit_index() -> None:
    harness, index = lead_with_a_committed_log()
    harness.replica.propose([(1, b"one")])
    harness.turn()
    harness.acknowledge("b", index + 1)
    assert harness.replica.kernel.commit == index + 1
    assert harness.sent("append_entries") == []
    harness.replica.propose([(2, b"two")])
    harness.turn()
    assert [m["commit_index"] for m in harness.sent("append_entries")] == [index + 1] * 2


def test_followers_learn_the_commit_index_soon_without_new_entries() -> None:
    harness, index = lead_with_a_committed_log()
    harness.replica.propose([(1, b"one")])
    harness.turn()
    harness.acknowledge("b", index + 1)
    assert harness.replica.next_due_s() <= harness.now_s + ANNOUNCE_AFTER_S
    harness.turn(ANNOUNCE_AFTER_S)
    announced = [(m["prevLogIdx"], m["commit_index"], m["quiet"]) for m in harness.sent("append_entries")]
    assert announced == [(index + 1, index + 1, True)] * 2, "no answer is needed"
    assert harness.replica.next_due_s() > harness.now_s + ANNOUNCE_AFTER_S


def test_a_follower_whose_proposal_is_committed_learns_it_at_once() -> None:
    harness, index = lead_with_a_committed_log()
    harness.receive("c", "propose", items=((1, b"one"),))
    harness.acknowledge("b", index + 1)
    assert [m["commit_index"] for m in harness.sent("append_entries", "c")] == [index + 1]
    harness.replica.propose([(2, b"two")])
    harness.turn()
    harness.acknowledge("b", index + 2)
    assert harness.sent("append_entries") == [], "no follower waits for a proposal of the leader"


def test_counting_old_terms_breaks_the_test_of_figure_8(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replica, "Kernel", CommitsOldTermsByCount)
    harness = ReplicaHarness("b", "c")
    lead_with_an_old_entry(harness)
    harness.acknowledge("b", 2)
    harness.turn()
    assert harness.replica.kernel.commit == 2


def test_acknowledgements_of_another_term_do_not_count() -> None:
    harness = ReplicaHarness("b", "c")
    term, own = lead_with_an_old_entry(harness)
    harness.acknowledge("b", own, _t=term - 1)
    harness.acknowledge("c", own, _t=term + 1)
    harness.turn()
    assert (harness.replica.kernel.match_index("b"), harness.replica.kernel.commit) == (0, 1)


def test_counting_old_acknowledgements_commits_too_early(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replica, "LeaderReplication", CountsAnswersOfOtherTerms)
    harness = ReplicaHarness("b", "c")
    term, own = lead_with_an_old_entry(harness)
    harness.acknowledge("b", own, _t=term - 1)
    harness.turn()
    assert harness.replica.kernel.commit == own


def test_a_follower_that_lost_its_tail_loses_its_match_index() -> None:
    harness = ReplicaHarness("b", "c", "d", "e")
    _, own = lead_with_an_old_entry(harness)
    harness.acknowledge("b", own)
    assert harness.replica.kernel.match_index("b") == own
    harness.receive("b", "next_node_idx", next_node_idx=2, reset=True, success=False, step=0)
    assert harness.replica.kernel.match_index("b") == 1
    harness.acknowledge("c", own)
    harness.turn()
    assert harness.replica.kernel.commit == 1


def test_a_second_leader_in_one_term_is_a_safety_violation() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    with pytest.raises(SafetyViolation, match=f"b leads term {term}, and so does this member"):
        harness.append("b", term, (1, 0))


def test_a_leader_follows_the_leader_of_a_later_term() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    harness.append("b", term + 1, (1, 0))
    assert (harness.replica.kernel.leader, harness.replica.kernel.term) == ("b", term + 1)


def test_a_new_leader_replaces_uncommitted_entries() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), (command(b"keep"), 2, 1), (command(b"lose"), 3, 1), commit=2)
    harness.append("c", 2, (2, 1), (b"\x01", 3, 2), (command(b"new"), 4, 2), commit=4)
    harness.turn()
    assert harness.machine.values == [b"keep", b"new"]
    harness.lose_power()
    assert harness.replica.journal.last == (4, 2)


def test_entries_that_arrive_twice_are_in_the_log_once() -> None:
    harness = ReplicaHarness("b", "c")
    one, two, three = ((command(value), index, 1) for index, value in enumerate((b"1", b"2", b"3"), 2))
    harness.append("b", 1, (1, 0), one, two)
    harness.append("b", 1, (1, 0), one, two, three, commit=4)
    assert (harness.replica.journal[1:], harness.machine.values) == ([one, two, three], [b"1", b"2", b"3"])


def test_an_old_leader_learns_of_the_later_term() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 5, (1, 0))
    harness.append("c", 3, (1, 0))
    assert harness.sent("term_notice", "c")[0]["term"] == 5
    assert harness.sent("next_node_idx", "c") == []


def test_a_leader_that_learns_of_a_later_term_becomes_a_follower() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    harness.receive("b", "term_notice", term=term + 4)
    assert not harness.replica.kernel.is_leader
    assert harness.replica.kernel.term == term + 4


def test_entries_are_sent_before_the_flush_and_acknowledged_after_it() -> None:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    harness.replica.propose([(1, b"x")])
    out = harness.replica.step(harness.now_s, 0)
    assert {m["type"] for _, m in out.early} == {"append_entries"}
    assert harness.replica.journal.dirty
    follower = ReplicaHarness("b", "c")
    follower.deliver(
        "b", "append_entries", term=2, commit_index=1, prevLogIdx=1, prevLogTerm=0,
        entries=((command(b"x"), 2, 2),), quiet=False, step=1,
    )  # fmt: skip
    out = follower.replica.step(follower.now_s, 0)
    assert out.early == []
    assert "next_node_idx" in {m["type"] for _, m in out.late}
    assert follower.replica.journal.dirty


def test_an_only_voter_tells_its_learner_about_a_commit_after_the_flush() -> None:
    """If the learner knew earlier, a crash of the leader could lose an entry that the learner counts as committed. The
    learner would then stop for good.
    """
    harness = ReplicaHarness()
    harness.wall_ms = 0
    harness.turn(1.0)
    learner = Seat("l", "l", "l:1", Role.LEARNER, Role.LEARNER)
    assert harness.replica.change((*harness.replica.configuration.seats, learner)) is None
    harness.replica.connected("l", harness.now_s)
    harness.turn()
    harness.acknowledge("l", harness.replica.journal.last[0])
    assert harness.replica.change((harness.replica.configuration.seats[0], replace(learner, address="l:2"))) is None
    out = harness.replica.step(harness.now_s, 0)
    assert harness.replica.journal.dirty
    assert out.early == []
    assert [m["commit_index"] for _, m in out.late] == [harness.replica.journal.last[0]]


def test_a_leader_forgets_the_progress_of_a_removed_learner() -> None:
    harness = ReplicaHarness()
    harness.turn(1.0)
    alone = harness.replica.configuration.seats
    for name in ("l1", "l2", "l3"):
        for seats in (alone, (*alone, Seat(name, name, f"{name}:1", Role.LEARNER, Role.VOTER))):
            harness.replica.change(seats)
            while harness.turn().more:
                pass
    assert list(harness.replica._changes._rounds) == ["l3"]


def test_a_follower_with_a_full_disk_does_not_acknowledge() -> None:
    harness = ReplicaHarness("b", "c")
    harness.disk.full = True
    with pytest.raises(OSError, match="No space"):
        harness.append("b", 2, (1, 0), (command(b"x"), 2, 2))
    # The flush raised an error, so the messages that wait for a flush were not sent.
    assert harness.sent("next_node_idx") == []
    harness.disk.full = False
    harness.boot()
    assert harness.replica.journal.last == (1, 0)


def test_a_single_member_waits_for_its_election_without_a_busy_loop() -> None:
    harness = ReplicaHarness()
    harness.turn(1.0)
    harness.turn()
    harness.lose_power()
    kernel = harness.replica.kernel
    assert kernel.commit < harness.replica.journal.last[0], "only a leader can know that its entries are committed"
    assert (kernel.is_leader, harness.last.more) == (False, False)


def test_an_only_voter_leads_as_soon_as_it_starts() -> None:
    harness = ReplicaHarness()
    for _ in range(2):
        harness.replica.start(harness.now_s)
        harness.turn()
        assert harness.replica.kernel.is_leader
        harness.turn()
        harness.lose_power()


@pytest.mark.parametrize("doubt", ["other voters", "copy"])
def test_a_member_that_may_have_a_leader_waits_for_it_after_its_start(doubt: str) -> None:
    harness = ReplicaHarness("b", "c") if doubt == "other voters" else ReplicaHarness()
    if doubt == "copy":
        harness.replica.start_as_possible_copy(harness.now_s)
    harness.replica.start(harness.now_s)
    harness.turn()
    assert (harness.replica.campaigns, harness.sent("prevote")) == (0, [])


def test_a_single_member_goes_on_until_its_proposals_are_applied() -> None:
    harness = ReplicaHarness()
    harness.lead()
    while harness.turn().more:
        pass
    harness.replica.propose([(1, b"x")])
    steps = 1
    while harness.turn().more:
        steps += 1
    assert harness.machine.values == [b"x"]
    assert steps <= 3
    assert harness.replica.next_due_s() > harness.now_s + ANNOUNCE_AFTER_S, "nobody waits for the commit index"


def test_heartbeats_ask_only_followers_that_lag_for_an_answer() -> None:
    """One of ACKNOWLEDGE_EVERY heartbeats asks all followers, so that the leader knows which of them are alive."""
    harness = ReplicaHarness("b", "c")
    harness.lead()
    harness.acknowledge("b", harness.replica.journal.last[0])
    quiet: dict[str, list[bool]] = {"b": [], "c": []}
    for _ in range(ACKNOWLEDGE_EVERY):
        harness.turn(0.06)
        for peer, seen in quiet.items():
            seen += [message["quiet"] for message in harness.sent("append_entries", peer)]
    assert sorted(quiet["b"]) == [False, True, True, True]
    assert quiet["c"] == [False] * ACKNOWLEDGE_EVERY
    harness.replica.transfer_leadership("c", harness.now_s + 9)
    for _ in range(ACKNOWLEDGE_EVERY):
        harness.turn(0.06)
        assert [message["quiet"] for message in harness.sent("append_entries", "b")] == [False], (
            "a transfer needs the answers"
        )


def test_a_follower_answers_a_heartbeat_that_does_not_match_its_log() -> None:
    harness = ReplicaHarness("b", "c")
    heartbeat = {"term": 2, "commit_index": 1, "entries": (), "quiet": True, "step": 1}
    harness.receive("b", "append_entries", prevLogIdx=1, prevLogTerm=0, **heartbeat)
    assert harness.sent("next_node_idx") == []
    harness.receive("b", "append_entries", prevLogIdx=5, prevLogTerm=2, **heartbeat)
    assert [message["success"] for message in harness.sent("next_node_idx")] == [False]


def test_a_restarted_follower_asks_only_for_the_entries_that_it_lacks() -> None:
    """A restart resets the follower's commit index. If the follower asked for all entries after that index, the leader
    might have to send a snapshot.
    """
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), *((command(b"x"), index, 1) for index in range(2, 8)), commit=7)
    harness.lose_power()
    assert harness.replica.kernel.commit == 1
    harness.append("c", 2, (9, 2), commit=9)
    assert [(m["next_node_idx"], m["reset"]) for m in harness.sent("next_node_idx", "c")] == [(8, True)]


def test_an_acknowledgement_returns_the_step_of_the_leader() -> None:
    harness = ReplicaHarness("b", "c")
    entry = (command(b"x"), 2, 1)
    message = {"term": 1, "commit_index": 1, "quiet": False}
    harness.receive("b", "append_entries", prevLogIdx=1, prevLogTerm=0, entries=(entry,), step=7, **message)
    fields = ("next_node_idx", "reset", "success", "step")
    assert [[m[name] for name in fields] for m in harness.sent("next_node_idx")] == [[3, False, True, 7]]
    harness.receive("b", "append_entries", prevLogIdx=2, prevLogTerm=1, entries=(), step=8, **message)
    assert [[m[name] for name in fields] for m in harness.sent("next_node_idx")] == [[3, False, True, 8]]
    harness.receive("b", "append_entries", prevLogIdx=5, prevLogTerm=1, entries=(), step=9, **message)
    assert [[m[name] for name in fields] for m in harness.sent("next_node_idx")] == [[3, True, False, 9]]


def test_a_message_to_a_peer_without_a_connection_is_dropped() -> None:
    harness = ReplicaHarness("b", "c")
    harness.replica.disconnected("b", harness.now_s)
    for peer in "bc":
        harness.replica.mail(peer, "greeting", 1)
    harness.turn()
    assert [peer for peer, _ in harness.last.late] == ["c"]


def test_messages_to_a_follower_that_needs_a_snapshot_do_not_refer_to_dropped_entries() -> None:
    harness = ReplicaHarness("b", "c", journal=partial(Journal, tail_entries=0))
    harness.lead()
    harness.acknowledge("b", harness.replica.journal.last[0])
    writer = harness.replica.begin_snapshot()
    writer.seal()
    writer.sync()
    harness.replica.storage.snapshot_published(writer.publish().index)
    assert harness.replica.journal.base[0] == 2
    harness.receive("c", "next_node_idx", next_node_idx=2, reset=True, success=False, step=0)
    harness.replica.propose([(1, b"x")])
    harness.turn()
    sent = harness.sent("append_entries", "c")
    harness.acknowledge("b", harness.replica.journal.last[0])
    sent += harness.sent("append_entries", "c")
    for wait_s in (ANNOUNCE_AFTER_S, 0.06):
        harness.turn(wait_s)
        sent += harness.sent("append_entries", "c")
    assert {(message["prevLogIdx"], message["quiet"]) for message in sent} == {(None, False)}
    store = harness.replica.storage.snapshots
    (info,) = store.all()
    assert [message["digest"] for message in harness.sent("snapshot_offer", "c")] == [info.digest]
    assert not harness.replica.storage.snapshot_wanted
    store.remove(info)
    harness.turn(0.06)
    assert harness.sent("snapshot_offer") == []
    assert harness.replica.storage.snapshot_wanted, "this member writes a snapshot for the follower soon"
    harness.turn()
    assert harness.sent("append_entries") == [], "until then, the follower gets only heartbeats"


def test_a_request_for_a_snapshot_that_was_removed_gets_no_answer() -> None:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    harness.receive("b", "snapshot_get", index=5, last_term=1, offset=0)
    assert harness.last.early == []
    assert harness.last.late == []


def test_the_entries_that_are_not_applied_are_known_after_a_snapshot() -> None:
    harness = ReplicaHarness("b", "c", journal=partial(Journal, tail_entries=0))
    harness.append("b", 2, (1, 0), (command(b"x"), 2, 2), (command(b"y"), 3, 2), commit=3)
    writer = harness.replica.begin_snapshot()
    writer.seal()
    writer.sync()
    harness.replica.storage.snapshot_published(writer.publish().index)
    assert (harness.replica.journal.base[0], harness.replica.unapplied) == (3, [])
    new = (command(b"z"), 4, 2), (command(b"z"), 5, 2)
    harness.append("b", 2, (3, 2), *new, commit=3)
    assert harness.replica.unapplied == list(new)


def test_a_restarted_member_cannot_cut_entries_that_its_snapshot_covers() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 2, (1, 0), (command(b"x"), 2, 2), (command(b"y"), 3, 2), (command(b"z"), 4, 2), commit=3)
    writer = harness.replica.begin_snapshot()
    writer.seal()
    writer.sync()
    harness.replica.storage.snapshot_published(writer.publish().index)
    harness.boot()
    journal = harness.replica.journal
    assert (harness.replica.kernel.commit, journal.base[0], journal.last[0]) == (3, 1, 4)
    with pytest.raises(AssertionError, match="entry 3 is committed"):
        journal.deleteEntriesFrom(2)


def test_a_leader_with_a_full_queue_returns_the_numbers_of_refused_proposals() -> None:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    harness.replica.transfer_leadership("nobody", harness.now_s + 9)  # a transfer holds back all proposals
    harness.replica.propose([(seq, b"x") for seq in range(QUEUE_MAX + 2)])
    assert harness.turn().busy == [QUEUE_MAX, QUEUE_MAX + 1]
    harness.receive("b", "propose", items=((7, b"y"),))
    assert harness.sent("busy", "b")[0]["seqs"] == (7,)


def test_large_proposals_travel_in_several_messages() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 2, (1, 0))
    harness.replica.propose([(seq, bytes(100_000)) for seq in range(50)])
    harness.turn()
    sent = harness.sent("propose", "b")
    assert len(sent) > 10
    assert [seq for m in sent for seq, _ in m["items"]] == list(range(50))


def test_a_read_waits_until_a_majority_has_confirmed_the_leader_after_the_request() -> None:
    harness = ReplicaHarness("b", "c", "d", "e")
    harness.lead()
    own = harness.replica.journal.last[0]
    for peer in "bc":
        harness.acknowledge(peer, own, step=1)
    harness.turn()
    harness.replica.read(77)
    assert harness.turn().reads == []
    step = harness.sent("append_entries", "b")[0]["step"]
    assert harness.acknowledge("b", own, step=step - 1).reads == []
    assert harness.acknowledge("d", own, step=step - 1).reads == []
    assert harness.acknowledge("b", own, step=step).reads == []
    assert harness.acknowledge("b", own, step=step).reads == []
    assert harness.acknowledge("d", own, step=step).reads == [(77, own)]


def test_the_leader_answers_the_reads_of_its_followers() -> None:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    own = harness.replica.journal.last[0]
    harness.acknowledge("b", own)
    for peer, number in (("b", 7), ("c", 7), ("c", 8)):
        harness.deliver(peer, "read", id=number)
    harness.turn()
    assert harness.sent("read_at") == []
    step = harness.sent("append_entries", "b")[0]["step"]
    assert harness.acknowledge("b", own, step=step).reads == []
    answers = {peer: [(m["id"], m["index"]) for m in harness.sent("read_at", peer)] for peer in "bc"}
    assert answers == {"b": [(7, own)], "c": [(7, own), (8, own)]}


def test_a_member_that_does_not_lead_refuses_the_reads_of_others() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0))
    harness.receive("c", "read", id=7)
    assert [(m["id"], m["index"]) for m in harness.sent("read_at", "c")] == [(7, None)]


def test_a_leader_that_is_replaced_refuses_the_reads_that_wait() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    harness.receive("b", "read", id=7)
    harness.append("c", term + 1, (1, 0))
    assert [(m["id"], m["index"]) for m in harness.sent("read_at", "b")] == [(7, None)]
    assert harness.last.reads == []


def test_each_forwarded_read_is_answered_once() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0))
    harness.replica.read(5)
    harness.turn()
    assert harness.receive("b", "read_at", id=6, index=9).reads == []
    assert harness.receive("b", "read_at", id=5, index=9).reads == [(5, 9)]
    assert harness.receive("b", "read_at", id=5, index=9).reads == []


def test_a_forwarded_read_fails_when_there_is_a_new_leader() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0))
    harness.replica.read(5)
    harness.turn()
    assert harness.append("b", 1, (1, 0)).reads == []
    assert harness.append("c", 2, (1, 0)).reads == [(5, None)]
    assert harness.receive("b", "read_at", id=5, index=9).reads == []


def test_a_forwarded_read_fails_when_the_leader_falls_silent() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0))
    harness.replica.read(5)
    assert harness.turn(0.1).reads == []
    assert harness.turn(1.0).reads == [(5, None)]
    assert harness.receive("b", "read_at", id=5, index=9).reads == []


def test_a_read_in_a_cluster_of_two_needs_the_other_member() -> None:
    harness = ReplicaHarness("b")
    harness.lead()
    own = harness.replica.journal.last[0]
    harness.acknowledge("b", own)
    harness.replica.read(77)
    assert harness.turn().reads == []
    step = harness.sent("append_entries", "b")[0]["step"]
    assert harness.acknowledge("b", own, step=step).reads == [(77, own)]


def test_a_deposed_leader_does_not_answer_reads() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    harness.replica.read(5)
    harness.turn()
    assert harness.receive("b", "term_notice", term=term + 1).reads == [(5, None)]


def test_a_read_without_a_leader_fails_at_once() -> None:
    harness = ReplicaHarness("b", "c")
    harness.replica.read(5)
    assert harness.turn().reads == [(5, None)]


def test_a_forwarded_read_fails_when_the_connection_to_the_leader_ends() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0))
    harness.replica.read(5)
    harness.turn()
    assert harness.sent("read", "b")
    harness.replica.disconnected("c", harness.now_s)
    assert harness.turn().reads == []
    assert harness.replica.kernel.leader == "b"
    harness.replica.disconnected("b", harness.now_s)
    harness.replica.read(6)  # the member still counts "b" as the leader, but cannot reach it
    assert harness.turn().reads == [(5, None), (6, None)]


def test_leadership_is_transferred_to_a_voter_with_the_whole_log() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    harness.acknowledge("c", harness.replica.journal.last[0])
    harness.replica.transfer_leadership(None, harness.now_s + 1)
    harness.turn()
    assert harness.sent("timeout_now", "b") == []
    assert harness.sent("timeout_now", "c")[0]["term"] == term


def test_only_an_acknowledgement_with_new_information_needs_a_step() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    index = harness.replica.journal.last[0]
    answer = {"type": "next_node_idx", "_t": term, "_w": 0, "next_node_idx": index + 1, "reset": False, "success": True}

    def needs_step(**fields: Any) -> bool:
        return harness.replica.receive("b", answer | {"step": 0} | fields, harness.now_s)

    assert not needs_step(_t=term + 1)
    assert [needs_step(), needs_step()] == [True, False]
    assert needs_step(reset=True), "the follower has lost entries"
    harness.turn()
    harness.replica.read(5)
    assert needs_step(), "the read waits for acknowledgements"
    harness.turn()
    step = harness.sent("append_entries", "b")[0]["step"]
    assert harness.acknowledge("b", index, step=step).reads == [(5, index)]
    assert not needs_step()
    harness.replica.transfer_leadership("c", harness.now_s + 1)
    assert needs_step(), "the transfer waits for acknowledgements"


def test_only_a_heartbeat_with_news_needs_a_step() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), (command(b"x"), 2, 1))
    heartbeat = {
        "type": "append_entries", "_t": 1, "_w": 0, "term": 1, "commit_index": 1, "prevLogIdx": 2, "prevLogTerm": 1,
        "entries": (), "quiet": True, "step": 1,
    }  # fmt: skip

    def needs_step(**fields: Any) -> bool:
        return harness.replica.receive("b", heartbeat | fields, harness.now_s)

    assert not needs_step()
    assert needs_step(quiet=False), "the leader waits for an answer"
    assert needs_step(commit_index=2)
    assert not needs_step(commit_index=2)
    harness.replica.journal.setCurrentTerm(1, "b")
    assert needs_step(commit_index=2), "the journal holds records that are not on the disk"
    assert needs_step(_t=2, term=2), "there is a new term"


def test_the_leadership_goes_only_to_the_named_voter() -> None:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    harness.acknowledge("b", harness.replica.journal.last[0])
    harness.replica.transfer_leadership("c", harness.now_s + 1)
    harness.turn()
    assert harness.sent("timeout_now", "b") == []
    harness.acknowledge("c", harness.replica.journal.last[0])
    assert harness.sent("timeout_now", "c")
    assert harness.sent("timeout_now", "b") == []


def test_a_transfer_goes_to_a_voter_that_can_be_reached() -> None:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    for peer in harness.peers:
        harness.acknowledge(peer, harness.replica.journal.last[0])
    harness.replica.disconnected("b", harness.now_s)
    harness.replica.transfer_leadership(None, harness.now_s + 1)
    harness.turn()
    assert harness.sent("timeout_now", "c")


def test_a_transfer_ends_with_the_term_of_its_leader() -> None:
    harness = ReplicaHarness("b", "c")
    term = harness.lead()
    harness.replica.transfer_leadership("c", harness.now_s + 60)
    harness.append("b", term + 1, (1, 0))
    harness.lead()
    last = harness.replica.journal.last[0]
    harness.replica.propose([(1, b"x")])
    harness.turn()
    assert harness.replica.journal.last[0] == last + 1, "the transfer has ended with its term, so proposals go on"


def test_a_new_leader_whose_clock_differs_offers_the_leadership_once() -> None:
    """The clocks of the two members differ. The new leader does not know which clock is wrong.

    The follower may know it, because it may have seen one clock jump. So the leader offers the leadership to the
    follower. If the follower does not take over, the leader goes on with its own clock.
    """
    harness = ReplicaHarness("b")
    harness.lead()  # the messages of "b" say that its clock is about 1,000 s behind the leader's
    harness.replica.propose([(1, b"x")])
    harness.acknowledge("b", harness.replica.journal.last[0])
    assert harness.sent("timeout_now", "b")
    assert harness.replica.journal.last[0] == 2, "the proposal is not in the log yet"
    for _ in range(2):  # "b" does not take over
        harness.turn(CLOCK_HOLD_S / 2)
        harness.acknowledge("b", 2)
    assert (harness.sent("timeout_now", "b"), harness.replica.journal.last[0]) == ([], 3)


def test_a_leader_whose_clock_agrees_keeps_the_leadership() -> None:
    harness = ReplicaHarness("b")
    harness.wall_ms = 0
    harness.lead()
    harness.acknowledge("b", harness.replica.journal.last[0])
    assert harness.sent("timeout_now", "b") == []


def test_a_member_that_is_asked_to_take_over_campaigns_at_once() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 2, (1, 0))
    harness.receive("b", "timeout_now", term=2)
    request = harness.sent("request_vote", "c")
    assert request
    assert (request[0]["term"], request[0]["transfer"]) == (3, True)


def test_only_the_leader_can_transfer_its_leadership() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 2, (1, 0))
    harness.receive("c", "timeout_now", term=2)
    assert harness.sent("request_vote") == []


def test_a_transfer_of_an_old_term_does_nothing() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 2, (1, 0))
    harness.receive("b", "timeout_now", term=1)
    assert (harness.sent("request_vote"), harness.replica.kernel.leader) == ([], "b")


def test_a_member_with_an_incomplete_journal_does_not_take_over() -> None:
    harness = ReplicaHarness("b", "c", disk=new_disk())
    harness.append("b", 2, (1, 0))
    harness.receive("b", "timeout_now", term=2)
    assert (harness.sent("request_vote"), harness.replica.kernel.leader) == ([], "b")


def test_a_journal_is_complete_once_it_has_a_committed_entry_of_the_leaders_term() -> None:
    """The leader may not have committed its whole log yet, so a committed entry of an older term proves nothing."""
    harness = ReplicaHarness("b", "c", disk=new_disk())
    harness.append("b", 2, (1, 0), (command(b"old"), 2, 1), commit=2)
    assert harness.replica.journal.incomplete
    harness.append("b", 2, (2, 1), (command(b"new"), 3, 2), commit=2)
    assert harness.replica.journal.incomplete
    harness.append("b", 2, (3, 2), commit=3)
    assert not harness.replica.journal.incomplete


def test_a_journal_is_complete_as_soon_as_entries_arrive_after_such_a_commit() -> None:
    harness = ReplicaHarness("b", "c", disk=new_disk())
    first, second = (command(b"x"), 2, 2), (command(b"y"), 3, 2)
    harness.append("b", 2, (1, 0), first)
    harness.append("b", 2, (2, 2), second, commit=2)
    assert not harness.replica.journal.incomplete


def test_messages_have_the_term_and_the_clock_of_their_sender() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 5, (1, 0))
    harness.replica.mail("c", "greeting", 1)
    harness.turn()
    assert [(m["_t"], m["_w"]) for m in harness.sent("mail")] == [(5, int(harness.now_s * 1_000))]


def test_a_new_leader_completes_its_journal_with_its_first_commit() -> None:
    harness = ReplicaHarness("b", "c", disk=new_disk())
    harness.lead()
    assert harness.replica.journal.incomplete
    harness.acknowledge("b", harness.replica.journal.last[0])
    assert not harness.replica.journal.incomplete


@pytest.mark.parametrize(
    ("entry", "said"),
    [
        (
            b"\x00" + pack((BATCH_FORMAT + 1, 0, ())),
            f"entry 3 of the log is of format {BATCH_FORMAT + 1}, but this version",
        ),
        (b"\x09", "entry 3 of the log is of kind 9, which this version does not know"),
    ],
)
def test_a_member_stops_before_an_entry_that_it_cannot_read(entry: bytes, said: str) -> None:
    harness = ReplicaHarness("b", "c")
    with pytest.raises(TooOld, match=said):
        harness.append("b", 1, (1, 0), (command(b"x"), 2, 1), (entry, 3, 1), commit=3)
    assert (harness.machine.values, harness.replica.kernel.applied) == ([b"x"], 2)


def test_a_new_connection_tells_the_peer_where_the_log_ends() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 3, (1, 0), (command(b"x"), 2, 3))
    harness.receive("c", "read", id=1)
    assert harness.replica.clocks.peers == 2
    harness.replica.disconnected("c", harness.now_s)
    assert not harness.replica.receive("c", {"type": "read", "_t": 3, "_w": 0, "id": 1}, harness.now_s)
    assert harness.replica.clocks.peers == 1, "the clock of a peer that cannot be reached proves nothing"
    harness.replica.connected("c", harness.now_s)
    harness.turn()
    assert [(m["last_log_index"], m["last_log_term"]) for m in harness.sent("position", "c")] == [(2, 3)]
    assert harness.sent("read_at") == []


def test_a_late_turn_does_not_start_an_election() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 2, (1, 0))
    harness.now_s += 30
    harness.last = harness.replica.step(harness.now_s, 0, late=True)
    assert harness.sent("prevote") == []
    waits_s = harness.replica.next_due_s() - harness.now_s
    assert waits_s == pytest.approx(0.1), "the messages of two heartbeats may be waiting"
    harness.turn(0.5)
    assert harness.sent("prevote")


def test_a_malformed_message_raises_a_protocol_error() -> None:
    harness = ReplicaHarness("b", "c")
    with pytest.raises(ProtocolError):
        harness.replica.receive("b", ["append_entries"], harness.now_s)
