"""The status shows all members with their state, and how many more voters may fail."""

from __future__ import annotations

import os
import pwd
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.consensus.clock_offsets import MovedClock
from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import DrainMember, ExpireSession, Invite, OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import Configuration, MemberInfo, Role
from peercron.node.membership.cluster_status import ClusterStatus
from peercron.node.membership.last_seen import LastSeen
from tests.http_api.openapi_check import check_schema
from tests.node.fake_consensus import Driver, driver

#: Written out instead of imported, so that these tests fail if the code changes a value.
FRESH_S = 5.0
SILENCE_NOTED_MS = 30_000


class Stage:
    """The status at second 100, on leader `a` or on a follower. Disconnected members were last seen at second 10."""

    def __init__(self, at: Driver) -> None:
        self.at, self.state, self.last_seen = at, ClusterState(), LastSeen()
        seats = at.replica.configuration.seats
        configure(self.state, at.replica.configuration)
        for seat in seats:
            self.open(seat.id)
        self.last_seen.update([seat.id for seat in seats], [seat.id for seat in seats], 10.0)
        self.last_seen.update([seat.id for seat in seats], {"a", *at.connected}, 100.0)
        #: Member -> its round-trip time and the difference of its clock, both in ms.
        self.reported = {"b": (1.25, 3)}
        sessions: Any = SimpleNamespace(reported=self.reported)
        driven: Any = at
        self.cluster_status = ClusterStatus(
            cluster="c",
            driver=driven,
            sessions=sessions,
            last_seen=self.last_seen,
            obstacles=dict,
            state=lambda: self.state,
            now_s=lambda: 100.0,
        )

    def open(self, member: str) -> None:
        apply(self.state, OpenSession(MemberInfo(member, member.upper(), f"{member}:7400", f"{member}:8400"), 1), 0)

    @property
    def members(self) -> dict[str, Any]:
        return {row["name"]: row for row in self.status()["members"]}

    def status(self) -> dict[str, Any]:
        status = self.cluster_status.status()
        check_schema("Status", status)
        return status


def test_the_leader_shows_the_state_of_every_member() -> None:
    view = Stage(driver("a", "b", "c", there="ab"))
    status = view.status()
    assert (status["healthy"], status["voters"], status["quorum"], status["survives"]) == (False, 3, 2, 0)
    assert [row["state"] for row in status["members"]] == ["leader", "follower", "unreachable"]
    assert (view.members["B"]["behind"], view.members["B"]["rtt_ms"], view.members["B"]["silent_ms"]) == (2, 1.25, None)
    assert view.members["C"]["silent_ms"] == 90_000
    assert ("member_unreachable", "C has been unreachable for 1m30s") in zip(
        status["note_codes"], status["notes"], strict=True
    )


def test_a_member_that_has_not_answered_a_new_leader_is_not_healthy() -> None:
    """The connection to a hanging node stays open for seconds, so it does not prove that the node is healthy."""
    view = Stage(driver("a", "b", "c"))
    view.at.replica.kernel.unheard = {"c"}
    status = view.status()
    assert (status["healthy"], status["survives"]) == (False, 0)
    assert [row["state"] for row in status["members"]] == ["leader", "follower", "connected"]
    assert (view.members["C"]["applied"], view.members["C"]["behind"]) == (None, None)
    assert view.cluster_status.reached() == {"b": True, "c": False}
    view.cluster_status.send()
    following = Stage(driver("a", "b", "c"))
    following.at.replica.kernel.is_leader = False
    following.cluster_status.on_mail(view.at.replica.mails[0][2], 100.0)
    assert [row["state"] for row in following.status()["members"]] == ["leader", "follower", "connected"]
    view.at.replica.kernel.unheard.clear()
    assert view.status()["healthy"] is True


def test_a_follower_shows_what_the_leader_sent() -> None:
    leading, following = Stage(driver("a", "b", "c", there="ab")), Stage(driver("a", "b", "c"))
    leading.cluster_status.send()
    ((peer, kind, body),) = leading.at.replica.mails
    assert (peer, kind, leading.at.kicks) == ("b", "roster", 1)
    assert body == (("a", 9, 0.0, 0, 0), ("b", 7, 1.25, 3, 0), ("c", None, None, None, 90_000))
    following.at.replica.kernel.is_leader = False
    following.cluster_status.on_mail(tuple((*each, "of a newer version") for each in body), 100.0)
    assert [row["state"] for row in following.status()["members"]] == ["leader", "follower", "unreachable"]
    assert following.members["C"]["silent_ms"] == 90_000
    following.at.replica.kernel.leader = None
    assert [row["state"] for row in following.status()["members"]] == ["up", "connected", "connected"]


def test_only_the_leader_sends_a_status() -> None:
    following = Stage(driver("a", "b", "c"))
    following.at.replica.kernel.is_leader = False
    following.cluster_status.send()
    assert following.at.replica.mails == [("b", "clock", None), ("c", "clock", None)]


