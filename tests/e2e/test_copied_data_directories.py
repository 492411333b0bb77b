"""A copy of a data directory never ends the attempts of its original on the same host. A moved directory works."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from tests.e2e.applications import App
from tests.e2e.processes import STOP_S, wait_for
from tests.e2e.test_long_runs import stop_for_restart
from tests.e2e.test_worker_process import LongRun
from tests.e2e.worker_processes import fleet_in
from tests.execution.conftest import is_dead


@pytest.mark.parametrize("role", ["worker", "voter"])
def test_a_copy_is_refused_before_it_touches_the_original(tmp_path, role):
    with fleet_in(tmp_path) as fleet:
        original = fleet.spawn("web-1") if role == "worker" else fleet.cluster.nodes[0]
        run = LongRun(fleet, workers=["web"] * (role == "worker"))
        shutil.copytree(original.data_dir, tmp_path / "copy")
        if role == "worker":
            copy = fleet.spawn("copy")
        else:
            copy = fleet.cluster.add_node(name=original.name)
            copy.data_dir, copy.log = tmp_path / "copy", tmp_path / "copy.log"
            copy.command[copy.command.index("--data-dir") + 1] = str(copy.data_dir)
            copy.spawn()
        wait_for(lambda: not copy.alive or is_dead(run.process), "the refusal")
        assert not is_dead(run.process)
        assert (copy.process.wait(STOP_S), f"is a copy of {original.data_dir}," in copy.log_text()) == (2, True)
        run.finish()


def test_a_copy_of_a_replica_starts_no_node(tmp_path):
    with App(tmp_path / "shop") as shop, App(tmp_path / "copy", APP_NAME="shop") as copy:
        shop.attached()
        shop.wait_for_slots(0)
        nodes = shop.nodes()
        subprocess.run(["cp", "-a", f"{shop.folder}/.", copy.folder], check=False)  # files may vanish meanwhile
        copy.start()
        wait_for(lambda: f"is a copy of {shop.folder}/" in copy.log, "the refusal")
        shop.wait_for_slots(1)
        assert (shop.nodes(), "guardian" in shop.log) == (nodes, False)


@pytest.mark.parametrize("to", ["same_disk", "other_disk"])
def test_a_directory_may_be_moved_while_its_guardian_waits_for_a_restart(tmp_path, to):
    with fleet_in(tmp_path, 1, "--profile", "demo") as fleet:
        worker = fleet.spawn("web-1")
        run = LongRun(fleet)
        stop_for_restart(worker)
        if to == "same_disk":
            worker.data_dir.rename(tmp_path / "moved")
        else:
            shutil.copytree(worker.data_dir, tmp_path / "moved", ignore=shutil.ignore_patterns("*.socket"))
            shutil.rmtree(worker.data_dir)
        moved = fleet.spawn("moved", "--name", "web-1")
        wait_for(lambda: "worker_started" in moved.log_text() or not moved.alive, "the start")
        assert moved.alive
        (tmp_path / "go").touch()
        wait_for(lambda: is_dead(run.process), "the end of the attempt")
