"""The texts that say how a response differs from what its task expects."""

from __future__ import annotations

import pytest

from peercron.core.model.task_kinds import HttpTask
from peercron.execution.http_calls.http_expectations import BodyCheck


def flaw_of_response(task: HttpTask, body: bytes, charset: str | None) -> str:
    """Return the flaw, which must not depend on where the chunks end."""
    whole, in_bytes = BodyCheck(task, charset), BodyCheck(task, charset)
    whole.add(body)
    for at in range(len(body)):
        in_bytes.add(body[at : at + 1])
    assert whole.flaw() == in_bytes.flaw()
    return whole.flaw()


@pytest.mark.parametrize(
    ("expected", "body", "flaw"),
    [
        ('{"a": 1}', b'{"a": 1, "b": 2}', ""),
        ('{"a": {"b": [1, {"c": 2, "d": 3}]}}', b'{"a": {"b": [1, {"d": 3, "c": 2}], "x": 0}}', ""),
        ('{"a": 1}', b"{}", "has no a"),
        ('{"a": {"b": 1}}', b'{"a": {}}', "has no a.b"),
        ('{"a": {"b": 1}, "c": 3}', b'{"a": {"b": 2}, "c": 4}', "has 2 as a.b, not 1"),
        ('{"a": 1}', b'{"a": true}', "has true as a, not 1"),
        ('{"a": 5.0, "b": [{"c": 1}]}', b'{"a": 5, "b": [{"c": 1.0}]}', ""),
        ('{"a": [1]}', b'{"a": [true]}', "has [true] as a, not [1]"),
        ('{"a": [1]}', b'{"a": [1, 2]}', "has [1, 2] as a, not [1]"),
        ('[{"a": 1}]', b'[{"a": 1, "b": 2}]', 'has [{"a": 1, "b": 2}] as the JSON, not [{"a": 1}]'),
        ('[{"a": 1, "b": 2}]', b'[{"a": 1, "b": 3}]', 'has [{"a": 1, "b": 3}] as the JSON, not [{"a": 1, "b": 2}]'),
        ("[1, 2]", b"[1, 3]", "has [1, 3] as the JSON, not [1, 2]"),
        ("[1]", b"[[1]]", "has [[1]] as the JSON, not [1]"),
        ("[[1]]", b"[1]", "has [1] as the JSON, not [[1]]"),
        ("[[1]]", b'[{"a": 1}]', 'has [{"a": 1}] as the JSON, not [[1]]'),
        ('{"a": 1}', b"[1]", 'has [1] as the JSON, not {"a": 1}'),
        ("[1]", b'{"a": 1}', 'has {"a": 1} as the JSON, not [1]'),
        ("[1]", b"\xef\xbb\xbf[1]", ""),
        ("[1]", b"[1", "is not JSON"),
        ("[1]", b"[" * 100_000, "is not JSON"),
    ],
)
def test_the_first_difference_of_the_json_is_named(expected: str, body: bytes, flaw: str) -> None:
    assert flaw_of_response(HttpTask("GET", "http://x/", expect_json=expected), body, None) == flaw


@pytest.mark.parametrize(
    ("charset", "body", "found"),
    [
        (None, "ä".encode(), True),
        ("latin-1", "ä".encode("latin-1"), True),
        (None, "ä".encode("latin-1"), False),
        ("no-such-charset", "ä".encode(), True),
        ("idna", "ä".encode(), True),
        ("punycode", "ä-".encode(), True),
        ("zlib", "ä".encode(), True),
        ("utf-16", "Jäger".encode("utf-16"), True),
    ],
)
def test_a_text_is_sought_in_the_charset_of_the_response(charset: str | None, body: bytes, *, found: bool) -> None:
    task = HttpTask("GET", "http://x/", expect_body="ä")
    assert flaw_of_response(task, body, charset) == ("" if found else "does not contain 'ä'")


def test_a_body_that_its_charset_does_not_fit_fails_with_the_cause() -> None:
    task = HttpTask("GET", "http://x/", expect_body="ä")
    assert "could not be read in its charset utf-16" in flaw_of_response(task, "Jäger".encode("utf-16-le"), "utf-16")
