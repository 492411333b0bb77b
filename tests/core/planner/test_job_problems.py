"""A job whose calendars have run out is stalled."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import PauseJob
from peercron.core.model.alerts import OpenAlert, ProblemKind, problem_id
from peercron.core.model.triggers import CronTrigger
from peercron.core.planner.job_problems import problems_of_jobs
from peercron.core.reasons import coded
from tests.core.builders import NOW, SECOND, cluster, done, job, put

REASON = coded("stalled_calendar", "days")


def reasons(state):
    return [report.reason for report in problems_of_jobs(state, state.now_ms) if report is not None]


def run_out():
    state = cluster("a")
    done(state, SetCalendar("days", ("1970-01-01",)))
    put(state, trigger=CronTrigger("0 2 * * *"), include=("days",))
    done(state, SetCalendar("other", ("mon",)), 86_400 * SECOND)
    problem = OpenAlert(ProblemKind.STALLED, "default/job", NOW, NOW, 1, reason=REASON)
    state.problems[problem_id(problem.kind, problem.subject)] = problem
    return state


@pytest.mark.parametrize("pause", [PauseCluster(), PauseJob("default/job")])
def test_a_pause_ends_the_problem(pause):
    state = run_out()
    assert reasons(state) == [REASON]
    done(state, pause, state.now_ms)
    assert reasons(state) == []


def test_the_problem_stays_if_this_node_does_not_know_the_time_zone():
    state = run_out()
    row = job(state)
    state.jobs[row.uid] = replace(row, definition=replace(row.definition, trigger=CronTrigger("0 2 * * *", "No/Where")))
    assert reasons(state) == [REASON]
