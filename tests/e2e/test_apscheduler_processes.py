"""Real processes with the schedulers of `peercron.contrib.apscheduler` run each slot once."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
from contextlib import suppress
from functools import partial
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.e2e.applications import ROOT, App, free_addresses, until

HEAD = """
import asyncio, os, time
from apscheduler.events import EVENT_JOB_EXECUTED
from peercron.contrib.apscheduler import AsyncIOScheduler, BackgroundScheduler, BlockingScheduler, ClusterJobStore

NODE = {"data_dir": os.environ["APP_DATA"]}

def note(event):
    with open("calls", "a") as file:
        file.write(f"{event.scheduled_run_time.timestamp()} {os.getpid()}\\n")

def watch(scheduler):
    scheduler.add_listener(note, EVENT_JOB_EXECUTED)
    scheduler.add_listener(lambda _: open(f"{os.getpid()}.started", "w").close(), 1)
    return scheduler

def tick():
    pass
"""
PROGRAMS = {
    "flask_apscheduler": """
import flask, flask_apscheduler
scheduler = flask_apscheduler.APScheduler(watch(BackgroundScheduler(node=NODE)))
scheduler.init_app(flask.Flask("shop"))
scheduler.task("interval", id="tick", seconds=1)(tick)
scheduler.start()
time.sleep(300)
""",
    "telegram": """
from telegram.ext import Application
async def remind(context):
    pass
async def main():
    application = Application.builder().token("1:a").updater(None).build()  # only `initialize` would connect
    queue = application.job_queue
    queue.scheduler = watch(AsyncIOScheduler(node=NODE, **queue.scheduler_configuration))
    queue.run_repeating(remind, interval=1)
    await queue.start()
    await asyncio.sleep(300)
asyncio.run(main())
""",
    "sqlalchemy": """
store = {"type": "sqlalchemy", "url": "sqlite:///jobs.sqlite"}
scheduler = watch(BlockingScheduler(node=NODE, jobstores={"default": store}))
scheduler.add_job(tick, "cron", second="*", id="tick", replace_existing=True)
scheduler.start()
""",
    "apscheduler": """
scheduler = watch(BlockingScheduler(node=NODE, jobstores={"default": ClusterJobStore()}))
scheduler.add_job(tick, "interval", seconds=1)
scheduler.start()
""",
}
WSGI = """
scheduler = watch(BackgroundScheduler(node=NODE))
scheduler.add_job(lambda: None, "interval", seconds=1)
scheduler.start()
def application(environ, respond): ...
"""
STORED = """
scheduler = watch(BackgroundScheduler(node=NODE, jobstores={"default": %s}))
scheduler.start()
if not scheduler.get_job("tick"):
    scheduler.add_job(tick, "cron", second="*", id="tick")
def application(environ, respond): ...
"""
DJANGO = """
from django.apps import AppConfig
urlpatterns = []
class Shop(AppConfig):
    name, path = "shop", "."
    def ready(self):
        scheduler = watch(BackgroundScheduler(node=NODE))
        scheduler.add_job(tick, "cron", second="*", id="tick")
        scheduler.start()
"""
DJANGO_STORED = """
from django.apps import AppConfig
urlpatterns = []
scheduler = watch(BackgroundScheduler(node=NODE, jobstores={"default": ClusterJobStore()}))
class Shop(AppConfig):
    name, path = "shop", "."
    def ready(self):
        scheduler.start()
        if not scheduler.get_job("yearly"):
            scheduler.add_job(tick, "interval", weeks=52, id="yearly")
"""
LISTED = """
scheduler = watch(BackgroundScheduler(node=NODE, jobstores={"default": ClusterJobStore()}))
scheduler.start()
print("found", [job.id for job in scheduler.get_jobs()], flush=True)
scheduler.add_job(tick, "cron", second="*", id="tick", replace_existing=True)
def application(environ, respond): ...
"""
COMMAND = """
from django.core.management import BaseCommand
from shop import NODE, BackgroundScheduler, tick, time, watch
class Command(BaseCommand):
    def handle(self, **_):
        scheduler = watch(BackgroundScheduler(node=NODE))
        scheduler.add_job(tick, "cron", second="*", id="tick")
        scheduler.start()
        time.sleep(300)
