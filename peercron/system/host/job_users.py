"""The users that jobs may take on this host: the list that `peercron service install --job-users` writes."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from typing import Final

FILE: Final = "/etc/peercron/job-users"
SOCKET_UNIT: Final = "peercron-job-user.socket"
#: The user of the service. If the list names it, commands without `user` leave the sandbox.
SERVICE_USER: Final = "peercron"


def parse_names(text: str) -> list[str]:
    r"""Return the names in the text of FILE.

    >>> parse_names("# A comment.\npostgres\n\nroot\n")
    ['postgres', 'root']
    """
    return [name for line in text.splitlines() for name in line.partition("#")[0].split()]


def named_users(path: str = FILE) -> list[str]:
    """Return the names in the list, or none if there is no readable list."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return parse_names(file.read())
    except OSError:
        return []


def is_named(user: str, names: Iterable[str]) -> bool:
    """Return whether a list has this user of this host. Both may give a name or a number."""
    return _name_of(user) in map(_name_of, names)


def _name_of(user: str) -> str:
    if not user.isdecimal():
        return user
    import pwd  # not on Windows

    try:
        return pwd.getpwuid(int(user)).pw_name
    except (KeyError, OverflowError):
        return user


def socket_of_service(node: Mapping[str, str]) -> str:
    """Return the socket that starts jobs as these users. Empty: the node with these variables is not the service."""
    guardian = node.get("PEERCRON_GUARDIAN_SOCKET")
    return os.path.join(os.path.dirname(guardian), SOCKET_UNIT) if guardian else ""


def install_command(users: Iterable[str]) -> str:
    """Return the command that names these users. It replaces the list, so they must include those that it has.

    >>> install_command(["postgres", "root", "postgres"])
    'sudo peercron service install --job-users postgres,root'
    """
    return f"sudo peercron service install --job-users {','.join(dict.fromkeys(users))}"
