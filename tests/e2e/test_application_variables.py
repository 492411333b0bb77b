"""The node of an application obeys PEERCRON_DATA_DIR and the other variables of a node."""

from __future__ import annotations

import os
import re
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


@pytest.mark.parametrize("name", ["PEERCRON_HTTP", "PEERCRON_SELF", "PEERCRON_STOP_WAIT"])
def test_each_process_with_an_invalid_setting_stops_at_its_start(app, tmp_path, name) -> None:
    shop = release(tmp_path / "shop")
    app.environ["PEERCRON_DATA_DIR"] = str(app.folder)
    processes = [app.start(sys.executable, "shop.py", "", cwd=shop, **{name: "127.0.0.1:x"}) for _ in range(4)]
    assert [process.wait(PATIENCE_S) for process in processes] == [1] * 4
    assert (app.log.count(f"{name}: "), "TimeoutError" in app.log) == (4, False)  # their tracebacks may be mixed
    before = app.log
    assert run(app, shop, "") == 0
    assert name not in app.log.removeprefix(before)


def test_a_preloading_server_with_an_invalid_setting_stops(app, tmp_path) -> None:
    (tmp_path / "site_.py").write_text("import peercron; peercron.start_in_thread(); application = print")
    server = (sys.executable, "-m", "gunicorn", "--preload", "-w", "2", "-b", f"unix:{tmp_path}/web", "site_")
    process = app.start(*server, cwd=tmp_path, PEERCRON_DATA_DIR=str(app.folder), PEERCRON_STOP_WAIT="soon")
    assert process.wait(PATIENCE_S) != 0
    assert "this worker has no node: PEERCRON_STOP_WAIT" in app.log


def test_an_application_on_the_image_stops_until_it_drops_the_open_address(app, tmp_path) -> None:
    shop, lines = release(tmp_path / "shop"), (ROOT / "deploy/container/Containerfile").read_text()
    image = dict(re.findall(r"(PEERCRON_\w+)=(\S+)", lines.replace("=/data", f"={app.folder}")))
    assert run(app, shop, "", **image) == 1
    assert "ConfigError: PEERCRON_HTTP: would open 0.0.0.0:8400" in app.log
    assert run(app, shop, WAITING_CALL, **image | {"PEERCRON_HTTP": ""}) == 0
