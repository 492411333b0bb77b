"""After all nodes are killed at once, every acknowledged write is still there, even if one journal is truncated."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from tests.e2e.acknowledged_writes import Writers
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.soak import recorder_command


def kill_all_under_load(cluster: Cluster, folder: Path, name: str) -> Writers:
    """Kill all nodes at once while writes and jobs are in flight."""
    cluster.add_job(
        {"name": f"job-{name}", "every": "200ms", "command": recorder_command(folder, 0.1), "overlap": "allow"}
    )
    with Writers(cluster.nodes, name) as writers:
        wait_for(lambda: len(writers.acknowledged) > 300, "writes")
        for node in cluster.nodes:
            node.signal(signal.SIGKILL)
        for node in cluster.nodes:
            node.kill()
    return writers


def newest_journal(node: Node) -> Path:
    """Return the journal file that was written last."""
    files = [
        path for path in node.data_dir.rglob("*") if path.is_file() and "wal" in str(path.relative_to(node.data_dir))
    ]
    return max(files, key=lambda path: path.stat().st_mtime_ns)


def cut(path: Path, count: int) -> None:
    os.truncate(path, path.stat().st_size - count)


def test_killing_all_nodes_at_once_loses_no_acknowledged_write(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        writers = kill_all_under_load(cluster, tmp_path, "a")
        cluster.start()
        assert writers.missing(cluster) == []
        assert len(set(cluster.digests().values())) == 1


@pytest.mark.parametrize("count", [1, 37])
def test_a_truncated_journal_loses_no_acknowledged_write(tmp_path: Path, count: int) -> None:
    """A power failure can truncate the journal of one node. The others have every acknowledged entry."""
    with cluster_in(tmp_path) as cluster:
        writers = kill_all_under_load(cluster, tmp_path, "a")
        cut(newest_journal(cluster.nodes[0]), count)
        cluster.start()
        assert writers.missing(cluster) == []
        assert len(set(cluster.digests().values())) == 1
