"""A decorated function runs, or the log says why not: in an application, in its own process, and on plain nodes."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.applications import App, free_addresses, until
from tests.e2e.worker_processes import fleet_in

BILLING = """
import os, peercron, extras

def done(name):
    with open(os.path.join(os.path.dirname(__file__), "done"), "a") as file:
        file.write(f"{name}\\n")

@peercron.every("3s")
def _private(): done("private")

for shop in "ab":
    @peercron.every("3s", name=f"sync-{shop}")
    def sync(shop=shop): done(shop)

@peercron.cron("0 25 * * *")
def bad_hour(): ...

@peercron.job(after=["nobody"])
def bad_order(): ...

def create_app(name):
    @peercron.every("3s", name=name)
    def made(): done(name)

create_app("imported")
"""
PROGRAM = """
import peercron, sys, time
node = peercron.start_in_thread(jobs=["shop"], in_process=sys.argv[1] != "own process")
try:
    node.ready(90)
except peercron.errors.ConfigError as error:
    print("ready raises", [problem.message.partition(":")[0] for problem in error.problems], file=sys.stderr)
from shop.billing import create_app
try:
    create_app("late")
except peercron.errors.ConfigError as error:
    print(error, file=sys.stderr)
time.sleep(300)
"""
LOGGED = ["bad_hour: schedule", "nobody"]


@pytest.mark.parametrize(
    "where", ["in process", "own process", "worker", pytest.param("plain node", marks=pytest.mark.exhaustive)]
)
def test_each_function_of_a_package_runs_or_is_in_the_log(tmp_path: Path, where: str) -> None:
    (package := tmp_path / "app" / "shop").mkdir(parents=True)
    files = {"__init__": "", "billing": BILLING, "../extras": "import peercron\n@peercron.job\ndef forgotten(): ..."}
    for name, text in files.items():
        (package / f"{name}.py").write_text(text, encoding="utf-8")
    (done := package / "done").touch()
    runs, logged = {"private", "a", "b", "imported"}, list(LOGGED)
    with ExitStack() as stack:
        (peer, http), folder = free_addresses(2), package.parent
        environ, command = {"PEERCRON_PEERS": peer}, ["-c", PROGRAM, where]
        if where == "worker":
            fleet = stack.enter_context(fleet_in(tmp_path))
            voter, body = fleet.cluster.nodes[0], {"name": "a", "scopes": ["worker"], "group": "a"}
            environ = {"PEERCRON_ROLE": "worker", "PEERCRON_ADDR": f"http://{voter.host}:{voter.http_port}"}
            environ["PEERCRON_TOKEN"] = fleet.request("POST", "/v1/tokens", body | {"namespace": "default"})["token"]
        else:
            logged.append("extras:forgotten does not run")
        logged += ["ready raises ['bad_hour', "] * (where != "plain node")
        if where == "plain node":
            command = ["-m", "peercron", "--http", http, "--import", "shop", "--data-dir", "node"]
        elif where == "own process":
            logged.append("made: a process of its own cannot find it")
        else:
            runs.add("late")
        app = stack.enter_context(App(folder / "peercron-data", HOME=str(folder), **environ))
        app.start(sys.executable, "-B", *command, cwd=folder)
        until(lambda: set(done.read_text().split()) == runs, "a run of each function")
        until(lambda: all(text in app.log for text in logged), "the reasons")
        if where == "worker":
            until(lambda: "bad_hour: schedule" in str(fleet.request("GET", "/v1/workers")), "the worker's fault")
