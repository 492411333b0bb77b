"""A name without its namespace gets a hint, and so does a job in the place of a command."""

from __future__ import annotations

import shlex

import click
import pytest

from peercron.cli.root import cli
from tests.cli.conftest import Shell

#: The words that follow the name, where a command needs some.
REST = {
    "job backfill": "--from 2026-12-01 --to 2026-12-02",
    "job move": "other",
    "queue move": "crm/mailer",
    "queue ack": "1",
    "queue nack": "1",
    "queue cancel": "1",
    "queue reschedule": "1",
    "lock release": "1",
}
#: These commands create what they are given, so any name is right.
CREATING = {"job add", "queue put", "queue set", "lock acquire"}


@pytest.fixture
def crm(shell: Shell) -> Shell:
    shell.ok("job", "add", "crm/mail", "--shell", "true")
    shell.ok("job", "add", "crm/mailer", "--shell", "true")
    shell.ok("queue", "put", "crm/mail", "1")
    shell.ok("lock", "acquire", "crm/mail")
    shell.ok("state", "put", "crm:mail", "1")
    return shell


def commands_with_a_name(group: str) -> list[str]:
    found = cli.get_command(click.Context(cli), group)
    assert isinstance(found, click.Group)
    return [
        f"{group} {name}"
        for name, command in found.commands.items()
        if any(isinstance(each, click.Argument) and each.name in ("name", "names") for each in command.params)
    ]


@pytest.mark.parametrize(("group", "kind"), [("job", "job"), ("flow", "job"), ("queue", "queue"), ("lock", "lock")])
def test_each_command_with_a_name_gives_the_hint(crm: Shell, group: str, kind: str) -> None:
    commands = [each for each in commands_with_a_name(group) if each not in CREATING]
    results = {each: crm(*each.split(), "mail", *REST.get(each, "").split()) for each in commands}
    hint = f"  did you mean the {kind} crm/mail?\n"
    assert results
    assert {each: result.output for each, result in results.items() if not result.stderr.endswith(hint)} == {}


@pytest.mark.parametrize(
    ("command", "hint"),
    [
        *(
            (command, "did you mean the job crm/mail?")
            for command in (
                "run list --job mail",
                "run list --job mail --since 1h",
                "flow list --job mail",
                "logs grep x --job mail",
                "health mail",
                "alert silence mail",
                "events --name mail",
                "job explain mail --at 02:00",
                "job show billing/mail",
                "job pause crm/mailer mail",
                "job add report --after mail --shell true",
            )
        ),
        ("state get mail", "did you mean the key crm:mail?"),
        ("state get crm/mail", "did you mean the key crm:mail?"),
        ("state rm mail", "did you mean the key crm:mail?"),
        ("run logs mail", "crm/mail is a job; to find the ids of its runs: peercron job runs crm/mail"),
        ("job logs 1f/m512", "1f/m512 looks like the id of a run: peercron run show 1f/m512"),
    ],
)
def test_filters_keys_and_ids_get_hints_too(crm: Shell, command: str, hint: str) -> None:
    result = crm(*command.split())
    assert result.stderr.splitlines()[-1:] == [f"  {hint}"], result.output
    assert hint not in result.stdout


def test_a_hint_changes_no_exit_code_and_is_not_for_programs(crm: Shell) -> None:
    assert [crm(*each.split()).exit_code for each in ("job show mail", "lock show mail", "queue get mail")] == [3, 0, 3]
    for flags in (("-o", "json"), ("-o", "name"), ("-q",)):
        assert "crm" not in crm("job", "show", "mail", *flags).output


def test_a_name_that_exists_gets_no_hint(crm: Shell) -> None:
    crm.ok("job", "add", "mail", "--shell", "true")
    crm.ok("queue", "set", "mail")
    for command in ("job runs mail", "flow show mail", "queue get mail", "job show mai", "job show crm/"):
        assert "did you mean" not in crm(*command.split()).output


def test_a_hint_names_only_some_of_many_namespaces(shell: Shell) -> None:
    for namespace in "abcdefg":
        shell.ok("job", "add", f"{namespace}/mail", "--shell", "true")
    assert shell("job", "show", "mail").stderr.endswith("d/mail or e/mail, or one of 2 more?\n")


def test_a_token_of_one_namespace_learns_nothing_about_the_others(crm: Shell) -> None:
    admin = crm.ok("token", "create", "admin", "--scope", "admin").strip()
    flags = ("--scope", "worker", "--group", "shop", "--namespace", "shop")
    token = crm.ok("token", "create", "shop", *flags, PEERCRON_TOKEN=admin).strip()
    for command in ("state get shop:mail", "queue get shop/mail", "lock show shop/mail"):
        allowed, limited = (crm(*command.split(), PEERCRON_TOKEN=each) for each in (admin, token))
        assert "crm" in allowed.stderr
        assert ("crm" in limited.output, "denied" in limited.output) == (False, False)
        assert limited.exit_code == allowed.exit_code


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("logs crm/mail", ["job logs crm/mail"]),
        ("logs -f crm/mail", ["job logs -f crm/mail"]),
        ("logs 1f/m512", ["run logs 1f/m512"]),
        ("run crm/mail --param 'to=a b'", ["job run crm/mail --param 'to=a b'"]),
        ("run 1f/1766019600000", ["run show 1f/1766019600000"]),
        ("run lsit", ["job run lsit", "run list"]),
    ],
)
def test_a_name_in_the_place_of_a_command_names_the_command_and_runs_nothing(
    crm: Shell, typed: str, meant: list[str]
) -> None:
    result = crm(*shlex.split(typed))
    assert result.exit_code == 2
    assert result.stderr.partition("Did you mean:\n")[2].splitlines() == [f"  peercron {each}" for each in meant]
    assert crm.json("run", "list") == []
