from __future__ import annotations

from pathlib import Path

import pytest

from peercron.cli.options import Options
from peercron.system.config.settings import load
from peercron.system.text.decoding import TextError, decode_text, has_invalid_bytes, with_newlines

TEXT = 'name = "Grüße"\n'


@pytest.mark.parametrize("data", [b"", b"a", b"\xef\xbb\xbf"])
def test_short_files_are_read(data: bytes) -> None:
    assert decode_text(data) == data.decode("utf-8-sig")


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_latin_1_is_refused_with_its_line_and_a_hint(line_end: str) -> None:
    data = f"version = 1{line_end}{TEXT}".encode("latin-1")
    with pytest.raises(TextError, match=r"^line 2: byte 0xfc is not UTF-8; save the file as UTF-8, or .*iconv"):
        decode_text(data)


def test_invalid_bytes_can_be_kept_to_refuse_only_their_lines() -> None:
    first, second = decode_text("# täglich\n@daily true".encode("latin-1"), keep_invalid=True).splitlines()
    assert has_invalid_bytes(first)
    assert not has_invalid_bytes(second)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-be"])
@pytest.mark.parametrize("keep_invalid", [False, True])
def test_a_wide_encoding_is_refused_with_a_hint(encoding: str, *, keep_invalid: bool) -> None:
    with pytest.raises(TextError, match=r"as UTF-16 has; save the file as UTF-8, or .*iconv"):
        decode_text(TEXT.encode(encoding), keep_invalid=keep_invalid)


def test_a_byte_order_mark_does_not_shift_the_invalid_byte() -> None:
    with pytest.raises(TextError, match=r"^line 3: byte 0xfc"):
        decode_text(b"\xef\xbb\xbfa\n\n\xfc")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a\nb\n", "a\nb\n"),
        ("a\r\nb\n", "a\nb\n"),
        ("a\r\r\nb\r\r\n", "a\nb\n"),
        ("a\rb\r", "a\nb\n"),
        ("a\rb\n", "a\rb\n"),
        ("a\u2028b\x0cc\n", "a\u2028b\x0cc\n"),
    ],
)
def test_line_ends_become_newlines(text: str, expected: str) -> None:
    assert with_newlines(text) == expected


def test_settings_and_tokens_may_have_a_byte_order_mark(tmp_path: Path) -> None:
    config, token = tmp_path / "node.toml", tmp_path / "token"
    config.write_bytes('peers = "127.0.0.1:7400"\r\nname = "n1"\r\n'.encode("utf-8-sig"))
    token.write_bytes("pcr_1\r\n".encode("utf-8-sig"))
    assert load({"config": str(config)}, {}).name == "n1"
    assert Options(token_file=str(token)).connection().token == "pcr_1"
