"""A node updates its own seat, rejects removed and wiped members, and leaves the cluster if other members reject it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any
from unittest.mock import AsyncMock

import pytest

from peercron.clock import SystemClock
from peercron.consensus.configurations import encode
from peercron.consensus.log_entry import BATCH, NO_OP, Entry
from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Proposal
from peercron.core.commands.members import DrainMember, OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import Configuration, MemberInfo, Role, Seat
from peercron.errors import NoLeader, Refused
from peercron.formats.wire.codec import pack_proposal
from peercron.formats.wire.frames import Claim
from peercron.formats.wire.untyped_msgpack import pack
from peercron.node.data_dir.data_dir import SESSION_STEP, Identity
from peercron.node.membership import own_membership
from peercron.node.membership.inherited_drains import InheritedDrains
from peercron.node.membership.membership import incarnations
from peercron.node.membership.own_membership import OwnMembership
from peercron.system.config.settings import load
from peercron.system.service_steps import Action, ServiceStep, advised, change_setting, steps_of
from tests.node.fake_consensus import driver
from tests.polling import until_idle

A, B, NEW = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:9"


class Requests:
    """Answers requests to the leader with prepared answers."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, Any]] = []
        self.answers: list[Any] = []
        self.done: Callable[[], None] = lambda: None

    async def ask(self, request: str, body: Any, timeout_s: float) -> Any:
        self.asked.append((request, body))
        answer = self.answers.pop(0) if self.answers else None
        if isinstance(answer, Exception):
            raise answer
        self.done()
        return answer


class Connections:
    def __init__(self) -> None:
        self.peers: dict[str, tuple[str, int]] = {}
        self.hints: tuple[tuple[str, int], ...] = ()
        self.reviews = 0

    def set_peers(self, peers: Any, hints: Any = ()) -> None:
        self.peers, self.hints = dict(peers), tuple(hints)

    def review(self) -> None:
        self.reviews += 1


class Stage:
    """Member `a` of a cluster with founders at A and B. `flags` are the settings of this member."""

    def __init__(self, address: str = A, **flags: str) -> None:
        self.driver = driver("a")
        self.driver.replica.configuration = Configuration((Seat("a", "one", A), Seat("b", "two", B)))
        self.driver.replica.committed_configuration = self.driver.replica.configuration
        self.state, self.requests, self.connections = ClusterState(), Requests(), Connections()
        configure(self.state, self.driver.replica.configuration)
        settings = load({"peers": f"{A},{B}", "self": address} | flags, {})
        identity = Identity("peercron-x", "a", "born", address, ("a", "b"), 1)
        self.changes, self.reported = 0, list[int]()
        consensus: Any = self.driver
        requests: Any = self.requests
        consensus.read_barrier = AsyncMock()
        submit = AsyncMock(side_effect=lambda command, _: apply(self.state, command, 0))
        self.own = OwnMembership(
            settings=settings,
            identity=identity,
            driver=consensus,
            requests=requests,
            drains=InheritedDrains(consensus, lambda: self.state, submit, SystemClock()),
            state=lambda: self.state,
            on_reconfigured=self.count_change,
            logged_incarnations={"b": "kept"},
            session_reported=self.reported.append,
        )
        self.own.start(self.connections)

    def count_change(self) -> None:
        self.changes += 1

    def seat(self, **seats: Seat) -> None:
        self.driver.replica.configuration = Configuration(tuple(seats.values()))

    def joined(self, id_: str, name: str, incarnation: str) -> None:
        apply(
            self.state, OpenSession(MemberInfo(id_, name, f"{id_}:1", "", level=LEVEL, incarnation=incarnation), 5), 0
        )


def test_the_connections_follow_the_configuration() -> None:
    at = Stage()
    assert at.connections.peers == {"b": ("127.0.0.1", 2)}
    assert at.connections.hints == (("127.0.0.1", 2),)
    at.seat(a=Seat("a", "one", A), c=Seat("c", "three", NEW))
    at.own.after_turn(reconfigured=False)
    assert at.connections.peers == {"b": ("127.0.0.1", 2)}
    at.own.after_turn(reconfigured=True)
    assert at.connections.peers == {"c": ("127.0.0.1", 9)}
    assert at.changes == 1
    assert at.own.expelled == ""


