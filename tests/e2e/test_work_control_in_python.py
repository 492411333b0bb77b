"""Decorators control work in an application, on a member with --import, and on a worker."""

import sys

import pytest

from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses
from tests.e2e.processes import cluster_in
from tests.e2e.worker_processes import fleet_in

MODULE = "tests.e2e.work_control_app"
pytestmark = pytest.mark.timeout(2 * PATIENCE_S)


def check(folder, place, **environ):
    with App(folder / "peercron-data", PYTHONPATH=str(ROOT), **environ) as app:
        status = app.start(sys.executable, "-m", MODULE, place, cwd=folder).wait(PATIENCE_S)
        assert (status, "all hold" in app.log, "import_" in app.log) == (0, True, False)


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_in_an_application(tmp_path, place):
    check(tmp_path, place, PEERCRON_PEERS=free_addresses(1)[0])


def test_on_a_member_that_imports_the_module(tmp_path):
    with cluster_in(tmp_path, size=1, flags=("--import", MODULE)) as cluster:
        check(tmp_path, "node", PEERCRON_ADDR=f"http://{cluster.nodes[0].host}:{cluster.nodes[0].http_port}")


def test_on_a_worker_with_the_token_of_an_application(tmp_path):
    with fleet_in(tmp_path) as fleet:
        body = {"name": "shop", "scopes": ["worker"], "group": "shop", "namespace": "default"}
        voter, token = fleet.cluster.nodes[0], fleet.request("POST", "/v1/tokens", body)["token"]
        address = f"http://{voter.host}:{voter.http_port}"
        check(tmp_path, "inside", PEERCRON_ROLE="worker", PEERCRON_ADDR=address, PEERCRON_TOKEN=token)
