"""The forms in which programs usually print a secret: quoted, escaped or encoded, as a whole or in parts."""

from __future__ import annotations

import json
import os
import re
from base64 import b64encode
from collections.abc import Iterator
from urllib.parse import quote, quote_plus, unquote

from peercron.first_use import lazy_pattern
from peercron.system.redaction.secret_values import MASKED_CHARS_MIN, spellings_of, values_inside

#: A shorter secret is not masked: it would match ordinary output, and the masks would give it away.
SECRET_CHARS_MIN = 4
#: The same for a part of an encoded secret.
ENCODED_BYTES_MIN = 8
#: The password in a URL, or in a connection string like "host=db password=x".
_PASSWORD = lazy_pattern(r"://[^\s/:@]*:([^\s/]+)@|\b(?:password|pwd)=([^\s;&]+)", re.IGNORECASE)
_AFTER_SCHEME = lazy_pattern(r"(?:Bearer|Basic|Token) +(\S+)", re.IGNORECASE)
_BEFORE_PIN = lazy_pattern(r"pcr_\S+(?=\.pin_)")
#: Each table escapes characters as some programs do.
_ESCAPES = [
    str.maketrans(table)
    for table in (
        {"'": "'\\''"},  # `set -x` of bash
        {"'": "'\"'\"'"},  # `set` and `export` of dash, and Python's shlex
        {"'": "''"},  # SQL and YAML
        {each: f"\\{each}" for each in '"$`\\'},  # `export` of bash
        {each: f"\\{each}" for each in " !\"$&'()*,;<>?[\\]^`{|}"},  # `printf %q`
        {"&": "&amp;", "<": "&lt;", ">": "&gt;"},
        *({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "'": each} for each in ("&#x27;", "&#39;")),
    )
]
#: `\c` ends the output.
_ECHO_ESCAPE = lazy_pattern(rb"\\(?:(0[0-7]{0,3}|[1-7][0-7]{0,2})|[abefnrtv\\]|c.*)", re.DOTALL)
_ECHOED = {b"\\%c" % name: bytes([code]) for name, code in zip(b"abefnrtv\\", b"\a\b\x1b\f\n\r\t\v\\", strict=True)}
_JSON_OF_GO = str.maketrans({each: f"\\u{ord(each):04x}" for each in "<>&"})
_URL_SAFE = bytes.maketrans(b"+/", b"-_")
#: The lengths of the lines of `base64` and of `openssl base64`.
_BASE64_LINES = (76, 64)


def forms_of(secret: str) -> set[bytes]:
    """Return the byte strings that give the secret away.

    >>> {b"it's me", b"it%27s%20me", b"aXQncyBtZQ=="} <= forms_of("it's me"), forms_of("abc")
    (True, set())
    """
    inside = set(values_inside(secret))
    values = {secret, *inside}
    spellings = {spelling for document in values for spelling in spellings_of(inside, document)}
    return set().union(*map(_forms_of_value, values), *map(_forms_of_lines, spellings))


def _forms_of_value(secret: str) -> set[bytes]:
    forms: set[bytes] = set()
    for whole in filter(_is_long_enough, {secret.strip(), *_credentials_in(secret)}):
        forms.update(map(os.fsencode, _escaped(whole)))
        forms.update(each for each in _encoded(os.fsencode(whole)) if len(each) >= ENCODED_BYTES_MIN)
    return forms | _forms_of_lines(secret)


def _forms_of_lines(secret: str) -> set[bytes]:
    """A logger may put a prefix before each line, and the reason of a run has only the first line of an error."""
    lines = set(filter(_is_long_enough, map(str.strip, secret.splitlines())))
    # The `echo` of some shells turns these two characters into a line end.
    lines.update(part for line in tuple(lines) for part in line.split("\\n") if len(part) >= MASKED_CHARS_MIN)
    forms = {os.fsencode(form) for line in lines for form in _escaped(line)}
    for line in lines:
        echoed = _echoed(os.fsencode(line)).strip()
        parts = echoed.split(b"\n")
        if min(map(len, parts)) >= MASKED_CHARS_MIN:
            forms.update(parts)
        elif len(echoed) >= SECRET_CHARS_MIN:
            forms.add(echoed)
    return forms


def _echoed(data: bytes) -> bytes:
    """Return what the `echo` of dash prints, and `printf %b`. Both expand the escapes with a backslash."""

    def expand(found: re.Match[bytes]) -> bytes:
        return bytes([int(found[1], 8) % 256]) if found[1] else _ECHOED.get(found[0], b"")

    return _ECHO_ESCAPE.sub(expand, data)


def _is_long_enough(text: str) -> bool:
    return len(text) >= SECRET_CHARS_MIN


def _credentials_in(secret: str) -> Iterator[str]:
    """Yield the passwords in a URL or connection string, and a token after a word like "Bearer" or before a pin."""
    yield from _BEFORE_PIN.findall(secret)
    for found in _PASSWORD.finditer(secret):
        yield from (password := found[1] or found[2], unquote(password))
    if token := _AFTER_SCHEME.fullmatch(secret):
        yield token[1]


def _escaped(text: str) -> Iterator[str]:
    data = os.fsencode(text)
    yield from (text, " ".join(text.split()))  # the second: `echo $SECRET` without quotes
    yield from (text.translate(table) for table in _ESCAPES)
    for in_json in (json.dumps(text)[1:-1], json.dumps(text, ensure_ascii=False)[1:-1]):
        yield from (in_json, in_json.replace("/", "\\/"), in_json.translate(_JSON_OF_GO))
    # `repr` escapes an apostrophe only in a text that also has a quotation mark.
    yield from (repr(text)[1:-1], repr(f'{text}"')[1:-2], repr(data)[2:-1], repr(data + b'"')[2:-2])
    yield from (quote(data), quote(data, safe=""), quote(data, safe="!'()*"), quote_plus(data))


def _encoded(data: bytes) -> Iterator[bytes]:
    yield from (data.hex().encode(), data.hex().upper().encode())
    for whole in (b64encode(data), b64encode(data + b"\n")):
        yield from (whole, whole.translate(_URL_SAFE))
        for width in _BASE64_LINES:
            lines = [whole[at : at + width] for at in range(0, len(whole), width)]
            yield from (*lines, b"\n".join(lines[-2:]))  # the last line alone may be too short
    # Inside a longer text, the secret has one of three encodings. Leave out the digits that depend on its neighbours.
    for offset in range(3):
        inner = b64encode(bytes(offset) + data)[(offset * 8 + 5) // 6 : (offset + len(data)) * 8 // 6]
        yield from (inner, inner.translate(_URL_SAFE))
