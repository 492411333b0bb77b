"""Finds out whether a crontab belongs to the system or to one user. In a system crontab, each command has a user.

A path such as /etc/cron.d/php shows the kind. For other paths, the content of the file may show it. If neither helps,
the caller has to ask which kind it is. A wrong guess would treat the user name as part of the command, or the first
word of the command as a user name.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum
from pathlib import PurePath

from peercron.cli.jobs.crontab.entries import FLAGS, PROGRAMS, USERS, Entry, read_lines

#: The folders for user crontabs on Debian, SUSE, Red Hat, BSD and Alpine. Each file is named after its user.
SPOOLS = (
    ("var", "spool", "cron", "crontabs"),
    ("var", "spool", "cron", "tabs"),
    ("var", "spool", "cron"),
    ("var", "cron", "tabs"),
    ("etc", "crontabs"),
)
#: Matches text that typically begins a shell command and is hardly ever an argument. A word before such text is taken
#: as a user name, like `ops` in `ops cd /srv && ./run`.
_SHELL_SYNTAX = re.compile(r"\(|\{ |\[\[? |test -|if |cd /|command -")
_USER_NAME = re.compile(r"[a-z_A-Z][\w.-]*\$?")
#: Comments with the names of the columns, as in /etc/crontab and as `crontab -e` writes them.
_COLUMNS = re.compile(
    r"^#.*\b(?:dow|day of week|wday)\s+(?P<user>user(?:-?name)?\s+)?command\b", re.MULTILINE | re.IGNORECASE
)


#: Says whether the host has a user or a program of this name.
_Has = Callable[[str], bool]


class _Sign(Enum):
    """The evidence that a line gives about the kind of its file."""

    SYSTEM = "system"
    OF_USER = "of a user"
    UNCLEAR = "unclear"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class Kind:
    """The kind of a crontab file."""

    #: Whether this is a system crontab, in which the sixth field is the user. None if the kind is unknown.
    system: bool | None
    #: A text for users that says why the file seems to be of this kind.
    reason: str
    #: The user to whom the crontab belongs, if the path says so.
    user: str = ""
    #: True if the file is at a path where cron reads it. Otherwise it may be a copy.
    in_place: bool = False


def kind_of_path(path: PurePath) -> Kind | None:
    """Return the kind of a crontab from the end of its path, or None if the path does not show the kind.

    >>> kind_of_path(PurePath("/backup/var/spool/cron/crontabs/ann")).user
    'ann'
    """
    folders, name = path.parent.parts[1:], path.name
    if folders[-1:] == ("cron.d",) or (folders[-1:] == ("etc",) and name == "crontab"):
        in_place = folders == (("etc",) if name == "crontab" else ("etc", "cron.d"))
        return Kind(system=True, reason=f"{path} is a crontab of the system", in_place=in_place)
    for spool in SPOOLS:
        if folders[-len(spool) :] == spool:
            return Kind(False, f"{path} is the crontab of {name}", user=name, in_place=folders == spool)
    return None


def confirmed_by_text(kind: Kind, text: str, *, has_user: _Has, has_program: _Has) -> Kind:
    """Return `kind`, which the path suggests, unless the content of the file contradicts it.

    People also keep their own crontab in places such as ~/dotfiles/etc/crontab. So if the path suggests a system
    crontab, but no line has a user before the command, the result has `system=None` (unknown). `has_user` and
    `has_program` say what exists on this host.
    """
    entries = [line for line in read_lines(text, system=False) if isinstance(line, Entry)]
    words = [entry.command.split()[0] for entry in entries]
    if not kind.system or not words or not all(_is_no_user(word, has_user, has_program) for word in words):
        return kind
    reason = f"its path is that of a system crontab, but line {entries[0].number} has {words[0]!r} instead of a user"
    return Kind(None, reason)


def kind_of_text(text: str, *, has_user: _Has, has_program: _Has) -> Kind:
    """Return the kind of a crontab by its content. `has_user` and `has_program` say what exists on this host."""
    entries = [line for line in read_lines(text, system=False) if isinstance(line, Entry)]
    signs = [(_sign(entry.command, has_user, has_program), entry) for entry in entries]
    system, of_user, unclear = (_numbers(signs, sign) for sign in (_Sign.SYSTEM, _Sign.OF_USER, _Sign.UNCLEAR))
    if system and of_user:
        return Kind(None, f"line {system[0]} seems to have a user before the command, but line {of_user[0]} has none")
    if system:
        return Kind(system=True, reason=f"line {system[0]} has a user before the command")
    if of_user or not unclear:
        reason = f"line {of_user[0]} has no user before the command" if of_user else "no line has both user and command"
        return Kind(system=False, reason=reason)
    if columns := _COLUMNS.search(text):
        has_column = columns["user"] is not None
        reason = f"the comment that names the columns has {'a' if has_column else 'no'} column for the user"
        return Kind(system=has_column, reason=reason)
    word = next(entry.command.split()[0] for sign, entry in signs if sign is _Sign.UNCLEAR)
    return Kind(None, f"in line {unclear[0]}, {word!r} may be a user or a command")


def _numbers(signs: Iterable[tuple[_Sign, Entry]], wanted: _Sign) -> list[int]:
    return [entry.number for sign, entry in signs if sign is wanted]


def _is_no_user(word: str, has_user: _Has, has_program: _Has) -> bool:
    """Return True if the word is not a valid user name, or if it names a known program but no known user."""
    is_user, is_program = word in USERS or has_user(word), word in PROGRAMS or has_program(word)
    return not _USER_NAME.fullmatch(word) or (is_program and not is_user)


def _sign(command: str, has_user: _Has, has_program: _Has) -> _Sign:
    """Return whether a line seems to have a user before its command, judged by the first two words."""
    first, rest = (*command.split(None, 1), "")[:2]
    second = (*rest.split(None, 1), "")[0]
    is_user, is_program = first in USERS or has_user(first), first in PROGRAMS or has_program(first)
    if is_user and not is_program and FLAGS.match(rest):  # a script with options may have the name of a user
        return _Sign.SYSTEM if first == "root" else _Sign.UNCLEAR
    if not _USER_NAME.fullmatch(first) or second[:1] in tuple("-<>|&;%="):
        return _Sign.OF_USER
    if is_user and not is_program:
        # A line with a user but no command is a mistake in both kinds of crontab. So it does not show the kind.
        return _Sign.SYSTEM if second else _Sign.NONE
    if not second or (is_program and not is_user):
        return _Sign.OF_USER
    if not is_program and _SHELL_SYNTAX.match(rest):
        return _Sign.SYSTEM
    starts_command = re.search("[/\"'$]", second) or second in PROGRAMS or has_program(second)
    return _Sign.UNCLEAR if starts_command else _Sign.OF_USER
