"""`peercron worker` as a real process: it runs each kind of job, and keeps long runs through faults."""

from __future__ import annotations

import json
import shutil
import signal
import time

import pytest

from peercron.execution.host_processes import find_process
from tests.e2e.processes import STOP_S, Node, entries, wait_for
from tests.e2e.test_job_class import IMPORT, steps
from tests.e2e.test_long_runs import stop_for_restart
from tests.e2e.worker_processes import Fleet, fleet_in, wait_connected
from tests.execution.conftest import is_dead

#: With this profile, a worker's lease is LEASE_S.
DEMO, LEASE_S = ("--profile", "demo"), 5.0


class LongRun:
    """A command that runs until `finish` is called."""

    def __init__(self, fleet: Fleet, **keys) -> None:
        self._fleet = fleet
        fleet.add_job(
            "long", shell="echo $$ >> pids; until [ -e go ]; do sleep 0.1; done", cwd=str(fleet.folder), **keys
        )
        self.id = fleet.start_run("long")
        wait_for(lambda: self.pids and fleet.run(self.id)["attempts"][0]["state"] == "started", "the start")
        self.process = find_process(self.pids[0])
        time.sleep(0.3)  # nothing shows when the committed `lost_after` has reached the guardian

    @property
    def pids(self) -> list[int]:
        path = self._fleet.folder / "pids"
        return [int(pid) for pid in path.read_text().split()] if path.exists() else []

    def finish(self, attempts: int = 1) -> None:
        (self._fleet.folder / "go").touch()
        run = self._fleet.ended(self.id)
        assert (run["state"], len(run["attempts"]), len(self.pids)) == ("succeeded", attempts, attempts)


def test_a_job_runs_on_a_worker_and_outlives_its_restart(tmp_path):
    with fleet_in(tmp_path) as fleet:
        worker = fleet.spawn("web-1")
        run = LongRun(fleet)
        stop_for_restart(worker)
        fleet.token_file.write_text("")
        worker.spawn()
        run.finish()
        assert fleet.run(run.id)["attempts"][0]["node"] == "web-1"
        assert (worker.stop(), "warning" in worker.log_text()) == (0, False)
        wait_for(lambda: not worker.guardians(), "the guardians to exit")


def test_each_kind_of_task_runs_and_no_job_gets_the_token_or_the_key(tmp_path, monkeypatch):
    with fleet_in(tmp_path) as fleet:
        voter = fleet.cluster.nodes[0]
        monkeypatch.setenv("PEERCRON_TOKEN", fleet.token)
        monkeypatch.setenv("DB_PASSWORD", "hunter2hunter2")
        worker = fleet.spawn("web-1", has_token=False, forked=False)
        env = {"DB": {"env": "DB_PASSWORD"}}
        fleet.add_job("shell", shell="env > env; echo $DB; exit 3", cwd=str(tmp_path), env=env)
        fleet.add_job("refers", shell="true", env={"LEAK": {"env": "PEERCRON_TOKEN"}})
        fleet.add_job("http", http={"url": f"http://{voter.host}:{voter.http_port}/readyz"})
        fleet.add_job("tcp", tcp={"host": voter.host, "port": voter.http_port})
        runs = {name: fleet.ended(fleet.start_run(name)) for name in ("shell", "refers", "http", "tcp")}
        assert [run["state"] for run in runs.values()] == ["failed", "failed", "succeeded", "succeeded"]
        seen, key = (tmp_path / "env").read_text(), json.loads((worker.data_dir / "worker.json").read_text())["key"]
        assert ("DB=hunter2hunter2" in seen, fleet.token in seen, key in seen) == (True, False, False)
        assert "hunter2" not in json.dumps(runs["shell"])


def test_a_payload_and_a_result_reach_their_runs(tmp_path):
    with fleet_in(tmp_path) as fleet:
        fleet.spawn("web-1")
        fleet.add_job(
            "first", shell='echo "{\\"size\\": $(wc -c)}" > "$PEERCRON_RESULT"', webhook=True, params={"ref": ""}
        )
        fleet.add_job("second", shell='cp "$PEERCRON_RESULTS" results', cwd=str(tmp_path), after=["first"])
        fleet.request("POST", "/v1/hooks/first", {"a": "x" * 500_000})
        wait_for(lambda: (path := tmp_path / "results").exists() and "5000" in path.read_text(), "the result")


def test_a_worker_starts_no_run_without_its_item_and_fails_one_whose_result_is_too_long(tmp_path):
    with fleet_in(tmp_path) as fleet:
        fleet.spawn("web-1")
        fleet.request("POST", "/v1/queues/default/long/items", {"payload": "x" * 110_000})
        fleet.add_job("takes", shell="touch ran", cwd=str(tmp_path), queue="long")
        fleet.add_job("first", shell='printf "a=%20000s" b > "$PEERCRON_RESULT"')
        fleet.add_job("second", shell="touch ran", cwd=str(tmp_path), after=["first"])
        assert fleet.ended(fleet.start_run("first"))["reason_code"] == "result_too_much"
        wait_for(lambda: "cannot start: payload" in str(fleet.request("GET", "/v1/runs?job=takes")), "the failure")
        assert not (tmp_path / "ran").exists()


