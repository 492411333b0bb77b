"""Node filter (`where`): an expression that selects nodes, such as `dc == "fra" and tag.disk == "ssd"`.

The grammar, in EBNF. Words in quotes are literal, and the other words name rules:

    or         = and { "or" and }
    and        = not { "and" not }
    not        = { "not" } ( "(" or ")" | comparison )
    comparison = word ( "==" | "!=" ) text | word [ "not" ] "in" "(" text { "," text } ")"
    word       = "name" | "dc" | "tag." name
    text       = in single or double quotes, without escapes

If a node lacks a tag, the tag's value is the empty string.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import NamedTuple

from peercron.core.limits import WHERE_DEPTH_MAX, WHERE_LENGTH_MAX
from peercron.core.model.members import MemberInfo
from peercron.core.reasons import ReasonError, coded
from peercron.first_use import lazy_pattern

Test = Callable[[MemberInfo], bool]

_TOKEN = lazy_pattern(r"""\s*(?:(?P<text>"[^"]*"|'[^']*')|(?P<word>[A-Za-z_][A-Za-z0-9_.-]*)|(?P<mark>==|!=|[(),]))""")
_CONNECTIVES = frozenset({"and", "or", "not", "in"})


class WhereError(ReasonError):
    """The expression is invalid. The message has the reason, and for a syntax error the column."""


class _Token(NamedTuple):
    kind: str
    text: str
    #: Position of the token's first character, counted from 1.
    column: int


class Comparison(NamedTuple):
    word: str
    texts: frozenset[str]
    #: True: it counts against a node to have one of the texts.
    excludes: bool


def comparisons_of(expression: str) -> list[Comparison]:
    """Return the comparisons of an expression. An invalid one has none.

    >>> [(each.word, each.excludes) for each in comparisons_of('not (dc == "a" or tag.b != "c") and name in ("d")')]
    [('dc', True), ('tag.b', False), ('name', False)]
    """
    if filter_problem(expression):
        return []
    parser = _Parser(_tokens(expression), len(expression))
    parser.parse()
    return parser.comparisons


def filter_problem(expression: str) -> str:
    """Return the first problem of the expression as a reason code, or "" if the expression is valid.

    >>> from peercron.core.reasons import words
    >>> words(filter_problem('dc == "fra" and tag.disk'))
    'column 25: expected ==, != or in, but the expression ends'
    """
    try:
        parse_filter(expression)
    except WhereError as error:
        return error.reason
    return ""


def matches(expression: str, info: MemberInfo) -> bool:
    """Return whether the expression selects the node. An invalid expression selects none."""
    try:
        return parse_filter(expression)(info)
    except WhereError:
        return False


@lru_cache(1_024)
def parse_filter(expression: str) -> Test:
    """Parse the expression. Raises WhereError."""
    if len(expression) > WHERE_LENGTH_MAX:
        raise WhereError(coded("where_too_long", len(expression), WHERE_LENGTH_MAX))
    return _Parser(_tokens(expression), len(expression)).parse()


def _tokens(expression: str) -> list[_Token]:
    tokens: list[_Token] = []
    at, end = 0, len(expression.rstrip())
    while at < end:
        found = _TOKEN.match(expression, at)
        if found is None or found.lastgroup is None:
            column = at + len(expression[at:]) - len(expression[at:].lstrip()) + 1
            # Keep the invalid character as a token, so that the error names it and what was expected instead.
            tokens.append(_Token("invalid", expression[column - 1], column))
            return tokens
        kind = found.lastgroup
        tokens.append(_Token(kind, found[kind], found.start(kind) + 1))
        at = found.end()
    return tokens


class _Parser:
    def __init__(self, tokens: list[_Token], length: int) -> None:
        self._tokens, self._at, self._depth = tokens, 0, 0
        self._end = _Token("end", "", length + 1)
        self._is_negated = False
        self.comparisons: list[Comparison] = []

    def parse(self) -> Test:
        test = self._or()
        if self._next.kind != "end":
            raise self._expected("and, or, or the end")
        return test

    @property
    def _next(self) -> _Token:
        return self._tokens[self._at] if self._at < len(self._tokens) else self._end

    def _take(self, *texts: str) -> bool:
        if self._next.kind in ("word", "mark") and self._next.text in texts:
            self._at += 1
            return True
        return False

    def _expected(self, what: str) -> WhereError:
        """Return a syntax error that says that `what` was expected at the current token."""
        found = self._next
        if found.kind == "end":
            return WhereError(coded("where_ends", found.column, what))
        return WhereError(coded("where_expected", found.column, what, found.text))

    def _or(self) -> Test:
        tests = [self._and()]
        while self._take("or"):
            tests.append(self._and())
        return tests[0] if len(tests) == 1 else lambda info: any(test(info) for test in tests)

    def _and(self) -> Test:
        tests = [self._not()]
        while self._take("and"):
            tests.append(self._not())
        return tests[0] if len(tests) == 1 else lambda info: all(test(info) for test in tests)

    def _not(self) -> Test:
        if self._depth >= WHERE_DEPTH_MAX:
            raise WhereError(coded("where_too_deep", self._next.column, WHERE_DEPTH_MAX))
        self._depth += 1
        test = self._negated() if self._take("not") else self._group()
        self._depth -= 1
        return test

    def _negated(self) -> Test:
        self._is_negated = not self._is_negated
        test = self._not()
        self._is_negated = not self._is_negated
        return lambda info: not test(info)

    def _group(self) -> Test:
        if not self._take("("):
            return self._comparison()
        test = self._or()
        if not self._take(")"):
            raise self._expected(")")
        return test

    def _comparison(self) -> Test:
        word, read = self._next.text, self._word()
        if (negated := self._take("!=")) or self._take("=="):
            texts = frozenset([self._text()])
        else:
            negated = self._take("not")
            if not self._take("in"):
                raise self._expected("in" if negated else "==, != or in")
            texts = self._texts()
        self.comparisons.append(Comparison(word, texts, negated is not self._is_negated))
        return lambda info: (read(info) in texts) is not negated

    def _word(self) -> Callable[[MemberInfo], str]:
        word = self._next
        known = word.text in ("name", "dc") or (word.text.startswith("tag.") and len(word.text) > len("tag."))
        if word.kind != "word" or word.text in _CONNECTIVES or not known:
            raise self._expected("name, dc or tag.NAME")
        self._at += 1
        if word.text == "name":
            return lambda info: info.name
        if word.text == "dc":
            return lambda info: info.dc
        tag = word.text.removeprefix("tag.")
        return lambda info: dict(info.tags).get(tag, "")

    def _text(self) -> str:
        text = self._next
        if text.kind != "text":
            raise self._expected("a text in quotes")
        self._at += 1
        return text.text[1:-1]

    def _texts(self) -> frozenset[str]:
        if not self._take("("):
            raise self._expected("(")
        texts = [self._text()]
        while self._take(","):
            texts.append(self._text())
        if not self._take(")"):
            raise self._expected(", or )")
        return frozenset(texts)
