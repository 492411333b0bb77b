"""The commands `peercron channel` and `peercron alert`."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.cli.errors import DEGRADED, FAILED
from peercron.core.model.alerts import OpenAlert, ProblemKind
from tests.cli.conftest import Shell


@pytest.mark.processes
def test_a_channel_is_set_tested_listed_and_deleted(shell: Shell, tmp_path: Path) -> None:
    target = f"cat > {tmp_path}/got; echo received"
    shell.ok("channel", "set", "ops", "command", target, "--digest", "07:00", "--quiet-hours", "22:00-07:00")
    assert shell.ok("channel", "test", "ops") == "sent by n1: received\n"
    assert "Nothing is wrong" in (tmp_path / "got").read_text()
    assert shell.json("channel", "list")[0]["quiet"] == "22:00-07:00"
    assert shell("channel", "set", "ops", "command", "exit 3", "--digest", "7 am").exit_code == 2
    shell.ok("channel", "set", "ops", "command", "echo no; exit 3")
    assert shell("channel", "test", "ops").exit_code == FAILED
    assert shell.ok("channel", "rm", "ops") == 'channel "ops" deleted\n'


@pytest.mark.parametrize("target", ["nobody", "ops@example.org, nobody"])
def test_a_mail_channel_refuses_an_address_without_a_domain(shell: Shell, target) -> None:
    result = shell("channel", "set", "ops", "mail", target)
    assert (result.exit_code, "nobody@localhost" in result.output, shell.node.state.channels) == (2, True, {})


def test_job_add_makes_a_job_quiet_with_an_empty_notify(shell: Shell) -> None:
    shell.ok("job", "add", "backup", "--shell", "exit 1", "--notify", "")
    assert shell.json("job", "show", "backup")["notify"] == {"to": []}


def test_open_problems_are_listed_with_silences(shell: Shell) -> None:
    assert shell("alert", "list").exit_code == 0
    shell.ok("job", "add", "backup", "--shell", "exit 1")
    run_id = shell.json("job", "run", "backup")["id"]
    shell.node_does(shell.node.start_attempt(run_id))
    shell.node_does(shell.node.finish_attempt(run_id, exit_code=1))
    assert "silent until" in shell.ok("alert", "silence", "back*", "--for", "2h", "--why", "new disks")
    listed = shell("alert", "list")
    assert listed.exit_code == DEGRADED
    assert listed.stdout.splitlines()[1].split()[:2] == ["backup", "failed"]
    assert listed.stdout.splitlines()[-2].endswith(": back*: new disks")
    assert listed.stdout.splitlines()[-1] == "alerts about the cluster go to nobody"
    assert shell.ok("alert", "silence", "back*", "--for", "0s") == "no longer silent: back*\n"


def test_a_second_silence_says_that_the_longer_one_stays(shell: Shell) -> None:
    first = shell.json("alert", "silence", "backup", "--for", "7d")
    assert shell.json("alert", "silence", "backup") == first | {"earlier_until": first["until"]}
    assert "its longer silence stays" in shell.ok("alert", "silence", "backup")
    assert "stays" not in shell.ok("alert", "silence", "backup", "--for", "8d")


def test_silence_and_route_print_their_result_for_programs(shell: Shell) -> None:
    shell.ok("channel", "set", "ops", "command", "true")
    assert shell.json("alert", "route", "cluster", "ops") == {"channels": ["ops"]}
    assert shell.ok("alert", "route", "cluster", "ops", "-o", "name") == "ops\n"
    assert shell.json("alert", "silence", "back*", "--for", "0s") == {"pattern": "back*", "until": None}
    assert shell.ok("alert", "silence", "back*", "-o", "name") == "back*\n"


@pytest.mark.processes
def test_channel_test_prints_the_name_of_the_channel(shell: Shell) -> None:
    shell.ok("channel", "set", "ops", "command", "true")
    assert shell("channel", "test", "ops", "-o", "name").stdout == "ops\n"


def test_the_end_of_a_silence_is_a_date_also_on_a_terminal(shell: Shell) -> None:
    for command in (("silence", "back*"), ("list",)):
        assert "silent until 2027-" in shell.ok("alert", *command, "--color", "always")


def test_a_token_that_expires_soon_is_listed_and_changes_no_exit_code(shell: Shell) -> None:
    state = shell.node.state
    state.problems["token_expires ci"] = OpenAlert(ProblemKind.TOKEN_EXPIRES, "ci", state.now_ms, state.now_ms, 1)
    assert "expires soon" in shell.ok("alert", "list")
