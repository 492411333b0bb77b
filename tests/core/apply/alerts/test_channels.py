"""Channels: their settings, the notices that wait for them, and their failures."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.alerts import (
    BeginMessage,
    DeleteChannel,
    RecordDelivery,
    RecordPing,
    RouteAlerts,
    SetChannel,
)
from peercron.core.limits import NOTICE_AGE_MS_MAX
from peercron.core.model.alerts import Channel, ChannelKind, Notice, NoticeKind, OpenAlert, ProblemKind
from peercron.core.model.policies import Notify
from peercron.core.reasons import words
from tests.core.builders import HOUR, NOW, cluster, done, put, refused

MAIL = ChannelKind.MAIL


def with_notices(*ages_ms: int, told: tuple[str, ...] = ("ops",)) -> ClusterState:
    """Return a cluster in which channel `ops` has one notice of each age, numbered 1, 2, …"""
    state = cluster("a")
    done(state, SetChannel("ops", MAIL, "ops@example.org"))
    state.channels["ops"] = replace(state.channels["ops"], told=0)
    for number, age_ms in enumerate(ages_ms, 1):
        problem = OpenAlert(ProblemKind.DISK, f"n{number}", NOW, NOW, 1, told=told, told_ms=NOW)
        state.problems[f"disk n{number}"] = problem
        state.notices.setdefault("ops", {})[number] = Notice(NoticeKind.OPENED, problem, NOW - age_ms)
    return state


def test_new_settings_replace_the_old_ones_and_keep_the_record() -> None:
    state = with_notices()
    record = {"told": 5, "sent_ms": 7, "failing_since_ms": 8, "error": "550", "dropped": 9, "sending": 6}
    state.channels["ops"] = replace(state.channels["ops"], **record)
    done(state, SetChannel("ops", ChannelKind.SLACK, "x", "/run/slack", "07:00", "22:00-06:00", "Europe/Berlin"))
    assert state.channels["ops"] == Channel(
        ChannelKind.SLACK,
        "x",
        "/run/slack",
        **record,
        digest="07:00",
        digest_ms=NOW,
        quiet="22:00-06:00",
        timezone="Europe/Berlin",
    )


def test_the_first_digest_in_a_new_time_zone_is_due_after_the_change() -> None:
    state = cluster("a")
    for at_ms, zone in ((NOW, "UTC"), (NOW + HOUR, "UTC"), (NOW + 2 * HOUR, "Asia/Tokyo")):
        done(state, SetChannel("ops", MAIL, "ops", digest="07:00", timezone=zone), at_ms)
        assert state.channels["ops"].digest_ms == (at_ms if zone == "Asia/Tokyo" else NOW)


def test_a_new_channel_has_received_nothing() -> None:
    state = cluster("a")
    assert done(state, SetChannel("ops", MAIL, file="/run/ops")).value == "ops"
    assert state.channels == {"ops": Channel(MAIL, file="/run/ops", told=state.index)}


@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"name": "a/b"}, "a/b"),
        ({"target": ""}, "target: a channel needs an address"),
        ({"file": "https://hooks.example.org/secret"}, "file: must be the path"),
        ({"file": "/run/a\nb"}, "file: must be the path"),
        ({"digest": "7"}, "digest: must be written like 07:00"),
        ({"quiet": "22:00"}, "quiet: must be written like 22:00-07:00"),
    ],
)
def test_an_invalid_setting_is_refused_and_named(settings: dict[str, Any], why: str) -> None:
    state = cluster("a")
    verdict = apply(state, replace(SetChannel("ops", MAIL, "x"), **settings), NOW)
    assert isinstance(verdict, Refused)
    assert (verdict.code, state.channels) == (Refusal.INVALID, {})
    assert why in words(verdict.detail)


def test_a_refused_deletion_names_the_user_of_the_channel() -> None:
    state = with_notices()
    done(state, RouteAlerts(("ops", "ops")))
    assert state.cluster_alerts == ("ops",)
    for user in ("the cluster", "default/job"):
        verdict = apply(state, DeleteChannel("ops"), NOW)
        assert isinstance(verdict, Refused)
        assert words(verdict.detail) == f"{user} uses channel ops"
        put(state, notify=Notify(("ops",)))


def test_commands_for_an_unknown_channel_are_refused() -> None:
    state = with_notices()
    for command in (DeleteChannel("x"), BeginMessage("x", 1), RecordDelivery("x", 1), RouteAlerts(("ops", "x"))):
        assert refused(state, command) is Refusal.NOT_FOUND
    assert state.cluster_alerts == ()


def test_a_deleted_channel_leaves_no_notices() -> None:
    state = with_notices(0, 0)
    done(state, DeleteChannel("ops"))
    assert (state.channels, state.notices) == ({}, {})


def test_a_message_has_the_waiting_notices_up_to_the_requested_one() -> None:
    state = with_notices(0, 0, 0)
    assert done(state, BeginMessage("ops", 2)).value == 2
    assert state.channels["ops"].sending == 2
    assert done(with_notices(), BeginMessage("ops", 2)).value == 0, "no notice waits"


def test_a_failing_channel_says_since_when_and_why() -> None:
    state = with_notices(0)
    done(state, BeginMessage("ops", 1))
    before = state.channels["ops"]
    for later_ms, error in ((0, "timeout"), (HOUR, "550")):
        assert done(state, RecordDelivery("ops", 1, error), NOW + later_ms).value == 0
    assert state.channels["ops"] == replace(before, error="550", failing_since_ms=NOW)
    assert done(state, RecordDelivery("ops", 1), NOW + 2 * HOUR).value == 1
    assert state.channels["ops"] == replace(before, sent_ms=NOW + 2 * HOUR, sending=0, told=1)
    assert state.notices == {}


def test_a_digest_that_was_sent_is_not_due_again() -> None:
    state = with_notices()
    for digest_ms, recorded_ms in ((NOW, NOW), (0, NOW), (NOW + HOUR, NOW + HOUR)):
        done(state, RecordDelivery("ops", 0, digest_ms=digest_ms), NOW + HOUR)
        assert state.channels["ops"].digest_ms == recorded_ms


@pytest.mark.parametrize(
    ("ages_ms", "sending", "dropped", "still_sending"),
    [
        ((NOTICE_AGE_MS_MAX, 0), 2, 0, 2),
        ((NOTICE_AGE_MS_MAX + 1, 0), 2, 1, 2),
        ((NOTICE_AGE_MS_MAX + 1, 0), 1, 1, 0),
        ((NOTICE_AGE_MS_MAX + 1, NOTICE_AGE_MS_MAX + 1), 1, 2, 0),
    ],
)
def test_a_message_is_given_up_when_all_its_notices_are_too_old(
    ages_ms: tuple[int, ...], sending: int, dropped: int, still_sending: int
) -> None:
    state = with_notices(*ages_ms)
    done(state, BeginMessage("ops", sending))
    assert done(state, RecordDelivery("ops", sending, "timeout")).value == dropped
    channel = state.channels["ops"]
    assert (channel.dropped, channel.sending, channel.told) == (dropped, still_sending, dropped)
    assert list(state.notices.get("ops", ())) == [1, 2][dropped:]


def test_only_the_channel_that_lost_a_notice_will_be_notified_again() -> None:
    state = with_notices(NOTICE_AGE_MS_MAX + 1, told=("ops", "chat"))
    done(state, RecordDelivery("ops", 1, "timeout"))
    problem = state.problems["disk n1"]
    assert (problem.told, problem.told_ms) == (("chat",), NOW)
    state = with_notices(NOTICE_AGE_MS_MAX + 1)
    done(state, RecordDelivery("ops", 1, "timeout"))
    problem = state.problems["disk n1"]
    assert (problem.told, problem.told_ms) == ((), 0)


def test_a_lost_notice_of_an_earlier_problem_leaves_the_open_one_as_it_is() -> None:
    """The channel has another notice about the open problem, and must also learn of its end."""
    state = with_notices(NOTICE_AGE_MS_MAX + 1)
    opened_again = state.problems["disk n1"] = replace(state.problems["disk n1"], since_ms=NOW + 1)
    assert done(state, RecordDelivery("ops", 1, "timeout")).value == 1
    assert state.problems["disk n1"] == opened_again


def test_a_lost_reminder_leaves_the_problem_as_it_is() -> None:
    state = with_notices(NOTICE_AGE_MS_MAX + 1)
    before = dict(state.problems)
    state.notices["ops"][1] = replace(state.notices["ops"][1], kind=NoticeKind.REMINDER)
    done(state, RecordDelivery("ops", 1, "timeout"))
    assert (state.problems, state.notices) == (before, {})


def test_the_ping_of_an_older_run_does_not_count_for_a_newer_one() -> None:
    state = cluster("a")
    state.pings = {"job": "job/2"}
    for run_id, left in (("job/1", {"job": "job/2"}), ("job/2", {}), ("job/2", {})):
        done(state, RecordPing("job", run_id))
        assert state.pings == left
