"""Escapes the control characters in untrusted text, because a terminal would interpret them as commands."""

from __future__ import annotations

from peercron.first_use import lazy_pattern

#: Characters that can change what a terminal shows: control characters, other line ends, changes of the direction of
#: text, and surrogates, which cannot be printed at all.
_CONTROL = lazy_pattern("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")


def printable(text: str, keep: str = "") -> str:
    r"""Return the text with escapes in place of control characters, except for those in `keep`.

    >>> print(printable("red: \x1b[31m\n"))
    red: \x1b[31m\n
    """
    return _CONTROL.sub(lambda found: found[0] if found[0] in keep else ascii(found[0])[1:-1], text)


def printable_json(text: str) -> str:
    r"""Return valid JSON with the same value, but without control characters.

    >>> print(printable_json('{"a":\t"\x9b"}'))
    {"a": "\u009b"}
    """
    return _CONTROL.sub(lambda found: " " if found[0] in "\t\n\r" else f"\\u{ord(found[0]):04x}", text)
