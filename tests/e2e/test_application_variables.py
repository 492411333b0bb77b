"""The node of an application obeys PEERCRON_DATA_DIR and the other variables of a node."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from peercron.client.node_directory import read_record
from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses, until

pytestmark = pytest.mark.timeout(300)
SHOP = """
import os, sys, peercron

@peercron.job
def remind(text: str) -> None:
    print(text, flush=True)

if __name__ == "__main__":
    node = peercron.start_in_thread(jobs=["shop"], in_process=True)
    node.ready(60)
    exec(sys.argv[1])
"""
WAITING_CALL = "import shop; shop.remind.using(delay='1h', key='ann').enqueue_sync('ann')"
CANCEL = "import shop, asyncio; assert asyncio.run(shop.remind.cancel('ann'))"


@pytest.fixture
def app(tmp_path):
    with App(tmp_path / "volume", PEERCRON_PEERS=free_addresses(1)[0], PYTHONPATH=str(ROOT)) as app:
        yield app


def release(folder: Path) -> Path:
    folder.mkdir()
    (folder / "shop.py").write_text(SHOP)
    return folder


def run(app: App, cwd: Path, code: str, **environ: str) -> int:
    return app.start(sys.executable, "shop.py", code, cwd=cwd, **environ).wait(PATIENCE_S)


def test_a_waiting_call_outlives_a_deployment(app, tmp_path) -> None:
    old, new = release(tmp_path / "old"), release(tmp_path / "new")
    assert run(app, old, WAITING_CALL, PEERCRON_DATA_DIR=str(app.folder)) == 0
    assert run(app, new, CANCEL, PEERCRON_DATA_DIR=str(app.folder)) == 0
    assert not (old / "peercron-data").exists()


def test_data_in_the_old_folder_stops_the_start_until_the_advice_has_moved_it(app, tmp_path) -> None:
    shop = release(tmp_path / "my shop")
    assert run(app, shop, WAITING_CALL) == 0
    assert run(app, shop, CANCEL, PEERCRON_DATA_DIR=str(app.folder)) == 1
    subprocess.run(["sh", "-c", app.log.splitlines()[-1]], check=True, timeout=PATIENCE_S)
    assert run(app, shop, CANCEL, PEERCRON_DATA_DIR=str(app.folder)) == 0


def test_commands_and_scripts_find_a_node_that_has_its_name_and_ports_from_variables(app, tmp_path) -> None:
    shop, http = release(tmp_path / "shop"), free_addresses(1)[0]
    app.environ["PEERCRON_DATA_DIR"] = str(app.folder)
    assert run(app, shop, "") == 0  # the node gets its name after it has data
    app.environ |= {"PEERCRON_NAME": "web", "PEERCRON_HTTP": http}
    server = app.start(sys.executable, "shop.py", "import time; time.sleep(300)", cwd=shop)
    until(lambda: [row["name"] for row in (app.get("/v1/status") or {}).get("members", [])] == ["web"], "the name")
    assert read_record(app.folder)[0].urls == (f"http://{http}",)
    assert app.start(sys.executable, "-m", "peercron", "job", "show", "remind", cwd=tmp_path).wait(PATIENCE_S) == 0
    server.terminate()
    server.wait(PATIENCE_S)
    script = {"cwd": tmp_path, "PYTHONPATH": os.pathsep.join([str(ROOT), str(shop)])}
    assert app.start(sys.executable, "-c", WAITING_CALL, **script).wait(PATIENCE_S) == 0
    assert run(app, shop, CANCEL) == 0
