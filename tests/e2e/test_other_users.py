"""Without a credential, a node serves only its own user and root, on both of its ports."""

import asyncio
import os
import socket
import struct
import subprocess
from contextlib import contextmanager, suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest

from peercron.consensus.transport import Transport
from peercron.formats.api.credentials import root_credential, run_credential
from peercron.formats.wire.frames import NONCE_BYTES, Channel, Credentials, secret_key
from peercron.formats.wire.untyped_msgpack import pack
from peercron.http_api.interfaces import CLOCK
from peercron.system.net import local_users
from peercron.system.net.local_users import Sender, sender_of
from tests.e2e.processes import PEERCRON, START_S, cluster_in
from tests.http_api.conftest import site, start_site  # noqa: F401 - fixtures
from tests.polling import until
from tests.reserved_ports import free_port

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root to open sockets as another user"),
]
NOBODY = 65_534


def socket_of(uid, family=socket.AF_INET):
    """A socket belongs to the user who has created it."""
    os.seteuid(uid)
    try:
        return socket.socket(family)
    finally:
        os.seteuid(0)


@contextmanager
def connection(uid, host="127.0.0.1"):
    """Yield a client's socket, and the server's transport."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((host, 0), family=family) as server, socket_of(uid, family) as client:
        client.bind((host, free_port()))  # a port that the kernel chooses may belong to other connections too
        client.connect(server.getsockname())
        with server.accept()[0] as accepted:
            names = {"peername": accepted.getpeername(), "sockname": accepted.getsockname()}
            yield client, SimpleNamespace(get_extra_info=names.get)


@pytest.fixture(params=["netlink", "proc"])
def source(request, monkeypatch):
    def unavailable(*_):
        raise PermissionError

    if request.param == "proc":
        monkeypatch.setattr(local_users, "_ask_netlink", unavailable)


@pytest.mark.usefixtures("source")
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
@pytest.mark.parametrize(
    ("uid", "sender"), [(0, Sender.OWN_USER), (1_234, Sender.OWN_USER), (NOBODY, Sender.OTHER_USER)]
)
def test_the_kernel_names_the_sender(monkeypatch, host, uid, sender):
    if host == "::1" and not os.path.exists("/proc/net/if_inet6"):
        pytest.skip("needs IPv6")
    monkeypatch.setattr(os, "geteuid", lambda: 1_234)
    with connection(uid, host) as (_, transport):
        assert sender_of(transport) is sender


@pytest.mark.usefixtures("source")
def test_a_closed_socket_is_not_taken_for_one_of_root():
    with connection(NOBODY) as (client, transport):
        client.close()
        assert sender_of(transport) is Sender.OTHER_USER


@pytest.mark.usefixtures("source")
def test_a_listener_on_the_port_of_the_sender_is_not_taken_for_the_sender():
    with connection(NOBODY) as (client, transport):
        address = client.getsockname()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
        with socket.create_server(address):
            assert sender_of(transport) is Sender.OTHER_USER


async def status_of(site, uid, request, token="", more=""):  # noqa: F811
    host, port = site.url.removeprefix("http://").split(":")
    own = socket_of(uid)
    own.connect((host, int(port)))
    reader, writer = await asyncio.open_connection(sock=own)
    body = b'{"token": 1, "data": 1}' if "checkpoint" in request else b""
    headers = f"Host: localhost\r\nAuthorization: Bearer {token}\r\nContent-Length: {len(body)}\r\n{more}"
    writer.write(f"{request} HTTP/1.1\r\n{headers}Content-Type: application/json\r\n\r\n".encode() + body)
    status = int((await reader.readline()).split()[1])
    writer.close()
    await writer.wait_closed()
    return status


async def test_another_user_needs_a_credential(site):  # noqa: F811
    node = site.node
    node.settings = replace(node.settings, secret=b"s" * 32)
    await site.put_job()
    run = await site.run_job()
    for request in ("GET /v1/jobs", "POST /v1/jobs/hello:run", "POST /v1/tokens", "GET /v1/frames", "GET /v1/snapshot"):
        assert await status_of(site, NOBODY, request) == 401, request
        assert await status_of(site, NOBODY, request, "pcr_" + "0" * 40) == 401, request
    forged = run_credential(b"guess", node.settings.cluster, run["id"], 1)
    assert await status_of(site, NOBODY, f"POST /v1/runs/{run['id']}:checkpoint", forged) == 403
    root = root_credential(node.credential_key, node.settings.cluster, site.app[CLOCK].wall_ms())
    of_run = run_credential(node.credential_key, node.settings.cluster, run["id"], run["attempts"][0]["token"])
    assert [await status_of(site, NOBODY, "GET /v1/status", token) for token in (root, of_run)] == [200, 200]
    assert await status_of(site, NOBODY, "GET /livez") == 200
    assert [await status_of(site, NOBODY, "GET /openapi.json", token) for token in ("", of_run)] == [401, 200]


def answer_to(uid, node, request):
    with socket_of(uid) as own:
        own.settimeout(START_S)
        own.connect((node.host, node.http_port))
        own.sendall(f"{request} HTTP/1.0\r\nContent-Length: 0\r\n\r\n".encode())
        return own.makefile(encoding="utf-8").read()


def is_accepted_as_peer(uid, node):
    """Ask the port of the peers about the cluster, as a node without a secret that wants to join."""
    channel = Channel(Credentials("new", "", secret_key(b"")), os.urandom(NONCE_BYTES), dialer=True)
    with socket_of(uid) as own, suppress(ConnectionError):
        own.settimeout(START_S)
        own.connect((node.host, node.peer_port))
        own.sendall(channel.greeting())
        while data := own.recv(4_096):
            if channel.receive(data):
                return True
            if proof := channel.take():
                own.sendall(proof + channel.seal(pack({"type": "look"})))
    return False


def test_a_node_in_the_foreground_is_closed_on_both_ports_also_after_a_recovery(tmp_path):
    def run(*words):
        return subprocess.run([*PEERCRON, *words], cwd=tmp_path, capture_output=True, text=True, check=True).stdout

    def check_doors():
        refusal = answer_to(NOBODY, node, "PUT /v1/jobs/mine")
        assert " 401 " in refusal.splitlines()[0]
        assert "peercron token create NAME --scope admin" in refusal
        assert [is_accepted_as_peer(uid, node) for uid in (0, NOBODY)] == [True, False]

    with cluster_in(tmp_path, size=1) as cluster:
        node = cluster.start()
        check_doors()
        assert " 200 " in answer_to(0, node, "GET /v1/jobs").splitlines()[0]
        node.stop()
        run("recover", "--force-new-cluster", "--data-dir", str(node.data_dir), "--confirm", "peercron")
        cluster.start()
        check_doors()
        run("--addr", f"{node.host}:{node.http_port}", "token", "create", "ops", "--scope", "admin")
        assert not is_accepted_as_peer(NOBODY, node)


@pytest.mark.parametrize("header", ["Forwarded: for=192.0.2.1", "X-Forwarded-For: 192.0.2.1", "Via: 1.1 proxy"])
async def test_a_proxy_of_root_does_not_lend_its_user_to_its_clients(site, header):  # noqa: F811
    assert await status_of(site, 0, "GET /v1/jobs") == 200
    assert await status_of(site, 0, "GET /v1/jobs", more=f"{header}\r\n") == 401


@pytest.mark.parametrize(("uid", "connects"), [(0, True), (NOBODY, False)])
async def test_without_a_secret_another_user_cannot_be_a_member(caplog, uid, connects):
    connected = []
    listener = SimpleNamespace(peer_connected=connected.append, peer_disconnected=lambda _: None)
    port = free_port()
    peers, own_user = {"b": ("127.0.0.1", free_port())}, frozenset({Sender.OWN_USER})
    node = Transport(Credentials("a", "c", secret_key(b"")), peers, listener, senders=own_user)
    await node.start("127.0.0.1", port)
    own = socket_of(uid)
    own.connect(("127.0.0.1", port))
    reader, writer = await asyncio.open_connection(sock=own)
    channel = Channel(Credentials("b", "c", secret_key(b"")), os.urandom(NONCE_BYTES), dialer=True, expect="a")
    writer.write(channel.greeting())
    while channel.peer is None:
        channel.receive(await reader.read(4_096))
        writer.write(channel.take())
    await until(lambda: connected or "another user" in str([vars(record) for record in caplog.records]))
    assert connected == ["b"] * connects
    writer.close()
    await node.close()
