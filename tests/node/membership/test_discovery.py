"""Nodes that look for their cluster ask each other over real connections. A function takes the place of DNS."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from peercron.clock import ManualClock
from peercron.errors import ConfigError
from peercron.formats.wire.frames import Credentials, secret_key
from peercron.node import Node
from peercron.node.data_dir.open_data_dir import identify
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.membership import discovery, non_member_requests
from peercron.node.membership.discovery import find_cluster
from peercron.node.membership.non_member_requests import ask_member
from peercron.system.config.settings import Settings, load
from peercron.system.net.address import split_address
from peercron.system.net.tls.certificates import NodeCertificates
from tests.node.membership.test_join import SECRET, Member
from tests.polling import until, until_idle
from tests.reserved_ports import free_port
from tests.system.net.tls.certificate_authority import Authority

pytestmark = pytest.mark.usefixtures("idle_time")


def settings_of(folder: Path, address: str, expect: int = 3) -> Settings:
    return load(
        {"peers": "app:7400", "self": address, "expect": str(expect), "data_dir": str(folder / address)},
        {"PEERCRON_SECRET": SECRET, "PEERCRON_TLS": "off"},
    )


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(discovery, "PAUSE_S", 0.01)
    monkeypatch.setattr(discovery, "LISTEN_S", 0)


async def find(settings: Settings, *seen: str) -> Settings:
    async def resolve(name: str) -> Iterable[str]:
        assert name == "app:7400"
        return seen

    async with asyncio.timeout(20):
        return await find_cluster(settings, NodeDependencies(settings), None, resolve)


async def test_nodes_that_see_only_one_other_agree_on_the_founders(tmp_path: Path) -> None:
    first, second, third = (f"127.0.0.1:{free_port()}" for _ in range(3))
    await agree_on_founders(tmp_path, {first: [third], second: [first], third: [second]})


async def test_a_node_that_dns_does_not_list_yet_is_known_as_soon_as_it_asks(tmp_path: Path) -> None:
    listed, new = (f"127.0.0.1:{free_port()}" for _ in range(2))
    await agree_on_founders(tmp_path, {listed: [], new: [listed]})


async def agree_on_founders(folder: Path, seen: dict[str, list[str]]) -> None:
    """Let nodes look for each other until the first of them decides. It must choose all of these nodes as founders.

    `seen`: address of a node -> the addresses that this node finds in DNS.
    """
    finding = [
        asyncio.ensure_future(find(settings_of(folder, address, expect=len(seen)), *others))
        for address, others in seen.items()
    ]
    # Wait for one node only. When it has decided, it answers no more questions until it is started. This test does not
    # start it, so the other nodes may never decide.
    done, waiting = await asyncio.wait(finding, return_when=asyncio.FIRST_COMPLETED)
    assert {task.result().peers for task in done} == {tuple(sorted(seen))}
    for task in waiting:
        task.cancel()
    await asyncio.gather(*waiting, return_exceptions=True)
    await until(lambda: len(asyncio.all_tasks()) == 1)  # the last questions are answered, or their connections closed


async def test_a_late_node_joins_the_cluster(tmp_path: Path) -> None:
    led = {"had_leader": True, "has_leader": True, "recoveries": 0, "last": (1, 1)}
    member = Member({"type": "member", "founders": ("a:1", "b:1"), **led})
    await member.start()
    try:
        found = await find(settings_of(tmp_path, f"127.0.0.1:{free_port()}", expect=1), member.address)
    finally:
        await member.transport.close()
    assert (found.peers, found.join) == ((), (member.address, "app:7400"))
    assert found.rejoin, "the data of a replica may be lost while its address stays"


async def test_a_founder_looks_again_only_if_no_other_node_relies_on_it(tmp_path: Path) -> None:
    settings = settings_of(tmp_path, f"127.0.0.1:{free_port()}", expect=1)
    peers = f"{settings.self_address},127.0.0.2:7400"
    founder = load(
        {"peers": peers, "self": settings.self_address, "data_dir": str(settings.data_dir)}, {"PEERCRON_SECRET": SECRET}
    )
    await Node(founder).stop()
    assert (await find(settings)).peers == (settings.self_address,), "the old cluster never had a leader"
    identify_again(founder)
    assert (await find(settings, "127.0.0.9:7400")).join == ("app:7400", "127.0.0.9:7400"), (
        "the founder has lost its log"
    )


async def test_a_founder_of_a_cluster_without_a_leader_can_found_another(tmp_path: Path) -> None:
    """With its old identity, the node would wait for the founders of the old cluster for ever."""
    settings = settings_of(tmp_path, f"127.0.0.1:{free_port()}", expect=1)
    own = settings.self_address
    old = replace(settings, peers=(own, f"127.0.0.1:{free_port()}"), expect=0)
    await Node(old).stop()
    found = await find(settings)
    node = Node(found)
    await node.stop()
    assert [seat.address for seat in node.driver.replica.configuration.seats] == [own]


def identify_again(founder: Settings) -> None:
    """Write the identity of a founder into its data directory, but no log."""
    dependencies = NodeDependencies(founder)
    data_dir = dependencies.data_dir()
    identify(founder, dependencies, data_dir)
    data_dir.close()


async def test_a_node_that_cannot_listen_says_so(tmp_path: Path) -> None:
    member = Member({})
    await member.start()
    try:
        with pytest.raises(ConfigError, match=f"cannot listen on {member.address}"):
            await find(settings_of(tmp_path, member.address))
    finally:
        await member.transport.close()


def test_a_node_that_does_not_know_the_question_is_a_member() -> None:
    assert discovery.answer_of({"type": "refused", "code": "invalid"}) == discovery.Member((), had_leader=True)


class EnoughRoundsError(Exception):
    """Raised by the fake DNS lookup after three rounds, to end a node's search for a cluster."""


