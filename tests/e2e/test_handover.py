"""All voters are replaced one after another, and the cluster keeps each run, output and audit entry."""

from __future__ import annotations

import shutil
import time

import pytest

from tests.e2e.large_history import count_filled, fill_history
from tests.e2e.processes import STOP_S, Cluster, Node, cluster_in, wait_for
from tests.e2e.recorded_work import PRINTER, RecordedWork, ended_runs, judge_outputs, peercron, with_first_token

HANDOVER_S = 900


def replace(cluster: Cluster, old: Node, *, drains: bool) -> str:
    """Add a node, remove the old one, and delete its data. Returns what the commands have printed."""
    new = cluster.add_node(via=cluster.nodes[-1], name=f"{old.name}-new")
    new.spawn()
    new.wait_ready()
    printed = ""
    for words in [("drain", old.name, "--wait")] * drains + [("remove", old.name)]:
        done = peercron(new, "member", *words, timeout=HANDOVER_S)
        assert (done.returncode, "warning" in done.stderr) == (0, False), done.stderr
        printed += done.stderr + done.stdout
    old.process.wait(STOP_S)
    cluster.remove_node(old)
    shutil.rmtree(old.data_dir)
    return printed


@pytest.mark.long
@pytest.mark.timeout(3 * HANDOVER_S)
@pytest.mark.parametrize(
    ("runs", "drains"), [(30_000, False), pytest.param(1_000_000, True, marks=pytest.mark.exhaustive)]
)
def test_nothing_is_lost_when_all_voters_are_replaced_under_work(tmp_path, monkeypatch, runs, drains):
    with cluster_in(tmp_path, flags=["--profile", "wan", *with_first_token(tmp_path, monkeypatch)]) as cluster:
        founders = list(cluster.nodes)
        for node in founders:
            node.stop()
        for node in founders:
            fill_history(node.data_dir, runs)
        cluster.start()
        began = time.monotonic()
        with RecordedWork(cluster) as work:
            # A new member that gets a snapshot must copy all that came before it.
            wait_for(lambda: len(work.started) >= 30, "30 runs")
            work.wait_for_compaction()
            printed = [replace(cluster, node, drains=drains) for node in founders]
        wait_for(lambda: work.started <= ended_runs(cluster.nodes[0]).keys(), "all runs in the history", HANDOVER_S)
        succeeded = [run for run, state in ended_runs(cluster.nodes[0]).items() if state == "succeeded"]
        assert set(succeeded) >= work.started
        assert judge_outputs(cluster.nodes[0], succeeded) == {"whole": len(succeeded)}
        for node in cluster.nodes:
            work.assert_kept_by(node, timeout=HANDOVER_S)
            wait_for(lambda node=node: count_filled(node.data_dir) == runs, "the whole history", HANDOVER_S)
        print(*printed, f"{runs} old runs, {len(succeeded)} outputs, {len(work.defined)} audit entries", sep="\n")
        print(f"{time.monotonic() - began:.0f} s")


def test_a_member_that_leaves_as_it_stops_hands_over_its_newest_outputs(tmp_path):
    with cluster_in(tmp_path, flags=["--profile", "wan"], own_flags={2: ["--leave-on-terminate"]}) as cluster:
        cluster.add_job(PRINTER | {"nodes": ["n3"]})
        run_id = cluster.request("POST", "/v1/jobs/printer:run", {})["id"]
        wait_for(lambda: run_id in ended_runs(cluster["n1"]), "the end of the run")
        assert cluster["n3"].stop() == 0
        assert judge_outputs(cluster["n1"], [run_id]) == {"whole": 1}
