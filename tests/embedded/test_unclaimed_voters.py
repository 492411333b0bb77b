"""Besides its own node, a process runs each voter whose address no process has claimed, until one claims it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import NoReturn

import pytest

from peercron.embedded.address_claims import Places
from peercron.embedded.unclaimed_voters import CHECKS, StandIns
from tests.polling import until

VOTING = ["127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402"]


class Nodes:
    """Records which nodes run."""

    def __init__(self) -> None:
        self.running: list[str] = []

    async def run(self, address: str) -> NoReturn:
        self.running.append(address)
        try:
            await asyncio.Event().wait()
        finally:
            self.running.remove(address)
        raise AssertionError


async def test_a_single_process_runs_all_voters_and_gives_them_to_later_processes(tmp_path: Path) -> None:
    places, nodes = Places(tmp_path, VOTING), Nodes()
    first = places.take()
    stand_ins = StandIns(places, nodes.run)
    await stand_ins.check()
    assert not stand_ins.addresses, "other processes may be starting"
    await stand_ins.check()
    await stand_ins.check()
    await asyncio.sleep(0)
    assert nodes.running == VOTING[1:]
    second = places.take()
    await stand_ins.check()
    assert nodes.running == VOTING[2:]
    assert second is not None
    second.release()
    for _ in range(3):
        await stand_ins.check()
    await asyncio.sleep(0)
    assert sorted(nodes.running) == VOTING[1:]
    watching = asyncio.create_task(stand_ins.watch())
    await asyncio.sleep(0)
    watching.cancel()
    await asyncio.wait([watching])
    assert nodes.running == []
    assert first is not None
    first.release()


async def test_a_rolling_restart_gets_time_while_the_cluster_has_a_majority(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    places, nodes = Places(tmp_path, VOTING), Nodes()
    monkeypatch.setattr(places, "node_runs", lambda address: address != VOTING[2])
    taken = [places.take(), places.take()]
    stand_ins = StandIns(places, nodes.run)
    for _ in range(CHECKS - 1):
        await stand_ins.check()
    assert not stand_ins.addresses
    await stand_ins.check()
    assert stand_ins.addresses == VOTING[2:]
    monkeypatch.setattr(places, "node_runs", lambda address: address == VOTING[0])
    assert not places.has_majority()
    for place in taken:
        assert place is not None
        place.release()


async def test_the_end_of_the_program_is_not_lost_while_a_node_ends(tmp_path: Path) -> None:
    places, may_end = Places(tmp_path, VOTING), asyncio.Event()

    async def run(address: str) -> NoReturn:
        try:
            await asyncio.Event().wait()
        finally:
            await may_end.wait()
        raise AssertionError

    taken = [places.take()]
    stand_ins = StandIns(places, run)
    await stand_ins.check()
    await stand_ins.check()
    taken.append(places.take())
    watching = asyncio.create_task(stand_ins.watch())
    await until(lambda: any(task.cancelling() for _, task in stand_ins.running.values()))
    watching.cancel()
    await asyncio.sleep(0)
    may_end.set()
    async with asyncio.timeout(5):
        await asyncio.wait([watching])
    assert watching.cancelled()
    assert not stand_ins.addresses
    for place in taken:
        assert place is not None
        place.release()


async def test_processes_share_the_voters_that_no_process_has(tmp_path: Path) -> None:
    """If one process ran the nodes of all unclaimed addresses, its end would cost the cluster the majority."""
    places, nodes = Places(tmp_path, VOTING), Nodes()
    both = [StandIns(places, nodes.run) for _ in range(2)]
    for _ in range(CHECKS + 1):
        for each in both:
            await each.check()
    assert [each.addresses for each in both] == [[VOTING[0], VOTING[2]], [VOTING[1]]]
    for each in both:
        watching = asyncio.create_task(each.watch())
        await asyncio.sleep(0)
        watching.cancel()
        await asyncio.wait([watching])


async def test_two_processes_do_not_stand_in_for_the_same_place(tmp_path: Path) -> None:
    places, nodes = Places(tmp_path, VOTING), Nodes()
    taken = [places.take(), places.take()]
    both = [StandIns(places, nodes.run) for _ in taken]
    for _ in range(2):
        for each in both:
            await each.check()
    await asyncio.sleep(0)
    assert nodes.running == VOTING[2:]
    for place in taken:
        assert place is not None
        place.release()
