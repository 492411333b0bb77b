"""Parameters reach a run unchanged, have limits, and stay with the run after its end."""

from __future__ import annotations

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import objection
from peercron.core.limits import PARAMS_BYTES_MAX, PARAMS_MAX
from peercron.core.model.params import flaw, variable
from peercron.core.model.policies import Overlap
from peercron.core.model.task_kinds import CommandTask, HttpTask, Task
from peercron.core.reasons import words
from tests.core.builders import (
    NOW,
    SECOND,
    cluster,
    code,
    complaint,
    definition,
    done,
    finished,
    fired,
    info,
    only_run,
    put,
    refused,
    run_row,
)

COMMAND, CALL = CommandTask(("true",)), HttpTask("GET", "http://h/")
GIVEN = (("day", "mon"), ("n", "3"))


def test_an_ended_run_keeps_its_params() -> None:
    state = cluster("a")
    put(state)
    run_id = str(done(state, RunJob("default/job", GIVEN)).value)
    assert only_run(state).params == GIVEN
    done(state, finished(only_run(state)))
    assert run_row(state, run_id).params == GIVEN


def test_each_waiting_run_keeps_its_own_params() -> None:
    state = cluster("a")
    put(state, overlap=Overlap.QUEUE_ALL)
    done(state, RunJob("default/job"))
    second = str(done(state, RunJob("default/job", GIVEN)).value)
    done(state, finished(run_row(state, next(iter(state.runs)))))
    assert run_row(state, second).params == GIVEN


def test_invalid_params_are_refused_without_a_run() -> None:
    state = cluster("a")
    put(state)
    assert refused(state, RunJob("default/job", (("a b", "x"),))) is Refusal.INVALID
    assert not state.runs


@pytest.mark.parametrize(
    ("params", "task", "expected"),
    [
        (GIVEN, COMMAND, ""),
        ((("x", "two\nlines"),), COMMAND, ""),
        ((("x", "two\nlines"),), CALL, "params.x: must have only printable characters"),
        ((("1x", "y"),), COMMAND, "params: '1x' is not a valid name"),
        ((("x-y", "y"),), COMMAND, "params: 'x-y' is not a valid name"),
        ((("x" * 129, "y"),), COMMAND, "params: 'xxx"),
        (
            (("day", "1"), ("Day", "2")),
            COMMAND,
            "params.Day: another parameter would set the same environment variable, PEERCRON_PARAM_DAY",
        ),
        ((("x", "\0"),), COMMAND, "params.x: must not contain a NUL"),
        (tuple((f"x{n}", "") for n in range(PARAMS_MAX + 1)), COMMAND, "params: 65 given"),
        ((("x", "y" * PARAMS_BYTES_MAX),), COMMAND, "params: 16385 bytes in total"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_names_and_sizes_are_checked(params: tuple[tuple[str, str], ...], task: Task, expected: str) -> None:
    assert words(flaw(params, task))[: len(expected) or None] == expected


def test_the_variable_of_a_parameter_is_in_capitals() -> None:
    assert variable("day") == "PEERCRON_PARAM_DAY"


def test_params_need_feature_level_2() -> None:
    state = cluster()
    done(state, OpenSession(info("a", level=1), 1))
    put(state)
    assert objection(state, RunJob("default/job")) == ""
    assert code(apply(state, RunJob("default/job", GIVEN), NOW)) is Refusal.UNSUPPORTED
    assert not state.runs


def test_params_of_a_request_replace_those_of_the_job() -> None:
    state = cluster("a")
    put(state, params=(("day", "mon"), ("size", "5")))
    fired(state, NOW + SECOND)
    assert only_run(state).params == (("day", "mon"), ("size", "5"))
    done(state, finished(only_run(state)))
    done(state, RunJob("default/job", (("Day", "tue"),)))
    assert only_run(state).params == (("size", "5"), ("Day", "tue"))
    assert complaint(state, PutJob(definition(params=(("1x", ""),)))) == "params"
