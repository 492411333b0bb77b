"""The file of a secret loses its byte-order mark, and keeps all other bytes."""

import os

import pytest

from peercron.system.host.references import Unresolved, read_secret


@pytest.mark.parametrize("secret", ["tiger", " Grüße\tvon 备份\r\nzwei"])
def test_a_file_and_a_credential_lose_their_byte_order_mark(tmp_path, secret):
    (tmp_path / "db").write_bytes(f"\ufeff{secret}\r\n".encode())
    assert os.fsencode(read_secret("", "file", str(tmp_path / "db"), {})) == secret.encode()
    assert os.fsencode(read_secret("", "credential", "db", {"CREDENTIALS_DIRECTORY": str(tmp_path)})) == secret.encode()


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_a_file_in_a_wide_encoding_is_refused_and_not_quoted(tmp_path, encoding):
    (tmp_path / "db").write_bytes("\ufefftiger".encode(encoding))
    with pytest.raises(Unresolved, match=r"^DB: file .*/db must be text in UTF-8.*iconv") as error:
        read_secret("DB", "file", str(tmp_path / "db"), {})
    assert "tiger" not in str(error.value)


@pytest.mark.parametrize(
    "data", [b"caf\xe9", b"a\0b\0", b"a\xef\xbb\xbf", b"\xff\xfe\x91\x4e\x37\x62", b"\xff\xfe\x01\0", b"\xfe\xff\0"]
)
def test_a_key_of_random_bytes_stays_as_it_is(tmp_path, data):
    (tmp_path / "key").write_bytes(data)
    assert os.fsencode(read_secret("", "file", str(tmp_path / "key"), {})) == data
