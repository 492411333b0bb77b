"""Finds the user of a command, and says what to do if the node may not act as that user."""

from __future__ import annotations

import os
import pwd
import re
from collections.abc import Sequence
from typing import Final

from peercron.execution.shepherd.launch_errors import LaunchError
from peercron.system.host.job_users import install_command, named_users, socket_of_service

#: The words of sudo in a sandbox, since version 1.9.6 and before it.
_SUDO_IN_SANDBOX: Final = re.compile(r'sudo: (The "no new privileges" flag is set|effective uid is not 0)')
#: The words of C programs and of Python for a write to a folder that the sandbox protects.
_WRITE_IN_SANDBOX: Final = re.compile(
    r"(?<![\w./-])(/(?:usr|boot|etc|home))/[^\s:]{0,999}: Read-only file system"
    r"|Read-only file system: '(/(?:usr|boot|etc|home))/"
)


def find_user(name: str) -> pwd.struct_passwd | None:
    """Return a user by name or number. Raises LaunchError. Without a name, return the own user, if it is known."""
    try:
        if not name:
            return pwd.getpwuid(os.getuid())
        return pwd.getpwuid(int(name)) if name.isdigit() else pwd.getpwnam(name)
    except KeyError:
        if name:
            raise LaunchError(f"there is no user {name} on this host") from None
        return None


def is_among(user: pwd.struct_passwd, names: Sequence[str]) -> bool:
    return user.pw_name in names or str(user.pw_uid) in names


def not_named(name: str, names: Sequence[str]) -> LaunchError:
    advice = f"on this host, run: {install_command([*names, name])}"
    return LaunchError(f"cannot become user {name}: the service does not allow it; {advice}")


def switch_user(name: str) -> None:
    """Become this user. Raises LaunchError."""
    user = find_user(name)
    assert user is not None
    if user.pw_uid == os.getuid():
        return
    try:
        os.setgroups(os.getgrouplist(user.pw_name, user.pw_gid))
        os.setgid(user.pw_gid)
        os.setuid(user.pw_uid)
    except PermissionError:
        if socket_of_service(os.environ):
            raise not_named(name, named_users()) from None
        needed = f"it must run as root, with CAP_SETUID and CAP_SETGID, or as a service: {install_command([name])}"
        raise LaunchError(f"cannot become user {name}: the node runs as uid {os.getuid()}; {needed}") from None


def explain_sandbox(output: str) -> str:
    """Return what to do if the output shows that the sandbox of the service has stopped the job, or else ""."""
    sudo, write = _SUDO_IN_SANDBOX.search(output), _WRITE_IN_SANDBOX.search(output)
    if not (sudo or write) or (user := find_user("")) is None or is_among(user, names := named_users()):
        return ""
    if sudo:
        return f"sudo cannot work in the sandbox; on this host, run: {install_command([*names, user.pw_name])}"
    if write and user.pw_uid != 0:
        advice = "add a drop-in with ReadWritePaths=, or take a `user` that `service install --job-users` names"
        return f"the sandbox makes {write[1] or write[2]} read-only; {advice}"
    return ""
