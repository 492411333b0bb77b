"""Conditions on the shared state (`when`): a small language with its own parser and evaluator, without `eval`.

    state("stock") < 10 and not exists("ops/maintenance")

`state("key")` is the value of a key as JSON: a number, true, false, null or text. The key is in namespace "default"
unless it is written "namespace/key". A missing key is null, and a value that is not JSON is text.

`==` and `!=` compare any two values. `<`, `<=`, `>` and `>=` compare two numbers or two texts. `+ - * / %` calculate
with numbers. If a condition cannot be evaluated, it is false: for example text < number, or a division by zero.

The parser is a Pratt parser: BINDING has the precedence of each operator.
"""

from __future__ import annotations

import json
import operator
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, NoReturn

from peercron.core import rules
from peercron.core.limits import CONDITION_DEPTH_MAX, CONDITION_VALUE_BYTES_MAX
from peercron.core.portable_text import is_too_deep, quoted
from peercron.core.reasons import ReasonError, coded
from peercron.core.struct_rows import as_struct
from peercron.first_use import lazy_pattern

#: A function that takes (namespace, key), and returns the key's value, or None if the key does not exist.
ReadKey = Callable[[str, str], bytes | None]

_TOKEN: Final = lazy_pattern(
    r"""\s*(?:(?P<number>\d+(?:\.\d+)?)|(?P<text>"(?:[^"\\]|\\.)*"|'[^'\\]*')|(?P<word>[A-Za-z_]\w*)"""
    r"""|(?P<sign><=|>=|==|!=|[<>()+\-*/%]))"""
)
#: The same with ASCII numbers and words. Versions of Python disagree on the other digits and letters.
_PORTABLE_TOKEN: Final = lazy_pattern(_TOKEN.pattern.replace(r"\d", "[0-9]").replace(r"\w", "[A-Za-z0-9_]"))
BINDING: Final = {
    "or": 1,
    "and": 2,
    **dict.fromkeys(("<", "<=", ">", ">=", "==", "!="), 4),
    **dict.fromkeys(("+", "-"), 5),
    **dict.fromkeys(("*", "/", "%"), 6),
}
_NOT_BINDS, _COMPARISON, _SIGN_BINDS = 3, 4, 7
_ORDERINGS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_ARITHMETIC: Final[dict[str, Callable[[Any, Any], Any]]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": operator.truediv,
    "%": operator.mod,
}
_CONSTANTS: Final = {"true": True, "false": False, "null": None}


class ConditionError(ReasonError):
    """The condition is invalid. The message has the reason, and for a syntax error the column."""


class _NotComputable(Exception):
    """The condition cannot be evaluated with the current values."""


@as_struct
class Literal:
    value: Any


@as_struct
class Read:
    """The syntax tree node for state("namespace/key"), or for exists("namespace/key") if `only_exists` is True."""

    namespace: str
    key: str
    only_exists: bool = False


@as_struct
class Prefixed:
    sign: str
    operand: Node


@as_struct
class Joined:
    sign: str
    left: Node
    right: Node


Node = Literal | Read | Prefixed | Joined


@lru_cache(maxsize=4_096)
def parse(text: str, level: int = rules.NEWEST) -> Node:
    """Parse a condition. Raises ConditionError.

    >>> parse('state("stock") <')
    Traceback (most recent call last):
    peercron.core.expressions.state_conditions.ConditionError: column 17: a value is missing at the end
    """
    reader = _Reader(text, level)
    node = reader.expression(0)
    if reader.token:
        reader.fail(coded("unexpected", quoted(reader.token, level)))
    if not keys(node):
        raise ConditionError(coded("condition_without_key"))
    return node


def parse_stored(text: str) -> Node:
    """Parse the condition of a stored job. It may come from an older feature level, which accepted more digits."""
    return parse(text, rules.first_level(rules.PORTABLE_TEXT) - 1)


def keys(node: Node) -> tuple[tuple[str, str], ...]:
    """Return the (namespace, key) of every key that the condition reads, each once."""
    match node:
        case Read(namespace, key):
            return ((namespace, key),)
        case Prefixed(_, operand):
            return keys(operand)
        case Joined(_, left, right):
            return tuple(dict.fromkeys(keys(left) + keys(right)))
        case _:
            return ()


def with_namespace(text: str, namespace: str) -> str:
    """Return a valid condition with this namespace before each key that has none.

    >>> with_namespace('state("stock") == "low" or exists("ops/stop")', "shop")
    'state("shop/stock") == "low" or exists("ops/stop")'
    """
    tokens = list(_TOKEN.finditer(text))
    for call, key in reversed(list(zip(tokens, tokens[2:], strict=False))):
        name = key["text"] if call["word"] in ("state", "exists") else None
        if name and "/" not in (json.loads(name) if name.startswith('"') else name):
            start = key.start("text") + 1
            text = f"{text[:start]}{namespace}/{text[start:]}"
    return text


def holds(text: str, read_key: ReadKey, level: int = rules.NEWEST) -> bool:
    """Return whether the condition is true now. Raises ConditionError.

    >>> holds('state("stock") < 10', lambda namespace, key: b"9")
    True
    """
    try:
        return _value(parse_stored(text), read_key, level) is True
    except _NotComputable:
        return False


