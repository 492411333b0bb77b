"""The environment variables of a command.

From the node's environment a command gets only PATH, the language and the time zone, so that no secret of the node
leaks into a job. HOME, USER and LOGNAME are those of the command's user; SHELL is /bin/sh. The job's own `env`
overrides these variables, and the PEERCRON_* variables override everything else.
"""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterable, Mapping

from peercron.execution.constants import SECRET_BYTES_MAX

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_INHERITED = ("PATH", "LANG", "LANGUAGE", "TZ")
#: Path -> content of the node's systemd credentials. It is filled only in a guardian that has its own unit, and that
#: therefore cannot open these files.
NODE_CREDENTIALS: dict[str, str] = {}


class Unresolved(Exception):
    """The value of an environment entry could not be read. The message names the entry."""


def inherited_variables(node: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in node.items() if name in _INHERITED or name.startswith("LC_")}


def base_environment(inherited: Mapping[str, str], user: pwd.struct_passwd | None) -> dict[str, str]:
    """Return the variables that every command gets. `user` is None if the host has no name for the user id."""
    names = {"USER": user.pw_name, "LOGNAME": user.pw_name} if user else {}
    home = user.pw_dir if user else "/"
    return {"PATH": DEFAULT_PATH, **inherited, "HOME": home, "SHELL": "/bin/sh", **names}


def resolve(entries: Iterable[list[str]], node: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that a job's `env` defines. Each entry is [name, source, value].

    Files are read with the node's permissions. Trailing newlines are stripped from their content. Raises Unresolved if
    a value cannot be read.
    """
    return {name: _value(name, source, value, node) for name, source, value in entries}


def _value(name: str, source: str, value: str, node: Mapping[str, str]) -> str:
    match source:
        case "literal":
            return value
        case "env":
            return _variable(name, value, node)
        case "file":
            return _file(name, value, what="file")
        case "credential":
            return _file(name, _credential(name, value, node), what="credential")
        case _:
            raise Unresolved(f"environment entry {name}: unknown source {source!r}")


def _variable(name: str, variable: str, node: Mapping[str, str]) -> str:
    try:
        return node[variable]
    except KeyError:
        raise Unresolved(f"environment entry {name}: the node has no variable {variable}") from None


def _credential(name: str, credential: str, node: Mapping[str, str]) -> str:
    if "/" in credential or credential in ("", ".", ".."):
        raise Unresolved(f"environment entry {name}: invalid credential name {credential!r}")
    return os.path.join(_variable(name, "CREDENTIALS_DIRECTORY", node), credential)


def _read(path: str) -> bytes:
    if path in NODE_CREDENTIALS:
        return os.fsencode(NODE_CREDENTIALS[path])
    with open(path, "rb") as file:
        return file.read(SECRET_BYTES_MAX + 1)


def _file(name: str, path: str, *, what: str) -> str:
    try:
        data = _read(path)
    except OSError as error:
        raise Unresolved(f"environment entry {name}: {what} {path}: {error.strerror}") from None
    if len(data) > SECRET_BYTES_MAX:
        raise Unresolved(f"environment entry {name}: {what} {path} is larger than {SECRET_BYTES_MAX} bytes")
    return os.fsdecode(data.rstrip(b"\r\n"))
