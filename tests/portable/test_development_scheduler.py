"""The scheduler for development, and the command line, without the modules and functions of POSIX."""

import json
import re
import urllib.error
import urllib.request

import pytest

from tests.portable.programs import ROOT, WARNING, run, started, write

pytestmark = pytest.mark.processes

JOBS = """
import asyncio, os
import peercron

@peercron.job
def where() -> int:
    return os.getpid()

@peercron.job(exit_codes={"no_retry": [1]}, in_process=False, memory_max="1GiB")
def broken():
    raise KeyError("no such order")

@peercron.job(timeout="1s")
async def slow():
    await asyncio.sleep(600)

@peercron.every("1s")
def tick():
    print("tick")

class Everything(peercron.Job):
    async def run(self, ctx):
        async with ctx.lock("report"):
            await ctx.state.incr("count")
        await ctx.checkpoint((ctx.last_checkpoint or 0) + 1)
        await ctx.queue("uploads").put({"checkpoint": ctx.last_checkpoint})

class Upload(peercron.Job):
    queue = "uploads"

    def run(self, ctx):
        print("item", ctx.item, "count", ctx.state.get("count"))
"""
SERVER = """
import os, time
import peercron, jobs

node = peercron.start_in_thread(jobs=["jobs"])
node.ready()
print("call ran in", jobs.where.enqueue_sync().result_sync(timeout=30))
time.sleep(600)
"""
ASYNC = """
import asyncio, os
import peercron, jobs

async def main():
    async with peercron.Node(jobs=["jobs"]) as node:
        await node.ready()
        assert await (await jobs.where.enqueue()).result(timeout=30) == os.getpid()
        assert jobs.where.enqueue_sync() > 0  # blocks the loop of the jobs, but not the scheduler
        try:
            await (await jobs.broken.enqueue()).result(timeout=30)
        except peercron.errors.CallFailed as error:
            print("raised", error.exception)
        await node.client.jobs.run("everything")
        await jobs.slow.enqueue()
        await asyncio.sleep(600)

asyncio.run(main())
"""
STORED = """
import os, time
from peercron.contrib.apscheduler import BackgroundScheduler, ClusterJobStore

def tick():
    print("tick")

if __name__ == "__main__":
    scheduler = BackgroundScheduler(jobstores={"default": ClusterJobStore()})
    scheduler.start()
    scheduler.add_job(tick, "interval", seconds=1, id="tick", replace_existing=True)
    print("stored", [job.id for job in scheduler.get_jobs()])
    time.sleep(600)
"""
IMPORTS = """
import asyncio, importlib, sys
import peercron, peercron.contrib.apscheduler
from peercron.cli.root import COMMANDS, cli
from peercron.testing import LocalCluster
import click

def visit(command, context):
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        visit(command.get_command(context, name), context)

visit(cli, click.Context(cli))

@peercron.every("1h")
def tick(): ...

with LocalCluster(tick) as cluster:
    cluster.advance("2h")
    print([str(run.state) for run in cluster.runs("tick")])

async def main():
    async with peercron.Node(peers="a:7400", jobs=[tick]) as node:
        print("enabled", node.enabled, type(node.client).__name__)

asyncio.run(main())
"""


def test_calls_failures_timeouts_and_the_context_work(tmp_path):
    write(tmp_path, {"jobs.py": JOBS, "main.py": ASYNC})
    with started("win32", tmp_path, "main.py") as program:
        for text in ("raised", "item {'checkpoint':", "count 1", "job slow failed", "tick"):
            program.wait_for(text)
    assert program.output.count('raise KeyError("no such order")') == 1
    assert program.output.count(WARNING) == 1


def test_ready_raises_the_problems_of_the_jobs_that_are_refused(tmp_path):
    jobs = """
import peercron

@peercron.cron("0 25 * * *")
def late(): ...

@peercron.job(timeout="soon")
def soon(): ...

@peercron.job(priority=1)
def first(): ...
"""
    write(tmp_path, {"jobs.py": jobs, "main.py": "import peercron\npeercron.start_in_thread(jobs=['jobs']).ready()"})
    error = run("win32", tmp_path, "main.py", code=1).partition("ConfigError: ")[2]
    assert all(f"jobs: {text}" in error for text in ("late: schedule", "soon: timeout", "first: priority")), error


