"""A node knows the members in its log before it has applied the log.

The leader removes a dead member after the time in `--remove-dead-after`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.core.cluster_state import ClusterState
from peercron.formats.wire.frames import Claim
from peercron.node.data_dir.data_dir import Identity
from peercron.node.membership.membership import Membership
from peercron.system.config.settings import load
from tests.node.fake_consensus import driver
from tests.node.membership.test_own_membership import A, B, logged

#: A copy of REMOVE_S in `membership.py`. It is not imported, so that a test fails if the value there changes.
REMOVE_S = 5.0


async def no_answer(*_: object) -> None:
    await asyncio.Event().wait()


def membership_of(at: Any, clock: ManualClock, ask: Callable[..., Any] = no_answer, **given: str) -> Membership:
    requests: Any = SimpleNamespace(handle=lambda *_: None, ask=ask)
    nothing: Any = None
    return Membership(
        settings=load({"peers": f"{A},{B}", "self": A, **given}, {}),
        identity=Identity("peercron-x", "a", "born", A, ("a", "b"), 1),
        driver=at,
        clock=clock,
        state=ClusterState,
        requests=requests,
        submit=lambda *_: pytest.fail("nothing is proposed"),
        resign=nothing,
        session_reported=nothing,
    )


def test_a_member_whose_session_is_only_in_the_log_is_known() -> None:
    at: Any = driver("a", "b")
    at.replica.unapplied = logged("first")
    membership = membership_of(at, ManualClock())
    assert membership.own.rejection(Claim("b", "peercron-x", "first")) is None
    assert (membership.own.rejection(Claim("b", "peercron-x", "second")) or ("",))[0] == "wiped"


async def test_a_dead_member_is_removed_after_exactly_the_time_in_the_setting() -> None:
    at: Any = driver("a", "b", "c", "d", there="abc")
    at.replica.unapplied = []
    clock, asked, cancelled = ManualClock(), list[object](), asyncio.Event()

    async def ask(*request: object) -> None:
        asked.append(request)
        try:
            await no_answer()
        finally:
            cancelled.set()

    membership = membership_of(at, clock, ask, remove_dead_after="1h")
    removing = []
    for _ in range(1801):
        membership.check()
        removing.append(membership._dead_removal._task is not None)
        clock.advance(2)
    assert removing == [False] * 1800 + [True]
    await asyncio.sleep(0)
    assert asked == [("remove", "d", REMOVE_S)]
    membership.close()
    async with asyncio.timeout(10):
        await cancelled.wait()
