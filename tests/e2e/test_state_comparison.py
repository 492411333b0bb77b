"""The snapshot of one of three nodes is changed: all views name that node, and its repair ends the problem."""

from __future__ import annotations

from contextlib import closing

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.snapshot_store import SnapshotStore
from peercron.core.feature_level import LEVEL
from tests.e2e.processes import Cluster, Node, running, wait_for

pytestmark = pytest.mark.timeout(240)


def change_snapshot(node: Node, old: bytes, new: bytes) -> None:
    """Replace bytes in the newest snapshot of a stopped node, and give the file the right checksum."""
    with closing(FolderDisk(node.data_dir / "log")) as disk:
        store = SnapshotStore(disk)
        info = store.all()[0]
        content = b"".join(store.contents(info))
        assert old in content
        writer = store.writer(info.index, info.term)
        writer.write(content.replace(old, new))
        writer.finish()


def test_a_leader_with_a_changed_state_is_named_and_replaced(tmp_path) -> None:
    cluster = Cluster(tmp_path)
    for node in cluster.nodes:
        node.command[node.command.index("peercron")] = "tests.e2e.frequent_comparisons"
    with running(cluster):
        good, _, odd = cluster.nodes
        wait_for(lambda: good.status().get("level") == LEVEL, "the feature level")
        cluster.request("PUT", "/v1/state/shop/stock", b"right value")
        assert odd.stop() == 0
        change_snapshot(odd, b"right value", b"wrong value")
        cluster.start()
        wait_for(lambda: "diverged" in good.status().get("note_codes", ()), "the problem")

        def peercron(*words: str):
            return CliRunner().invoke(cli, ["--addr", f"http://{good.host}:{good.http_port}", *words])

        wait_for(lambda: peercron("member", "transfer", "n3").exit_code == 0, "the odd member to lead")
        for view in (["status"], ["doctor"], ["report"], ["alert", "list"]):
            shown = peercron(*view)
            assert shown.exit_code == 5, shown.output
            assert "differs from that of n1, n2 (tables: changes, keys)" in shown.output
            assert "peercron member remove n3 #" in shown.output
        assert b'peercron_problems{problem="diverged"} 1.0' in good.get("/metrics")

        assert peercron("member", "remove", "n3", "--yes").exit_code == 0
        wait_for(lambda: not odd.alive, "the removed node to stop")
        cluster.remove_node(odd)
        odd.data_dir.rename(tmp_path / "aside")
        cluster.add_node(name="n3", peer_port=odd.peer_port)
        cluster.start()
        wait_for(lambda: good.status().get("healthy"), "the end of the problem")
        assert len(set(cluster.digests().values())) == 1