def test_connections_are_reviewed_when_the_members_change() -> None:
    at = Stage()
    at.own.after_turn(reconfigured=False)
    at.own.after_turn(reconfigured=False)
    assert at.connections.reviews == 1
    at.joined("b", "two", "x")
    at.own.after_turn(reconfigured=False)
    assert at.connections.reviews == 2


def test_name_and_role_default_to_those_of_the_seat() -> None:
    assert (Stage().own.name, Stage().own.role) == ("one", Role.VOTER)
    said = Stage(name="uno", role="witness")
    assert (said.own.name, said.own.role) == ("uno", Role.WITNESS)
    at = Stage()
    at.seat(a=Seat("a", "one", A, Role.WITNESS))
    assert at.own.role is Role.WITNESS
    at.seat()
    assert (at.own.name, at.own.role) == ("127.0.0.1-1", Role.VOTER)


@pytest.mark.parametrize(
    ("flags", "body"),
    [
        ({"address": NEW}, ("", NEW, "")),
        ({"name": "uno"}, ("uno", A, "")),
        ({"role": "witness"}, ("", A, "witness")),
    ],
)
async def test_changed_settings_are_sent_to_the_leader(flags: dict[str, str], body: tuple[str, str, str]) -> None:
    at = Stage(**flags)
    keeping = asyncio.ensure_future(at.own.keep_seat_current())
    await until_idle()
    assert at.requests.asked == [("reseat", body)], "after an answer, the node pauses"
    keeping.cancel()


async def test_a_current_seat_causes_no_request() -> None:
    at = Stage(name="one", role="voter")
    keeping = asyncio.ensure_future(at.own.keep_seat_current())
    at.seat(a=Seat("a", "one", A, Role.LEARNER, Role.VOTER))
    at.own.after_turn(reconfigured=True)
    await until_idle()
    assert at.requests.asked == []
    at.seat()  # the configuration does not list this node: not yet, or not any more
    at.own.after_turn(reconfigured=True)
    await until_idle()
    assert at.requests.asked == []
    keeping.cancel()


async def test_a_seat_that_another_node_has_changed_is_changed_back() -> None:
    at = Stage(name="one")
    keeping = asyncio.ensure_future(at.own.keep_seat_current())
    await asyncio.sleep(0)
    at.seat(a=Seat("a", "other", A))
    at.own.after_turn(reconfigured=True)
    await until_idle()
    assert at.requests.asked == [("reseat", ("one", A, ""))]
    keeping.cancel()


async def test_a_failed_request_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_membership, "ANSWERED_PAUSE_S", 0.0)
    at = Stage(name="uno")
    at.requests.answers = [NoLeader(), Refused("not_ready", "the name uno is taken")]
    keeping = asyncio.ensure_future(at.own.keep_seat_current())
    at.requests.done = lambda: at.seat(a=Seat("a", "uno", A)) if len(at.requests.asked) == 4 else None
    await until_idle()
    assert len(at.requests.asked) == 4, "the first answer without an error had no effect, and the second had"
    keeping.cancel()


async def test_a_node_that_removes_itself_needs_no_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """The other members may close the connection to a removed node before the answer arrives."""
    at = Stage()
    monkeypatch.setattr(at.requests, "ask", lambda *_: asyncio.sleep(60))
    removing = asyncio.ensure_future(at.own.remove("a", 60.0))
    await asyncio.sleep(0)
    at.own.ended.set()
    async with asyncio.timeout(10):
        await removing


