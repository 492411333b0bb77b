"""A host that returns as a new member keeps its drain, and brings the history that a recovery has lost."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from peercron.cli.root import cli
from peercron.core.feature_level import LEVEL
from peercron.execution.outputs.checksums import lacks_checksum
from tests.e2e.processes import START_S, Cluster, Node, cluster_in, wait_for
from tests.e2e.recorded_work import PRINTER, output_of, peercron, with_first_token, write_ballast


def recover(node: Node, flag: str) -> None:
    result = CliRunner().invoke(cli, ["recover", flag, "--data-dir", str(node.data_dir), "--confirm", "peercron"])
    assert result.exit_code == 0, result.stderr


def start(node: Node) -> None:
    node.spawn()
    node.wait_ready()


def drained(node: Node) -> list[str]:
    return [member["name"] for member in node.get("/v1/members")["members"] if member.get("drained")]


def wipe(node: Node, *, via: Node) -> None:
    """Delete the data of a stopped founder, and let it join at its next start."""
    shutil.rmtree(node.data_dir)
    at = node.command.index("--peers")
    node.command[at : at + 2] = ["--join", via.command[via.command.index("--self") + 1]]


def wait_for_level(cluster: Cluster) -> None:
    wait_for(lambda: all(node.status().get("level") == LEVEL for node in cluster.nodes), "the newest level")


def test_a_member_that_rejoins_without_its_data_stays_drained(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=("--rejoin",)) as cluster:
        node, other, _ = cluster.nodes
        cluster.request("POST", "/v1/members/n1:drain")
        node.stop()
        wipe(node, via=other)
        start(node)
        assert drained(node) == ["n1"]


def test_a_removal_ends_the_drain(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=("--rejoin",)) as cluster:
        node, other, _ = cluster.nodes
        cluster.request("POST", "/v1/members/n1:drain")
        assert peercron(other, "member", "remove", "n1", "--yes").returncode == 0
        assert node.process is not None
        node.process.wait(START_S)
        start(node)
        assert drained(node) == []


def test_a_recovered_cluster_remembers_the_drains_of_the_others(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        survivor, node, third = cluster.nodes
        wait_for_level(cluster)
        node.stop()
        cluster.request("POST", "/v1/members/n2:drain")
        third.kill()
        survivor.kill()
        recover(survivor, "--force-new-cluster")
        start(survivor)
        wipe(node, via=survivor)
        start(node)
        assert drained(node) == ["n2"]


def recorded(node: Node) -> tuple[list[str], list[str]]:
    """Return the jobs of the runs in the history, and those that the audit log shows as added."""
    listed = peercron(node, "events", "--kind", "audit", "-o", "jsonl")
    added = [entry["name"] for entry in map(json.loads, listed.stdout.splitlines()) if entry["what"] == "put_job"]
    return sorted(run["job"] for run in node.get("/v1/history")["runs"]), sorted(added)


def run_once(cluster: Cluster, job: str) -> None:
    cluster.add_job({"name": job, "command": ["true"]})
    cluster.request("POST", f"/v1/jobs/{job}:run", {})
    wait_for(
        lambda: all(node.get(f"/v1/history?job={job}&state=succeeded")["runs"] for node in cluster.alive_nodes),
        "the run",
    )


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.exhaustive)])
def test_a_survivor_that_lagged_gets_the_history_of_a_returning_member(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, restarts: bool
) -> None:
    with cluster_in(tmp_path, flags=with_first_token(tmp_path, monkeypatch)) as cluster:
        survivor, node, empty = cluster.nodes
        wait_for_level(cluster)
        wait_for(lambda: survivor.get("/v1/tokens")["tokens"], "the first token")
        run_once(cluster, "early")
        survivor.kill()
        run_once(cluster, "late")
        node.stop()
        empty.kill()
        recover(survivor, "--force-new-cluster")
        start(survivor)
        if restarts:
            survivor.stop()
            start(survivor)
        assert peercron(survivor, "events", "--kind", "audit").stderr == "", "no loss is known"
        wipe(empty, via=survivor)
        start(empty)
        recover(node, "--from-peers")
        start(node)
        both = ["default/early", "default/late"]
        wait_for(lambda: all(recorded(each) == (both, both) for each in cluster.nodes), "the lost history")


def run_at(node: Node, job: str) -> str:
    """Add a job, and run it, in the cluster of this node. Return the id of the run."""
    definition = {**PRINTER, "name": job, "nodes": [node.name]}
    wait_for(lambda: node.request("PUT", f"/v1/jobs/{job}", definition)[0] in (200, 201), "the job")
    run_id: str = node.request("POST", f"/v1/jobs/{job}:run", {})[1]["id"]
    wait_for(lambda: node.get(f"/v1/history?job={job}&state=succeeded")["runs"], "the run")
    return run_id


def compact(node: Node) -> None:
    """Write until a new snapshot has replaced the log, so that a new member cannot get its rows from there."""
    before = set(node.data_dir.glob("log/wal-*"))

    def has_compacted() -> bool:
        assert sum(write_ballast(node) for _ in range(10))
        return not before & set(node.data_dir.glob("log/wal-*"))

    wait_for(has_compacted, "a snapshot")


def test_the_histories_are_merged_if_the_old_majority_has_gone_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with cluster_in(tmp_path, flags=with_first_token(tmp_path, monkeypatch)) as cluster:
        survivor, node, third = cluster.nodes
        wait_for_level(cluster)
        wait_for(lambda: survivor.get("/v1/tokens")["tokens"], "the first token")
        run_once(cluster, "early")
        survivor.kill()
        recover(survivor, "--force-new-cluster")
        start(survivor)
        run_at(survivor, "new")
        assert survivor.request("DELETE", "/v1/jobs/new")[0] in (200, 204)
        compact(survivor)
        old = run_at(node, "old")
        node.stop()
        third.kill()
        recover(node, "--from-peers")
        start(node)
        all_jobs = ["default/early", "default/new", "default/old"]
        wait_for(lambda: node.get("/v1/history")["missing"] == [], "a history without gaps")
        assert recorded(node)[0] == all_jobs
        wait_for(lambda: recorded(node)[1] == all_jobs, "the audit log of the new cluster")
        assert peercron(survivor, "member", "drain", "n2", "--wait").returncode == 0
        assert peercron(survivor, "member", "remove", "n2", "--yes").returncode == 0
        assert node.process.wait(START_S) == 2
        assert "because of --rejoin" not in node.log_text()
        assert recorded(survivor) == (all_jobs, all_jobs)
        assert survivor.get("/v1/history")["missing"] == []
        assert peercron(survivor, "run", "logs", old).stdout == output_of(old)


def token_of(node: Node, run_id: str) -> int:
    return node.get(f"/v1/runs/{run_id}")["attempts"][0]["token"]


@pytest.mark.parametrize("has_audit_log", [True, False])
def test_a_recovered_host_can_return_into_the_old_majority(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_audit_log: bool
) -> None:
    with cluster_in(tmp_path, flags=with_first_token(tmp_path, monkeypatch) if has_audit_log else ()) as cluster:
        host, node, _ = cluster.nodes
        wait_for_level(cluster)
        wait_for(lambda: not has_audit_log or host.get("/v1/tokens")["tokens"], "the first token")
        run_once(cluster, "early")
        host.kill()
        recover(host, "--force-new-cluster")
        start(host)
        alone = run_at(host, "alone")
        token = token_of(host, alone)
        run_at(node, "old")
        wait_for(lambda: not any(map(lacks_checksum, host.data_dir.glob("output/*.log"))), "the sync of the output")
        host.kill()
        recover(host, "--from-peers")
        start(host)
        jobs = ["default/alone", "default/early", "default/old"]
        expected = jobs, jobs if has_audit_log else []
        wait_for(lambda: all(recorded(each) == expected for each in cluster.nodes), "the merged history")
        assert token_of(node, run_at(node, "later")) > token, "a fenced resource would refuse the run"
        assert peercron(node, "run", "logs", alone).stdout == output_of(alone)
        before = recorded(node)
        node.stop()
        start(node)
        assert recorded(node) == before
        wait_for(lambda: all(each.get("/v1/history")["missing"] == [] for each in cluster.nodes), "no gap")
        assert peercron(node, "events", "--kind", "audit").stderr == ""
