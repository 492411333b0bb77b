"""Checks of text that give the same result on every version of Python.

Members may run different versions. These differ in their Unicode tables, and in how deep `json.loads` can go.
"""

from __future__ import annotations

import re
from typing import Final

from peercron.core import rules
from peercron.core.limits import JSON_DEPTH_MAX
from peercron.first_use import lazy_pattern

#: What Unicode 14 has as control, format, separator (but the space), surrogate, private use or noncharacter.
_UNPRINTABLE_RANGES: Final = (
    r"\u0000-\u001f\u007f-\u00a0\u00ad\u0600-\u0605\u061c\u06dd\u070f\u0890-\u0891\u08e2\u1680\u180e"
    r"\u2000-\u200f\u2028-\u202f\u205f-\u2064\u2066-\u206f\u3000\ud800-\uf8ff\ufdd0-\ufdef\ufeff\ufff9-\ufffb"
    r"\ufffe-\uffff\U000110bd\U000110cd\U00013430-\U00013438\U0001bca0-\U0001bca3\U0001d173-\U0001d17a"
    r"\U0001fffe-\U0001ffff\U0002fffe-\U0002ffff\U0003fffe-\U0003ffff\U0004fffe-\U0004ffff\U0005fffe-\U0005ffff"
    r"\U0006fffe-\U0006ffff\U0007fffe-\U0007ffff\U0008fffe-\U0008ffff\U0009fffe-\U0009ffff\U000afffe-\U000affff"
    r"\U000bfffe-\U000bffff\U000cfffe-\U000cffff\U000dfffe-\U000dffff\U000e0001\U000e0020-\U000e007f"
    r"\U000efffe-\U0010ffff"
)
_UNPRINTABLE: Final = lazy_pattern(f"[{_UNPRINTABLE_RANGES}]")
#: A string of JSON, even without its closing quote, or a bracket.
_STRING_OR_BRACKET: Final = lazy_pattern(r'"[^"\\]*(?:\\.[^"\\]*)*"?|[\[\]{}]', re.DOTALL)
_DEPTH_CHANGE: Final = {"[": 1, "{": 1, "]": -1, "}": -1}


def is_printable(text: str, level: int = rules.NEWEST) -> bool:
    """Return whether the text counts as printable at this feature level. Unassigned code points do from level 5 on."""
    if text.isascii() or level not in rules.PORTABLE_TEXT:
        return text.isprintable()
    return _UNPRINTABLE.search(text) is None


def quoted(text: str, level: int) -> str:
    """Return the text as `repr` does, but let `is_printable` decide which characters are escaped."""
    if text.isascii() or level not in rules.PORTABLE_TEXT:
        return repr(text)
    quote = '"' if "'" in text and '"' not in text else "'"
    inside = _UNPRINTABLE.sub(lambda found: ascii(found[0])[1:-1], text.replace("\\", "\\\\"))
    return quote + inside.replace(quote, "\\" + quote) + quote


def is_too_deep(text: str) -> bool:
    """Return whether the text begins like a JSON array or object, and nests more than JSON_DEPTH_MAX of them."""
    if not text.lstrip(" \t\r\n").startswith(("[", "{")):
        return False
    depth = 0
    for found in _STRING_OR_BRACKET.finditer(text):
        depth += _DEPTH_CHANGE.get(found[0], 0)
        if not 0 < depth <= JSON_DEPTH_MAX:
            break
    return depth > JSON_DEPTH_MAX


def without_deep_parts(text: str) -> str:
    """Return valid JSON with null in place of each array and object that is deeper than JSON_DEPTH_MAX."""
    kept: list[str] = []
    depth = start = 0
    for found in _STRING_OR_BRACKET.finditer(text):
        change = _DEPTH_CHANGE.get(found[0], 0)
        depth += change
        if change > 0 and depth == JSON_DEPTH_MAX + 1:
            kept.append(text[start : found.start()])
        elif change < 0 and depth == JSON_DEPTH_MAX:
            start = found.end()
    return "null".join([*kept, text[start:]])
