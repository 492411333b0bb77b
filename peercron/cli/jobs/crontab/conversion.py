"""Converts the lines of a crontab to jobs, and reports the result of each line."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import PurePath
from typing import Any

from peercron.cli.jobs.crontab.descriptions import description_above
from peercron.cli.jobs.crontab.entries import (
    Entry,
    InvalidLine,
    Setting,
    empty_windows_lines,
    header_lines,
    read_lines,
    split_lines,
)
from peercron.cli.jobs.crontab.job_names import name_of, old_digits
from peercron.cli.jobs.crontab.schedules import read_schedule
from peercron.cli.jobs.crontab.tasks import DEFAULT_SHELL, CommandText, command_of
from peercron.core.schedule.slots import unknown_zone
from peercron.core.schedule.zones import zone_named
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job

#: Cron makes up for no start that it has missed. A job may start this late, which outlasts the takeover of a node.
LATE_START_MAX = "5m"
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
#: A reference to a variable. Unlike a shell, cron does not replace it in a setting.
_REFERENCE = re.compile(r"\$\{?\w+\}?")


class Result(StrEnum):
    """The result of importing a line."""

    IMPORTED = "imported"
    DIFFERS = "differs"  # imported, but it behaves differently than under cron; the notes say how
    CANNOT = "cannot"  # not imported; the notes say why
    ENVIRONMENT = "environment"  # a setting for the jobs below it
    NEVER = "never"  # not imported, because no date matches its schedule; cron never runs it either


@dataclass(frozen=True, slots=True)
class Options:
    """The facts that a crontab itself does not contain."""

    #: Time zone of the machine that the crontab comes from.
    timezone: str
    #: True: a system crontab, in which the sixth field is the user.
    system: bool = False
    #: The user to whom the crontab belongs. Empty for a system crontab, and if the user is not known.
    user: str = ""
    #: Empty: the jobs name none.
    namespace: str = ""
    nodes: tuple[str, ...] = ()
    #: The host that the crontab comes from. Identical lines from two hosts get different job names.
    host: str = ""
    #: Groups of workers that run the jobs. Empty: the members run them.
    workers: tuple[str, ...] = ()
    #: True: each slot runs on every node, as if each of them had this crontab.
    on_all: bool = False
    #: The channels that hear of the jobs' problems.
    notify: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Line:
    number: int
    result: Result
    job: str = ""
    notes: tuple[str, ...] = ()
    #: True: Debian's cron refuses the line, and so ignores the whole file.
    refused: bool = False
    #: The command as cron gives it to the shell.
    command: str = ""


@dataclass(frozen=True, slots=True)
class Report:
    lines: tuple[Line, ...]
    #: The converted jobs, each in the form of a job's table in jobs.toml.
    jobs: tuple[dict[str, Any], ...]
    #: Numbers of the lines that have only a carriage return. Because of such lines, Debian's cron ignores the file.
    empty_windows_lines: tuple[int, ...] = ()
    #: Number of lines that Debian's `crontab` wrote at the start of the file. `crontab -l` leaves them out.
    header_lines: int = 0
    #: Name of a job -> the digits in the name that releases up to 0.7.0 gave the job of the same line.
    old_digits: Mapping[str, str] = field(default_factory=dict)

    @property
    def cannot(self) -> int:
        """The number of lines that cannot be imported."""
        return sum(line.result is Result.CANNOT for line in self.lines)

    @property
    def refused(self) -> tuple[int, ...]:
        """The numbers of the lines that Debian's cron refuses. Because of such lines, cron ignores the whole file."""
        return tuple(line.number for line in self.lines if line.refused)


