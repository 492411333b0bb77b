"""Real nodes and workers go on after a copied name, a removal, and a restore while a worker has a run."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.e2e.processes import cluster_in, wait_for
from tests.e2e.test_members import cli, wait_until_ended
from tests.e2e.test_worker_process import DEMO, LongRun
from tests.e2e.worker_processes import fleet_in, wait_connected


def test_slots_go_on_when_the_leader_dies_beside_a_voter_with_a_copied_name(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        copy, other = sorted(cluster.others(leader), key=lambda node: node.peer_port)
        cluster.add_job({"name": "tick", "every": "200ms", "command": ["true"]})
        copy.stop()
        copy.command[copy.command.index("--name") + 1] = other.name
        copy.spawn()
        wait_for(lambda: "session_refused" in other.status()["note_codes"], "the others to know")
        assert (other.status()["healthy"], "a name of its own" in copy.log_text()) == (False, True)
        leader.kill()
        wait_for(lambda: other.status().get("leader") == other.name, "the member with a session to lead")
        before = len(cluster.ledger("tick"))
        wait_for(lambda: len(cluster.ledger("tick")) > before + 2, "further slots")


def test_the_run_of_a_removed_member_moves_at_once(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        wait_for(lambda: cluster.leader().status()["level"] >= 4, "feature level 4")
        cluster.add_job({"name": "long", "command": ["sleep", "600"], "lost_after": "1h"})
        cluster.request("POST", "/v1/jobs/long:run", {})

        def states() -> list[str]:
            return [attempt["state"] for attempt in cluster.runs("long")[0]["attempts"]]

        wait_for(lambda: states() == ["started"], "the start")
        holder = cluster[cluster.runs("long")[0]["attempts"][0]["node"]]
        assert cli(cluster, "member", "remove", holder.name, "--yes").returncode == 0
        assert wait_until_ended(holder)[0] == 2
        wait_for(lambda: states() == ["lost", "started"], "the second attempt")
        wait_for(lambda: len(cluster.alive_nodes[0].status()["members"]) == 2, "the cluster to forget the member")


def test_a_worker_keeps_its_run_through_a_restore_and_reports_its_end_when_it_is_removed(tmp_path: Path) -> None:
    with fleet_in(tmp_path, 1, *DEMO) as fleet:
        (voter,), worker = fleet.cluster.nodes, fleet.spawn("web-1")
        run = LongRun(fleet, lost_after="1h")
        snapshot = fleet.request("GET", "/v1/snapshot")
        voter.kill()
        shutil.rmtree(voter.data_dir)
        fleet.cluster.start()
        assert voter.request("PUT", "/v1/snapshot", snapshot)[0] == 200
        wait_connected(worker, times=2)
        assert ([each["state"] for each in fleet.run(run.id)["attempts"]], len(run.pids)) == (["started"], 1)
        fleet.request("DELETE", "/v1/workers/web-1")
        assert wait_until_ended(worker)[0] == 2
        assert [each["state"] for each in fleet.run(run.id)["attempts"]] == ["lost"]
