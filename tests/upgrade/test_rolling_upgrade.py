"""Rolling upgrades under load: nodes are replaced one by one, and a node that is downgraded stops with a message."""

from __future__ import annotations

import compileall
import json
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from peercron import __version__
from peercron.core.feature_level import LEVEL
from peercron.system.host.locked_directory import LockedDirectory
from tests.e2e.acknowledged_writes import Writers, value_of
from tests.e2e.processes import Cluster, Node, cluster_in, running, wait_for
from tests.upgrade.release_data import Fixture
from tests.upgrade.releases import WITH_WHEEL, Release
from tests.upgrade.with_token import cluster_with_token

pytestmark = pytest.mark.processes

NEXT = Path(__file__).with_name("next_version.py")
THIS_LEVEL, NEXT_LEVEL = LEVEL, LEVEL + 1


def run_next(node: Node) -> None:
    """Let the node run the simulated next version when it starts again."""
    node.command[1:3] = [str(NEXT)]


def run_this(node: Node) -> None:
    node.command[1:2] = ["-m", "peercron"]


@contextmanager
def under_writes(cluster: Cluster) -> Iterator[None]:
    """Write before, during and after the block, and check that no acknowledged write is lost."""
    with Writers(cluster.nodes) as writers:
        wait_for(lambda: len(writers.acknowledged) > 50, "writes before the change")
        yield
        count = len(writers.acknowledged)
        wait_for(lambda: len(writers.acknowledged) > count + 50, "writes after the change")
    assert writers.missing(cluster) == []


def replace(node: Node, version: Callable[[Node], None]) -> None:
    assert node.stop() == 0
    version(node)
    node.spawn()
    node.wait_ready()


def level_at(node: Node) -> int | None:
    level: int | None = node.status().get("level")
    return level


def refused(node: Node, path: str) -> str:
    """Send a request that needs the next version, and return the detail of the refusal."""
    status, body = node.request("POST", path)
    assert (status, body["code"]) == (409, "unsupported"), body
    return str(body["detail"])


def touched(node: Node) -> Any:
    return node.get("/v1/touched")


def one_digest(cluster: Cluster) -> bool:
    return len(set(cluster.digests().values())) == 1


def write_many(node: Node) -> None:
    """Write more than the next version keeps in its log."""
    for n in range(20):
        assert node.request("PUT", f"/v1/state/many/k{n % 3}", b"." * 4_000)[0] < 300


@pytest.mark.timeout(300)
def test_a_rolling_upgrade_to_the_next_version_cannot_be_reverted(tmp_path: Path) -> None:
    fixture = Fixture("0.1.0")
    fixture.unpack_into(tmp_path)
    with cluster_in(tmp_path) as cluster:
        one, two, three = cluster.nodes
        summary = fixture.summary()
        assert {job["key"] for job in one.get("/v1/jobs")["jobs"]} >= summary["jobs"].keys() - {"ops/yearly"}
        assert [value_of(one, f"n{n}", "config") for n in (1, 2, 3)] == [b"n1", b"n2", b"n3"]
        cluster.add_job({"name": "pulse", "every": "500ms", "command": ["true"]})

        # All nodes run this version, so its feature level is reached at once.
        wait_for(lambda: [level_at(n) for n in cluster.nodes] == [THIS_LEVEL] * 3, "the level of this version")

        # While nodes are upgraded one by one, new features are refused, and the refusal names the old nodes.
        for node in (one, two):
            with under_writes(cluster):
                replace(node, run_next)
            detail = refused(node, "/v1/touched/early")
            assert detail.startswith("Touch needs all members to run peercron 9.9.9 or newer; ")
            assert "n3 runs 0." in detail
            assert "n3 runs 0." in refused(node, "/v1/preferred/pulse")
            assert [level_at(n) for n in cluster.nodes] == [THIS_LEVEL] * 3
            assert touched(node)["zones"] == {"n1": "", "n2": "", "n3": ""}
            assert one_digest(cluster)

        # The last node is down for so long that it needs a snapshot, which the next version has written.
        assert three.stop() == 0
        write_many(one)
        three.spawn()
        three.wait_ready()
        assert list(three.data_dir.rglob("snapshot-*.pcs"))
        assert one_digest(cluster)
        assert any("until all members run 9.9.9 or newer, but n3" in note for note in one.status()["notes"])

        # After the last node is upgraded, the new features work on all nodes.
        with under_writes(cluster):
            replace(three, run_next)
        wait_for(lambda: [level_at(n) for n in cluster.nodes] == [NEXT_LEVEL] * 3, "the next level")
        # Each node opened its session without the new field. It sends the field now, and needs no restart for that.
        zones = dict.fromkeys(("n1", "n2", "n3"), "north")
        wait_for(lambda: touched(one)["zones"] == zones, "the new field of each member")
        for node in cluster.nodes:
            assert node.request("POST", f"/v1/touched/{node.name}")[0] == 200
        assert two.request("POST", "/v1/preferred/pulse")[0] == 200
        assert one_digest(cluster)
        assert touched(one)["touched"].keys() == {"n1", "n2", "n3"}
        assert touched(one)["preferences"] == dict.fromkeys(summary["jobs"], 0) | {"default/pulse": 7}
        assert touched(one) == touched(two) == touched(three)
        slots = sorted(row["slot"] for row in cluster.ledger("pulse"))
        assert slots == list(range(slots[0], slots[-1] + 1, 500))

        # A downgraded node stops at the snapshot of the next version, before it does anything else.
        write_many(one)
        assert one.stop() == 0
        run_this(one)
        one.spawn()
        assert one.process is not None
        assert one.process.wait(30) == 1
        assert "peercron: the snapshot holds a Definition with " in last_line(one)
        assert "which this version does not know; this node runs peercron 0." in last_line(one)
        assert "upgrade it, and it continues where it stopped" in last_line(one)
        run_next(one)
        one.spawn()
        one.wait_ready()
        assert touched(one)["zones"] == zones
        assert one_digest(cluster)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("release", WITH_WHEEL[-1:], ids=lambda release: release.name)
