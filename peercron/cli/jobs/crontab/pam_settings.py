"""Finds the variables and limits that PAM gives to the jobs of cron on this host, beyond what their crontabs say."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ETC: Final = Path("/etc")
#: Debian's cron replaces these variables.
_OF_CRON: Final = frozenset({"PATH", "HOME", "SHELL", "LOGNAME"})


def variables() -> dict[str, Path]:
    """Return the names of the variables of pam_env, each with its file."""
    patterns = {"security/pam_env.conf": r"(\w+)\s+(?:DEFAULT|OVERRIDE)=", "environment": r"(?:export )?(\w+)="}
    return {
        found[1]: ETC / name
        for name, pattern in patterns.items()
        for line in _lines(ETC / name)
        if (found := re.match(pattern, line)) and found[1] not in _OF_CRON
    }


def limits(user: str) -> dict[str, Path]:
    """Return the names of the limits that pam_limits sets for a user, each with its file."""
    return {
        words[2]: path
        for path in (ETC / "security/limits.conf", *sorted(ETC.glob("security/limits.d/*.conf")))
        for words in map(str.split, _lines(path))
        if len(words) >= 4 and _is_in_domain(user, words[0]) and not words[2].endswith("logins")
    }


def _lines(path: Path) -> Iterator[str]:
    try:
        text = path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return
    yield from (line.partition("#")[0].strip() for line in text.splitlines())


def _is_in_domain(user: str, domain: str) -> bool:
    """Return whether the first field of a line of limits.conf(5) covers the user."""
    if domain == user or (domain == "*" and user != "root"):
        return True
    try:
        import grp
        import pwd

        entry = pwd.getpwnam(user)
        groups = os.getgrouplist(user, entry.pw_gid)
        if not (found := re.fullmatch(r"(@?)(\d*):(\d*)", domain)):
            return domain.startswith("@") and user != "root" and grp.getgrnam(domain[1:]).gr_gid in groups
    except (KeyError, ImportError):  # ImportError: on Windows
        return False
    is_group, low, high = found.groups()
    if not low:
        return high in map(str, groups if is_group else [entry.pw_uid])
    number = entry.pw_gid if is_group else entry.pw_uid
    return int(low) <= number and (not high or number <= int(high))
