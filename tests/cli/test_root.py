"""The root command: starts fast, has help for every command, and starts a node with `peercron --peers …`."""

from __future__ import annotations

import asyncio
import errno
import os
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from typing import Any

import click
import pytest
from click.testing import CliRunner

from peercron import __version__
from peercron.cli.jobs.add import add
from peercron.cli.options import Options
from peercron.cli.root import COMMANDS, SECTIONS, cli
from peercron.consensus.journal import JournalDamaged
from tests.client.refused_addresses import REFUSING
from tests.reserved_ports import free_port

#: In a list of commands, each summary has room for this many columns if the terminal has 80.
SUMMARY_WIDTH = 62
#: Packages that most commands do not need. Loading them would make each command start slowly.
HEAVY = {
    "aiohttp",
    "pysyncobj",
    "msgpack",
    "msgspec",
    "croniter",
    "asyncio",
    "rich",
    "peercron.node",
    "peercron.http_api",
}
PROGRAM = """
import sys
from peercron.cli.root import cli
try:
    cli(sys.argv[1:])
except SystemExit:
    pass
print("LOADED", *sorted(sys.modules), file=sys.stderr)
"""


def loaded(*args: str) -> set[str]:
    """Return the modules that a command has loaded."""
    finished = subprocess.run([sys.executable, "-c", PROGRAM, *args], capture_output=True, text=True, check=True)
    return set(finished.stderr.rpartition("LOADED")[2].split())


def test_a_terminal_without_utf_8_gets_escapes() -> None:
    result = CliRunner(charset="iso-8859-1").invoke(cli, ["--help"])
    assert (result.exit_code, r"--addr URL[,URL\u2026]" in result.stdout) == (0, True)


def test_a_jobs_toml_is_utf_8_in_any_terminal(tmp_path: Path) -> None:
    (tmp_path / "crontab").write_text("5 4 * * * echo …\n")
    args = ["crontab", "import", "--of-user", "--user", "ops", str(tmp_path / "crontab")]
    result = CliRunner(charset="iso-8859-1").invoke(cli, args)
    assert (result.exit_code, "echo …".encode() in result.stdout_bytes) == (0, True)


@pytest.mark.processes
@pytest.mark.parametrize(
    "args",
    [
        ("--help",),
        ("job", "add", "--help"),
        ("version",),
        ("node", "--help"),
        ("status", "--addr", "REFUSING"),
        ("job", "list", "--addr", "REFUSING"),
        ("apply", "-f", "/dev/null", "--addr", "REFUSING"),
        ("run", "logs", "x", "--addr", "REFUSING"),
        ("snapshot", "inspect", "/dev/null"),
        ("snapshot", "save", "/dev/null/x", "--addr", "REFUSING"),
        ("completion", "bash"),
    ],
    ids=" ".join,
)
def test_client_commands_load_no_node(args: tuple[str, ...]) -> None:
    modules = loaded(*(REFUSING if arg == "REFUSING" else arg for arg in args))
    assert "peercron.cli.root" in modules
    assert not modules & HEAVY


@pytest.mark.processes
def test_help_loads_no_command() -> None:
    assert not {
        name
        for name in loaded("--help")
        if name in ("peercron.cli.jobs.commands", "peercron.cli.cluster.run_node", "http.client")
    }


def test_help_lists_each_command_once_under_its_task_and_before_the_options() -> None:
    text = CliRunner().invoke(cli, ["--help"], terminal_width=78).stdout  # click's width on a terminal of 80 columns
    paragraphs = [paragraph.splitlines() for paragraph in text.partition("\n\nOptions:\n")[0].split("\n\n")]
    paragraphs = [lines for lines in paragraphs if lines[0] != "  Examples:"]
    listed = {heading: [row.split()[0] for row in rows] for heading, *rows in paragraphs if heading.endswith(":")}
    assert listed == {f"{heading}:": list(commands) for heading, commands in SECTIONS.items()}
    assert sum(map(len, listed.values())) == len(COMMANDS)
    assert [line for line in text.splitlines() if len(line) > 80] == []