async def logged_reason(
    settings: Settings, member: Member, caplog: pytest.LogCaptureFixture, certificates: NodeCertificates | None = None
) -> str:
    """Let a node ask `member` three times. Return the reason why the node waits, which the node must log only once."""
    rounds = iter([[member.address]] * 3)

    async def resolve(_: str) -> Iterable[str]:
        if (seen := next(rounds, None)) is None:
            raise EnoughRoundsError
        return seen

    await member.start()
    try:
        with pytest.raises(EnoughRoundsError):
            await find_cluster(settings, NodeDependencies(settings), certificates, resolve)
    finally:
        await member.transport.close()
    (reason,) = [record.__dict__["reason"] for record in caplog.records if record.msg == "waits_for_cluster"]
    return str(reason)


async def test_a_node_logs_once_why_it_waits(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "PATIENCE_S", -1.0)
    monkeypatch.setattr(non_member_requests, "DIAL_TIMEOUT_S", 0.2)
    settings, other = settings_of(tmp_path, f"127.0.0.1:{free_port()}"), Member({})
    other.transport.credentials = replace(other.transport.credentials, key=secret_key(b"another secret"))
    assert "does not share this node's secret (--secret-file)" in await logged_reason(settings, other, caplog)
    caplog.clear()
    own, strange = (Authority(tmp_path).certificates(name, "127.0.0.1") for name in ("own", "strange"))
    reason = await logged_reason(settings, Member({}, certificates=strange), caplog, own)
    assert "the peer's certificate is refused" in reason
    caplog.clear()
    confused = Member({"type": "waiting", "expect": 3, "founders": (), "sees": ("not an address",)})
    assert "no answer from not an address" in await logged_reason(settings, confused, caplog)


