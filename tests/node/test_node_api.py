"""`NodeApi`, through which the HTTP server uses its node, and the warning if everyone can use the HTTP address."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from peercron.clock import ManualClock
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands.shared_state import PutKey
from peercron.core.feature_level import LEVEL
from peercron.core.model.tokens import KnownTokens
from peercron.errors import NoLeader
from peercron.errors import Refused as RefusedError
from peercron.execution.interfaces import ImportedModule
from peercron.node.api import NodeApi
from peercron.node.python_jobs.jobs_from_modules import ModuleResult
from peercron.node.replication.change_waiters import StateWaiters
from peercron.system.telemetry.counters import Gauges, LogRoom

#: Written out instead of imported, so that these tests fail if the code changes the value.
BEHIND_MAX = 1_000


async def test_a_command_is_repeated_only_if_its_session_was_replaced() -> None:
    answers: list[Verdict] = [
        Refused(7, Refusal.STALE_SESSION, "replaced"),
        Done(8),
        Refused(9, Refusal.CONFLICT, "no"),
    ]

    async def submit(*_: object, **_more: object) -> Verdict:
        return answers.pop(0)

    node: Any = SimpleNamespace(
        clock=ManualClock(),
        membership=SimpleNamespace(own=SimpleNamespace(expelled="")),
        leadership=SimpleNamespace(leader="a"),
        sessions=SimpleNamespace(is_open=True),
        machine=SimpleNamespace(state=ClusterState(level=LEVEL)),
        late_founders=AsyncMock(),
        proposals=SimpleNamespace(submit=submit),
    )
    assert await NodeApi(node).propose(PutKey("default", "k", b""), 5.0) == Done(8)
    with pytest.raises(RefusedError):
        await NodeApi(node).propose(PutKey("default", "k", b""), 5.0)
    assert answers == []


async def test_an_expelled_node_refuses_requests_with_the_reason() -> None:
    node: Any = SimpleNamespace(
        clock=ManualClock(), membership=SimpleNamespace(own=SimpleNamespace(expelled="removed"))
    )
    api = NodeApi(node)
    for request in (api.propose(PutKey("default", "k", b""), 5.0), api.read_barrier(5.0), api.renew(1, 5.0)):
        with pytest.raises(NoLeader, match="removed"):
            await request


def test_the_status_names_the_problems_of_this_node() -> None:
    def of_cluster() -> dict[str, list[object]]:
        return {"notes": ["no leader"], "note_codes": ["no_leader"], "note_steps": [[restart]], "members": []}

    restart = {"action": "restart"}
    node: Any = SimpleNamespace(
        access=lambda: KnownTokens({}, required=False),
        status=SimpleNamespace(status=of_cluster),
        disks=SimpleNamespace(add_to=lambda members: members.append("with its disk")),
        slices=SimpleNamespace(clock_problem="its clock was set"),
        import_problems=SimpleNamespace(notes=lambda: iter(["a cannot import the jobs of shop: ValueError"])),
    )
    assert NodeApi(node).status() == {
        "notes": [
            "no leader",
            "this node starts no jobs in mode slice: its clock was set",
            "a cannot import the jobs of shop: ValueError",
        ],
        "note_codes": ["no_leader", "slices_stopped", "import_failed"],
        "note_steps": [[restart], [], []],
        "members": ["with its disk"],
    }
    node.slices.clock_problem, node.import_problems.notes = "", lambda: iter(())
    assert NodeApi(node).status() == of_cluster() | {"members": ["with its disk"]}


@pytest.mark.parametrize(
    ("changes", "not_ready"),
    [
        ({}, {}),
        ({"commit": BEHIND_MAX}, {}),
        ({"commit": BEHIND_MAX + 1}, {"caught_up": "1,001 entries to apply"}),
        ({"leader": None}, {"leader": "no leader is known"}),
        ({"halt_reason": "the disk is broken"}, {"consensus": "the disk is broken"}),
        ({"is_open": False}, {"session": "the cluster has not opened it yet"}),
        ({"suspect": True}, {"clock": "3 ms off the median of all clocks"}),
        ({"clock_problem": "its clock was set"}, {"clock": "its clock was set"}),
    ],
)
def test_a_node_is_ready_only_if_all_checks_succeed(changes: dict[str, Any], not_ready: dict[str, str]) -> None:
    is_ = SimpleNamespace(
        **{"commit": 0, "leader": "a", "halt_reason": None, "is_open": True, "suspect": False, "clock_problem": ""}
        | changes
    )
    kernel = SimpleNamespace(commit=is_.commit, applied=0, leader=is_.leader)
    clocks = SimpleNamespace(suspect=is_.suspect, deviation_ms=lambda: 3)
    node: Any = SimpleNamespace(
        driver=SimpleNamespace(halt_reason=is_.halt_reason, replica=SimpleNamespace(kernel=kernel, clocks=clocks)),
        sessions=SimpleNamespace(is_open=is_.is_open, refusal="", identity=SimpleNamespace(session=7)),
        machine=SimpleNamespace(state=ClusterState(level=LEVEL)),
        slices=SimpleNamespace(clock_problem=is_.clock_problem),
        status=SimpleNamespace(planning_stop=lambda: None, name_of=lambda member: member),
    )
    assert {name: detail for name, well, detail in NodeApi(node).ready() if not well} == not_ready


def test_the_gauges_show_the_consensus_the_clocks_and_the_planner() -> None:
    replica = SimpleNamespace(
        kernel=SimpleNamespace(is_leader=True, commit=9, applied=8),
        clocks=SimpleNamespace(offsets_ms={"b": 1.5, "left": -2.0}, deviation_ms=lambda: 3),
        journal=SimpleNamespace(last=(10, 2), bytes=100),
        campaigns=4,
    )
    node: Any = SimpleNamespace(
        driver=SimpleNamespace(replica=replica),
        leadership=SimpleNamespace(changes=5),
        proposals=range(6),
        status=SimpleNamespace(name_of=lambda member: {"b": "two"}.get(member, member)),
        planner=SimpleNamespace(due_ms=7),
        log_room=SimpleNamespace(room=LogRoom(11)),
    )
    assert NodeApi(node).gauges() == Gauges(
        leads=True, commit=9, applied=8, last=10, journal_bytes=100, campaigns=4, leader_changes=5, pending=6,
        offsets_ms={"two": 1.5, "left": -2.0}, deviation_ms=3, due_ms=7, log_room=LogRoom(11),
    )  # fmt: skip


class Waiting:
    """The parts of a node that make a command wait. The clock begins at 100 s, and a leader appears 1 s later.

    `session_s`: when the session opens, on this clock. None: never.
    """

    def __init__(self, session_s: float | None) -> None:
        self.clock, self.session_s = ManualClock(monotonic=100.0), session_s
        self.leader: str | None = None
        self.is_open = False
        #: The timeout with which each command was submitted.
        self.left_s: list[float] = []

    async def wait_for_leader(self, timeout_s: float) -> None:
        assert timeout_s == 5.0
        self.clock.advance(1.0)
        self.leader = "a"

    async def wait_beyond(self, index: int, timeout_s: float) -> None:
        assert (index, timeout_s > 0) == (7, True)
        self.clock.advance(min(timeout_s, 1.0))
        self.is_open = self.session_s is not None and self.clock.monotonic() >= self.session_s

    async def submit(self, _: object, timeout_s: float, **_more: object) -> Verdict:
        self.left_s.append(timeout_s)
        return Done(8)

    @property
    def api(self) -> NodeApi:
        node: Any = SimpleNamespace(
            clock=self.clock,
            membership=SimpleNamespace(own=SimpleNamespace(expelled="")),
            leadership=self,
            sessions=self,
            state_waiters=self,
            late_founders=AsyncMock(),
            machine=SimpleNamespace(state=ClusterState(index=7)),
            proposals=self,
        )
        return NodeApi(node)


async def test_a_command_waits_for_a_leader_and_a_session_within_its_timeout() -> None:
    waiting = Waiting(session_s=103.0)
    assert await waiting.api.propose(PutKey("default", "k", b""), 5.0) == Done(8)
    assert waiting.left_s == [2.0]
    never = Waiting(session_s=None)
    with pytest.raises(NoLeader, match="this node has no open session with the cluster"):
        await never.api.propose(PutKey("default", "k", b""), 5.0)
    assert (never.clock.monotonic(), never.left_s) == (105.0, [])


class Importer:
    """Fails to import the module `shop`. `renewals`: for each call of `scan`, whether it requested new workers."""

    def __init__(self) -> None:
        self.active, self.renewals = False, list[bool]()

    async def scan(self, *, renew_class_processes: bool = False) -> list[ImportedModule]:
        assert not self.active, "imports take turns"
        self.active = True
        await asyncio.sleep(0)
        self.active = False
        self.renewals.append(renew_class_processes)
        return [ImportedModule("shop", None, "ValueError")]


async def test_modules_are_imported_one_after_another() -> None:
    importer = Importer()
    node: Any = SimpleNamespace(
        settings=SimpleNamespace(imports=("shop",)),
        supervisor=importer,
        member_id="id-a",
        machine=SimpleNamespace(state=ClusterState()),
        import_problems=SimpleNamespace(set=lambda _: None),
    )
    api = NodeApi(node)
    _, reloaded, _ = await asyncio.gather(api.import_jobs(), api.reload_modules(), api.import_jobs())
    assert reloaded == [ModuleResult("shop", 0, "ValueError")]
    assert importer.renewals == [False, True, False], "only a reload replaces the workers"
    node.settings.imports = ()
    await api.import_jobs()
    assert len(importer.renewals) == 3, "there is nothing to import"


async def test_a_member_is_removed_within_the_timeout() -> None:
    removed: list[tuple[str, float]] = []

    async def remove(member: str, timeout_s: float) -> None:
        removed.append((member, timeout_s))

    node: Any = SimpleNamespace(membership=SimpleNamespace(own=SimpleNamespace(remove=remove)))
    await NodeApi(node).remove_member("c", 5.0)
    assert removed == [("c", 5.0)]


async def test_questions_about_this_node_reach_its_parts() -> None:
    state, changed = ClusterState(), ("key", "default", "k")
    waiters = StateWaiters(lambda: state)
    node: Any = SimpleNamespace(
        history="the history",
        credential_key=b"a key",
        driver=SimpleNamespace(counters="the counters"),
        snapshot_blocks=lambda: iter([b"one", b"two"]),
        slices=SimpleNamespace(name="a", clock_problem="its clock was set", view=lambda: ["a job"]),
        state_waiters=waiters,
        supervisor=SimpleNamespace(
            running={("a/1", 7): None}, log_path=lambda run_id, token: Path(f"{run_id}-{token}.log")
        ),
    )
    api = NodeApi(node)
    assert (api.history, api.credential_key, api.counters) == ("the history", b"a key", "the counters")  # type: ignore[comparison-overlap]
    assert list(api.snapshot_blocks()) == [b"one", b"two"]
    assert api.slices() == {"node": "a", "doubt": "its clock was set", "jobs": ["a job"]}
    assert [api.runs_here("a/1", token) for token in (7, 8)] == [True, False]
    assert api.run_log_path("a/1", 7) == Path("a/1-7.log")
    assert await api.wait_for(changed, 0.01) is False
    waiting = asyncio.create_task(api.wait_for(changed, 20.0))
    await asyncio.sleep(0)
    state.changed_resources = {changed: None}
    waiters.notify()
    assert await waiting is True
