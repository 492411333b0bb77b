"""Reads a crontab for `peercron crontab`.

Also determines what the file itself does not state: whether it is a system crontab, and its user, host and time zone.
"""

from __future__ import annotations

import os
import shutil
import socket
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from peercron.errors import ConfigError, Problem

if TYPE_CHECKING:
    from peercron.cli.jobs.crontab import Report
    from peercron.cli.jobs.crontab.kinds import Kind
    from peercron.cli.jobs.crontab.reimport import Source

FILE_BYTES_MAX = 1024 * 1024
STDIN = "-"


@dataclass(frozen=True, slots=True)
class CrontabFile:
    """A converted crontab and its origin."""

    #: The path as the user typed it.
    file: str
    report: Report
    source: Source
    kind: Kind
    timezone: str
    timezone_reason: str
    #: The stored secrets that the jobs name, with their values.
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def user_is_unknown(self) -> bool:
        return not self.kind.system and not self.source.user

    @property
    def is_of_this_host(self) -> bool:
        return self.source.is_of_all or self.source.host == socket.gethostname()

    @property
    def missing_users(self) -> list[str]:
        """Return the users that this host lacks, if its cron reads this file."""
        users = {job["user"] for job in self.report.jobs} if self.kind.system and self.kind.in_place else ()
        return sorted(user for user in users if not _has_user(user))

    def reasons(self) -> Iterator[tuple[str, str]]:
        """Yield what --explain prints about the whole file, as pairs of a topic and a text."""
        yield "kind", f"crontab of {'the system' if self.kind.system else 'a user'}: {self.kind.reason}"
        if not self.kind.system:
            yield "user", self.source.user or "not known; name it with --user"
        yield "time zone", f"{self.timezone}: {self.timezone_reason}"
        yield "owner", f"{self.source.owner}: derived from host{', user' * bool(self.source.user)} and file"


def read_crontabs(files: Sequence[str], about: dict[str, Any]) -> list[CrontabFile]:
    """Read and convert crontabs. Raises ConfigError with the problems of all files."""
    crontabs, problems = [], list[Problem]()
    names: dict[str, int] = {}
    for file in files:
        try:
            crontabs.append(_read_crontab(file, about, names, is_alone=len(files) == 1))
        except ConfigError as error:
            problems += error.problems
    if problems:
        raise ConfigError(dict.fromkeys(problems))
    return crontabs


def _read_crontab(file: str, about: dict[str, Any], names: dict[str, int], *, is_alone: bool) -> CrontabFile:
    """Read and convert a crontab. `about` holds the command-line options, and may have the `owners` of all jobs.

    Raises ConfigError if the file cannot be read, or if its kind (user or system crontab) or its time zone cannot be
    determined.
    """
    from peercron.cli.jobs.crontab import Options, convert
    from peercron.cli.jobs.crontab.crontab_users import user_of_copy
    from peercron.cli.jobs.crontab.host_settings import with_settings_of_their_node, with_settings_of_this_host
    from peercron.cli.jobs.crontab.reimport import Source, host_for_all
    from peercron.system.host.timezone import HostTimezone, host_timezone

    text = _read_text(file)
    path = Path(STDIN) if file == STDIN else Path(os.path.abspath(file))
    kind = _kind(path, text, about["system"])
    given = about["user"] if is_alone or not kind.user else ""  # one option must not take the jobs of all users
    user = "" if kind.system else given or kind.user
    host = about["host"] or (host_for_all(about["workers"]) if about["on_all"] else socket.gethostname())
    if not (kind.system or user):
        is_here = about["host"] in (None, "", socket.gethostname())
        user = user_of_copy(text, Source(host, "", str(path)), about.get("owners", ()), is_of_this_host=is_here)
    zone = HostTimezone(about["timezone"], "from --tz") if about["timezone"] else host_timezone(os.environ)
    options = Options(
        timezone=zone.name,
        system=bool(kind.system),
        user=user,
        namespace=about["namespace"],
        nodes=tuple(about["nodes"]),
        host=host,
        workers=tuple(dict.fromkeys(about["workers"])),
        on_all=about["on_all"],
        notify=tuple(dict.fromkeys(about["notify"])),
    )
    report, secrets = convert(text, options, names), dict[str, str]()
    if host == socket.gethostname() and not about["on_all"]:
        jobs, secrets = with_settings_of_this_host(report.jobs, host, zone.name)
    else:
        jobs = with_settings_of_their_node(report.jobs, "" if about["on_all"] else about["timezone"] or "")
    report = replace(report, jobs=jobs)
    return CrontabFile(file, report, Source(host, user, str(path)), kind, zone.name, zone.reason, secrets)


def _read_text(file: str) -> str:
    from peercron.system.text.decoding import TextError, decode_text

    name = "standard input" if file == STDIN else file
    try:
        with sys.stdin.buffer if file == STDIN else Path(file).open("rb") as stream:
            content = stream.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ConfigError([Problem(name, f"cannot be read: {error.strerror}")]) from None
    if len(content) > FILE_BYTES_MAX:
        raise ConfigError([Problem(name, f"must be at most {FILE_BYTES_MAX} bytes")])
    try:
        return decode_text(content, keep_invalid=True)
    except TextError as error:
        raise ConfigError([Problem(name, str(error))]) from None


def _kind(path: Path, text: str, system: bool | None) -> Kind:
    from peercron.cli.jobs.crontab.disabling_command import path_before_disabling
    from peercron.cli.jobs.crontab.kinds import Kind, confirmed_by_text, kind_of_path, kind_of_text

    of_path = None if str(path) == STDIN else kind_of_path(path) or kind_of_path(path.resolve())
    if (before := path_before_disabling(str(path))) != str(path) and (former := kind_of_path(Path(before))):
        of_path = replace(former, in_place=False)
    if system is not None:
        in_place = of_path is not None and of_path.system is system and of_path.in_place
        return Kind(system, "--system" if system else "--of-user", of_path.user if of_path else "", in_place)
    has_program = _program_finder(text)
    if of_path is None:
        kind = kind_of_text(text, has_user=_has_user, has_program=has_program)
    else:
        kind = confirmed_by_text(of_path, text, has_user=_has_user, has_program=has_program)
    if kind.system is None:
        advice = "use --system if each line has a user before its command, else --of-user"
        raise ConfigError([Problem(str(path), f"cannot tell if this is a system crontab: {kind.reason}; {advice}")])
    return kind


def _has_user(name: str) -> bool:
    from peercron.cli.jobs.crontab.host_settings import account_of

    return account_of(name) is not None


def _program_finder(text: str) -> Callable[[str], bool]:
    """Return a function that says whether a program is in the PATH of this process or of the crontab."""
    from peercron.cli.jobs.crontab.entries import Setting, read_lines

    settings = (line for line in read_lines(text, system=False) if isinstance(line, Setting))
    folders = [*os.get_exec_path(), *(setting.value for setting in settings if setting.name == "PATH")]
    path = os.pathsep.join(folders)
    return lambda name: shutil.which(name, path=path) is not None
