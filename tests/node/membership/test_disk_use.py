"""Members tell each other how full their disks are."""

from __future__ import annotations

import subprocess

import pytest

from peercron.clock import ManualClock
from peercron.node.membership.disk_use import FRESH_S, DiskUse, MemberDisks, measure
from tests.node.fake_consensus import driver


def shown(disks):
    rows = [{"id": member} for member in ("a", "b", "c", None)]
    disks.add_to(rows)
    return {row["id"]: (row["disk_used_bytes"], row["disk_free_bytes"]) for row in rows if len(row) > 1}


def test_the_numbers_of_a_member_are_shown_until_it_has_been_silent_for_a_while():
    clock, at = ManualClock(), driver("a", "b", "c", there="ab")
    disks = MemberDisks(at, lambda: DiskUse(3, 7), clock.monotonic)
    disks.send()
    assert at.replica.mails == [("b", "disk", (3, 7))]
    disks.on_mail("b", (9, 1, "of a newer release"))
    assert shown(disks) == {"a": (3, 7), "b": (9, 1)}
    clock.advance(FRESH_S)
    assert shown(disks) == {"a": (3, 7)}


def test_a_disk_that_cannot_be_read_has_no_numbers(tmp_path):
    at = driver("a", "b")
    disks = MemberDisks(at, lambda: measure(tmp_path / "gone"), ManualClock().monotonic)
    disks.send()
    assert (at.replica.mails, shown(disks)) == ([], {})


@pytest.mark.processes
def test_the_share_is_that_of_df(tmp_path):
    used, free = map(int, subprocess.check_output(["df", "-Pk", tmp_path], text=True).splitlines()[1].split()[2:4])
    use = measure(tmp_path)
    assert use.used_bytes / sum(use) == pytest.approx(used / (used + free), abs=0.01)