def test_removed_and_wiped_members_are_rejected() -> None:
    at = Stage()
    at.joined("b", "two", "x")
    claim = Claim("b", "peercron-x", "x")
    assert at.own.rejection(claim) is None
    assert at.own.rejection(Claim("b", "peercron-x", "")) is None, "an older version sends no incarnation"
    assert at.own.rejection(Claim("z", "peercron-x", "z")) is None, "the configuration of this node may be out of date"
    code, detail = at.own.rejection(Claim("b", "peercron-x", "y")) or ("", "")
    assert (code, "`peercron member remove two`" in detail) == ("wiped", True)
    at.seat(a=Seat("a", "one", A), b=Seat("b", "two", B), c=Seat("c", "three", NEW))
    assert f"--join {NEW}" in (at.own.rejection(Claim("b", "peercron-x", "y")) or ("", ""))[1], (
        "b cannot join through its own address"
    )
    configure(at.state, Configuration((Seat("a", "one", A),)))
    code, detail = at.own.rejection(claim) or ("", "")
    assert (code, "removed from this cluster" in detail) == ("removed", True)


def test_a_removed_founder_learns_which_member_has_its_address_now() -> None:
    at = Stage()
    configure(at.state, Configuration((Seat("a", "one", A), Seat(B, "two", B))))
    configure(at.state, Configuration((Seat("a", "one", A),)))
    at.seat(a=Seat("a", "one", A))
    assert "as a new member, start the node" in (at.own.rejection(Claim(B, "peercron-x", "x")) or ("", ""))[1]
    at.seat(a=Seat("a", "one", A), cafe=Seat("cafe", "deux", B))
    code, detail = at.own.rejection(Claim(B, "peercron-x", "x")) or ("", "")
    assert code == "removed"
    assert "removed from this cluster, and member deux now has the address of the removed node" in detail
    assert detail.endswith(f"member remove deux`, then start the node with an empty --data-dir and --join {A}")


def test_a_wiped_member_is_recognized_by_the_uncommitted_log() -> None:
    at = Stage()
    assert at.own.rejection(Claim("b", "peercron-x", "kept")) is None
    assert (at.own.rejection(Claim("b", "peercron-x", "new")) or ("",))[0] == "wiped"
    at.joined("b", "two", "new")
    assert at.own.rejection(Claim("b", "peercron-x", "new")) is None, (
        "the committed state takes precedence over the log"
    )


def logged(*incarnations_of_b: str) -> list[Entry]:
    opened = [OpenSession(MemberInfo("b", "two", "b:1", "", incarnation=i), 1) for i in incarnations_of_b]
    said = (Proposal("b", 1, seq, 1, command) for seq, command in enumerate(opened))
    other = Proposal("b", 1, 9, 1, PutKey("x", "open", b""))
    payloads = tuple(map(pack_proposal, (*said, other)))
    return [(BATCH + pack((1, 0, payloads)), 7, 1), (BATCH + b"open", 8, 1), (NO_OP, 9, 1)]


def test_the_log_tells_the_incarnation_of_each_member() -> None:
    assert incarnations(logged("", "first", "second"), 0) == {"b": "first"}
    recovered = encode(Configuration((Seat("b", "two", B),), recoveries=1)), 10, 2
    assert incarnations([*logged("first"), recovered], 0) == {}
    assert incarnations([*logged("first"), recovered], 1) == {"b": "first"}


@pytest.mark.parametrize(
    ("code", "detail", "ends"),
    [
        ("wiped", "the data is gone", "node one: the data is gone"),
        ("removed", "removed from this cluster", "node one: removed from this cluster"),
        ("new", "what?", ""),
    ],
)
async def test_a_rejected_node_leaves(code: str, detail: str, ends: str) -> None:
    at = Stage()
    assert (at.own.expelled, at.own.expelled_code) == ("", "")
    at.own.refused("b", code, detail)
    assert (at.own.ended.is_set(), at.own.expelled_code) == (bool(ends), code if ends else "")
    assert ends in at.own.expelled
    at.own.refused("b", "wiped", "another reason")
    assert ends in at.own.expelled, "the first reason counts"


