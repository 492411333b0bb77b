"""A restore in a cluster that still has a member of 0.6.0 repeats no scheduled success, even if that member leads."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.processes import Cluster, running, wait_for
from tests.e2e.test_backups import at, run
from tests.e2e.test_lost_time import ONCE, add_jobs, save, starts, wait_until_decided
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.processes

(RELEASE,) = (each for each in WITH_WHEEL if each.name == "0.6.0")


def test_the_leader_of_the_old_release_learns_of_the_successes_with_the_snapshot(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, size=2, forked=False, flags=("--profile", "wan"))
    new, old = cluster.nodes
    old.command[:0] = ["env", *(f"{name}={value}" for name, value in RELEASE.unpack_into(tmp_path).items())]
    with running(cluster):
        if cluster.leader() is new:
            cluster.request("POST", "/v1/leader:transfer", {"to": old.name})
        wait_for(lambda: cluster.leader() is old, "the old release to lead")
        add_jobs(cluster, tmp_path, bill=ONCE, mail={"after": ["bill"]})
        file = save(cluster, tmp_path)
        wait_until_decided(cluster, "bill", "mail")
        for node, reason in ((new, "runs"), (old, "older release")):
            assert reason in run(*at(node), "snapshot", "restore", file, "--force", "--paused", code=1).stderr
        assert "0.6.0" in run(*at(new), "snapshot", "restore", file, "--force").stdout
        wait_until_decided(cluster, "bill", "mail")
        assert (starts(tmp_path), len(set(cluster.digests().values()))) == (["bill", "mail"], 1)
        assert "may run again" in run(*at(old), "snapshot", "restore", file, "--force").stderr