"""
SETTINGS = "SECRET_KEY, DEBUG, ROOT_URLCONF, INSTALLED_APPS = 'x', True, 'shop', ['shop.Shop']"
MANAGE = "from django.core.management import execute_from_command_line; execute_from_command_line()"


def write(app, program):
    (app.folder / "shop.py").write_text(HEAD + program, encoding="utf-8")
    return {"cwd": app.folder, "PYTHONPATH": os.pathsep.join([str(ROOT), *sys.path])}


def started(app):
    return {int(path.stem) for path in app.folder.glob("*.started")}


def more_slots(app, count):
    wanted = len(app.calls) + count
    until(lambda: len(app.calls) >= wanted, "further slots")


def assert_once(app):
    slots = sorted(float(line.split()[0]) for line in app.calls)
    assert min(later - earlier for earlier, later in pairwise(slots)) > 0.99, app.calls
    print(f"{len(slots)} slots in {len({line.split()[1] for line in app.calls})} processes, none twice")


@pytest.mark.parametrize("library", PROGRAMS)
def test_two_processes_run_each_slot_once_and_survive_kills(tmp_path, library):
    with App(tmp_path) as app:
        where, processes = write(app, PROGRAMS[library]), []
        for _ in range(2):
            processes.append(app.start(sys.executable, "shop.py", **where))
            until(lambda: processes[-1].pid in started(app), "the scheduler to start")
        more_slots(app, 5)
        os.kill(*app.nodes(), signal.SIGKILL)
        more_slots(app, 3)
        os.kill(int(app.calls[-1].split()[1]), signal.SIGKILL)
        more_slots(app, 3)
        assert_once(app)
        (job,) = app.get("/v1/jobs")["jobs"]
        assert job["last"] is not None
        assert "Traceback" not in app.log


def test_the_workers_of_a_preloading_gunicorn_run_the_jobs(tmp_path):
    with App(tmp_path) as app:
        command = ("-m", "gunicorn", "--preload", "-w", "3", "-b", f"unix:{tmp_path}/http", "shop:application")
        master = app.start(sys.executable, *command, **write(app, WSGI), HOME=str(tmp_path))
        until(lambda: len(started(app)) == 3, "the workers to start")
        more_slots(app, 5)
        master.terminate()
        assert master.wait(30) == 0
        assert_once(app)
        assert master.pid not in started(app)
        assert "Traceback" not in app.log


@pytest.mark.parametrize("store", ['{"type": "sqlalchemy", "url": "sqlite:///jobs.sqlite"}', "ClusterJobStore()"])
def test_a_preloading_gunicorn_finds_its_stored_job_at_the_second_start(tmp_path, store):
    with App(tmp_path) as app:
        command = ("-m", "gunicorn", "--preload", "-w", "2", "-b", f"unix:{tmp_path}/http", "shop:application")
        for workers in (2, 4):
            master = app.start(sys.executable, *command, **write(app, STORED % store), HOME=str(tmp_path))
            until(lambda count=workers: len(started(app)) == count or "Traceback" in app.log, "the workers to start")
            assert "Traceback" not in app.log
            more_slots(app, 2)
            master.terminate()
            assert master.wait(30) == 0
        assert_once(app)
        assert "refused" not in app.log


def test_only_the_serving_process_of_a_django_project_runs_slots(tmp_path):
    with App(tmp_path) as app:
        where = write(app, DJANGO) | {"DJANGO_SETTINGS_MODULE": "settings"}
        (tmp_path / "settings.py").write_text(SETTINGS, encoding="utf-8")
        (tmp_path / "manage.py").write_text(MANAGE, encoding="utf-8")
        parent = app.start(sys.executable, "manage.py", "runserver", free_addresses(1)[0], **where)
        command = app.start(sys.executable, "manage.py", "shell", "-c", "import time; time.sleep(300)", **where)
        until(lambda: len(started(app)) == 3, "three schedulers to start")
        more_slots(app, 1)
        (server,) = started(app) - {parent.pid, command.pid}
        app.start(sys.executable, "-c", "import django, time; django.setup(); time.sleep(300)", **where)
        until(lambda: len(started(app)) == 4, "the scheduler of the script to start")
        more_slots(app, 5)
        assert {int(line.split()[1]) for line in app.calls} == {server}
        assert_once(app)
        assert app.log.count("this process takes no runs") == 2


def test_commands_that_start_a_scheduler_run_each_slot_once(tmp_path):
    with App(tmp_path) as app:
        where = write(app, "") | {"DJANGO_SETTINGS_MODULE": "settings"}
        (tmp_path / "clock/management/commands").mkdir(parents=True)
        (tmp_path / "clock/management/commands/tick.py").write_text(COMMAND, encoding="utf-8")
        (tmp_path / "settings.py").write_text("INSTALLED_APPS = ['clock']", encoding="utf-8")
        (tmp_path / "manage.py").write_text(MANAGE, encoding="utf-8")
        app.start(sys.executable, "manage.py", "tick", **where)
        more_slots(app, 1)
        app.start(sys.executable, "manage.py", "tick", **where)
        app.start(sys.executable, "manage.py", "tick", **where, PEERCRON_EMBEDDED="0")
        until(lambda: len(started(app)) == 3, "three schedulers to start")
        more_slots(app, 3)
        assert_once(app)


def test_a_server_that_is_switched_off_runs_its_slots_and_a_command_beside_it_none(tmp_path):
    with App(tmp_path) as app:
        where = write(app, DJANGO) | {"DJANGO_SETTINGS_MODULE": "settings", "PEERCRON_EMBEDDED": "0"}
        (tmp_path / "settings.py").write_text(SETTINGS, encoding="utf-8")
        (tmp_path / "manage.py").write_text(MANAGE, encoding="utf-8")
        parent = app.start(sys.executable, "manage.py", "runserver", free_addresses(1)[0], **where)
        command = app.start(sys.executable, "manage.py", "shell", "-c", "import time; time.sleep(300)", **where)
        until(lambda: len(started(app)) == 3, "three schedulers to start")
        more_slots(app, 2)
        assert {int(line.split()[1]) for line in app.calls} == started(app) - {parent.pid, command.pid}
        assert not app.has_node


def test_a_command_stores_its_job_while_the_server_is_down(tmp_path):
    with App(tmp_path, PEERCRON_PEERS=free_addresses(1)[0]) as app:
        where = write(app, DJANGO_STORED) | {"DJANGO_SETTINGS_MODULE": "settings"}
        (tmp_path / "settings.py").write_text(SETTINGS, encoding="utf-8")
        (tmp_path / "manage.py").write_text(MANAGE, encoding="utf-8")
        manage = partial(app.start, sys.executable, "manage.py", **where)
        assert manage("check").wait(60) == 0
        assert not app.has_node
        server = manage("runserver", "--noreload", free_addresses(1)[0])
        until(lambda: (app.get("/v1/jobs") or {}).get("jobs"), "the job of the start")
        server.send_signal(signal.SIGINT)
        until(lambda: not app.has_node, "the node to end")
        assert manage("shell", "-c", "import shop; shop.scheduler.add_job(shop.tick, id='mail')").wait(60) == 0
        assert not app.calls
        server = manage("runserver", "--noreload", free_addresses(1)[0])
        assert [int(line.split()[1]) for line in until(lambda: app.calls, "the stored job")] == [server.pid]


def python_of(user):
    """Return an interpreter of this version that the user can run. That of the tests may be in root's home."""
    for path in (sys.executable, f"/usr/bin/python{sysconfig.get_python_version()}"):
        with suppress(OSError, subprocess.CalledProcessError):
            subprocess.run([path, "-c", f"import os; os.listdir({str(ROOT)!r})"], user=user, check=True)
            return path
    return pytest.skip(f"{user} can run no Python of this version")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start workers as another user")
