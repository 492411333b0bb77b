"""The users of a service: its own user with a home, and the users that `--job-users` lets jobs take."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from typing import Final

from peercron.cli.output import print_line
from peercron.cli.service.host import Host
from peercron.cli.service.plans import File
from peercron.cli.service.unit_files import USER
from peercron.errors import ConfigError, PeercronError, Problem
from peercron.system.host.job_users import FILE, install_command, is_named, parse_names

OPTION: Final = "--job-users"
#: Jobs keep keys and caches here, so it is apart from the data of the node.
HOME: Final = "/var/lib/peercron-home"
PAM_FILE: Final = "/etc/pam.d/peercron"
_PAM_RULES: Final = b"""\
# The variables and limits of jobs that run as a user of `peercron service install --job-users`.
# If /etc/pam.d/cron or /etc/pam.d/crond exists, that file counts instead.
auth     required  pam_permit.so
account  required  pam_unix.so broken_shadow
session  required  pam_env.so user_readenv=0
session  optional  pam_env.so user_readenv=0 envfile=/etc/default/locale
session  required  pam_limits.so
"""
_HEADER: Final = f"# The users that jobs may take on this host. `peercron service install {OPTION}` writes this file.\n"
_NAME: Final = re.compile(r"\w[\w.@\\-]*\$?")
#: Homes that mean "none". Many users share them.
_NO_HOMES: Final = ("", "/", "/nonexistent")
#: Prints the files and folders from which root would load peercron.
_PRINT_SOURCES: Final = (
    "import sys, peercron; print(sys.executable, sys.prefix + '/pyvenv.cfg', *peercron.__path__, *sys.path, sep='\\n')"
)


def _entry(host: Host, user: str) -> list[str]:
    """Return the fields of a user in /etc/passwd, or none if there is no such user."""
    done = host.attempt("getent", "passwd", user)
    return [] if done.returncode else done.stdout.strip().split(":")


def has_user(host: Host, user: str) -> bool:
    return bool(_entry(host, user))


def create_user(host: Host) -> None:
    if not has_user(host, USER):
        has_group = host.attempt("getent", "group", USER).returncode == 0
        group = ("--gid", USER) if has_group else ("--user-group",)
        host.run("useradd", "--system", *group, "--home-dir", HOME, "--shell", "/usr/sbin/nologin", USER)
        print_line(f"created the user {USER}")
    create_home(host)


def create_home(host: Host) -> None:
    """Give the service's user a home, unless it has one. Release 0.5.0 named /home/peercron, and did not create it."""
    if len(entry := _entry(host, USER)) < 6:
        return
    group, home = entry[3], entry[5]
    if home not in _NO_HOMES and os.path.exists(host.path(home)):
        return
    if not os.path.lexists(host.path(HOME)):
        host.create_folder(HOME, mode="0700", owner=f"{USER}:{group}")
    if home == HOME or host.attempt("usermod", "--home", HOME, USER).returncode == 0:
        return
    # usermod refuses while the user has processes, and the runs must go on.
    if home in _NO_HOMES or host.attempt("ln", "-sT", HOME, home).returncode:
        print_line(f"warning: {USER} has no home; stop the service, and run: usermod --home {HOME} {USER}", err=True)


def read_job_users(host: Host, texts: Sequence[str]) -> list[str]:
    """Return the users of the option, or those of the last call if it is not given. Raises ConfigError."""
    if not texts:
        return parse_names(host.read_text(FILE))
    names = list(dict.fromkeys(re.findall(r"[^,\s]+", ",".join(texts))))
    if wrong := [name for name in names if not _NAME.fullmatch(name)]:
        raise ConfigError([Problem(OPTION, f"must be names of users, like postgres,root; got {wrong[0]!r}")])
    return names


def job_user_files(host: Host, names: Sequence[str]) -> list[File]:
    """Return the files that let jobs take these users. Comments in the list and changed rules of PAM stay."""
    if not names:
        return [File(FILE, None), File(PAM_FILE, None)]
    is_same = parse_names(host.read_text(FILE)) == list(names)
    content = host.read(FILE) if is_same else (_HEADER + "".join(f"{name}\n" for name in names)).encode()
    return [File(PAM_FILE, host.read(PAM_FILE) or _PAM_RULES), File(FILE, content)]


def warnings_on_job_users(host: Host, names: Sequence[str]) -> Iterator[str]:
    before = read_job_users(host, ())
    if dropped := [name for name in before if not is_named(name, names)]:
        effect = f"jobs can no longer take {' or '.join(dropped)} here"
        yield f"{OPTION} replaces the list, so {effect}; to keep all: {install_command([*before, *names])}"
    for name in names:
        if name != USER and not has_user(host, name):
            yield f"{OPTION}: there is no user {name} on this host; its jobs fail until there is"


def require_code_of_root(host: Host, user: str) -> None:
    """Raise PeercronError if `user` can change the code of peercron, which root runs for each job of a named user."""
    if user == "root":
        return
    printed = host.run(host.python, "-I", "-c", _PRINT_SOURCES).splitlines()
    sources = {form(path) for path in printed if os.path.exists(path) for form in (str, os.path.realpath)}
    if not sources:
        return
    parents = {path[: found.start()] or "/" for path in sources for found in re.finditer("/", path)}
    owned = ("-user", user, "-o") if has_user(host, user) else ()
    test = ("(", *owned, "-writable", "!", "-perm", "-1000", ")", "!", "-type", "l", "-print", "-quit")
    for where in ((*sorted(parents), "-maxdepth", "0"), sorted(sources)):
        if path := host.attempt("find", *where, *test, user=user).stdout.strip():
            raise PeercronError(
                f"{OPTION}: the user {user} can change {path}, from which root would run peercron; "
                "give it to root, or install the deb or the rpm"
            )
