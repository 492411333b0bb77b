"""A client finds the node of its application through the data directory, and never that of another application."""

from __future__ import annotations

import asyncio
import copy
import os
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

import peercron
from benchmarks.support.cluster import free_peers
from peercron.client import application, imported_jobs, own_cluster
from peercron.client.application import Application
from peercron.client.node_directory import START_LOCK, NodeRecord, reserve_port, try_lock, write_record
from peercron.clock import SystemClock
from peercron.errors import Unreachable
from peercron.formats.api.credentials import is_root_credential

RECORD = NodeRecord("127.0.0.1:1", ("http://127.0.0.1:1001",), cluster="shop")


@pytest.fixture
def publish(tmp_path, monkeypatch):
    """Write the record of a node that serves into the default directory."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "peercron-data").mkdir()
    held = []
    yield lambda record: held.append(write_record(tmp_path / "peercron-data", record, serves=True))
    for descriptor in held:
        os.close(descriptor)


@pytest.fixture
def without_jobs(monkeypatch):
    monkeypatch.setattr(imported_jobs, "_has_jobs", False)


def test_a_recorded_port_is_used_only_while_its_node_runs(tmp_path) -> None:
    shop = Application(tmp_path, urls=["http://127.0.0.1:1002"])
    held = write_record(tmp_path, RECORD, serves=True)
    assert shop.locate().addresses == RECORD.urls
    os.close(held)
    assert shop.locate().addresses == ()
    assert f"the node of the application in {tmp_path} does not run" in shop.locate().problem


@pytest.mark.usefixtures("without_jobs")
def test_an_application_that_never_ran_avoids_the_node_of_another(tmp_path) -> None:
    port = int(free_peers(1)[0].rpartition(":")[2])
    staging = Application(tmp_path, urls=[f"http://127.0.0.1:{port}"])
    assert staging.locate().addresses, "a program without jobs asks a node that runs on its own"
    with reserve_port(port, "127.0.0.1"):
        assert staging.locate().addresses == ()
        assert reserve_port(port, "localhost") is None
    imported_jobs.note_jobs()
    assert staging.locate().addresses == ()


def test_other_hosts_answer_while_the_own_node_restarts(tmp_path) -> None:
    record = replace(RECORD, urls=("http://b:8400", "http://a:8400"), peers=("a:7400", "b:7400"))
    os.close(write_record(tmp_path, record, serves=False))
    shop = Application(tmp_path, record.peers)
    shop.is_attached = True
    assert (shop.locate().addresses, shop.locate().is_starting) == (record.urls, False)


def test_a_management_command_finds_the_directory_and_gets_the_root_credential(publish, tmp_path) -> None:
    (tmp_path / "secret").write_text("0123456789abcdef\n")
    publish(replace(RECORD, secret_file=str(tmp_path / "secret")))
    location = application.locate()
    assert location.addresses == RECORD.urls
    assert is_root_credential(location.credential, b"0123456789abcdef", "shop", SystemClock().wall_ms())


@pytest.mark.usefixtures("without_jobs")
def test_a_command_reads_the_sockets_of_the_host_only_if_it_must_guess(publish, tmp_path, monkeypatch) -> None:
    """The time for that grows with the connections of the host, and each request would pay it."""
    looks = []
    monkeypatch.setattr(application, "default_addresses", lambda: looks.append(1) or ("http://127.0.0.1:1002",))
    (tmp_path / "peercron-data" / START_LOCK).touch()
    assert (application.locate().addresses, looks) == (("http://127.0.0.1:1002",), [1])
    publish(RECORD)
    assert (application.locate().addresses, looks) == (RECORD.urls, [1])


async def test_requests_wait_for_a_starting_node_and_follow_it_to_its_port(publish, tmp_path) -> None:
    async def status(request):
        return web.json_response({"sent": request.headers.get("Authorization", "")}, headers={"Peercron-Index": "1"})

    app = web.Application()
    app.router.add_get("/v1/status", status)
    (tmp_path / "secret").write_text("0123456789abcdef")
    lock = try_lock(tmp_path / "peercron-data" / START_LOCK)
    node = peercron.Node(enabled=None)
    async with TestServer(app) as server, node, peercron.Client() as plain, peercron.Client(token="") as anonymous:
        blocking = asyncio.to_thread(own_cluster.request, "GET", "/v1/status")
        asking = asyncio.gather(node.client.status(), plain.status(), blocking, anonymous.status())
        await asyncio.sleep(0)
        publish(replace(RECORD, urls=(f"http://127.0.0.1:{server.port}",), secret_file=str(tmp_path / "secret")))
        assert [answer["sent"].startswith("Bearer pcr_root_") for answer in await asking] == [True, True, True, False]
    os.close(lock)


async def test_a_request_fails_at_once_if_the_application_is_down(tmp_path) -> None:
    os.close(write_record(tmp_path, RECORD, serves=False))
    async with peercron.Node(data_dir=tmp_path) as node:
        assert (node.peers, node.urls) == ((RECORD.address,), list(RECORD.urls))
        assert type(copy.deepcopy(node.urls)) is list
        with pytest.raises(Unreachable, match="start the application"):
            await node.client.status()
        with pytest.raises(Unreachable, match="start the application"):
            own_cluster.request("GET", "/v1/status")


def test_the_environment_names_another_cluster(publish, monkeypatch) -> None:
    publish(RECORD)
    monkeypatch.setenv("PEERCRON_URL", "http://run:1")
    connection = peercron.Client()._connection
    assert (connection.addresses, connection._locate) == (("http://run:1",), None)