@pytest.mark.parametrize("user", ["nobody", pytest.param("root", marks=pytest.mark.exhaustive)])
def test_a_master_that_runs_as_root_reads_the_stored_jobs(user):
    with TemporaryDirectory() as folder, App(Path(folder), PEERCRON_PEERS=free_addresses(1)[0]) as app:
        shutil.chown(folder, user)
        command = ("-m", "gunicorn", "--preload", "--user", user, "-b", free_addresses(1)[0], "shop:application")
        where = write(app, LISTED) | {"PYTHONPATH": os.pathsep.join([str(ROOT), sysconfig.get_path("purelib")])}
        for found in ("[]", "['tick']"):
            master = app.start(python_of(user), *command, **where, HOME=folder)
            more_slots(app, 1)
            assert re.findall("found (.*)", app.log)[-1] == found
            (node,) = app.nodes()
            assert Path(f"/proc/{node}").owner() == user
            master.terminate()
            assert master.wait(30) == 0
            os.kill(node, signal.SIGTERM)
            until(lambda: not app.nodes(), "the node to end")
        assert "Traceback" not in app.log


def test_the_first_example_of_the_page_runs(tmp_path):
    page = (ROOT / "docs/from-apscheduler.md").read_text(encoding="utf-8")
    with App(tmp_path / "peercron-data") as app:
        (tmp_path / "clock.py").write_text(re.findall(r"```python\n(.*?)```", page, re.DOTALL)[0], encoding="utf-8")
        processes = [app.start(sys.executable, "clock.py", cwd=tmp_path, PYTHONPATH=str(ROOT)) for _ in range(2)]
        until(lambda: len(app.slots()) >= 2, "two slots")
        assert app.log.count("tick in process") == len(app.slots())
        for process in processes:
            process.send_signal(signal.SIGINT)
            process.wait(30)