def test_help_begins_with_examples_and_the_six_commands_of_the_first_hour() -> None:
    examples, _, rest = CliRunner().invoke(cli, ["--help"]).stdout.partition("Start here:\n")
    first = [row.split()[0] for row in rest.partition("\n\n")[0].splitlines()]
    assert first == ["demo", "service", "crontab", "job", "channel", "status"]
    assert "crontab import" in examples
    assert "--schedule '15 1 * * *'" in examples


def test_the_help_of_job_add_lists_six_options_first_and_each_option_once() -> None:
    text = CliRunner().invoke(cli, ["job", "add", "--help"]).stdout.partition("Common options:")[2]
    common, others = (re.findall(r"(?m)^  (?:-h, )?(--[\w-]+)", part) for part in text.split("Other options:"))
    assert common == ["--schedule", "--tz", "--shell", "--script", "--retry", "--notify"]
    shown = [each.opts[0] for each in add.params if isinstance(each, click.Option) and not each.hidden]
    assert sorted(common + others) == sorted([*shown, "--help"])


@pytest.mark.parametrize("name", COMMANDS)
def test_each_command_is_there_and_has_help(name: str) -> None:
    result = CliRunner().invoke(cli, [name, "-h"])
    assert result.exit_code == 0
    assert "Usage: peercron" in result.output


def all_commands() -> list[tuple[str, click.Command]]:
    found = []
    for name, lazy in COMMANDS.items():
        module, _, attribute = lazy.where.partition(":")
        command = getattr(import_module(module), attribute)
        subcommands = command.commands if isinstance(command, click.Group) else {}
        found += [(name, command), *((f"{name} {sub}", each) for sub, each in subcommands.items())]
    return found


@pytest.mark.parametrize(("name", "command"), all_commands(), ids=[name for name, _ in all_commands()])
def test_each_command_has_help_that_fits_its_list(name: str, command: click.Command) -> None:
    assert command.help, name
    summary = command.get_short_help_str(SUMMARY_WIDTH)
    assert summary, name
    assert not summary.endswith("..."), summary
    output = CliRunner().invoke(cli, [*name.split(), "--help"]).output
    assert "\b" not in output, "click did not recognize a paragraph marker"
    assert "\\b" not in output, "the docstring is a raw string, so its marker is printed"


def test_without_arguments_it_prints_help_and_exits_with_2() -> None:
    result = CliRunner().invoke(cli, [])
    assert result.exit_code == 2
    assert "Usage: peercron" in result.stderr


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (("stats",), "status"),
        (("--peer", "a:1"), "--peers"),
        (("job", "lst"), "list"),
        (("list",), "Did you mean 'job list'?"),
        (("import", "a"), "Did you mean 'crontab import'?"),
        (("help",), "Did you mean '--help'?"),
        (("channel", "add", "a"), "Did you mean 'set'?"),
        (("ls",), "Did you mean 'job list'?"),
        (("job", "delete", "a"), "Did you mean 'rm'?"),
        (("member", "rm", "a"), "Did you mean 'remove'?"),
        (("status", "--tineout", "1s"), "--timeout"),
        (("status", "--timeout", "soon"), "duration"),
        (("status", "--timeout", "99999d"), "must be at most 366d"),
        (("queue", "get", "q", "--wait", "99999d"), "must be at most 366d"),
        (("state", "set", "k", "\udcff"), "invalid UTF-8"),
        (("lock", "show", "a\udcff"), "invalid UTF-8"),
        (("-o", "xml", "status"), "yaml"),
        (("status", "-o", "xml"), "yaml"),
    ],
)
def test_usage_errors_say_what_is_accepted(args: tuple[str, ...], expected: str) -> None:
    result = CliRunner().invoke(cli, args)
    assert result.exit_code == 2
    assert expected in result.stderr
    assert result.stdout == ""


