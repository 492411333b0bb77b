"""Job classes on real nodes continue from their checkpoints, and misbehaving ones harm only themselves."""

from __future__ import annotations

import signal
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from peercron.execution.host_processes import Process, descendants_in, find_process, process_table
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for

IMPORT = ("--import", "tests.e2e.job_classes")
#: Longest time that a node needs on a busy machine to import its modules.
RELOAD_S = 100.0
#: A shell command that doubles its number of processes, but only seven times, in case processes_max does not work.
BOMB = "trap '' TERM; b() { [ $1 -gt 0 ] || exec sleep 60; b $(($1-1)) & b $(($1-1)) & wait; }; b 7"


def wait_for_import(cluster: Cluster) -> None:
    wait_for(lambda: "counts" in {job["name"] for job in jobs(cluster)}, "the classes to become jobs")


def jobs(cluster: Cluster) -> list[Any]:
    listed: list[Any] = cluster.request("GET", "/v1/jobs")["jobs"]
    return listed


def start_run(cluster: Cluster, name: str, folder: Path) -> str:
    run = cluster.request("POST", f"/v1/jobs/{name}:run", {"params": {"folder": str(folder)}})
    return str(run["id"])


def run_of(cluster: Cluster, run_id: str) -> Any:
    return cluster.request("GET", f"/v1/runs/{quote(run_id, safe='')}")


def cancel(cluster: Cluster, run_id: str) -> None:
    cluster.request("POST", f"/v1/runs/{quote(run_id, safe='')}:cancel")


def ended(cluster: Cluster, run_id: str) -> Any:
    return wait_for(
        lambda: (run := run_of(cluster, run_id))["state"] not in ("queued", "running") and run, f"{run_id} to end"
    )


def steps(folder: Path) -> list[tuple[int, str, int]]:
    path = folder / "steps"
    lines = path.read_text().splitlines() if path.exists() else []
    return [(int(attempt), node, int(step)) for attempt, node, step in map(str.split, lines)]


def terms(cluster: Cluster) -> set[int]:
    return {node.status()["term"] for node in cluster.alive_nodes}


def test_a_class_becomes_one_job_and_a_killed_run_continues_from_its_checkpoint(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=IMPORT) as cluster:
        wait_for_import(cluster)
        revisions = {job["name"]: (job["revision"], job["owner"]) for job in jobs(cluster)}
        assert revisions["counts"][1] == "import:tests.e2e.job_classes"
        shares = [start_run(cluster, "shares", tmp_path) for _ in range(2)]
        assert [ended(cluster, run_id)["state"] for run_id in shares] == ["succeeded"] * 2
        assert cluster.request("GET", "/v1/state/default/search%2Fgeneration") == 2
        first = ended(cluster, start_run(cluster, "first", tmp_path))
        assert (first["state"], first["shards"][0]["state"]) == ("succeeded", "failed"), first
        failed_on, continued_on = cluster.request("GET", "/v1/state/default/search%2Ffirst")
        assert [failed_on, continued_on] == [shard["node"] for shard in first["shards"][:2]]
        run_id = start_run(cluster, "counts", tmp_path)
        wait_for(lambda: len(steps(tmp_path)) > 5, "some steps")
        victim = cluster[steps(tmp_path)[-1][1]]
        victim.kill()
        wait_for(lambda: steps(tmp_path)[-1][0] > 1, "the next attempt")
        cancel(cluster, run_id)
        assert ended(cluster, run_id)["state"] == "cancelled"
        recorded = steps(tmp_path)
        last = max(step for attempt, _, step in recorded if attempt == 1)
        first = next((node, step) for attempt, node, step in recorded if attempt == 2)
        assert first[0] != victim.name
        # The checkpoint of the last step may have been in flight. The previous checkpoint was acknowledged.
        assert last <= first[1] <= last + 1
        cluster.start()
        assert {job["name"]: (job["revision"], job["owner"]) for job in jobs(cluster)} == revisions


