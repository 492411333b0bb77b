"""A snapshot of one cluster is restored into another. Damaged snapshots and accidental restores are refused."""

from __future__ import annotations

import random
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.model.shared_state import Key
from peercron.core.queries.runs.lookups import entries_of
from peercron.formats.wire.snapshot import blocks, freeze, read_snapshot
from peercron.formats.wire.snapshot_file import Header, SnapshotFileReader, SnapshotFileWriter, decompress_chunk
from peercron.views.json_rows import instant
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.soak import recorder_command

#: After a restore, fencing tokens start at this number.
SECOND_GENERATION = 1 << 40


def peercron(*nodes: Node, args: tuple[str, ...]) -> subprocess.CompletedProcess[str]:
    """Run the command line against these nodes."""
    addresses = ",".join(f"http://127.0.0.1:{node.http_port}" for node in nodes)
    command = [sys.executable, "-m", "peercron", "--addr", addresses, *args]
    return subprocess.run(command, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL)


def ok(*nodes: Node, args: tuple[str, ...]) -> str:
    result = peercron(*nodes, args=args)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def follower_of(cluster: Cluster) -> Node:
    return cluster.others(cluster.leader())[0]


def read(path: Path) -> ClusterState:
    reader = SnapshotFileReader()
    chunks = reader.feed(path.read_bytes())
    reader.finish()
    return read_snapshot(map(decompress_chunk, chunks))


def add_work(cluster: Cluster, folder: Path) -> None:
    beat = {"name": "beat", "every": "500ms", "command": recorder_command(folder, 0.05), "misfire": {"policy": "skip"}}
    cluster.add_job(beat | {"lost_after": "0s"})  # or a run in the snapshot would hold up the job for over a minute
    cluster.add_job({"name": "nightly", "schedule": "17 3 1 1 *", "timezone": "Europe/Berlin", "shell": "true"})
    cluster.add_job({"name": "waits", "every": "1s", "shell": "true", "paused": True})
    # With the default `lost_after`, so young a run would be lost seconds after the restore, before a slow test sees it.
    cluster.add_job({"name": "long", "command": recorder_command(folder, 600), "kill_grace": "1s", "lost_after": "1h"})
    cluster.request("POST", "/v1/jobs/long:run")
    for n in range(20):
        cluster.request("PUT", f"/v1/state/load/k{n}", f"value {n}".encode())


def ledger_of(cluster: Cluster, job: str) -> dict[int, dict[str, Any]]:
    return {row["slot"]: row for row in cluster.ledger(job)}


def save_cluster(folder: Path) -> tuple[Path, dict[str, Any], list[dict[str, Any]]]:
    """Run a cluster with jobs, and save a snapshot from a follower. Returns (snapshot, exported jobs, ledger of
    `beat`).
    """
    file = folder / "a.snapshot"
    with cluster_in(folder / "a") as cluster:
        add_work(cluster, folder)
        wait_for(lambda: len(cluster.ledger("beat")) >= 6 and cluster.runs("long"), "slots and runs")
        output = ok(follower_of(cluster), args=("snapshot", "save", str(file)))
        assert "checksum  ok" in output
        return file, cluster.request("GET", "/v1/export"), cluster.ledger("beat")


