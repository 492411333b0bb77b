"""Each run has a database connection of its own, which closes at its end: a coroutine as well as a plain function."""

import re
import subprocess
import sys

import pytest

pytest.importorskip("django")
pytestmark = pytest.mark.processes

PROGRAM = """
import asyncio, sys
from datetime import UTC, datetime

import django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connections, transaction

import peercron
from peercron.embedded.job_runs import JobRunner
from peercron.jobs.context import Facts, RunContext

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[1]}})
django.setup()
used = []

def query():
    used.append(connections["default"])
    with transaction.atomic():
        transaction.on_commit(lambda: print("committed"))

@peercron.job
def plain():
    query()

@peercron.job
async def returns():
    await sync_to_async(query)()

@peercron.job
async def fails():
    await sync_to_async(query)()
    raise KeyError

@peercron.job
async def waits():
    await sync_to_async(query)()
    asyncio.get_running_loop().call_soon(lambda: run.cancel("stop", is_failure=True))
    await asyncio.Event().wait()

async def main():
    global run
    for kind in (plain, returns, fails, waits):
        output, facts = [], Facts(job="default/a", run_id="1", slot=datetime.now(UTC), attempt=1, token=1, node="n")
        run = JobRunner(echo=False).start(kind, RunContext(facts, None), output.append)
        ending = await run.task
        print(kind.__name__, ending.exit_code, output[0], "closed" if used[-1].connection is None else "open")
    print(len(set(map(id, used))), "connections")

asyncio.run(main())
"""


@pytest.fixture(scope="module")
def done(tmp_path_factory):
    command = [sys.executable, "-c", PROGRAM, str(tmp_path_factory.mktemp("django") / "db")]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def test_the_connection_of_a_run_is_its_own_and_closes(done):
    endings = ("plain 0", "returns 0", "fails 1", "waits None")
    assert done.stdout.splitlines() == [*[f"{each} committed closed" for each in endings], "4 connections"], done.stderr


def test_the_traceback_of_a_failure_or_a_timeout_begins_in_the_job(done):
    assert re.findall(r"^Traceback .*\n.*, in (\w+)$", done.stderr, re.MULTILINE) == ["fails", "waits"], done.stderr
