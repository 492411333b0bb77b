"""Findings on channels that do not work."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.commands.jobs import PutJob
from peercron.core.model.alerts import Channel, ChannelKind, Notice, NoticeKind, OpenAlert, ProblemKind
from peercron.core.model.namespaces import Namespace
from peercron.core.model.policies import Notify
from peercron.doctor.cluster.alerts import (
    DROP_SHOWN_MS,
    notes_on_channels,
    of_channels,
    of_channels_of_teams,
    of_missing_channels,
)
from tests.core.builders import HOUR, NOW, cluster, definition, done, put

LATER = NOW + HOUR


def test_a_channel_is_reported_while_its_last_message_is_not_sent() -> None:
    state = cluster("a")
    works = Channel(ChannelKind.MAIL, "a@b.example")
    failing = replace(works, failing_since_ms=NOW, error="connection refused")
    state.channels = {"mail": works, "chat": failing, "ops": replace(failing, dropped=2)}
    notice = Notice(NoticeKind.OPENED, OpenAlert(ProblemKind.DISK, "a", NOW, NOW, 1), NOW)
    state.notices["chat"] = {1: notice}  # type: ignore[assignment]
    assert [(finding.where, finding.what) for finding in of_channels(state, LATER)] == [
        ("channel chat", "not reached for 1h 0m, 1 notice waiting: connection refused"),
        ("channel ops", "not reached for 1h 0m, 0 notices waiting, 2 dropped: connection refused"),
    ]


def test_a_channel_that_jobs_use_must_exist() -> None:
    state = cluster("a")
    state.channels = {"mail": Channel(ChannelKind.MAIL, "a@b.example")}
    for name, channels in (("x", ("mail", "chat")), ("y", ("chat", "ops")), ("z", ("chat",))):
        put(state, name, notify=Notify(channels))
    findings = list(of_missing_channels(state))
    assert findings[:3] == [None] * 3, "there is a None after each job, so that the caller can pause"
    assert [(each.where, each.what) for each in findings[3:] if each is not None] == [
        ("channel chat", "this channel does not exist, so alerts about x and 2 more jobs are not sent there"),
        ("channel ops", "this channel does not exist, so alerts about y are not sent there"),
    ]


def test_a_dropped_alert_is_reported_for_some_days() -> None:
    state = cluster("a")
    state.channels["mail"] = Channel(ChannelKind.MAIL, "a@b.example", dropped=2, dropped_ms=NOW, drop_reason="why")
    (finding,) = of_channels(state, LATER)
    assert (finding.check, finding.where) == ("alerts_dropped", "channel mail")
    assert finding.what == "an alert was dropped 1h 0m ago (2 notices in all): why"
    assert list(of_channels(state, NOW + DROP_SHOWN_MS)) == []


def test_alerts_that_lose_their_details_on_the_channel_of_a_team_are_reported() -> None:
    state, notify = cluster("a"), Notify(("chat", "ops"))
    state.namespaces = {"shop": Namespace("shop", channels=("chat",)), "lab": Namespace("lab", channels=("mail",))}
    for namespace in ("shop", "lab", "default"):
        done(state, PutJob(definition(namespace=namespace, notify=notify)))
    state.cluster_alerts = ("chat", "ops")
    (found,) = filter(None, of_channels_of_teams(state))
    assert (found.where, found.advice.partition(": ")[2]) == (
        "job lab/job",
        "peercron namespace set lab --channel mail --channel chat",
    )
    assert list(notes_on_channels(state, definition(namespace="lab", notify=notify))) == [
        f"notify: {found.what}; {found.advice}"
    ]
    state.cluster_alerts = ("chat",)
    assert [each.where for each in of_channels_of_teams(state) if each] == ["channel chat", "job lab/job"]
