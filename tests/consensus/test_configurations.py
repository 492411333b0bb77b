"""The members of the cluster: configurations in the log, allowed changes, and which votes count."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import pytest

from peercron.consensus.configurations import Configurations, decode, encode, founding, objection
from peercron.consensus.journal import Journal
from peercron.consensus.log_entry import BLANK
from peercron.core.limits import MEMBERS_MAX
from peercron.core.model.members import Configuration, Role, Seat
from peercron.errors import TooOld
from peercron.formats.wire.untyped_msgpack import pack
from tests.consensus.replica_harness import ReplicaHarness, command, new_disk, voters


def learner(name: str, becomes: Role = Role.VOTER) -> Seat:
    return Seat(name, name, f"{name}:1", Role.LEARNER, becomes)


def entry(index: int, configuration: Configuration, term: int = 1) -> tuple[bytes, int, int]:
    return encode(configuration), index, term


# These tests use the code for configurations directly. They start no replica.


def test_a_configuration_survives_a_round_trip() -> None:
    configuration = Configuration((*voters("a", "b").seats, learner("c", Role.WITNESS)), recoveries=3)
    assert decode(encode(configuration)) == configuration


def test_this_version_is_too_old_for_a_newer_format() -> None:
    with pytest.raises(TooOld, match="format 2"):
        decode(b"\x02" + pack((2, ())))


def test_the_newest_configuration_is_in_effect_until_it_is_cut() -> None:
    known = Configurations(1, voters("a"))
    known.append([(command(b"x"), 2, 1), entry(3, voters("a", "b")), (command(b"y"), 4, 1)])
    assert (known.acting, known.acting_index) == (voters("a", "b"), 3)
    assert known.at(2) == voters("a")
    assert known.at(4) == voters("a", "b")
    assert not known.cut(3)
    assert known.cut(2)
    assert known.acting == voters("a")


def test_configurations_before_a_committed_one_are_dropped() -> None:
    known = Configurations(1, voters("a"))
    known.append([entry(3, voters("a", "b")), entry(5, voters("b"))])
    known.forget_before(4)
    assert known.index_at(4) == 3
    with pytest.raises(AssertionError):
        known.cut(2)


@pytest.mark.parametrize(
    ("after", "said"),
    [
        (("a", "b", "c", "d"), None),
        (("a", "b"), None),
        (("a", "b", "c", "d", "e"), "one at a time"),
        (("a", "b", "d"), "one at a time"),
        (("b", "c"), "transfer the leadership first"),
        ((), "no voter"),
        (("a", "b", "c", "c"), "the id c"),
    ],
)
def test_voters_change_one_at_a_time_and_the_leader_stays(after: tuple[str, ...], said: str | None) -> None:
    objected = objection(voters("a", "b", "c"), voters(*after).seats, "a")
    assert (objected is None) if said is None else (said in (objected or ""))


def test_a_voter_cannot_become_a_learner() -> None:
    before = voters("a", "b", "c")
    seats = (*before.seats[:2], replace(before.seats[2], role=Role.LEARNER))
    assert "c would lose its vote but stay a member" in (objection(before, seats, "a") or "")


def test_the_number_of_members_is_limited() -> None:
    names = [f"m{number}" for number in range(MEMBERS_MAX + 1)]
    assert objection(voters(*names[:-2]), voters(*names[:-1]).seats, "m0") is None
    too_many = objection(voters(*names[:-1]), voters(*names).seats, "m0")
    assert too_many == f"a cluster has at most {MEMBERS_MAX} members"


def test_names_and_addresses_must_be_unique() -> None:
    before = voters("a")
    assert "the address a:1" in (objection(before, (*before.seats, Seat("b", "b", "a:1")), "a") or "")
    assert "the name a" in (objection(before, (*before.seats, Seat("b", "a", "b:1")), "a") or "")


def test_a_cluster_needs_a_voter_that_runs_jobs() -> None:
    seats = tuple(replace(seat, role=Role.WITNESS) for seat in voters("a").seats)
    assert "no voter that runs jobs" in (objection(voters("a"), seats, "a") or "")


# Configurations in a `ReplicaHarness`, which holds member "a".


def leading(*peers: str) -> ReplicaHarness:
    """Return a leader that has committed an entry of its own term."""
    harness = ReplicaHarness(*peers)
    harness.lead()
    settle(harness, *peers)
    return harness


def settle(harness: ReplicaHarness, *peers: str) -> None:
    for peer in peers:
        harness.acknowledge(peer, harness.replica.journal.last[0])
    harness.turn()
    assert harness.replica.configuration_settled


def test_a_change_takes_effect_at_once_and_the_next_one_waits_for_its_commit() -> None:
    harness = leading("b", "c")
    replica = harness.replica
    assert replica.change(voters("a", "b").seats) is None
    assert replica.configuration == voters("a", "b")
    assert replica.committed_configuration == voters("a", "b", "c")
    assert replica.kernel.quorum == 2
    assert "in progress" in (replica.change(voters("a").seats) or "")
    harness.acknowledge("b", replica.journal.last[0])
    assert harness.machine.configuration == voters("a", "b")
    assert replica.change(voters("a").seats) is None


def test_acknowledgements_of_a_removed_member_do_not_count() -> None:
    harness = leading("b", "c")
    harness.replica.change(voters("a", "b").seats)
    harness.acknowledge("c", harness.replica.journal.last[0])
    assert not harness.replica.configuration_settled


def test_a_new_leader_changes_members_only_after_its_first_commit() -> None:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    assert "does not lead" in (harness.replica.change(voters("a", "b").seats) or "")


def test_a_refused_change_leaves_the_log_as_it_is() -> None:
    harness = leading("b", "c")
    last = harness.replica.journal.last
    assert "one at a time" in (harness.replica.change(voters("a").seats) or "")
    harness.replica.transfer_leadership("nobody", harness.now_s + 0.1)
    during = harness.replica.change(voters("a", "b").seats)
    assert during == "a transfer of the leadership is in progress"
    assert harness.replica.journal.last == last
    harness.turn(0.11)
    assert harness.replica.change(voters("a", "b").seats) is None


def test_each_new_or_committed_configuration_is_reported_once() -> None:
    harness = ReplicaHarness("b", "c")
    assert harness.last.reconfigured, "after a start, the first step reports the configuration"
    harness.lead()
    settle(harness, "b")
    harness.replica.change(voters("a", "b").seats)
    reported = [harness.turn().reconfigured, harness.turn().reconfigured]
    reported.append(harness.acknowledge("b", harness.replica.journal.last[0]).reconfigured)
    assert [*reported, harness.turn().reconfigured] == [True, False, True, False]
    assert len(harness.replica._membership.configurations._known) == 1, "older configurations are dropped"


def test_a_learner_receives_the_log_but_does_not_count_for_the_quorum() -> None:
    harness = leading("b", "c")
    harness.replica.change((*voters("a", "b", "c").seats, learner("d")))
    harness.turn(0.06)
    assert not harness.sent("append_entries", "d"), "the learner is not connected yet"
    harness.replica.connected("d", harness.now_s)
    assert harness.replica.kernel.quorum == 2
    harness.turn(0.06)
    assert harness.sent("append_entries", "d")
    harness.acknowledge("d", harness.replica.journal.last[0])
    assert not harness.replica.configuration_settled


def test_a_learner_that_keeps_up_gets_its_vote() -> None:
    harness = leading("b", "c")
    harness.replica.change((*voters("a", "b", "c").seats, learner("d", Role.WITNESS)))
    harness.replica.connected("d", harness.now_s)
    settle(harness, "b")
    assert harness.replica.configuration.learners == ("d",)
    harness.acknowledge("d", harness.replica.journal.last[0])
    seat = harness.replica.configuration.seat("d")
    assert seat is not None
    assert seat.role is Role.WITNESS
    assert harness.replica.kernel.quorum == 3


@pytest.mark.parametrize("lacks", ["entries", "connection"])
def test_a_learner_gets_no_vote_without_the_whole_log_or_without_a_connection(lacks: str) -> None:
    harness = leading("b", "c")
    harness.replica.change((*voters("a", "b", "c").seats, learner("d")))
    harness.replica.connected("d", harness.now_s)
    last = harness.replica.journal.last[0]
    harness.turn()
    if lacks == "connection":
        harness.acknowledge("d", last)
        harness.replica.disconnected("d", harness.now_s)
    settle(harness, "b")
    if lacks == "entries":
        harness.acknowledge("d", last - 1)
    assert harness.replica.configuration.learners == ("d",)
    harness.replica.connected("d", harness.now_s)
    harness.acknowledge("d", last)
    assert harness.replica.configuration.learners == ()


def test_a_learner_that_is_to_stay_one_gets_no_vote() -> None:
    harness = leading("b", "c")
    harness.replica.change((*voters("a", "b", "c").seats, learner("d", Role.LEARNER)))
    harness.replica.connected("d", harness.now_s)
    settle(harness, "b")
    last = harness.replica.journal.last[0]
    harness.acknowledge("d", last)
    assert harness.replica.configuration.learners == ("d",)
    assert harness.replica.journal.last[0] == last, "no further configuration enters the log"


def test_a_slow_learner_needs_another_round_before_it_gets_a_vote() -> None:
    harness = leading("b", "c")
    harness.replica.change((*voters("a", "b", "c").seats, learner("d")))
    harness.replica.connected("d", harness.now_s)
    settle(harness, "b")
    harness.turn(0.4)
    harness.acknowledge("b", harness.replica.journal.last[0])
    harness.acknowledge("d", harness.replica.journal.last[0])
    assert harness.replica.configuration.learners == ("d",)
    harness.acknowledge("d", harness.replica.journal.last[0])
    assert harness.replica.configuration.learners == ()


@pytest.mark.parametrize(("round_s", "learners"), [(0.249, ()), (0.25, ("d",))])
def test_a_learner_must_catch_up_within_an_election_timeout(round_s: float, learners: tuple[str, ...]) -> None:
    harness = leading("b", "c")
    harness.replica._changes._round_s = 0.25
    harness.replica.change((*voters("a", "b", "c").seats, learner("d")))
    harness.replica.connected("d", harness.now_s)
    settle(harness, "b")
    harness.now_s += round_s
    harness.acknowledge("d", harness.replica.journal.last[0])
    assert harness.replica.configuration.learners == learners


def test_a_learner_that_was_a_member_before_is_measured_anew() -> None:
    harness = leading("b", "c")
    members = voters("a", "b", "c").seats
    for _ in range(2):
        assert harness.replica.change((*members, learner("d"))) is None
        harness.replica.connected("d", harness.now_s)
        settle(harness, "b")
        harness.acknowledge("d", harness.replica.journal.last[0])
        assert harness.replica.configuration.learners == ()
        settle(harness, "b", "c")
        assert harness.replica.change(members) is None
        settle(harness, "b")
        harness.turn(0.4)
        harness.acknowledge("b", harness.replica.journal.last[0])


def test_a_new_leader_measures_how_fast_a_learner_is_from_its_own_first_commit_on() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), entry(2, Configuration((*voters("a", "b", "c").seats, learner("d")))), commit=2)
    harness.replica.connected("d", harness.now_s)
    harness.lead()
    harness.turn(0.4)
    harness.acknowledge("b", harness.replica.journal.last[0])
    assert harness.replica.configuration.learners == ("d",)
    harness.acknowledge("d", harness.replica.journal.last[0])
    assert harness.replica.configuration.learners == ()


def test_a_configuration_cut_from_the_log_is_no_longer_in_effect() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), entry(2, voters("a", "b", "c", "d")))
    assert harness.replica.configuration.voters == ("a", "b", "c", "d")
    assert harness.replica.kernel.quorum == 3
    harness.append("c", 2, (1, 0), (command(b"x"), 2, 2))
    assert harness.replica.configuration == voters("a", "b", "c")
    assert (harness.replica.kernel.quorum, harness.replica.kernel.followers) == (2, ("b", "c"))


def test_an_uncommitted_configuration_is_in_effect_after_a_restart() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), entry(2, voters("a", "b", "c", "d")))
    harness.boot()
    assert harness.replica.configuration.voters == ("a", "b", "c", "d")
    assert harness.replica.committed_configuration == voters("a", "b", "c")


def test_a_snapshot_keeps_the_configuration_after_the_log_is_dropped() -> None:
    harness = leading("b", "c")
    harness.replica.change(voters("a", "b").seats)
    settle(harness, "b")
    writer = harness.replica.begin_snapshot()
    writer.seal()
    writer.sync()
    harness.replica.storage.snapshot_published(writer.publish().index)
    harness.boot()
    assert harness.replica.configuration == voters("a", "b")


def test_a_snapshot_holds_the_configuration_of_its_last_entry() -> None:
    """The member already uses a newer configuration, which is not committed. The snapshot must not contain it."""
    harness = leading("b", "c")
    harness.replica.change(voters("a", "b").seats)
    harness.turn()
    writer = harness.replica.begin_snapshot()
    info = writer.finish()
    assert harness.replica.storage.read_configuration(info) == voters("a", "b", "c")
    harness.replica.storage.snapshot_published(info.index)
    harness.boot()
    assert harness.replica.configuration == voters("a", "b")
    assert harness.replica.committed_configuration == voters("a", "b", "c")


def test_a_configuration_after_a_snapshot_must_still_be_committed() -> None:
    harness = ReplicaHarness("b", "c", journal=partial(Journal, tail_entries=0))
    harness.append("b", 9, (1, 0), (command(b"x"), 2, 9), commit=2)
    harness.replica.storage.snapshot_published(harness.replica.begin_snapshot().finish().index)
    harness.append("b", 9, (2, 9), entry(3, voters("a", "b"), 9), commit=2)
    assert harness.replica.committed_configuration == voters("a", "b", "c")
    assert not harness.replica.configuration_settled
    harness.append("b", 9, (3, 9), commit=3)
    assert harness.replica.committed_configuration == voters("a", "b")
    assert harness.replica.configuration_settled


def test_the_configuration_of_a_snapshot_takes_effect_when_it_is_installed() -> None:
    leader = leading("b", "c")
    leader.replica.change(voters("a", "b").seats)
    settle(leader, "b")
    writer = leader.replica.begin_snapshot()
    writer.seal()
    writer.sync()
    leader.replica.storage.snapshot_published(writer.publish().index)
    leader.replica.offer_snapshot("b")
    (offer,) = (message for _, message in leader.turn().late if message["type"] == "snapshot_offer")
    info = leader.replica.storage.snapshots.all()[0]
    follower = ReplicaHarness("b", "c")
    follower.append("b", offer["term"], (9, 9))
    follower.deliver("b", **{"kind" if k == "type" else k: v for k, v in offer.items() if k not in {"_t", "_w"}})
    data = leader.replica.storage.snapshots.chunk(info, 0, info.size)
    follower.receive("b", "snapshot_chunk", index=info.index, last_term=info.term, offset=0, data=data)
    assert follower.replica.configuration == voters("a", "b")
    assert follower.replica.kernel.followers == ("b",)
    assert follower.replica._election_rules.peers == ("b",)


@pytest.mark.parametrize("seats", [(), (learner("a"),)], ids=["removed", "learner"])
def test_a_member_without_a_vote_does_not_campaign(seats: tuple[Seat, ...]) -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), entry(2, Configuration((*voters("b", "c").seats, *seats))))
    term = harness.replica.kernel.term
    for _ in range(5):
        harness.turn(1.0)
        assert not harness.sent("prevote")
        assert not harness.sent("request_vote")
    assert harness.replica.kernel.term == term
    assert harness.replica.next_due_s() > harness.now_s + 0.5  # the next turn is not due at once: no busy loop


def test_votes_of_non_voters_do_not_count() -> None:
    harness = ReplicaHarness("b", "c")
    harness.replica.connected("x", harness.now_s)
    term = harness.campaign()
    harness.receive("x", "response_vote", term=term)
    assert not harness.replica.kernel.is_leader
    harness.receive("b", "response_vote", term=term)
    assert harness.replica.kernel.is_leader


def test_a_candidate_outside_the_configuration_can_get_a_vote() -> None:
    """The candidate may be a voter in a newer configuration, which this member has not received yet."""
    harness = ReplicaHarness("b", "c")
    harness.replica.connected("x", harness.now_s)
    assert harness.request("x", harness.replica.kernel.term + 1)


def test_a_member_knows_its_removal_once_it_is_committed() -> None:
    harness = ReplicaHarness("b", "c")
    harness.append("b", 1, (1, 0), entry(2, voters("b", "c")))
    assert not harness.replica.removed
    harness.append("b", 1, (2, 1), commit=2)
    assert harness.replica.removed


def test_a_leader_takes_a_snapshot_for_a_new_member() -> None:
    harness = leading("b", "c")
    harness.replica.change((*voters("a", "b", "c").seats, learner("d")))
    harness.replica.connected("d", harness.now_s)
    harness.turn(0.06)
    harness.receive("d", "next_node_idx", next_node_idx=1, reset=True, success=False, step=0)
    harness.turn(0.06)
    assert harness.replica.storage.snapshot_wanted
    writer = harness.replica.begin_snapshot()
    writer.seal()
    writer.sync()
    harness.replica.storage.snapshot_published(writer.publish().index)
    assert not harness.replica.storage.snapshot_wanted
    blank = Journal(new_disk(), BLANK)
    assert blank.base == (0, 0)


def test_a_new_member_with_an_empty_log_does_not_count_as_removed() -> None:
    harness = ReplicaHarness(disk=new_disk(), birth=BLANK)
    assert harness.replica.configuration == Configuration()
    assert not harness.replica.removed
    assert not harness.replica._membership.votes


def test_a_new_member_that_reads_an_older_configuration_does_not_count_as_removed() -> None:
    harness = ReplicaHarness(disk=new_disk(), birth=BLANK)
    harness.replica.connected("b", harness.now_s)
    harness.append("b", 1, (0, 0), entry(1, voters("b")))
    assert (harness.replica.committed_configuration, harness.replica.removed) == (voters("b"), False)
    harness.append("b", 1, (1, 1), entry(2, voters("a", "b")), entry(3, voters("b")), commit=2)
    assert not harness.replica.removed
    harness.append("b", 1, (3, 1), commit=3)
    assert harness.replica.removed


def test_a_new_voter_that_has_never_answered_does_not_disturb_the_leader() -> None:
    harness = leading("b", "c")
    assert harness.replica.change(voters("a", "b", "c", "d").seats) is None
    for _ in range(20):
        harness.turn(0.05)
        for peer in "bc":
            harness.acknowledge(peer, harness.replica.journal.last[0])
    assert harness.replica.kernel.is_leader
    assert harness.replica.configuration_settled


def test_a_member_that_comes_back_must_acknowledge_its_entries_again() -> None:
    """The member may have come back with a new data directory."""
    harness = leading("b", "c")
    replica = harness.replica
    assert replica.kernel.match_index("c") > 0
    replica.change(voters("a", "b").seats)
    assert replica.kernel.match_index("c") == 0
    settle(harness, "b")
    replica.change((*voters("a", "b").seats, learner("c")))
    assert replica.kernel.match_index("c") == 0
    assert replica.kernel.match_index("b") > 0, "member b was never away, so its acknowledgements still count"
    harness.turn(0.06)
    assert {message["prevLogIdx"] for message in harness.sent("append_entries", "c")} == {replica.journal.last[0]}


def test_a_witness_that_wins_transfers_the_leadership() -> None:
    witness = tuple(replace(s, role=Role.WITNESS) if s.id == "a" else s for s in voters("a", "b", "c").seats)
    harness = ReplicaHarness("b", "c", birth=founding(Configuration(witness)), disk=new_disk())
    harness.replica.journal.mark_complete()
    harness.lead()
    last = harness.replica.journal.last[0]
    harness.acknowledge("b", last)
    assert harness.sent("timeout_now", "b")
    harness.replica.propose([(1, b"held back")])
    harness.turn()
    assert harness.replica.journal.last[0] == last


def test_a_witness_that_cannot_transfer_the_leadership_accepts_proposals_after_a_while() -> None:
    witness = tuple(replace(s, role=Role.WITNESS) if s.id == "a" else s for s in voters("a", "b", "c").seats)
    harness = ReplicaHarness("b", "c", birth=founding(Configuration(witness)), disk=new_disk())
    harness.replica.journal.mark_complete()
    harness.lead()
    first, accepted = harness.replica.journal.last[0], ""
    for _ in range(20):
        last = harness.replica.journal.last[0]
        harness.replica.propose([(1, b"x")])
        harness.acknowledge("b", first - 1)
        harness.turn(0.1)
        accepted += "yes " if harness.replica.journal.last[0] > last else "no "
    assert accepted == 2 * (4 * "no " + 6 * "yes "), "it tries again from time to time"


def test_a_witness_accepts_proposals_while_it_reaches_no_voter_that_runs_jobs() -> None:
    seats = [replace(s, role=Role.VOTER if s.id == "b" else Role.WITNESS) for s in voters("a", "b", "c").seats]
    harness = ReplicaHarness("b", "c", birth=founding(Configuration(tuple(seats))), disk=new_disk())
    harness.wall_ms = 0  # the same time as in the messages of the peers
    harness.replica.journal.mark_complete()
    harness.replica.disconnected("b", harness.now_s)
    harness.lead()
    last = harness.replica.journal.last[0]
    harness.replica.propose([(1, b"x")])
    harness.turn()
    assert harness.replica.journal.last[0] == last + 1


def test_the_leadership_goes_only_to_voters_that_run_jobs() -> None:
    harness = leading("b", "c")
    seats = [replace(s, role=Role.WITNESS) if s.id == "c" else s for s in voters("a", "b", "c").seats]
    assert harness.replica.change(tuple(seats)) is None
    settle(harness, "c")
    harness.replica.transfer_leadership(None, harness.now_s + 1)
    harness.turn()
    assert not harness.sent("timeout_now")
    harness.acknowledge("b", harness.replica.journal.last[0])
    assert harness.sent("timeout_now", "b")
    assert not harness.sent("timeout_now", "c")


def test_a_witness_campaigns_last() -> None:
    seats = tuple(replace(s, role=Role.WITNESS) if s.id == "a" else s for s in voters("a", "b", "c").seats)
    harness = ReplicaHarness("b", "c", birth=founding(Configuration(seats)), disk=new_disk())
    assert harness.replica._election_rules.order == ("b", "c", "a")
