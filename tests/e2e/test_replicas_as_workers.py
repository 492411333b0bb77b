"""Replicas whose nodes are workers define their jobs with one token. Replacing all at once loses nothing."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in

APP = Path(__file__).with_name("worker_replica_app.py")


@pytest.mark.timeout(300)
def test_replacing_all_replicas_at_once_loses_no_call_and_no_slot(tmp_path):
    record, running = tmp_path / "record", []
    record.touch()

    def count(prefix):
        return sum(line.startswith(prefix) for line in record.read_text().split())

    with fleet_in(tmp_path) as fleet:
        voter, body = (
            fleet.cluster.nodes[0],
            {"name": "shop", "scopes": ["worker"], "group": "shop", "namespace": "default"},
        )
        environ = {"PATH": os.defpath, "RECORD": str(record), "PEERCRON_ROLE": "worker"}
        environ["PEERCRON_ADDR"] = f"http://{voter.host}:{voter.http_port}"
        # With several addresses, a client first looks for a node that answers.
        several = f"{environ['PEERCRON_ADDR']},http://localhost:{voter.http_port}"
        environ["PEERCRON_TOKEN"] = fleet.request("POST", "/v1/tokens", body)["token"]

        def deploy(name, **more):
            served = count("serves")
            for number in range(2):
                (folder := tmp_path / f"{name}-{number}").mkdir()
                with (folder / "log").open("wb") as log:
                    running.append(subprocess.Popen([sys.executable, APP], cwd=folder, env=environ | more, stderr=log))
            wait_for(lambda: count("serves") == served + 2, f"the {name} replicas", 90)
            ticks, claimed = count("tick"), count("claimed")
            wait_for(lambda: count("tick") > ticks + 2 and count("claimed") > claimed + 2, "slots of both jobs", 60)

        def stop_all():
            for process in running:
                process.terminate()
            assert [process.wait(60) for process in running] == [0] * len(running)

        try:
            deploy("old", DELAY="15s")
            stop_all()
            assert (fleet.request("GET", "/v1/workers")["workers"], count("doubled-5")) == ([], 0)
            deploy("new", PEERCRON_ADDR=several)
            wait_for(lambda: count("doubled-5") == 2, "the delayed calls", 60)
            stop_all()
        finally:
            for process in running:
                process.kill()
                process.wait()
            print(logs := "".join(path.read_text() for path in sorted(tmp_path.glob("*/log")) if path.is_file()))
    slots = sorted(int(line[5:]) for line in record.read_text().split() if line.startswith("tick"))
    assert (count("result-42"), "ERROR" in logs) == (4, False)
    assert slots == list(range(slots[0], slots[-1] + 1))
