"""`peercron worker`, and the other commands in a cluster with many workers."""

from __future__ import annotations

import pytest

from peercron.core.commands.members import StopSession
from tests.core.builders import done
from tests.core.fleet import LOCKED, add_fleet, end_patch, lose, start_patch
from tests.core.worker_builders import opening

#: More than one page of the API, in the exhaustive case.
SIZES = [120, pytest.param(2_000, marks=pytest.mark.exhaustive)]


def change(shell, function, *arguments):
    async def run():
        return function(shell.node.state, *arguments)

    return shell.node_does(run())


def screen(shell, *arguments):
    """Return what a command prints, after a check that it is plain text and fits a screen."""
    text = shell(*arguments, COLUMNS="80").output
    assert "\x1b" not in text
    assert len(text.splitlines()) <= 40
    return text


@pytest.mark.parametrize("count", SIZES)
def test_lists_begin_with_counts_and_stay_short(shell, count):
    change(shell, add_fleet, count)
    change(shell, add_fleet, 3, "db")
    change(shell, lose, range(50))
    listed = screen(shell, "worker", "list")
    assert listed.splitlines()[2].split()[:3] == ["web", f"{count - 50}/{count}", "50"]
    assert "and 30 more lost workers" in listed
    assert max(map(len, listed.splitlines())) <= 80
    assert "degraded" in screen(shell, "status").splitlines()[0]
    assert f"workers  {count - 47} of {count + 3} online, 50 lost, in 2 groups" in screen(shell, "top", "--once")
    assert f"group web: 50 of {count:,} workers are lost" in screen(shell, "doctor")
    assert "peercron worker list --group web --state lost" in screen(shell, "report", "--since", "1h")
    assert len(shell.json("worker", "list")) == count + 3
    assert len(shell.ok("worker", "list", "--all").splitlines()) == count + 3 + 5
    chosen = shell.ok("worker", "list", "--state", "offline", "--name", "web-004*", "--tag", "disk=ssd", "-o", "name")
    assert chosen.split() == ["web-0040", "web-0042", "web-0044", "web-0046", "web-0048"]
    assert shell.json("worker", "remove", "--offline", "--group", "web") == {"group": "web", "removed": 50}
    assert "healthy" in screen(shell, "status").splitlines()[0]


@pytest.mark.parametrize("count", SIZES)
def test_a_run_on_all_workers_is_summed_up(shell, count):
    change(shell, add_fleet, count)
    run_id = change(shell, start_patch, count)
    assert f"{count - 3:,} of {count:,} workers of group web can take a run" in screen(shell, "job", "explain", "patch")
    assert "30 may fail" in screen(shell, "run", "show", run_id)
    change(shell, end_patch, run_id, count)
    shown = screen(shell, "run", "show", run_id)
    assert max(map(len, shown.splitlines())) <= 80
    for text in (shown, screen(shell, "run", "logs", run_id)):
        assert f"exit code 100: {LOCKED}\n" in text
        assert f"peercron run retry {run_id} --failed" in text
    assert f"/{count - 1} ok" in screen(shell, "run", "list")
    assert [row["n"] for row in shell.json("run", "shards", run_id)] == list(range(count - 1))
    assert LOCKED in screen(shell, "run", "shards", run_id, "--node", "web-0051")
    assert len(shell.json("run", "shards", run_id, "--state", "lost")) == 2
    for node, found in (("web-0001", 1), ("web-0110", 1), ("n1", 0)):
        assert len(shell.json("run", "list", "--node", node)) == found
    assert f"{count - 3} nodes" in screen(shell, "run", "list", "--since", "1h")


def test_one_worker_is_shown_drained_confirmed_down_and_removed(shell):
    change(shell, add_fleet, 3)
    change(shell, done, opening("web-0000", 2, tags=(("note", "\x1b[2J\nstate  fine"),), version="\x1b[31m"))
    assert "\n  " not in screen(shell, "worker", "show", "web-0000")
    screen(shell, "worker", "list", "-o", "wide")
    assert [row["drained"] for row in shell.json("worker", "drain", "web-0000", "web-0001", "--wait")] == [True, True]
    assert shell.json("worker", "undrain", "web-0001.1")[0]["drained"] is False
    assert shell("worker", "confirm-down", "web-0002").exit_code == 6
    change(shell, done, StopSession("web-0002.1", 1))
    change(shell, lose, [2])
    assert shell.json("worker", "show", "web-0002")["state"] == "stopped"
    assert shell.json("worker", "confirm-down", "web-0002") == {"name": "web-0002", "lost": 0}
    assert shell.json("worker", "remove", "web-0002")["removed"] == "web-0002"
    assert shell("worker", "show", "web-0002").exit_code == 3


@pytest.mark.parametrize("verb", ["drain", "undrain", "remove", "confirm-down"])
def test_a_command_for_the_other_kind_of_node_names_the_right_one(shell, verb):
    change(shell, add_fleet, 1)
    before = shell.node.state.index
    assert "peercron worker drain|" in shell("member", verb, "web-0000").stderr
    assert "use `peercron member`" in shell("worker", verb, "n1").stderr
    assert shell.node.state.index == before


def test_remove_needs_one_name_or_a_known_group(shell):
    change(shell, add_fleet, 1)
    for arguments in ((), ("--offline",), ("--group", "web"), ("web-0000", "--offline", "--group", "web")):
        assert shell("worker", "remove", *arguments).exit_code == 2
    assert "the groups are web" in shell("worker", "remove", "--offline", "--group", "wbe").stderr
    assert len(shell.node.state.workers) == 1


def test_the_failures_of_a_small_run_are_grouped_too(shell):
    change(shell, add_fleet, 8)
    run_id = change(shell, start_patch, 8)
    change(shell, end_patch, run_id, 8)
    shown = screen(shell, "run", "show", run_id)
    assert "shard 0 " in shown
    assert f"exit code 100: {LOCKED}\n" in shown
    assert f"peercron run retry {run_id} --failed" in shown
    assert shown.count("left out  ") == 1


def test_the_group_belongs_to_the_token(shell):
    assert "its token names the group" in shell("worker", "--group", "web").output
    assert "needs --group NAME" in shell("token", "create", "hosts", "--scope", "worker").output
