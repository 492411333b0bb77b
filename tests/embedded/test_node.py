"""The class `peercron.Node`: its arguments, the addresses of its clients, and how its node starts and ends."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import peercron
from benchmarks.support.cluster import free_peers
from peercron import Client
from peercron.client import default_addresses
from peercron.embedded import node as node_module
from peercron.embedded import node_process
from peercron.embedded.address_claims import Place, Places
from peercron.embedded.node import HTTP_OFFSET, _wait_while
from peercron.embedded.node_for_threads import NodeInThread
from peercron.embedded.peers import DEFAULT, Peers, read_peers
from peercron.errors import ConfigError
from peercron.net.address import beside
from tests.client.refused_addresses import REFUSING
from tests.polling import until


@peercron.job
def report() -> None: ...


@pytest.mark.parametrize(
    ("peers", "expect", "environ", "found"),
    [
        (None, None, {}, Peers(DEFAULT, grows=True)),
        (None, None, {"PEERCRON_PEERS": "a:7400, b:7400,"}, Peers(("a:7400", "b:7400"))),
        (None, None, {"PEERCRON_PEERS": "app:7400", "PEERCRON_EXPECT": "3"}, Peers(("app:7400",), 3)),
        (["C:7400"], 5, {"PEERCRON_PEERS": "a:7400", "PEERCRON_EXPECT": "3"}, Peers(("c:7400",), 5)),
    ],
)
def test_arguments_replace_the_environment(
    peers: list[str] | None, expect: int | None, environ: dict[str, str], found: Peers
) -> None:
    assert read_peers(peers, expect, environ) == found


@pytest.mark.parametrize(
    ("peers", "expect", "environ", "problem"),
    [
        ("a", None, {}, "peers: 'a' is not HOST:PORT"),
        (None, None, {"PEERCRON_PEERS": "a:x"}, "PEERCRON_PEERS: 'a:x'"),
        ("", None, {}, "peers: at least one address"),
        (7400, None, {}, "peers: must be addresses like 127.0.0.1:7400; got 7400"),
        ([7400], None, {}, r"peers: must be addresses like 127.0.0.1:7400; got \[7400\]"),
        (None, 33, {}, "expect: must be a number from 1 to 32, not 33"),
        (None, None, {"PEERCRON_EXPECT": "many"}, "PEERCRON_EXPECT: must be a number from 1 to 32, not many"),
    ],
)
def test_a_wrong_value_is_named(peers: Any, expect: int | None, environ: dict[str, str], problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        read_peers(peers, expect, environ)


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ({"jobs": "shop.jobs"}, "jobs: must be a list of jobs or names of modules; got 'shop.jobs'"),
        ({"jobs": report}, "jobs: must be a list"),
        ({"jobs": [print]}, "jobs: <built-in function print> is not a job: decorate a function"),
        ({"options": "--log-level info"}, "options: must be a list of words"),
    ],
)
def test_a_wrong_argument_is_named(arguments: dict[str, Any], problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        peercron.Node(**arguments)


def test_clients_use_the_cluster_of_this_application(monkeypatch: pytest.MonkeyPatch) -> None:
    """The default port, 8400, may belong to another application, whose cluster does not have the jobs of this one."""
    monkeypatch.setattr(default_addresses, "_application", ())
    peercron.Node("127.0.0.1:7500,127.0.0.1:7501", enabled=False)
    assert Client()._connection.addresses == ("http://127.0.0.1:8500", "http://127.0.0.1:8501")
    monkeypatch.setenv("PEERCRON_URL", "http://run:1")
    assert Client()._connection.addresses == ("http://run:1",)


@pytest.mark.parametrize(
    ("options", "environ", "url"),
    [
        (["--tls-cert", "a.pem"], "", "https://a:8400"),
        (["--tls-cert=a.pem"], "", "https://a:8400"),
        ([], "a.pem", "https://a:8400"),
        ([], "", "http://a:8400"),
    ],
)
def test_clients_use_tls_if_the_nodes_do(
    options: list[str], environ: str, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(default_addresses, "_application", ())
    monkeypatch.setenv("PEERCRON_TLS_CERT", environ)
    assert peercron.Node("a:7400", options=options, enabled=False).urls == [url]


def test_clients_ask_the_node_of_their_process_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """If clients always began with the first host, each call of `enqueue` would be slow while that host is down."""
    monkeypatch.setattr(default_addresses, "_application", ())
    node = peercron.Node("a:7400,b:7400", enabled=False)
    node._use_place(Place("b:7400", -1, votes=True))
    assert Client()._connection.addresses == ("http://b:8400", "http://a:8400")


@pytest.mark.parametrize(
    ("platform", "advice"),
    [("darwin", "this is macOS: run the program in a container"), ("win32", "in WSL 2 or a container")],
)
async def test_other_systems_get_advice(
    platform: str, advice: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("sys.platform", platform)
    with pytest.raises(ConfigError, match=advice) as caught:
        async with peercron.Node(data_dir=tmp_path, enabled=True):
            pass
    assert "PEERCRON_EMBEDDED=0" in str(caught.value)
    async with peercron.Node(data_dir=tmp_path, enabled=False) as node:
        assert node.address is None


async def test_a_node_can_be_used_again_but_not_twice_at_the_same_time() -> None:
    """An application may keep its Node in a variable, while its tests start and end the application several times."""
    node = peercron.Node(beside(REFUSING, -HTTP_OFFSET), enabled=False)
    for _ in range(2):
        async with node:
            assert not node.client._connection._closed
            with pytest.raises(RuntimeError, match="this Node runs already: create another one"):
                await node.__aenter__()


async def test_waiting_for_a_leader_ends_with_the_reason() -> None:
    node = peercron.Node(beside(REFUSING, -HTTP_OFFSET), enabled=False)
    with pytest.raises(TimeoutError, match=r"no leader after 0\.01 s: "):
        await node.ready(0.01)
    await node.client.close()


async def test_a_node_is_prepared_while_the_previous_one_still_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A node imports its modules while the previous one still runs, because a start consists mostly of imports."""
    events = []

    async def keep_running(_address: str, _arguments: Any, *, may_prepare: Any, may_start: Any, **_: Any) -> None:
        await may_prepare()
        events.append("prepared")
        await may_start()
        events.append("started")

    monkeypatch.setattr(node_process, "keep_running", keep_running)
    (address,) = free_peers(1)
    node, places = peercron.Node(address, enabled=False), Places(tmp_path, [address])
    previous = places.lock_node(address)
    assert previous is not None
    running = asyncio.create_task(node._run_node(places, address))
    await until(lambda: events)
    assert events == ["prepared"]
    previous.release()
    async with asyncio.timeout(20):
        await running
    assert events == ["prepared", "started"]
    following = places.lock_node(address)
    assert following is not None, "the lock is free when the node has ended"
    following.release()


