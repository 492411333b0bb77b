"""No item is lost, done twice or taken out of order when leaders are killed while consumers work."""

from __future__ import annotations

import threading
import time
from pathlib import Path

import pytest

from tests.e2e.processes import Cluster, cluster_in, wait_for
from tests.e2e.queue_load import QUEUE, Consumer, Deliveries, counts, fill

#: The n-th leader is killed when n/PARTS of the items are done. The consumers still have work then.
PARTS = 10


def fill_and_drain(cluster: Cluster, groups: list[str], each: int, consumers: int, kills: int) -> Deliveries:
    """Fill the queue, start the consumers, and kill and restart the leader `kills` times while they work."""
    began_s = time.monotonic()
    fill(cluster, groups, each)
    total = len(groups) * each
    assert counts(cluster)["items"] == total
    filled_s = time.monotonic()
    deliveries, stopped = Deliveries(), threading.Event()
    threads = [Consumer(cluster.nodes, place, deliveries, stopped) for place in range(consumers)]
    for thread in threads:
        thread.start()
    try:
        for kill in range(1, kills + 1):
            wait_for_acks(deliveries, total * kill // PARTS)
            leader = cluster.leader()
            assert len(deliveries.acked) < total * 0.9, "the leader must be killed while there is work"
            leader.kill()
            wait_for_acks(deliveries, min(total, done(deliveries) + total // 50))
            leader.spawn()
        wait_for(lambda: counts(cluster)["items"] == 0, "the queue to be empty", 240.0)
    finally:
        stopped.set()
        for thread in threads:
            thread.join()
    ended_s = time.monotonic()
    print(
        f"{total} items put in {filled_s - began_s:.1f} s, done by {consumers} consumers in {ended_s - filled_s:.1f} s"
        f" with {kills} leaders killed; {sum(deliveries.acked.values())} acknowledged,"
        f" {len(deliveries.unknown)} with unknown outcome, {len(deliveries.receipts) - total} delivered again,"
        f" {deliveries.refused} late acks refused"
    )
    return deliveries


def test_a_job_processes_a_queue_and_a_failing_item_becomes_a_dead_letter(tmp_path: Path) -> None:
    """Items become runs. A failed item is delivered again, until max_attempts is reached."""
    done = tmp_path / "done"
    line = f'echo "$PEERCRON_ITEM" >> {done}; case $PEERCRON_ITEM in *poison*) exit 1;; esac'
    with cluster_in(tmp_path) as cluster:
        cluster.wait_ready()
        cluster.request("PUT", QUEUE, {"max_attempts": 2})
        cluster.add_job({"name": "worker", "queue": "work", "concurrency": {"per_node": 2}, "shell": line})
        for n in range(12):
            cluster.request("POST", f"{QUEUE}/items", {"payload": {"n": n}})
        cluster.request("POST", f"{QUEUE}/items", {"payload": "poison"})
        wait_for(lambda: counts(cluster)["items"] == 0, "the queue to be empty")
        assert counts(cluster)["dead"] == 1
        rows = cluster.ledger("worker")
    assert sorted(done.read_text().split()) == sorted([f'{{"n":{n}}}' for n in range(12)] + ['"poison"'] * 2)
    assert sorted(row["outcome"] for row in rows) == ["failed"] * 2 + ["succeeded"] * 12


def done(deliveries: Deliveries) -> int:
    """Return how many items are done. This includes items whose ack may have succeeded."""
    return len({*deliveries.acked, *deliveries.unknown})


def wait_for_acks(deliveries: Deliveries, count: int) -> None:
    wait_for(lambda: done(deliveries) >= count, f"{count} acks", 100.0)


def test_a_queue_stays_complete_and_in_order_when_the_leader_dies(tmp_path: Path) -> None:
    groups = [f"g{n}" for n in range(20)]
    with cluster_in(tmp_path, flags=("--profile", "lan")) as cluster:
        cluster.wait_ready()
        deliveries = fill_and_drain(cluster, groups, each=15, consumers=4, kills=1)
        assert deliveries.violations(groups, 15) == []
        assert len(set(cluster.digests().values())) == 1


@pytest.mark.timeout(900)
@pytest.mark.parametrize("each", [20, pytest.param(100, marks=pytest.mark.exhaustive)])
def test_a_hundred_groups_stay_complete_and_in_order_when_two_leaders_die(tmp_path: Path, each: int) -> None:
    groups = [f"g{n}" for n in range(100)]
    with cluster_in(tmp_path, size=5, flags=("--profile", "lan")) as cluster:
        cluster.wait_ready()
        deliveries = fill_and_drain(cluster, groups, each=each, consumers=8, kills=2)
        assert deliveries.violations(groups, each) == []
        assert len(set(cluster.digests().values())) == 1
