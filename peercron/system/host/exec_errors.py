"""Explains why a program could not be started.

The kernel reports ENOENT for a missing program, a missing interpreter and a missing folder. It reports EACCES for a
folder and for a file that is not executable.
"""

from __future__ import annotations

import errno
import os
import re
import shlex
import stat
import struct
from typing import Final

#: How many bytes of a program are read to find its interpreter or dynamic loader.
_HEAD_BYTES: Final = 4_096
#: The first line of a script. As in the kernel, a carriage return does not end the name of the interpreter.
_SCRIPT: Final = re.compile(rb"#![ \t]*([^ \t\n\0]+)")
_BYTE_ORDER_MARK: Final = b"\xef\xbb\xbf"
_PT_INTERP: Final = 3


def explain_exec_error(program: str, path: str, error: OSError | ValueError) -> str:
    """Return why exec could not start this program. `path` is the search path."""
    if not isinstance(error, OSError):
        return f"cannot run {program}: {error}"
    if "/" not in program and error.errno != errno.E2BIG:
        found = _find(program, path)
        if found is None:
            searched = path or "the search path, because PATH is empty"
            return f"there is no program {program} in {searched}{_hint_at_own_folder(program)}"
        return explain_exec_error(found, path, error)
    if isinstance(error, FileNotFoundError):
        return _missing_file(program)
    return f"cannot run {program}: {error.strerror}{_HINTS.get(error.errno or 0, lambda _: '')(program)}"


def explain_shell_failure(shell: str, code: int, folder: str, path: str) -> str:
    """Return why the first program of a shell command did not start, or "" if it started or the reason is unknown.

    `code` is the exit code of the shell. `folder` is where it ran, and `path` its search path. If the interpreter
    of a script is missing, a shell says only `not found`, as it does for a missing script.
    """
    if code not in {126, 127}:
        return ""
    try:
        program = shlex.split(shell, comments=True)[0]
    except (ValueError, IndexError):
        return ""
    file = os.path.normpath(os.path.join(folder, program)) if "/" in program else _find(program, path)
    if file is None or not os.path.isfile(file):
        return ""
    if not os.access(file, os.X_OK):
        return explain_exec_error(file, path, PermissionError(errno.EACCES, os.strerror(errno.EACCES)))
    interpreter = _interpreter(file)
    return "" if interpreter is None or os.path.exists(interpreter) else _missing_file(file)


def _missing_file(program: str) -> str:
    """Return a message that says which file exec did not find: the program, its folder or its interpreter."""
    if os.path.exists(program):
        interpreter = _interpreter(program)
        if interpreter is None:
            return f"cannot run {program}: its interpreter or dynamic loader does not exist"
        cure = "; the file has Windows line ends: remove them with dos2unix" if interpreter.endswith("\r") else ""
        return f"cannot run {program}: it needs the interpreter {interpreter!r}, which does not exist{cure}"
    if os.path.islink(program):
        return f"there is no program {program}: it is a link to {os.readlink(program)}, which does not exist"
    folder = os.path.dirname(program)
    if not os.path.isdir(folder or "."):
        return f"there is no program {program}: the folder {os.path.abspath(folder)} does not exist"
    return f"there is no program {program}" + ("" if os.path.isabs(program) else f" in {os.getcwd()}")


def _find(program: str, path: str) -> str | None:
    """Return the first file of this name in the folders of a search path, whether it can be run or not.

    An empty folder in a search path means the working directory.
    """
    files = (os.path.join(folder or ".", program) for folder in path.split(os.pathsep))
    return next(filter(os.path.isfile, files), None)


def _hint_at_own_folder(program: str) -> str:
    folder = os.getcwd()
    return f"; for the one in {folder}, write ./{program}" if os.path.isfile(program) else ""


def _interpreter(program: str) -> str | None:
    """Return the interpreter that a script names, or the dynamic loader of a program, or None if neither is found."""
    head = _head(program)
    script = _SCRIPT.match(head)
    return os.fsdecode(script[1]) if script else _loader(head)


def _loader(head: bytes) -> str | None:
    """Return the dynamic loader that a 64-bit little-endian ELF program asks for."""
    if head[:6] != b"\x7fELF\x02\x01":
        return None
    try:
        (table,) = struct.unpack_from("<Q", head, 32)
        size, count = struct.unpack_from("<HH", head, 54)
        for place in range(count):
            kind, _, offset, _, _, length = struct.unpack_from("<IIQQQQ", head, table + place * size)
            if kind == _PT_INTERP:
                return os.fsdecode(head[offset : offset + length].rstrip(b"\0")) or None
    except struct.error:  # the program header table is not in the part of the file that was read
        pass
    return None


def _head(program: str) -> bytes:
    try:
        with open(program, "rb") as file:
            return file.read(_HEAD_BYTES)
    except OSError:
        return b""


def _permission_hint(program: str) -> str:
    try:
        status = os.stat(program)
    except OSError:
        return " (a folder in its path cannot be entered)"
    if stat.S_ISDIR(status.st_mode):
        return " (it is a folder)"
    if os.statvfs(program).f_flag & os.ST_NOEXEC:
        return " (its file system is mounted with noexec)"
    if not os.access(program, os.X_OK):
        return f" (make it executable: chmod +x {shlex.quote(program)})"
    return ""


def _format_hint(program: str) -> str:
    head = _head(program)
    if head.startswith(_BYTE_ORDER_MARK + b"#!"):
        return " (a byte-order mark stands before its #! line: save the file without the mark)"
    if head.startswith(b"\x7fELF"):
        return " (it was built for another kind of processor)"
    return " (a script needs a #! line)" if head else " (the file is empty or cannot be read)"


_HINTS: Final = {errno.EACCES: _permission_hint, errno.ENOEXEC: _format_hint}
