"""Each part of a node gets the messages that concern it, and proposals wait for a leader."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from operator import attrgetter
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, MagicMock

import pytest

from peercron.clock import ManualClock
from peercron.core.model.members import Role, Seat
from peercron.core.model.tokens import KnownTokens
from peercron.errors import DataDirError, NoLeader
from peercron.execution import stop_wait
from peercron.node.data_dir.data_dir import RETIRED, DataDir
from peercron.node.membership.rejoin import ENDED
from peercron.node.node import Node
from peercron.system.background_tasks import Tasks
from peercron.system.config.settings import load
from tests.polling import until_idle

#: Written out instead of imported, so that these tests fail if the code changes a value.
LEARNER_LEAVE_S = 1.0
LEAVE_S = 5.0
LAST_STEPS = ("_snapshots.close", "comparison.close", "driver.stop", "_snapshots.write_at_stop")


def test_each_message_reaches_the_part_that_handles_it() -> None:
    heard: list[str] = []

    def note(part: str) -> Callable[..., None]:
        return lambda *_: heard.append(part)

    node: Any = SimpleNamespace(
        clock=ManualClock(),
        status=SimpleNamespace(on_mail=note("status")),
        leadership=SimpleNamespace(begin_hand_over=note("leadership")),
        import_problems=SimpleNamespace(on_mail=note("imports")),
        disks=SimpleNamespace(on_mail=note("disks")),
        _leader_requests=SimpleNamespace(on_mail=note("requests")),
        sessions=SimpleNamespace(on_mail=note("sessions")),
    )
    for kind in ("roster", "transfer", "imports", "disk", "ask", "told", "renew"):
        Node.mail(node, "b", kind, None)
    assert heard == ["status", "leadership", "imports", "disks", "requests", "requests", "sessions"]


def test_proposals_are_sent_only_while_there_is_a_leader() -> None:
    """A proposal without a leader has no effect. If the node sent it anyway, its outcome would count as unknown."""
    sent: list[float] = []
    kernel = SimpleNamespace(leader=None)
    node: Any = SimpleNamespace(
        clock=ManualClock(),
        leadership=SimpleNamespace(before_turn=lambda: None),
        driver=SimpleNamespace(replica=SimpleNamespace(kernel=kernel)),
        _proposer=SimpleNamespace(send=sent.append),
    )
    Node.before_turn(node)
    assert sent == []
    kernel.leader = "b"
    Node.before_turn(node)
    assert len(sent) == 1


def test_reports_wait_for_a_leader_and_a_session() -> None:
    states = [(leader, is_open) for leader in (None, "b") for is_open in (False, True)]
    nodes: list[Any] = [
        SimpleNamespace(leadership=SimpleNamespace(leader=leader), sessions=SimpleNamespace(is_open=is_open))
        for leader, is_open in states
    ]
    assert [Node._can_propose(node) for node in nodes] == [False, False, False, True]


@pytest.mark.parametrize(
    ("leader", "connected", "resent"), [(None, {"b"}, 0), ("b", set(), 0), ("b", {"c"}, 0), ("b", {"b"}, 1)]
)
def test_proposals_are_sent_again_when_the_leader_has_connected(
    leader: str | None, connected: set[str], resent: int
) -> None:
    sent: list[float] = []
    asked: list[bool] = []
    node: Any = SimpleNamespace(
        clock=ManualClock(),
        driver=SimpleNamespace(connected=connected, replica=SimpleNamespace(kernel=SimpleNamespace(leader=leader))),
        _proposer=SimpleNamespace(resend=sent.append),
        _leader_requests=SimpleNamespace(repeat=lambda: asked.append(True)),
        _connected_leader=None,
    )
    Node.connections_changed(node)
    assert (len(sent), len(asked)) == (resent, resent)


def test_requests_are_repeated_only_when_the_connection_to_the_leader_is_new() -> None:
    """When a request is repeated, the answer to the earlier request is ignored, even if it is already on its way. So a
    new connection to another node must not repeat the requests.
    """
    asked: list[bool] = []
    driver = SimpleNamespace(connected={"b"}, replica=SimpleNamespace(kernel=SimpleNamespace(leader="b")))
    node: Any = SimpleNamespace(
        clock=ManualClock(),
        driver=driver,
        _proposer=SimpleNamespace(resend=lambda _: None),
        _leader_requests=SimpleNamespace(repeat=lambda: asked.append(True)),
        _connected_leader=None,
    )
    counts = []
    for connected in ({"b"}, {"b", "c"}, {"b"}, {"c"}, {"b", "c"}):
        driver.connected = connected
        Node.connections_changed(node)
        counts.append(len(asked))
    assert counts == [1, 1, 1, 1, 2]


def test_the_data_directory_of_a_copied_node_is_not_used_again() -> None:
    notes: list[tuple[str, str]] = []
    refused: list[str] = []
    own = SimpleNamespace(session_refused=lambda code, _: refused.append(code), expelled="copied, so it stops")
    node: Any = SimpleNamespace(
        membership=SimpleNamespace(own=own),
        _data_dir=SimpleNamespace(write_note=lambda *note: notes.append(note)),
        _planning=SimpleNamespace(session_refused=lambda: None),
    )
    Node.session_refused(node, "conflict", "the name is taken")
    assert notes == []
    Node.session_refused(node, "copied", "another node runs with a copy")
    assert notes == [(RETIRED, "copied, so it stops")]
    assert refused == ["conflict", "copied"]

    def fail(*_: object) -> None:
        raise DataDirError("no space")

    node._data_dir.write_note = fail
    # The note cannot be written, but this raises no error, because the node must stop in any case.
    Node.session_refused(node, "copied", "another node runs with a copy")


@pytest.mark.parametrize(
    ("role", "timeout_s"), [(Role.VOTER, LEAVE_S), (Role.WITNESS, LEAVE_S), (Role.LEARNER, LEARNER_LEAVE_S)]
)
async def test_only_a_learner_leaves_with_the_short_timeout(role: Role, timeout_s: float) -> None:
    """If leaving times out, the stopped node stays a member. A stopped learner does little harm, as it has no vote."""
    asked: list[tuple[str, float]] = []
    notes: list[str] = []

    async def remove(member: str, timeout_s: float) -> None:
        asked.append((member, timeout_s))

    node: Any = SimpleNamespace(
        membership=SimpleNamespace(own=SimpleNamespace(role=role, remove=remove)),
        driver=SimpleNamespace(replica=SimpleNamespace(me="a")),
        _data_dir=SimpleNamespace(write_note=lambda name, _: notes.append(name)),
    )
    await Node._leave_cluster(node, None)
    assert asked == [("a", timeout_s)]
    assert node.membership.own.leaves
    assert notes == [ENDED], "with --rejoin, the next start joins as a new member"


async def test_a_node_that_could_not_leave_stays_a_member(caplog: pytest.LogCaptureFixture) -> None:
    async def remove(*_: object) -> None:
        raise NoLeader("nobody leads")

    node: Any = SimpleNamespace(
        membership=SimpleNamespace(own=SimpleNamespace(role=Role.VOTER, remove=remove)),
        driver=SimpleNamespace(replica=SimpleNamespace(me="a")),
        _data_dir=None,
    )
    await Node._leave_cluster(node, None)
    assert [(record.message, record.__dict__["reason"]) for record in caplog.records] == [
        ("cluster_not_left", "nobody leads")
    ]


@pytest.mark.parametrize("expelled", ["", "removed"])
async def test_only_a_member_hands_over_and_reports_before_it_closes_its_parts(expelled: str) -> None:
    node = MagicMock(_tasks=Tasks())
    node.settings.timers.kill_ms, node.membership.own.expelled = 1, expelled
    handing_over = ("sessions.mark_stopping", "leadership.hand_over", "_wait_for_attempts")
    reporting = ("_reconciler.settle", "slices.settle", "sessions.leave")
    closing = ("supervisor.close", "_health.close", "driver.close", "history.close")
    for name in ("workers.stop_serving", *handing_over, *reporting, *closing, *LAST_STEPS):
        attrgetter(name)(node).side_effect = AsyncMock()
    await Node.stop(node)
    called = [name for name, _, _ in node.mock_calls if "__" not in name]
    first = ["_proposer.give_up", "leadership.stop"] if expelled else handing_over
    assert called == [
        "workers.stop_serving",
        *first,
        "supervisor.close",
        *(() if expelled else reporting),
        "planner.stop",
        "proposals.close",
        "_snapshots.close",
        "comparison.close",
        "_reconciler.close",
        "_health.close",
        "slices.close",
        "membership.close",
        "_leader_requests.close",
        "leases.close",
        "sessions.close",
        "workers.close",
        "driver.stop",
        "history.close",
        *(() if expelled else ["_snapshots.write_at_stop"]),
        "driver.close",
        "_data_dir.close",
    ]


@pytest.mark.parametrize("error", [None, TimeoutError])
async def test_a_restarting_node_ends_its_session_only_after_its_unextended_attempts(error) -> None:
    node = MagicMock(_tasks=Tasks(), failed=asyncio.Event())
    node.settings.timers.kill_ms, node.membership.own.expelled = 1, ""
    steps = ("sessions.mark_stopping", "_reconciler.prepare_restart", "supervisor.detach", "sessions.leave")
    others = ("leadership.hand_over", "_wait_for_attempts", "_reconciler.settle", "slices.settle")
    for name in (
        *steps,
        *others,
        *LAST_STEPS,
        "workers.stop_serving",
        "_health.close",
        "driver.close",
        "history.close",
    ):
        attrgetter(name)(node).side_effect = AsyncMock(side_effect=error if name == "supervisor.detach" else None)
    await Node.stop(node, restart=True)
    assert [name for name, _, _ in node.mock_calls if name in steps] == list(steps[:-1] if error else steps)


@pytest.mark.parametrize("end", ["attempts", "hurry", "failed", "expelled", "time"])
async def test_a_stopping_node_waits_for_its_attempts(monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    monkeypatch.setattr(stop_wait, "POLL_S", 0)
    running = {("run", 1): SimpleNamespace(job_key="default/mail")}
    hurry, failed, ended = asyncio.Event(), asyncio.Event(), asyncio.Event()
    node: Any = SimpleNamespace(
        settings=SimpleNamespace(stop_wait_ms=0 if end == "time" else 60_000),
        membership=SimpleNamespace(own=SimpleNamespace(ended=ended)),
        supervisor=SimpleNamespace(running=running),
        hurry=hurry,
        failed=failed,
        _jobs_that_need_vote=lambda is_early: [],
    )
    waiting = asyncio.ensure_future(Node._wait_for_attempts(node, restart=False))
    if end != "time":
        await until_idle()
        assert not waiting.done()
        {"attempts": running.clear, "hurry": hurry.set, "failed": failed.set, "expelled": ended.set}[end]()
    async with asyncio.timeout(10):
        await waiting


async def test_the_lease_of_the_session_limits_attempts_and_starts() -> None:
    leases: list[tuple[str, float, float]] = []
    killed: list[str] = []
    turns: list[bool] = []

    async def kill_all(reason: str) -> None:
        killed.append("all")

    async def end_unextended(reason: str) -> None:
        killed.append("unextended")

    node: Any = SimpleNamespace(
        settings=load({"peers": "127.0.0.1:1", "self": "127.0.0.1:1"}, {}),
        supervisor=SimpleNamespace(
            set_lease=lambda *lease: leases.append(("attempts", *lease)),
            kill_all=kill_all,
            end_unextended=end_unextended,
        ),
        _reconciler=SimpleNamespace(extend_lease=lambda *lease: leases.append(("starts", *lease))),
        driver=SimpleNamespace(schedule_turn=lambda: turns.append(True)),
    )
    Node.lease_extended(node, 5.0, 6.0)
    assert leases == [("attempts", 5.0, 6.0), ("starts", 5.0, node.settings.timers.renew_ms / 1_000)]
    assert turns == [True], "attempts that waited for the lease start at once"
    assert killed == []
    await Node.session_lost(node, for_good=False)
    await Node.session_lost(node, for_good=True)
    assert killed == ["unextended", "all"]


def test_a_node_listens_at_a_further_address_on_the_same_port() -> None:
    heard: list[tuple[str, int]] = []

    def listen_at(hosts: list[str], port: int) -> None:
        heard.extend((host, port) for host in hosts)

    settings = SimpleNamespace(self_address="127.0.0.1:7400")
    node: Any = SimpleNamespace(settings=settings, _network=SimpleNamespace(listen_at=listen_at))
    Node.listen_at(node, ["127.0.0.2"])
    assert heard == [("127.0.0.2", 7400)]


def open_files(folder: Path) -> list[str]:
    """Return the files in a folder that this process has open."""
    files = []
    for link in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):  # the descriptor of this very search is closed
            files.append(str(link.readlink()))
    return [file for file in files if file.startswith(str(folder))]


@pytest.mark.parametrize(("code", "is_recorded"), [("removed", True), ("wiped", True), ("copied", False)])
async def test_a_stopped_node_records_that_its_membership_has_ended(
    tmp_path: Path, code: str, *, is_recorded: bool
) -> None:
    """With --rejoin, the next start reads this record, and the node joins as a new member. A copied data directory does
    not end the membership.
    """
    own = "127.0.0.1:7400"
    node = Node(load({"peers": own, "self": own, "data_dir": str(tmp_path)}, {}))
    node.session_refused(code, "this node may not open a session")
    node.history.start()
    await node.stop()
    assert open_files(tmp_path) == []
    assert asyncio.all_tasks() == {asyncio.current_task()}
    data_dir = DataDir(tmp_path)
    assert data_dir.read_note(ENDED) == (node.membership.own.expelled if is_recorded else None)
    data_dir.close()


@pytest.mark.parametrize(
    ("behind", "in_state", "in_log", "name"),
    [
        (False, "new", "old", "new"),
        (True, "127.0.0.1-1", "old", "old"),
        (False, None, "old", "old"),
        (True, "127.0.0.1-1", None, "given"),
    ],
)
def test_the_owner_of_slices_has_its_newest_known_name(
    behind: bool, in_state: str | None, in_log: str | None, name: str
) -> None:
    def seat(name: str | None) -> Seat | None:
        return Seat("a", name, "a:7400") if name is not None else None

    node: Any = SimpleNamespace(
        member_id="a",
        slices=SimpleNamespace(behind=behind),
        machine=SimpleNamespace(state=SimpleNamespace(seats={"a": seat(in_state)})),
        membership=SimpleNamespace(own=SimpleNamespace(seat=seat(in_log), name="given")),
    )
    assert Node._name_in_state(node) == name


def test_runs_are_counted_from_the_end_of_the_log_that_the_last_process_left() -> None:
    kernel, counted = SimpleNamespace(applied=0), list[int]()
    machine = SimpleNamespace(state=SimpleNamespace(statistics=None), count=lambda: counted.append(kernel.applied))
    node: Any = SimpleNamespace(
        machine=machine, driver=SimpleNamespace(replica=SimpleNamespace(kernel=kernel)), _last_old_index=7
    )
    for kernel.applied in (5, 6, 7):
        Node._start_statistics(node)
    assert counted == [7]
    machine.state.statistics = {}
    Node._start_statistics(node)
    assert counted == [7]


@pytest.mark.parametrize(
    ("applied", "last_at_start", "last", "is_behind"),
    [(6, 7, 9, True), (7, 7, 9, False), (4, 7, 5, True), (5, 7, 5, False)],
)
def test_a_node_is_behind_until_it_has_applied_the_log_that_it_had_at_its_start(
    applied: int, last_at_start: int, last: int, is_behind: bool
) -> None:
    asked: list[bool] = []

    def current(_: object, *, is_behind: bool) -> KnownTokens:
        asked.append(is_behind)
        return KnownTokens({}, required=True)

    kernel, journal = SimpleNamespace(applied=applied), SimpleNamespace(last=(last, 1))
    node: Any = SimpleNamespace(
        driver=SimpleNamespace(replica=SimpleNamespace(kernel=kernel, journal=journal)),
        machine=SimpleNamespace(state=None),
        first_token=None,
        _access_tokens=SimpleNamespace(current=current),
        _last_old_index=last_at_start,
    )
    assert Node.access(node).required
    assert asked == [is_behind]
