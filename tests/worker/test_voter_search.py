"""Dead addresses do not delay a worker's move to another voter, and a cluster in trouble gets one try at a time."""

from __future__ import annotations

import asyncio
import os

import pytest

from peercron.formats.wire import worker_messages as wire
from peercron.worker.connections import ConnectFailed
from tests.worker.stage import URLS, Stage, in_manual_time, now, until

STOPPING = wire.Rejected(wire.UNAVAILABLE, "this voter is stopping", True)


@pytest.fixture(autouse=True)
def _no_sync(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)


@pytest.mark.parametrize(("silent", "refusing"), [(2, 0), (0, 30), (10, 10)])
@pytest.mark.parametrize("seed", range(5))
@in_manual_time
async def test_dead_addresses_cost_no_run_when_a_voter_stops(tmp_path, seed, silent, refusing):
    dead = [f"https://dead-{n}:8400" for n in range(silent + refusing)]
    stage = Stage(tmp_path, seed, addresses=(*dead, URLS[0]))
    stage.silent.update(dead[:silent])
    stage.answers = dict.fromkeys(dead[silent:], ConnectFailed("refused"))
    await stage.started()
    await asyncio.sleep(1.9)
    old, (term_at_s, _) = stage.link, stage.processes.lease
    stage.answers[old.url] = [STOPPING]
    old.tell(STOPPING)
    await until(lambda: stage.link is not old and stage.processes.lease[0] > term_at_s + 2)
    assert now() < term_at_s - 1
    assert [link.closed for link in stage.links].count(False) == 1


@in_manual_time
async def test_a_slow_handshake_that_has_lost_gets_no_hello_and_is_closed(tmp_path):
    stage = Stage(tmp_path)
    connect, delays_s = stage.connect, [2.0, 1.0, 9.0]

    async def slowly(url):
        await asyncio.sleep(delays_s.pop(0))
        return await connect(url)

    stage.connect = slowly
    await stage.started()
    await asyncio.sleep(20)
    assert (len(stage.hellos), [link.closed for link in stage.links].count(False)) == (1, 1)


@in_manual_time
async def test_once_no_attempt_can_be_saved_the_worker_tries_one_address_at_a_time(tmp_path):
    stage, connecting, counts = Stage(tmp_path), set(), []

    async def hang(url):
        connecting.add(url)
        counts.append((now(), len(connecting)))
        try:
            await asyncio.Event().wait()
        finally:
            connecting.remove(url)

    stage.connect = hang
    await stage.worker.start()
    await asyncio.sleep(120)
    assert (max(n for _, n in counts), {n for at_s, n in counts if at_s > 20}) == (3, {1})
