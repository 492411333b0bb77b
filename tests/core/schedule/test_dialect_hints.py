"""Cron expressions of other products are refused. The error shows the expression that means the same here, if any."""

from __future__ import annotations

import pytest

from peercron.core.model.triggers import CronTrigger
from peercron.core.schedule.slots import check


@pytest.mark.parametrize(
    ("expression", "instead"),
    [
        # In Quartz and AWS, a question mark means the same as a star, and Sunday is day 1 of the week.
        ("0 12 ? * MON", "write '0 12 * * MON'"),
        ("0 0 12 ? * 2-6", "Quartz; write '0 0 12 * * 1-5'"),
        ("0 0 12 * * ?", "Quartz; write '0 0 12 * * *'"),
        ("0 15 10 ? * 6L 2026-2028", "no field for the year here; write '0 15 10 * * 5L'"),
        ("0 15 10 ? * 6#3", "write '0 15 10 * * 5#3'"),
        ("0 15 10 * * 6 2026", "no field for the year here; write '0 15 10 * * 5'"),
        ("cron(0 18 ? * 2-6 *)", "AWS; write '0 18 * * 1-5'"),
        ("0 18 ? * MON-FRI *", "AWS; write '0 18 * * MON-FRI'"),
        ("rate(5 minutes)", 'write every = "5m"'),
        ("@every 1h30m", 'write every = "1h30m"'),
        ("daily", "write '@daily'"),
        ("Mon..Fri 02:30", "systemd; write '30 2 * * MON-FRI'"),
        ("*-*-* 04:00:00", "systemd; write '0 4 * * *'"),
        ("0 2 * * MON-FRI 15", "the seconds come first; write '15 0 2 * * MON-FRI'"),
        ("0 2 * * * 2027", "no field for the year; write '0 2 * * *'"),
        ("0 2 * * * /srv/backup.sh --all", "the key `shell`; write '0 2 * * *'"),
        ("0 2 * * 1–5", "write '0 2 * * 1-5'"),
        ("0 2 * * Monday", "write '0 2 * * MON'"),
    ],
)
def test_the_message_has_the_expression_to_write(expression: str, instead: str) -> None:
    assert instead in (check(CronTrigger(expression)) or "")


def test_only_a_path_or_a_program_with_a_suffix_is_taken_for_a_command() -> None:
    assert "`shell`" in (check(CronTrigger("0 2 * * * backup.sh")) or "")
    assert "`shell`" not in (check(CronTrigger("0 2 * * MON x")) or "")


@pytest.mark.parametrize("expression", ["0 25 * * *", "0 2 * *", "0 0 15W * ?", "nonsense", "", "?" * 2_000])
def test_no_expression_is_suggested_for_other_texts(expression: str) -> None:
    assert "write '" not in (check(CronTrigger(expression)) or "")
