"""A new node has TLS by default, and drops it only for a node that proves the secret without TLS."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from peercron.daemon.recovery.replicas import enter_cluster
from peercron.formats.wire.frames import secret_key
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.membership import discovery
from peercron.node.membership.non_member_requests import ClusterWithoutTls
from peercron.system.config.settings import load
from peercron.system.net.tls.certificates import NodeCertificates
from tests.node.membership.test_join import SECRET, Member
from tests.polling import until
from tests.reserved_ports import free_port

pytestmark = pytest.mark.usefixtures("idle_time")


@asynccontextmanager
async def member_without_tls(secret=SECRET):
    led = {"had_leader": True, "has_leader": True, "recoveries": 0, "last": (1, 1)}
    member = Member({"type": "member", "founders": ("a:1", "b:1"), **led})
    member.transport.credentials = replace(member.transport.credentials, key=secret_key(secret.encode()))
    await member.start()
    try:
        yield member
    finally:
        await member.transport.close()


def new_node(folder, own, *, may_drop_tls=True, **flags):
    settings = load({"self": own, "data_dir": str(folder), "tls": "off"} | flags, {"PEERCRON_SECRET": SECRET})
    return replace(settings, tls="auto", may_drop_tls=may_drop_tls)


async def enter(settings):
    return await enter_cluster(NodeDependencies(settings), NodeCertificates.of(settings))


@pytest.mark.parametrize("way", ["join", "late founder", "replica"])
async def test_a_new_node_follows_a_cluster_without_tls(tmp_path, way):
    own = f"127.0.0.1:{free_port()}"
    async with member_without_tls() as member:
        flags = {
            "join": {"join": member.address},
            "late founder": {"peers": f"{own},{member.address}"},
            "replica": {"peers": member.address, "expect": "2"},
        }
        with pytest.raises(ClusterWithoutTls):
            await enter(new_node(tmp_path, own, **flags[way]))
    assert member.asked == [{"type": "look"}]


@pytest.mark.parametrize(("secret", "may_drop_tls"), [("that of a stranger", True), (SECRET, False)])
async def test_tls_stays_if_a_stranger_answers_or_the_user_has_asked_for_it(tmp_path, secret, may_drop_tls):
    own = f"127.0.0.1:{free_port()}"
    async with member_without_tls(secret) as member:
        entered = await enter(new_node(tmp_path, own, may_drop_tls=may_drop_tls, peers=f"{own},{member.address}"))
    assert (entered.tls, member.asked) == ("auto", [])


async def test_a_replica_founds_no_cluster_beside_a_last_voter_without_tls_that_dns_hides(tmp_path, monkeypatch):
    monkeypatch.setattr(discovery, "LISTEN_S", 3_600)
    async with member_without_tls() as member:
        own = member.address.replace("127.0.0.1", "127.0.0.2")
        settings, looks = new_node(tmp_path, own, peers=own, expect="1"), []

        async def resolve(_):
            looks.append(1)
            return [own]

        certificates = NodeCertificates.of(settings)
        finding = asyncio.create_task(
            discovery.find_cluster(settings, NodeDependencies(settings), certificates, resolve)
        )
        await until(lambda: looks)
        await discovery.look_at([own], replace(settings, self_address=member.address, may_drop_tls=False), None)
        with pytest.raises(ClusterWithoutTls):
            await asyncio.wait_for(finding, 20)
