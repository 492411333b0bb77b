"""A schedule that wraps around works on members and workers of 0.6.0, which cannot read such a range."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.core.feature_level import LEVEL
from tests.e2e.processes import PEERCRON, Cluster, running, wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.processes

(RELEASE,) = (each for each in WITH_WHEEL if each.name == "0.6.0")
#: Every second, and the lists that mean the same.
WRAPPING, LISTED = "30-29 * 22-21 * nov-oct mon-sun", "30-59,0-29 * 22-23,0-21 * 11-12,1-10 1-6,0"


def job(name: str, folder: Path, **keys: object) -> dict[str, object]:
    return {"name": name, "schedule": WRAPPING, "shell": f"touch {folder}/{name}-$PEERCRON_NODE", **keys}


def test_each_member_runs_it_during_the_upgrade_and_after_it(tmp_path: Path, environment_of) -> None:
    cluster = Cluster(tmp_path, size=2, forked=False)
    new, old = cluster.nodes
    upgraded = list(old.command)
    old.command[:0] = ["env", *(f"{name}={value}" for name, value in environment_of(RELEASE).items())]
    file = {"jobs": [job("sliced", tmp_path, mode="slice", slice="5s")]}

    def planned() -> list[str]:
        return [change["action"] for change in new.request("POST", "/v1/plan", file)[1]["changes"]]

    with running(cluster):
        if cluster.leader() is new:
            cluster.request("POST", "/v1/leader:transfer", {"to": old.name})
        wait_for(lambda: cluster.leader() is old and new.status()["level"] == 6, "the old release to lead")
        assert new.request("POST", "/v1/apply", file)[0] == 200
        assert new.request("PUT", "/v1/jobs/single", job("single", tmp_path, nodes=[old.name]))[0] == 201
        marks = [tmp_path / name for name in (f"single-{old.name}", f"sliced-{old.name}", f"sliced-{new.name}")]
        wait_for(lambda: all(mark.exists() for mark in marks), "runs on both members")
        assert (old.get("/v1/jobs/sliced")["schedule"], planned()) == (LISTED, ["unchanged"])
        assert len(set(cluster.digests().values())) == 1

        old.stop()
        old.command = upgraded
        old.spawn()
        wait_for(lambda: new.status().get("level") == LEVEL, "the level of this version")
        cluster.request("POST", "/v1/apply", file)
        assert (new.get("/v1/jobs/sliced")["schedule"], planned()) == (WRAPPING, ["unchanged"])
        for mark in marks:
            mark.unlink()
        wait_for(lambda: all(mark.exists() for mark in marks), "runs after the upgrade")


def test_a_worker_of_the_release_runs_it_at_level_7(tmp_path: Path, environment_of, monkeypatch) -> None:
    with fleet_in(tmp_path) as fleet:
        release = ["env", *(f"{name}={value}" for name, value in environment_of(RELEASE).items())]
        monkeypatch.setattr("tests.e2e.worker_processes.PEERCRON", [*release, *PEERCRON])
        wait_connected(fleet.spawn("w1", forked=False))
        fleet.add_job(**job("tick", tmp_path))
        wait_for((tmp_path / "tick-w1").exists, "a run on the worker")
        assert fleet.request("GET", "/v1/jobs/tick")["schedule"] == WRAPPING
        assert fleet.request("GET", "/v1/workers/w1")["version"] == RELEASE.version