def test_a_halted_node_shows_no_leader() -> None:
    view = Stage(driver("a", "b", "c"))
    assert (view.status()["healthy"], view.status()["leader"], view.status()["survives"]) == (True, "A", 1)
    view.at.halt_reason = "the disk is broken"
    status = view.status()
    assert (status["healthy"], status["leader"], status["survives"]) == (False, None, 0)
    assert status["halted"] == "the disk is broken"
    assert ("stopped", "this node has stopped: the disk is broken") in zip(
        status["note_codes"], status["notes"], strict=True
    )
    assert [row["state"] for row in status["members"]] == ["halted", "follower", "follower"]


def test_without_a_leader_a_node_shows_its_own_connections() -> None:
    view = Stage(driver("a", "b", "c", there="ab"))
    view.at.replica.kernel.leader, view.at.replica.kernel.is_leader = None, False
    assert [row["state"] for row in view.status()["members"]] == ["up", "connected", "unreachable"]
    assert view.cluster_status.missing_voters() == (
        "this node reaches 2 of 3 voters, itself included; wait for the next election, and if it fails, bring back C"
    )
    assert view.members["C"]["silent_ms"] == 90_000
    journal = view.at.replica.journal
    for last, incomplete, there in (
        ((1, 0), True, "b"),  # every new journal has these values of `last` and `incomplete`
        ((7, 1), False, "b"),
        ((7, 1), True, "bc"),
    ):
        journal.last, journal.incomplete, view.at.connected = last, incomplete, set(there)
        assert "wait for the next election" in view.cluster_status.missing_voters()
    assert view.cluster_status.missing_voters().endswith("wait for the next election")
    view.at.connected = {"b"}
    assert view.cluster_status.missing_voters().endswith("cannot vote before it reaches all voters; bring back C")
    view.at.connected = {"z"}  # an unknown node does not count
    assert (
        "reaches 1 of 3 voters, itself included; a quorum is 2; missing: B, C" in view.cluster_status.missing_voters()
    )


@pytest.mark.parametrize(
    ("voters", "quorum", "survives"), [("a", 1, 0), ("abc", 2, 1), ("abcd", 3, 1), ("abcde", 3, 2)]
)
def test_more_than_half_of_the_voters_are_a_quorum(voters: str, quorum: int, survives: int) -> None:
    status = Stage(driver(*voters)).status()
    assert (status["voters"], status["quorum"], status["survives"]) == (len(voters), quorum, survives)
    alone = Stage(driver(*voters, there="a")).cluster_status.missing_voters()
    assert (f"a quorum is {quorum}; missing: B" in alone) is (len(voters) > 1)


def test_a_member_whose_session_has_ended_is_shown_without_one() -> None:
    view = Stage(driver("a", "b", "c", there="ab"))
    assert view.members["C"]["session_open"] is True
    apply(view.state, ExpireSession("c", 1), 0)
    assert (view.members["C"]["session"], view.members["C"]["session_open"]) == (1, False)


def test_only_members_that_vote_are_missing() -> None:
    view = Stage(driver("a", "b", there="a", l=Role.LEARNER, w=Role.WITNESS))
    assert (
        view.cluster_status.missing_voters()
        == "this node reaches 1 of 3 voters, itself included; a quorum is 2; missing: B, W"
    )
    view.at.replica.me = "l"
    assert view.cluster_status.missing_voters() == "this node reaches 0 of 3 voters; a quorum is 2; missing: A, B, W"


def test_the_status_names_the_user_of_the_node(monkeypatch: pytest.MonkeyPatch) -> None:
    view = Stage(driver("a"))
    monkeypatch.setattr(os, "getuid", lambda: 12_345)
    monkeypatch.setattr(pwd, "getpwuid", lambda uid: SimpleNamespace(pw_name=f"user-{uid}"))
    assert view.status()["runs_as"] == "user-12345"

    def unknown(uid: int) -> None:
        raise KeyError(uid)

    monkeypatch.setattr(pwd, "getpwuid", unknown)
    assert view.status()["runs_as"] == "12345", "a container often runs as a user without a name"


def test_learners_and_witnesses_are_told_apart() -> None:
    view = Stage(driver("a", "b", l=Role.LEARNER, w=Role.WITNESS))
    status = view.status()
    assert (status["healthy"], status["voters"], status["survives"]) == (True, 3, 1)
    assert {name: (row["role"], row["state"]) for name, row in view.members.items()} == {
        "A": ("voter", "leader"),
        "B": ("voter", "follower"),
        "L": ("learner", "learner"),
        "W": ("witness", "follower"),
    }


def test_drained_invited_and_removed_members_are_shown() -> None:
    view = Stage(driver("a", "b", "c"))
    apply(view.state, DrainMember("b"), 0)
    apply(view.state, Invite("n:7400", Role.WITNESS, "N"), 0)
    left = Configuration(view.at.replica.configuration.seats[:2])
    view.at.replica.configuration = left
    configure(view.state, left)
    assert view.members["B"]["drained"] is True
    invited = {"name": "N", "id": None, "address": "n:7400", "role": "witness", "state": "invited", "running": 0}
    assert view.members["N"] == invited
    assert view.members["C"]["state"] == "removed"
    assert view.status()["healthy"] is True
    apply(view.state, ExpireSession("c", 1), 0)
    assert "C" not in view.members, "none of its runs can still be alive"


