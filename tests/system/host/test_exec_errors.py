"""If a program cannot be started, the error says what is wrong with the file, its interpreter or the search path."""

from __future__ import annotations

import os
import struct
import subprocess
from pathlib import Path

import pytest

from peercron.system.host.exec_errors import explain_exec_error, explain_shell_failure

pytestmark = pytest.mark.processes


def elf(loader: bytes) -> bytes:
    """Return the headers of an ELF program that names this dynamic loader."""
    header = b"\x7fELF\x02\x01\x01".ljust(16, b"\0")
    header += struct.pack("<HHIQQQIHHHHHH", 3, 62, 1, 0, 64, 0, 0, 64, 56, 1, 0, 0, 0)
    return header + struct.pack("<IIQQQQQQ", 3, 4, 120, 120, 120, len(loader), len(loader), 1) + loader


def failure(program: str, path: str = os.defpath) -> str:
    """Run a program that cannot be started, and return the explanation of the kernel's error."""
    with pytest.raises(OSError) as caught:  # noqa: PT011 - the explanation is what matters
        subprocess.run([program], env={"PATH": path}, check=False)
    return explain_exec_error(program, path, caught.value)


@pytest.mark.parametrize(
    ("content", "mode", "reason"),
    [
        (
            b"#!/bin/sh\r\n",
            0o755,
            r"it needs the interpreter '/bin/sh\r', which does not exist; the file has Windows line",
        ),
        (b"#! \t/no/sh -e\n", 0o755, "it needs the interpreter '/no/sh', which does not exist"),
        (elf(b"/lib/ld-none.so.1\0"), 0o755, "it needs the interpreter '/lib/ld-none.so.1', which does not exist"),
        (b"\xef\xbb\xbf#!/bin/sh\n", 0o755, "Exec format error (a byte-order mark stands before its #! line"),
        (b"echo\n", 0o755, "Exec format error (a script needs a #! line)"),
        (b"", 0o755, "Exec format error (the file is empty"),
        (b"\x7fELF\x01\x02", 0o755, "Exec format error (it was built for another kind of processor)"),
        (b"#!/bin/sh\n", 0o644, "Permission denied (make it executable: chmod +x "),
    ],
)
def test_the_reason_is_found_in_the_file(tmp_path: Path, content: bytes, mode: int, reason: str) -> None:
    program = tmp_path / "program"
    program.write_bytes(content)
    program.chmod(mode)
    assert failure(str(program)).startswith(f"cannot run {program}: {reason}")
    assert failure("program", str(tmp_path)).startswith(f"cannot run {program}: {reason}")


def test_the_searched_folders_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert failure("none", "/usr:/opt") == "there is no program none in /usr:/opt"
    assert failure("none", "") == "there is no program none in the search path, because PATH is empty"
    assert failure("./none") == f"there is no program ./none in {tmp_path}"
    assert failure("/usr/none/x") == "there is no program /usr/none/x: the folder /usr/none does not exist"
    Path("here").touch()
    assert failure("here", "/usr") == f"there is no program here in /usr; for the one in {tmp_path}, write ./here"
    Path("link").symlink_to("/gone")
    assert failure("./link") == "there is no program ./link: it is a link to /gone, which does not exist"


@pytest.mark.parametrize("path", ["", "/usr:", ":/usr"])
def test_an_empty_folder_in_the_search_path_is_the_working_directory(
    path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("here").touch(0o644)
    assert failure("here", path) == "cannot run ./here: Permission denied (make it executable: chmod +x ./here)"


def test_a_shell_failure_without_a_known_reason_stays_as_it_is(tmp_path: Path) -> None:
    for shell in ("", "'", "# nothing", "none", "./none", "/bin/true; exit 127"):
        assert explain_shell_failure(shell, 127, str(tmp_path), os.defpath) == ""
    (tmp_path / "plain").touch(0o644)
    assert "make it executable" in explain_shell_failure("./plain", 126, str(tmp_path), os.defpath)
    assert explain_shell_failure("./plain", 1, str(tmp_path), os.defpath) == ""
