"""The keys for several expressions, dates, moved slots and exit codes, and the default cap of retries."""

from __future__ import annotations

from datetime import date, datetime

import pytest

from peercron import Job
from peercron.core.queries.attempts.retries import item_pause_ms
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.render import render_job
from peercron.jobs.class_keys import job_keys
from peercron.units import parse_instant_ms

BERLIN = {"schedule": "@daily", "timezone": "Europe/Berlin"}


def read(**keys):
    definition = read_job({"name": "a", "shell": "true"} | keys).definition
    assert read_job(render_job(definition)).definition == definition
    return definition


@pytest.mark.parametrize(
    ("retry", "cap_ms"),
    [
        ({"base": "30m"}, 54_000_000),
        ({"base": "30m", "backoff": "fixed"}, 1_800_000),
        ({"base": "1m"}, 300_000),
        ({"base": "30m", "cap": 7_200}, 7_200_000),
        ({"base": "2m", "cap": "5m"}, 300_000),
        ({"base": "2d"}, 30 * 86_400_000),
    ],
)
def test_the_cap_rises_with_the_base(retry, cap_ms):
    assert read(retry={"max": 3} | retry).retry.cap_ms == cap_ms


@pytest.mark.parametrize("day", ["2027-03-28", date(2027, 3, 28)])
def test_dates_are_whole_days_of_the_time_zone(day):
    trigger = read(**BERLIN, not_before=day, not_after=day).trigger
    assert trigger.not_before_ms == parse_instant_ms("2027-03-27T23:00:00Z")
    assert trigger.not_after_ms == parse_instant_ms("2027-03-28T21:59:59.999Z")
    trigger = read(every="90s", timezone="Asia/Tokyo", not_after=datetime.fromisoformat("2027-01-01T12:00")).trigger
    assert trigger.not_after_ms == parse_instant_ms("2027-01-01T03:00:00Z")


@pytest.mark.parametrize(
    ("keys", "path"),
    [
        ({"schedule": ["@daily", "61 * * * *"]}, "schedule"),
        ({"schedule": [f"{n} * * * *" for n in range(17)]}, "schedule"),
        ({"schedule": []}, "schedule"),
        ({"not_before": "2027-01-01"}, "not_before"),
        (BERLIN | {"not_after": "2027-02-30"}, "not_after"),
        (BERLIN | {"not_after": "9999-12-31"}, "not_after"),
        (BERLIN | {"not_before": "2027-01-02", "not_after": "2027-01-01"}, "not_after"),
        (BERLIN | {"calendar": {"move": "next"}}, "calendar.move"),
        ({"exit_codes": {"retry": []}}, "exit_codes.retry"),
        ({"exit_codes": {"success": [256]}}, "exit_codes"),
        ({"exit_codes": {"success": [2], "no_retry": [2]}}, "exit_codes"),
        ({"exit_codes": {"retry": [1], "no_retry": [2]}}, "exit_codes"),
        ({"retry": {"max": 1, "base": "30m", "cap": "5m"}}, "retry"),
    ],
)
def test_a_wrong_value_is_refused_with_its_key(keys, path):
    with pytest.raises(ConfigError) as caught:
        read(**keys)
    assert caught.value.problems[0].path.startswith(path)


def test_defaults_apply_only_where_they_have_a_meaning():
    defaults = {"not_after": "2099-01-01", "exit_codes": {"success": 24}}
    (call,) = read_document({"defaults": defaults, "jobs": [{"name": "a", "http": "http://localhost/"}]}).definitions
    assert render_job(call).keys() == {"name", "http"}


def test_a_job_class_has_the_keys_as_attributes():
    class Pay(Job):
        schedule = ("0 9 1 * *", "0 9 15 * *")
        not_before = date(2027, 1, 1)
        calendar = {"exclude": ["closed"], "move": "next"}  # noqa: RUF012
        exit_codes = {"no_retry": [2]}  # noqa: RUF012

        def run(self, ctx): ...

    table = render_job(read(**job_keys(Pay)))
    assert (table["schedule"], table["not_before"]) == ("0 9 1 * *; 0 9 15 * *", "2027-01-01")
    assert (table["calendar"], table["exit_codes"]) == (Pay.calendar, Pay.exit_codes)


@pytest.mark.parametrize(("backoff", "minutes"), [("exponential", [30, 60, 120, 240]), ("linear", [30, 60, 90, 120])])
def test_pauses_grow_from_a_long_base(backoff, minutes):
    retry = read(retry={"max": 4, "base": "30m", "backoff": backoff}).retry
    assert [item_pause_ms(retry, nth) // 60_000 for nth in (1, 2, 3, 4)] == minutes
