"""Mode queue on real nodes: each slot becomes an item, a free node takes it, and no item is lost when a node dies."""

from __future__ import annotations

import signal
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.processes import Cluster, Node, cluster_in, wait_for

#: How long a node hangs. This is longer than the lease of its session, which nobody renews meanwhile.
HANGS_S = 3.0
#: Logs when a node begins and ends its work on a slot. The `sleep` gives the tests time to kill the node in between.
COMMAND = "echo begin $PEERCRON_NODE $PEERCRON_SLOT >> {0}; sleep 0.3; echo end $PEERCRON_NODE $PEERCRON_SLOT >> {0}"


def lines(log: Path, event: str) -> list[list[str]]:
    return [row.split() for row in log.read_text().splitlines() if row.startswith(event)] if log.exists() else []


def working_node(cluster: Cluster, log: Path) -> Node:
    """Wait for a node that has started an item and not finished it."""

    def found() -> Node | None:
        unfinished = [row[1] for row in lines(log, "begin") if ["end", *row[1:]] not in lines(log, "end")]
        return cluster[unfinished[-1]] if unfinished else None

    node = wait_for(found, "a node that works on an item")
    assert isinstance(node, Node)
    return node


def mail_job(log: Path) -> dict[str, Any]:
    job = {"name": "mails", "every": "500ms", "mode": "queue", "queue": "mail", "overlap": "allow"}
    return job | {"shell": COMMAND.format(log), "misfire": {"policy": "all"}}


@pytest.mark.parametrize("size", [3, pytest.param(5, marks=pytest.mark.exhaustive)])
def test_another_node_processes_an_item_when_its_node_dies(tmp_path: Path, size: int) -> None:
    log = tmp_path / "log"
    with cluster_in(tmp_path, size=size) as cluster:
        cluster.wait_ready()
        job = mail_job(log)
        cluster.add_job(job)
        wait_for(lambda: len(lines(log, "end")) >= 4, "some items")
        victim = working_node(cluster, log)
        victim.kill()
        before = len(cluster.ledger("mails"))
        wait_for(lambda: len(cluster.ledger("mails")) >= before + 4, "the other nodes to continue")
        wait_for(lambda: any(row["attempts"] > 1 for row in cluster.ledger("mails")), "the item to be delivered again")
        victim.spawn()
        victim.wait_ready()
        cluster.add_job({key: value for key, value in job.items() if key not in ("every", "misfire")})
        wait_for(lambda: not live_runs(cluster), "the last item")
        check_ledger(cluster, log)


def live_runs(cluster: Cluster) -> list[dict[str, Any]]:
    return [row for row in cluster.runs("mails") if row["state"] in ("queued", "running")]


def check_ledger(cluster: Cluster, log: Path) -> None:
    """Check that every slot from the first to the last ran once and succeeded, and that the queue is empty."""
    rows = cluster.ledger("mails")
    slots = sorted(row["slot"] for row in rows)
    assert slots == list(range(slots[0], slots[-1] + 1, 500)), "a slot is missing or recorded twice"
    assert Counter(row["outcome"] for row in rows) == {"succeeded": len(rows)}
    ended = Counter(row[2] for row in lines(log, "end"))
    assert len(ended) == len(slots)
    assert cluster.request("GET", "/v1/queues/default/mail")["items"] == 0


def test_no_item_is_lost_when_one_of_two_nodes_hangs_while_it_works_on_one(tmp_path: Path) -> None:
    """While one of two nodes hangs, there is no quorum. When the node continues, every missed slot is run once."""
    log = tmp_path / "log"
    with cluster_in(tmp_path, size=2) as cluster:
        cluster.wait_ready()
        job = mail_job(log)
        cluster.add_job(job)
        wait_for(lambda: len(lines(log, "end")) >= 3, "some items")
        hung = working_node(cluster, log)
        hung.signal(signal.SIGSTOP)
        time.sleep(HANGS_S)
        hung.signal(signal.SIGCONT)
        before = len(cluster.ledger("mails"))
        wait_for(lambda: len(cluster.ledger("mails")) >= before + 6, "both nodes to continue")
        cluster.add_job({key: value for key, value in job.items() if key not in ("every", "misfire")})
        wait_for(lambda: not live_runs(cluster), "the last item")
        check_ledger(cluster, log)
