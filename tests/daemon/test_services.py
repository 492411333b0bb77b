"""The stages in which the lone node of an application starts its services."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from peercron.alerts import output_mail
from peercron.alerts.smtp import Receipt
from peercron.core.commands.alerts import SetChannel
from peercron.core.model.alerts import ChannelKind
from peercron.daemon import services as module
from peercron.daemon.services import Services
from peercron.http_api.server import port
from peercron.node.history.history_file import Gap
from peercron.system.late_imports import NotLoaded
from peercron.system.net.address import split_address
from tests.http_api import conftest
from tests.http_api.conftest import free_port
from tests.outputs.copies.test_output_copies import ended_attempt

site, start_site = conftest.site, conftest.start_site


@pytest.fixture
def loaded(monkeypatch):
    names = []

    async def load(name):
        names.append(name.rpartition(".")[2])

    monkeypatch.setattr(module, "load", load)
    return names


@asynccontextmanager
async def lazy(site):
    """Run further services for the node of the site, on another port."""
    settings = site.node.settings
    site.node.settings = replace(settings, http=f"127.0.0.1:{free_port()}")
    services = Services(site.node, site.clock, None)
    services.address, site.node.settings = split_address(site.node.settings.http), settings
    await services.start(is_lazy=True)
    try:
        await services.look()
        yield services
    finally:
        await services.close()


@pytest.mark.parametrize(
    ("table", "needs"),
    [
        ({"shell": "true"}, []),
        ({"shell": "true", "mailto": "ops"}, ["tasks"]),
        ({"shell": "true", "ping": "http://127.0.0.1:1/"}, ["tasks"]),
        ({"shell": "true", "checks": [{"name": "up", "service": {"http": {"url": "http://127.0.0.1:1/"}}}]}, ["tasks"]),
        ({"http": {"url": "http://127.0.0.1:1/"}}, ["tasks"]),
    ],
)
async def test_a_job_that_sends_loads_the_senders_before_its_first_run(site, loaded, table, needs):
    async with lazy(site) as services:
        assert loaded == []
        assert (await site.ask("PUT", "/v1/jobs/hello", json=table)).status in (200, 201)
        await services.look()
        assert loaded == needs


@pytest.mark.parametrize("cause", ["channel", "gap", "restore", "beat", "archive"])
async def test_other_work_for_the_senders_loads_them(site, loaded, cause, tmp_path):
    async with lazy(site) as services:
        if cause == "channel":
            await site.node.do(SetChannel("ops", ChannelKind.COMMAND, "true"))
        elif cause == "gap":
            site.node.history.gaps = [Gap(1, 2)]
        elif cause == "restore":
            site.node.state.generation = 2
        else:
            value = tmp_path if cause == "archive" else "http://127.0.0.1:1/"
            site.node.settings = replace(site.node.settings, **{cause: value})
        await services.look()
        assert loaded == ["tasks"]


async def test_a_second_member_loads_the_server(site, start_site, loaded):
    async with lazy(site) as services:
        await start_site("n2")
        await services.look()
        assert loaded == ["app", "tasks"]


@pytest.mark.parametrize(("was_ready", "mails"), [(True, 0), (False, 1)])
async def test_an_output_from_before_a_mailto_is_not_mailed_but_one_from_before_a_restart_is(
    start_site, tmp_path, monkeypatch, was_ready, mails
):
    sent, site = [], await start_site(data_dir=str(tmp_path / "data"))
    monkeypatch.setattr(output_mail, "send_mail", lambda *args: sent.append(args) or Receipt("250 ok"))
    await ended_attempt(site, b"3 files\n")
    site.clock.advance(60)
    site.node.checks = [("applied", was_ready, "")]
    async with lazy(site) as services:
        await site.put_job(nodes=["n1"], shell="report", mailto="ops")
        await services.look()
        await services._senders.output_sender.send_new()
    assert len(sent) == mails


async def test_outputs_are_kept_while_their_sender_cannot_be_loaded(site, monkeypatch, caplog):
    async def fail(_):
        raise NotLoaded("it is gone")

    monkeypatch.setattr(module, "load", fail)
    async with lazy(site) as services:
        assert not services._local.may_be_unsent("1-a%2F1.log")
        await site.put_job(shell="report", mailto="ops")
        await services.look()
        await services.look()
        assert services._local.may_be_unsent("1-a%2F1.log")
    assert caplog.messages.count("code_not_loaded") == 1


async def test_clients_of_http_1_1_are_asked_to_wait_while_the_server_loads(site, monkeypatch):
    is_loaded = asyncio.Event()
    monkeypatch.setattr(module, "load", lambda _: is_loaded.wait())
    monkeypatch.setattr(port, "INTERIM_S", 0.001)
    async with lazy(site) as services:
        links = [await asyncio.open_connection(*services.address) for _ in range(2)]
        for minor, (_, writer) in enumerate(links):
            writer.write(b"GET /livez HTTP/1.%d\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n" % minor)
        assert await links[1][0].readexactly(2 * len(port.INTERIM)) == 2 * port.INTERIM
        is_loaded.set()
        old, new = [await reader.read() for reader, _ in links]
        for _, writer in links:
            writer.close()
    assert old.startswith(b"HTTP/1.0 200 ")
    assert new.replace(port.INTERIM, b"").startswith(b"HTTP/1.1 200 ")
