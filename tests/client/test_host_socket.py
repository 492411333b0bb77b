"""Requests over the socket of a host's node. Each is compared with the same request over HTTP."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import socket
import warnings
from dataclasses import asdict, astuple, replace
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from peercron.client import application, host_socket, node_directory, own_cluster
from peercron.client.application import Application
from peercron.client.blocking_connection import Connection
from peercron.client.launcher import node_socket
from peercron.client.launcher.request_frames import LENGTHS, OPENING, PROTOCOL, REQUEST_BYTES_MAX
from peercron.client.node_directory import NodeRecord, write_record
from peercron.core.apply.queues import message_queues
from peercron.core.model.tokens import Scope
from peercron.daemon.signals import Signals
from peercron.embedded.host_node import request_connections
from peercron.embedded.host_node.connections import Connections
from peercron.errors import NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable
from peercron.formats.api.caller_headers import MINIMAL
from peercron.http_api.requests import calls, summaries
from peercron.http_api.route_table import ROUTES
from peercron.jobs.cluster_queues import ClusterQueues
from peercron.jobs.interfaces import Options
from tests.http_api.auth.test_auth import create_token
from tests.http_api.conftest import start_site  # noqa: F401 - a fixture
from tests.polling import until

ITEMS, SECRET = "/v1/queues/default/q/items", "5a" * 32


class Host:
    """The socket and the record of a node whose HTTP server is `site`."""

    def __init__(self, folder, site):
        self.folder, self.site, self.node, self.lock = folder, site, site.node, None
        #: The paths of the requests that have gone over HTTP.
        self.over_http = []

    async def start(self, protocol=PROTOCOL, urls=None):
        self.signals = Signals.unset()
        self.connections = Connections({"identity": {}, "leaves": False}, self.signals, Mock())
        await self.connections.start(node_socket.listen(self.folder))
        self.connections.serve_requests(self.node, self.site.clock)
        settings = self.node.settings
        record = NodeRecord(urls=urls or (self.site.url,), cluster=settings.cluster, socket_protocol=protocol)
        self.lock = write_record(self.folder, replace(record, secret_file=str(settings.secret_file)), serves=True)

    def stop(self):
        self.connections.stop_listening()
        if self.lock is not None:
            os.close(self.lock)
            self.lock = None

    @property
    def links(self):
        return self.connections._requests._is_busy

    def cut(self):
        for writer in self.links:
            writer.transport.abort()

    @property
    def items(self):
        return list(self.node.state.items.get("default/q", {}).values())

    def after_next_command(self, action):
        async def propose(*given):
            del self.node.propose
            done = await self.node.propose(*given)
            await action()
            return done

        self.node.propose = propose


@pytest.fixture
async def host(tmp_path, start_site, monkeypatch):  # noqa: F811
    (tmp_path / "secret").write_text(SECRET, encoding="ascii")
    (tmp_path / "secret").chmod(0o600)
    (folder := tmp_path / "data").mkdir()
    host, open_http = Host(folder, await start_site(secret_file=str(tmp_path / "secret"))), Connection._open
    monkeypatch.setenv("PEERCRON_EMBEDDED", "1")
    monkeypatch.setattr(application, "_current", Application(folder, is_switched_off=True))
    monkeypatch.setattr(own_cluster, "_last", None)
    monkeypatch.setattr(
        Connection, "_open", lambda *all_, **keys: host.over_http.append(all_[2].path) or open_http(*all_, **keys)
    )
    await host.start()
    yield host
    host.stop()
    host.cut()
    await until(lambda: not host.links)
    host_socket._close_links()


async def put(options=None):
    return await asyncio.to_thread(ClusterQueues().put_sync, "default/q", {"n": 1}, options or Options())


async def ask(*words, **keys):
    """Return the answer, or the class, code and text of the error."""
    try:
        return await asyncio.to_thread(own_cluster.request, *words, **keys)
    except PeercronError as error:
        return type(error), error.code, str(error)


async def ask_both(host, monkeypatch, *words, **keys):
    over_socket = await ask(*words, **keys)
    assert not host.over_http
    with monkeypatch.context() as patch:
        patch.setenv("PEERCRON_ADDR", host.site.url)
        over_http = await ask(*words, **keys)
    assert host.over_http
    host.over_http.clear()
    return over_socket, over_http


async def test_a_call_with_all_options_is_the_same_item_as_over_http(host, monkeypatch):
    options = Options(
        priority=3, group="g", at=datetime(2027, 6, 1, tzinfo=UTC), has_one_run=True, headers={"trace": "é"}
    )
    first = await put(replace(options, key="a"))
    assert (host.over_http, (await put(replace(options, key="a"))).added) == ([], False)
    monkeypatch.setenv("PEERCRON_ADDR", host.site.url)
    await put(replace(options, key="b"))
    one, other = map(asdict, host.items)
    assert (one["id"], one["priority"], one["group"], one["has_one_run"]) == (first.id, 3, "g", True)
    assert {name for name in one if one[name] != other[name]} <= {"id", "key", "place"}
    assert host.node.counters.requests["POST", "/v1/queues/{namespace}/{name}/items", "2xx"] == 3


@pytest.mark.parametrize(
    "words",
    [
        ("POST", ITEMS, {"payload": 1, "priority": "high", "delay": "soon"}),
        ("POST", ITEMS, {"payload": 1, "prioriti": 2}),
        ("POST", ITEMS, {}),
        ("POST", ITEMS, {"payload": "x" * 400_000}),
        ("POST", ITEMS, {"payload": 1, "key": "k" * 5_000}),
        ("POST", "/v1/queues/default/q:cancel", {"id": 7}),
        ("GET", f"{ITEMS}/99999/result"),
        ("POST", "/v1/application-jobs:claim", {"job": "a", "scheduler": 1, "due_ms": 1, "slot_ms": 1}),
        ("POST", "/v1/application-jobs:declare", {"job": "a b", "function": "f", "schedule": "s"}),
        ("POST", "/v1/application-jobs:finish", {"run": "a/1", "scheduler": 1, "outcome": "won"}),
        ("POST", "/v1/application-jobs:withdraw", {"job": "gone"}),
        ("GET", "/v1/application-jobs"),
        ("DELETE", "/v1/clients/77"),
    ],
)
async def test_both_transports_give_the_same_answer(host, monkeypatch, words):
    over_socket, over_http = await ask_both(host, monkeypatch, *words)
    assert over_socket == over_http


@pytest.mark.parametrize(
    "error", [Refused("conflict", "no"), RuntimeError("a bug"), Refused("unknown_outcome", "?", 4)]
)
async def test_both_transports_give_the_same_error_of_the_node(host, monkeypatch, error):
    host.node.fails = error
    over_socket, over_http = await ask_both(host, monkeypatch, "POST", ITEMS, {"payload": 1})
    assert over_socket == over_http != error


async def test_both_transports_explain_a_shared_limit(host, monkeypatch):
    await put()
    monkeypatch.setattr(message_queues, "ITEMS_MAX", 1)
    over_socket, over_http = await ask_both(host, monkeypatch, "POST", ITEMS, {"payload": 1})
    assert (over_socket, over_socket[1]) == (over_http, "limit")


async def test_a_short_answer_has_the_values_of_the_whole_one(host, monkeypatch):
    await host.site.ask(
        "PUT", "/v1/jobs/ops%2Fa", {"class": "app:a", "queue": "mail", "namespace": "ops", "owner": "me"}
    )
    short, whole = await ask_both(host, monkeypatch, "GET", "/v1/jobs/ops%2Fa", headers=MINIMAL)
    assert short == {"class": "app:a", "queue": "mail"} == {name: whole[name] for name in short}
    for owner, total in (("me", 1), ("other", 0)):
        wanted = {"namespace": "ops", "owner": owner, "limit": 20}
        short, listed = await ask_both(host, monkeypatch, "GET", "/v1/jobs", params=wanted, headers=MINIMAL)
        assert short == {"jobs": [{"name": each["name"]} for each in listed["jobs"]], "total": total}


def test_the_short_answers_are_those_of_declared_routes():
    declared = {(each.endpoint.id, each.endpoint.method, each.endpoint.template) for each in ROUTES}
    assert {(each.id, each.method, each.template) for each in (*summaries.CHECKS, *summaries.ROUTES)} <= declared


async def test_the_checks_of_the_node_fail_as_over_http(host):
    assert [await ask("GET", path) for path in ("/livez", "/readyz")] == [None, None]
    host.node.lives, host.node.checks = False, [("leader", False, "")]
    assert [(await ask("GET", path, timeout_s=0.05))[0] for path in ("/livez", "/readyz")] == [Unreachable] * 2
    assert host.over_http == []


@pytest.mark.parametrize(
    "words",
    [
        ("GET", "/v1/status"),
        ("GET", "/v1/queues/default/q"),
        ("POST", "/v1/queues/default/a%20b/items", {"payload": 1}),
        ("POST", f"{ITEMS}?unknown=1", {"payload": 1}),
        ("POST", ITEMS, {"payload": "x" * REQUEST_BYTES_MAX}),
    ],
)
async def test_another_request_goes_over_http(host, words):
    await ask(*words)
    assert (host.over_http, host.items) == ([words[1]], [])


@pytest.mark.parametrize("variable", ["PEERCRON_TOKEN", "PEERCRON_TOKEN_FILE"])
async def test_a_caller_with_a_token_gets_only_its_rights(host, monkeypatch, tmp_path, variable):
    monkeypatch.setattr(application, "SystemClock", lambda: host.site.clock)
    await create_token(host.site)
    token = await create_token(host.site, Scope.READ, name="reader")
    host.node.propose = propose = Mock(wraps=host.node.propose)
    await put()
    assert (host.over_http, propose.call_args.args[3]) == ([], "root")
    assert (await ask("GET", "/v1/status"))["caller"] == "root"
    (tmp_path / "token").write_text(token, encoding="ascii")
    monkeypatch.setenv(variable, str(tmp_path / "token") if variable.endswith("FILE") else token)
    with pytest.raises(Refused, match="permission denied"):
        await put()


async def test_a_process_of_another_user_is_not_served(host, monkeypatch):
    monkeypatch.setattr(node_socket, "peer_of", lambda _: (1, os.geteuid() + 1))
    await put()
    assert ITEMS in host.over_http


@pytest.mark.parametrize("second", [PROTOCOL, 0])
async def test_a_put_that_loses_its_answer_is_not_put_again_by_the_next_node(host, second):
    async def replace_node():
        host.cut()
        host.stop()
        await host.start(second)
        raise OutcomeUnknown("the answer is lost")

    host.after_next_command(replace_node)
    assert ((await put()).id, len(host.items), ITEMS in host.over_http) == (host.items[0].id, 1, not second)


async def test_a_put_over_http_is_recognized_on_the_socket(host, monkeypatch):
    words, key = ("POST", ITEMS, {"payload": "é"}), {"Idempotency-Key": "k"}
    monkeypatch.setenv("PEERCRON_ADDR", host.site.url)
    first = await ask(*words, headers=key)
    monkeypatch.delenv("PEERCRON_ADDR")
    assert (await ask(*words, headers=key | {"Idempotency-Since": "1"}), len(host.items)) == (first, 1)
    assert (await ask("POST", ITEMS, {"payload": "e"}, headers=key))[0] is Refused
    assert host.over_http == [ITEMS]


async def test_the_cluster_learns_since_when_a_put_is_repeated(host):
    host.node.propose = propose = Mock(wraps=host.node.propose)
    await ask("POST", ITEMS, {"payload": 1}, headers={"Idempotency-Key": "k", "Idempotency-Since": "7"})
    assert astuple(propose.call_args.args[2])[::2] == ("k", 7)


async def test_a_node_learns_the_tokens_before_its_first_write(host):
    await put()
    await put()
    assert host.node.barriers == 1


async def test_a_request_that_waits_to_be_read_at_the_stop_has_no_effect(host):
    await ask("GET", "/livez")
    (writer,) = host.links
    writer._reader.feed_data(request_connections.frame(("POST", ITEMS, {}), b'{"payload": 1}'))
    host.stop()
    await until(lambda: not host.links)
    assert host.items == []


async def test_a_late_answer_is_not_taken_for_that_of_the_next_request(host):
    may_answer = asyncio.Event()
    host.after_next_command(may_answer.wait)
    await ask("GET", "/livez")
    assert (await ask("POST", ITEMS, {"payload": 1}, timeout_s=0.05))[0] is OutcomeUnknown
    may_answer.set()
    assert (await put()).id == host.items[1].id


async def test_a_node_that_stops_answers_the_request_under_way_and_takes_no_other(host):
    async def stop():
        host.stop()

    host.after_next_command(stop)
    assert (await put()).id == host.items[0].id
    assert (await ask("POST", ITEMS, {"payload": 1}))[0] is Unreachable
    assert (host.over_http, len(host.items)) == ([], 1)


async def test_a_request_that_crosses_the_stop_has_no_effect_and_its_caller_knows(host, monkeypatch):
    await ask("GET", "/livez")
    monkeypatch.setattr(host_socket, "is_silent", lambda _: True)
    loop, read = asyncio.get_running_loop(), host_socket._read
    for writer in host.links:
        writer.transport.pause_reading()
    monkeypatch.setattr(host_socket, "_read", lambda link: loop.call_soon_threadsafe(host.stop) and read(link))
    assert ((await ask("POST", ITEMS, {"payload": 1}))[0], host.items) == (Unreachable, [])


async def test_a_follower_without_a_leader_leaves_the_put_to_another_host(host, start_site):  # noqa: F811
    host.stop()
    await host.start(urls=(host.site.url, (await start_site("n2")).url))
    host.node.fails = NoLeader("cut off")
    assert ((await put()).id, host.over_http) == (host.items[0].id, [ITEMS])


async def test_no_call_goes_to_the_node_of_a_deleted_directory(host):
    await put()
    shutil.rmtree(host.folder)
    assert ((await ask("POST", ITEMS, {"payload": 1}))[0], len(host.items)) == (Unreachable, 1)


async def test_no_call_goes_to_the_node_of_an_earlier_application(host, tmp_path):
    await put()
    application.set_application(Application(tmp_path / "other", is_switched_off=True))
    assert ((await ask("POST", ITEMS, {"payload": 1}))[0], len(host.items)) == (Unreachable, 1)


async def test_further_calls_use_the_connection_and_open_no_file(host, monkeypatch):
    await put()
    links = list(host.links)
    monkeypatch.setattr(node_directory, "open", Mock(side_effect=AssertionError), raising=False)
    await put()
    assert list(host.links) == links


@pytest.mark.processes
async def test_a_forked_child_does_not_use_the_connection_of_its_parent(host):
    await put()
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # this process has threads
        if not (child := os.fork()):
            os._exit(own_cluster._kept_connection(own_cluster.TIMEOUT_S) is not None)
    assert (
        (await asyncio.to_thread(os.waitpid, child, 0))[1],
        own_cluster._kept_connection(own_cluster.TIMEOUT_S) is not None,
    ) == (0, True)


async def test_a_connection_does_not_keep_the_node_alive(host):
    timer = host.connections._timer
    await put()
    assert (host.connections._timer, timer.cancelled()) == (timer, False)


async def test_callers_beyond_the_limit_use_http_and_each_gets_its_own_answer(host, monkeypatch):
    monkeypatch.setattr(request_connections, "CONNECTIONS_MAX", 0)
    host.stop()
    await host.start()
    await put()
    assert (ITEMS in host.over_http, host.links) == (True, {})
    host.connections._requests._max = 2
    puts = await asyncio.gather(*(put(Options(key=str(n))) for n in range(12)))
    assert {each.id: str(n) for n, each in enumerate(puts)} == {each.id: each.key for each in host.items[1:]}
    assert len(host.links) <= 2


async def test_a_wait_for_a_result_ends_with_its_caller(host, monkeypatch):
    monkeypatch.setattr(calls, "LOOK_AGAIN_S", 0.01)
    path = f"{ITEMS}/{(await put()).id}/result"
    assert (await ask("GET", path, params={"wait": "10m"}, timeout_s=0.05))[0] is Unreachable
    await until(lambda: not any(host.links.values()))


@pytest.mark.parametrize("data", [LENGTHS.pack(1, REQUEST_BYTES_MAX), LENGTHS.pack(1, 0) + b"7"])
async def test_an_invalid_frame_ends_only_its_connection(host, data):
    reader, writer = await asyncio.open_unix_connection(sock=node_socket.connect(host.folder))
    writer.write(OPENING + data)
    assert json.loads((await reader.read())[LENGTHS.size :])[0] == 200
    writer.close()
    assert (await put()).added


def test_an_answer_may_arrive_in_pieces_and_be_long():
    body = b"x" * 200_000
    data = request_connections.frame([200, 5, 7, "of a later release"], body)
    link = Mock(socket.socket, recv=Mock(side_effect=[data[:3], data[3:20], data[20:70_000], data[70_000:]]))
    assert host_socket._read(link) == (200, 5, 7, body)
