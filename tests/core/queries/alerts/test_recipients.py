"""Rules for alerts: which channels get a notice of a problem, and when."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import NOTICES_MAX
from peercron.core.model.alerts import Channel, ChannelKind, Notice, NoticeKind, OpenAlert, ProblemKind, Silence
from peercron.core.model.policies import DEFAULT_NOTIFY, Notify
from peercron.core.queries.alerts.recipients import (
    channels_to_remind,
    has_room,
    is_silenced,
    notify_of,
    untold_channels,
)
from tests.core.builders import HOUR, NOW, cluster, put

FAILED = OpenAlert(ProblemKind.FAILED, "default/job", NOW, NOW, count=2)
OURS = Notify(("mail", "chat", "mail", "gone"), after=2, remind_ms=HOUR)


def notified() -> ClusterState:
    """Return a state in which the job notifies two channels, and the cluster itself notifies one."""
    state = cluster("a")
    put(state, notify=OURS)
    state.channels = {name: Channel(ChannelKind.MAIL, "a@b.example") for name in ("mail", "chat", "ops")}
    state.cluster_alerts = ("ops",)
    return state


def test_problems_of_jobs_go_to_the_channels_of_the_job_and_others_to_those_of_the_cluster() -> None:
    state = notified()
    assert notify_of(state, ProblemKind.LONG, "default/job") == OURS
    assert notify_of(state, ProblemKind.FAILED, "default/gone") == DEFAULT_NOTIFY
    assert notify_of(state, ProblemKind.DISK, "default/job") == Notify(("ops",))


@pytest.mark.parametrize(
    ("changes", "told"),
    [
        ({}, ("mail", "chat")),
        ({"count": 1}, ()),
        ({"told": ("mail",)}, ("chat",)),
        ({"kind": ProblemKind.MISSED, "count": 1}, ()),
        ({"kind": ProblemKind.MISSED}, ("mail", "chat")),
        ({"kind": ProblemKind.NODE_LOST, "subject": "a", "count": 1}, ("ops",)),
    ],
)
def test_each_channel_gets_its_first_notice_after_enough_failures(
    changes: dict[str, Any], told: tuple[str, ...]
) -> None:
    assert untold_channels(notified(), replace(FAILED, **changes), NOW) == told


def test_a_channel_with_too_many_notices_gets_no_further_one() -> None:
    state, notice = notified(), Notice(NoticeKind.OPENED, FAILED, NOW)
    for count, room in ((NOTICES_MAX - 1, True), (NOTICES_MAX, False)):
        state.notices["mail"] = dict.fromkeys(range(count), notice)  # type: ignore[assignment]
        assert has_room(state, "mail") is room
        assert ("mail" in untold_channels(state, FAILED, NOW)) is room


@pytest.mark.parametrize(
    ("told", "since_ms", "due"), [(("mail",), HOUR - 1, False), (("mail",), HOUR, True), ((), HOUR, False)]
)
def test_a_reminder_is_due_after_the_time_of_the_job(told: tuple[str, ...], since_ms: int, due: bool) -> None:
    state, problem = notified(), replace(FAILED, told=told, told_ms=NOW)
    assert bool(channels_to_remind(state, problem, NOW + since_ms)) is due
    put(state, notify=replace(OURS, remind_ms=0))
    assert not channels_to_remind(state, problem, NOW + 99 * HOUR)


def test_a_silence_stops_first_notices_and_reminders_until_its_end() -> None:
    state, told = notified(), replace(FAILED, told=("mail",), told_ms=NOW - HOUR)
    state.silences = {"other": Silence(NOW + HOUR), "jo*": Silence(NOW + 5)}
    for now_ms, silenced in ((NOW + 4, True), (NOW + 5, False)):
        assert is_silenced(state, "default/job", now_ms) is silenced
        assert (untold_channels(state, FAILED, now_ms) == ()) is silenced
        assert bool(channels_to_remind(state, told, now_ms)) is not silenced
