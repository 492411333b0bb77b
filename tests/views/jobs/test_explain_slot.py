"""Explaining an instant: whether it was a slot, how the slot ended, and what happened in the cluster."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger, Trigger
from peercron.views.jobs.explain_slot import MINUTE_MS, explain_slot
from tests.core.builders import SECOND, cluster, job, put


def at(text: str, zone: str = "UTC") -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=ZoneInfo(zone)).timestamp()) * 1_000


CREATED, NOON = at("2026-12-01"), at("2026-12-24T12:00")
RAN = HistoryRow("1/1", "1", "default/job", NOON, False, "succeeded", "", 1, "a", NOON + 5 * SECOND, NOON + 9 * SECOND)


def made(trigger: Trigger, **changes: object) -> ClusterState:
    state = cluster("a")
    put(state, now_ms=CREATED, trigger=trigger, **changes)
    state.now_ms = at("2027-06-01")
    return state


def said(
    state: ClusterState, at_ms: int, *rows: HistoryRow, following: HistoryRow | None = None, incidents: object = ()
) -> list[str]:
    return list(explain_slot(state, job(state), at_ms, rows, following, incidents))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("trigger", "when", "sentence"),
    [
        (CronTrigger("0 12 * * *"), NOON, "2026-12-24 12:00:00 UTC was a slot: the job runs at 12:00 (UTC)"),
        (
            CronTrigger("0 12 * * *"),
            NOON + MINUTE_MS,
            "2026-12-24 12:01:00 UTC was not a slot: the job runs at 12:00 (UTC); "
            "the first slot after this time is 2026-12-25 12:00:00",
        ),
        (
            EveryTrigger(30 * SECOND),
            NOON,
            "2026-12-24 12:00:00, 2026-12-24 12:00:30 UTC were slots: the job runs every 30 seconds",
        ),
        (
            EveryTrigger(10 * SECOND),
            NOON,
            ", ".join(f"2026-12-24 12:00:{tens}0" for tens in range(5))
            + " UTC were the first 5 slots of this minute: the job runs every 10 seconds",
        ),
        (
            EveryTrigger(12 * SECOND),
            NOON,
            ", ".join(f"2026-12-24 12:00:{second:02}" for second in range(0, 60, 12))
            + " UTC were slots: the job runs every 12 seconds",
        ),
        (
            AtTrigger(NOON),
            NOON + 1,
            "2026-12-24 12:00:00 UTC was not a slot: the job runs once, at 2026-12-24 12:00:00 UTC",
        ),
        (ManualTrigger(), NOON, "the job has no schedule, so no slot was planned for this minute"),
    ],
)
def test_the_first_sentence_says_whether_the_minute_has_a_slot(trigger: Trigger, when: int, sentence: str) -> None:
    assert said(made(trigger), when, RAN)[0] == sentence


def test_before_its_creation_a_job_had_no_slots_that_incidents_could_explain() -> None:
    lost = Incident(CREATED - 2_000, "member", "down", "a")
    assert said(made(CronTrigger("0 12 * * *")), CREATED - 1_000, incidents=[lost]) == [
        "the job did not exist yet at 2026-11-30 23:59:59: it was created at 2026-12-01 00:00:00"
    ]


def test_a_job_exists_from_the_instant_of_its_creation() -> None:
    assert said(made(CronTrigger("0 0 * * *")), CREATED) == [
        "2026-12-01 00:00:00 UTC was a slot: the job runs at 00:00 (UTC)",
        "the history has neither a run nor a slot in this minute",
    ]


def test_excluded_slots_and_later_changes_of_the_job_are_named() -> None:
    state = cluster("a")
    state.calendars["holidays"] = ("12-24",)
    put(state, now_ms=CREATED, trigger=CronTrigger("0 12 * * *"), exclude=("holidays",))
    put(state, now_ms=NOON + 1, trigger=CronTrigger("0 12 * * *"), exclude=("holidays",), description="new")
    assert said(state, NOON, RAN)[:3] == [
        "2026-12-24 12:00:00 UTC was a slot: the job runs at 12:00 (UTC)",
        "2026-12-24 12:00:00 is left out: 2026-12-24 is in calendar holidays, which the job excludes",
        "the job was changed later, at 2026-12-24 12:00:00, so its schedule may have been different before",
    ]


def test_a_clock_change_explains_a_missing_slot() -> None:
    state = made(CronTrigger("30 2 * * 1-6", "Europe/Berlin"))
    changed = "clocks in Europe/Berlin were changed on this day"
    assert changed in said(state, at("2027-03-28T12:00", "Europe/Berlin"))
    assert changed not in said(state, at("2027-03-27T12:00", "Europe/Berlin"))
    state, zone = made(CronTrigger("30 0 * * *", "America/Santiago")), "America/Santiago"
    changes = [
        f"clocks in {zone} were changed on this day" in said(state, at(f"2027-09-0{n}T12:00", zone)) for n in (4, 5)
    ]
    assert changes == [False, True], "on 5 September, the clocks skip the first hour of the day"


@pytest.mark.parametrize(
    ("changes", "sentence"),
    [
        ({}, "2026-12-24 12:00:00: the job ran on a and succeeded after 4s"),
        (
            {"manual": True, "started_ms": NOON + MINUTE_MS, "ended_ms": NOON + MINUTE_MS + 4 * SECOND},
            "2026-12-24 12:00:00: the job was run by hand on a and succeeded after 4s",
        ),
        ({"ended_ms": NOON + 6 * SECOND}, "2026-12-24 12:00:00: the job ran on a and succeeded after 1s"),
        ({"ended_ms": NOON + 6 * SECOND - 1}, "2026-12-24 12:00:00: the job ran on a and succeeded within a second"),
        (
            {"started_ms": NOON + MINUTE_MS, "ended_ms": NOON + MINUTE_MS},
            "2026-12-24 12:00:00: the job ran on a, 1m 0s late, and succeeded within a second",
        ),
        (
            {"started_ms": NOON + MINUTE_MS - 1, "ended_ms": NOON + MINUTE_MS, "nodes": "a,b"},
            "2026-12-24 12:00:00: the job ran on a, b and succeeded within a second",
        ),
        (
            {"outcome": "timed_out", "reason": "too long", "last_line": "boom", "started_ms": None, "nodes": ""},
            "2026-12-24 12:00:00: the job ran and timed out: too long: boom",
        ),
        ({"outcome": "running"}, "2026-12-24 12:00:00: the job is running on a (run 1/1)"),
        ({"outcome": "skipped", "reason": "paused"}, "2026-12-24 12:00:00: the job did not run: paused"),
    ],
)
def test_each_outcome_has_its_sentence(changes: dict[str, object], sentence: str) -> None:
    assert said(made(CronTrigger("0 12 * * *")), NOON, replace(RAN, **changes))[1] == sentence  # type: ignore[arg-type]


def test_instants_are_in_the_time_zone_of_the_job() -> None:
    noon = at("2026-12-24T12:00", "Europe/Berlin")
    ran = replace(RAN, slot_ms=noon, started_ms=noon, ended_ms=noon + SECOND)
    assert said(made(CronTrigger("0 12 * * *", "Europe/Berlin")), noon, ran) == [
        "2026-12-24 12:00:00 Europe/Berlin was a slot: the job runs at 12:00 (Europe/Berlin)",
        "2026-12-24 12:00:00: the job ran on a and succeeded after 1s",
    ]


def test_slots_that_were_skipped_for_the_same_reason_share_a_sentence() -> None:
    state = made(EveryTrigger(SECOND))
    skipped = [
        replace(RAN, run_id=f"1/{n}", slot_ms=NOON + n * SECOND, outcome="skipped", reason=reason)
        for n, reason in enumerate(("paused", "paused", "paused", "busy"))
    ]
    assert said(state, NOON, *skipped, following=replace(RAN, slot_ms=NOON + MINUTE_MS))[1:] == [
        "2026-12-24 12:00:00: the job did not run: paused (the same for the next 2 slots)",
        "2026-12-24 12:00:03: the job did not run: busy",
        "the next slot was 2026-12-24 12:01:00: the job ran on a and succeeded after 4s",
    ]


def test_a_following_run_by_hand_is_not_called_a_slot() -> None:
    following = replace(RAN, slot_ms=NOON + MINUTE_MS, manual=True)
    assert said(made(EveryTrigger(SECOND)), NOON, following=following)[-1].startswith("the next run was 2026-12-24")


def test_incidents_are_named_unless_all_slots_succeeded() -> None:
    state = made(CronTrigger("0 12 * * *"))
    incidents = [
        Incident(NOON - 9 * SECOND, "member", "up", "early"),
        Incident(NOON - 5 * SECOND, "member", "down", "b"),
        Incident(NOON - 4 * SECOND, "member", "down", "c"),
        Incident(NOON, "member", "up", "d"),
        Incident(NOON + SECOND, "member", "up", "b"),
        Incident(NOON + SECOND, "member", "drained", "a"),
        Incident(NOON + SECOND, "cluster", "paused", ""),
        Incident(NOON + SECOND, "cluster", "level_raised", ""),
    ]
    assert said(state, NOON, incidents=incidents)[1:] == [
        "the history has neither a run nor a slot in this minute",
        "node d started again at 2026-12-24 12:00:00",
        "node b was away from 2026-12-24 11:59:55 to 2026-12-24 12:00:01",
        "the cluster was paused at 2026-12-24 12:00:01",
        "node c was lost at 2026-12-24 11:59:56",
    ]
    assert len(said(state, NOON, RAN, incidents=incidents)) == 2
    assert len(said(state, NOON, replace(RAN, outcome="lost"), incidents=incidents)) == 6
    state.now_ms = NOON - 1
    assert "the history has neither a run nor a slot in this minute" not in said(state, NOON), (
        "the minute is not over yet"
    )


def test_a_deleted_job_is_explained_from_its_history() -> None:
    assert list(explain_slot(cluster("a"), None, 1, (RAN,), None, ())) == [
        "2026-12-24 12:00:00: the job ran on a and succeeded after 4s"
    ]