@pytest.mark.timeout(240)
def test_a_snapshot_restores_a_cluster_with_its_jobs_state_and_runs(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    file, export, beats = save_cluster(tmp_path)
    old = read(file)
    # With the short lease, a busy machine would change the state: a node becomes suspect, or its lease grows.
    with cluster_in(tmp_path / "b", flags=("--profile", "wan")) as cluster:
        receiver = follower_of(cluster)
        wait_for(lambda: {index for index, _ in cluster.digests().values()} != {0}, "the nodes to apply entries")
        time.sleep(2)  # until all nodes have opened their sessions
        before = cluster.digests()

        for spoiled in (damaged(file), cut(file)):
            status, answer = receiver.request("PUT", "/v1/snapshot", spoiled.read_bytes())
            assert (status, answer["code"]) == (422, "snapshot_damaged")
            result = peercron(receiver, args=("snapshot", "restore", str(spoiled)))
            assert (result.returncode, "damaged" in result.stderr) == (1, True)
        assert cluster.digests() == before

        assert "checksum  ok" in ok(args=("snapshot", "inspect", str(file)))
        ok(receiver, args=("snapshot", "restore", str(file)))
        assert cluster.request("GET", "/v1/export") == export
        for n in range(20):
            status, value = receiver.request("GET", f"/v1/state/load/k{n}")
            assert (status, value) == (200, f"value {n}".encode())
        check_schedules(cluster, old, beats)
        check_long_run(cluster)

        result = peercron(*cluster.nodes, args=("snapshot", "restore", str(file)))
        assert (result.returncode, "was restored here before" in result.stderr) == (6, True), result.stderr
        assert len(set(cluster.digests().values())) == 1


def check_schedules(cluster: Cluster, old: ClusterState, beats: list[dict[str, Any]]) -> None:
    """Check the ledger after a restore: the outcomes in the snapshot are unchanged, no slot is missing, and jobs fire
    again.
    """
    uids = {job.definition.name: job.uid for job in old.jobs.values()}
    nightly = cluster.request("GET", "/v1/jobs/nightly/next?n=1")["next"][0]["scheduled_for"]
    assert nightly == instant(old.cursors[uids["nightly"]].next_ms)
    assert cluster.request("GET", "/v1/jobs/waits")["paused"] is True
    kept = {entry.slot_ms: entry for entry in entries_of(old, uids["beat"])}

    def beats_again() -> bool:
        tokens = [int(row["token"] or 0) for row in cluster.ledger("beat")]
        return sum(token >= SECOND_GENERATION for token in tokens) >= 3

    wait_for(beats_again, "jobs to fire with tokens of the new generation")
    now = ledger_of(cluster, "beat")
    for row in beats:
        entry = kept.get(row["slot"])
        if entry is not None:
            assert (now[row["slot"]]["outcome"], now[row["slot"]]["token"]) == (row["outcome"], row["token"])
    slots = sorted(now)
    assert slots == list(range(slots[0], slots[-1] + 1, 500)), "no slot between snapshot and restore may be missing"
    # Every slot in the ledger of the snapshot already had its outcome, so none of them may run again.
    assert all(slot not in kept for slot, row in now.items() if (row["token"] or 0) >= SECOND_GENERATION)


def check_long_run(cluster: Cluster) -> None:
    """Check that the run of `long`, which was live in the snapshot, gets a new attempt after confirm-down."""
    (run,) = cluster.runs("long")
    assert [attempt["state"] for attempt in run["attempts"]] == ["started"], "its host may still run it"
    assert run["attempts"][0]["token"] < SECOND_GENERATION
    ok(*cluster.nodes, args=("member", "confirm-down", run["attempts"][0]["node"]))
    check_new_attempt(cluster)


def check_new_attempt(cluster: Cluster) -> None:
    wait_for(lambda: cluster.runs("long")[0]["attempts"][-1]["state"] == "started", "the long run to start again")
    assert cluster.runs("long")[0]["attempts"][-1]["token"] >= SECOND_GENERATION


def damaged(file: Path) -> Path:
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    return written(file.with_suffix(".damaged"), bytes(content))


def cut(file: Path) -> Path:
    return written(file.with_suffix(".cut"), file.read_bytes()[:-20])


def written(path: Path, content: bytes) -> Path:
    path.write_bytes(content)
    return path


def large_file(path: Path, keys: int) -> ClusterState:
    """Write a snapshot whose restore takes a while, because its values cannot be compressed."""
    rng, state = random.Random(7), ClusterState(index=keys)
    state.keys["load"] = {f"k{n}": Key(rng.randbytes(200_000), n + 1, n + 1) for n in range(keys)}
    state.key_count = keys
    writer = SnapshotFileWriter()
    with path.open("wb") as file:
        file.write(writer.begin(Header("old", keys, 1, 1, 1, "0.1.0", 0, 0, 0, keys, 0)))
        for block in blocks(freeze(state)):
            file.writelines(writer.write(block))
        file.write(writer.end())
    return state


def index_of(node: Node) -> int:
    """Return the node's log index from a response header. `Cluster.digests` has it, too, but slows the node down."""
    with urllib.request.urlopen(f"http://127.0.0.1:{node.http_port}/livez", timeout=8) as answer:
        return int(answer.headers["Peercron-Index"])


@pytest.mark.timeout(240)
@pytest.mark.parametrize("recipient", ["the leader", "a follower"])
def test_a_restore_continues_when_the_leader_dies(tmp_path: Path, recipient: str) -> None:
    """If a follower received the snapshot, it continues the restore. If the killed leader received it, the command line
    sends the snapshot again, to the next node.
    """
    file = tmp_path / "large.snapshot"
    old = large_file(file, keys=150)
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        first = leader if recipient == "the leader" else follower_of(cluster)
        rest = [node for node in cluster.nodes if node is not first]
        results: list[subprocess.CompletedProcess[str]] = []
        work = threading.Thread(
            target=lambda: results.append(peercron(first, *rest, args=("snapshot", "restore", str(file))))
        )
        begun = index_of(leader)
        work.start()
        wait_for(lambda: index_of(leader) > begun + 30, "the first parts to be restored")
        assert index_of(leader) < begun + 200, "the leader must be killed before the restore ends"
        leader.kill()
        work.join()
        (result,) = results
        assert result.returncode == 0, result.stdout + result.stderr
        leader.spawn()
        cluster.wait_ready()
        for node in cluster.nodes:
            for n in (0, 77, 149):
                assert node.request("GET", f"/v1/state/load/k{n}") == (200, old.keys["load"][f"k{n}"].value)


@pytest.mark.timeout(240)
def test_a_forced_restore_replaces_a_running_cluster(tmp_path: Path) -> None:
    """The cluster restores its own snapshot. A run that has not ended gets a new attempt, which overlaps no other."""
    with cluster_in(tmp_path) as cluster:
        add_work(cluster, tmp_path)
        wait_for(lambda: len(cluster.ledger("beat")) >= 3 and cluster.runs("long"), "slots and runs")
        file = tmp_path / "self.snapshot"
        ok(*cluster.nodes, args=("snapshot", "save", str(file)))
        cluster.request("DELETE", "/v1/state/load/k3")
        cluster.request("DELETE", "/v1/jobs/nightly")
        refused = peercron(*cluster.nodes, args=("snapshot", "restore", str(file)))
        assert (refused.returncode, "3 jobs" in refused.stderr) == (6, True)
        ok(*cluster.nodes, args=("snapshot", "restore", "--force", str(file)))
        assert cluster.nodes[0].request("GET", "/v1/state/load/k3")[0] == 200
        assert cluster.request("GET", "/v1/jobs/nightly")["name"] == "nightly"
        check_new_attempt(cluster)
        assert "overlap" not in (tmp_path / "attempts.log").read_text()
        assert len(set(cluster.digests().values())) == 1
