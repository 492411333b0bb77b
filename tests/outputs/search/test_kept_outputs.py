"""A search returns the lines that contain the text, from the newest output to the oldest."""

from __future__ import annotations

import gzip
import os
from pathlib import Path

import pytest

from peercron.outputs.search.kept_outputs import LINE_CHARS_MAX, attempt_of, find_text

LONG = "x" * 2 * LINE_CHARS_MAX


@pytest.mark.parametrize(
    ("name", "token"),
    [
        ("42-7f%2F1.log", 42),
        ("42-7f%2F1.log.gz", 42),
        ("42-7f%2F1.log.gz.part", -1),  # this copy is still being written
        ("42-7f%2F1", -1),
        ("x-7f%2F1.log", -1),
        ("notes.txt", -1),
    ],
)
def test_only_output_files_belong_to_attempts(name: str, token: int) -> None:
    assert attempt_of(name)[0] == token
    assert token < 0 or attempt_of(name)[1] == "7f/1"


def test_the_wanted_outputs_since_an_instant_are_searched(tmp_path: Path) -> None:
    for token, name, data in (
        (7, "7-a%2F1.log", b"old key"),
        (8, "8-a%2F1.log", b"first key\n\nno\nsecond key, key\n"),
        (9, "9-a%2F1.log.gz", gzip.compress(b"key in a copy")),
        (10, "10-b%2F1.log", b"key of another job"),
        (11, "notes.txt", b"key"),
    ):
        (tmp_path / name).write_bytes(data)
        os.utime(tmp_path / name, (token, token))
    found = find_text(tmp_path, "key", 8.0, lambda run_id, token: run_id == "a/1" and token > 0)
    assert list(found) == [("a/1", 9, "key in a copy"), ("a/1", 8, "first key"), ("a/1", 8, "second key, key")]
    assert list(find_text(tmp_path / "none", "key", 0.0, lambda *_: True)) == []


def test_only_outputs_of_attempts_are_searched(tmp_path: Path) -> None:
    for name in ("notes.txt", "0-a%2F1.log"):
        (tmp_path / name).write_bytes(b"\nf\xfcr key")
    assert list(find_text(tmp_path, "key", 0.0, lambda *_: True)) == [("a/1", 0, "f\ufffdr key")]


@pytest.mark.parametrize(
    ("line", "found"),
    [
        (f"key{LONG}", f"key{LONG}"[:LINE_CHARS_MAX]),
        (f"{LONG}key", f"{LONG}key"[-LINE_CHARS_MAX:]),
        (f"{LONG}key{LONG}", f"{LONG}key"[-LINE_CHARS_MAX:]),
        (f"{LONG}"[: LINE_CHARS_MAX - 3] + "key", f"{LONG}"[: LINE_CHARS_MAX - 3] + "key"),
    ],
)
def test_of_a_long_line_the_part_with_the_text_is_returned(tmp_path: Path, line: str, found: str) -> None:
    (tmp_path / "7-a%2F1.log").write_text(f"before\n{line}\nafter")
    assert [match.line for match in find_text(tmp_path, "key", 0.0, lambda *_: True)] == [found]


def test_files_that_cannot_be_read_do_not_end_the_search(tmp_path: Path) -> None:
    """Old outputs are removed at any time. After a power failure, a copy may be incomplete."""
    (tmp_path / "1-a%2F1.log").symlink_to(tmp_path / "removed")
    (tmp_path / "2-a%2F2.log.gz").write_bytes(gzip.compress(b"key in a copy")[:-9])
    (tmp_path / "3-a%2F3.log").write_bytes(b"key")
    assert list(find_text(tmp_path, "key", 0.0, lambda *_: True)) == [("a/3", 3, "key")]


def test_all_segments_are_searched_in_any_case_if_the_newest_is_recent(tmp_path: Path) -> None:
    (tmp_path / "1-a%2F1.log").write_bytes(b"Key\n".ljust(1 << 20, b"k"))
    (tmp_path / "1-a%2F1.log.9").write_bytes("ey\nÜ KEY".encode())
    os.utime(tmp_path / "1-a%2F1.log", (1, 1))
    assert [match.line for match in find_text(tmp_path, "key", 8.0, lambda *_: True)] == ["Key", "Ü KEY"]
    assert [match.line for match in find_text(tmp_path, "ü", 8.0, lambda *_: True)] == ["Ü KEY"]
