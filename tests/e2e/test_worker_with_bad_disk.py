"""A worker with a full or read-only disk runs commands, also after a restart, and is a problem until that is mended."""

from __future__ import annotations

import os
import subprocess
from contextlib import suppress

import pytest

from tests.e2e.processes import wait_for
from tests.e2e.worker_processes import fleet_in, wait_connected

pytestmark = pytest.mark.root


@pytest.fixture
def disk(tmp_path):
    (folder := tmp_path / "web-1").mkdir()
    if (
        os.geteuid()
        or subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", folder], check=False).returncode
    ):
        pytest.skip("needs root, to mount a small disk")
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)


def problems(fleet):
    found = fleet.request("GET", "/v1/problems")["problems"]
    return [each for each in found if each["kind"] == "workers_faulty"]


@pytest.mark.parametrize("fault", ["full", pytest.param("read-only", marks=pytest.mark.exhaustive)])
def test_the_job_that_cleans_up_runs_on_a_worker_whose_disk_takes_no_file(tmp_path, disk, fault):
    with fleet_in(tmp_path) as fleet:
        worker = fleet.spawn("web-1")
        wait_connected(worker)
        assert worker.stop() == 0
        if fault == "full":
            with suppress(OSError):
                (disk / "junk").write_bytes(bytes(2 << 20))
        else:
            wait_for(lambda: not worker.guardians(), "the guardian to exit")
            subprocess.run(["mount", "-o", "remount,ro", disk], check=True)
        worker.spawn()
        wait_connected(worker, 2)
        (problem,) = wait_for(lambda: problems(fleet), "the problem")
        assert f"web-1: the disk of {disk} is {fault}" in str(problem)
        fleet.add_job("clean", shell=f"mount -o remount,rw {disk} && rm -f {disk}/junk")
        run = fleet.ended(fleet.start_run("clean"))
        assert (run["state"], len(run["attempts"])) == ("succeeded", 1)
        wait_for(lambda: not problems(fleet), "the end of the problem")
