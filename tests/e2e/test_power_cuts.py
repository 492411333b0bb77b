"""Real nodes lose their power. They return without a person, and have all that they have acknowledged."""

from __future__ import annotations

import secrets
import time
from collections import Counter
from random import Random

import pytest

from tests.e2e.acknowledged_writes import Writers
from tests.e2e.power_cuts import Disk, powered_cluster
from tests.e2e.processes import cluster_in, wait_for
from tests.e2e.recorded_work import RecordedWork, ended_runs, judge_outputs, peercron, with_first_token

pytestmark = pytest.mark.root


@pytest.fixture
def disk(tmp_path):
    found = Disk(tmp_path / "home")
    try:
        found.prove_loss()
        yield found
    finally:
        found.close()


def test_the_file_of_a_new_token_outlives_a_cut(tmp_path, disk):
    with cluster_in(tmp_path, size=1) as cluster:
        node, path = cluster.nodes[0], disk.path / "admin.token"
        assert peercron(node, "token", "create", "admin", "--scope", "admin", "--out", str(path)).returncode == 0
        disk.shut_down()
        disk.mount_again()
        assert (
            node.request("GET", "/v1/tokens", headers={"Authorization": f"Bearer {path.read_text().strip()}"})[0] == 200
        )


def test_the_first_token_outlives_a_cut_after_the_first_start(tmp_path):
    (tmp_path / "secret").write_text(secrets.token_hex(32))
    path = tmp_path / "n1.disk" / "first.token"
    flags = ["--secret-file", str(tmp_path / "secret"), "--first-token", str(path)]
    with powered_cluster(tmp_path, size=1, flags=flags) as power:
        (node,) = power.cluster.nodes
        node.spawn()
        node.wait_ready()
        token = path.read_text()
        headers = {"Authorization": f"Bearer {token.strip()}"}
        wait_for(lambda: node.request("GET", "/v1/tokens", headers=headers)[1].get("tokens"), "the stored token")
        power.cut(node)
        node.spawn()
        node.wait_ready()
        assert path.read_text() == token


def cut_at_random(power, rng, cuts):
    """Cut one host or all: while they start, or while they work. The first cut comes during the very first start."""
    cluster = power.cluster
    for number in range(cuts):
        for node in cluster.nodes:
            if not node.alive:
                node.spawn()
        if number and rng.random() < 0.75:
            cluster.wait_ready()
        time.sleep(rng.uniform(0.3, 4))
        assert cluster.alive_nodes == cluster.nodes
        power.cut(*(cluster.nodes if rng.random() < 0.5 else [rng.choice(cluster.nodes)]))


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("seed", "size", "file_system", "cuts"),
    [
        (0, 3, "ext4", 4),
        *(
            pytest.param(seed, 1 if seed > 8 else 3, "xfs" if seed % 2 else "ext4", 10, marks=pytest.mark.exhaustive)
            for seed in range(1, 11)
        ),
    ],
)
def test_cuts_lose_nothing_that_was_acknowledged(tmp_path, monkeypatch, seed, size, file_system, cuts):
    with powered_cluster(tmp_path, file_system, size=size, flags=with_first_token(tmp_path, monkeypatch)) as power:
        cluster = power.cluster
        with Writers(cluster.nodes[:1]) as writers, RecordedWork(cluster) as work:
            cut_at_random(power, Random(seed), cuts)
            cluster.start()
            before = len(work.started)
            wait_for(lambda: len(work.started) > before, "a run after the last cut")
            work.wait_for_compaction()
        assert writers.missing(cluster) == []
        for node in cluster.nodes:
            work.assert_kept_by(node, timeout=120)  # an attempt of a host that was cut may wait for its `lost_after`
        outcomes = ended_runs(cluster.nodes[0])
        outputs = judge_outputs(cluster.nodes[0], [run for run, state in outcomes.items() if state == "succeeded"])
        assert outputs["whole"] > outputs["noted"]
        print(
            f"\n{cuts} cuts of {size} on {file_system}: {len(writers.acknowledged)} writes, {len(work.defined)} audit "
            f"entries, runs {dict(Counter(outcomes.values()))}, outputs {dict(outputs)}"
        )
