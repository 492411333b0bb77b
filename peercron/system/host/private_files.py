"""Explains the permissions of a file with a secret, a token or a key. In a container, it often has another owner."""

from __future__ import annotations

import os
import shlex
import stat
import sys
from pathlib import Path


def cannot_read(path: Path | str, error: Exception) -> str:
    """Return the message for a file that this process could not read, with the remedy if its mode is the cause."""
    reason = error.strerror if isinstance(error, OSError) else error
    return f"cannot read {path}: {reason}{_remedy(path) if isinstance(error, PermissionError) else ''}"


def readable_by_all(path: Path) -> str:
    """Return a warning if all users have access to the file, or "". Its advice keeps this process's own access."""
    if sys.platform == "win32":
        return ""
    found, user, name = path.stat(), os.geteuid(), shlex.quote(str(path))
    if not found.st_mode & stat.S_IRWXO:
        return ""
    command = f"chmod o= {name}"
    group_reads = found.st_mode & stat.S_IRGRP and found.st_gid in (os.getegid(), *os.getgroups())
    if user != found.st_uid and not group_reads:
        # Root needs this too: in a container or a unit, it may lack the capability to read all files.
        command = f"chown {user} {name} && {command}"
    if os.path.ismount(path):
        return f"every user can read {path}; for the file that is mounted there, run as root: {command}"
    return f"every user of this host can read {path}; run{'' if user == found.st_uid else ' as root'}: {command}"


def _remedy(path: Path | str) -> str:
    if sys.platform == "win32":
        return ""
    try:
        found, user = os.stat(path), os.geteuid()
    except OSError:
        return "; this user cannot enter its folder"
    if found.st_uid == user:
        return ""
    return (
        f"; it belongs to uid {found.st_uid} and has mode {stat.S_IMODE(found.st_mode):03o}, and this process runs as "
        f"uid {user}: run it as the file's owner, or give the file to uid {user}"
    )