@pytest.mark.alone  # other tests could starve a node until its lease ends
def test_misbehaving_classes_harm_only_themselves(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=IMPORT) as cluster:
        wait_for_import(cluster)
        # On a busy machine, the import of the jobs may delay heartbeats and cause an election.
        wait_for(lambda: len(terms(cluster)) == 1, "the nodes to agree on a leader")
        before = terms(cluster)
        cluster.add_job({"name": "innocent", "class": f"{IMPORT[1]}:Harmless", "every": "1s", "overlap": "queue_all"})
        runs = {name: start_run(cluster, name, tmp_path) for name in ("blocks", "vanishes", "eats")}
        assert (ended(cluster, runs["vanishes"])["state"], ended(cluster, runs["eats"])["state"]) == ("failed",) * 2
        assert run_of(cluster, runs["eats"])["reason"] == "needed more than 192 MiB of memory (memory_max)"
        cluster.request("PUT", "/v1/jobs/bomb", {"shell": BOMB, "processes_max": 20})
        bomb = ended(cluster, start_run(cluster, "bomb", tmp_path))
        assert (bomb["state"], "at most 20 are allowed" in bomb["reason"]) == ("failed", True)
        runs["forks"] = start_run(cluster, "forks", tmp_path)  # last, because this job keeps a processor busy
        roots = [process_of(tmp_path / name) for name in ("blocks", "forks")]
        before_cancel = len(cluster.ledger("innocent"))
        wait_for(lambda: len(cluster.ledger("innocent")) >= before_cancel + 3, "more runs of the normal job")
        trees = [tree(root) for root in roots]
        assert len(trees[1]) >= 5
        assert [len(run_of(cluster, run_id)["attempts"]) for run_id in runs.values()] == [1] * 4
        for name in ("blocks", "forks"):
            cancel(cluster, runs[name])
        for name in ("blocks", "forks"):
            assert ended(cluster, runs[name])["state"] == "cancelled"
        assert [process for each in trees for process in each if alive(process)] == []
        assert {entry["outcome"] for entry in cluster.ledger("innocent")} == {"succeeded"}
        assert terms(cluster) == before, "there was an election"


def test_a_class_that_no_node_has_is_tried_once_on_each_node(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        cluster.request("PUT", "/v1/jobs/nowhere", {"class": "nowhere.jobs:Report"})
        run = ended(cluster, start_run(cluster, "nowhere", tmp_path))
        assert (run["state"], [each["state"] for each in run["attempts"]]) == ("failed", ["refused"] * 3)
        assert len({each["node"] for each in run["attempts"]}) == 3
        assert run["reason"].startswith("no node has nowhere.jobs:Report (")
        reasons = cluster.request("GET", "/v1/jobs/nowhere/explain")["why"]
        assert any("class nowhere.jobs:Report is missing on" in reason for reason in reasons)


def process_of(path: Path) -> Process:
    wait_for(lambda: path.exists() and path.read_text().endswith("\n"), f"{path.name} to run")
    found = find_process(int(path.read_text()))
    assert found is not None
    return found


def tree(root: Process) -> list[Process]:
    """Return all processes of the attempt that `root` belongs to. The parent of `root` is the shepherd."""
    return descendants_in(process_table(), root.parent)


def alive(process: Process) -> bool:
    now = find_process(process.pid)
    return now is not None and now.start == process.start and now.alive


def test_nodes_import_new_code_without_a_restart_and_keep_the_jobs_of_a_broken_module(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write(module: str, period: str) -> None:
        code = f"from peercron import every\n@every('{period}')\ndef {module}_job(): ...\n"
        (tmp_path / f"{module}.py").write_text(code)

    def periods() -> dict[str, str]:
        return {job["name"]: job["every"] for job in jobs(cluster)}

    def notes(node: Node) -> str:
        return "".join(note for note in node.status()["notes"] if "import" in note)

    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    write("news", "1h")
    write("mails", "1h")
    with cluster_in(tmp_path, size=2, flags=("--import", "news,mails"), forked=False) as cluster:
        one, two = cluster.nodes
        wait_for(lambda: periods() == {"news-job": "1h", "mails-job": "1h"}, "the jobs of both modules")
        # The jobs may be those of n2. The answer comes when n1 has imported the modules too.
        assert one.request("POST", "/v1/modules:reload", {"node": "n1"}, timeout=RELOAD_S)[0] == 200
        write("news", "2h")
        (tmp_path / "mails.py").write_text("raise ValueError('no mail server')")
        status, answer = one.request("POST", "/v1/modules:reload", {"node": "n2"}, timeout=RELOAD_S)
        assert status == 200, answer
        (reloaded,) = answer["nodes"]
        assert [(row["module"], row["problem"]) for row in reloaded["modules"]] == [
            ("news", ""),
            ("mails", "ValueError: no mail server"),
        ]
        assert periods() == {"news-job": "2h", "mails-job": "1h"}
        wait_for(
            lambda: notes(one) == "n2 cannot import the jobs of mails: ValueError: no mail server",
            "n1 to report what n2 cannot import",
        )
        write("mails", "3h")
        two.signal(signal.SIGHUP)
        wait_for(lambda: periods() == {"news-job": "2h", "mails-job": "3h"}, "the repaired module")
        wait_for(lambda: not notes(one) + notes(two), "the end of the problem")