async def test_a_stand_in_does_not_apply_the_jobs_of_old_code(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise, in a rolling restart, old code would replace the jobs that a new process has just imported."""
    imports = []

    async def keep_running(_address: str, arguments: Any, **_: Any) -> None:
        imports.append("--import" in arguments())

    monkeypatch.setattr(node_process, "keep_running", keep_running)
    node, places = peercron.Node("127.0.0.1:7400", [report], enabled=False), Places(tmp_path, ["127.0.0.1:7400"])
    for stands_in in (False, True):
        await node._run_node(places, "127.0.0.1:7400", stands_in=stands_in)
    assert imports == [True, False]


async def test_a_node_survives_a_moment_without_free_descriptors() -> None:
    """If this error ended the node, the application would run without a node until its next restart."""
    problems = [OSError(24, "Too many open files")]

    def obstacle() -> str:
        if problems:
            raise problems.pop()
        return ""

    await _wait_while(obstacle, "127.0.0.1:7400")
    assert not problems


async def test_a_cancelled_start_leaves_no_node_behind(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node, asked = peercron.Node(data_dir=tmp_path, enabled=True), asyncio.Event()

    async def find_places() -> Places:
        asked.set()
        await asyncio.Event().wait()  # for example, DNS does not answer
        raise AssertionError

    monkeypatch.setattr(node, "_find_places", find_places)
    starting = asyncio.create_task(node.__aenter__())
    await asked.wait()
    starting.cancel()
    await asyncio.wait([starting])
    assert starting.cancelled()
    assert node._task is not None
    assert node._task.done()


async def test_an_unusable_folder_is_an_error_at_the_start(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(OSError, match=r"the node in .*/file/data: Not a directory; .* as data_dir"):
        async with peercron.Node(data_dir=tmp_path / "file" / "data", enabled=True):
            pass


async def test_a_process_that_waits_for_an_address_goes_on_after_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the first search for a free address fails, the application does not start. If a later search fails, the
    application runs already, and the process searches again.
    """

    free = Place("127.0.0.1:7400", -1, votes=True)
    found: list[Place | OSError | None] = []

    def take(_: Places) -> Place | None:
        if isinstance(each := found.pop(0), OSError):
            raise each
        return each

    monkeypatch.setattr(Places, "take", take)
    monkeypatch.setattr(node_module, "RETRY_S", 0.0)
    node, places = peercron.Node(enabled=False), Places(tmp_path, [])
    found += [OSError(24, "Too many open files"), None, OSError(24, "Too many open files"), free]
    with pytest.raises(OSError, match="Too many open files"):
        await node._take(places)
    assert await node._take(places) is free
    await node.client.close()


async def test_an_error_that_was_logged_does_not_disturb_the_end_of_the_program() -> None:
    async def fail() -> None:
        raise ValueError("no node any more")

    node = peercron.Node(enabled=False)
    task = asyncio.create_task(fail())
    await asyncio.wait([task])
    await node._stop_nodes(task)
    await node.client.close()


def test_waiting_in_a_thread_does_not_change_the_order_of_the_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(default_addresses, "_application", ())
    handle = NodeInThread(partial(peercron.Node, beside(REFUSING, -HTTP_OFFSET), enabled=False))
    default_addresses.set_application_addresses(["http://own:8400"])
    with pytest.raises(TimeoutError, match="no leader after"):
        handle.ready(0.01)
    assert default_addresses.application_addresses() == ("http://own:8400",)