@pytest.mark.parametrize(
    "front",
    [(), ("-v",), ("--addr", "x"), ("--addr=x",), ("-o", "json"), ("-ojson",), ("-vq",), ("--timeout", "1s", "-v")],
)
def test_options_of_a_node_without_a_command_start_a_node(front: tuple[str, ...]) -> None:
    for args in ((*front, "--peers", "1"), (*front, "--peers=1"), (*front, "node", "--peers", "1")):
        result = CliRunner().invoke(cli, args)
        assert result.exit_code == 2, result.output
        assert "'1' is not HOST:PORT" in result.stderr


def test_a_node_reports_all_invalid_settings_at_once() -> None:
    result = CliRunner().invoke(cli, ["--peers", "1", "--profile", "lam", "--role", "boss"])
    lines = result.stderr.splitlines()
    assert [line.split(":")[1].strip() for line in lines] == ["--role", "--profile", "--peers"]


def test_a_node_gets_its_settings_from_flags_and_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[Any] = []

    async def run_node(settings: object, _: object) -> int:
        await asyncio.sleep(0)
        seen.append(settings)
        return 3

    monkeypatch.setattr("peercron.daemon.run.run_node", run_node)
    monkeypatch.setattr("peercron.system.telemetry.logging_setup.configure", seen.append)
    args = ["--peers", "127.0.0.1:1,127.0.0.1:2", "--self", "127.0.0.1:2", "--tag", "a=b", "--tag", "c=d"]
    result = CliRunner().invoke(cli, args, env={"PEERCRON_DC": "east"})
    assert result.exit_code == 3
    assert seen[0] is seen[1]
    assert (seen[0].self_address, seen[0].dc, seen[0].tags) == ("127.0.0.1:2", "east", (("a", "b"), ("c", "d")))


def test_damaged_data_are_reported_with_advice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def damaged(*_: object) -> None:
        raise JournalDamaged("wal-1.log is unreadable at byte 7 of 9")

    monkeypatch.setattr("peercron.daemon.run.Node", damaged)
    data_dir = tmp_path / "n1"
    args = ["--peers", "127.0.0.1:1", "--self", "127.0.0.1:1", "--data-dir", str(data_dir)]
    result = CliRunner().invoke(cli, args)
    assert result.exit_code == 2, "systemd would restart the node after any other exit code"
    assert f"{data_dir} is damaged: wal-1.log is unreadable" in result.stderr
    assert f"run `peercron recover --data-dir {data_dir}`" in result.stderr


def no_room(*_: object) -> None:
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.mark.parametrize("where", ["peercron.daemon.run.Node", "os.fsync"])
def test_a_full_disk_is_reported_and_lets_systemd_restart_the_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, where: str
) -> None:
    monkeypatch.setattr(where, no_room)
    data_dir, peer = tmp_path / "n1", f"127.0.0.1:{free_port()}"
    args = ["--peers", peer, "--self", peer, "--http", f"127.0.0.1:{free_port()}", "--data-dir", str(data_dir)]
    result = CliRunner().invoke(cli, args)
    assert result.exit_code == 1, "systemd never restarts the node after exit code 2"
    assert f"peercron: no room left in {data_dir}: No space left on device (" in result.stderr
    assert " free); make room there; then start this node again" in result.stderr


def test_the_seed_file_is_read_before_the_node_starts() -> None:
    result = CliRunner().invoke(cli, ["--peers", "127.0.0.1:1", "--self", "127.0.0.1:1", "--seed", "/dev/null/x"])
    assert (result.exit_code, "--seed" in result.stderr) == (2, True)


def test_version_is_printed() -> None:
    assert __version__ in CliRunner().invoke(cli, ["version"]).output
    assert CliRunner().invoke(cli, ["version", "-o", "name"]).output == f"{__version__}\n"