def test_a_peer_that_may_be_a_copy_learns_the_session_that_is_open() -> None:
    at, step = Stage(), SESSION_STEP
    info = MemberInfo("b", "two", "b:1", "", incarnation="x")
    apply(at.state, OpenSession(info, 3 * step + 5), 0)

    def reported(session: int, incarnation: str = "x") -> int:
        return at.own.session_of_copy(Claim("b", "peercron-x", incarnation, session=session))

    assert reported(3 * step + 5) == 0, "the peer is the same process"
    assert reported(4 * step) == 0, "the peer has restarted"
    assert reported(3 * step + 6) == reported(3 * step + 4) == reported(2 * step + 9) == 3 * step + 5
    assert reported(0) == 0, "an older version sends no session"
    assert reported(2 * step, "y") == 0, "a new data directory counts its sessions from the beginning"
    assert at.own.session_of_copy(Claim("z", "peercron-x", "x", session=step)) == 0


async def test_a_session_that_a_peer_knows_is_passed_on() -> None:
    at = Stage()
    at.own.session_reported(7)
    assert at.reported == [7]


async def test_a_node_that_applies_its_own_removal_leaves() -> None:
    at = Stage()
    at.driver.replica.removed = True
    at.own.after_turn(reconfigured=True)
    assert "removed from this cluster" in at.own.expelled


@pytest.mark.parametrize(
    ("code", "leaves"), [("removed", True), ("wiped", True), ("copied", True), ("conflict", False)]
)
async def test_a_node_leaves_if_it_may_not_open_a_session(code: str, leaves: bool) -> None:
    at = Stage()
    at.own.session_refused(code, "this node may not open a session")
    assert bool(at.own.expelled) is leaves


REQUEST = {"type": "admit", "id": "cafe", "name": "", "address": NEW, "role": "witness"}


async def test_a_node_that_lost_its_data_replaces_the_member_at_its_address() -> None:
    at = Stage()
    admitted = {"name": "two", "members": [A]}
    at.requests.answers = [None, admitted, admitted]
    assert (await at.own.answer_guest({**REQUEST, "address": B, "rejoin": True}))["type"] == "admitted"
    assert at.requests.asked == [("remove", "b"), ("admit", ("cafe", "", B, "witness"))]
    at.requests.asked.clear()
    await at.own.answer_guest({**REQUEST, "id": "b", "address": B, "rejoin": True})
    assert at.requests.asked == [("admit", ("b", "", B, "witness"))], "a member that repeats its request is not removed"


@pytest.mark.parametrize("drained", [True, False])
async def test_a_successor_learns_of_the_drain_before_the_old_member_is_removed(drained: bool) -> None:
    at = Stage()
    apply(at.state, DrainMember("b", drained), 0)
    answer = await at.own.answer_guest({**REQUEST, "address": B, "rejoin": True, "drained": not drained})
    assert (answer["type"], answer["drained"], at.requests.asked) == ("later", drained, [])


async def test_a_drained_successor_asks_again_until_its_drain_is_stored() -> None:
    at, request = Stage(), {**REQUEST, "rejoin": True, "drained": True}
    at.requests.answers = [{"name": "nine", "members": [A]}] * 2
    assert (await at.own.answer_guest(request))["type"] == "later"
    configure(at.state, Configuration((Seat("a", "one", A), Seat("cafe", "nine", NEW))))
    assert ((await at.own.answer_guest(request))["type"], list(at.state.drained)) == ("admitted", ["cafe"])


async def test_a_node_that_looks_for_its_cluster_learns_whether_there_was_a_leader() -> None:
    at = Stage()
    assert await at.own.answer_guest({"type": "look"}) == {
        "type": "member", "founders": ("a", "b"), "had_leader": False,
        "has_leader": True, "recoveries": 0, "last": (0, 1),
    }  # fmt: skip
    at.driver.replica.journal.last = (2, 1)
    assert (await at.own.answer_guest({"type": "look"}))["had_leader"]
    assert at.requests.asked == []


