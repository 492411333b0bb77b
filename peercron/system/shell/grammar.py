"""Reads a line for sh into its lists, pipelines and commands, with their places in the text.

`words.programs_in` does its best with any text. This module refuses a text unless dash and bash end each of its words
and commands at the same place, so that a caller may change the line.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from peercron.first_use import lazy_pattern
from peercron.system.shell.words import OUTPUT, QUOTED_TOKEN, UNQUOTED_TOKEN

#: Limits how deep groups and substitutions lie in each other.
DEPTH_MAX: Final = 12
#: Maps the word that opens a compound command to the one that closes it.
_CLOSERS: Final = {"(": ")", "{": "}", "if": "fi", "for": "done", "while": "done", "until": "done"}
_WORD_END: Final = r"(?![^ \t\n;&|<>()])"
_BLANKS: Final = lazy_pattern(r"(?:[ \t]|\\\n)*+(?:#.*)?")
_EMPTY_LINES: Final = lazy_pattern(r"(?:[ \t\n]|\\\n|#.*)*+")
_OPENER: Final = lazy_pattern(rf"\(\(?|(?:\[\[|\{{|if|for|while|until){_WORD_END}")
_CLOSER: Final = lazy_pattern(rf"\)|(?:\}}|fi|done){_WORD_END}|\Z")
_BRANCH: Final = lazy_pattern(rf"(?:then|elif|else|do){_WORD_END}")
_OTHER_KEYWORD: Final = lazy_pattern(rf"(?:case|select|function|coproc|then|elif|else|do|fi|done|[!}}]){_WORD_END}")
_NEGATION: Final = lazy_pattern(r"![ \t]")
_PIPE: Final = lazy_pattern(r"\|(?!\|)")
_JOINT: Final = lazy_pattern(r"&&|\|\||[;&\n]")
_REDIRECTION: Final = lazy_pattern(r"[0-9]*+(?:>[>|&]?|<[>&]?)|&>>?")
_TEST_OPERATOR: Final = lazy_pattern(r"&&|\|\||[<>](?!\()|[|()]")
_VARIABLE: Final = lazy_pattern(r"""\$(?:\$|\{[^{}'"`\\(]*+\}|\[[\w $%+*/-]*+\]|(?![{\['(]))""")
_QUOTED_VARIABLE: Final = lazy_pattern(rf"{_VARIABLE.pattern}|\$(?=')")
_BACKQUOTED: Final = lazy_pattern(r"((?:[^`\\]|\\.)*+)`")
_ESCAPED_IN_BACKQUOTES: Final = lazy_pattern(r"\\([$`\\])")
_ARITHMETIC: Final = lazy_pattern(r"""\$\(|[`()]|(?:[^`()$'"\\]|\$(?!\())++""")


class Unreadable(Exception):
    """The text has a syntax error, or a construct such as a here-document, `case` or a function."""


class Word(NamedTuple):
    start: int
    end: int
    #: Without quotes. OUTPUT stands before the name of a variable, and in place of any other expansion.
    value: str
    #: All of the word is quoted and nothing in it expands, so a program gets exactly `value`.
    is_verbatim: bool


class Command(NamedTuple):
    #: The word that opens a compound command, such as "(", "{", "[[", "((" or "if". "" for a simple command.
    opener: str
    words: list[Word]
    body: list[Pipeline]
    #: Each has an operator such as "2>", and the value of its target.
    redirections: list[tuple[str, str]]
    #: The commands of the substitutions in its words and redirections.
    substitutions: list[Pipeline]


class Pipeline(NamedTuple):
    start: int
    end: int
    is_negated: bool
    commands: list[Command]
    #: The operator behind it: "&&", "||", "&" or ";", which also stands for a line end and for the end of a list.
    joint: str


def pipelines_of(text: str, depth: int = 0) -> list[Pipeline]:
    """Return the pipelines of a text, in linear time. Raises Unreadable.

    >>> [(each.start, each.end, each.joint) for each in pipelines_of("a | b && { c; d; } >log # e")]
    [(0, 5, '&&'), (9, 23, ';')]
    """
    return _Reader(text, depth).pipelines("")


class _Reader:
    def __init__(self, text: str, depth: int) -> None:
        self._text, self._depth, self._at = text, depth, 0

    def _need(self, pattern: re.Pattern[str]) -> re.Match[str]:
        if not (found := pattern.match(self._text, self._at)):
            raise Unreadable
        self._at = found.end()
        return found

    def _take(self, pattern: re.Pattern[str]) -> str | None:
        """Read blanks and the pattern, and return its text. Return None and stay if something else follows."""
        before = self._at
        self._need(_BLANKS)
        found = pattern.match(self._text, self._at)
        self._at = found.end() if found else before
        return found[0] if found else None

    @contextmanager
    def _deeper(self) -> Iterator[None]:
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise Unreadable
        yield
        self._depth -= 1

    def pipelines(self, closer: str) -> list[Pipeline]:
        """Read a list and the word that closes it. "" is the end of the text."""
        found: list[Pipeline] = []
        with self._deeper():
            self._need(_EMPTY_LINES)
            while (end := self._take(_CLOSER)) is None:
                if closer not in ("fi", "done") or not self._take(_BRANCH):
                    found.append(self._pipeline())
                self._need(_EMPTY_LINES)
        if end != closer or (found and found[-1].joint in ("&&", "||")):
            raise Unreadable
        return found

    def _pipeline(self) -> Pipeline:
        start, is_negated, commands = self._at, bool(self._take(_NEGATION)), [self._command()]
        while self._take(_PIPE):
            self._need(_EMPTY_LINES)
            commands.append(self._command())
        end = self._at
        if not (joint := self._take(_JOINT)):
            self._need(_BLANKS)
            if not _CLOSER.match(self._text, self._at):
                raise Unreadable
        return Pipeline(start, end, is_negated, commands, (joint or ";").replace("\n", ";"))

    def _command(self) -> Command:
        if self._take(_OTHER_KEYWORD):
            raise Unreadable
        command = Command(self._take(_OPENER) or "", [], [], [], [])
        if command.opener == "((":
            self._arithmetic(command)
        elif command.opener == "[[":
            self._test(command)
        elif command.opener:
            command.body.extend(self.pipelines(_CLOSERS[command.opener]))
        while True:
            if operator := self._take(_REDIRECTION):
                if not (target := self._word(command)):
                    raise Unreadable
                command.redirections.append((operator, target.value))
            elif not command.opener and (word := self._word(command)):
                command.words.append(word)
            elif command.words or command.body or command.opener in ("((", "[[") or command.redirections:
                return command
            else:
                raise Unreadable

    def _test(self, command: Command) -> None:
        """Read up to the `]]` that ends a test."""
        while True:
            if not self._take(_TEST_OPERATOR):
                if not (word := self._word(command)):
                    raise Unreadable
                if self._text[word.start : word.end] == "]]":
                    return

    def _arithmetic(self, command: Command) -> None:
        """Read up to the `))` that ends an expression."""
        brackets = 1
        with self._deeper():
            while brackets:
                if (token := self._need(_ARITHMETIC)[0]) in ("$(", "`"):
                    self._substitution(token, command)
                brackets += (token == "(") - (token == ")")
        if self._need(_ARITHMETIC)[0] != ")":
            raise Unreadable

    def _substitution(self, opener: str, command: Command) -> None:
        if opener == "`":
            text = _ESCAPED_IN_BACKQUOTES.sub(r"\1", self._need(_BACKQUOTED)[1])
            command.substitutions.extend(pipelines_of(text, self._depth))
        elif self._text.startswith("(", self._at):
            self._at += 1
            self._arithmetic(command)
        else:
            command.substitutions.extend(self.pipelines(")"))

    def _word(self, command: Command) -> Word | None:
        """Read the next word, and add its substitutions to the command. Return None and stay if none follows."""
        before, start = self._at, self._need(_BLANKS).end()
        parts, is_quoted, is_verbatim = [], False, True
        while token := (QUOTED_TOKEN if is_quoted else UNQUOTED_TOKEN).match(self._text, self._at):
            kind, first = token.lastgroup or "", token[0][0]
            if kind in ("blank", "operator", "redirection"):
                if first in " \t\n;&|<>()":
                    break
                parts.append(first)  # inside a word, # begins no comment and a digit no redirection
                self._at, is_verbatim = self._at + 1, False
            elif kind == "plain" and first == "$":
                self._need(_QUOTED_VARIABLE if is_quoted else _VARIABLE)
                parts.append(OUTPUT)
            elif kind == "plain" and first in "'\\" and not is_quoted:
                raise Unreadable
            else:
                self._at, is_quoted = token.end(), is_quoted ^ (kind == "quote")
                is_verbatim &= is_quoted or kind != "plain"
                if kind == "substitution":
                    self._substitution(token[0], command)
                parts.append({"substitution": OUTPUT, "quote": "", "nothing": ""}.get(kind, token[kind]))
        if is_quoted:
            raise Unreadable
        if not parts:
            self._at = before
            return None
        return Word(start, self._at, "".join(parts), is_verbatim and OUTPUT not in parts)
