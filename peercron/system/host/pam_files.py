"""Reads from the files of PAM which variables, umask and limits a session gets. It opens none, and needs no root."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pwd import struct_passwd

#: Stands before each path. Tests replace it.
ROOT = ""
FILE_BYTES_MAX: Final = 1024 * 1024
INCLUDES_MAX: Final = 4
UNLIMITED: Final = "unlimited"
#: The items of limits.conf(5) that limit a process, each with its unit in those of setrlimit(2).
UNITS: Final = (
    dict.fromkeys(("as", "core", "data", "fsize", "memlock", "rss", "stack"), 1024)
    | dict.fromkeys(("locks", "msgqueue", "nofile", "nproc", "rtprio", "sigpending"), 1)
    | {"cpu": 60}
)
_RULE: Final = r"-?(?:auth|session)\s+(?:\[.*?\]|\S+)\s+(\S+)(.*)"
_REFERENCE: Final = r'\\([$@"\\])|([$@])\{(\w+)\}'


def bytes_of(path: str) -> bytes:
    """Return the start of a file, or nothing if it cannot be read."""
    try:
        with open(ROOT + path, "rb") as file:
            return file.read(FILE_BYTES_MAX)
    except OSError:
        return b""


def lines_of(path: str) -> list[str]:
    """Return the lines of a file without comments. As in PAM, a comment also begins between quotes."""
    text = bytes_of(path).decode(errors="surrogateescape").replace("\\\n", "")
    return [line for each in text.split("\n") if (line := each.partition("#")[0].lstrip(" \t"))]


def files_in(folder: str, ending: str = "") -> list[str]:
    try:
        return [f"{folder}/{name}" for name in sorted(os.listdir(ROOT + folder)) if name.endswith(ending)]
    except OSError:
        return []


def modules_of(rules: str, depth: int = 0) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the modules that a file of /etc/pam.d names for a session, like "pam_env.so", each with its arguments."""
    for line in lines_of(rules) if depth <= INCLUDES_MAX else ():
        if found := re.match(r"(?:@include|(?:auth|session)\s+(?:include|substack))\s+(\S+)", line):
            yield from modules_of(os.path.join(os.path.dirname(rules), found[1]), depth + 1)
        elif found := re.match(_RULE, line):
            yield os.path.basename(found[1]), dict(word.partition("=")[::2] for word in found[2].split())


# pam_env


def read_variables(variables: dict[str, str], arguments: dict[str, str], user: struct_passwd | None) -> list[str]:
    """Change `variables` as pam_env does, and return the paths of its files."""
    paths = [arguments.get("conffile", "/etc/security/pam_env.conf")]
    items = {"HOME": user.pw_dir, "SHELL": user.pw_shell, "PAM_USER": user.pw_name} if user else {}

    def replacement(found: re.Match[str]) -> str:
        return found[1] or (variables if found[2] == "$" else items).get(found[3], "")

    for line in filter(str.strip, lines_of(paths[0])):
        name, given = line.split()[0], dict(re.findall(r'\s(DEFAULT|OVERRIDE)=("[^"]*"|\S*)', line))
        value, default = (re.sub(_REFERENCE, replacement, given.get(k, "").strip('"')) for k in ("OVERRIDE", "DEFAULT"))
        if value or given.get("DEFAULT"):
            variables[name] = value or default
        else:
            variables.pop(name, None)
    if arguments.get("readenv") != "0":
        paths.append(arguments.get("envfile", "/etc/environment"))
        read_assignments(variables, paths[1])
    return paths


def read_assignments(variables: dict[str, str], path: str) -> None:
    """Change `variables` by a file like /etc/environment."""
    for line in lines_of(path):
        name, is_set, value = line.removeprefix("export ").partition("=")
        if not is_set:
            variables.pop(name, None)
        elif re.fullmatch(r"\w+", name, re.ASCII):
            variables[name] = re.sub(r"""^["'](.*?)["']?$""", r"\1", value)


# pam_umask


def umask_of(arguments: dict[str, str], user: struct_passwd | None) -> int | None:
    """Return the umask that pam_umask sets, or None if it leaves that of its caller."""
    if user and (found := re.search(r"(?:^|,)umask=([0-7]{1,4})", user.pw_gecos)):
        return int(found[1], 8) & 0o777
    defined = "\n".join([*lines_of("/etc/login.defs"), *lines_of("/etc/default/login")])
    found = re.search(r"(?m)^UMASK[\s=]+([0-7]{1,4})", f"UMASK={arguments.get('umask', '')}\n{defined}")
    mask = int(found[1], 8) & 0o777 if found else None
    # Ubuntu, and Debian since 13, give a user's own group the rights of the user without being asked.
    is_usual = re.match(rb"1[3-9]|[a-z]", bytes_of("/etc/debian_version")) and "nousergroups" not in arguments
    if user and user.pw_uid and ("usergroups" in arguments or is_usual) and _group_id(user.pw_name) == user.pw_gid:
        mask = 0o022 if mask is None else mask
        return mask & 0o707 | mask >> 3 & 0o070
    return mask


# pam_limits


def limits_of(arguments: dict[str, str], user: struct_passwd | None) -> dict[tuple[str, str], str]:
    """Return what pam_limits sets, by item and "soft" or "hard". The units are those of setrlimit(2)."""
    paths = ["/etc/security/limits.conf", *files_in("/etc/security/limits.d", ".conf")]
    lines = [
        line.split() for path in ([arguments["conf"]] if "conf" in arguments else paths) for line in lines_of(path)
    ]
    ranked = [(rank, words) for words in lines if words and (rank := _rank(words[0], user))]
    if any(words[1:] == ["-"] for _, words in ranked):
        return {}
    limits = {}
    for _, words in sorted(ranked, key=lambda each: each[0]):
        kind, item, value = (*words[1:], "", "", "")[:3]
        if item == "priority" and re.fullmatch(r"-?[0-9]{1,2}", value):
            limits[item, "soft"] = value
        elif item in UNITS and re.fullmatch(r"[0-9]{1,15}|-1|unlimited|infinity", value):
            value = str(int(value) * UNITS[item]) if value.isdigit() else UNLIMITED
            limits |= {(item, each): value for each in ("soft", "hard") if kind in (each, "-")}
    return limits


def _rank(domain: str, user: struct_passwd | None) -> int:
    """Return 0 if the first field of a line of limits.conf(5) does not cover the user. A higher rank wins."""
    if user is None or domain == "*":
        return int(domain == "*" and (user is None or user.pw_uid != 0))
    groups = os.getgrouplist(user.pw_name, user.pw_gid)
    if found := re.fullmatch(r"(@?)([0-9]{0,10}):([0-9]{0,10})", domain):
        is_group, low, high = found.groups()
        number = user.pw_gid if is_group else user.pw_uid
        if low:
            covers = int(low) <= number <= int(high or number)
        else:
            covers = high in map(str, groups if is_group else [number])
    else:
        is_group = domain.startswith("@")
        covers = user.pw_uid != 0 and _group_id(domain[1:]) in groups if is_group else domain == user.pw_name
    return covers * (2 if is_group else 3)


def _group_id(name: str) -> int | None:
    import grp  # not on Windows

    with suppress(KeyError, ValueError):
        return grp.getgrnam(name).gr_gid
    return None
