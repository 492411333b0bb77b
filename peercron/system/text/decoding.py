"""Decodes text files in UTF-8, UTF-16 or UTF-32, and converts their line ends.

Text in a single-byte encoding such as Latin-1 is refused, because its bytes do not say which encoding it is. A wrong
guess would change names and commands silently.
"""

from __future__ import annotations

import codecs
from contextlib import suppress
from json import detect_encoding

from peercron.first_use import lazy_pattern

_BYTE_ORDER_MARK = "\ufeff"
#: Matches CR LF, and also CR CR LF, which results if a file is converted to Windows line ends twice.
_LINE_END = lazy_pattern(r"\r{1,2}\n")
_WIDE_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)
_CONTROL = lazy_pattern(r"[\x00-\x08\x0e-\x1f]")


class TextError(ValueError):
    """The bytes are not text that can be read without guessing. The message says why."""


def decode_text(data: bytes, *, keep_invalid: bool = False) -> str:
    """Return the text of a file: UTF-8, UTF-16 or UTF-32, with or without a byte-order mark.

    Args:
        data: the whole content.
        keep_invalid: keep bytes that are not UTF-8 as surrogates, like `errors="surrogateescape"`. The caller can then
            refuse just the lines that contain such bytes (see `has_invalid_bytes`).

    Raises TextError if the data cannot be decoded. The message says where the first invalid byte is.

    >>> decode_text("Grüße".encode("utf-16"))
    'Grüße'
    """
    encoding = detect_encoding(data)
    if encoding.startswith("utf-8"):
        try:
            return data.decode(errors="surrogateescape" if keep_invalid else "strict").removeprefix(_BYTE_ORDER_MARK)
        except UnicodeDecodeError as error:
            raise TextError(_not_utf_8(data, error.start)) from None
    try:
        return data.decode(encoding).removeprefix(_BYTE_ORDER_MARK)
    except UnicodeDecodeError as error:
        raise TextError(f"looks like {encoding.upper()}, but is damaged at byte {error.start + 1}") from None


def without_byte_order_mark(secret: bytes) -> bytes:
    r"""Return the content of a secret's file without a byte-order mark, and in UTF-8 if the mark says UTF-16 or UTF-32.

    A key may be random bytes that begin like such a mark. So it must also look like text: each character of ASCII has a
    zero byte in these encodings.

    >>> without_byte_order_mark("key".encode("utf-16")), without_byte_order_mark(b"caf\xe9")
    (b'key', b'caf\xe9')
    """
    if secret.startswith(_WIDE_MARKS) and b"\0" in secret:
        with suppress(TextError):
            if not _CONTROL.search(text := decode_text(secret)):
                return text.encode()
    return secret.removeprefix(codecs.BOM_UTF8)


def has_invalid_bytes(text: str) -> bool:
    """Return whether a text from `decode_text` has surrogates, which stand for bytes that are not UTF-8."""
    return any("\udc80" <= character <= "\udcff" for character in text)


def without_surrogates(text: str) -> str:
    r"""Replace the surrogates in a text with backslash escapes, so that it can be encoded for the log or a message.

    Surrogates come from bytes that are not UTF-8, for example in paths, or in the status line of an HTTP response.

    >>> print(without_surrogates("cannot open caf\udce9"))
    cannot open caf\udce9
    """
    return text.encode(errors="backslashreplace").decode()


def with_newlines(text: str) -> str:
    r"""Replace each line end "\r\n" or "\r\r\n" with "\n". If the text has no "\n", replace each "\r" instead.

    >>> with_newlines("a\r\nb\r\n"), with_newlines("a\rb\r"), with_newlines("a\rb\n")
    ('a\nb\n', 'a\nb\n', 'a\rb\n')
    """
    return _LINE_END.sub("\n", text) if "\n" in text else text.replace("\r", "\n")


def _not_utf_8(data: bytes, at: int) -> str:
    line = with_newlines(data[:at].decode("latin-1")).count("\n") + 1
    return (
        f"line {line}: byte 0x{data[at]:02x} is not UTF-8; save the file as UTF-8, or convert it: "
        "iconv -f windows-1252 -t utf-8 (replace windows-1252 if the file has another encoding)"
    )
