"""The dialer keeps one connection to each peer. It also dials addresses where members with unknown ids may listen."""

from __future__ import annotations

import asyncio
import random
from itertools import pairwise
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.consensus import dialer
from peercron.consensus.dialer import Address, Dialer
from tests.consensus.loopback_transports import Network, ScriptedAdmission
from tests.manual_time_loop import run_in_manual_time
from tests.polling import until, until_idle

pytestmark = pytest.mark.usefixtures("idle_time")

HINT = ("hint", 7400)


class Pool:
    """Records the dialed addresses. Each dialed connection ends at once.

    `found`: the member that answers at all addresses. Empty: each connection ends before the peer has said who it is.
    """

    me = "m"

    def __init__(self, found: str) -> None:
        self.found = found
        self.connected: set[str] = set()
        self.dialed: list[Address] = []

    def connection_to(self, peer: str) -> Any:
        return self._connection(open_=True) if peer in self.connected else None

    async def dial(self, address: Address, expect: str | None) -> Any:
        self.dialed.append(address)
        return self._connection(open_=False)

    def _connection(self, *, open_: bool) -> Any:
        closed = asyncio.get_running_loop().create_future()
        if not open_:
            closed.set_result(True)
        return SimpleNamespace(closed=closed, claim=SimpleNamespace(member=self.found))


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Return the list of the dialer's pauses in seconds. The dialer does not really wait."""
    seen: list[float] = []

    async def pause(_: Dialer, delay_s: float) -> None:
        seen.append(delay_s)
        await asyncio.sleep(0)

    monkeypatch.setattr(Dialer, "_pause", pause)
    return seen


async def rounds(pauses: list[float], count: int) -> None:
    """Wait until the dialer has paused `count` more times."""
    wanted = len(pauses) + count
    await until(lambda: len(pauses) >= wanted)


async def run(pool: Pool, peers: dict[str, Address], hints: list[Address]) -> Dialer:
    made = Dialer(pool, random.Random(1))
    made.set_targets(peers, hints)
    return made


def test_the_pauses_differ_a_little_so_that_members_do_not_dial_at_the_same_time() -> None:
    pool, dialed_s = Pool(found=""), list[float]()

    async def fail(*_: object) -> None:
        dialed_s.append(asyncio.get_running_loop().time())

    async def test() -> None:
        pool.dial = fail  # type: ignore[method-assign]
        # Member "z" has the larger id and should dial. So this member dials only about once a second.
        made = await run(pool, {"z": HINT}, [])
        await asyncio.sleep(100.0)
        made.set_targets({}, [])

    run_in_manual_time(test())
    pauses_s = [later_s - earlier_s for earlier_s, later_s in pairwise(dialed_s)]
    assert 0.7 <= min(pauses_s) < 0.8
    assert 1.2 < max(pauses_s) <= 1.3


async def test_an_address_of_this_member_itself_is_dialed_once(pauses: list[float]) -> None:
    pool = Pool(found="m")
    made = await run(pool, {}, [HINT])
    await rounds(pauses, 5)
    made.set_targets({}, [])
    assert pool.dialed == [HINT]


async def test_an_address_is_dialed_again_once_its_member_is_disconnected(pauses: list[float]) -> None:
    pool = Pool(found="a")
    made = await run(pool, {}, [HINT])
    await rounds(pauses, 1)
    pool.connected.add("a")
    await rounds(pauses, 1)
    before = len(pool.dialed)
    await rounds(pauses, 5)
    assert len(pool.dialed) == before
    pool.connected.clear()
    await rounds(pauses, 2)
    made.set_targets({}, [])
    assert len(pool.dialed) > before


async def test_a_failed_attempt_does_not_change_which_member_is_expected_at_an_address(pauses: list[float]) -> None:
    pool = Pool(found="a")
    made = await run(pool, {}, [HINT])
    await rounds(pauses, 1)
    pool.found = ""  # the connection ends before the peer has said who it is
    await rounds(pauses, 1)
    pool.connected.add("a")
    await rounds(pauses, 1)
    before = len(pool.dialed)
    await rounds(pauses, 3)
    made.set_targets({}, [])
    assert len(pool.dialed) == before


async def test_an_address_that_is_no_target_any_more_is_not_dialed(pauses: list[float]) -> None:
    pool = Pool(found="a")
    made = await run(pool, {}, [HINT])
    await rounds(pauses, 4)
    made.set_targets({}, [])
    await asyncio.sleep(0)
    before = len(pauses)
    await until_idle()
    assert len(pauses) == before


async def test_a_connected_peer_is_not_dialed(pauses: list[float]) -> None:
    pool = Pool(found="a")
    pool.connected.add("a")
    made = await run(pool, {"a": HINT}, [])
    await until_idle()
    made.set_targets({}, [])
    assert (pool.dialed, len(pauses)) == ([], 1)


@pytest.mark.parametrize(
    ("peer", "expected_s"), [("a", [0.0, 0.02, 0.032, 0.0512, 0.08192]), ("z", [dialer.SECOND_DIAL_S] * 5)]
)
async def test_the_pauses_between_failed_attempts_become_longer(
    pauses: list[float], monkeypatch: pytest.MonkeyPatch, peer: str, expected_s: list[float]
) -> None:
    """Only the member with the larger id has pauses that grow. The other member always waits SECOND_DIAL_S."""
    pool = Pool(found="")
    monkeypatch.setattr(pool, "dial", lambda *_: asyncio.sleep(0))
    made = await run(pool, {peer: HINT}, [])
    await rounds(pauses, 12)
    made.set_targets({}, [])
    assert pauses[:5] == pytest.approx(expected_s)
    assert pauses[11] == (dialer.BACKOFF_S[1] if peer == "a" else dialer.SECOND_DIAL_S)


@pytest.mark.parametrize(("rejects", "rejected"), ["ab", "ba"])
async def test_a_rejected_member_waits_longer_before_it_dials_again(
    pauses: list[float], network: Network, rejects: str, rejected: str
) -> None:
    """Only member "b" dials. Without the longer pause, it would dial member "a" every 20 ms, for ever."""
    admissions = {rejects: ScriptedAdmission(**{rejected: "wiped"}), rejected: ScriptedAdmission()}
    await network.start("a", known="a", admission=admissions["a"])
    await network.start("b", known="ab", admission=admissions["b"])
    await rounds(pauses, 4)
    assert pauses[:4] == [0.0, dialer.SECOND_DIAL_S, dialer.SECOND_DIAL_S, dialer.SECOND_DIAL_S]
    assert set(admissions[rejected].refusals) == {(rejects, "wiped", f"{rejected} is wiped")}


async def test_a_member_whose_connection_broke_dials_again_at_once(pauses: list[float], network: Network) -> None:
    (a,) = await network.start("a", known="a")
    await network.start("b", known="ab")
    for _ in range(3):
        await network.connected("a", "b")
        connection = a.connection_to("b")
        assert connection is not None
        connection.close()
        await network.listeners["b"].until(lambda: not network.listeners["b"].peers)
    await network.connected("a", "b")
    assert pauses == [0.0, *[dialer.BACKOFF_S[0]] * 3]
