"""The variables of a command, and what is said about a value that cannot be read."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from peercron.execution.shepherd.environment import base_environment, inherited_variables, resolve
from peercron.system.host.references import SECRET_BYTES_MAX, Unresolved

NODE = {"A": "1", "CREDENTIALS_DIRECTORY": "/nowhere"}


def test_a_command_inherits_only_search_path_language_and_time_zone() -> None:
    node = {name: name for name in ("PATH", "LANG", "LANGUAGE", "TZ", "LC_ALL", "HOME", "SECRET", "XLC_A")}
    inherited = inherited_variables(node)
    assert list(inherited) == ["PATH", "LANG", "LANGUAGE", "TZ", "LC_ALL"]
    assert base_environment({"PATH": "/bin"}, None) == {"PATH": "/bin", "HOME": "/", "SHELL": "/bin/sh"}


@pytest.mark.parametrize(
    ("source", "value", "problem"),
    [
        ("env", "B", "the node has no variable B"),
        ("file", "/no/file", "file /no/file: No such file or directory"),
        ("credential", "key", "credential /nowhere/key: No such file or directory"),
        ("credential", "a/b", "invalid credential name 'a/b'"),
        ("credential", "..", "invalid credential name '..'"),
        ("credential", "", "invalid credential name ''"),
        ("vault", "x", "unknown source 'vault'"),
    ],
)
def test_the_entry_is_named_if_its_value_cannot_be_read(source: str, value: str, problem: str) -> None:
    with pytest.raises(Unresolved) as error:
        resolve([["N", source, value]], NODE)
    assert str(error.value) == f"environment entry N: {problem}"


def test_a_secret_has_a_maximum_size_and_no_line_end(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_bytes(b"x" * (SECRET_BYTES_MAX - 2) + b"\r\n")
    assert resolve([["N", "file", str(secret)]], NODE) == {"N": "x" * (SECRET_BYTES_MAX - 2)}
    secret.write_bytes(b"x" * (SECRET_BYTES_MAX + 1))
    with pytest.raises(Unresolved, match=f"larger than {SECRET_BYTES_MAX} bytes"):
        resolve([["N", "file", str(secret)]], NODE)
    credentials = {"CREDENTIALS_DIRECTORY": os.fspath(tmp_path)}
    secret.write_text("s")
    assert resolve([["A", "literal", "1"], ["B", "credential", "secret"]], credentials) == {"A": "1", "B": "s"}