@pytest.mark.parametrize(
    ("at", "expected"),
    [
        (driver("a", "b"), "two voters and no witness"),
        (driver("a", "b", l=Role.LEARNER), "two voters and no witness"),
        (driver("a", w=Role.WITNESS), "one voter and one witness"),
        (driver("a", "b", w=Role.WITNESS), ""),
        (driver("a"), ""),
    ],
)
def test_a_cluster_with_two_votes_gets_a_warning(at: Driver, expected: str) -> None:
    notes = " ".join(Stage(at).status()["notes"])
    assert (expected in notes) if expected else ("if either fails" not in notes)


def test_a_node_without_a_log_says_so() -> None:
    view = Stage(driver())
    view.at.replica.kernel.leader = None
    assert "has not received the log" in view.status()["notes"][0]
    assert view.status()["healthy"] is False


def test_a_node_that_does_not_know_the_state_yet_names_no_feature_level() -> None:
    view = Stage(driver("a", "b", "c"))
    view.state.level = 1
    assert "feature_level" in view.status()["note_codes"]
    view.state = ClusterState()
    assert "feature_level" not in view.status()["note_codes"]


def test_a_wrong_clock_gets_a_note() -> None:
    view = Stage(driver("a", "b", "c"))
    view.at.replica.clocks.suspect = True
    status = view.status()
    assert "the clock of this node is 7000 ms off" in status["notes"][0]
    assert status["note_codes"][0] == "clock_off"


@pytest.mark.parametrize(
    ("moved", "expected"),
    [
        (MovedClock.OURS, "the clock of this node was set, so the cluster follows the other one"),
        (MovedClock.THEIRS, "the other clock jumped, so the cluster follows this node's clock"),
        (MovedClock.UNKNOWN, "it is not known which clock is wrong"),
        (MovedClock.NEVER_AGREED, "it is not known which clock is wrong"),
    ],
)
def test_with_two_different_clocks_a_note_says_which_one_is_used(moved: MovedClock, expected: str) -> None:
    view = Stage(driver("a", "b"))
    view.at.replica.clocks.two = moved
    (note,) = [note for note in view.status()["notes"] if "clock" in note]
    assert note.startswith("the clock of this node is 7000 ms off the clock of the only other node: ")
    assert expected in note


def test_a_row_has_all_values_of_a_member() -> None:
    view = Stage(driver("a", "b", "c", there="ab"))
    view.reported["b"] = (1.234_56, 3)
    apply(view.state, DrainMember("c"), 0)
    same = {"dc": "", "role": "voter", "session": 1, "session_open": True, "running": 0, "version": "", "level": 1}
    rows = {
        "A": {"state": "leader", "applied": 9, "behind": 0, "silent_ms": None, "rtt_ms": 0.0, "clock_ms": 0},
        "B": {"state": "follower", "applied": 7, "behind": 2, "silent_ms": None, "rtt_ms": 1.235, "clock_ms": 3},
        "C": {"state": "unreachable", "applied": None, "behind": None, "silent_ms": 90_000}
        | {"rtt_ms": None, "clock_ms": None},
    }
    for name, row in rows.items():
        id_ = name.lower()
        own = {"name": name, "id": id_, "address": f"{id_}:7400", "http": f"{id_}:8400", "drained": name == "C"}
        assert view.members[name] == own | same | row | {"disconnected": 0, "stopping": False, "suspect": False}


def test_an_old_status_of_the_leader_does_not_count() -> None:
    leading, following = Stage(driver("a", "b", "c")), Stage(driver("a", "b", "c", there="ab"))
    leading.cluster_status.send()
    following.at.replica.kernel.is_leader = False
    body = leading.at.replica.mails[0][2]
    following.cluster_status.on_mail(body, 100.0 - FRESH_S + 0.1)
    assert following.members["C"]["state"] == "follower"
    following.cluster_status.on_mail(body, 100.0 - FRESH_S)
    assert following.members["C"]["state"] == "unreachable", "this node has no connection to member C"


def test_members_of_the_newest_feature_level_get_no_note_about_it() -> None:
    view = Stage(driver("a", "b", "c"))
    view.state.level = LEVEL
    assert "feature_level" not in view.status()["note_codes"]


@pytest.mark.parametrize(("silent_ms", "noted"), [(SILENCE_NOTED_MS, True), (SILENCE_NOTED_MS - 2, False)])
def test_a_short_silence_gets_no_note(silent_ms: int, noted: bool) -> None:
    view = Stage(driver("a", "b", "c", there="ab"))
    view.last_seen.update("abc", "abc", 100.0 - silent_ms / 1_000)
    view.last_seen.update("abc", "ab", 100.0)
    assert ("member_unreachable" in view.status()["note_codes"]) is noted
