"""Finds programs in a command that hand its work to another process or host, where a node cannot end it."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from peercron.first_use import lazy_pattern

#: Only the beginning of a longer command is read, because `plan` may get many thousand commands.
CHARACTERS_MAX: Final = 2_000
#: Maximum depth of `sh -c '…'` within `sh -c '…'`.
NESTING_MAX: Final = 3
_CANDIDATE: Final = lazy_pattern("docker|podman|kubectl|ssh")
_ENGINES: Final = ("docker", "podman", "docker-compose", "podman-compose")
#: Programs and words of the shell that are followed by another command.
_WRAPPERS: Final = frozenset(
    {"sudo", "doas", "env", "nice", "ionice", "nohup", "setsid", "timeout", "flock", "chronic", "time", "exec", "xargs"}
    | {"sshpass", "runuser", "su", "sh", "bash", "dash", "zsh", "if", "then", "else", "do", "while", "until", "!", "{"}
)
_ASSIGNMENT: Final = lazy_pattern(r"\w+=")
_OPERATORS: Final = "();|&`\n"
_OUTLIVES: Final = "goes on after a timeout or a cancel, and may run beside the next attempt"


def note_on_remote_work(command: str | Sequence[str]) -> str:
    """Return a warning if a line for the shell, or a program with its arguments, starts work elsewhere. Otherwise "".

    >>> note_on_remote_work("cd /srv && sudo docker run --rm app").partition(":")[0]
    'the work of `docker run` goes on after a timeout or a cancel, and may run beside the next attempt'
    >>> note_on_remote_work("rsync -e ssh a b:; docker ps")
    ''
    """
    text = (command if isinstance(command, str) else shlex.join(command))[:CHARACTERS_MAX]
    found = next(_programs(text, NESTING_MAX), "") if _CANDIDATE.search(text) else ""
    if not found:
        return ""
    if found in ("docker run", "podman run"):
        return f'the work of `{found}` {_OUTLIVES}: use container = {{image = "…", command = […]}} instead'
    return f"the work of `{found}` {_OUTLIVES}: give it a time limit and a lock where it runs"


def _programs(text: str, depth: int) -> Iterator[str]:
    for words in _simple_commands(text):
        is_wrapped = False
        for index, word in enumerate(words):
            name = word.rpartition("/")[2]
            if name in ("ssh", "kubectl"):
                yield name
            elif name in _ENGINES:
                rest = words[index + 1 :]
                compose = " compose" * ("compose" in rest)
                yield from (f"{name}{compose} {verb}" for verb in rest if verb in ("run", "exec", "start", "up"))
                break
            elif is_wrapped and depth and " " in word:
                yield from _programs(word, depth - 1)
            elif name in _WRAPPERS:
                is_wrapped = True
            elif not _ASSIGNMENT.match(word) and not (is_wrapped and _may_be_argument(words, index)):
                break


def _may_be_argument(words: list[str], index: int) -> bool:
    """Return whether a word after a wrapper may still belong to the wrapper, and so is not the wrapped program."""
    word, previous = words[index], words[index - 1]
    takes_value = previous.startswith("-") or previous.rpartition("/")[2] in ("su", "flock")
    return takes_value or word.startswith("-") or word[:1].isdigit() or previous.isdigit()


def _simple_commands(text: str) -> list[list[str]]:
    """Split a text for the shell into commands, and these into words. Stops at a quote that is not closed."""
    lexer = shlex.shlex(re.sub(r"(?m)^\s*#.*|\\\n", "", text), posix=True, punctuation_chars=_OPERATORS)
    lexer.whitespace, lexer.whitespace_split, lexer.commenters = " \t\r", True, ""
    commands: list[list[str]] = [[]]
    try:
        for word in lexer:
            if word and not word.strip(_OPERATORS):
                commands.append([])
            else:
                commands[-1].append(word)
    except ValueError:
        pass
    return commands
