"""Builds the shell command that disables imported lines in cron. Otherwise cron and peercron would both run them."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from pathlib import PurePath

from peercron.cli.jobs.crontab.kinds import Kind


def disabling_command(
    path: PurePath,
    kind: Kind,
    *,
    user: str,
    lines: Sequence[int],
    all_lines: bool,
    header_lines: int = 0,
    sudo: bool = False,
) -> str:
    """Return the shell command that disables imported lines in cron.

    Returns "" for a copy of a system crontab, because the path of the original is not known.

    Args:
        path: where the crontab is; "-" for standard input.
        kind: what kind of crontab it is.
        user: the owner of the crontab, or empty.
        lines: the numbers of the imported lines.
        all_lines: whether every line that cron runs from this file was imported.
        header_lines: how many of the first lines `crontab -l` leaves out.
        sudo: whether the reader needs sudo to act as root.

    >>> kind = Kind(system=True, reason="", in_place=True)
    >>> disabling_command(PurePath("/etc/cron.d/php"), kind, user="", lines=[3], all_lines=True)
    'mv /etc/cron.d/php /etc/cron.d/.php.disabled'
    """
    as_root = "sudo " * sudo
    if kind.in_place and not all_lines:
        return f"{as_root}sed -i {_comment_out(lines)} {shlex.quote(str(path))}"
    if kind.system:
        # Cron skips files whose names begin with a dot.
        hidden = path.with_name(f".{path.name}.disabled")
        return as_root + shlex.join(["mv", str(path), str(hidden)]) if kind.in_place else ""
    crontab = f"{as_root}crontab -u {shlex.quote(user)}" if user else "crontab"
    if not all_lines:
        return f"{crontab} -l | sed {_comment_out([line - header_lines for line in lines])} | {crontab} -"
    is_backup = user and not kind.in_place and str(path) != "-"  # without a user, the reader may have another crontab
    backup = "" if is_backup else f"{crontab} -l > {shlex.quote(user or 'old')}.crontab && "
    return f"{backup}{crontab} -r"


def path_before_disabling(path: str) -> str:
    """Return the path that a file had before `disabling_command` moved it. Other paths stay as they are.

    >>> path_before_disabling("/etc/cron.d/.php.disabled")
    '/etc/cron.d/php'
    """
    return re.sub(r"/\.([^/]+)\.disabled$", r"/\1", path)


def _comment_out(lines: Sequence[int]) -> str:
    """Return the quoted script for sed that comments out these lines."""
    ranges = _ranges(lines)
    return shlex.quote(
        ";".join(f"{first},{last}s/^/#/" if last > first else f"{first}s/^/#/" for first, last in ranges)
    )


def _ranges(lines: Sequence[int]) -> list[tuple[int, int]]:
    """Return the first and the last number of each range of consecutive numbers.

    >>> _ranges([3, 4, 5, 8])
    [(3, 5), (8, 8)]
    """
    found: list[tuple[int, int]] = []
    for line in lines:
        if found and found[-1][1] == line - 1:
            found[-1] = (found[-1][0], line)
        else:
            found.append((line, line))
    return found
