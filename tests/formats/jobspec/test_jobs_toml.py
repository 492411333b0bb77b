"""Reading and writing the text of jobs.toml."""

from __future__ import annotations

import io
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.errors import ConfigError
from peercron.formats.jobspec.jobs_toml import open_jobs_file, parse_jobs, to_toml

TEXTS = st.text(st.characters(exclude_categories=["Cs"]))
VALUES = st.recursive(
    st.booleans() | st.integers(-(2**63), 2**63 - 1) | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=8,
)


@given(jobs=st.lists(st.dictionaries(TEXTS, VALUES, max_size=4), min_size=1, max_size=3), version=VALUES)
def test_written_text_is_read_back_unchanged(jobs: list[dict[str, Any]], version: Any) -> None:
    import tomllib

    document = {"version": version, "jobs": jobs}
    assert tomllib.loads(to_toml(document)) == document


def read_jobs_file(path):
    return open_jobs_file(path).document


def test_instants_become_text(tmp_path: Path) -> None:
    (tmp_path / "jobs.toml").write_text('[[jobs]]\nname = "a"\nat = 2026-12-01T10:00:00+01:00\n')
    assert read_jobs_file(str(tmp_path / "jobs.toml")) == {"jobs": [{"name": "a", "at": "2026-12-01T10:00:00+01:00"}]}


def test_a_file_that_starts_with_a_brace_is_json(tmp_path: Path) -> None:
    (tmp_path / "jobs").write_text(' {"jobs": []}')
    assert read_jobs_file(str(tmp_path / "jobs")) == {"jobs": []}


def test_a_dash_means_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(b'owner = "x"')))
    assert read_jobs_file("-") == {"owner": "x"}


@pytest.mark.parametrize(
    ("content", "message"),
    [(b"a = = 1", "line 1"), (b'{"a": }', "line 1 column"), (b"\xff", "utf-8"), (b"[" * 100_000, "is not valid")],
)
def test_invalid_text_is_reported_with_file_and_position(content: bytes, message: str, tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    path.write_bytes(content)
    with pytest.raises(ConfigError) as caught:
        read_jobs_file(str(path))
    assert caught.value.problems[0].path == str(path)
    assert message in caught.value.problems[0].message


def test_a_missing_file_is_reported(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="No such file"):
        read_jobs_file(str(tmp_path / "none.toml"))


JOB = '# täglich\n[[jobs]]\nname = "a"\nshell = "echo ä"\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_file_means_the_same_with_a_mark_and_with_all_line_ends(encoding: str, line_end: str, tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    path.write_bytes(JOB.replace("\n", line_end).encode(encoding))
    assert read_jobs_file(str(path)) == {"jobs": [{"name": "a", "shell": "echo ä"}]}


def test_latin_1_is_refused_with_a_hint(tmp_path: Path) -> None:
    path = tmp_path / "jobs.toml"
    path.write_bytes(JOB.encode("latin-1"))
    with pytest.raises(ConfigError, match=r"jobs.toml: line 1: byte 0xe4 is not UTF-8; save the file as UTF-8"):
        read_jobs_file(str(path))


def test_a_list_in_json_is_a_list_of_jobs() -> None:
    assert parse_jobs('[\n{"name": "a"}]') == {"jobs": [{"name": "a"}]}


def test_a_key_that_occurs_twice_is_refused() -> None:
    with pytest.raises(ValueError, match="lines 4 and 6 both set name"):
        parse_jobs('[[jobs]]\nname = "b"\n[[jobs]]\nname = "a"\nshell = "x"\nname = "c"\n')
    with pytest.raises(ValueError, match=r"has the key 'every' twice \(the one with the name 'a'\)"):
        parse_jobs('{"jobs": [{"name": "a", "every": "1h", "every": "2h"}]}')


@pytest.mark.parametrize(
    ("text", "cure"),
    [
        ("jobs:\n  - name: a\n", "it looks like YAML: convert it to JSON"),
        ("---\nversion: 1\n", "YAML"),
        ("name = “a”", "write straight quotes"),
        ("```toml\nversion = 1\n```", "remove the lines with ```"),
        ("name =\u00a0'a'", "the line has a no-break space: write straight quotes and ordinary spaces"),
        ("name = nightly  # at two", 'write: name = "nightly"'),
        ("schedule = */5 * * * *", 'write: schedule = "*/5 * * * *"'),
        ("paused = True", "write: paused = true"),
        ("paused = yes", "write: paused = true"),
        ("timeout = 15m", 'write: timeout = "15m"'),
        ("at = 2026-02-30T10:00:00Z", "there is no such day or time"),
        ('shell = "echo "hi""', "into single quotes"),
        ('cwd = "C:\\x"', "into single quotes"),
    ],
)
def test_common_mistakes_are_refused_with_a_hint(text: str, cure: str) -> None:
    with pytest.raises(ValueError, match=r"line \d") as caught:
        parse_jobs(text)
    assert cure in str(caught.value)
