"""Members find each other by host names, also if the look-up of a name is slow or fails for a while."""

from __future__ import annotations

import asyncio
import socket
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.consensus.transport import connect
from tests.consensus.loopback_transports import HOST, Network

pytestmark = pytest.mark.usefixtures("idle_time")

#: Written out instead of imported, so that these tests fail if the code changes a value.
LOOK_UP_TIMEOUT_S = 15.0
DIAL_TIMEOUT_S = 1.0

#: One entry in the result of `getaddrinfo`.
Found = tuple[int, int, int, str, tuple[str, int]]


def found(address: str, port: int) -> Found:
    return socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, port)


@pytest.mark.parametrize("error", [RuntimeError("can't start new thread"), UnicodeError("label too long")])
async def test_a_peer_is_dialed_again_after_a_failed_look_up_of_its_name(
    network: Network, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    errors = [error]

    async def fail_once(host: str, port: int, **_: Any) -> list[Found]:
        if errors:
            raise errors.pop()
        return [found(HOST, port)]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", fail_once)
    await network.start("a", known="a")  # only "b" dials
    b = network.make("b", known="ab")
    b.set_peers({"a": ("a.example", network.ports["a"])})
    await b.start(HOST, network.ports["b"])
    await network.connected("a", "b")


async def test_a_slow_name_server_leaves_time_for_the_connection(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the first name server of a host is down, each look-up takes 5 s."""
    clock, loop = ManualClock(), asyncio.get_running_loop()

    async def slow(host: str, port: int, **_: Any) -> list[Found]:
        clock.advance(5.0)
        await asyncio.sleep(0)
        return [found(HOST, port)]

    monkeypatch.setattr(loop, "time", clock.monotonic)
    monkeypatch.setattr(loop, "getaddrinfo", slow)
    assert DIAL_TIMEOUT_S < 5.0 < LOOK_UP_TIMEOUT_S
    (a,) = await network.start("a", known="a")
    connection = await a.dial(("a.example", network.ports["a"]), None)
    assert connection is not None
    connection.close()


async def test_the_next_address_of_a_host_is_tried(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    await network.start("a", known="a")
    port, addresses = network.ports["a"], ["127.0.0.2", HOST]

    async def look_up(host: str, port: int, **_: Any) -> list[Found]:
        return [found(address, port) for address in addresses]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", look_up)
    with socket.socket() as refuses:  # it does not listen
        refuses.bind(("127.0.0.2", port))
        transport, _ = await connect(asyncio.Protocol, "a.example", port, None, 5.0)
        assert transport.get_extra_info("peername")[0] == HOST
        transport.abort()
        addresses.pop()
        with pytest.raises(ConnectionRefusedError):
            await connect(asyncio.Protocol, "a.example", port, None, 5.0)


async def test_an_address_that_does_not_answer_leaves_time_for_the_next_one(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    await network.start("a", known="a")
    port = network.ports["a"]

    async def look_up(host: str, port: int, **_: Any) -> list[Found]:
        return [found(address, port) for address in ("127.0.0.2", HOST)]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", look_up)
    with socket.socket() as silent:
        silent.bind(("127.0.0.2", port))
        silent.listen(0)
        # This connection fills the queue of `silent`. The kernel drops all further attempts to connect.
        with socket.create_connection(("127.0.0.2", port)):
            transport, _ = await connect(asyncio.Protocol, "a.example", port, None, 0.3)
    assert transport.get_extra_info("peername")[0] == HOST
    transport.abort()


async def test_a_link_local_address_is_dialed_on_its_interface(monkeypatch: pytest.MonkeyPatch) -> None:
    loop, dialed = asyncio.get_running_loop(), []

    async def look_up(host: str, port: int, **_: Any) -> list[Any]:
        return [(socket.AF_INET6, socket.SOCK_STREAM, 0, "", ("fe80::1", port, 0, 7))]

    async def refuse(_: object, address: str, *__: object, **___: object) -> None:
        dialed.append(address)
        raise ConnectionRefusedError

    monkeypatch.setattr(loop, "getaddrinfo", look_up)
    monkeypatch.setattr(loop, "create_connection", refuse)
    with pytest.raises(ConnectionRefusedError):
        await connect(asyncio.Protocol, "a.local", 7400, None, 1.0)
    assert dialed == ["fe80::1%7"]
