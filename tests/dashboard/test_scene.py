"""The scene tells its story through the real routes."""

from __future__ import annotations

import pytest

from tests.dashboard import scene_jobs as jobs
from tests.dashboard.scene import scene_in
from tests.e2e.processes import entries

pytestmark = pytest.mark.processes


def test_three_members_open_the_past_and_the_workers_keep_their_attempts(tmp_path):
    with scene_in(tmp_path, members=3) as scene:
        assert len(entries(scene.request("GET", "/v1/jobs?limit=1000"))) == 155
        failed = scene.request("GET", "/v1/history?since=24h&state=failed")["runs"]
        assert {run["last_line"] for run in failed} == {jobs.PSQL, jobs.DISK_FULL, jobs.REFUSED, jobs.FEED_DOWN}
        overdue = scene.newest_run(jobs.OVERDUE)
        assert (overdue["state"], len(overdue["attempts"])) == ("running", 1)
        assert scene.newest_run(jobs.ROLLING)["state"] == "running"
