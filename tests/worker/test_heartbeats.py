"""A worker's heartbeats leave on a grid, and it stays with a voter that is only busy."""

import asyncio

import pytest

from peercron.formats.wire import worker_messages as wire
from tests.worker.stage import Stage, in_manual_time, now, until


@pytest.fixture(autouse=True)
def _no_sync(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)


@in_manual_time
async def test_heartbeats_move_forward_to_the_grid(tmp_path):
    await asyncio.sleep(0.3)
    stage, sent_s = await Stage(tmp_path).started(), []
    for _ in range(3):
        await asyncio.sleep(2)
        sent_s.append(stage.processes.lease[0] - 10)
    assert sent_s == pytest.approx([2, 4, 6], abs=0.002)


@pytest.mark.parametrize("seed", range(5))
@in_manual_time
async def test_a_voter_that_confirms_each_heartbeat_after_3_s_keeps_its_worker(tmp_path, seed):
    stage = await Stage(tmp_path, seed).started()
    stage.ignored.add(wire.Heartbeat)
    await asyncio.sleep(3)
    stage.link.tell(stage.assigned())
    for number in range(2, 30):
        await asyncio.sleep(2)
        stage.link.tell(wire.Confirmed(number))
    assert len(stage.hellos) == 1


@pytest.mark.parametrize("seed", range(5))
@in_manual_time
async def test_a_voter_that_talks_but_confirms_nothing_is_left_in_time(tmp_path, seed):
    stage = await Stage(tmp_path, seed).started()
    old = stage.link
    stage.silent.add(old.url)
    while stage.link is old and now() < 20:
        old.tell(stage.assigned())
        await asyncio.sleep(0.05)
    await until(lambda: stage.processes.lease[0] > 10.5)
    assert 6 <= now() < 7.7
