"""A node whose disk is full reports it and ends. The others continue, and no acknowledged write is lost."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.acknowledged_writes import Writers
from tests.e2e.processes import Cluster, Node, wait_for

SMALL, LARGE = "6m", "200m"


@pytest.fixture
def disks(tmp_path: Path) -> Iterator[Path]:
    """Mount a separate small file system for each of the nodes n1, n2 and n3."""
    if os.geteuid() != 0:
        pytest.skip("needs root to mount a small file system")
    mounted: list[Path] = []
    try:
        for name in ("n1", "n2", "n3"):
            (tmp_path / name).mkdir()
            command = ["mount", "-t", "tmpfs", "-o", f"size={LARGE}", "tmpfs", str(tmp_path / name)]
            if subprocess.run(command, capture_output=True, check=False).returncode:
                pytest.skip("cannot mount a file system on this machine")
            mounted.append(tmp_path / name)
        yield tmp_path
    finally:
        for folder in mounted:
            subprocess.run(["umount", "--lazy", str(folder)], check=False)


def resize(folder: Path, size: str) -> None:
    subprocess.run(["mount", "-o", f"remount,size={size}", str(folder)], check=True)


def assert_reports_full_disk(node: Node) -> None:
    """The log names the cause, and the exit code tells a supervisor to restart the node."""
    assert node.process is not None
    assert node.process.wait() == 1
    assert f"peercron: no room left in {node.data_dir}/log: No space left on device (" in node.log_text()
    assert "Traceback" not in node.log_text()


@pytest.mark.root
def test_the_cluster_continues_when_the_leader_s_disk_is_full(disks: Path) -> None:
    cluster = Cluster(disks)
    try:
        leader = cluster.start()
        resize(leader.data_dir, SMALL)
        with Writers(cluster.others(leader), size=16_384) as writers:
            wait_for(lambda: not leader.alive, "the leader to end")
            before = len(writers.acknowledged)
            wait_for(lambda: len(writers.acknowledged) > before + 50, "writes through the new leader")
        assert_reports_full_disk(leader)
        resize(leader.data_dir, LARGE)
        cluster.start()
        assert writers.missing(cluster) == []
        assert len(set(cluster.digests().values())) == 1
    finally:
        cluster.close()


@pytest.mark.root
def test_nothing_is_lost_when_all_disks_are_full(disks: Path) -> None:
    cluster = Cluster(disks)
    try:
        cluster.start()
        for node in cluster.nodes:
            resize(node.data_dir, SMALL)
        with Writers(cluster.nodes, size=65_536) as writers:
            wait_for(lambda: len(cluster.alive_nodes) <= 1, "two nodes to end")
        for node in cluster.nodes:
            if not node.alive:
                assert_reports_full_disk(node)
        for node in cluster.alive_nodes:
            status, _ = node.request("PUT", "/v1/state/load/refused", b"." * 65_536, timeout=3)
            assert not 200 <= status < 300
            node.stop()
        for node in cluster.nodes:
            resize(node.data_dir, LARGE)
        cluster.start()
        assert writers.missing(cluster) == []
        assert len(set(cluster.digests().values())) == 1
    finally:
        cluster.close()