def test_a_release_is_upgraded_node_by_node(tmp_path: Path, environment_of, release: Release) -> None:
    """Nodes of that release and of this version form one cluster with its data. No write and no slot is lost."""
    fixture = Fixture(release.name)
    fixture.unpack_into(tmp_path)
    cluster = cluster_with_token(tmp_path)
    assert compileall.compile_dir(environment_of(release)["PYTHONPATH"], quiet=1)  # once, instead of in each node
    for node in cluster.nodes:
        declare_in_place(node.data_dir)
        node.command[:0] = ["env", *[f"{name}={value}" for name, value in environment_of(release).items()]]
    with running(cluster):
        summary = fixture.summary()
        assert {row["version"] for row in cluster.nodes[0].status()["members"] if "version" in row} == {release.version}
        assert {job["key"] for job in cluster.nodes[0].get("/v1/jobs")["jobs"]} == summary["jobs"].keys()
        cluster.add_job({"name": "pulse", "every": "500ms", "command": ["true"]})
        for node in cluster.nodes:
            assert level_at(node) == release.level
            with under_writes(cluster):
                replace(node, run_without_environment)
            assert one_digest(cluster)
        wait_for(lambda: [level_at(n) for n in cluster.nodes] == [THIS_LEVEL] * 3, "the level of this version")
        assert {row["version"] for row in cluster.nodes[0].status()["members"] if "version" in row} == {__version__}
        assert {job["key"] for job in cluster.nodes[0].get("/v1/jobs")["jobs"]} == {*summary["jobs"], "default/pulse"}
        slots = sorted(row["slot"] for row in cluster.ledger("pulse"))
        assert slots == list(range(slots[0], slots[-1] + 1, 500))
        assert one_digest(cluster)


def declare_in_place(data_dir: Path) -> None:
    """Let the node believe that its directory was always here. The node of a copy waits for its old session to end."""
    file, directory = data_dir / "identity.json", LockedDirectory(data_dir)
    file.write_text(json.dumps(json.loads(file.read_text()) | {"place": directory._place()}))
    directory.close()


def run_without_environment(node: Node) -> None:
    """Remove the environment variables that select the release. At its next start, the node runs this version."""
    del node.command[: node.command.index(sys.executable)]


def last_line(node: Node) -> str:
    return node.log_text().strip().splitlines()[-1]


def test_a_downgraded_node_stops_at_the_first_newer_entry(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NEXT_SNAPSHOT_BYTES", str(1 << 30))
    monkeypatch.setenv("NEXT_WITHOUT_EARLY_SNAPSHOTS", "1")
    cluster = Cluster(tmp_path)
    for node in cluster.nodes:
        run_next(node)
    with running(cluster):
        one, *others = cluster.nodes
        wait_for(lambda: [level_at(n) for n in cluster.nodes] == [NEXT_LEVEL] * 3, "the next level")
        assert one.request("POST", "/v1/touched/here")[0] == 200
        assert one.stop() == 0
        run_this(one)
        one.spawn()
        halted = wait_for(lambda: one.status().get("halted"), "the older version to stop")
        # The node stops at the first thing that it does not know: a feature level, a configuration or a command. Which
        # of them comes first depends on what the node had applied before.
        assert re.search(rf", (this version knows {THIS_LEVEL}|which this version does not know) \(n\d ", halted)
        assert "runs 9.9.9); this node runs peercron 0." in halted
        assert halted in last_line(one)

        # The stopped node still answers stale reads, but accepts no writes. The other nodes continue.
        assert one.request("GET", "/livez")[0] == 503
        status, ready = one.request("GET", "/readyz")
        assert status == 503
        assert halted in ready.decode()
        assert one.request("PUT", "/v1/state/load/k", b"x")[0] == 503
        before = one.get("/v1/digest?consistency=stale")
        with Writers(others) as writers:
            wait_for(lambda: len(writers.acknowledged) > 50, "writes through the other nodes")
        assert one.get("/v1/digest?consistency=stale") == before
        rows = {row["name"]: row for row in others[0].status()["members"]}
        assert (rows["n1"]["state"], rows["n2"]["version"], rows["n2"]["level"]) == ("unreachable", "9.9.9", NEXT_LEVEL)

        # A restart with the older version does not help: the node halts again. After an upgrade it continues.
        one.kill()
        one.spawn()
        wait_for(lambda: one.status().get("halted"), "the older version to stop again")
        assert one.stop() == 0
        run_next(one)
        one.spawn()
        one.wait_ready()
        assert one_digest(cluster)
        assert touched(one)["touched"].keys() == {"here"}
