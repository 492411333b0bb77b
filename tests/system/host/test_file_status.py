"""A file whose status cannot be read does not count as missing, on any version of Python."""

import re
from pathlib import Path

import pytest

import peercron
from peercron.system.host.file_status import exists, is_dir, is_file


@pytest.mark.parametrize(
    ("name", "answers"),
    [
        ("file", (True, True, False)),
        (".", (True, False, True)),
        ("/dev/null", (True, False, False)),
        *((name, (False, False, False)) for name in ("missing", "file/below", "loop", "a\0b")),
    ],
)
def test_the_kind_of_a_path_is_told(tmp_path, name, answers):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    assert tuple(check(tmp_path / name) for check in (exists, is_file, is_dir)) == answers


@pytest.mark.parametrize("check", [exists, is_file, is_dir])
def test_any_other_error_is_raised(tmp_path, check):
    with pytest.raises(OSError, match="too long"):
        check(tmp_path / ("x" * 300))


def test_the_source_does_not_use_the_methods_of_path_that_hide_errors():
    method = re.compile(r"(?<!\bentry)\.(exists|is_file|is_dir)\(\)")  # an entry of a listed folder is there
    sources = Path(peercron.__file__).parent.rglob("*.py")
    assert [path for path in sources if method.search(path.read_text(encoding="utf-8"))] == []
