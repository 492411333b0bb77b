"""The start of a node, and the socket at which it listens. Here, the node is a shell script."""

from __future__ import annotations

import os
import socket
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from peercron.client.launcher import node_process, node_socket, node_spec
from peercron.client.launcher.node_process import NodeStarter, leave_refusal
from peercron.client.launcher.node_spec import reason_to_replace
from peercron.client.node_directory import SOCKET, START_LOCK, is_locked
from peercron.clock import ManualClock
from peercron.embedded.peers import read_peers
from tests.e2e.processes import wait_for


def spec(peers=None, options=()):
    return node_spec.node_spec(read_peers(peers, None, {}), options, leaves=False)


@pytest.fixture
def script(tmp_path, monkeypatch):
    program = tmp_path / "python"
    program.touch(0o700)
    monkeypatch.setattr(sys, "executable", str(program))
    monkeypatch.setattr(node_process, "_children", [])
    yield lambda text: program.write_text(f"#!/bin/sh\n{text}\n")
    for child in node_process._children:
        child.kill()
        child.wait()


@pytest.mark.processes
def test_one_of_32_starters_starts_a_node_which_inherits_the_lock(script, tmp_path) -> None:
    script("exec sleep 60")
    starters = [NodeStarter(tmp_path / "data", spec()) for _ in range(32)]
    with ThreadPoolExecutor(32) as pool:
        assert sum(pool.map(NodeStarter.try_start, starters)) == 1
    assert is_locked(tmp_path / "data" / START_LOCK)
    (node,) = node_process._children
    node.kill()
    node.wait()
    assert not is_locked(tmp_path / "data" / START_LOCK)
    assert node_socket.connect(tmp_path / "data") is None


