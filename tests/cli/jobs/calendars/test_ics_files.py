"""Calendars from .ics files."""

from __future__ import annotations

import sys
from dataclasses import replace
from datetime import date
from zoneinfo import ZoneInfo

import pytest

from peercron.cli.jobs.calendars.files import read_calendar
from peercron.cli.jobs.calendars.ics_options import IcsOptions
from peercron.core.limits import CALENDAR_RULES_MAX
from peercron.errors import ConfigError

TODAY = IcsOptions(today=date(2026, 12, 1))


def ics(*events, head=""):
    """Return a file. The properties of an event are separated by two spaces."""
    body = "".join("BEGIN:VEVENT\r\n" + event.replace("  ", "\r\n") + "\r\nEND:VEVENT\r\n" for event in events)
    return f"BEGIN:VCALENDAR\r\nVERSION:2.0\r\n{head}{body}END:VCALENDAR\r\n".encode()


def read(data, **options):
    return read_calendar(data, "h.ics", replace(TODAY, **options))


@pytest.mark.parametrize(
    ("events", "rules"),
    [
        ("DTSTART;VALUE=DATE:20261225", "2026-12-25"),
        ("DTSTART:20261225  DTEND:20261225  RRULE:", "2026-12-25"),
        ("DTSTART:20261224  DTEND:20261227", "2026-12-24..2026-12-26"),
        ("DTSTART;VALUE=DATE:20261224  DTEND;VALUE=DATE:20261225T130000Z", "2026-12-24"),
        ("DTSTART:20261224  DURATION:P2D", "2026-12-24..2026-12-25"),
        ("DTSTART:20261224T120000  DTEND:20261225T000000", "2026-12-24"),
        ("DTSTART;TZID=Asia/Tokyo:20261224T010000  DURATION:PT24H", "2026-12-24..2026-12-25"),
        ("DTSTART:20261225T000000Z  DTEND:20261226T000000Z", "2026-12-25"),
        ("DTSTART:20261225 | DTSTART:20261231  STATUS:CANCELLED", "2026-12-25"),
        ("UID:a  DTSTART:20261225 | UID:a  DTSTART:20271225", "2026-12-25 2027-12-25"),
        ("UID:a  DTSTART:20261224 | UID:a  SEQUENCE:1  DTSTART:20261228", "2026-12-28"),
        ("DTSTART:19701225  DTEND:19701227  RRULE:FREQ=YEARLY", "12-25 12-26"),
        ("DTSTART:20200104  RRULE:FREQ=WEEKLY;BYDAY=SA,SU", "sat sun"),
        ("DTSTART:20261126  RRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH;COUNT=2", "2026-11-26 2027-11-25"),
        ("DTSTART:20000501  RRULE:FREQ=YEARLY;UNTIL=20010501", "2000-05-01 2001-05-01"),
        ("DTSTART:20350501  RRULE:FREQ=YEARLY", "2035-05-01 2036-05-01"),
        ("DTSTART:20270501  RRULE:FREQ=YEARLY;COUNT=3  EXDATE;VALUE=DATE:20280501", "2027-05-01 2029-05-01"),
        ("DTSTART:20270501  RDATE;VALUE=DATE:20270601", "2027-05-01 2027-06-01"),
        (
            "UID:a  DTSTART:20270501  RRULE:FREQ=YEARLY;COUNT=3 | UID:a  RECURRENCE-ID:20270501  DTSTART:20270503"
            " | UID:a  RECURRENCE-ID:20280501  DTSTART:20280501  STATUS:CANCELLED",
            "2027-05-03 2029-05-01",
        ),
    ],
)
def test_events_give_their_days(events, rules):
    assert read(ics(*events.split(" | ")))[0] == rules.split()


def test_times_in_utc_need_a_zone():
    event = "DTSTART:20261224T150000Z"
    with pytest.raises(ConfigError, match="--tz"):
        read(ics(event))
    assert read(ics(event), zone=ZoneInfo("Asia/Seoul"))[0] == ["2026-12-25"]
    assert read(ics(event, head="X-WR-TIMEZONE:Asia/Seoul\r\n"))[0] == ["2026-12-25"]


def test_the_end_of_an_expansion_is_named():
    rules, (note,) = read(ics("DTSTART:20261126  RRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH"))
    assert (len(rules), rules[-1]) == (11, "2036-11-27")
    assert "expanded through 2036-12-31" in note


def test_a_large_file_keeps_the_days_around_today():
    rules, notes = read(ics("DTSTART:20260901  RRULE:FREQ=DAILY;INTERVAL=2;COUNT=1100"))
    assert (len(rules), rules[0]) == (CALENDAR_RULES_MAX, "2026-10-01")
    assert "through 2026-09-29" in notes[0]
    assert f"after {rules[-1]}" in notes[1]


