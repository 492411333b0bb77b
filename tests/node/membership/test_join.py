"""A new node asks members over a real transport to admit it, and stores the answer."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from peercron.consensus.transport import Transport
from peercron.errors import ConfigError, PeerRejected, Refused
from peercron.formats.wire.frames import NONCE_BYTES, Channel, Claim, Credentials, secret_key
from peercron.node.data_dir.data_dir import DataDir
from peercron.node.membership import join as joining
from peercron.node.membership.join import join
from peercron.system.config.settings import Settings, load
from peercron.system.net.tls.certificates import NodeCertificates
from tests.local_server import serving
from tests.polling import until
from tests.reserved_ports import free_port
from tests.system.net.tls.certificate_authority import Authority

pytestmark = pytest.mark.usefixtures("idle_time")

SECRET = "a-secret-of-good-length"


class Member:
    """A member that answers new nodes, each time with its next prepared answer. The last answer is repeated."""

    def __init__(
        self,
        *answers: Mapping[str, Any],
        cluster: str = "peercron-cafe",
        certificates: NodeCertificates | None = None,
    ) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        self.answers = list(answers)
        self.asked: list[Any] = []
        credentials = Credentials("m", cluster, secret_key(SECRET.encode()))
        self.transport = Transport(credentials, {}, self, admission=self, certificates=certificates)

    async def start(self) -> None:
        host, port = self.address.split(":")
        await self.transport.start(host, int(port))

    def rejection(self, claim: Claim) -> None: ...
    def refused(self, peer: str, code: str, detail: str) -> None: ...
    def session_reported(self, session: int) -> None: ...
    def peer_connected(self, peer: str) -> None: ...
    def peer_disconnected(self, peer: str) -> None: ...
    def peer_message(self, peer: str, message: Any) -> None: ...

    def session_of_copy(self, claim: Claim) -> int:
        return 0

    async def answer_guest(self, request: Any) -> Mapping[str, Any]:
        self.asked.append(request)
        return self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]


YES = {
    "type": "admitted", "name": "four", "members": ["10.0.0.1:7400"], "cluster": "peercron-cafe",
    "founders": ("a:1", "b:1"),
}  # fmt: skip
LATER = {"type": "later", "detail": "nobody leads", "members": []}


class Stage:
    """Some members, and the data directory of a new node."""

    def __init__(self, folder: Path) -> None:
        self.data_dir = DataDir(folder)
        self.members: list[Member] = []
        self.own = f"127.0.0.1:{free_port()}"

    async def member(self, *answers: Mapping[str, Any], **more: Any) -> Member:
        self.members.append(Member(*answers, **more))
        await self.members[-1].start()
        return self.members[-1]

    async def join(
        self, *addresses: str, secret: str = SECRET, certificates: NodeCertificates | None = None, **flags: str
    ) -> Settings:
        settings = load(
            {"join": ",".join(addresses), "self": self.own, "tls": "off"} | flags, {"PEERCRON_SECRET": secret}
        )
        ids = iter(("cafe", "babe"))
        async with asyncio.timeout(20):
            return await join(settings, self.data_dir, ids.__next__, certificates)


@pytest.fixture
async def stage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Stage]:
    monkeypatch.setattr(joining, "PAUSE_S", (0.0, 0.01))
    stage = Stage(tmp_path)
    yield stage
    for member in stage.members:
        await member.transport.close()
    stage.data_dir.close()


async def test_an_admitted_node_stores_its_identity(stage: Stage) -> None:
    member = await stage.member(YES)
    settings = await stage.join(member.address, name="four", role="witness")
    assert settings.join == (member.address, "10.0.0.1:7400")
    own = {"id": "cafe", "name": "four", "address": stage.own, "role": "witness"}
    assert member.asked == [{"type": "admit", **own, "cluster": "peercron"}]
    identity = stage.data_dir.read()
    assert identity is not None
    assert (identity.member, identity.incarnation, identity.cluster) == ("cafe", "cafe", "peercron-cafe")
    assert (identity.founders, identity.address, identity.session) == (("a:1", "b:1"), stage.own, 0)
    assert (await stage.join("127.0.0.1:1")).join == ("127.0.0.1:1",)
    assert len(member.asked) == 1, "an admitted node asks nobody"


async def test_a_node_that_waits_logs_each_reason_once(stage: Stage, caplog: pytest.LogCaptureFixture) -> None:
    member = await stage.member(LATER, LATER, LATER | {"detail": "no room"}, YES)
    other = await stage.member(LATER)
    await stage.join(other.address, member.address)
    reasons = [record.__dict__["reason"] for record in caplog.records if record.message == "not_joined_yet"]
    assert reasons == [
        f"{other.address}: nobody leads",
        f"{member.address}: nobody leads",
        f"{member.address}: no room",
    ]


async def test_a_new_node_asks_all_members_until_there_is_a_leader(stage: Stage) -> None:
    second = await stage.member(YES)
    first = await stage.member(LATER, LATER | {"members": [second.address]}, LATER)
    await stage.join("127.0.0.1:1", first.address)
    assert len(first.asked) == 3
    assert {request["id"] for request in (*first.asked, *second.asked)} == {"cafe"}


async def test_without_a_name_and_role_the_cluster_chooses(stage: Stage) -> None:
    member = await stage.member(YES)
    await stage.join(member.address)
    assert (member.asked[0]["name"], member.asked[0]["role"]) == ("", "")


async def test_the_new_node_takes_the_name_that_the_cluster_gives_it(stage: Stage) -> None:
    member = await stage.member(YES)
    settings = await stage.join(member.address)
    assert (settings.name, settings.name_given) == ("four", False)


async def test_a_refusal_is_final(stage: Stage) -> None:
    member = await stage.member({"type": "refused", "code": "conflict", "detail": "the name is taken"})
    with pytest.raises(Refused, match="refused this node: the name is taken"):
        await stage.join(member.address)
    identity = stage.data_dir.read()
    assert identity is not None
    assert (identity.member, identity.cluster) == ("cafe", "")
    member.answers = [YES]
    await stage.join(member.address)
    assert {request["id"] for request in member.asked} == {"cafe"}, "every request has the same id"


async def test_a_wrong_secret_is_final_if_every_member_rejects_it(stage: Stage) -> None:
    member = await stage.member(YES)
    with pytest.raises(PeerRejected, match=r": m does not share this node's secret \(--secret-file\)$"):
        await stage.join(member.address, secret="another-secret-of-length")
    assert member.asked == []


async def test_a_node_without_a_secret_is_rejected_by_a_cluster_that_has_one(stage: Stage) -> None:
    member = await stage.member(YES)
    with pytest.raises(PeerRejected, match="m does not share this node's secret"):
        await stage.join(member.address, secret="")


async def test_a_member_that_closes_the_connection_after_the_proof_of_a_node_has_another_secret(stage: Stage) -> None:
    """The member closes the connection instead of proving that it knows the node's secret."""

    async def reject(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        credentials = Credentials("m", "peercron-cafe", secret_key(b"another secret"))
        writer.write(Channel(credentials, bytes(NONCE_BYTES), dialer=False).greeting())
        await reader.read(1)

    async with serving(reject) as address:
        with pytest.raises(PeerRejected, match="m does not share this node's secret"):
            await stage.join(address)


async def test_a_member_whose_id_is_its_address_is_named_once(stage: Stage) -> None:
    member = await stage.member(YES)
    member.transport.credentials = replace(member.transport.credentials, member=member.address)
    with pytest.raises(PeerRejected, match=f"^{member.address} does not share"):
        await stage.join(member.address, secret="another-secret-of-length")


async def test_the_error_names_an_address_without_a_member(stage: Stage) -> None:
    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    async with serving(talk) as address:
        with pytest.raises(PeerRejected, match=f"{address}: not a peercron member"):
            await stage.join(address)
        member = await stage.member(YES)
        await stage.join(address, member.address)


async def test_a_node_that_cannot_listen_asks_nobody(stage: Stage) -> None:
    member = await stage.member(YES)
    stage.own = member.address
    with pytest.raises(ConfigError, match="cannot listen"):
        await stage.join(member.address)
    assert member.asked == []


async def test_a_node_cannot_join_through_itself(stage: Stage) -> None:
    with pytest.raises(ConfigError, match="is the address of this node; give the address of a member"):
        await stage.join(stage.own)


async def test_a_new_node_needs_a_certificate_for_its_address(stage: Stage, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    member = await stage.member(YES, certificates=authority.certificates("m", "127.0.0.1"))
    with pytest.raises(Refused, match=r"certificate of the node at 127\.0\.0\.1 is not valid for that address"):
        await stage.join(member.address, certificates=authority.certificates("n", "elsewhere"))
    assert member.asked == [], "a member that the others cannot connect to must not be admitted"
    assert (await stage.join(member.address, certificates=authority.certificates("n", "127.0.0.1"))).name == "four"


async def logged_reason(stage: Stage, address: str, caplog: pytest.LogCaptureFixture) -> str:
    """Start a new node. Return the reason that the node logs for not having joined yet."""
    attempt = asyncio.create_task(stage.join(address))
    await until(lambda: any(record.msg == "not_joined_yet" for record in caplog.records))
    attempt.cancel()
    (reason,) = {record.__dict__["reason"] for record in caplog.records if record.msg == "not_joined_yet"}
    return str(reason)


async def test_a_new_node_learns_that_the_member_uses_tls(
    stage: Stage, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    member = await stage.member(YES, certificates=Authority(tmp_path).certificates("m", "127.0.0.1"))
    assert "if it uses TLS, give --tls auto or --tls-cert" in await logged_reason(stage, member.address, caplog)


async def test_a_member_that_closes_the_connection_is_not_taken_for_one_with_tls(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    member = await stage.member(YES)

    async def fail(request: Any) -> Mapping[str, Any]:
        raise PeerRejected("no answer")

    member.answer_guest = fail  # type: ignore[method-assign]
    reason = await logged_reason(stage, member.address, caplog)
    assert reason == f"{member.address}: the member closed the connection"


@pytest.mark.parametrize(("rejections", "is_final"), [(2, False), (3, True)])
async def test_only_three_rejections_in_a_row_are_final(
    stage: Stage, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, rejections: int, is_final: bool
) -> None:
    """A member that dies during the handshake seems to reject the connection."""
    rejected = PeerRejected("not a peercron member")
    answers: list[Exception | Mapping[str, Any]] = [
        rejected,
        rejected,
        OSError("refused"),
        *[rejected] * rejections,
        YES,
    ]

    async def ask(*_: object, **_more: object) -> Mapping[str, Any]:
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(joining, "ask_as_new_node", ask)
    if is_final:
        with pytest.raises(PeerRejected, match=r"^m:1: not a peercron member$"):
            await stage.join("m:1")
    else:
        assert (await stage.join("m:1")).name == "four"
    reasons = [record.__dict__["reason"] for record in caplog.records if record.message == "not_joined_yet"]
    assert reasons == ["m:1: not a peercron member", "m:1: refused", "m:1: not a peercron member"]
