"""A restore or a recovery repeats no slot that has succeeded, and starts none with at_most_once that may have."""

from __future__ import annotations

import json
import shutil
import time
from pathlib import Path

import pytest

from peercron.views.json_rows import instant
from tests.e2e.processes import Cluster, running, wait_for
from tests.e2e.test_backups import at, files_in, run

#: The time that a test has from the creation of its jobs until their slot.
AHEAD_MS = 6_000
ONCE = {"guarantee": "at_most_once"}


def add_jobs(cluster: Cluster, folder: Path, **tables: dict[str, object]) -> str:
    """Add jobs that have one slot, and note each start in a file. Returns the slot."""
    slot = instant(time.time_ns() // 1_000_000 + AHEAD_MS)
    for name, table in tables.items():
        shell = f"echo {name} >> {folder / 'starts'}; {table.get('shell', 'true')}"
        trigger = {} if "after" in table else {"at": slot}
        cluster.add_job({"name": name, "lost_after": "0s", **trigger, **table, "shell": shell})
    return slot


def starts(folder: Path) -> list[str]:
    return sorted((folder / "starts").read_text().split()) if (folder / "starts").exists() else []


def wait_until_decided(cluster: Cluster, *jobs: str) -> None:
    """Wait until the state has decided the slots. The ledger also lists the runs that only the history has."""

    def is_over() -> bool:
        rows = [cluster.request("GET", f"/v1/jobs/{name}") for name in jobs]
        has_live_run = any(run["state"] in ("queued", "running") for name in jobs for run in cluster.runs(name))
        return all(row["last"] for row in rows) and not has_live_run

    wait_for(is_over, "the slots to be decided")


def save(cluster: Cluster, folder: Path) -> Path:
    run(*at(cluster.nodes[0]), "snapshot", "save", file := folder / "old.snapshot")
    assert not starts(folder), "the snapshot must be older than the slot"
    return file


def test_a_restore_repeats_no_success_and_says_what_it_does(tmp_path: Path) -> None:
    (secret := tmp_path / "secret").write_text("s" * 40)
    secret.chmod(0o600)
    with running(Cluster(tmp_path, size=1, flags=("--secret-file", str(secret)))) as cluster:
        node = at(cluster.nodes[0])
        for name in ("kept", "changed"):
            cluster.request("PUT", f"/v1/secrets/default/{name}", {"value": "old-value"})
        fails = {"shell": "false"}
        jobs = {"bill": ONCE, "mail": {"after": ["bill"]}, "plain": {}, "retried": fails, "unsure": fails | ONCE}
        add_jobs(cluster, tmp_path, **jobs)
        file = save(cluster, tmp_path)
        for name in ("changed", "new"):
            cluster.request("PUT", f"/v1/secrets/default/{name}", {"value": "new-value"})
        wait_until_decided(cluster, *jobs)
        cluster.request("DELETE", "/v1/jobs/plain")
        output = run(*node, "snapshot", "restore", file, "--force").stdout
        wait_until_decided(cluster, *jobs)
        assert starts(tmp_path) == sorted([*jobs, "retried"])
        shown = [line.split()[:4] for line in output.partition("\n\n")[2].splitlines()]
        assert (shown[0][:3], shown[1]) == (["will", "run", "retried"], ["will", "not", "start", "unsure"])
        assert shown[-2:] == [["secrets", "go", "back", "changed"], ["secrets", "vanish", "new"]]
        assert "-value" not in output
        assert all("succeeded" in [run["state"] for run in cluster.runs(name)] for name in ("bill", "mail", "plain"))


def test_a_new_cluster_lists_a_slot_with_at_most_once_and_starts_it_only_on_request(tmp_path: Path) -> None:
    for name in "ab":
        (tmp_path / name).mkdir()
    with running(Cluster(tmp_path / "a", size=1)) as old:
        add_jobs(old, tmp_path, bill=ONCE, plain={})
        file = save(old, tmp_path)
        wait_until_decided(old, "bill", "plain")
    with running(Cluster(tmp_path / "b", size=1)) as cluster:
        node = at(cluster.nodes[0])
        answer = json.loads(run(*node, "snapshot", "restore", file, "-o", "json").stdout)
        wait_until_decided(cluster, "bill", "plain")
        assert starts(tmp_path) == ["bill", "plain", "plain"]
        (slot,) = answer["preview"]["not_started"]["slots"]
        assert "may have started" in run(*node, "report", code=5).stdout.replace("\n", " ")
        run(*node, "run", "retry", slot["run"])
        wait_for(lambda: starts(tmp_path).count("bill") == 2, "the retry")


def test_a_restore_can_leave_the_schedules_paused(tmp_path: Path) -> None:
    with running(Cluster(tmp_path, size=1)) as cluster:
        add_jobs(cluster, tmp_path, retried={"shell": "false"})
        file = save(cluster, tmp_path)
        wait_until_decided(cluster, "retried")
        run(*at(cluster.nodes[0]), "snapshot", "restore", file, "--force", "--paused")
        wait_until_decided(cluster, "retried")
        assert (starts(tmp_path), cluster.nodes[0].status()["paused"]) == (["retried"], True)


@pytest.mark.parametrize("source", ["--from-backup", "--from-log"])
def test_the_only_node_repeats_no_success_after_its_log_was_damaged(tmp_path: Path, source: str) -> None:
    with running(Cluster(tmp_path, size=1)) as cluster:
        (node,) = cluster.nodes
        fails = {"shell": "false"}
        jobs = {"bill": ONCE, "mail": {"after": ["bill"]}, "retried": fails, "unsure": fails | ONCE}
        add_jobs(cluster, tmp_path, **jobs)
        file = save(cluster, tmp_path)
        cluster.request("PUT", "/v1/state/default/mark", b"damage this")
        wait_until_decided(cluster, *jobs)
        cluster.request("GET", "/v1/history")  # waits for the file
        newest = max(wait_for(lambda: files_in(node.data_dir), "a backup"))
        node.kill()
        shutil.copyfile(file, newest)
        log = max((node.data_dir / "log").glob("wal-*.log"))
        log.write_bytes(log.read_bytes().replace(b"damage this", b"damage that"))
        run("recover", source, "--data-dir", node.data_dir, "--confirm", "peercron")
        node.spawn()
        cluster.wait_ready()
        wait_until_decided(cluster, *jobs)
        assert starts(tmp_path) == sorted([*jobs, "retried"])


def test_a_recovery_takes_no_success_of_another_cluster_s_job_for_its_own(tmp_path: Path) -> None:
    """Both jobs are the first of their clusters, so they have one uid."""
    for name in "ab":
        (tmp_path / name).mkdir()
    with running(Cluster(tmp_path / "a", size=1)) as cluster, running(Cluster(tmp_path / "b", size=1)) as other:
        (node,) = cluster.nodes
        slot = add_jobs(cluster, tmp_path, own={})
        add_jobs(other, tmp_path, foreign={"at": slot})
        own, foreign = save(cluster, tmp_path / "a"), save(other, tmp_path / "b")
        other.close()
        newest = max(wait_for(lambda: files_in(node.data_dir), "a backup"))
        run(*at(node), "snapshot", "restore", foreign, "--force")
        cluster.request("PUT", "/v1/state/default/mark", b"damage this")
        wait_until_decided(cluster, "foreign")
        cluster.request("PUT", "/v1/state/default/later", b"x")  # damage in the last entry would be a torn write
        cluster.request("GET", "/v1/history")  # waits for the file
        node.kill()
        shutil.copyfile(own, newest)
        log = max((node.data_dir / "log").glob("wal-*.log"))
        log.write_bytes(log.read_bytes().replace(b"damage this", b"damage that"))
        run("recover", "--from-backup", "--data-dir", node.data_dir, "--confirm", "peercron")
        node.spawn()
        cluster.wait_ready()
        wait_until_decided(cluster, "own")
        assert starts(tmp_path) == ["foreign", "own"]
