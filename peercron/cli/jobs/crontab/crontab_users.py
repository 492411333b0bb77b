"""Finds out whose crontab a copy is, such as one from `crontab -l > file`.

The owner of the file proves nothing: `sudo crontab -l > file` leaves the lines of root in the file of another user.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from peercron.cli.jobs.crontab.kinds import SPOOLS
from peercron.system.host.pam_files import bytes_of, files_in

if TYPE_CHECKING:
    from peercron.cli.jobs.crontab.reimport import Source

LIST_S: Final = 10


def user_of_copy(text: str, source: Source, owners: Collection[str], *, is_of_this_host: bool) -> str:
    """Return the user whose installed crontab has all lines of the text, or else the user of the file's last import.

    `owners` are those of the cluster's jobs. Returns "" if no single user fits, or if the last import had no user:
    a job cannot change its user, so the import would create each job a second time.
    """
    if source.owner in owners:
        return ""
    lines = _lines(text)
    users = (
        {user for user, installed in _installed() if lines <= _lines(installed)} if lines and is_of_this_host else set()
    )
    if len(users) != 1 and source.path != "-":
        named = {owner.partition("//")[2].partition("/")[0].rpartition("@")[0] for owner in owners}
        users = {user for user in users or named if replace(source, user=user).owner in owners}
    return users.pop() if len(users) == 1 else ""


def _lines(text: str) -> set[str]:
    return {line for each in text.splitlines() if (line := each.strip()) and not line.startswith("#")}


def _installed() -> Iterator[tuple[str, str]]:
    """Yield the crontabs that this process may read, each after its user."""
    if os.name != "posix":
        return
    for path in (path for spool in SPOOLS for path in files_in("/" + "/".join(spool))):
        yield os.path.basename(path), bytes_of(path).decode(errors="replace")
    if os.getuid() != 0:
        import pwd

        with suppress(OSError, KeyError, subprocess.SubprocessError):
            listed = subprocess.run(["crontab", "-l"], capture_output=True, timeout=LIST_S, check=True)
            yield pwd.getpwuid(os.getuid()).pw_name, listed.stdout.decode(errors="replace")
