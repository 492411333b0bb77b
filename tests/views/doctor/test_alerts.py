"""Findings on open problems, and on channels that do not work."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.runs import RunJob
from peercron.core.model.alerts import Channel, ChannelKind, Notice, NoticeKind, Problem, ProblemKind
from peercron.core.model.policies import Notify
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.views.doctor.alerts import DROP_SHOWN_MS, of_channels, of_missing_channels, of_problems
from peercron.views.doctor.finding import warning
from tests.core.builders import HOUR, NOW, cluster, done, finished, only_run, place, put

LATER = NOW + HOUR


@pytest.mark.parametrize(
    ("kind", "check"),
    [
        (ProblemKind.LATE, "run_late"),
        (ProblemKind.LONG, "run_long"),
        (ProblemKind.NO_SUCCESS, "job_without_success"),
        (ProblemKind.FAILED, ""),
    ],
)
def test_a_broken_expectation_is_reported_with_its_age(kind: ProblemKind, check: str) -> None:
    state = cluster("a")
    put(state)
    state.problems["x"] = Problem(kind, "default/job", NOW, NOW, 1, reason="why")
    state.problems["y"] = Problem(kind, "default/gone", NOW, NOW, 1, reason="why")
    expected = warning(check, "job default/job", "why, first noticed 1h 0m ago", "peercron job explain job")
    assert list(of_problems(state, state.problems.values(), "a", LATER)) == ([expected] if check else [])


def test_a_node_reports_the_problems_that_other_nodes_found_on_their_hosts() -> None:
    state = cluster("a", "b")
    for name in ("a", "b"):
        state.problems[name] = Problem(ProblemKind.DISK, name, NOW, NOW, 1, reason="the disk is full")
    advice = "run `peercron doctor --addr` with the address of b"
    assert list(of_problems(state, state.problems.values(), "a", LATER)) == [
        warning("disk_full", "node b", "the disk is full", advice)
    ]


def test_a_failed_flow_names_the_step_and_the_command_that_continues_it() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger())
    put(state, "step", trigger=ManualTrigger(), after=("default/job",))
    flow = str(done(state, RunJob("default/job")).value)
    done(state, finished(only_run(state)))
    place(state)
    done(state, finished(only_run(state, "step"), AttemptState.FAILED, reason="exit code 1"))
    (finding,) = of_problems(state, state.problems.values(), "a", LATER)
    assert (finding.check, finding.where, finding.advice) == (
        "flow_failed",
        "job default/job",
        f"peercron flow retry {flow}",
    )
    assert finding.what == "the flow failed in step: exit code 1, first noticed 1h 0m ago"


def test_a_channel_is_reported_while_its_last_message_is_not_sent() -> None:
    state = cluster("a")
    works = Channel(ChannelKind.MAIL, "a@b.example")
    failing = replace(works, failing_since_ms=NOW, error="connection refused")
    state.channels = {"mail": works, "chat": failing, "ops": replace(failing, dropped=2)}
    notice = Notice(NoticeKind.OPENED, Problem(ProblemKind.DISK, "a", NOW, NOW, 1), NOW)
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


def test_a_flapping_job_points_to_its_run() -> None:
    state = cluster("a")
    put(state)
    (finding,) = of_problems(state, [Problem(ProblemKind.FLAPPING, "default/job", NOW, NOW, 1, "1/5")], "a", LATER)
    assert (finding.check, finding.advice) == ("job_flapping", "peercron run show 1/5")
