"""Real processes whose clock libfaketime moves ahead for some seconds."""

from __future__ import annotations

import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.e2e.applications import App
from tests.e2e.fake_time import FakeTime
from tests.e2e.processes import PEERCRON, Cluster, running, wait_for

APPLICATION = """
import os, time
from peercron.contrib.apscheduler import BlockingScheduler

def tick(name):
    with open(name, "a") as file:
        print(int(time.time()), file=file)

stores = {"shared": {"type": "sqlalchemy", "url": "sqlite:///jobs.sqlite"}}
scheduler = BlockingScheduler(node={"data_dir": os.environ["APP_DATA"]}, jobstores=stores)
for store in ("default", "shared"):
    scheduler.add_job(tick, "cron", [store], second="*", id=store, jobstore=store)
scheduler.start()
"""


def wait_for_tick(ticks: Path, *, is_ahead: bool = False) -> None:
    """Wait until the job adds its time to the file."""

    def read() -> list[int]:
        return [int(line) for line in ticks.read_text().split()] if ticks.exists() else []

    known, what = len(read()), f"runs at the {'wrong' if is_ahead else 'right'} time"
    wait_for(lambda: sum((at_s > time.time() + 60) == is_ahead for at_s in read()[known:]) > 1, what, 40)


@pytest.mark.parametrize(("offset", "restarts"), [("+2h", False), ("+365d", True)])
def test_schedules_go_on_after_the_clock_was_ahead(tmp_path: Path, offset: str, restarts: bool) -> None:
    clock, cluster, ticks = FakeTime(tmp_path), Cluster(tmp_path, size=1), tmp_path / "ticks"
    (node,) = cluster.nodes
    node.command = [*clock.prefix, *node.command]

    def rewind(*flags: str) -> str:
        command = [*PEERCRON, "--addr", f"http://{node.host}:{node.http_port}", "rewind", *flags]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout

    with running(cluster):
        cluster.add_job({"name": "tick", "every": "1s", "shell": f"{' '.join(clock.prefix)} date +%s >> {ticks}"})
        wait_for_tick(ticks)
        clock.set(offset)
        wait_for_tick(ticks, is_ahead=True)
        if restarts:
            node.stop()
        clock.set("+0")
        if restarts:
            cluster.start()
            assert node.get("/v1/status?consistency=stale")["healthy"] is False
            assert "ran early" in rewind("--dry-run")
            assert node.get("/v1/status?consistency=stale")["note_codes"] == ["time_ahead"]
            assert "due again" in rewind("--yes")
        wait_for_tick(ticks)
        assert node.get("/v1/status?consistency=stale")["healthy"]
        listed = rewind()
        assert "nothing to do" in listed
        assert "default/tick" in listed


def test_the_jobs_of_an_application_go_on_after_the_clock_was_ahead(tmp_path: Path) -> None:
    clock = FakeTime(tmp_path)
    (tmp_path / "shop.py").write_text(APPLICATION)
    with App(tmp_path / "data") as app:
        app.start(*clock.prefix, sys.executable, "shop.py", cwd=tmp_path)
        for offset in ("+0", "+10m", "+0"):
            clock.set(offset)
            for store in ("default", "shared"):
                wait_for_tick(tmp_path / store, is_ahead=offset != "+0")