@pytest.mark.processes
def test_a_node_inherits_neither_sockets_nor_pipes_nor_the_unit_of_its_application(
    script, tmp_path, monkeypatch
) -> None:
    script("exec sleep 60")
    monkeypatch.setenv("NOTIFY_SOCKET", "/run/notify")
    monkeypatch.syspath_prepend(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.set_inheritable(True)  # as Gunicorn does
        assert NodeStarter(tmp_path, spec()).try_start()
        inherited = os.readlink(f"/proc/self/fd/{server.fileno()}")
    pid = node_process._children[0].pid
    wait_for(
        lambda: Path(f"/proc/{pid}/wchan").read_text() != "0" and b"sleep" in Path(f"/proc/{pid}/comm").read_bytes(),
        "the node",
    )
    files = [os.readlink(each) for each in Path(f"/proc/{pid}/fd").iterdir()]
    assert inherited not in files
    assert [file.partition(":")[0] for file in files if ":[" in file] == ["socket"], "only its own listener"
    environ = dict(line.split("=", 1) for line in Path(f"/proc/{pid}/environ").read_text().split("\0") if line)
    assert "NOTIFY_SOCKET" not in environ
    assert str(tmp_path) not in environ["PYTHONPATH"].split(":")
    assert os.getsid(pid) == pid


@pytest.mark.processes
def test_a_failing_node_is_reported_once_and_restarted_after_growing_pauses(
    script, tmp_path, monkeypatch, caplog
) -> None:
    script("echo 'peercron: the disk is full' >&2; exit 1")
    clock = ManualClock(monotonic=100.0)
    for module in (node_process, node_spec):
        monkeypatch.setattr(module, "SystemClock", lambda: clock)
    first, second = NodeStarter(tmp_path, spec()), NodeStarter(tmp_path, spec())
    clock.advance(1)
    for pause_s in (1, 2, 4):
        assert first.try_start()
        assert wait_for(first.exit_status, "the end of the node") == 1
        clock.advance(pause_s - 0.25)
        assert not first.try_start()
        assert not second.try_start()
        clock.advance(0.25)
    assert caplog.text.count("the disk is full") == 3
    assert first.try_start()
    wait_for(first.exit_status, "the end of the node")
    clock.advance(0.25)
    assert NodeStarter(tmp_path, spec()).try_start(), "a new process may bring the remedy"


@pytest.mark.processes
def test_after_a_failed_node_a_process_with_other_settings_starts_the_next_one_first(
    script, tmp_path, monkeypatch
) -> None:
    """Otherwise processes with wrong options can win each start, and an older process with valid ones runs no job."""
    script("exit 2")
    clock = ManualClock(monotonic=100.0)
    for module in (node_process, node_spec):
        monkeypatch.setattr(module, "SystemClock", lambda: clock)
    older = NodeStarter(tmp_path, spec())
    wrong, sibling = (NodeStarter(tmp_path, spec(options=["--log-levle", "info"])) for _ in range(2))
    clock.advance(1)
    assert wrong.try_start()
    assert wait_for(wrong.exit_status, "the end of the node") == 2
    clock.advance(0.5)
    assert [starter.try_start() for starter in (wrong, sibling, older)] == [False, False, True]
    assert wait_for(older.exit_status, "the end of the node") == 2
    clock.advance(0.75)
    assert not wrong.try_start(), "if both settings fail, the pauses still grow"
    clock.advance(0.25)
    assert [starter.try_start() for starter in (older, wrong)] == [False, True]
    last_s, pause_s = map(float, (tmp_path / START_LOCK).read_bytes()[:100].split())  # as release 0.6.0 reads it
    assert (last_s, pause_s) == (102.5, 4)


def test_the_socket_is_private_and_works_with_a_long_path(tmp_path) -> None:
    folder = tmp_path / ("long" * 50)
    folder.mkdir()
    with node_socket.listen(folder), node_socket.connect(folder) as connection:
        assert node_socket.peer_of(connection) == (os.getpid(), os.geteuid())
    assert stat.S_IMODE((folder / SOCKET).stat().st_mode) == 0o600


@pytest.mark.processes
def test_a_forked_child_does_not_keep_its_parent_attached() -> None:
    ours, theirs = socket.socketpair()
    release_read, release_write = os.pipe()
    with node_process.closed_in_children(ours.fileno()):
        if not (pid := os.fork()):
            os.read(release_read, 1)
            os._exit(0)
    try:
        ours.close()
        theirs.settimeout(10)
        assert theirs.recv(1) == b""
    finally:
        os.write(release_write, b"x")
        os.waitpid(pid, 0)
        theirs.close()
        os.close(release_read)
        os.close(release_write)


def test_python_is_found_under_a_server_that_embeds_it(monkeypatch) -> None:
    monkeypatch.setattr(sys, "executable", "/usr/bin/uwsgi")
    assert Path(node_process.interpreter()).name.startswith("python3.")


@pytest.mark.parametrize(
    ("version", "digest", "began_s", "replaces"),
    [
        ("0.4.0", "same", 9.0, False),
        ("0.4.0", "other", 9.0, True),
        ("0.4.0", "other", 1.0, False),
        ("0.10.0", "other", 1.0, True),
        ("0.4.0.dev0", "other", 9.0, False),
        ("0.4.0rc1", "other", 9.0, False),
        ("0.4.0.post1", "same", 1.0, True),
        ("0.4.0+shop.1", "same", 1.0, True),
        ("0.4", "other", 9.0, True),
        ("no version", "other", 9.0, False),
    ],
)
def test_a_newer_release_or_a_newer_process_with_other_settings_replaces_the_node(
    version, digest, began_s, replaces
) -> None:
    running = {"version": "0.4.0", "digest": "same", "began_s": 5.0}
    assert bool(reason_to_replace(running, {"version": version, "digest": digest, "began_s": began_s})) is replaces


def test_all_that_a_node_reads_at_its_start_changes_the_digest(tmp_path, monkeypatch) -> None:
    secret = tmp_path / "secret"
    options = [f"--secret-file={secret}"]
    found = [spec(), spec("127.0.0.1:7500"), spec(options=options)]
    secret.write_text("rotated")
    found.append(spec(options=options))
    monkeypatch.setenv("PEERCRON_LOG_LEVEL", "info")
    found.append(spec())
    assert len({each["identity"]["digest"] for each in found}) == len(found)
    monkeypatch.setenv("DATABASE_URL", "other")
    assert spec()["identity"]["digest"] == found[-1]["identity"]["digest"]


def test_a_refusal_outlasts_another_start_and_reaches_only_the_processes_that_had_asked(tmp_path):
    wrong, other = spec(options=["--wrong"]), spec()
    (tmp_path / "node.stderr").touch()
    with open(tmp_path / START_LOCK, "w+b") as lock:
        leave_refusal(lock.fileno(), wrong, "no such option")
        assert NodeStarter(tmp_path, spec())._record_start(lock.fileno())
    found = [NodeStarter(tmp_path, each).take_refusal() for each in (wrong, other, spec(options=["--wrong"]))]
    assert found == ["no such option", "", ""]
