"""Real processes with the schedulers of `peercron.contrib.apscheduler` run each slot once."""

from __future__ import annotations

import os
import re
import signal
import sys
from itertools import pairwise

import pytest

from tests.system.applications import ROOT, App, until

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
