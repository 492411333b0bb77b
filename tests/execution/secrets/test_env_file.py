"""Dotenv files: their values, other encodings and line ends, and messages that do not quote them."""

import io

import pytest
from dotenv import dotenv_values

from peercron.execution.secrets.env_file import parse_env_file
from peercron.system.host.references import Unresolved

TEXT = """# shop
export USER=ann
PASSWORD = "grüß \\"dich\\"" # a comment

KEY="line 1
line 2"
EMPTY=
HASH=$2b$12$abc#def
DSN=postgres://${USER}@${HOST:-db}/shop
"""


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_file_means_what_python_dotenv_says_however_it_was_saved(encoding, line_end, monkeypatch):
    monkeypatch.delenv("HOST", raising=False)
    data = TEXT.replace("\n", line_end).encode(encoding)
    assert parse_env_file("f", data, {}) == dotenv_values(stream=io.StringIO(TEXT))


def test_a_comment_is_no_value_and_a_value_may_end_in_a_backslash():
    """The lowest allowed python-dotenv is the first that gets both right."""
    assert parse_env_file("f", b'A= # unset\nB="x\\\\"\nC="y"', {}) == {"A": "", "B": "x\\", "C": "y"}


def test_text_in_single_quotes_stays():
    assert parse_env_file("f", b"A='${B}'\nPATH=${PATH}:/opt", {"PATH": "/bin"}) == {"A": "${B}", "PATH": "/bin:/opt"}


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (b"hunter2", "must be NAME=value"),
        (b"A: hunter2", "must be NAME=value"),
        (b'A="hunter2', "must be NAME=value"),
        (b"A=${hunter2}", "must name a variable of an earlier line"),
        (b"A=hunter2\0", "NUL"),
        (b"PEERCRON_URL=hunter2", "must not start with PEERCRON_"),
        (b"A=hunter2\xe4", "is not UTF-8"),
        (b"A=hunter2" + b"${OK}" * 700, "at most 65536"),
    ],
)
def test_an_invalid_line_is_named_but_not_quoted(line, cause):
    with pytest.raises(Unresolved, match=f"^f: line 3: .*{cause}") as error:
        parse_env_file("f", b"OK=" + b"x" * 100 + b"\n\n" + line + b"\n", {})
    assert "hunter2" not in str(error.value)