async def test_the_leader_admits_a_new_node() -> None:
    at = Stage()
    at.requests.answers = [{"name": "nine", "members": [A]}]
    assert await at.own.answer_guest(REQUEST) == {
        "type": "admitted", "name": "nine", "members": [A], "cluster": "peercron-x", "founders": ("a", "b"),
    }  # fmt: skip
    assert at.requests.asked == [("admit", ("cafe", "", NEW, "witness"))]


async def test_a_node_that_wants_another_cluster_changes_nothing() -> None:
    at = Stage()
    answer = await at.own.answer_guest({**REQUEST, "address": B, "rejoin": True, "cluster": "other"})
    assert (answer["type"], answer["detail"]) == ("refused", "the cluster is named peercron, but --cluster is other")
    assert at.requests.asked == []


async def test_a_new_node_is_refused_or_asked_to_try_later() -> None:
    at = Stage()
    at.requests.answers = [Refused("conflict", "taken"), NoLeader("nobody leads")]
    refused, later = await at.own.answer_guest(REQUEST), await at.own.answer_guest(REQUEST)
    assert refused == {"type": "refused", "code": "conflict", "detail": "taken", "steps": []}
    assert later == {"type": "later", "detail": "nobody leads", "steps": [], "members": [A, B]}
    for unreadable in ({"id": 1}, 7):
        assert (await at.own.answer_guest(unreadable))["code"] == "invalid"


async def test_a_new_node_gets_the_steps_of_its_refusal() -> None:
    at = Stage()
    at.requests.answers = [Refused("conflict", advised("taken", change_setting("--name")))]
    assert (await at.own.answer_guest(REQUEST))["steps"] == [{"action": "change_setting", "options": ["--name"]}]


@pytest.mark.parametrize("code", ["removed", "copied", "wiped"])
async def test_an_expelled_node_keeps_the_step_to_join_anew(code: str) -> None:
    at = Stage()
    at.own.session_refused(code, "why")
    *first, step = steps_of(at.own.expelled)
    assert first == [ServiceStep(Action.REMOVE, (at.own.name,))] * (code == "wiped")
    assert (step.action, at.own.expelled.endswith(" ".join(step.options))) == (Action.JOIN_ANEW, True)
    assert step.options[0] == "--join"


async def test_a_node_that_removes_itself_ends_when_it_is_rejected() -> None:
    at = Stage()
    never = asyncio.Event()

    async def ask(*_: object) -> None:
        await never.wait()

    at.requests.ask = ask  # type: ignore[method-assign]
    removing = asyncio.ensure_future(at.own.remove("a", 5.0))
    await asyncio.sleep(0)
    at.own.refused("b", "removed", "x")
    await removing


async def test_the_leader_decides_about_the_removal_of_others() -> None:
    at = Stage()
    at.requests.answers = [None, Refused("not_ready", "no"), Refused("not_ready", "no")]
    await at.own.remove("b", 5.0)
    for member in ("a", "b"):
        with pytest.raises(Refused):
            await at.own.remove(member, 5.0)
    assert [member for _, member in at.requests.asked] == ["b", "a", "b"]


@pytest.mark.parametrize(
    ("leaves", "logged"),
    [(True, [("INFO", "expelled")]), (False, [("ERROR", "rejected_by_member"), ("CRITICAL", "expelled")])],
)
async def test_the_removal_of_a_node_that_leaves_is_no_error(
    caplog: pytest.LogCaptureFixture, leaves: bool, logged: list[tuple[str, str]]
) -> None:
    caplog.set_level("INFO")
    at = Stage()
    at.own.leaves = leaves
    at.own.refused("b", "removed", "removed from this cluster")
    assert [(record.levelname, record.message) for record in caplog.records] == logged


def test_a_new_member_expects_no_id_of_a_configuration_from_before_its_admission() -> None:
    at = Stage()
    at.seat(predecessor=Seat("old", "one", A), maybe_replaced=Seat("c", "three", NEW))
    at.own.after_turn(reconfigured=True)
    assert (at.connections.peers, at.connections.hints) == ({}, (("127.0.0.1", 2), ("127.0.0.1", 9)))
