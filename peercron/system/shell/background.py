"""Finds the lines for a shell that put their work into the background, so that the shell exits before it is done."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import IntEnum
from functools import lru_cache
from itertools import dropwhile, takewhile
from typing import Final, NamedTuple

from peercron.first_use import lazy_pattern
from peercron.system.shell.remote_commands import NESTING_MAX
from peercron.system.shell.scripts import DEFAULT_INTERPRETER, interpreter_of

#: Shells with the syntax of sh.
SH_LIKE: Final = ("sh", "ash", "bash", "dash", "ksh", "mksh", "zsh")
#: `crontab import` appends this to a line, so that its shell waits for all that it has started in the background.
WAIT_FOR_ALL: Final = "\ncode=$?; wait; exit $code"
#: Shells in which `&>` redirects all output. Other shells, such as Debian's sh, read it as `&` followed by `>`.
_REDIRECT_ALL: Final = ("bash", "busybox", "fish", "mksh", "zsh")
_TOKENS: Final = lazy_pattern(
    r"""[ \t]+|\\\n|\#.*
    |(?P<redirection>\d*(?:[<>]&|>[>|]?|<[<>]?))
    |(?P<operator>&&|\|[|&]|&>>?|[;|&()\n])
    |(?P<word>(?:\\[\s\S]|'[^']*'|"(?:[^"\\]|\\[\s\S])*+"|\$\((?:[^()]|\([^()]*\))*+\)|`[^`]*`|[^\s;&|()<>])++)""",
    re.VERBOSE,
)
#: Matches the words that do no work after an `&`. The rest of a URL without quotes is an assignment: `?a=1&b=2`.
_NO_WORK: Final = lazy_pattern(r"done|fi|esac|\}|exit|\d+|\$\?|\w+=[^$`]*")
_KEYWORDS: Final = frozenset({"!", "{", "if", "then", "elif", "else", "while", "until", "do"})
#: Commands that only prepare the next piece of work.
_PREPARATIONS: Final = frozenset({".", ":", "[", "cd", "echo", "export", "for", "printf", "sleep", "source", "test"})
_TAKES_LINE: Final = lazy_pattern(r"-[a-z]*c|--command")

#: Returns the program that runs for the name or path of a shell.
Resolver = Callable[[str], str]


class Detached(IntEnum):
    """How a command ends by putting its work into the background."""

    NO = 0
    AMPERSAND = 1
    #: By `&>`, which the writer has meant as a redirection.
    REDIRECTION = 2
    #: The work leaves the session of the shell.
    SETSID = 3


class _Command(NamedTuple):
    #: With their quotes, and without redirections.
    words: list[str]
    #: The operator after the command, or "" at the end of the text.
    operator: str


def starts_background(line: str, shell: str = DEFAULT_INTERPRETER) -> bool:
    """Return whether a line has an & that starts a process in the background.

    >>> starts_background("sync &"), starts_background("sync 2>&1 && echo '&'")
    (True, False)
    """
    return any(command.operator in ("&", "&>") for command in _commands(line, shell))


def detached_work(*, shell: str, argv: Sequence[str], script: str, resolve: Resolver = str) -> Detached:
    """Return how a task ends by putting its work into the background. A task has one of the first three arguments.

    >>> detached_work(shell="backup &> log", argv=(), script="").name
    'REDIRECTION'
    >>> detached_work(shell="tunnel & backup", argv=(), script="").name
    'NO'
    """
    if not any("&" in text or "setsid" in text for text in (shell, script, *argv)):
        return Detached.NO
    if shell:
        return _of_line(shell, DEFAULT_INTERPRETER, resolve, NESTING_MAX, is_leader=True)
    if not script:
        return _of_program(argv, resolve, NESTING_MAX, is_leader=True)
    program = interpreter_of(script)[0]
    return (
        _of_line(script, program, resolve, NESTING_MAX, is_leader=False) if _name(program) in SH_LIKE else Detached.NO
    )


def is_awaited(detached: Detached, *, is_script: bool) -> bool:
    """Return whether a run waits for such work. Scripts start helpers and daemons, but never with `&>`."""
    return detached is Detached.REDIRECTION if is_script else bool(detached)


def without_needless_wait(line: str, resolve: Resolver = str) -> str:
    """Remove WAIT_FOR_ALL where the node waits anyway. The shell would drop the exit code of the work."""
    own = line.removesuffix(WAIT_FOR_ALL)
    if own == line or ";" in own.partition("&")[2] or "\n" in own:
        return line
    return own if detached_work(shell=own, argv=(), script="", resolve=resolve) else line


def on_this_host(shell: str) -> str:
    """Return the program that a shell is on this host: sh is dash on Debian, and bash on Fedora."""
    return os.path.realpath(DEFAULT_INTERPRETER) if _name(shell) == "sh" else shell


def note_on_detached_work(*, shell: str, argv: Sequence[str], script: str, keeps_background: bool) -> str:
    """Return what `plan` says about the work that a task puts into the background, or ""."""
    shell = without_needless_wait(shell)
    detached, text = detached_work(shell=shell, argv=argv, script=script), shell or script
    is_misread = "&>" in text and _name(interpreter_of(script)[0]) in ("sh", "dash") and _has_redirection(text)
    if is_misread or detached is Detached.REDIRECTION:
        return (
            "the sh of Debian and Ubuntu reads &> as &, so the work runs in the background and its exit code is lost; "
            "write > FILE 2>&1"
        )
    if not detached or keeps_background:
        return ""
    if not is_awaited(detached, is_script=bool(script)):
        return 'what it puts into the background is killed at its end; add `wait`, or set background = "keep"'
    advice = "remove setsid and &" if detached is Detached.SETSID else "remove the &, or quote a URL that has one"
    return (
        f"the run waits for the work that this puts into the background, but its exit code is lost; {advice}; "
        'for a daemon, set background = "keep"'
    )