def convert(text: str, options: Options, names: dict[str, int] | None = None) -> Report:
    """Convert a crontab to jobs, with a report on each line that is neither empty nor a comment.

    The crontabs of one import share the counts in `names`, so that equal lines in two of them get different names.
    """
    converter = _Converter(options, split_lines(text), names={} if names is None else names)
    lines = [converter.convert_line(line) for line in read_lines(text, system=options.system)]
    if text and text[-1] not in "\r\n" and lines and lines[-1].number == text.count("\n") + 1:
        note = "the last line has no line end: Debian's cron refuses such a file"
        result = Result.DIFFERS if lines[-1].result is Result.IMPORTED else lines[-1].result
        lines[-1] = replace(lines[-1], result=result, notes=(*lines[-1].notes, note), refused=True)
    empty = tuple(empty_windows_lines(text))
    return Report(tuple(lines), tuple(converter.jobs), empty, header_lines(text), converter.old_digits)


@dataclass(slots=True)
class _Converter:
    """Converts lines in order. Remembers the settings, because they apply to all lines below them."""

    options: Options
    #: All lines of the crontab, with its comments.
    texts: Sequence[str]
    env: dict[str, str] = field(default_factory=dict)
    #: The value of CRON_TZ, which applies to the lines below it.
    timezone: str = ""
    #: The line number of the current CRON_TZ setting if it names an unknown time zone, otherwise 0. The entries to
    #: which such a setting applies cannot be imported.
    wrong_timezone: int = 0
    #: Job name -> how often it was generated so far. Duplicates get a suffix such as "-2".
    names: dict[str, int] = field(default_factory=dict)
    jobs: list[dict[str, Any]] = field(default_factory=list)
    old_digits: dict[str, str] = field(default_factory=dict)

    def convert_line(self, line: Setting | Entry | InvalidLine) -> Line:
        match line:
            case InvalidLine(number, reason, refused):
                return _cannot(
                    number, f"{'cron does not accept the line either: ' * refused}it {reason}", refused=refused
                )
            case Setting():
                return self._setting(line)
            case Entry():
                return self._entry(line)

    # Methods for settings.

    def _setting(self, setting: Setting) -> Line:
        """Return the result for a setting. Most settings become environment variables of the jobs below them."""
        number, name, value = setting.number, setting.name, setting.value
        notes = [*_notes_on_value(setting)]
        if name == "CRON_TZ":
            return self._set_timezone(setting)
        if name == "LOGNAME":
            notes = ["the setting has no effect, as under cron: LOGNAME is always the user of the job"]
        elif _VARIABLE.fullmatch(name) is None or name.startswith("PEERCRON_"):
            return _cannot(number, f"a job cannot have a variable with the name {name!r}")
        else:
            self.env[name] = value
        if name == "RANDOM_DELAY":
            notes.append('the jobs start without a delay, as under Debian\'s cron; a jobs.toml has jitter = "…"')
        if name == "TZ" and value != (zone := self.timezone or self.options.timezone):
            notes.append(f"only the commands see TZ, as under cron; the schedules are in {zone}")
        return Line(number, Result.ENVIRONMENT, notes=tuple(notes), refused=setting.bare)

    def _set_timezone(self, setting: Setting) -> Line:
        is_unknown = zone_named(setting.value or "UTC") is None
        self.wrong_timezone = setting.number if is_unknown else 0
        if is_unknown:
            return _cannot(setting.number, f"CRON_TZ: {unknown_zone(setting.value)}")
        self.timezone = self.env["CRON_TZ"] = setting.value
        note = "the lines below use this time zone; Debian's cron ignores CRON_TZ and uses the machine's zone"
        return Line(setting.number, Result.ENVIRONMENT, notes=(note,), refused=setting.bare)

    # Methods for lines with a command.

    def _entry(self, entry: Entry) -> Line:
        schedule = read_schedule(entry.schedule)
        if schedule.problem:
            return _cannot(entry.number, schedule.problem, refused=schedule.refused)
        if schedule.never:
            return Line(entry.number, Result.NEVER, notes=("no date matches its schedule, so cron never starts it",))
        if self.wrong_timezone:
            return _cannot(entry.number, f"its time zone is not known; correct CRON_TZ in line {self.wrong_timezone}")
        command = command_of(entry, self.env.get("SHELL", ""))
        if not command.text:
            return _cannot(entry.number, "there is no command before the %")
        if obstacle := self._obstacle(entry):
            return _cannot(entry.number, obstacle)
        differences = [*command.differences]
        if entry.quiet or "q" in entry.flags:
            flag = "the - at the start" if entry.quiet else "-q"
            differences.append(f"{flag} keeps cron from logging the command; peercron records every run")
        table = self._table(entry, schedule.expression, command)
        try:
            read_job(table)
        except ConfigError as error:
            return _cannot(entry.number, *map(str, error.problems))
        self.jobs.append(table)
        result = Result.DIFFERS if differences else Result.IMPORTED
        notes = (*differences, *schedule.remarks, *command.remarks)
        return Line(entry.number, result, table["name"], notes, refused=entry.quiet, command=command.text)

    def _obstacle(self, entry: Entry) -> str:
        """Return why no job can do what a flag or a setting asks of cron, or ""."""
        if "s" in entry.flags and self.options.on_all:
            return "with --on-all, -s would skip a start on all hosts while one is busy; use flock -n FILE instead"
        if not self.env.get("MAILTO"):
            return ""
        if "n" in entry.flags:
            return 'a job cannot mail only after a failure; remove -n, or set MAILTO="" and let alerts tell of failures'
        if not self.env.get("CONTENT_TYPE", "text/plain").lower().startswith("text/plain"):
            return "a job mails its output as plain text; remove CONTENT_TYPE, or pipe the output into a mail program"
        return ""

    def _table(self, entry: Entry, schedule: str, command: CommandText) -> dict[str, Any]:
        options, home = self.options, self.env.get("HOME", "")
        table: dict[str, Any] = {"name": self._name(entry, command)}
        if description := description_above(self.texts, entry.number):
            table["description"] = description
        if options.namespace:
            table["namespace"] = options.namespace
        table["schedule"] = schedule
        if (zone := self.timezone or options.timezone) != "UTC":
            table["timezone"] = zone
        table |= command.task | {"crontab": True, "misfire": {"window": LATE_START_MAX}}
        # With -n, only a failure is reported. An empty MAILTO leaves that to the alerts.
        if env := self.env | ({"MAILTO": ""} if "n" in entry.flags else {}):
            table["env"] = env
        if user := entry.user or options.user:
            table["user"] = user
        if home.startswith("/"):
            table["cwd"] = home
        if self.env.get("MAILTO"):
            table |= {key: text for key in ("mailto", "mailfrom") if (text := self.env.get(key.upper(), ""))}
        if options.notify:
            table["notify"] = list(options.notify)
        if options.workers:
            table["workers"] = list(options.workers)
        if options.on_all:
            table["mode"] = "parallel"
        if options.nodes:
            table["nodes"] = list(dict.fromkeys(options.nodes))
        # Without -s, cron starts a command even if its previous run is still active.
        return table | {"overlap": "forbid" if "s" in entry.flags else "allow"}

    def _name(self, entry: Entry, command: CommandText) -> str:
        """Derive a name from the programs, the host, the user and the schedule. A repeated name gets a count."""
        options = self.options
        place = (*((options.host, options.user) if options.host else ()), entry.schedule, entry.user)
        name = name_of(command.text, PurePath(self.env.get("SHELL") or DEFAULT_SHELL).name, place)
        count = self.names[name] = self.names.get(name, 0) + 1
        name += f"-{count}" * (count > 1)
        self.old_digits[name] = old_digits(entry.command.strip(), place)
        return name


def _notes_on_value(setting: Setting) -> list[str]:
    """Return notes on effects that the writer of a setting may not have intended."""
    notes = []
    if setting.bare:
        notes.append(f'Debian\'s cron refuses a setting without a value; write {setting.name}=""')
    if found := _REFERENCE.search(setting.value):
        advice = "; write the full list of folders" if setting.name == "PATH" else ""
        notes.append(f"cron does not replace {found[0]} in a setting, so the commands see it as written{advice}")
    if " #" in setting.value:
        notes.append("the text after # is part of the value, as under cron; put comments on lines of their own")
    return notes


def _cannot(number: int, *notes: str, refused: bool = False) -> Line:
    return Line(number, Result.CANNOT, notes=notes, refused=refused)
