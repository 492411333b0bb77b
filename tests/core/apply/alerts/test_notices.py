"""A channel that has rejected the notice of a problem has not heard of it."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.apply.alerts.notices import forget_rejections, note_rejection
from peercron.core.model.alerts import Notice, NoticeKind, OpenAlert, ProblemKind, problem_id
from tests.core.builders import NOW, cluster

PROBLEM = OpenAlert(ProblemKind.FAILED, "default/job", NOW, NOW, 1, told=("chat", "mail"), told_ms=NOW)
NAME = problem_id(PROBLEM.kind, PROBLEM.subject)


def test_a_rejection_is_noted_once_and_forgotten_for_each_channel():
    state = cluster("a")
    state.problems[NAME] = PROBLEM
    for channel in ("chat", "chat", "mail"):
        note_rejection(state, channel, Notice(NoticeKind.OPENED, PROBLEM, NOW))
    assert state.problems[NAME].rejected_by == ("chat", "mail")
    forget_rejections(state, "chat")
    assert state.problems[NAME] == replace(PROBLEM, told=("mail",), rejected_by=("mail",))
    forget_rejections(state, "mail")
    assert state.problems[NAME] == replace(PROBLEM, told=(), told_ms=0)


def test_the_rejection_of_an_earlier_problem_is_ignored():
    state = cluster("a")
    state.problems[NAME] = PROBLEM
    note_rejection(state, "chat", Notice(NoticeKind.OPENED, replace(PROBLEM, since_ms=1), NOW))
    assert state.problems[NAME] == PROBLEM