def test_a_second_process_sends_its_calls_to_the_first_and_takes_over(tmp_path):
    write(tmp_path, {"jobs.py": JOBS, "main.py": SERVER})
    with started("win32", tmp_path, "main.py") as first:
        first.wait_for(f"call ran in {first.process.pid}")
        with started("win32", tmp_path, "main.py") as second:
            second.wait_for(f"call ran in {first.process.pid}")
            first.wait_for("tick", times=first.output.count("tick") + 2)
            assert "another process schedules" in second.output
            assert "tick" not in second.output
            first.process.kill()
            second.wait_for("takes over with an empty state")
            second.wait_for("tick")


def test_the_command_line_finds_the_scheduler_and_others_need_a_credential(tmp_path):
    write(tmp_path, {"jobs.py": JOBS, "main.py": SERVER})
    with started("darwin", tmp_path, "main.py") as server:
        server.wait_for("call ran in")

        def cli(words, code=0):
            return run("win32", tmp_path, "-m", "peercron", *words.split(), code=code)

        assert "tick" in cli("job list")
        assert "item" not in cli("job run everything --wait 30s --follow")
        assert "tick" in cli("job logs tick")
        cli("job add hello --shell true")
        assert "runs only Python jobs" in cli("job run hello --follow", code=1)
        assert "Traceback" not in cli("status")
        url = json.loads((tmp_path / "peercron-data/development/node.json").read_text())["urls"][0]
        with pytest.raises(urllib.error.HTTPError, match="401") as refused:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/v1/jobs")
        refused.value.close()
    assert "Traceback" not in server.output


def test_stored_jobs_of_apscheduler_run(tmp_path):
    write(tmp_path, {"clock.py": STORED})
    with started("win32", tmp_path, "clock.py", libraries="tzlocal") as first:
        first.wait_for("stored ['tick']")
        first.wait_for("tick\n", times=2)


def test_a_second_scheduler_of_apscheduler_goes_on_when_the_first_is_killed(tmp_path):
    write(tmp_path, {"clock.py": STORED.replace('jobstores={"default": ClusterJobStore()}', "")})
    with started("win32", tmp_path, "clock.py", libraries="tzlocal") as first:
        first.wait_for("tick\n")
        with started("win32", tmp_path, "clock.py", libraries="tzlocal") as second:
            second.wait_for("stored ['tick']")
            first.process.kill()
            second.wait_for("takes over with an empty state")
            second.wait_for("tick\n", times=second.output.count("tick\n") + 2)


def test_clients_commands_and_the_test_cluster_work_without_a_node(tmp_path):
    write(tmp_path, {"main.py": IMPORTS})
    output = run("win32", tmp_path, "main.py", libraries="tzlocal", PEERCRON_EMBEDDED="0")
    assert output.splitlines() == ["['succeeded', 'succeeded']", "enabled False Client"]


@pytest.mark.parametrize("words", ["node --peers 127.0.0.1:7400", "demo"])
def test_a_node_says_that_it_needs_linux(words, tmp_path):
    assert "needs Linux, and this is Windows" in run("win32", tmp_path, "-m", "peercron", *words.split(), code=2)


def test_peers_are_refused_with_the_remedies(tmp_path):
    write(tmp_path, {"main.py": "import peercron; peercron.start_in_thread(peers='127.0.0.1:7400')"})
    output = run("darwin", tmp_path, "main.py", code=1)
    assert re.search(r"peers: needs Linux, and this is macOS: .*leave out peers.*PEERCRON_EMBEDDED=0", output)


def test_groups_declared_pools_and_elements_work_without_posix(tmp_path):
    write(tmp_path, {"app.py": (ROOT / "tests/e2e/work_control_app.py").read_text(encoding="utf-8")})
    output = run("win32", tmp_path, "app.py", "inside")
    assert (WARNING in output, "all hold" in output) == (True, True)
