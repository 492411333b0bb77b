"""A deadlock between real jobs is resolved at once: the newest request is refused."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.e2e.lock_deadlock_jobs import ACQUIRED, CYCLE, ROOT, shell
from tests.e2e.processes import Cluster, cluster_in, wait_for

#: The time of the shell's request includes the start of Python. Each request would wait for 30 s.
AT_ONCE_MS = {"context": 1_000, "script": 1_000, "shell": 10_000}


def test_the_newest_lock_request_of_a_deadlock_is_refused_at_once(tmp_path: Path) -> None:
    """Three jobs wait for each other's locks. One uses the shell, one a script, and one a job class.

    In each of three rounds, a different job makes the last request.
    """
    with cluster_in(tmp_path, flags=("--import", "tests.e2e.lock_deadlock_jobs")) as cluster:
        wait_for(
            lambda: "context" in {job["name"] for job in cluster.request("GET", "/v1/jobs")["jobs"]},
            "the job class to be imported",
        )
        script = [sys.executable, "-m", "tests.e2e.lock_deadlock_jobs"]
        cluster.add_job({"name": "shell", "shell": shell()})
        cluster.add_job({"name": "script", "command": script, "cwd": str(ROOT)})
        names, took = list(CYCLE), {}
        for newest in names:
            took[newest] = close_cycle(cluster, tmp_path / f"newest-{newest}", newest)
        print("ms until the refusal:", took)
        runs = [run for name in names for run in cluster.runs(name)]
        assert [run["state"] for run in runs] == ["succeeded"] * 9
        assert {run["attempts"][0]["node"] for run in runs} == {"n1", "n2", "n3"}


def close_cycle(cluster: Cluster, folder: Path, newest: str) -> int:
    """Make the three jobs deadlock. Check that only the last lock request, which the job `newest` makes, is refused.

    Returns how many ms the refusal took.
    """
    folder.mkdir()
    for name in CYCLE:
        cluster.request("POST", f"/v1/jobs/{name}:run", {"params": {"folder": str(folder)}})
    wait_for(lambda: all((folder / f"{name}-holds").exists() for name in CYCLE), "all jobs to hold their first lock")
    others = [name for name in CYCLE if name != newest]
    for count, name in enumerate(others, 1):
        (folder / f"{name}-go").touch()
        wait_for(lambda count=count: waiting(cluster) == count, f"{name} to wait for its second lock")  # type: ignore[misc]
    (folder / f"{newest}-go").touch()
    wait_for(lambda: all((folder / name).exists() for name in CYCLE), "the results of all jobs")
    results = {name: (folder / name).read_text().strip().partition(" ") for name in CYCLE}
    assert [results[name][2] for name in others] == [ACQUIRED] * 2, results
    took_ms, _, result = results[newest]
    assert "deadlock" in result or "waits for circle/" in result, results
    assert int(took_ms) < AT_ONCE_MS[newest], results
    wait_for(lambda: all(cluster.runs(name)[0]["state"] == "succeeded" for name in CYCLE), "the runs to end")
    return int(took_ms)


def waiting(cluster: Cluster) -> int:
    return sum(int(lock["waiting"]) for lock in cluster.request("GET", "/v1/locks?namespace=circle")["locks"])
