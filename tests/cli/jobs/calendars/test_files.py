from __future__ import annotations

from datetime import date, timedelta

import pytest

from peercron.cli.jobs.calendars.files import parse_rules, read_calendar
from peercron.core.limits import CALENDAR_RULES_MAX
from peercron.core.schedule.calendars import holds
from peercron.errors import ConfigError

RULES = ["2026-12-25", "2026-12-31..2027-01-01", "05-01", "sat"]


@pytest.mark.parametrize(
    "text",
    [
        "# holidays\n2026-12-25  # Christmas\n\n2026-12-31..2027-01-01\n05-01\nsat\n",
        "2026/12/25\r\n2026-12-31 .. 2027-1-1\r\n1.5.\r\nSaturdays",
        "25.12.2026;Christmas Day\r31.12.2026 – 1.1.2027;Year's end;Thursday\r05-01;\rSAT\r",
        'Date,Name\n"2026-12-25 00:00:00","Friday"\n2026-12-31..2027-01-01\t2 days\n05-01\nSat\n'.replace(
            "2 days", "days"
        ),
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_common_notations_of_days_are_accepted(text: str, encoding: str) -> None:
    assert parse_rules(text.encode(encoding), "holidays") == RULES


def test_several_days_on_one_line_are_several_rules() -> None:
    assert parse_rules(b"sat, sun\n2026-12-25, 2026-12-26", "holidays") == ["sat", "sun", "2026-12-25", "2026-12-26"]


@pytest.mark.parametrize(
    ("text", "rules"),
    [
        ("name,date\nAscension Day,2027-05-13\n,\n", ["2027-05-13"]),
        ("1. Mai;01.05.2027\n26.12.2027;2. Weihnachtstag;8", ["2027-05-01", "2027-12-26"]),
        ("sep=;\nHolidays;\nDate;Name\n2027-05-13;Ascension Day", ["2027-05-13"]),
        # 2026-12-25 is a Friday. So "Friday" only describes the date, but "sat" is a rule of its own.
        ("Friday, 2026-12-25\nsat, 2026-12-25", ["2026-12-25", "sat", "2026-12-25"]),
        ("Day,Date\nFriday,12-25", ["12-25"]),
        ("Name,Start Date,End Date\nSummer,2027-07-01,2027-08-11\nEaster,2027-03-28,2027-03-28",
         ["2027-07-01..2027-08-11", "2027-03-28"]),
    ],
)  # fmt: skip
def test_the_columns_of_a_table_may_have_any_order(text: str, rules: list[str]) -> None:
    assert parse_rules(text.encode(), "holidays") == rules


@pytest.mark.parametrize("text", ["Name;Von;Bis\nWeihnachten;24.12.;26.12.", "Ferien;23.12.;05.01."])
def test_the_days_between_two_dates_without_a_year_are_not_lost(text: str) -> None:
    with pytest.raises(ConfigError, match="two dates without years; write each day"):
        parse_rules(text.encode(), "holidays")
    assert parse_rules(b"Weihnachten;25.12.;26.12.", "holidays") == ["12-25", "12-26"]


@pytest.mark.parametrize("text", ["Summer;2027-07-01;2027-08-11", "a,b\n2027-07-01,2027-08-11"])
def test_two_dates_in_a_table_are_not_taken_for_two_days(text: str) -> None:
    with pytest.raises(ConfigError, match=r"has two dates; write 2027-07-01\.\.2027-08-11 if they are the first and"):
        parse_rules(text.encode(), "holidays")


@pytest.mark.parametrize("cell", ["2026-12-O5", "13 May 2027", "46520", "13/05/2027"])
def test_a_misspelled_date_beside_another_one_is_refused(cell: str) -> None:
    with pytest.raises(ConfigError, match=f"{cell}' must be a date"):
        parse_rules(f"{cell}, 2026-12-26".encode(), "holidays")


def test_every_wrong_line_is_named_and_no_order_of_day_and_month_is_guessed() -> None:
    with pytest.raises(ConfigError) as caught:
        parse_rules(b"Date\n2026-02-30\n01/05/2026\nsat", "holidays.csv")
    assert [problem.path for problem in caught.value.problems] == [f"holidays.csv:{line}" for line in (1, 2, 3)]


@pytest.mark.parametrize(
    "text",
    [
        "name,start,end,updated\nSummer,2027-07-01,2027-08-11,2026-10-05",
        "name,end,start\nSummer,2027-08-11,2027-07-01",
        "last_modified;name;startDate;endDate\n2026-10-05 12:31:00;Summer;1.7.2027;11.8.2027",
        'name,start,end,Last updated\n"Summer, north",2027-07-01,2027-08-11,2027-08-12',
        "start,name,end\n2027-07-01,Break #3,2027-08-11",
        "name,start,end\nSummer,2027-07-01,2027-08-11  # school, north",
        "Subject,Start Date,Start Time,End Date,End Time\nSummer,2027-07-01,00:00,2027-08-11,23:59",
    ],
)
def test_the_header_says_which_columns_are_the_first_and_the_last_day(text: str) -> None:
    assert parse_rules(text.encode(), "holidays") == ["2027-07-01..2027-08-11"]


@pytest.mark.parametrize(
    "text",
    [
        "name,start,end,updated\nLabour Day,2027-05-01,,2026-10-05",
        "name,date,updated\nLabour Day,2027-05-01,2027-05-02",
        "name,date,applies to\nLabour Day,2027-05-01,all",
    ],
)
def test_the_date_of_a_change_is_no_day_of_the_calendar(text: str) -> None:
    assert parse_rules(text.encode(), "holidays") == ["2027-05-01"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("name,start,end\nSummer,2027-08-11,2027-07-01", "ends on 2027-07-01, before its first day 2027-08-11"),
        ("name,start,end\nSummer,2027-07-01,open", "'open' must be a date"),
        ("name,start,end\nSummer,,2027-08-11", "has a last day, 2027-08-11, but no first day"),
        ("name,start,end\nSummer,2027-07-01,08-11", "two dates with their years"),
        ("name,start,end,checked\nSummer,2027-07-01,2027-08-11,2026-10-05", "has 3 dates"),
        ("name,start,end,updated\nSummer, north,2027-07-01,2027-08-11,2026-10-05", "has 3 dates"),
        ("Summer,2027-07-01,2027-08-11,2026-10-05", "has 3 dates"),
        ("Summer,2027-08-11,2027-07-01", r"has two dates; write 2027-07-01\.\.2027-08-11"),
    ],
)
def test_a_row_that_may_be_a_range_never_becomes_single_days(text: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        parse_rules(text.encode(), "holidays")


def table_of_japan(days):
    """Return the table in which Japan publishes its holidays, converted to UTF-8."""
    rows = [f"{day.year}/{day.month}/{day.day},休日表" for day in days]
    return "\r\n".join(["国民の祝日・休日月日,国民の祝日・休日名称", *rows, ""]).encode()


def test_a_long_table_keeps_all_its_days():
    days = [
        date(1955, 1, 1) + timedelta(days=n // 8 * 199 + (0, 1, 2, 20, 50, 90, 130, 170)[n % 8]) for n in range(1_067)
    ]
    rules, notes = read_calendar(table_of_japan(days), "syukujitsu.csv")
    every_day = (date(1954, 1, 1) + timedelta(days=n) for n in range(28_000))
    assert [day for day in every_day if holds(tuple(rules), day)] == days
    assert (len(rules) <= CALENDAR_RULES_MAX, notes) == (True, [])


def test_a_table_with_too_many_rules_loses_its_oldest_days_with_a_note():
    days = [date(1955, 1, 1) + timedelta(days=25 * n) for n in range(1_067)]
    rules, (note,) = read_calendar(b"sat\n" + table_of_japan(days).partition(b"\n")[2], "h.csv")
    assert rules == ["sat", *map(str, days[68:])]
    assert f"through {days[67]} were left out" in note


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        ("Tag;Name;geändert\n24.12.2026 – 26.12.2026;Grüße;1.1.2020", "cp1252"),
        ("2026-12-24..2026-12-26,성탄절", "cp949"),
        ("2026-12-24..2026-12-26,圣诞节", "gbk"),
    ],
)
def test_a_list_must_be_in_utf_8(text, encoding):
    assert read_calendar(text.encode(), "h.csv") == (["2026-12-24..2026-12-26"], [])
    with pytest.raises(ConfigError, match=r"h.csv: line 1: byte 0x.. is not UTF-8; save the file as UTF-8"):
        read_calendar(text.encode(encoding), "h.csv")


def test_a_workbook_is_refused_with_one_message():
    with pytest.raises(ConfigError, match="CSV") as caught:
        read_calendar(b"PK\x03\x04\x14\x00\x06\x00\x08\x00\xdf\xa4\n\xd2\x6c\n", "h.xlsx")
    assert len(caught.value.problems) == 1
