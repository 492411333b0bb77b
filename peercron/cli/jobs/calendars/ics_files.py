"""Converts an iCalendar file (.ics) to the rules of a calendar. Needs the extra `ics`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import date, timedelta, tzinfo
from typing import Final

from peercron.cli.jobs.calendars import ics_events as events
from peercron.cli.jobs.calendars.ics_events import ONE_DAY, Event
from peercron.cli.jobs.calendars.ics_options import IcsOptions
from peercron.cli.jobs.calendars.rule_limit import Days, fitted
from peercron.errors import ConfigError, Problem
from peercron.units import counted

#: Recurrences are expanded for this many years after the present one, and endless ones also for as many before it.
YEARS_EXPANDED: Final = 10
#: An event that ends after the last expanded year is noticed if it occurs within this time after it.
LOOK_AHEAD: Final = timedelta(days=4 * 366)
PROBLEMS_SHOWN: Final = 10
TITLES_SHOWN: Final = 5


def read_ics(text: str, name: str, options: IcsOptions) -> tuple[list[str], list[str]]:
    """Return the rules for the days of all events, and notes on what they lack. Raises ConfigError."""
    if not text.rstrip().upper().endswith("END:VCALENDAR"):
        raise ConfigError([Problem(name, "does not end with END:VCALENDAR, so it is incomplete; download it again")])
    try:
        found, zone = events.read_events(text)
    except Exception as error:  # noqa: BLE001 - the parser raises errors of many types for damaged files
        raise ConfigError([Problem(name, f"is not valid iCalendar: {error!s:.200}")]) from None
    days, problems = _Collector(options, zone), list[Problem]()
    for series in events.series_of(found):
        try:
            days.add(series)
        except events.ZoneNeeded:
            why = "has a time in UTC, so its day depends on the time zone; name the zone, like --tz Asia/Seoul"
            raise ConfigError([Problem(f"{name}: event {events.title_of(series[0])!r:.60}", why)]) from None
        except Exception as error:  # noqa: BLE001 - as above, for damaged events
            problems.append(Problem(f"{name}: event {events.title_of(series[0])!r:.60}", f"{error!s:.200}"))
    if len(problems) > PROBLEMS_SHOWN:
        problems[PROBLEMS_SHOWN:] = [Problem(name, f"has {counted(len(problems) - PROBLEMS_SHOWN, 'more such event')}")]
    if problems:
        raise ConfigError(problems)
    if not days.lasting and not days.dated:
        why = "; ".join(days.notes()) or ("all of them are cancelled or too long ago" if found else "it has no events")
        raise ConfigError([Problem(name, f"has no days: {why}")])
    rules, cuts, is_short = fitted(days.lasting, days.dated, options.today)
    notes = days.notes() + cuts
    if days.is_cut and not is_short:
        notes.append(f"repeating events were expanded through {days.horizon}; set the calendar again before then")
    if not days.lasting and (last_day := max(last for _, last in days.dated)) < options.today:
        notes.append(f"the last day of the file is {last_day}, which has passed")
    return rules, notes


@dataclass(slots=True)
class _Collector:
    """Collects the days of the events."""

    options: IcsOptions
    zone_of_file: tzinfo | None
    #: Rules without a year.
    lasting: set[str] = field(default_factory=set)
    dated: set[Days] = field(default_factory=set)
    #: True: an event repeats beyond `horizon`.
    is_cut: bool = False
    #: The titles of the events that were left out.
    observances: list[str] = field(default_factory=list)
    ignored: list[str] = field(default_factory=list)

    @property
    def horizon(self) -> date:
        return date(self.options.today.year + YEARS_EXPANDED, 12, 31)

    def add(self, series: Sequence[Event]) -> None:
        first, today = series[0], self.options.today
        is_alone = "RECURRENCE-ID" in first
        series = [event for event in series if self._is_wanted(event)] if is_alone else series
        if not is_alone and not self._is_wanted(first):
            return
        for event in series:
            events.check(event)
        if rules := events.is_endless(first) and events.lasting_rules(series, today):
            self.lasting.update(rules)
            return
        if not is_alone and (events.repeats(first) or len(series) > 1):
            since, beyond = date(today.year - YEARS_EXPANDED, 1, 1), self.horizon + ONE_DAY
            since = since if events.is_endless(first) else min(since, events.first_day(series))
            self.is_cut |= events.is_endless(first) or bool(events.occurrences(series, beyond, beyond + LOOK_AHEAD))
            series = [event for event in events.occurrences(series, since, self.horizon) if self._is_wanted(event)]
        self.dated.update(events.days_of(event, self.options.zone, self.zone_of_file) for event in series)

    def _is_wanted(self, event: Event) -> bool:
        if events.is_cancelled(event):
            return False
        if any(word.casefold() in events.text_of(event).casefold() for word in self.options.ignore):
            self.ignored.append(events.title_of(event))
            return False
        if events.is_observance(event) and not self.options.observances:
            self.observances.append(events.title_of(event))
            return False
        return True

    def notes(self) -> list[str]:
        notes = []
        if self.observances:
            notes.append(f"left out as observances: {_titles(self.observances)}; --observances keeps them")
        if self.options.ignore:
            notes.append(f"left out by --ignore: {_titles(self.ignored)}")
        return notes


def _titles(titles: Sequence[str]) -> str:
    distinct = [f"{title!r:.60}" for title in dict.fromkeys(titles)]
    shown = ", ".join(distinct[:TITLES_SHOWN]) + ", …" * (len(distinct) > TITLES_SHOWN)
    return counted(len(titles), "event") + f" ({shown})" * bool(titles)
