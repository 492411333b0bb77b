"""Jobs of applications with real processes: in the application, in processes of their own, and across deployments."""

from __future__ import annotations

import json
import os
import signal
import sys
from pathlib import Path

import pytest

from peercron.client import Connection
from peercron.client.node_directory import read_record
from tests.e2e.applications import PATIENCE_S, ROOT, App, until

#: The end of each program: it attaches, says so, and runs until SIGTERM.
MAIN = """

async def main():
    global GREETING
    GREETING, stopped = "set by main", asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with peercron.Node(jobs=JOBS, data_dir=os.environ["APP_DATA"]{more}):
        report = pathlib.Path(os.environ["APP_DATA"], f"{{os.getpid()}}.new")
        report.write_text(json.dumps(list(sys.modules)))
        report.rename(report.with_suffix(".process"))
        await stopped.wait()

if __name__ == "__main__":
    asyncio.run(main())
"""
HEAD = """
import asyncio, json, os, pathlib, signal, sqlite3, sys, time
import peercron

def note(*words):
    with open(pathlib.Path(os.environ["APP_DATA"], "calls"), "a") as file:
        print(*words, file=file)

def wait_for(name):
    for _ in range(3000):
        if pathlib.Path(os.environ["APP_DATA"], name).exists():
            return
        time.sleep(0.02)
"""


class Shop(App):
    """An application with the program `shop.py`, in a directory of its own."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder / "data", PYTHONPATH=str(ROOT), PEERCRON_EMBEDDED="1")
        self.code = folder

    def deploy(self, jobs: str, *, in_process: bool = True, **environ: str):
        (self.code / "shop.py").write_text(HEAD + jobs + MAIN.format(more=", in_process=True" * in_process))
        return self.another(**environ)

    def another(self, **environ: str):
        return self.attached(sys.executable, "-B", "shop.py", cwd=self.code, **environ)

    def post(self, path: str, body: object):
        return Connection(read_record(self.folder)[0].urls, PATIENCE_S).request("POST", path, body).json

    def jobs(self) -> set[str]:
        return {job["name"] for job in (self.get("/v1/jobs") or {"jobs": []})["jobs"]}

    def run(self, name: str) -> str:
        until(lambda: name in self.jobs(), f"the job {name}")
        return self.post(f"/v1/jobs/{name}:run", {})["id"]

    def ended(self, run_id: str) -> dict:
        path = f"/v1/runs/{run_id.replace('/', '%2F')}"
        return until(lambda: (run := self.get(path)) and run["state"] not in ("queued", "running") and run, "the end")

    def class_processes(self) -> list[int]:
        found = []
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            try:
                words = path.read_bytes()
            except OSError:
                continue
            found += [int(path.parent.name)] * (b"execution.class_process" in words and os.fsencode(self.code) in words)
        return found


@pytest.fixture
def shop(tmp_path):
    with Shop(tmp_path) as found:
        yield found


def test_a_lone_node_has_no_guardian_until_a_job_needs_one(shop):
    def has_guardian() -> bool:
        return any("guardian-of-" in Path(f"/proc/{pid}/cmdline").read_text() for pid in children())

    def children() -> list[str]:
        files = Path(f"/proc/{shop.nodes()[0]}/task").glob("*/children")
        return [pid for file in files for pid in file.read_text().split()]

    shop.deploy("@peercron.job()\ndef inside(): pass\nJOBS = [inside]")
    assert shop.ended(shop.run("inside"))["state"] == "succeeded"
    assert not has_guardian()
    shop.post("/v1/jobs", {"name": "outside", "shell": "true"})
    until(has_guardian, "the guardian")
    assert shop.ended(shop.run("outside"))["state"] == "succeeded"


NEW_USER = """
import asyncio, sqlite3, peercron

@peercron.job(retry={"max": 0})
def count(ctx):
    print(GREETING, sqlite3.connect("app.db").execute("select count(*) from carts").fetchone()[0], flush=True)
    ctx.checkpoint(1)
    raise ValueError("no carts")

async def main():
    global GREETING
    GREETING = "set by main:"
    sqlite3.connect("app.db").execute("create table carts (id)")
    async with peercron.Node(jobs=[count], data_dir="data", in_process=True):
        await count.enqueue()
        await asyncio.Event().wait()

asyncio.run(main())
"""


def test_a_new_users_job_has_the_objects_the_directory_and_the_log_of_the_program(shop):
    (shop.code / "app.py").write_text(NEW_USER)
    shop.start(sys.executable, "app.py", cwd=shop.code)
    until(lambda: "ValueError: no carts\n" in shop.log.partition("Traceback")[2], "the traceback")
    lines = [line for line in shop.log.splitlines(keepends=True) if " cluster_founded " not in line]
    assert "".join(lines).startswith("set by main: 0\njob count failed (run ")
    assert 'app.py", line 8, in count' in shop.log
    assert not shop.class_processes()


BLOCKS = """
@peercron.job(retry={"max": 3})
def blocks(ctx):
    note("began", os.getpid(), ctx.attempt)
    wait_for("release")
    ctx.checkpoint("the new node takes it")

@peercron.every("1s")
async def tick(): ...