@pytest.mark.parametrize(
    "mark",
    [
        r"DESCRIPTION:Observance\nHide them in the settings",
        r"UID:1@google.com  DESCRIPTION:Gedenktag\nAusblenden: Google Kalender > Feiertage",
        "DESCRIPTION:This is not a public holiday",
        "CATEGORIES:Family,Observances",
    ],
)
def test_an_observance_is_no_holiday(mark):
    data = ics("DTSTART:20261225", f"DTSTART:20271031  SUMMARY:Halloween  {mark}")
    rules, (note,) = read(data)
    assert (rules, "Halloween" in note) == (["2026-12-25"], True)
    assert read(data, observances=True) == (["2026-12-25", "2027-10-31"], [])
    assert read(data, observances=True, ignore=("halloWEEN",))[0] == ["2026-12-25"]


def test_folds_marks_and_line_ends_do_not_matter():
    data = ics("DTSTART:20270101  SUMMARY:Neujahrsgrüße")
    folded = data.replace("ü".encode(), b"\xc3\r\n \xbc")
    padded = data.replace(b"\r\n", b" \r\n")
    for saved in (folded, padded, b"\xef\xbb\xbf" + data, data.replace(b"\r\n", b"\r")):
        assert read(saved) == (["2027-01-01"], [])


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (ics("DTSTART:20261225")[:-20], "incomplete"),
        (ics(), "no events"),
        (ics("SUMMARY:x"), "no DTSTART"),
        (ics("DTSTART:20260230"), "DTSTART is invalid"),
        (ics("DTSTART:20261225  DTEND:20261201"), "before its first day"),
        (ics("DTSTART:20261225T000000  RRULE:FREQ=SECONDLY"), "times a day"),
        (ics("DTSTART:20261225  RRULE:FREQ=DAILY;INTERVAL=0"), "INTERVAL"),
        (b"\n<!DOCTYPE html>\n<html>", "web page"),
    ],
)
def test_a_bad_file_gets_one_message_with_the_cause(data, cause):
    with pytest.raises(ConfigError, match=cause) as caught:
        read(data)
    assert len(caught.value.problems) == 1


def test_a_missing_library_names_the_extra(monkeypatch):
    import peercron.cli.jobs.calendars.ics_files  # noqa: F401 - so that monkeypatch puts it back

    for name in ("ics_files", "ics_events"):
        monkeypatch.delitem(sys.modules, f"peercron.cli.jobs.calendars.{name}")
        monkeypatch.delattr(f"peercron.cli.jobs.calendars.{name}")
    monkeypatch.setitem(sys.modules, "icalendar", None)
    with pytest.raises(ConfigError, match=r"pip install '\.\[ics\]'"):
        read(ics("DTSTART:20261225"))


@pytest.mark.parametrize("zone", ["Asia/Tokyo", "America/New_York"])
@pytest.mark.parametrize(
    "event",
    [
        "DTSTART:20261225T000000Z  DTEND:20261226T000000Z",
        "DTSTART:20261225T000000Z  DTEND:20261225T235959Z",
        "DTSTART:20261225T000000Z  DURATION:P1D",
        "DTSTART;TZID=Europe/Berlin:20261225T000000  DTEND;TZID=Europe/Berlin:20261226T000000",
    ],
)
def test_an_event_from_midnight_to_midnight_is_its_day_in_every_zone(event, zone):
    assert read(ics(event), zone=ZoneInfo(zone))[0] == ["2026-12-25"]
    assert read(ics(event, head=f"X-WR-TIMEZONE:{zone}\r\n"))[0] == ["2026-12-25"]


@pytest.mark.parametrize(
    ("start", "exceptions", "rules"),
    [
        (":20261224", "EXRULE:FREQ=WEEKLY;BYDAY=FR,SA", "2026-12-24 2026-12-27"),
        (":20261224", "EXRULE:FREQ=DAILY;COUNT=2  EXDATE:20261227", "2026-12-26"),
        (";TZID=Asia/Tokyo:20261224T080000", "EXRULE:FREQ=DAILY;UNTIL=20261225T230000Z", "2026-12-27"),
    ],
)
def test_exrule_takes_days_out(start, exceptions, rules):
    assert read(ics(f"DTSTART{start}  RRULE:FREQ=DAILY;COUNT=4  {exceptions}"))[0] == rules.split()


def test_an_endless_event_with_exrule_is_no_rule_of_each_week():
    rules, _ = read(ics("DTSTART:20261107  RRULE:FREQ=WEEKLY  EXRULE:FREQ=YEARLY;BYMONTH=12;BYDAY=SA"))
    assert rules[3:5] == ["2026-11-28", "2027-01-02"]


@pytest.mark.parametrize("rule", ["FREQ=SECONDLY", "BYDAY=SA", "FREQ=DAILY;COUNT=x"])
def test_a_bad_exrule_is_refused(rule):
    with pytest.raises(ConfigError, match=r"EXRULE|times a day"):
        read(ics(f"DTSTART:20261107  RRULE:FREQ=WEEKLY  EXRULE:{rule}"))
