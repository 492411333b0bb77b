"""The error output of an imported line reaches its channel: from a member, from a worker, and over a restart."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.e2e.processes import PEERCRON, Node, cluster_in, entries, wait_for
from tests.e2e.test_alerts import Web, web
from tests.e2e.test_long_runs import COUNTS, LongRun, away
from tests.e2e.worker_processes import fleet_in, wait_connected
from tests.execution.conftest import is_dead

__all__ = ["web"]

DENIED = "mysqldump: Got error: 1045: Access denied for user shop"
CRONTAB = """\
PATH={folder}:/usr/bin:/bin
0 1 1 1 * cd {folder} && mysqldump shop | gzip > shop.sql.gz
0 2 1 1 * echo only standard output
MAILTO=""
0 3 1 1 * mysqldump quiet | cat
"""


def test_an_imported_line_that_succeeds_with_an_error_sends_one_message(tmp_path: Path, web: Web) -> None:
    (tmp_path / "mysqldump").write_text(f"#!/bin/sh\necho '{DENIED}' >&2; exit 2\n")
    (tmp_path / "mysqldump").chmod(0o755)
    (tmp_path / "crontab").write_text(CRONTAB.format(folder=tmp_path))
    with cluster_in(tmp_path, size=1) as cluster:
        node = cluster.start()
        cluster.request("PUT", "/v1/channels/ops", {"kind": "webhook", "target": f"{web.url}/alerts"})
        command = ["crontab", "import", str(tmp_path / "crontab"), "--notify", "ops", "--apply"]
        subprocess.run([*PEERCRON, *command, "--addr", f"{node.host}:{node.http_port}"], check=True)
        names = [job["name"] for job in entries(cluster.request("GET", "/v1/jobs"))]
        for times in (1, 2):
            for name in names:
                cluster.request("POST", f"/v1/jobs/{name}:run")
            states = ["succeeded"] * times * len(names)
            wait_for(lambda: [run["state"] for each in names for run in cluster.runs(each)] == states, "the runs")  # noqa: B023
        (message,) = wait_for(lambda: web.messages, "a message about the error", 60)
        (notice,) = message["notices"]
        assert (notice["problem"], notice["error"]) == ("error_output", DENIED)
        assert f"the run on {node.name} " in message["text"]


def test_a_worker_reports_error_output(tmp_path: Path) -> None:
    with fleet_in(tmp_path) as fleet:
        wait_connected(fleet.spawn("w1"))
        fleet.add_job("dump", shell=f"echo '{DENIED}' >&2", crontab=True, mode="parallel")
        assert fleet.ended(fleet.start_run("dump"))["state"] == "succeeded"
        (alert,) = fleet.request("GET", "/v1/alerts")["alerts"]
        assert (alert["last_line"], "the run on w1 " in alert["reason"]) == (DENIED, True)


def test_a_run_that_ends_while_its_node_is_dead_keeps_its_error_output(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        cluster.start()
        run = LongRun(cluster, f"{COUNTS}\necho '{DENIED}' >&2", crontab=True, lost_after="2m")
        with away([run.node], Node.kill):
            (tmp_path / "go").touch()
            wait_for(lambda: is_dead(run.process), "the command to end")
        cluster.wait_ready()
        (alert,) = wait_for(lambda: cluster.request("GET", "/v1/alerts")["alerts"], "the problem")
        assert (alert["last_line"], len(run.attempts)) == (DENIED, 1)
