"""The leader removes dead members only if a setting allows it, and only if enough voters remain."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from peercron.core.model.members import Role
from peercron.errors import NoLeader
from peercron.node.membership.dead_removal import DeadMemberRemoval
from peercron.node.membership.last_seen import LastSeen
from tests.node.fake_consensus import Driver, driver
from tests.polling import until_idle


def last_seen_of(at: Driver, *, silent_s: float) -> LastSeen:
    """Return when each member was last seen. Members that are disconnected now have been silent for `silent_s`."""
    last_seen = LastSeen()
    members, present = [seat.id for seat in at.replica.configuration.seats], (at.replica.me, *at.connected)
    last_seen.update(members, members, 0.0)
    last_seen.set_leading(0.0, leading=True)
    for now_s in range(2, int(silent_s), 2):
        last_seen.update(members, present, now_s)
    last_seen.update(members, present, silent_s)
    return last_seen


async def removed(at: Driver, after_s: float | None = 60.0, silent_s: float = 61.0) -> list[str]:
    gone: list[str] = []

    async def remove(member: str) -> None:
        gone.append(member)

    removal = DeadMemberRemoval(after_s, at, last_seen_of(at, silent_s=silent_s), remove)  # type: ignore[arg-type]
    removal.check(silent_s)
    await asyncio.sleep(0)
    removal.close()
    return gone


@pytest.mark.parametrize(
    "at",
    [
        driver("a", "b", "c", "d", there="abc"),
        driver("a", "b", "c", d=Role.WITNESS, there="abc"),
        driver("a", d=Role.LEARNER, there="a"),
    ],
)
async def test_a_dead_member_is_removed_if_that_is_configured(at: Driver) -> None:
    assert await removed(at) == ["d"]
    assert await removed(at, after_s=None) == []
    assert await removed(at, silent_s=59.0) == []


@pytest.mark.parametrize(
    "at",
    [
        driver("a", "b", "c", there="ab"),  # Only two voters would be left.
        driver("a", "b", "c", "d", "e", "f", there="ab"),  # Most members are away, so this node may be cut off.
        driver("a", "b", "c", "d", there="abcd"),  # No member is dead.
    ],
)
async def test_a_member_that_the_quorum_may_need_stays(at: Driver) -> None:
    assert await removed(at) == []


async def test_a_dead_member_that_stays_is_logged_once_each_time_it_dies(caplog: pytest.LogCaptureFixture) -> None:
    at, last_seen = driver("a", "b", "c", there="ab"), LastSeen()
    consensus: Any = at
    removal = DeadMemberRemoval(60.0, consensus, last_seen, lambda _: asyncio.sleep(0))
    last_seen.set_leading(0.0, leading=True)
    logged = []
    for now_s in range(0, 300, 2):
        connected = ("a", "b", "c") if now_s in {0, 150} else ("a", "b")
        last_seen.update("abc", connected, now_s)
        removal.check(now_s)
        logged += [(now_s, record.message, record.__dict__["member"]) for record in caplog.records]
        caplog.clear()
    assert logged == [(60, "dead_member_kept", "c"), (210, "dead_member_kept", "c")]


async def test_only_the_leader_removes_members() -> None:
    at = driver("a", "b", "c", "d", there="abc")
    at.replica.kernel.noop_applied = False
    assert await removed(at) == []


async def test_one_member_is_removed_at_a_time() -> None:
    assert await removed(driver("a", "b", "c", "d", "e", there="abc")) == ["d"]


async def test_a_removal_that_fails_is_tried_again() -> None:
    at, tries = driver("a", "b", "c", "d", there="abc"), 0

    async def remove(_: str) -> None:
        nonlocal tries
        tries += 1
        raise NoLeader

    removal = DeadMemberRemoval(60.0, at, last_seen_of(at, silent_s=61.0), remove)  # type: ignore[arg-type]
    for _ in range(2):
        removal.check(61.0)
        removal.check(61.0)
        await until_idle()
    assert tries == 2


async def test_a_node_that_stops_cancels_its_removal() -> None:
    at, cancelled = driver("a", "b", "c", "d", there="abc"), asyncio.Event()

    async def remove(_: str) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    removal = DeadMemberRemoval(60.0, at, last_seen_of(at, silent_s=61.0), remove)  # type: ignore[arg-type]
    removal.check(61.0)
    await asyncio.sleep(0)
    removal.close()
    async with asyncio.timeout(5):
        await cancelled.wait()


def test_silence_counts_from_the_last_contact() -> None:
    last_seen = LastSeen()
    last_seen.update("ab", "a", 10.0)
    assert (last_seen.silent_s("a", 12.0), last_seen.silent_s("b", 12.0)) == (2.0, 2.0)
    last_seen.update("ab", "b", 20.0)
    assert (last_seen.silent_s("a", 21.0), last_seen.silent_s("b", 21.0)) == (11.0, 1.0)
    last_seen.update("b", "", 30.0)
    last_seen.update("ab", "", 40.0)
    assert last_seen.silent_s("a", 41.0) == 1.0, "silence counts from the member's return to the cluster"
    assert last_seen.silent_s("z", 41.0) == 0.0


def test_a_node_that_was_suspended_counts_silence_from_its_return() -> None:
    """The other member may have been suspended at the same time. So its silence during that time does not count."""
    last_seen = LastSeen()
    last_seen.update("ab", "ab", 0.0)
    last_seen.set_leading(0.0, leading=True)
    last_seen.update("ab", "a", 86_400.0)
    last_seen.set_leading(86_400.0, leading=True)
    assert last_seen.silent_while_leading_s("b", 86_400.0) == 0.0
    last_seen.update("ab", "a", 86_402.0)
    assert last_seen.silent_while_leading_s("b", 86_402.0) == 2.0


def test_a_new_leader_counts_silence_from_its_election() -> None:
    last_seen = LastSeen()
    last_seen.update("ab", "ab", 0.0)
    assert last_seen.silent_while_leading_s("b", 100.0) == 0.0
    last_seen.set_leading(90.0, leading=True)
    last_seen.set_leading(95.0, leading=True)
    assert last_seen.silent_while_leading_s("b", 100.0) == 10.0
    last_seen.set_leading(101.0, leading=False)
    assert last_seen.silent_while_leading_s("b", 200.0) == 0.0