async def test_a_waiting_node_answers_with_its_renewed_certificate(tmp_path: Path) -> None:
    settings = settings_of(tmp_path, f"127.0.0.1:{free_port()}")
    authority = Authority(tmp_path)
    certificates, renewed = authority.certificates("n", "127.0.0.1", days=-1), authority.certificates("n", "127.0.0.1")
    asked = asyncio.Event()

    async def resolve(_: str) -> Iterable[str]:
        asked.set()
        return ()

    finding = asyncio.ensure_future(find_cluster(settings, NodeDependencies(settings), certificates, resolve))
    await asked.wait()
    certificates._current = renewed.current
    credentials = Credentials("other", "", secret_key(SECRET.encode()))
    answer = await ask_member(settings.self_address, credentials, {"type": "look"}, renewed)
    assert answer == {"type": "waiting", "expect": 3, "founders": (), "sees": ()}
    for other in ({"type": "admit", "id": "cafe"}, "admit"):
        answer = await ask_member(settings.self_address, credentials, other, renewed)
        detail = f"{settings.self_address} does not belong to a cluster yet"
        assert answer == {"type": "later", "detail": detail, "steps": ()}
    finding.cancel()
    await asyncio.gather(finding, return_exceptions=True)


async def test_a_slow_dns_does_not_keep_a_cluster_from_being_founded(tmp_path: Path) -> None:
    settings, clock = settings_of(tmp_path, f"127.0.0.1:{free_port()}", expect=1), ManualClock()

    async def resolve(_: str) -> Iterable[str]:
        clock.advance(10)
        return ()

    async with asyncio.timeout(5):
        found = await find_cluster(settings, NodeDependencies(settings, clock=clock), None, resolve)
    assert found.peers == (settings.self_address,)


async def test_a_waiting_node_pauses_between_two_rounds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(discovery, "PAUSE_S", 60.0)
    settings, rounds = settings_of(tmp_path, f"127.0.0.1:{free_port()}"), 0

    async def resolve(_: str) -> Iterable[str]:
        nonlocal rounds
        rounds += 1
        await asyncio.sleep(0)
        return ()

    finding = asyncio.ensure_future(find_cluster(settings, NodeDependencies(settings), None, resolve))
    await until(lambda: rounds)
    await until_idle()
    assert rounds == 1
    finding.cancel()
    await asyncio.gather(finding, return_exceptions=True)


async def test_a_waiting_node_answers_a_limited_number_of_questions_at_a_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "UNPROVEN_MAX", 1)
    settings, asked = settings_of(tmp_path, f"127.0.0.1:{free_port()}"), asyncio.Event()

    async def resolve(_: str) -> Iterable[str]:
        asked.set()
        return ()

    async def greeting() -> tuple[bytes, asyncio.StreamWriter]:
        """Connect to the node. Return the first byte of its greeting (b"": the connection is closed) and the writer."""
        reader, writer = await asyncio.open_connection(*split_address(settings.self_address))
        return await reader.read(1), writer

    async def is_answered_again() -> bool:
        first_byte, writer = await greeting()
        writer.close()
        return bool(first_byte)

    finding = asyncio.ensure_future(find_cluster(settings, NodeDependencies(settings), None, resolve))
    await asked.wait()
    first, open_question = await greeting()
    assert first
    assert not await is_answered_again()
    open_question.close()
    await until(is_answered_again)
    finding.cancel()
    await asyncio.gather(finding, return_exceptions=True)


async def test_a_name_resolves_to_all_its_addresses_or_to_none(monkeypatch: pytest.MonkeyPatch) -> None:
    async def look_up(host: str, port: int, **_: object) -> list[tuple[object, ...]]:
        if host != "app":
            raise OSError("the name is not known")
        found = [("10.0.0.2", port), ("fd00::1", port, 0, 0), ("10.0.0.1", port), ("10.0.0.2", port)]
        return [(2, 1, 6, "", address) for address in found]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", look_up)
    assert await discovery.resolve("app:7400") == ["10.0.0.1:7400", "10.0.0.2:7400", "[fd00::1]:7400"]
    assert await discovery.resolve("other:7400") == []
