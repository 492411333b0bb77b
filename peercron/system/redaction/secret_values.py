"""Decides which values of a secret with several values are masked: those of a JSON document, or of a dotenv file."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator

from peercron.first_use import lazy_pattern

#: A shorter value, such as "true" or "8080", is masked only if its name suggests a secret.
MASKED_CHARS_MIN = 8
_SECRET_NAME = lazy_pattern(r"PASS|PWD|SECRET|TOKEN|KEY|AUTH|CREDENTIAL|(^|_)(PIN|PW)($|_)", re.IGNORECASE)
_STRING = lazy_pattern(r'"(?:[^"\\]|\\.)*+"?', re.DOTALL)
_FLAGS = frozenset({"true", "false", "none", "null"})
#: Half of a character, which JSON can write and no program can print.
_SURROGATE = lazy_pattern("[\ud800-\udfff]")


def may_be_secret(name: str, value: str) -> bool:
    """Return whether a value is masked, if nobody has said which names are secret.

    >>> may_be_secret("PORT", "8080"), may_be_secret("DB_PASS", "tiger"), may_be_secret("USE_AUTH", "true")
    (False, True, False)
    """
    return len(value) >= MASKED_CHARS_MIN or (bool(_SECRET_NAME.search(name)) and value.lower() not in _FLAGS)


def values_inside(secret: str) -> Iterator[str]:
    """Yield the decoded values of a JSON document that may be secret, also of documents inside it.

    >>> list(values_inside('{"user": "ann", "password": "tiger"}')), list(values_inside("no JSON"))
    (['tiger'], [])
    """
    waiting: list[tuple[str, object]] = [("", _decoded(secret))]
    while waiting:
        name, value = waiting.pop()
        if isinstance(value, tuple):  # an object, as pairs: a name may stand twice
            waiting += value
        elif isinstance(value, list):
            waiting += ((name, each) for each in value)
        elif isinstance(value, str) and may_be_secret(name, value):
            yield from _SURROGATE.split(value)
            waiting.append((name, _decoded(value)))


def spellings_of(values: Collection[str], secret: str) -> Iterator[str]:
    r"""Yield how a JSON document writes these values, where it escapes a character. Each encoder has its own way.

    >>> list(spellings_of({"tiger="}, r'{"password": "tiger\u003d", "note": "\t"}'))
    ['tiger\\u003d']
    """
    for literal in _STRING.findall(secret) if values else ():
        if "\\" in literal and _decoded(literal) in values:
            yield literal[1:-1]


def _decoded(text: str) -> object:
    """Return the value of a JSON object, array or string, with its numbers as text. None: the text is none of them."""
    text = text.lstrip("\ufeff \t\r\n")
    if not text.startswith(("{", "[", '"')):
        return None
    try:
        return json.loads(text, strict=False, object_pairs_hook=tuple, parse_int=str, parse_float=str)
    except (ValueError, RecursionError):
        return None
