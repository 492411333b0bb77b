"""Decodes text files in UTF-8, and converts their line ends.

Text in any other encoding is refused. A wrong guess would change names and commands silently.
"""

from __future__ import annotations

import codecs

from peercron.first_use import lazy_pattern

#: Matches CR LF, and also CR CR LF, which results if a file is converted to Windows line ends twice.
_LINE_END = lazy_pattern(r"\r{1,2}\n")
#: Matches the mark of UTF-16 or UTF-32 with a first character. A key of random bytes may begin with the mark alone.
_WIDE_START = lazy_pattern(rb"(\xff\xfe|\0{0,2}\xfe\xff)\0{0,3}[\t-\xff]\0")
_NOT_WIDE = (
    "must be text in UTF-8, but has zero bytes, as UTF-16 has; save the file as UTF-8, or convert it: "
    "iconv -f utf-16 -t utf-8"
)


class TextError(ValueError):
    """The bytes are not text in UTF-8. The message says why, and how to convert them."""


def decode_text(data: bytes, *, keep_invalid: bool = False) -> str:
    """Return the text of a file in UTF-8, without its byte-order mark.

    Args:
        data: the whole content.
        keep_invalid: keep bytes that are not UTF-8 as surrogates, like `errors="surrogateescape"`. The caller can then
            refuse just the lines that contain such bytes (see `has_invalid_bytes`).

    Raises TextError if the data cannot be decoded. The message says where the first invalid byte is.

    >>> decode_text("Grüße".encode("utf-8-sig"))
    'Grüße'
    """
    if b"\0" in data[:4]:  # ASCII in UTF-16 is valid UTF-8, and the error of its parser would not name the cause
        raise TextError(_NOT_WIDE)
    try:
        return data.decode("utf-8-sig", "surrogateescape" if keep_invalid else "strict")
    except UnicodeDecodeError as error:
        line = with_newlines(error.object[: error.start].decode()).count("\n") + 1
        raise TextError(
            f"line {line}: byte 0x{error.object[error.start]:02x} is not UTF-8; save the file as UTF-8, or convert it: "
            "iconv -f windows-1252 -t utf-8 (replace windows-1252 if the file has another encoding)"
        ) from None


def without_byte_order_mark(secret: bytes) -> bytes:
    r"""Return the content of a secret's file without the byte-order mark of UTF-8. It need not be text.

    Raises TextError if it is text in UTF-16 or UTF-32, whose bytes would be another secret than the one that was meant.

    >>> without_byte_order_mark("key".encode("utf-8-sig")), without_byte_order_mark(b"caf\xe9")
    (b'key', b'caf\xe9')
    """
    if _WIDE_START.match(secret):
        raise TextError(_NOT_WIDE)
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
