"""A script that names no cluster asks the default port. It must not reach another application there."""

import os
import subprocess
import sys
from contextlib import contextmanager

import pytest

from peercron.client.node_directory import read_record
from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses, until
from tests.e2e.processes import cluster_in

pytestmark = pytest.mark.timeout(2 * PATIENCE_S)

JOBS = """
import peercron

@peercron.job
def where():
    return __file__
"""
SERVER = """
import os, sys, time, peercron
if "DJANGO_SETTINGS_MODULE" in os.environ:
    import django
    django.setup()
peercron.start_in_thread(jobs=[sys.argv[1]], in_process=sys.argv[2] == "inside", data_dir=os.environ["APP_DATA"])
time.sleep(600)
"""
#: The default port is that of the test's own node.
SCRIPT = """
import sys, peercron.errors, peercron.client.default_addresses as default
default.HTTP_PORT = int(sys.argv[1])
default.DEFAULT_ADDRESS = f"http://127.0.0.1:{sys.argv[1]}"
try:
    exec(sys.argv[2], globals())
except peercron.errors.PeercronError as error:
    print(type(error).__name__, error)
"""
CALL = "import {0}; print({0}.where.enqueue_sync().result_sync(timeout=10))"
#: So many writes also open a WebSocket.
WRITE = """
import asyncio, {0}
async def write():
    async with peercron.Client() as client:
        return await asyncio.gather(*(client.state.put("key", n) for n in range(200)), return_exceptions=True)
errors = [each for each in asyncio.run(write()) if isinstance(each, Exception)]
if errors:
    assert len(errors) == 200 and len(set(map(str, errors))) == 1
    raise errors[0]
print("written")
"""
TASK = """
import django, os
os.environ["DJANGO_SETTINGS_MODULE"] = "{0}.settings"
django.setup()
from {0}.tasks import where
print(where.enqueue().status.value)
"""
SETTINGS = 'INSTALLED_APPS = ["django_tasks"]\nTASKS = {"default": {"BACKEND": "peercron.contrib.django.Backend"}}'
TASKS = "from django_tasks import task\n\n@task\ndef where():\n    return __file__\n"


def project(folder, package="shop", business="shoes"):
    """Write an application. Those of different businesses have the same modules and jobs, but other models."""
    (folder / package).mkdir(parents=True)
    models = "".join(f"def count_{business}_{number}(): ...\n" for number in range(30))
    for name, text in {"__init__": "", "jobs": JOBS, "settings": SETTINGS, "tasks": TASKS, "models": models}.items():
        (folder / package / f"{name}.py").write_text(text)
    return folder


@contextmanager
def serving(data, code, module="shop.jobs", place="inside", **environ):
    """Run an application with its own `data_dir`, and yield it with its port."""
    with App(data, PYTHONPATH=str(ROOT), PEERCRON_PEERS=free_addresses(1)[0], **environ) as app:
        app.start(sys.executable, "-c", SERVER, module, place, cwd=code)
        until(lambda: (app.get("/v1/jobs") or {}).get("jobs"), "the jobs")
        yield app, int(read_record(data)[0].urls[0].rpartition(":")[2])


def script(port, folder, code, **more):
    environ = {name: value for name, value in os.environ.items() if not name.startswith(("PEERCRON_", "PYTEST_"))}
    environ |= {"PYTHONPATH": str(ROOT), **more}
    command = [sys.executable, "-c", SCRIPT, str(port), code]
    return subprocess.check_output(command, cwd=folder, env=environ, text=True, timeout=PATIENCE_S).strip()


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_a_script_reaches_its_own_application_and_no_other(tmp_path, place):
    live, other = project(tmp_path / "live"), project(tmp_path / "other", business="books")
    project(live, "blog")
    with serving(tmp_path / "data", live, place=place) as (app, port):
        for folder, module in ((other, "shop.jobs"), (live, "blog.jobs")):
            for code in (CALL, WRITE):
                error = script(port, folder, code.format(module))
                assert error.startswith("ConfigError data_dir: "), error
                assert all(part in error for part in (str(app.folder), str(folder), "PEERCRON_ADDR"))
        assert script(port, live, "import shop.jobs; " + CALL.format("blog.jobs")).startswith("ConfigError")
        assert (app.get("/v1/runs")["runs"], app.get("/v1/state/default/key")) == ([], None)

        own = str(live / "shop" / "jobs.py")
        assert script(port, live, CALL.format("shop.jobs")) == own
        assert script(port, "/", CALL.format("shop.jobs"), PYTHONPATH=f"{ROOT}:{live}") == own
        assert script(port, live, WRITE.format("shop.jobs")) == script(port, other, WRITE.format("os")) == "written"
        assert script(port, other, CALL.format("shop.jobs"), PEERCRON_ADDR=f"127.0.0.1:{port}") == own


def test_a_script_in_a_second_copy_of_the_code_is_served_with_one_warning(tmp_path):
    live, copy = project(tmp_path / "live"), project(tmp_path / "copy")
    (copy / "shop/jobs.py").write_text(f"{JOBS}\n@peercron.job\ndef of_the_next_release(): ...\n")
    with serving(tmp_path / "data", live) as (app, port):
        assert script(port, copy, CALL.format("shop.jobs")) == str(live / "shop" / "jobs.py")
        assert script(port, copy, WRITE.format("shop.jobs")) == "written"
        assert (app.log.count("script_from_copy"), str(copy) in app.log) == (1, True)


def test_a_script_of_the_next_release_reaches_its_application(tmp_path):
    first, second = (project(tmp_path / "releases" / name) for name in "12")
    (tmp_path / "current").symlink_to(first)
    with serving(tmp_path / "data", tmp_path / "current") as (_, port):
        assert script(port, second, CALL.format("shop.jobs")) == str(first / "shop" / "jobs.py")


def test_a_task_of_django_reaches_only_its_own_project(tmp_path):
    pytest.importorskip("django_tasks")
    live, copy, blog = project(tmp_path / "live"), project(tmp_path / "copy"), project(tmp_path / "b", "blog")
    other = project(tmp_path / "other", business="books")
    module, environ = "peercron.contrib.django.jobs", {"DJANGO_SETTINGS_MODULE": "shop.settings"}
    with serving(tmp_path / "data", live, module, **environ) as (_, port):
        assert script(port, other, TASK.format("shop")).startswith("ConfigError data_dir: ")
        assert script(port, blog, TASK.format("blog")).startswith("ConfigError data_dir: ")
        assert script(port, live, TASK.format("shop")) == script(port, copy, TASK.format("shop")) == "READY"


def test_a_plain_node_serves_any_script(tmp_path):
    with cluster_in(tmp_path, size=1) as cluster:
        port, code = cluster.nodes[0].http_port, "import shop.jobs; print(shop.jobs.where.enqueue_sync().status_sync())"
        assert script(port, project(tmp_path / "code"), code) == "queued"