JOBS = [blocks]
"""


def test_a_run_that_is_alive_does_not_start_again_after_the_node_is_killed(shop):
    processes = {process.pid: process for process in (shop.deploy(BLOCKS), shop.another())}
    run_id = shop.run("blocks")
    pid = int(until(lambda: shop.calls, "the run")[0].split()[1])
    os.kill(pid, signal.SIGSTOP)  # so that it cannot even tell the next node
    os.kill(shop.nodes()[0], signal.SIGKILL)
    shop.wait_for_slots(3)
    os.kill(pid, signal.SIGCONT)
    (shop.folder / "release").touch()
    run = shop.ended(run_id)
    assert (run["state"], len(run["attempts"]), shop.calls) == ("succeeded", 1, [f"began {pid} 1"])

    (shop.folder / "release").unlink()
    run_id = shop.run("blocks")
    killed = processes.pop(int(until(lambda: shop.calls[1:], "the second run")[0].split()[1]))
    killed.kill()
    (other,) = processes.values()
    assert until(lambda: shop.calls[2:], "the next attempt") == [f"began {other.pid} 2"]
    assert shop.log.count("job blocks was lost") == 1
    other.terminate()
    assert other.wait(PATIENCE_S) == 0  # although its thread still runs
    assert not (shop.folder / "release").exists()


VERSION = """
@peercron.job
def inside():
    note("inside", VERSION, os.environ["STAGE"])

@peercron.job(timeout="1m")
def outside():
    note("outside", VERSION, os.environ["STAGE"], os.path.exists("shop.py"))

JOBS = [inside]
"""


def test_after_a_deployment_no_run_has_old_code_or_an_old_environment(shop):
    def both(expected):
        before = len(shop.calls)
        for name in ("inside", "outside", "inside", "inside"):
            assert shop.ended(shop.run(name))["state"] == "succeeded"
        assert set(shop.calls[before:]) == {f"inside {expected}", f"outside {expected} True"}

    shop.deploy(VERSION + "VERSION = 1\n@peercron.job\ndef gone(): ...\n", STAGE="a")
    both("1 a")
    shop.deploy(VERSION + "VERSION = 2\n@peercron.job\ndef added(): ...\n", STAGE="a")
    until(lambda: shop.jobs() == {"inside", "outside", "added"}, "the new definitions")
    both("2 a")
    newest = shop.deploy(VERSION + "VERSION = 2\n@peercron.job\ndef last(): ...\n", STAGE="b")
    until(lambda: "last" in shop.jobs(), "the last definitions")
    both("2 b")
    newest.terminate()
    newest.wait(PATIENCE_S)
    assert shop.ended(shop.run("inside"))["state"] == "succeeded"
    assert shop.jobs() == {"inside", "outside", "last"}


#: The jobs of the manual of release 0.3.0, with notes added.
MAIL_JOBS = """
from peercron import cron, job

@cron("0 7 * * *", tz="Europe/Berlin")
def daily_report(day: str = "yesterday", copies: int = 1):
    note("report", "VERSION", os.getcwd() == os.path.expanduser("~"))
    raise ValueError("no printer")

@job
async def send_mail(to: str, text: str = ""):
    note(to, os.getpid())
    wait_for("release")

@job(timeout="1s", kill_grace="1s")
def hangs():
    time.sleep(60)
"""
OLD_PROGRAM = """
@peercron.cron("0 2 * * *", in_process=True, mode="parallel")
async def refresh():
    note("refresh", os.getpid(), GREETING)

JOBS = [refresh, "mail_jobs"]
"""


def test_programs_of_0_3_keep_their_processes_and_run_four_calls_at_once(shop):
    (shop.code / "mail_jobs.py").write_text(HEAD + MAIL_JOBS)
    processes = [shop.deploy(OLD_PROGRAM, in_process=False), shop.another(), shop.another(), shop.another()]
    until(lambda: len(shop.jobs()) == 4, "the jobs")
    until(lambda: not shop.class_processes(), "the end of the imports")
    assert not any("mail_jobs" in modules or "aiohttp" in modules for modules in shop.reports.values())
    assert shop.get("/v1/jobs/refresh")["timeout"] == "1m"

    for number in range(5):
        shop.post("/v1/queues/default/send-mail/items", {"payload": {"to": number * "x" or "-"}})
    until(lambda: len(shop.calls) == 4, "four calls")
    assert len({line.split()[1] for line in shop.calls} - {str(each.pid) for each in processes}) == 4
    assert shop.ended(shop.run("hangs"))["state"] == "timed_out"
    assert len(shop.calls) == 4
    (shop.folder / "release").touch()
    until(lambda: len(shop.calls) == 5, "the fifth call")

    assert shop.ended(shop.run("refresh"))["state"] == "succeeded"
    assert set(shop.calls[5:]) == {f"refresh {each.pid} set by main" for each in processes}

    (shop.code / "mail_jobs.py").write_text(HEAD + MAIL_JOBS.replace("VERSION", "reloaded"))
    shop.post("/v1/modules:reload", {})
    assert shop.ended(shop.run("daily-report"))["state"] == "failed"
    assert shop.calls[-1] == "report reloaded True"
    until(lambda: "no printer" in shop.log, "the failure")
    assert [shop.log.count(text) for text in ("job hangs failed", "job daily-report failed", "Traceback")] == [1, 1, 1]


def test_a_class_process_starts_shortly_before_a_slot(shop):
    shop.deploy("@peercron.job\ndef idle(): ...\nJOBS = [idle]\n")
    until(lambda: "idle" in shop.jobs(), "the job")
    assert not shop.class_processes()
    jobs = "import datetime as d\nAT = d.datetime.fromtimestamp(int(os.environ['AT']), d.UTC)\n"
    jobs += "@peercron.once(AT, in_process=False)\ndef soon(): note(os.getpid())\nJOBS = [soon]\n"
    at_s = int(os.stat(shop.code / "shop.py").st_mtime) + 20
    shop.deploy(jobs, AT=str(at_s))
    until(lambda: "soon" in shop.jobs(), "the job with a slot")
    assert not shop.class_processes()
    spare = until(shop.class_processes, "the spare process")
    assert not shop.calls
    assert json.loads(until(lambda: shop.calls, "the run")[0]) in spare
