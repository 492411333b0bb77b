"""Decides which defaults of a signature may be secrets, and so stay with their function.

These are the values that an `env_file` masks, except plain text under a harmless name: steps of release 0.6.0 rely on
defaults such as "production", a path or a date. `apply` asks this too, so a change here needs a new rule.
"""

from __future__ import annotations

import re
from typing import Final

from peercron.first_use import lazy_pattern

#: As in `system.redaction`: a value shorter than _SECRET_CHARS_MIN is never a secret. A value shorter than
#: _LONG_CHARS_MIN is a secret only if its name suggests one.
_SECRET_CHARS_MIN, _LONG_CHARS_MIN = 4, 8
_FLAGS: Final = frozenset({"true", "false", "none", "null"})
_SECRET_NAME: Final = lazy_pattern(
    r"PASS|PWD|SECRET|TOKEN|KEY|AUTH|CREDENTIAL|(^|_)(PIN|PW)($|_)", re.IGNORECASE | re.ASCII
)
#: Matches a string of JSON with the colon that makes it a key, or another value.
_IN_JSON: Final = lazy_pattern(r'"((?:[^"\\]|\\.)*+)"(:?)|[^ ,\[\]{}"]++')
#: Matches a letter beyond ASCII, also as JSON writes it.
_OTHER_LETTER: Final = lazy_pattern(r"[^\x00-\x7f]|\\u[0-9a-f]{4}")
#: Matches words, paths, dates, and URLs without a login or a query; or else mail addresses.
_PLAIN: Final = lazy_pattern(r"(?:[\w ./,+*%~-]|:(?=[\d/]))*+|[\w ,.+@-]*+", re.ASCII)
_LONG_WORD: Final = lazy_pattern(rf"[A-Za-z0-9]{{{_LONG_CHARS_MIN},}}")
#: Matches letters, digits or a duration. A token mixes letters and digits.
_PLAIN_WORD: Final = lazy_pattern(r"[A-Za-z]++|[0-9]++|(?:[0-9]++(?:ms|[dhms]))++")


def is_secret_default(name: str, text: str) -> bool:
    """Return whether a default may be a secret. A list or an object is one if any of its values is.

    >>> is_secret_default("password", "tiger"), is_secret_default("db", "postgres://ann:tiger@db/shop")
    (True, True)
    >>> is_secret_default("db", "production"), is_secret_default("db", '{"host": "db.example.org"}')
    (False, False)
    """
    if _SECRET_NAME.search(name) or not text.startswith(("[", "{")):
        return _is_secret_value(name, text)
    for found in _IN_JSON.finditer(text):
        value = found[0] if found[1] is None else found[1]
        if _is_secret_value("" if found[2] else name, value):
            return True
        name = value if found[2] else name
    return False


def _is_secret_value(name: str, text: str) -> bool:
    if len(text) < _SECRET_CHARS_MIN or (text.isascii() and text.lower() in _FLAGS):
        return False
    if _SECRET_NAME.search(name):
        return True
    letters = _OTHER_LETTER.sub("x", text)
    is_plain = _PLAIN.fullmatch(letters) and all(map(_PLAIN_WORD.fullmatch, _LONG_WORD.findall(letters)))
    return len(text) >= _LONG_CHARS_MIN and not is_plain
