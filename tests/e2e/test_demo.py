"""`peercron demo` runs jobs, survives the death of its leader, checks itself, and removes its nodes and files."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from peercron.cli.cluster.demo.nodes import DemoNode
from peercron.cli.cluster.demo.scenario import Scenario
from peercron.system.net.address import split_address
from tests.e2e.processes import entries, wait_for


def children(pid: int) -> set[int]:
    """Return the pids of the direct children of a process."""
    return {int(text) for text in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()}


def has_ended(pid: int) -> bool:
    return (
        not Path(f"/proc/{pid}").exists() or Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    )


def start_demo(*args: str, folder: Path) -> subprocess.Popen[str]:
    environ = os.environ | {"TMPDIR": str(folder)}
    command = [sys.executable, "-m", "peercron", "demo", *args]
    # Background commands of a shell ignore SIGINT. If the tests run in the background, the demo would ignore it, too.
    restore_sigint = partial(signal.signal, signal.SIGINT, signal.SIG_DFL)
    return subprocess.Popen(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=environ,
        preexec_fn=restore_sigint,  # noqa: PLW1509 there is no second thread that could hold a lock
    )


def test_the_demo_misses_and_repeats_no_slot_when_its_leader_is_killed(tmp_path: Path) -> None:
    demo = start_demo("--for", "14s", "--kill-leader-at", "5s", "--json", folder=tmp_path)
    out, messages = demo.communicate(timeout=110)
    assert demo.returncode == 0, messages
    summary = json.loads(out)
    assert summary["ok"]
    assert (summary["missing"], summary["doubled"]) == ([], [])
    assert summary["slots"] >= 25
    assert [node["name"] for node in summary["nodes"]] == ["n1", "n2", "n3"]
    assert all(node["runs"] for node in summary["nodes"])
    (takeover,) = summary["takeovers"]
    assert takeover["leader"] != takeover["killed"]
    assert "hello from n" in messages
    assert "attempt 2 of a report" in messages
    assert summary["second_attempts"] >= sum("  attempt 2  " in line for line in messages.splitlines())
    assert "these jobs fail on purpose: billing/charge" in messages
    assert "on purpose: OperationalError" in messages
    assert "\x1b" not in messages
    assert list(tmp_path.iterdir()) == []


def test_by_default_the_demo_shows_a_few_runs_the_kill_and_that_the_work_goes_on(tmp_path: Path) -> None:
    demo = start_demo("--for", "12s", "--kill-leader-at", "5s", folder=tmp_path)
    out, messages = demo.communicate(timeout=110)
    assert demo.returncode == 0, out + messages
    before, after = out.split("(kill -9)")
    assert 1 <= before.count("hello from") <= 3
    assert 1 <= after.count("hello from") <= 6
    assert "attempt 2 of a report" in after
    assert "on purpose: OperationalError" not in out


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_demo_ends_its_nodes(number: signal.Signals, tmp_path: Path) -> None:
    demo = start_demo("--nodes", "1", folder=tmp_path)
    assert demo.stdout is not None
    for line in demo.stdout:
        if "hello from n1" in line and "echo" not in line:
            break
    nodes = children(demo.pid)
    assert nodes
    demo.send_signal(number)
    out, messages = demo.communicate(timeout=60)
    assert demo.returncode == 0, out + messages
    assert "every slot is in the ledger exactly once" in out
    assert all(has_ended(pid) for pid in nodes)
    assert list(tmp_path.iterdir()) == []


def test_a_killed_demo_leaves_no_nodes_behind(tmp_path: Path) -> None:
    demo = start_demo("--nodes", "1", "--keep", folder=tmp_path)
    assert demo.stdout is not None
    for line in demo.stdout:
        if "leads term" in line:
            break
    nodes = children(demo.pid)
    demo.kill()
    demo.communicate()
    wait_for(lambda: all(has_ended(pid) for pid in nodes), "the nodes to end")


def test_the_demo_restarts_a_node_that_the_user_has_killed(tmp_path: Path) -> None:
    demo = start_demo("--for", "6s", folder=tmp_path)
    assert demo.stdout is not None
    for line in demo.stdout:
        if "end with Ctrl-C" in line:
            break
    assert children(demo.pid), demo.communicate()
    os.kill(min(children(demo.pid)), signal.SIGKILL)
    out, messages = demo.communicate(timeout=110)
    assert demo.returncode == 0, out + messages
    assert "was killed, and restarts in" in out
    assert "is restarted" in out
    assert "every slot is in the ledger exactly once" in out


def test_the_demo_ends_with_a_message_when_its_node_has_ended(tmp_path: Path) -> None:
    demo = start_demo("--nodes", "1", folder=tmp_path)
    assert demo.stdout is not None
    for line in demo.stdout:
        if "end with Ctrl-C" in line:
            break
    (node,) = children(demo.pid)
    os.kill(node, signal.SIGKILL)
    out, _ = demo.communicate(timeout=60)
    assert (demo.returncode, "n1 ended" in out) == (1, True), out


def test_the_shop_fails_in_its_first_minute_and_can_be_repaired(tmp_path: Path) -> None:
    demo = start_demo("--nodes", "1", folder=tmp_path)
    assert demo.stdout is not None

    def line_with(*texts: str) -> str:
        return next(line for line in demo.stdout if all(text in line for text in texts))

    def peercron(*args: str) -> str:
        command = [sys.executable, "-m", "peercron", "--addr", address, *args]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=30).stdout

    try:
        address = line_with("open http://").split()[1]
        line_with("etl/publish", " ok ")
        # The newest run may have just begun: the job has a slot every 30 s.
        *_, first = entries(json.loads(peercron("run", "list", "--job", "shop/reindex", "-o", "json")))
        assert "batch 2 of 50" in peercron("run", "logs", first["id"])
        line_with("etl/fx-rates", "on purpose: JSONDecodeError")
        peercron("job", "rollback", "billing/charge", "1", "--yes")
        line_with("billing/charge", " ok ")
    finally:
        demo.terminate()
        out, messages = demo.communicate(timeout=60)
    assert demo.returncode == 0, out + messages
    assert "not checked: billing/charge, which was changed" in out


@pytest.mark.parametrize("address", ["peer", "http"])
def test_the_demo_moves_to_other_ports_if_a_program_takes_one_before_its_node_listens(address, monkeypatch) -> None:
    start, taken = DemoNode.start, []

    def start_late(node: DemoNode) -> None:
        if not taken:
            taken.append(socket.create_server(split_address(getattr(node, address))))
        start(node)

    monkeypatch.setattr(DemoNode, "start", start_late)
    try:
        assert Scenario(nodes=1, for_s=1.0, kill_at_s=None, as_json=False, keep=False).run() == 0
    finally:
        taken[0].close()
