"""A port follows the addresses of its host, and is never open wider than its guard allows."""

from __future__ import annotations

import errno
import logging
import socket

import pytest

from peercron.clock import ManualClock
from peercron.daemon import listening
from peercron.daemon.listening import LOOK_UP_S, RETRY_S, Listeners, Port

LAN, PUBLIC, NEW, HIDDEN = "10.0.0.1", "203.0.113.1", "10.0.0.11", "127.0.1.1"


class Machine:
    """A host named `a` with one port. It reaches 10.* from its own address in that network."""

    def __init__(self, monkeypatch, address="a:7400", *, members=("b:7400",), is_guarded=True):
        self.addresses, self.taken, self.open, self.known = set(), set(), set(), set()
        self.dns, self.look_ups = {"a": [HIDDEN], "b": ["10.0.0.2"]}, 0
        self.is_guarded, self.members, self.clock = is_guarded, [address, *members], ManualClock()
        monkeypatch.setattr(listening, "host_addresses", lambda: frozenset(self.addresses))
        monkeypatch.setattr(listening, "look_up", self._look_up)
        monkeypatch.setattr(listening, "source_towards", self._source_towards)
        monkeypatch.setattr(socket, "gethostname", lambda: "A.example.org")
        port = Port(address, lambda: self.is_guarded, self._listen_at, self.known.update)
        self.listeners = Listeners([port], lambda: self.members, self.clock)

    async def after(self, seconds=1.0):
        self.clock.advance(seconds)
        await self.listeners.check()
        return self.open

    async def _look_up(self, name):
        self.look_ups += 1
        if name[0].isdigit():
            return [name]
        if name not in self.dns:
            raise socket.gaierror(socket.EAI_AGAIN, "no name server")
        return self.dns[name]

    def _source_towards(self, target):
        return next((own for own in self.addresses if own.startswith("10.") and target.startswith("10.")), "")

    def _listen_at(self, wanted):
        missing = {each for each in wanted if each not in self.addresses and not each.startswith("127.")}
        self.open = set(wanted) - missing - self.taken
        return {each: OSError(errno.EADDRNOTAVAIL, "missing") for each in missing} | {
            each: OSError(errno.EADDRINUSE, "in use") for each in self.taken & set(wanted)
        }


@pytest.mark.parametrize("members", [(), ("b:7400",), ("unknown:7400",)])
async def test_a_guarded_port_listens_at_each_address_that_its_host_gets(monkeypatch, members):
    machine = Machine(monkeypatch, members=members)
    assert await machine.after() == {HIDDEN}
    machine.addresses = {LAN, PUBLIC}
    assert await machine.after() == {HIDDEN, LAN, PUBLIC}
    machine.addresses = {NEW}
    assert await machine.after() == {HIDDEN, NEW}


async def test_an_unguarded_port_listens_only_towards_the_members(monkeypatch):
    machine = Machine(monkeypatch, members=(), is_guarded=False)
    machine.addresses = {LAN, PUBLIC}
    assert await machine.after() == {HIDDEN}
    machine.members.append("b:7400")
    assert await machine.after() == {HIDDEN, LAN}
    machine.addresses = {NEW, PUBLIC}
    assert await machine.after() == {HIDDEN, NEW}


async def test_a_port_narrows_when_the_last_token_is_revoked(monkeypatch):
    machine = Machine(monkeypatch)
    machine.addresses = {LAN, PUBLIC}
    assert PUBLIC in await machine.after()
    machine.is_guarded = False
    assert await machine.after() == {HIDDEN, LAN}


@pytest.mark.parametrize(("name", "found"), [("localhost", "127.0.0.1"), ("trial", "127.0.0.2"), ("private", LAN)])
async def test_a_port_with_a_chosen_address_listens_nowhere_else(monkeypatch, name, found):
    machine = Machine(monkeypatch, f"{name}:7400", members=())
    machine.dns[name], machine.addresses = [found], {LAN, PUBLIC}
    assert await machine.after() == {found}


async def test_the_hosts_name_counts_as_its_own_at_any_loopback_address(monkeypatch):
    machine = Machine(monkeypatch)
    machine.dns["a"], machine.addresses = ["127.0.0.1"], {PUBLIC}
    assert await machine.after() == {"127.0.0.1", PUBLIC}


async def test_a_port_follows_its_name_when_dns_is_behind(monkeypatch):
    machine = Machine(monkeypatch)
    machine.dns["a"], machine.addresses = [LAN], {LAN}
    assert await machine.after() == {LAN}
    machine.addresses = {NEW}
    assert await machine.after() == set()
    machine.dns["a"] = [NEW]
    assert await machine.after(RETRY_S) == {NEW}


async def test_a_port_stays_open_while_dns_is_down_or_ahead(monkeypatch):
    machine = Machine(monkeypatch)
    machine.dns["a"], machine.addresses = [LAN], {LAN}
    await machine.after()
    machine.dns.clear()
    assert await machine.after(LOOK_UP_S) == {LAN}
    machine.dns["a"] = [NEW]
    assert await machine.after(RETRY_S) == {LAN}
    machine.addresses = {NEW}
    assert await machine.after() == {NEW}


async def test_an_unguarded_port_opens_when_dns_comes_late(monkeypatch):
    machine = Machine(monkeypatch, is_guarded=False)
    machine.addresses, late = {LAN}, machine.dns.pop("b")
    assert await machine.after() == {HIDDEN}
    machine.dns["b"] = late
    assert await machine.after(RETRY_S) == {HIDDEN, LAN}


async def test_dns_is_not_asked_while_nothing_changes(monkeypatch):
    machine = Machine(monkeypatch)
    machine.addresses = {LAN}
    for _ in range(int(LOOK_UP_S)):
        await machine.after()
    assert machine.look_ups == 2


@pytest.mark.parametrize("members", [(), ("b:7400",)])
async def test_each_address_that_is_open_gets_a_certificate(monkeypatch, members):
    machine = Machine(monkeypatch, members=members)
    machine.addresses = {LAN, PUBLIC}
    await machine.after()
    assert machine.known == {HIDDEN, LAN, PUBLIC}


async def test_an_address_in_use_is_logged_once_and_tried_again(monkeypatch, caplog):
    machine = Machine(monkeypatch)
    machine.addresses, machine.taken = {LAN, PUBLIC}, {PUBLIC}
    assert await machine.after() == await machine.after() == {HIDDEN, LAN}
    assert [each.reason for each in caplog.records if each.levelno == logging.WARNING] == [f"{PUBLIC}: in use"]
    machine.taken = set()
    assert PUBLIC in await machine.after()


async def test_an_ip_address_is_awaited_and_then_needs_no_more_checks(monkeypatch, caplog):
    monkeypatch.setattr(listening, "CHECK_S", 0)
    machine = Machine(monkeypatch, f"{LAN}:8400")
    assert await machine.after() == set()
    assert caplog.records[-1].reason == f"this host has no address {LAN}"
    machine.addresses = {LAN}
    await machine.listeners.run()
    assert machine.open == {LAN}