def test_a_class_continues_from_its_checkpoint_on_another_worker(tmp_path):
    with fleet_in(tmp_path, 1, *DEMO) as fleet:
        workers = {name: fleet.spawn(name, *IMPORT) for name in ("a", "b")}
        fleet.add_job("counts", params={"folder": ""}, lost_after="0s", **{"class": "tests.e2e.job_classes:Counts"})
        fleet.start_run("counts", folder=str(tmp_path))
        wait_for(lambda: len(steps(tmp_path)) > 5, "some steps")
        workers[steps(tmp_path)[0][1]].kill()
        wait_for(lambda: steps(tmp_path)[-1][0] == 2, "the second attempt")
        assert next(step for attempt, _, step in steps(tmp_path) if attempt == 2) >= 4


def test_a_long_run_outlives_a_killed_voter_a_killed_worker_and_an_expired_session(tmp_path):
    with fleet_in(tmp_path, 3, *DEMO) as fleet:
        voter = fleet.cluster.nodes[0]
        worker = fleet.spawn("web-1", via=voter)
        run = LongRun(fleet, lost_after="2m")
        voter.kill()
        wait_connected(worker, 2)
        worker.kill()
        worker.spawn()
        wait_connected(worker, 3)
        worker.signal(signal.SIGSTOP)
        wait_for(lambda: fleet.run(run.id)["attempts"][0].get("disconnected"), "the session to expire")
        worker.signal(signal.SIGCONT)
        run.finish()
        assert "session_lost" in worker.log_text()


def test_a_run_without_lost_after_is_dead_before_it_moves(tmp_path):
    with fleet_in(tmp_path, 1, *DEMO) as fleet:
        first = fleet.spawn("a")
        run = LongRun(fleet, lost_after="0s")
        wait_connected(fleet.spawn("b"))
        first.signal(signal.SIGSTOP)
        wait_for(lambda: is_dead(run.process), "the first attempt to be dead")
        assert len(run.pids) == 1
        run.finish(attempts=2)


@pytest.mark.parametrize("first", ["original", "copy"])
def test_of_two_workers_with_copies_of_one_directory_only_the_first_runs(tmp_path, first):
    with fleet_in(tmp_path, 1, *DEMO) as fleet:
        original = fleet.spawn("original", "--name", "web-1")
        wait_connected(original)
        assert original.stop() == 0
        shutil.copytree(original.data_dir, tmp_path / "copy")
        fleet.spawn(first, "--name", "web-1")
        run = LongRun(fleet, lost_after="0s")
        second = fleet.spawn("copy" if first == "original" else "original", "--name", "web-1")
        assert second.process.wait(3 * LEASE_S + STOP_S) == 1
        assert "a copy of this data directory" in second.log_text()
        run.finish()


def test_replacing_all_ephemeral_workers_loses_no_slot_and_leaves_no_row(tmp_path):
    with fleet_in(tmp_path) as fleet:
        old = [fleet.spawn(name, "--ephemeral") for name in ("a", "b")]
        for worker in old:
            wait_connected(worker)
        fleet.add_job("tick", shell="sleep 0.5", every="1s", overlap="allow")

        def ledger() -> list[dict]:
            return entries(fleet.request("GET", "/v1/jobs/tick/ledger?limit=1000"))

        wait_for(lambda: len(ledger()) >= 2, "two runs")
        for worker in old:
            worker.signal(signal.SIGTERM)
        assert [worker.process.wait(STOP_S) for worker in old] == [0, 0]
        assert [list(worker.data_dir.iterdir()) for worker in old] == [[], []]
        assert not fleet.request("GET", "/v1/workers")["workers"]
        before = len(ledger())
        fleet.spawn("c", "--ephemeral")
        # The runs that have waited start together, so they may end in any order.
        due = [min(row["slot"] for row in ledger()) + 1_000 * n for n in range(before + 4)]
        wait_for(lambda: {row["slot"] for row in ledger()} >= set(due), "an entry for each slot")
        rows = sorted((row["slot"], row["outcome"]) for row in ledger() if row["slot"] <= due[-1])
        assert rows == [(slot, "succeeded") for slot in due]


def test_a_wrong_token_ends_the_worker_with_advice(tmp_path):
    with fleet_in(tmp_path) as fleet:
        fleet.token_file.write_text("pcr_wrong")
        worker: Node = fleet.spawn("web-1")
        assert worker.process.wait(STOP_S) == 2
        assert "--scope worker" in worker.log_text()
