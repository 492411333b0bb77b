"""TLS between members: names are checked in both directions, and both ends log why a connection was refused."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from peercron.consensus.transport import Transport
from peercron.formats.wire.frames import Credentials, secret_key
from peercron.system.net.tls.certificates import NodeCertificates
from tests.consensus.loopback_transports import HOST, RecordingListener, ScriptedAdmission
from tests.polling import until
from tests.reserved_ports import free_port
from tests.system.net.tls.certificate_authority import Authority

pytestmark = pytest.mark.usefixtures("idle_time")

KEY = secret_key(b"open sesame")


class Members:
    """Members "a" and "b". Member "b" has the larger id, so it dials member "a"."""

    def __init__(self) -> None:
        self.addresses = {name: (HOST, free_port()) for name in "ab"}
        self.listeners = {name: RecordingListener() for name in "ab"}
        self.admissions = {name: ScriptedAdmission() for name in "ab"}
        self.transports: list[Transport] = []

    async def start(self, name: str, certificates: NodeCertificates | None, host: str = HOST) -> Transport:
        address = f"{host}:{self.addresses[name][1]}" if host else ""
        peers = {other: where for other, where in self.addresses.items() if other != name}
        transport = Transport(
            Credentials(name, "c", KEY, address=address),
            peers,
            self.listeners[name],
            admission=self.admissions[name],
            certificates=certificates,
        )
        self.transports.append(transport)
        await transport.start(*self.addresses[name])
        return transport

    async def connected(self) -> None:
        await self.listeners["a"].until(lambda: self.listeners["a"].peers == {"b"})
        await self.listeners["b"].until(lambda: self.listeners["b"].peers == {"a"})


@pytest.fixture
async def members() -> AsyncIterator[Members]:
    members = Members()
    yield members
    for transport in members.transports:
        await transport.close()


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


def reasons(caplog: pytest.LogCaptureFixture) -> set[str]:
    return {record.__dict__["reason"] for record in caplog.records if record.msg == "peer_refused"}


async def test_members_with_valid_certificates_connect(members: Members, authority: Authority) -> None:
    for name in "ab":
        await members.start(name, authority.certificates(name, HOST))
    await members.connected()


@pytest.mark.parametrize(
    ("bad", "at_the_judge", "at_the_other"),
    [
        ("a", "certificate is refused: certificate has expired", "this node's certificate or its issuer has expired"),
        ("b", "certificate is refused: certificate has expired", "this node's certificate or its issuer has expired"),
    ],
)
async def test_both_ends_log_why_a_certificate_was_refused(
    members: Members,
    authority: Authority,
    caplog: pytest.LogCaptureFixture,
    bad: str,
    at_the_judge: str,
    at_the_other: str,
) -> None:
    """The expired certificate belongs to member "a", which listens, or to member "b", which dials."""
    with caplog.at_level(logging.WARNING):
        for name in "ab":
            await members.start(name, authority.certificates(name, HOST, days=-1 if name == bad else 30))
        await until(lambda: len(reasons(caplog)) >= 2)
    found = " / ".join(reasons(caplog))
    assert at_the_judge in found
    assert at_the_other in found


async def test_a_member_that_dials_logs_whose_certificate_it_refuses(
    members: Members, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    certificates = authority.certificates("b", HOST)
    dials = Transport(Credentials("b", "c", KEY), {}, members.listeners["b"], certificates=certificates)
    await members.start("a", authority.certificates("a", HOST, days=-1))
    with caplog.at_level(logging.WARNING):
        assert await dials.dial(members.addresses["a"], "a") is None
    origin = f"{HOST}:{members.addresses['a'][1]}"
    (reason,) = [record.__dict__["reason"] for record in caplog.records if record.__dict__.get("origin") == origin]
    assert reason == "TLS: the peer's certificate is refused: certificate has expired; compare the clocks of both hosts"


async def test_a_member_that_dials_must_have_a_certificate_for_its_own_address(
    members: Members, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.WARNING):
        await members.start("a", authority.certificates("a", HOST))
        await members.start("b", authority.certificates("b", "elsewhere"))
        await until(lambda: members.admissions["b"].refusals)
    reason = f"the TLS certificate of the node at {HOST} is not valid for that address"
    assert reason in reasons(caplog)
    assert members.admissions["b"].refusals[0] == ("a", "certificate", reason)
    assert members.listeners["a"].log == []


async def test_without_a_stated_address_the_certificate_must_be_valid_for_the_known_one(
    members: Members, authority: Authority
) -> None:
    """Nodes of release 0.2.0 do not state their address."""
    await members.start("a", authority.certificates("a", HOST))
    await members.start("b", authority.certificates("b", "elsewhere"), host="")
    await until(lambda: members.admissions["b"].refusals)


async def test_a_member_that_has_moved_is_accepted_at_its_new_address(members: Members, authority: Authority) -> None:
    await members.start("a", authority.certificates("a", HOST))
    await members.start("b", authority.certificates("b", "new.example.org"), host="new.example.org")
    await members.listeners["a"].until(lambda: members.listeners["a"].peers == {"b"})


async def test_a_renewed_certificate_is_used_for_the_next_connection(members: Members, authority: Authority) -> None:
    certificates = {name: authority.certificates(name, HOST, days=30 if name == "a" else -1) for name in "ab"}
    watching = [asyncio.create_task(each.watch()) for each in certificates.values()]
    for name in "ab":
        await members.start(name, certificates[name])
    authority.issue("b", HOST)
    certificates["b"].reload()
    await members.connected()
    for task in watching:
        task.cancel()


async def test_a_peer_without_tls_is_named_as_the_cause(
    members: Members, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.WARNING):
        await members.start("a", authority.certificates("a", HOST))
        await members.start("b", None)
        await until(lambda: len(reasons(caplog)) >= 2)
    assert reasons(caplog) == {
        "TLS: the peer does not use TLS; give all nodes the same --tls, or all a certificate",
        "the peer uses TLS, and this node does not; give all nodes the same --tls",
    }
