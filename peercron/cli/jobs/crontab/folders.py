"""Finds the crontabs in a folder such as /etc/cron.d. It skips the files that Debian's cron skips."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from peercron.cli.jobs.crontab.kinds import kind_of_path
from peercron.errors import ConfigError, Problem

_NAME: Final = re.compile(r"[A-Za-z0-9_-]+")


def crontab_paths(arguments: Sequence[str], warn: Callable[[str], None]) -> list[str]:
    """Return the arguments with each folder replaced by its crontabs, and each file once. Raises ConfigError."""
    paths: dict[str, str] = {}
    for argument in arguments:
        is_folder = argument != "-" and os.path.isdir(argument)
        file = Path(os.path.abspath(argument))
        is_listed = file.parent.name == "cron.d" and os.path.isfile(file) and not file.name.startswith(".")
        if is_listed and (reason := _why_cron_skips(file)):
            warn(f"{argument}: cron skips this file, because {reason}; name its folder to skip it too")
        for path in _in_folder(argument, warn) if is_folder else [argument]:
            paths.setdefault(path if path == "-" else os.path.abspath(path), path)
    return list(paths.values())


def _in_folder(folder: str, warn: Callable[[str], None]) -> list[str]:
    try:
        names = sorted(name for name in os.listdir(folder) if not name.startswith("."))
    except OSError as error:
        raise ConfigError([Problem(folder, f"cannot be read: {error.strerror}")]) from None
    found = []
    for path in (os.path.join(folder, name) for name in names):
        if reason := _why_cron_skips(Path(os.path.abspath(path))):
            warn(f"{path}: skipped, as by cron: {reason}")
        else:
            found.append(path)
    return found


def _why_cron_skips(path: Path) -> str:
    kind = kind_of_path(path)
    if not os.path.isfile(path):
        return "it is not a file"
    if kind is not None and not kind.system:  # in the spool, a file has the name of its user
        return "`crontab` has left it behind" if path.name.startswith("tmp.") else ""
    if not _NAME.fullmatch(path.name):
        return "its name may have only ASCII letters, digits, '_' and '-'"
    if kind is None or not kind.in_place:  # a copy has lost its owner
        return ""
    if path.lstat().st_uid != 0 or path.stat().st_uid != 0:
        return "it does not belong to root"
    return "others than root can write to it" if path.stat().st_mode & (stat.S_IWGRP | stat.S_IWOTH) else ""
