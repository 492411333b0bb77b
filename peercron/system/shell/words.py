"""Finds the programs that a text for sh starts, with the arguments that they get, also inside $(…) and `sh -c`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import field
from itertools import dropwhile, pairwise
from typing import Final, NamedTuple

from peercron.first_use import dataclass, lazy_pattern

#: Shells with the syntax of sh.
SH_LIKE: Final = ("sh", "ash", "bash", "dash", "ksh", "mksh", "zsh")
#: Only the beginning of a longer text is read, because a node must not pause for long.
TEXT_CHARS_MAX: Final = 12_000
#: Stands in a word for the output of a command.
OUTPUT: Final = "${…}"
_COMMON: Final = r"""(?P<nothing>\\\n)|(?P<quote>")|(?P<substitution>\$\(|`)"""
UNQUOTED_TOKEN: Final = lazy_pattern(
    rf"""{_COMMON}|(?P<blank>[ \t]+|(?<![^\s;&|(])\#.*)|(?P<redirection>\d?[<>]+&?|&>+)
    |(?P<operator>\|\||&&|\|\s*|[;&()\n])|\\(?P<escaped>.)|'(?P<quoted>[^']*)'|(?P<plain>[A-Za-z./_-]+|[\s\S])""",
    re.VERBOSE,
)
QUOTED_TOKEN: Final = lazy_pattern(rf"""{_COMMON}|\\(?P<escaped>[$`"\\])|(?P<plain>[^$`"\\]+|[\s\S])""")
#: Matches the words that may stand before a program.
_BEFORE_PROGRAM: Final = lazy_pattern(r"[!{]|if|then|elif|else|while|until|do|sudo|env|nice|time|\w+=.*", re.DOTALL)
_TAKES_LINE: Final = lazy_pattern(r"-[a-z]*c")


class Program(NamedTuple):
    #: Without its folder.
    name: str
    #: Without quotes and redirections. Variables stay as they are written.
    arguments: list[str]


@dataclass(slots=True)
class _Level:
    """The text itself, or a substitution in it, with the command that is being read."""

    #: The text that ends this level.
    end: str = ""
    words: list[str] = field(default_factory=list)
    #: The parts of the word that is being read.
    parts: list[str] = field(default_factory=list)
    is_quoted: bool = False
    is_target: bool = False

    def end_word(self) -> None:
        if self.parts:
            self.words += [] if self.is_target else ["".join(self.parts)]
            self.parts, self.is_target = [], False

    def end_command(self) -> Iterator[Program]:
        self.end_word()
        if words := list(dropwhile(_BEFORE_PROGRAM.fullmatch, self.words)):
            yield Program(words[0].rpartition("/")[2], words[1:])
        self.words = []


def programs_in(text: str) -> Iterator[Program]:
    """Yield the programs of a text in the order in which their commands end. A here-document is read as commands.

    >>> [program[:2] for program in programs_in('''tar cf "a $(date '+%F')" /etc 2>&1 # all''')]
    [('date', ['+%F']), ('tar', ['cf', 'a ${…}', '/etc'])]
    """
    levels, at = [_Level()], 0
    while token := (QUOTED_TOKEN if (level := levels[-1]).is_quoted else UNQUOTED_TOKEN).match(
        text, at, TEXT_CHARS_MAX
    ):
        kind = token.lastgroup or ""
        if token[0] == level.end and not level.is_quoted:
            yield from levels.pop().end_command()
        elif kind == "substitution":
            level.parts.append(OUTPUT)
            levels.append(_Level("`" if token[0] == "`" else ")"))
        elif kind == "operator":
            yield from level.end_command()
        elif kind in ("blank", "redirection"):
            level.end_word()
            level.is_target |= kind == "redirection"
        elif kind != "nothing":
            level.is_quoted ^= kind == "quote"
            level.parts.append("" if kind == "quote" else token[kind])
        at = token.end()
    yield from levels[-1].end_command()


def shell_and_line(words: Sequence[str]) -> tuple[str, str]:
    """Return the name of the shell and its line, if a command has `sh -c LINE` or the like. Otherwise two empty texts.

    >>> shell_and_line(["nice", "/bin/bash", "-ec", "date"])
    ('bash', 'date')
    """
    for (path, option), line in zip(pairwise(words), words[2:], strict=False):
        if (shell := path.rpartition("/")[2]) in SH_LIKE and _TAKES_LINE.fullmatch(option):
            return shell, line
    return "", ""
