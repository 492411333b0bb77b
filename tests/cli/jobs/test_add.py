"""peercron job add: channels, params and node filters, and the number of the revision that it prints."""

from __future__ import annotations

import re

from tests.cli.conftest import Shell


def test_add_takes_channels_params_and_a_node_filter(shell: Shell) -> None:
    for name in ("ops", "dev", "boss"):
        shell.ok("channel", "set", name, "command", "true")
    shell.ok(
        *("job", "add", "report", "--shell", "true", "--notify", "ops, dev", "--notify", "boss"),
        *("--param", "day=mon", "--param", "query=a=b,c", "--param", "note=", "--where", 'dc == "fra"'),
    )
    shown = shell.json("job", "show", "report")
    assert shown["notify"] == {"to": ["ops", "dev", "boss"]}
    assert shown["params"] == {"day": "mon", "query": "a=b,c", "note": ""}
    assert shown["where"] == 'dc == "fra"'


def test_add_refuses_a_wrong_param_or_node_filter(shell: Shell) -> None:
    for flag, value in (("--param", "day"), ("--param", "1st=x"), ("--where", "dc =")):
        result = shell("job", "add", "report", "--shell", "true", flag, value)
        assert (result.exit_code, flag.removeprefix("--") in result.stderr) == (2, True)
    assert not shell.node.state.jobs


def test_commands_print_the_revision_that_a_rollback_takes(shell: Shell) -> None:
    assert "saved (revision 1, " in shell.ok("job", "add", "report", "--shell", "echo old")
    assert "saved (revision 2, " in shell.ok("job", "add", "report", "--shell", "echo new", "--replace")
    assert re.findall(r"^(revision\w*) +(\d+)$", shell.ok("job", "show", "report"), re.MULTILINE) == [("revision", "2")]
    assert shell.ok("job", "list", "-o", "wide").split()[-1] == "2"
    shown = shell.json("job", "show", "report")
    assert shown["revision"] > shown["revision_number"] == 2
    shell.ok("job", "rollback", "report", "1", "--yes")
    assert shell.json("job", "show", "report")["shell"] == "echo old"
