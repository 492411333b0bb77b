"""No command takes only the last of several values of an option in silence."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import click

from peercron.cli.cluster.run_worker import worker
from peercron.cli.options import common
from peercron.cli.repeated_options import check_repeated_options
from peercron.cli.root import COMMANDS, cli
from tests.cli.conftest import Shell

GLOBAL = {param.opts[-1] for param in click.command()(common()(lambda: None)).params}


def commands(words: list[str], command: click.Command | None) -> Iterator[tuple[list[str], click.Command]]:
    assert command is not None
    yield words, worker if words == ["worker"] else command
    for name, each in getattr(command, "commands", {}).items():
        yield from commands([*words, name], each)


def test_only_global_options_and_the_settings_of_a_daemon_take_the_last_value() -> None:
    root, overriding = click.Context(cli), set[str]()
    for name in COMMANDS:
        first = cli.get_command(root, name)
        assert first is not None
        for words, command in commands([name], first):
            for param in command.params:
                if not isinstance(param, click.Option) or param.is_flag or param.count or param.multiple:
                    continue
                with suppress(click.UsageError):
                    check_repeated_options(root, first, [*words, param.opts[0], "1", param.opts[-1], "2"])
                    overriding |= set() if param.opts[-1] in GLOBAL else {" ".join(words)}
    assert overriding == {"node", "worker", "config show"}


def test_a_change_with_two_values_for_one_option_is_refused(shell: Shell) -> None:
    result = shell("job", "add", "x", "--every", "1h", "--shell", "backup", "--shell=s3cret")
    assert (result.exit_code, "--shell takes one value" in result.stderr) == (2, True)
    assert "s3cret" not in result.output
    assert not shell.node.state.jobs


def test_equal_values_and_the_options_of_an_alias_are_accepted(shell: Shell) -> None:
    job = ("x", "--every", "1h", "--shell", "a", "--shell", "a")
    result = shell("-o", "wide", "job", "add", *job, "-o", "json", "--output", "name")
    assert (result.exit_code, result.stdout, result.stderr) == (0, "x\n", "")


def test_a_filter_with_two_values_is_refused(shell: Shell) -> None:
    result = shell("job", "list", "--tag", "a", "--tag", "b")
    assert (result.exit_code, "--tag takes one value" in result.stderr) == (2, True)


def test_the_options_of_a_program_under_a_lock_are_its_own() -> None:
    root = click.Context(cli)
    lock = cli.get_command(root, "lock")
    assert lock is not None
    check_repeated_options(root, lock, ["lock", "acquire", "x", "--ttl", "1m", "--", "program", "--ttl", "2m"])
