"""Turns the command of a crontab line into the task of a job, and lists the differences in behaviour."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePath
from typing import Any

from peercron.cli.jobs.crontab.entries import Entry
from peercron.system.shell.piped_input import command_with_input, script_with_input
from peercron.system.shell.words import SH_LIKE

DEFAULT_SHELL = "/bin/sh"
#: Maximum length of a command. Debian's cron refuses longer ones.
_BYTES_MAX = 998
#: Characters that word processors write instead of plain quotes, dashes and spaces.
_TYPOGRAPHIC = re.compile("[\N{NO-BREAK SPACE}\N{NARROW NO-BREAK SPACE}]|(?:^|\\s)[“”„«‘’‚–—](?=\\S)")


@dataclass(frozen=True, slots=True)
class CommandText:
    #: The command as cron passes it to the shell, or "" if the line has no command.
    text: str
    #: The part of the job that says what to run, such as {"shell": "sync"}.
    task: dict[str, Any]
    #: How the job differs from what cron does.
    differences: tuple[str, ...] = ()
    #: Warnings that the command may not work as its writer intended, or that some versions of cron refuse it.
    remarks: tuple[str, ...] = ()


def command_of(entry: Entry, shell: str) -> CommandText:
    """Return the task for an entry. `shell` is the value of SHELL in the crontab, or "" if it is not set."""
    text, stdin = entry.command_and_input
    shell, differences = shell or DEFAULT_SHELL, []
    if entry.carriage_return:
        differences.append("the carriage return at the end of the line is removed; cron passes it to the command")
    task = _task(text, stdin, shell, like_sh=PurePath(shell).name in SH_LIKE)
    return CommandText(text, task, tuple(differences), _remarks(entry))


def _task(script: str, stdin: str, shell: str, *, like_sh: bool) -> dict[str, Any]:
    if stdin and not like_sh:
        return {"command": command_with_input(shell, script, stdin)}
    if stdin:
        script = script_with_input(script, stdin)
    return {"shell": script} if shell == DEFAULT_SHELL else {"command": [shell, "-c", script]}


def script_of(job: Mapping[str, Any]) -> str:
    """Return the line of a job with its input, in the same form for each shell."""
    match words := list(job.get("command", ())):
        case [_, "-c", script]:
            return str(script)
        case [*_, stdin, shell, script] if words == command_with_input(shell, script, stdin):
            return script_with_input(script, stdin)
    return str(job.get("shell", "\0".join(words)))


def _remarks(entry: Entry) -> tuple[str, ...]:
    remarks = []
    if entry.command_and_input[1]:
        remarks.append("the text after the % is piped into the command, as under cron; write \\% for a plain %")
    if entry.command.startswith("-") and not entry.flags:
        remarks.append("the command begins with -, so the shell refuses it; only -n, -q and -s may stand before it")
    if "\\\\" in entry.command.partition("%")[0]:
        remarks.append(r"\\ becomes \, as in Debian's cron; other versions of cron keep both backslashes")
    if found := _TYPOGRAPHIC.search(entry.command):
        character = f"U+{ord(found[0][-1]):04X} ({found[0][-1]})"
        remarks.append(f"{character} is an ordinary character for the shell, not a quote, dash or blank")
    if len(entry.command.encode("utf-8", "surrogatepass")) > _BYTES_MAX:
        remarks.append(f"Debian's cron refuses commands of more than {_BYTES_MAX} bytes")
    return tuple(remarks)
