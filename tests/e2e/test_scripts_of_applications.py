"""A program that has jobs guesses no port: the node there may be that of production, with jobs of the same names."""

import os
import subprocess
import sys

import pytest

from tests.e2e.applications import PATIENCE_S, ROOT
from tests.e2e.processes import cluster_in

pytestmark = pytest.mark.timeout(2 * PATIENCE_S)

FILES = {
    "__init__": "",
    "jobs": "import peercron\n\n@peercron.job\ndef wipe(table: str): ...\n",
    "classes": "import peercron\n\nclass Wipe(peercron.Job):\n    def run(self, ctx): ...\n",
    "settings": 'TASKS = {"default": {"BACKEND": "peercron.contrib.django.Backend"}}',
    "tasks": "from django_tasks import task\n\n@task\ndef wipe(table): ...\n",
}
#: The default port is that of the test's own node. Each argument is run, and gives one line.
SCRIPT = """
import asyncio, os, sys, peercron, peercron.errors, peercron.embedded.peers as peers
import peercron.client.default_addresses as default
default.HTTP_PORT = int(sys.argv[1])
default.DEFAULT_ADDRESS = f"http://127.0.0.1:{default.HTTP_PORT}"
peers.DEFAULT = (f"127.0.0.1:{default.HTTP_PORT - peers.HTTP_OFFSET}",)

def write():
    with peercron.SyncClient() as client:
        client.state.put("key", 1)

async def write_through(node):
    async with node:
        await node.client.state.put("key", 1)

for code in sys.argv[2:]:
    try:
        exec(code, globals())
        print("done")
    except peercron.errors.PeercronError as error:
        print(type(error).__name__, error)
"""
CALL = "from shop.jobs import wipe; wipe.enqueue_sync('orders')"
DJANGO = "import django; os.environ['DJANGO_SETTINGS_MODULE'] = 'shop.settings'; django.setup(); import shop.tasks"


@pytest.fixture(scope="module")
def production(tmp_path_factory):
    with cluster_in(tmp_path_factory.mktemp("production"), size=1) as cluster:
        yield cluster.nodes[0]


@pytest.fixture
def script(production, tmp_path):
    """Return a function that runs statements in one program of a copy of the code, and returns the outcome of each."""
    (tmp_path / "shop").mkdir()
    for name, text in FILES.items():
        (tmp_path / "shop" / f"{name}.py").write_text(text)

    def run(*statements, **more):
        environ = {name: value for name, value in os.environ.items() if not name.startswith(("PEERCRON_", "PYTEST_"))}
        environ |= {"PYTHONPATH": str(ROOT), **more}
        command = [sys.executable, "-c", SCRIPT, str(production.http_port), *statements]
        return subprocess.check_output(command, cwd=tmp_path, env=environ, text=True, timeout=PATIENCE_S).splitlines()

    return run


def is_refusal(line):
    return line.startswith("ConfigError data_dir: ") and "Node" in line and "PEERCRON_ADDR" in line


def test_a_script_of_a_staging_copy_does_not_reach_production(script, production):
    before = production.request("GET", "/v1/queues")
    outcomes = script(CALL, "wipe.get_call(1).status_sync()", "wipe.cancel_sync(1)", "write()")
    assert list(map(is_refusal, outcomes)) == [True] * 4, outcomes
    assert production.request("GET", "/v1/queues") == before


@pytest.mark.parametrize(
    "jobs", ["import shop.jobs", "import shop.classes", "peercron.job(write, name='own')", DJANGO], ids=range(4)
)
def test_a_client_asks_the_default_port_only_in_a_program_without_jobs(script, jobs):
    if jobs == DJANGO:
        pytest.importorskip("django_tasks")
    before, _, after = script("from peercron import Job, job; write()", jobs, "write()")
    assert (before, is_refusal(after)) == ("done", True), after


def test_a_node_that_has_never_run_does_not_lead_to_the_default_port(script):
    node = "node = peercron.Node(jobs=['shop.jobs'], enabled=False); asyncio.run(write_through(node))"
    outcomes = script(node, "write()", "import peercron.jobs.cluster_queues as queues; queues.RETRY_S = 0; " + CALL)
    assert [line.startswith("Unreachable ") and "start the application" in line for line in outcomes] == [True] * 3


def test_a_given_address_is_used(script, production):
    node = "asyncio.run(write_through(peercron.Node(jobs=['shop.jobs'], enabled=False)))"
    assert script(CALL, "write()", node, PEERCRON_ADDR=f"127.0.0.1:{production.http_port}") == ["done"] * 3
    assert script("peercron.Node(peers.DEFAULT, enabled=False)", CALL) == ["done"] * 2