@lru_cache(maxsize=16)  # many jobs of a file may share a long script
def _has_redirection(text: str) -> bool:
    return any(command.operator == "&>" for command in _commands(text, DEFAULT_INTERPRETER))


@lru_cache(maxsize=16)  # each attempt asks, and a script may be long
def _of_line(text: str, shell: str, resolve: Resolver, depth: int, *, is_leader: bool) -> Detached:
    """`is_leader`: the shell is the run's first process, and has -c. Unlike dash, bash execs its last command."""
    commands = _commands(text, resolve(shell))
    last = max((index for index, command in enumerate(commands) if _does_work(command)), default=None)
    if last is None or _has_helper([*commands[:last], _Command(commands[last].words, "")]):
        return Detached.NO
    after = {command.operator for command in commands[last:]}
    is_leader = is_leader and _name(resolve(shell)) not in ("sh", "dash")
    inner = _of_program(_unquoted(commands[last].words), resolve, depth, is_leader=is_leader)
    if inner is Detached.SETSID or ("setsid" in map(_name, commands[last].words) and after & {"&", "&>"}):
        return Detached.SETSID
    if "&>" in after or _redirects_in_last_line(commands, last):
        return Detached.REDIRECTION
    return Detached.AMPERSAND if "&" in after else inner


def _has_helper(commands: list[_Command]) -> bool:
    """Return whether foreground work stands between an `&` and the last command: `tunnel & backup; ping &`.

    Such a helper never ends by itself, so the run must not wait for the background.
    """
    is_started = is_working = has_helper = False
    depth = 0
    for words, operator in commands:
        program = next(dropwhile(_KEYWORDS.__contains__, words), ":")
        has_helper |= is_working and not depth and (words[:1] == ["{"] or operator == "(")
        depth += (words[:1] == ["{"]) - (words[:1] == ["}"])
        if words == ["wait"]:
            is_started = has_helper = False
        is_working |= is_started and program not in _PREPARATIONS and _does_work(_Command(words, operator))
        if operator in ("&", "&>") or not is_started:
            is_started, is_working = is_started or operator == "&", False
        has_helper |= is_working and not depth and operator in (";", "\n")
        depth = max(0, depth + (operator == "(") - (operator == ")"))
    return has_helper


def _redirects_in_last_line(commands: list[_Command], last: int) -> bool:
    """Return whether the last line has `&>`, as in `backup &> log || warn`.

    Not if the text has a plain `&` too: that may start a helper, which would never end by itself.
    """
    operators = [command.operator for command in commands[:last]]
    start = max((index for index, operator in enumerate(operators) if operator == "\n"), default=0)
    return "&>" in operators[start:] and "&" not in operators


def _of_program(argv: Sequence[str], resolve: Resolver, depth: int, *, is_leader: bool) -> Detached:
    """Look at setsid, and at the line in `sh -c LINE` or `flock FILE -c LINE`, also after a program such as nice."""
    if argv and _name(argv[0]) == "setsid" and _detaches(argv[1:], is_leader=is_leader):
        return Detached.SETSID
    at = next((index for index, word in enumerate(argv[:-1]) if _TAKES_LINE.fullmatch(word)), 0)
    program = next((word for word in reversed(argv[:at]) if _name(word) in (*SH_LIKE, "flock")), "")
    if not program or not depth:
        return Detached.NO
    is_shell = _name(program) in SH_LIKE
    shell = program if is_shell else DEFAULT_INTERPRETER
    return _of_line(argv[at + 1], shell, resolve, depth - 1, is_leader=is_leader and is_shell and program == argv[0])


def _detaches(arguments: Sequence[str], *, is_leader: bool) -> bool:
    """Return whether setsid exits before its program. Without --fork, it forks only as the leader of its group."""
    options = takewhile(lambda word: word.startswith("-"), arguments)
    letters = "".join(option[2:3] if option.startswith("--") else option for option in options)
    return "w" not in letters and (is_leader or "f" in letters)


def _commands(text: str, shell: str) -> list[_Command]:
    """Split a text at the operators of this shell. A here-document is read as commands."""
    commands, words, is_target = list[_Command](), list[str](), False
    for token in _TOKENS.finditer(text):
        operator = (token["operator"] or "")[:2]
        if token["word"] and not is_target:
            words.append(token["word"])
        elif operator and not (operator == "&>" and _name(shell) in _REDIRECT_ALL):
            commands.append(_Command(words, operator))
            words = []
        if token.lastgroup:
            is_target = token.lastgroup == "redirection" or operator == "&>"
    return [*commands, _Command(words, "")]


def _does_work(command: _Command) -> bool:
    return command.words[:1] != ["disown"] and not all(map(_NO_WORK.fullmatch, command.words))


def _unquoted(words: list[str]) -> list[str]:
    with suppress(ValueError):
        return shlex.split(" ".join(words))
    return words


def _name(path: str) -> str:
    return path.rpartition("/")[2]
