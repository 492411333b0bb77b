"""The lone node of an application loads only what it uses, and does all its duties without a request."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from peercron.client import Connection
from peercron.client.node_directory import STDERR, read_record
from peercron.execution.process_attempts import file_stem
from tests.e2e.applications import ROOT, App, free_addresses, until

PROGRAM = """
import os, pathlib, sys, time, peercron

folder = pathlib.Path(os.environ["APP_DATA"])

@peercron.every("1s", **eval(os.environ.get("APP_KEYS", "{}")))
def tick():
    with open(folder / "calls", "a") as file:
        file.write("tick\\n")
    if "APP_ERROR" in os.environ:
        raise ValueError(os.environ["APP_ERROR"])

if __name__ == "__main__":
    peers, options = os.environ["APP_PEERS"], sys.argv[1:]
    peercron.start_in_thread(jobs=[tick], in_process=True, enabled=True, data_dir=folder, peers=peers, options=options)
    time.sleep(300)
"""
#: Shortens the waits of a node, each as soon as the node has imported its module.
HASTE = """
import sys, threading, time

def hasten(module, name, value):
    while not hasattr(found := sys.modules.get(f"peercron.daemon.background.{module}"), name):
        time.sleep(0.01)
    setattr(found, name, value)

if "peercron.cli.host_node" in sys.orig_argv:
    from peercron.daemon.node_imports import import_node

    import_node(with_http=False)
    hasten("output_retention", "REMOVE_EVERY_S", 1.0)
    threading.Thread(target=hasten, args=("alert_sender", "GATHER_MS", 0), daemon=True).start()
"""
SERVER = ("aiohttp.web", "prometheus_client", "peercron.daemon.http.routes", "peercron.daemon.metrics")
UNUSED = (
    *SERVER,
    *("aiohttp", "yarl", "multidict", "cryptography.hazmat", "click", "rich", "smtplib", "http.client", "dotenv"),
    *("peercron.alerts.senders", "peercron.daemon.overview", "peercron.daemon.background.history_pages"),
    *("peercron.embedded.node", "peercron.formats.api.cluster"),
)


@pytest.fixture
def app(tmp_path):
    """An application with a folder of libraries. Its node writes each import into its standard error."""
    (tmp_path / "lib/idna-1.dist-info").mkdir(parents=True)
    (tmp_path / "main.py").write_text(PROGRAM)
    path = os.pathsep.join([str(tmp_path / "lib"), str(ROOT)])
    with App(tmp_path / "app", APP_PEERS=free_addresses(1)[0], PYTHONPATH=path, PYTHONPROFILEIMPORTTIME="1") as app:
        yield app
        (app.folder / "log").write_text(re.sub(r"import time:.*\n", "", app.log))


def start(app, *options, **environ):
    count = len(app.calls)
    app.start(sys.executable, "main.py", *options, cwd=app.folder.parent, **environ)
    until(lambda: len(app.calls) > count, "the first job")


def loaded(app, names):
    imports = re.findall(r"^import time:.*\| +(\S+)$", (app.folder / STDERR).read_text(), re.MULTILINE)
    return [name for name in names if any(f"{each}.".startswith(f"{name}.") for each in imports)]


def command(app, *words):
    program = [sys.executable, "-m", "peercron", "--addr", read_record(app.folder)[0].urls[0], *words]
    return subprocess.run(program, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)


def seed_with_alert(tmp_path):
    """Return the options for a job that fails, and a channel that writes its alert into a file."""
    (tmp_path / "lib/sitecustomize.py").write_text(HASTE)
    (tmp_path / "jobs.toml").write_text(
        f'[[channels]]\nname = "ops"\nkind = "command"\ntarget = "cat >> {tmp_path}/alerts"\n'
    )
    return "--seed", str(tmp_path / "jobs.toml")


def test_it_loads_the_server_at_the_first_request_and_has_counted_from_its_start(app):
    start(app)
    until(lambda: len(app.calls) >= 3 and [*app.folder.glob("*/backups/*")], "further runs and a backup")
    assert loaded(app, ["peercron.core.apply", *UNUSED]) == ["peercron.core.apply"]
    runs = len(app.calls) - 1
    assert json.loads(command(app, "status", "--output", "json").stdout)["leader"]
    assert loaded(app, SERVER) == [*SERVER]
    metrics = Connection(read_record(app.folder)[0].urls, 60.0).request("GET", "/metrics").body.decode()
    assert float(re.search(r'^peercron_runs_finished_total\{.*"succeeded".*\} (\S+)', metrics, re.MULTILINE)[1]) >= runs


def test_old_outputs_are_removed_without_aiohttp(app, tmp_path):
    (tmp_path / "lib/sitecustomize.py").write_text(HASTE)
    start(app, "--keep-output", "1d")
    old = next(app.folder.glob("*/identity.json")).parent / "output" / f"{file_stem('gone/1', 7)}.log"
    old.parent.mkdir(exist_ok=True)
    (draft := tmp_path / "draft").write_text("old")
    os.utime(draft, (1e9, 1e9))
    draft.rename(old)
    until(lambda: not old.exists(), "the retention")
    assert loaded(app, UNUSED) == []


def test_an_alert_is_sent_without_the_server(app, tmp_path):
    start(app, *seed_with_alert(tmp_path), APP_KEYS="{'notify': ['ops']}", APP_ERROR="no luck")
    alerts = tmp_path / "alerts"
    until(lambda: alerts.exists() and "no luck" in alerts.read_text(), "the alert")
    assert loaded(app, SERVER) == []


def test_a_replaced_library_is_not_loaded_and_the_next_process_replaces_the_node(app, tmp_path):
    start(app)
    [node] = app.nodes()
    (tmp_path / "lib/idna-1.dist-info").rename(tmp_path / "lib/idna-2.dist-info")
    refused = command(app, "status")
    assert refused.returncode
    assert "was replaced or deleted on the disk" in refused.stderr
    until(lambda: "code_not_loaded" in app.log, "the error in the application's log")
    assert loaded(app, UNUSED) == []
    start(app)
    until(lambda: app.nodes() not in ([], [node]) and app.get("/v1/status"), "a new node")


def test_jobs_go_on_while_the_code_is_deleted_and_the_server_loads_when_it_is_back(app, tmp_path):
    shutil.copytree(ROOT / "peercron", tmp_path / "lib/peercron")
    start(app)
    until(lambda: len(app.calls) >= 2, "a second run")
    (tmp_path / "lib").rename(tmp_path / "away")
    assert "was replaced or deleted on the disk" in command(app, "status").stderr
    count = len(app.calls)
    until(lambda: len(app.calls) >= count + 2, "further runs")
    (tmp_path / "away").rename(tmp_path / "lib")
    assert command(app, "status").returncode == 0