@pytest.mark.processes
@pytest.mark.parametrize("shell_name", ["bash", "zsh", "fish"])
def test_each_shell_has_a_completion_script(shell_name: str) -> None:
    result = CliRunner().invoke(cli, ["completion", shell_name])
    assert result.exit_code == 0
    assert "_PEERCRON_COMPLETE" in result.output


def test_help_of_completion_keeps_its_lines() -> None:
    assert "\n    zsh: " in CliRunner().invoke(cli, ["completion", "--help"]).output


def test_completion_lists_commands_without_importing_them() -> None:
    environ = {"_PEERCRON_COMPLETE": "bash_complete", "COMP_WORDS": "peercron sta", "COMP_CWORD": "1"}
    assert CliRunner().invoke(cli, [], env=environ).output.split() == ["plain,status", "plain,state"]


@pytest.mark.parametrize(
    ("words", "answer", "found"),
    [
        ("job run b", {"jobs": [{"key": "default/backup"}, {"key": "ops/backup"}, {"key": "default/other"}]}, "backup"),
        (
            "queue peek ops/",
            {"queues": [{"namespace": "ops", "name": "mail"}, {"namespace": "a", "name": "b"}]},
            "ops/mail",
        ),
        ("member drain n", {"members": [{"name": "n1"}, {"name": "m1"}]}, "n1"),
    ],
)
def test_completion_offers_the_names_of_the_cluster(
    monkeypatch: pytest.MonkeyPatch, words: str, answer: dict[str, Any], found: str
) -> None:
    monkeypatch.setattr(Options, "get", lambda *_: answer)
    environ = {"_PEERCRON_COMPLETE": "bash_complete", "COMP_WORDS": f"peercron {words}", "COMP_CWORD": "3"}
    assert CliRunner().invoke(cli, [], env=environ).output.split() == [f"plain,{found}"]


def test_completion_offers_no_names_if_no_node_answers() -> None:
    environ = {"_PEERCRON_COMPLETE": "bash_complete", "COMP_WORDS": "peercron job run b", "COMP_CWORD": "3"}
    result = CliRunner().invoke(cli, [], env=environ | {"PEERCRON_ADDR": "127.0.0.1:1"})
    assert (result.output.strip(), result.exit_code) == ("", 0)


@pytest.mark.processes
def test_python_m_peercron_runs_the_command_line() -> None:
    result = subprocess.run([sys.executable, "-m", "peercron", "version"], capture_output=True, text=True, check=True)
    assert result.stdout.startswith("peercron ")


@pytest.mark.processes
def test_a_closed_pipe_causes_no_traceback() -> None:
    command = [sys.executable, "-m", "peercron", "job", "--help"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.close()
        assert process.stderr.read() == b""


def test_a_missing_token_file_is_reported_with_its_option() -> None:
    result = CliRunner().invoke(cli, ["status", "--token-file", "/dev/null/x"])
    assert (result.exit_code, "--token-file" in result.stderr) == (2, True)


def test_a_file_without_a_token_is_reported(tmp_path: Path) -> None:
    (tmp_path / "notes").write_text("first line\nsecond line\n")
    result = CliRunner().invoke(cli, ["status", "--token-file", str(tmp_path / "notes")])
    assert (result.exit_code, "token: must be one line" in result.stderr) == (2, True), result.output


@pytest.mark.parametrize("args", [("--version",), ("version", "-o", "name")])
def test_a_flag_and_a_command_print_the_version(args: tuple[str, ...]) -> None:
    result = CliRunner().invoke(cli, args)
    assert (result.exit_code, result.stdout.split()[-1]) == (0, __version__)


@pytest.mark.parametrize("group", ["job", "run", "pool"])
def test_a_group_without_a_command_is_wrong_usage_and_shows_its_help(group: str) -> None:
    result = CliRunner().invoke(cli, [group])
    assert (result.exit_code, result.stdout, result.stderr) == (2, "", CliRunner().invoke(cli, [group, "-h"]).stdout)