WITHOUT_ID = """
import sys, threading
from peercron.errors import ConfigError
class Service:
    def __init__(self):
        self.lock = threading.Lock()
    def tick(self):
        pass
stores = {"default": ClusterJobStore()} if "stored" in sys.argv else {}
scheduler = watch(BackgroundScheduler(node=NODE, jobstores=stores))
scheduler.start()
function = {"lambda": lambda: None, "method": Service().tick, "stored": tick}[sys.argv[1]]
try:
    scheduler.add_job(function, "cron", second="*")
except ConfigError:
    open("refused", "w").close()
    scheduler.add_job(function, "cron", second="*", id="tick")
time.sleep(300)
"""


@pytest.mark.parametrize("kind", ["lambda", "method", "stored"])
def test_a_job_without_an_id_that_each_process_adds_after_the_start_runs_once_or_is_refused(tmp_path, kind):
    with App(tmp_path, PEERCRON_PEERS=free_addresses(1)[0]) as app:
        for _ in range(2):
            app.start(sys.executable, "shop.py", kind, **write(app, WITHOUT_ID))
        until(lambda: len(started(app)) == 2, "both schedulers")
        more_slots(app, 5)
        assert_once(app)
        assert any(tmp_path.rglob("refused")) == (kind != "stored")


TELEGRAM_AFTER_THE_START = """
from telegram.ext import Application
from peercron.errors import ConfigError
from peercron.contrib.apscheduler import LocalJobStore
async def remind(context):
    pass
async def own(context):
    open(f"{os.getpid()}.own", "w").close()
async def main():
    application = Application.builder().token("1:a").updater(None).build()
    queue = application.job_queue
    queue.scheduler = watch(AsyncIOScheduler(node=NODE, **queue.scheduler_configuration))
    queue.scheduler.add_jobstore(LocalJobStore(), "local")
    queue.scheduler.remove_listener(note)
    queue.scheduler.add_listener(lambda event: event.jobstore == "local" or note(event), EVENT_JOB_EXECUTED)
    await queue.start()
    try:
        queue.run_repeating(remind, 1)
    except ConfigError:
        queue.run_repeating(remind, 1, job_kwargs={"id": "remind-7", "replace_existing": True})
        queue.run_repeating(own, 3600, first=0.1, job_kwargs={"jobstore": "local"})
    await asyncio.sleep(300)
asyncio.run(main())
"""


def test_a_telegram_bot_can_follow_both_mends_of_a_refused_job(tmp_path):
    with App(tmp_path, PEERCRON_PEERS=free_addresses(1)[0]) as app:
        for _ in range(2):
            app.start(sys.executable, "shop.py", **write(app, TELEGRAM_AFTER_THE_START))
        until(lambda: len(list(tmp_path.rglob("*.own"))) == 2, "the local job in both processes")
        more_slots(app, 5)
        assert_once(app)