class _Reader:
    """Parses a condition, one token at a time."""

    def __init__(self, text: str, level: int) -> None:
        self._level, self._tokens = level, _PORTABLE_TOKEN if level in rules.PORTABLE_TEXT else _TOKEN
        self._text, self._at, self._depth = text, 0, 0
        self.token, self._kind, self.column = "", "", 1
        self._step()

    def expression(self, binding: int) -> Node:
        """Parse an expression. Stop before the first operator whose precedence is `binding` or lower."""
        self._depth += 1
        if self._depth > CONDITION_DEPTH_MAX:
            self.fail(coded("condition_too_deep", CONDITION_DEPTH_MAX))
        left = self._prefix()
        while BINDING.get(self.token, 0) > binding:
            sign = self._step()
            left = Joined(sign, left, self.expression(BINDING[sign]))
            if BINDING[sign] == _COMPARISON == BINDING.get(self.token):
                self.fail(coded("comparisons_chained"))
        self._depth -= 1
        return left

    def fail(self, why: str) -> NoReturn:
        raise ConditionError(coded("at_column", self.column, why))

    def _prefix(self) -> Node:
        token = self.token  # a string token includes its quotes, so a quoted "not" does not match the operator
        if token in ("not", "-"):
            self._step()
            return Prefixed(token, self.expression(_NOT_BINDS if token == "not" else _SIGN_BINDS))
        if token == "(":
            self._step()
            inside = self.expression(0)
            self._expect(")")
            return inside
        return self._call(token) if token in ("state", "exists") else self._literal()

    def _literal(self) -> Node:
        kind, token = self._kind, self.token
        if kind == "number":
            try:
                value = json.loads(token) if len(token) <= 64 else float(token)
            except ValueError:  # for example 007
                self.fail(coded("not_a_value", quoted(token, self._level)))
            self._step()
            return Literal(value)
        if kind == "text":
            return Literal(self._string())
        if token in _CONSTANTS:
            self._step()
            return Literal(_CONSTANTS[token])
        return self.fail(coded("not_a_value", quoted(token, self._level)) if token else coded("value_missing"))

    def _call(self, name: str) -> Node:
        self._step()
        self._expect("(")
        if self._kind != "text":
            self.fail(coded("key_not_quoted", name))
        namespace, slash, key = self._string().partition("/")
        self._expect(")")
        return Read(namespace if slash else "default", key if slash else namespace, only_exists=name == "exists")

    def _string(self) -> str:
        token = self.token
        try:
            text: str = json.loads(token) if token.startswith('"') else token[1:-1]
        except ValueError:
            self.fail(coded("not_a_json_string", token))
        self._step()
        return text

    def _expect(self, sign: str) -> None:
        if self.token != sign:
            self.fail(
                coded("expected", repr(sign), quoted(self.token, self._level))
                if self.token
                else coded("expected_at_end", repr(sign))
            )
        self._step()

    def _step(self) -> str:
        """Go to the next token, and return the previous one."""
        before, text = self.token, self._text
        found = self._tokens.match(text, self._at)
        if found is None:
            rest = text[self._at :].lstrip()
            self.column = len(text) - len(rest) + 1
            if rest.startswith(('"', "'")):
                self.fail(coded("quotes_open"))
            if rest:
                self.fail(coded("unknown_character", quoted(rest[0], self._level)))
            self.token, self._kind = "", ""
            return before
        self._kind = str(found.lastgroup)
        self.token, self.column, self._at = found[self._kind], found.start(self._kind) + 1, found.end()
        return before


def _value(node: Node, read_key: ReadKey, level: int) -> Any:
    match node:
        case Literal(value):
            return value
        case Read(namespace, key, only_exists):
            found = read_key(namespace, key)
            return found is not None if only_exists else _parse_value(found, level)
        case Prefixed("not", operand):
            return not _boolean(_value(operand, read_key, level))
        case Prefixed(_, operand):
            return -_number(_value(operand, read_key, level))
        case Joined("and", left, right):
            return _boolean(_value(left, read_key, level)) and _boolean(_value(right, read_key, level))
        case Joined("or", left, right):
            return _boolean(_value(left, read_key, level)) or _boolean(_value(right, read_key, level))
        case Joined(sign, left, right):
            return _joined(sign, _value(left, read_key, level), _value(right, read_key, level))


def _joined(sign: str, left: Any, right: Any) -> Any:
    if sign in ("==", "!="):
        return (_kind(left) is _kind(right) and left == right) is (sign == "==")
    if sign in _ORDERINGS:
        if _kind(left) is not _kind(right) or _kind(left) not in (float, str):
            raise _NotComputable
        return _ORDERINGS[sign](left, right)
    try:
        return _ARITHMETIC[sign](_number(left), _number(right))
    except ArithmeticError:
        raise _NotComputable from None


def _parse_value(value: bytes | None, level: int) -> Any:
    if value is None:
        return None
    if len(value) > CONDITION_VALUE_BYTES_MAX:
        raise _NotComputable
    try:
        text = value.decode()
    except UnicodeDecodeError:
        raise _NotComputable from None
    if level in rules.PORTABLE_TEXT and is_too_deep(text):
        raise _NotComputable
    try:
        found = json.loads(text, parse_constant=_no_number)
    except (ValueError, RecursionError):
        return text
    if isinstance(found, dict | list):
        raise _NotComputable
    return found


def _no_number(word: str) -> NoReturn:
    raise ValueError(word)  # NaN and Infinity are not JSON


def _kind(value: Any) -> type:
    """Return the value's type for comparisons. Integers count as float. Booleans do not, so true differs from 1."""
    return float if isinstance(value, int | float) and not isinstance(value, bool) else type(value)


def _number(value: Any) -> Any:
    if _kind(value) is not float:
        raise _NotComputable
    return value


def _boolean(value: Any) -> bool:
    if not isinstance(value, bool):
        raise _NotComputable
    return value
