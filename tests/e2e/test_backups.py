"""Users who have never thought of backups get yesterday's jobs back, and a new service gets the old tokens."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.applications import App
from tests.e2e.fake_time import FakeTime
from tests.e2e.processes import PEERCRON, Cluster, running, wait_for
from tests.reserved_ports import free_ports

APPLICATION = """
import asyncio, peercron

async def main():
    async with peercron.Node():
        await asyncio.sleep(600)

asyncio.run(main())
"""


def run(*words, cwd=None, code=0):
    environ = {name: value for name, value in os.environ.items() if not name.startswith("PEERCRON_")}
    done = subprocess.run(
        [*PEERCRON, *map(str, words)], capture_output=True, text=True, cwd=cwd, env=environ, timeout=120, check=False
    )
    assert done.returncode == code, done.stdout + done.stderr
    return done


def at(node):
    return "--addr", f"http://{node.host}:{node.http_port}"


def listed(*words, cwd=None):
    return json.loads(run(*words, "-o", "json", cwd=cwd).stdout)


def files_in(folder):
    return sorted(folder.rglob("*Z-*.snapshot"))


def test_a_cluster_gets_the_jobs_of_yesterday_back(tmp_path: Path) -> None:
    clock, cluster = FakeTime(tmp_path), Cluster(tmp_path, flags=("--profile", "wan"))
    first, second, third = cluster.nodes
    today = [node.command for node in cluster.nodes]
    clock.set("-1d")
    for node in cluster.nodes:
        node.command = [*clock.prefix, *node.command]
    with running(cluster):
        cluster.add_job({"name": "report", "shell": "true"})
        wait_for(lambda: len(files_in(tmp_path)) == 3, "a backup of each member")
        cluster.request("DELETE", "/v1/jobs/report")
        cluster.close()
        for node, command in zip(cluster.nodes[:2], today, strict=False):
            node.command = command
            node.spawn()
        cluster.wait_ready()
        wait_for(lambda: len(files_in(tmp_path)) == 5, "the backups of today")
        done = run(*at(first), "snapshot", "list", "-o", "json")
        assert f"{third.name}: the node does not answer" in done.stderr
        rows = json.loads(done.stdout)
        assert [row["jobs"] for row in rows] == [0, 0, 1, 1]
        (yesterday,) = [row["name"] for row in rows if row["jobs"] and row["nodes"] == [second.name]]
        run(*at(first), "snapshot", "restore", yesterday, "--force")
        assert [job["name"] for job in listed(*at(first), "job", "list")] == ["report"]


def test_an_application_gets_the_jobs_of_yesterday_back(tmp_path: Path) -> None:
    clock, data = FakeTime(tmp_path), tmp_path / "peercron-data"
    (tmp_path / "shop.py").write_text(APPLICATION)
    clock.set("-1d")
    with App(data) as app:
        process = app.start(*clock.prefix, sys.executable, "shop.py", cwd=tmp_path)
        wait_for(lambda: app.get("/v1/jobs"), "the node")
        run("job", "add", "report", "--shell", "true", cwd=tmp_path)
        (file,) = wait_for(lambda: files_in(data), "a backup")
        run("job", "rm", "report", "--yes", cwd=tmp_path)
        process.terminate()
        wait_for(lambda: not app.has_node, "the node to end")
        nobody = f"http://127.0.0.1:{free_ports(1)[0]}"  # a demo may listen at the default address
        assert "peercron snapshot list DIR" in run("--addr", nobody, "snapshot", "list", cwd=tmp_path, code=4).stderr
        assert [row["name"] for row in listed("snapshot", "list", "peercron-data", cwd=tmp_path)] == [file.name]
        app.start(sys.executable, "shop.py", cwd=tmp_path)
        wait_for(lambda: len(files_in(data)) == 2, "the backup of today")
        today, yesterday = listed("snapshot", "list", cwd=tmp_path)
        assert (today["jobs"], yesterday["jobs"]) == (0, 1)
        run("snapshot", "restore", yesterday["name"], "--force", cwd=tmp_path)
        assert [job["name"] for job in listed("job", "list", cwd=tmp_path)] == ["report"]


@pytest.mark.parametrize("is_first_revoked", [True, pytest.param(False, marks=pytest.mark.exhaustive)])
def test_a_new_service_gets_the_tokens_back(tmp_path: Path, is_first_revoked: bool) -> None:
    """If `first` was revoked, the new service has the same secret, and so the same `first`. Otherwise not."""
    secret, first, ops, file = (tmp_path / name for name in ("secret", "first.token", "ops.token", "saved.snapshot"))
    secret.write_text("s" * 40)
    secret.chmod(0o600)
    cluster = Cluster(tmp_path, size=1, flags=("--secret-file", str(secret), "--first-token", str(first)))
    (node,) = cluster.nodes

    def status(token):
        return node.request("GET", "/v1/jobs", headers={"Authorization": f"Bearer {token.strip()}"})[0]

    def start():
        node.spawn()
        node.wait_ready()

    try:
        start()
        old_first = first.read_text()
        run(*at(node), "--token-file", first, "token", "create", "ops", "--scope", "admin", "--out", ops)
        if is_first_revoked:
            run(*at(node), "--token-file", ops, "token", "revoke", "first")
        run(*at(node), "--token-file", ops, "snapshot", "save", file)
        node.stop()
        shutil.rmtree(node.data_dir)
        first.unlink()
        secret.write_text(("s" if is_first_revoked else "n") * 40)
        start()
        wait_for(lambda: listed(*at(node), "--token-file", first, "token", "list"), "the first token")
        output = run(*at(node), "--token-file", first, "snapshot", "restore", file).stdout
        expected = [200, *[401 if is_first_revoked else 200] * 2]
        assert [status(token) for token in (ops.read_text(), old_first, first.read_text())] == expected
        assert ("ops (admin)" in output, "first (admin)" in output) == (True, not is_first_revoked)
        node.kill()
        start()
        assert [status(token) for token in (ops.read_text(), old_first, first.read_text())] == expected
        run(*at(node), "token", "create", "new", "--scope", "admin", "--secret-file", secret)
    finally:
        cluster.close()
