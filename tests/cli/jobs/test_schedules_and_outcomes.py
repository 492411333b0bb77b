"""Business days, dates, exit codes and timed pauses, from the command line to a node."""

from __future__ import annotations

import pytest

from peercron.core.planner.backfill_reviews import review_of
from peercron.units import format_instant, parse_instant_ms
from tests.cli.conftest import Shell

CLOSED = "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART:20000101\nRRULE:FREQ=WEEKLY;BYDAY=SA,SU\nEND:VEVENT\nEND:VCALENDAR\n"
JOBS = """
[[jobs]]
name = "pay"
schedule = ["0 9 1 * *", "0 9 15 * *"]
shell = "true"
calendar = {exclude = ["closed"], move = "next"}
"""


def test_moved_slots_are_listed_and_backfilled(shell: Shell, tmp_path) -> None:
    (tmp_path / "jobs.toml").write_text(JOBS)
    shell.ok("calendar", "set", "closed", "-", stdin=CLOSED)
    assert "moved to the next included day" in shell.ok("apply", "-f", str(tmp_path / "jobs.toml"))
    assert "MOVED FROM" in shell.ok("job", "next", "pay", "-n", "20")
    span = ("--from", "2025-03-01T00:00:00Z", "--to", "2025-03-31T00:00:00Z")
    slots = shell.json("job", "backfill", "pay", *span, "--dry-run", "--force")["slots"]
    assert slots == ["2025-03-03T09:00:00.000Z", "2025-03-17T09:00:00.000Z"]


def test_job_add_has_flags_for_the_keys(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.cli.instant_options.SystemClock", lambda: shell.clock)  # `now` is the node's
    flags = ("--schedule", "@daily", "--schedule", "0 9 * * *", "--not-after", "2099-01-31", "--success-codes", "23,24")
    row = shell.json("job", "add", "a", *flags, "--no-retry-codes", "2", "--shell", "true")
    assert (row["schedule"], row["not_after"]) == ("@daily; 0 9 * * *", "2099-01-31")
    assert row["exit_codes"] == {"success": [23, 24], "no_retry": [2]}
    now, later = (
        shell.json("job", "add", f"at{n}", "--at", at, "--paused", "--shell", "true")
        for n, at in enumerate(("now", "10h"))
    )
    assert round((parse_instant_ms(later["at"]) - parse_instant_ms(now["at"])) / 3_600_000) == 10


def test_pauses_take_an_end(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    until = format_instant((shell.node.state.now_ms // 1_000 + 86_400) * 1_000)
    assert parse_instant_ms(shell.json("job", "pause", "a", "--until", until)[0]["paused_until"]) == parse_instant_ms(
        until
    )
    said = shell.ok("job", "pause", "a", "--until", until)
    assert said == 'job "a" paused until 2027-01-16 08:00:00 UTC\n'
    assert shell.ok("job", "resume", "a") == 'job "a" resumed\n'
    assert shell.ok("job", "pause", "a") == 'job "a" paused\n'
    shell.ok("pause", "--until", until)
    assert shell.node.state.pause_end_ms == parse_instant_ms(until) - 1
    for command in (("job", "pause", "a"), ("pause",)):
        assert shell(*command, "--until", "2001-01-01").exit_code
        assert shell(*command, "--until", until, "--for", "1h").exit_code
    shell.ok("pause", "--for", "2h")
    assert shell.node.state.pause_end_ms == shell.node.state.now_ms + 7_200_000
    shell.ok("pause")
    assert not shell.node.state.pause_end_ms


def test_a_backfill_is_shown_with_the_days_that_were_asked_for(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--schedule", "0 2 * * *", "--tz", "Asia/Tokyo", "--shell", "true", "--paused")
    started = shell.json("job", "backfill", "a", "--from", "2026-12-01", "--to", "2026-12-01")
    shown = shell.ok("backfill", "show", started["id"], TZ="America/New_York")
    assert "SLOT (Asia/Tokyo)" in shown
    assert "2026-12-01T02:00:00+09:00" in shown


def test_a_backfill_shows_why_it_has_skipped_a_slot(shell: Shell) -> None:
    shell.ok("calendar", "set", "closed", "-", stdin="12-25\n")
    shell.ok("apply", "-f", "-", stdin=JOBS.replace(', move = "next"', "") + "paused = true\n")
    started = shell.json("job", "backfill", "pay", "--from", "2026-12-01", "--to", "2026-12-15")
    assert "REASON" not in shell.ok("backfill", "show", started["id"])
    shell.ok("calendar", "set", "closed", "-", stdin="12-15\n")
    state = shell.node.state
    shell.node_does(shell.node.do(review_of(state, state.backfills[started["id"]])))  # the fake node has no planner
    header, waiting, skipped = shell.ok("backfill", "show", started["id"]).splitlines()[-3:]
    assert (waiting.split()[1], skipped.split()[1]) == ("queued", "skipped")
    column = header.index("REASON")
    assert (waiting[column:], skipped[column:]) == ("", "2026-12-15 is in calendar closed, which the job excludes")


def test_a_pause_names_the_pause_that_it_replaces(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    for command in (("job", "pause", "a"), ("pause",)):
        assert "replaces" not in shell.ok(*command, "--for", "1d")
        assert shell.ok(*command, "--for", "1h").endswith("; this replaces the pause until 2027-01-16 08:00:00 UTC\n")
        assert "replaces the pause until 2027-01-15 09:00:00" in shell.ok(*command)
        assert "replaces" not in shell.ok(*command)
        assert shell.ok(*command, "--for", "1h").endswith("; this replaces the pause without an end\n")
    shell.ok("job", "pause", "a", "--why", "new disks")
    assert shell.ok("job", "pause", "a") == 'job "a" paused; this replaces the pause without an end (new disks)\n'


def test_backfills_are_listed_with_their_slots_in_the_zones_of_their_jobs(shell: Shell) -> None:
    for name, zone in (("a", "Asia/Tokyo"), ("b", "Europe/Berlin")):
        shell.ok("job", "add", name, "--schedule", "0 2 * * *", "--tz", zone, "--shell", "true", "--paused")
        shell.ok("job", "backfill", name, "--from", "2026-12-01", "--to", "2026-12-02", "--force")
    listed = shell.ok("backfill", "list", TZ="America/New_York")
    assert all(f"2026-12-0{day}T02:00:00+0{hours}:00" in listed for day in (1, 2) for hours in (9, 1))
    assert shell.ok("backfill", "list", "--job", "a", TZ="America/New_York").count("+09:00") == 3
