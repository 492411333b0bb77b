"""The lone node of an application loads only what it uses, and does all its duties without a request."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import aiohttp
import pytest

import peercron
from peercron.client import Connection
from peercron.client.node_directory import STDERR, read_record
from peercron.execution.process_attempts import file_stem
from tests.e2e.applications import ROOT, App, free_addresses, until

PROGRAM = """
import logging, os, pathlib, sys, time, peercron

logging.basicConfig(level=os.environ.get("PEERCRON_LOG_LEVEL", "warning").upper())
folder = pathlib.Path(os.environ["APP_DATA"])

@peercron.every("1s", **eval(os.environ.get("APP_KEYS", "{}")))
def tick(ctx):
    if wants_checkpoint := (folder / "wants-checkpoint").exists():
        ctx.checkpoint(1)
    with open(folder / "calls", "a") as file:
        file.write("checkpoint\\n" if wants_checkpoint else "tick\\n")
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
    while not hasattr(found := sys.modules.get(f"peercron.{module}"), name):
        time.sleep(0.01)
    setattr(found, name, value)

if "peercron.cli.host_node" in sys.orig_argv:
    from peercron.daemon.node_imports import import_node

    import_node(with_http=False)
    hasten("outputs.copies.output_retention", "REMOVE_EVERY_S", 1.0)
    threading.Thread(target=hasten, args=("background.alerts.alert_sender", "GATHER_MS", 0), daemon=True).start()
"""
SERVER = ("aiohttp.web", "prometheus_client", "peercron.http_api.routes", "peercron.metrics")
UNUSED = (
    *SERVER,
    *("aiohttp", "yarl", "multidict", "cryptography.hazmat", "rich", "smtplib", "http.client", "dotenv"),
    *("peercron.alerts.senders", "peercron.overview", "peercron.node.history.copies.history_pages"),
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
    assert loaded(app, ["peercron.core.apply", "click", *UNUSED]) == ["peercron.core.apply"]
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


def test_the_next_process_replaces_a_node_with_another_library(app, tmp_path):
    start(app)
    [node] = app.nodes()
    (tmp_path / "lib/idna-1.dist-info").rename(tmp_path / "lib/idna-2.dist-info")
    start(app)
    until(lambda: app.nodes() not in ([], [node]), "a new node")


def start_in_own_environment(app, venv):
    """Start with a virtual environment that has a copy of peercron and links to its libraries. Returns that copy."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
    [packages] = venv.glob("lib/*/site-packages")
    for each in Path(aiohttp.__path__[0]).parent.iterdir():
        if "peercron" not in each.name and each.suffix != ".pth":
            (packages / each.name).symlink_to(each)
    shutil.copytree(peercron.__path__[0], packages / "peercron")
    app.start(venv / "bin/python", "main.py", cwd=app.folder.parent, PYTHONPATH="", PEERCRON_LOG_LEVEL="debug")
    until(lambda: app.calls and "code_copied" in app.log, "a run and the copy")
    return packages / "peercron"


@pytest.mark.parametrize("version", ["99.0.0", "0.0.1", None], ids=["upgraded", "downgraded", "deleted"])
def test_the_node_goes_on_with_its_own_release_whatever_happens_to_its_environment(app, tmp_path, version):
    installed = start_in_own_environment(app, tmp_path / "venv")
    [node] = app.nodes()
    if version is None:
        shutil.rmtree(tmp_path / "venv")
    else:
        (installed / "version.py").write_text(f"__version__ = {version!r}")
        for module in ("http_api/app.py", "execution/guardian/main.py"):
            (installed / module).write_text("raise SystemExit('another release')")
        (app.folder / "wants-checkpoint").touch()
    done = command(app, "status", "--output", "json")
    assert (done.returncode, done.stderr) == (0, "")
    assert [member["version"] for member in json.loads(done.stdout)["members"]] == [peercron.__version__]
    assert b"<html" in Connection(read_record(app.folder)[0].urls, 60.0).request("GET", "/").body
    assert command(app, "job", "add", "touch", "--every", "1s", "--", "touch", str(tmp_path / "ran")).returncode == 0
    until(lambda: (tmp_path / "ran").exists() and (version is None or "checkpoint" in app.calls), "the runs")
    assert app.nodes() == [node]
