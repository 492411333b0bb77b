"""A drain passes to the successor of a member, although release 0.5.0 knows nothing of that."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.e2e.processes import Cluster, running
from tests.e2e.recorded_work import peercron
from tests.e2e.test_returning_members import drained, recover, start, wipe
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.processes

(RELEASE,) = (release for release in WITH_WHEEL if release.version == "0.5.0")


def mixed(folder: Path, environment: dict[str, str], *old: str) -> Cluster:
    cluster = Cluster(folder, flags=("--rejoin",))
    for name in old:
        cluster[name].command[:0] = ["env", *[f"{key}={value}" for key, value in environment.items()]]
    return cluster


def test_a_successor_that_the_release_admits_drains_itself_once(tmp_path: Path, environment_of) -> None:
    with running(mixed(tmp_path, environment_of(RELEASE), "n2", "n3")) as cluster:
        node = cluster["n1"]
        cluster.request("POST", "/v1/members/n1:drain")
        node.stop()
        recover(node, "--from-peers")
        start(node)
        assert drained(node) == ["n1"]
        cluster.request("POST", "/v1/members/n1:undrain")
        node.stop()
        start(node)
        assert drained(node) == []


@pytest.mark.parametrize(("old", "is_removed"), [("n2 n3", False), ("n2 n3", True), ("n1 n3", False)])
def test_a_node_without_data_inherits_the_drain_of_the_member_that_it_removes(
    tmp_path: Path, environment_of, old: str, is_removed: bool
) -> None:
    with running(mixed(tmp_path, environment_of(RELEASE), *old.split())) as cluster:
        node, other, _ = cluster.nodes
        node.stop()
        wipe(node, via=other)
        start(node)  # otherwise the leader would write its first snapshot after the removal, which hides the drain
        node.kill()
        cluster.request("POST", "/v1/members/n1:drain")
        if is_removed:
            assert peercron(other, "member", "remove", "n1").returncode == 0
        shutil.rmtree(node.data_dir)
        start(node)
        assert drained(node) == ([] if is_removed else ["n1"])
