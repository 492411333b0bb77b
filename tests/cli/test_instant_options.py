"""Every option for an instant takes a plain date and a local time."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime

import click
import pytest

from peercron.cli.instant_options import Time
from peercron.cli.root import cli
from peercron.clock import SystemClock
from peercron.units import parse_instant_ms
from tests.cli.conftest import Shell
from tests.http_api.conftest import NOW_MS

BERLIN = ("--tz", "Europe/Berlin")
TRUE = ("--shell", "true")
#: For each option: a command in which it is valid, and the month of valid dates. `nightly` is a job with a flow.
USES = {
    "pause --until": ("pause", "2027-02"),
    "job pause --until": ("job pause nightly", "2027-02"),
    "job add --at": ("job add new --replace --shell true", "2027-02"),
    "job add --not-before": ("job add new --replace --shell true --every 1h", "2027-02"),
    "job add --not-after": ("job add new --replace --shell true --every 1h", "2027-02"),
    "job backfill --from": ("job backfill nightly --dry-run --to 2026-12-20", "2026-12"),
    "job backfill --to": ("job backfill nightly --dry-run --from 2026-12-01", "2026-12"),
    "job explain --at": ("job explain nightly", "2026-12"),
    "job simulate --from": ("job simulate --cluster", "2027-02"),
    "run list --since": ("run list", "2026-12"),
    "flow list --since": ("flow list", "2026-12"),
    "flow show --slot": ("flow show nightly", "2026-12"),
    "flow retry --slot": ("flow retry nightly --from nightly --dry-run", "2026-12"),
    "flow cancel --slot": ("flow cancel nightly", "2026-12"),
    "flow dismiss --slot": ("flow dismiss nightly", "2026-12"),
    "events --since": ("events", "2026-12"),
    "report --since": ("report", "2026-12"),
    "logs grep --since": ("logs grep x", "2026-12"),
}


def options_of_all_commands(command: click.Command = cli, path: str = "") -> Iterator[tuple[str, click.Option]]:
    yield from ((f"{path}{each.opts[-1]}", each) for each in command.params if isinstance(each, click.Option))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            below = command.get_command(context, name)
            assert below is not None
            yield from options_of_all_commands(below, f"{path}{name} ")


def is_for_an_instant(option: click.Option) -> bool:
    if option.is_flag or option.metavar in ("DURATION", "ID", "STEP", "N", "NAME[,NAME…]", "SOURCE", "ADDRESS"):
        return False
    named = re.search(r"\b(at|since|until|from|to|before|after|slot|date|time|start|end|expires)$", option.opts[-1])
    described = re.search(r"\d{4}-\d\d-\d\d|\binstant\b|\ba date\b", option.help or "")
    return bool(named or described or option.metavar in ("TIME", "INSTANT", "DATE") or isinstance(option.type, Time))


@pytest.fixture
def night(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> Shell:
    monkeypatch.setattr(SystemClock, "wall_ms", lambda _: NOW_MS)
    shell.ok("job", "add", "nightly", "--schedule", "30 2 * * *", *BERLIN, *TRUE)
    return shell


def test_each_option_for_an_instant_has_the_one_parser_and_is_tried_below() -> None:
    found = {name: option for name, option in options_of_all_commands() if is_for_an_instant(option)}
    assert [name for name, option in found.items() if not isinstance(option.type, Time)] == []
    assert found.keys() == USES.keys()


def test_each_option_takes_a_plain_date_and_a_local_time(night: Shell) -> None:
    night.node.settings = replace(night.node.settings, data_dir=night.node.folder)
    (night.node.folder / "output").mkdir()  # without it, `logs grep` cannot tell that a live run is silent
    night.ok("job", "add", "next", "--after", "nightly", *TRUE)
    for name, (command, month) in USES.items():
        for text in (f"{month}-10", f"{month}-10 02:30", f"{month}-10T02:30:00", f"{month}-10 01:30 UTC"):
            if name.startswith("flow") and "--slot" in name:
                end_runs(night)
                night.ok("job", "backfill", "nightly", "--from", "2026-12-10", "--to", "2026-12-10", "--force")
                end_runs(night) if "retry" in name or "dismiss" in name else None
            result = night(*command.split(), name.split()[-1], text, TZ="America/New_York")
            assert result.exit_code in ((3,) if "grep" in name else (0, 5)), (name, text, result.output)
            night.ok("resume")
            night.ok("job", "resume", "nightly")


def end_runs(shell: Shell) -> None:
    for row in shell.json("flow", "list", "--state", "queued,running"):
        shell.ok("flow", "cancel", row["id"])
    for row in shell.json("run", "list", "--state", "running"):
        shell.node_does(shell.node.finish_attempt(row["id"]))


def backfill(shell: Shell, first: str, last: str, job: str = "nightly") -> list[str]:
    return shell.ok("job", "backfill", job, "--from", first, "--to", last, "--dry-run", TZ="Asia/Tokyo").splitlines()


def test_a_range_of_dates_has_the_whole_days_of_the_jobs_zone(night: Shell) -> None:
    assert backfill(night, "2026-12-01", "2026-12-02") == [
        "2026-12-01T02:30:00.000+01:00",
        "2026-12-02T02:30:00.000+01:00",
        "2 slots in Europe/Berlin would be run",
    ]


def test_a_range_has_both_occurrences_of_a_time_and_the_slot_of_a_skipped_one(night: Shell) -> None:
    night.ok("job", "add", "often", "--schedule", "30 * * * *", *BERLIN, *TRUE)
    twice = backfill(night, "2026-10-25 02:30", "2026-10-25 02:30", "often")
    assert twice[:-1] == ["2026-10-25T02:30:00.000+02:00", "2026-10-25T02:30:00.000+01:00"]
    assert backfill(night, "2026-03-29 02:30", "2026-03-29 02:30")[:-1] == ["2026-03-29T03:00:00.000+02:00"]


def test_a_range_may_end_today_also_if_our_clock_is_ahead_but_not_tomorrow(
    night: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    from aiohttp import web_response

    date = f"{datetime.fromtimestamp(NOW_MS / 1_000, UTC):%a, %d %b %Y %H:%M:%S} GMT"
    monkeypatch.setattr(web_response, "rfc822_formatted_time", lambda: date)
    monkeypatch.setattr(SystemClock, "wall_ms", lambda _: NOW_MS + 5_000)
    for last in ("2027-01-15", "now"):
        assert backfill(night, "2027-01-15", last)[:-1] == ["2027-01-15T02:30:00.000+01:00"]
    refused = night("job", "backfill", "nightly", "--from", "2027-01-15", "--to", "2027-01-16")
    assert (refused.exit_code, "must be in the past" in refused.stderr) == (2, True)


def test_a_backfill_says_that_it_has_read_local_times_in_utc(night: Shell) -> None:
    night.ok("job", "add", "hourly", "--every", "1h", *TRUE)
    assert backfill(night, "2027-01-14 02:00", "2027-01-14 03:00", "hourly")[-1] == "2 slots in UTC would be run"
    past_in_tokyo = ("--from", "2027-01-15 15:00", "--to", "2027-01-15 16:00")
    refused = night("job", "backfill", "hourly", *past_in_tokyo, TZ="Asia/Tokyo")
    assert refused.exit_code == 2
    assert "the range is 2027-01-15 15:00:00 UTC to 2027-01-15 16:00:00 UTC" in refused.stderr
    assert "write Asia/Tokyo after each time" in refused.stderr


@pytest.mark.parametrize(
    ("words", "key", "instant"),
    [
        (("--at", "2027-02-01 10:00"), "at", "2027-02-01T01:00:00Z"),
        (("--at", "2027-02-01", *BERLIN), "at", "2027-01-31T23:00:00Z"),
        (("--at", "18:00"), "at", "2027-01-15T09:00:00Z"),
        (("--every", "1h", "--not-before", "2027-02-01 10:00"), "not_before", "2027-02-01T01:00:00Z"),
    ],
)
def test_a_new_job_reads_a_local_time_in_its_zone(night: Shell, words: tuple[str, ...], key: str, instant: str) -> None:
    night.ok("job", "add", "new", *words, *TRUE, TZ="Asia/Tokyo")
    assert parse_instant_ms(night.json("job", "show", "new")[key]) == parse_instant_ms(instant)


def test_the_last_day_of_a_job_is_stored_as_in_a_file(night: Shell) -> None:
    night.ok("job", "add", "new", "--schedule", "0 2 * * *", *BERLIN, "--not-after", "2027-02-01", *TRUE)
    assert 'not_after = "2027-02-01"' in night.ok("job", "export")


def test_a_pause_ends_at_the_start_of_a_local_day(night: Shell) -> None:
    said = night.ok("job", "pause", "nightly", "--until", "2027-02-01", TZ="Asia/Tokyo")
    assert said == 'job "nightly" paused until 2027-02-01 00:00:00 Asia/Tokyo\n'
