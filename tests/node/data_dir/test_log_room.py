"""A node whose disk is full lives on the reserve of its log, and knows for how long."""

from __future__ import annotations

import pytest

from peercron.core.commands.shared_state import PutKey
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def on_a_full_disk(reserve_bytes):
    quiet = QuietCluster(members=1)
    host = quiet.leader
    host.disk.reserve_max = reserve_bytes
    quiet.put_job()
    quiet.run(5)
    host.disk.full = True
    return quiet, host


def test_a_node_halts_at_about_the_time_that_it_has_named():
    quiet, host = on_a_full_disk(80_000)
    process = host.process
    quiet.run(90)
    named_s, since_s = quiet.api(host).gauges().log_room.left_s(0), quiet.cluster.time.now_s
    quiet.until(lambda: process.halted, 1_000, step_s=1)
    assert 0.8 * named_s < quiet.cluster.time.now_s - since_s < 1.2 * named_s
    assert named_s > 60


def test_a_snapshot_waits_for_room():
    quiet, host = on_a_full_disk(1 << 30)
    storage, process = host.node.driver.replica.storage, host.process
    before = storage.snapshot_index
    quiet.ask(host, write(PutKey("default", "k", bytes(50_000))))
    quiet.run(30)
    assert (process.halted, storage.snapshot_index, set(quiet.slots().values())) == (None, before, {"succeeded"})
    host.disk.free()
    quiet.until(lambda: storage.snapshot_index > before, 10)


def test_a_log_without_snapshots_has_a_limit(monkeypatch):
    monkeypatch.setattr("peercron.consensus.driver.SEGMENT_BYTES_MAX", 60_000)
    quiet, host = on_a_full_disk(1 << 30)
    process, journal = host.process, host.node.driver.replica.journal
    quiet.until(lambda: process.halted, 1_000, step_s=1)
    assert 60_000 <= journal.bytes < 65_000
