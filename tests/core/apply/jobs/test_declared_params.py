"""A job with declared params refuses unknown and invalid ones, by every way of starting it."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.declaration import Command
from peercron.core.commands.external_triggers import CallHook, EmitEvent
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill, RetryFlow, RunJob
from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import Mode, Overlap, Require, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import EventTrigger, EveryTrigger, HookTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.reasons import words
from tests.core.apply.triggers.test_events import FILE, probed, report
from tests.core.builders import (
    NOW,
    all_runs,
    cluster,
    definition,
    done,
    entries,
    finished,
    only_run,
    place,
    put,
    run_row,
)
from tests.core.invariants import violations
from tests.core.random_commands import some_command
from tests.core.test_invariants import first_violation

DAY = DeclaredParam("day", choices=("mon", "tue"))
TICKET = DeclaredParam("ticket", pattern=r"OPS-\d+", required=True)
MONDAY = (("day", "mon"),)
WAYS = {
    "request": (ManualTrigger(), lambda given: RunJob("default/job", given)),
    "webhook": (HookTrigger(), lambda given: CallHook("default/job", given)),
    "event": (EventTrigger("default", "go"), lambda given: EmitEvent("default", "go", given)),
}


@pytest.fixture
def state() -> ClusterState:
    return cluster("n1")


def declare(state: ClusterState, name: str, *declared: DeclaredParam, **changes: Any) -> None:
    put(state, name, **{"trigger": ManualTrigger(), "declared_params": declared, **changes})


def refusal(state: ClusterState, command: Command) -> str:
    before = all_runs(state)
    verdict = apply(state, command, NOW)
    assert isinstance(verdict, Refused), verdict
    assert (verdict.code, all_runs(state)) == (Refusal.INVALID, before)
    return words(verdict.detail)


def end(state: ClusterState, name: str, outcome: AttemptState = AttemptState.SUCCEEDED) -> str:
    place(state)
    run = only_run(state, name)
    done(state, finished(run, outcome))
    return run.id


@pytest.mark.parametrize("way", WAYS)
def test_each_request_is_checked(state: ClusterState, way: str) -> None:
    trigger, command = WAYS[way]
    declare(state, "job", DAY, TICKET, params=MONDAY, trigger=trigger)
    for given, message in (
        ({"ticket": "OPS-1", "dya": "tue"}, "params.dya: unknown param; the job has day, ticket; did you mean day?"),
        ({"ticket": "OPS-1", "DAY": "tue"}, "params.DAY: unknown param; the job has day, ticket; did you mean day?"),
        ({"ticket": "OPS-1", "day": "teu"}, "params.day: must be one of mon, tue; got 'teu'; did you mean tue?"),
        ({"ticket": "OPS-1", "day": ""}, "params.day: must be one of mon, tue; got ''"),
        ({"ticket": "OPS-1\n"}, r"params.ticket: must match the pattern OPS-\d+; got 'OPS-1\n'"),
        ({"ticket": "OPS-" + "1" * 509}, "params.ticket: must have at most 512 characters"),
        ({"ticket": ""}, "params.ticket: required"),
        ({}, "params.ticket: required"),
    ):
        assert refusal(state, command(tuple(given.items()))).startswith(message)
    done(state, command((("ticket", "OPS-1"),)))
    assert dict(only_run(state).params) == {"day": "mon", "ticket": "OPS-1"}


def test_a_job_with_only_defaults_takes_any_param(state: ClusterState) -> None:
    declare(state, "job", params=MONDAY)
    done(state, RunJob("default/job", (("dya", "tue"),)))
    assert dict(only_run(state).params) == {"day": "mon", "dya": "tue"}


def test_a_backfill_cannot_give_a_required_param(state: ClusterState) -> None:
    declare(state, "job", TICKET)
    assert refusal(state, Backfill("default/job", (NOW - 1_000,))).startswith("params.ticket: required")


@pytest.mark.parametrize(
    ("edited", "message"),
    [
        ((replace(DAY, choices=("mon",)),), "params.day: must be one of mon"),
        ((DeclaredParam("weekday"),), "params.day: unknown param"),
        ((DAY, TICKET), "params.ticket: required"),
    ],
)
def test_a_retry_is_checked_against_the_present_declarations(
    state: ClusterState, edited: tuple[DeclaredParam, ...], message: str
) -> None:
    declare(state, "job", DAY)
    declare(state, "later", after=("default/job",))
    done(state, RunJob("default/job", (("day", "tue"),)))
    run_id = end(state, "job", AttemptState.FAILED)
    declare(state, "job", *edited)
    assert refusal(state, RunJob("default/job", again=run_id)).startswith(message)
    assert refusal(state, RetryFlow(run_id)).startswith(message)


def test_a_retry_goes_without_a_default_that_the_job_has_lost(state: ClusterState) -> None:
    declare(state, "job", params=(*MONDAY, ("size", "5")))
    done(state, RunJob("default/job", (("day", "tue"),)))
    run_id = end(state, "job", AttemptState.FAILED)
    declare(state, "job", DAY)
    done(state, RunJob("default/job", again=run_id))
    assert only_run(state).params == (("day", "tue"),)


def test_a_step_gets_only_its_own_params_of_the_flow(state: ClusterState) -> None:
    declare(state, "first", DAY, TICKET)
    declare(state, "step", DAY, params=MONDAY, after=("default/first",))
    declare(state, "last", after=("default/step",))
    done(state, RunJob("default/first", (("day", "tue"), ("ticket", "OPS-1"))))
    flow_id = end(state, "first")
    assert only_run(state, "step").params == (("day", "tue"),)
    end(state, "step", AttemptState.FAILED)
    done(state, RetryFlow(flow_id, "default/step"))
    assert only_run(state, "step").params == (("day", "tue"),)
    end(state, "step")
    assert dict(only_run(state, "last").params) == {"day": "tue", "ticket": "OPS-1"}


@pytest.mark.parametrize(("name", "value"), [("dya", "tue"), ("DAY", "tue"), ("day", "sun")])
def test_a_step_does_not_run_with_a_wrong_param_of_its_flow(state: ClusterState, name: str, value: str) -> None:
    declare(state, "first", params=MONDAY)
    declare(state, "step", DAY, params=MONDAY, after=("default/first",))
    done(state, RunJob("default/first", ((name, value),)))
    flow_id = end(state, "first")
    (entry,) = entries(state, "step").values()
    assert (entry.outcome, words(entry.reason).partition(":")[0]) == ("failed", f"params.{name}")
    assert find_flow(state, flow_id).steps["default/step"].failed
    assert not run_row(state, entry.run_id).attempts
    assert refusal(state, RunJob("default/step", again=entry.run_id)).startswith(f"params.{name}:")
    assert refusal(state, RetryFlow(flow_id, "default/step")).startswith(f"params.{name}:")


@pytest.mark.parametrize(
    "changes", [{"trigger": EveryTrigger(1_000)}, {"after": ("default/a",)}, {"queue": "default/q"}]
)
def test_a_job_that_starts_by_itself_has_no_required_param(state: ClusterState, changes: dict[str, Any]) -> None:
    declare(state, "a")
    wanted = definition(**{"trigger": ManualTrigger(), "declared_params": (TICKET,), **changes})
    assert refusal(state, PutJob(wanted)).startswith("params.ticket.required: the job starts by itself")


@pytest.mark.parametrize(
    ("declared", "message"),
    [
        ((DAY, DAY), "params.day: another parameter"),
        ((TICKET,), "params.day: unknown param"),
        ((replace(DAY, required=True),), "params.day.required: not allowed with a default"),
        ((replace(DAY, pattern="."),), "params.day.pattern: not allowed with choices"),
        ((replace(DAY, choices=("a", "a")),), "params.day.choices: must be at most 256 values, none of them twice"),
        ((replace(DAY, choices=("\0",)),), "params.day: must not contain a NUL"),
        ((replace(DAY, description="x" * 16_384),), "params: descriptions, choices and patterns have 16390 bytes"),
        ((DeclaredParam("day", pattern="(a"),), "params.day.pattern: the ( at character 1 is not closed"),
        (tuple(DeclaredParam(name, pattern=".{600}") for name in ("day", "b")), "params.b.pattern: the patterns of"),
    ],
)
def test_an_invalid_declaration_is_refused(state: ClusterState, declared: tuple[Any, ...], message: str) -> None:
    wanted = definition(trigger=ManualTrigger(), params=MONDAY, declared_params=declared)
    assert refusal(state, PutJob(wanted)).startswith(message)


def test_a_cluster_below_level_5_refuses_declarations(state: ClusterState) -> None:
    state.level = 4
    verdict = apply(state, PutJob(definition(declared_params=(DAY,))), NOW)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.UNSUPPORTED


def with_declarations(dice: Random, state: ClusterState) -> Command:
    """Return a random command. Most jobs declare params, so that the random param `day` is valid for only some."""
    command = some_command(dice, state)
    if not isinstance(command, PutJob):
        return command
    declared = dice.choice(((), (DAY,), (DeclaredParam("other"),), (DeclaredParam("path", pattern="x"),)))
    return replace(command, definition=replace(command.definition, declared_params=declared))


@pytest.mark.parametrize("seed", range(3))
def test_random_commands_keep_the_invariants(seed: int) -> None:
    assert first_violation(Random(seed), some=with_declarations) == ""


@pytest.mark.parametrize(
    "changes", [{}, {"mode": Mode.PARALLEL}, {"mode": Mode.CONTEND}, {"pool": "db"}, {"overlap": Overlap.REPLACE}]
)
def test_a_failed_step_leaves_nothing_behind(state: ClusterState, changes: dict[str, Any]) -> None:
    done(state, SetPool("db", 1))
    declare(state, "first")
    declare(state, "step", DAY, after=("default/first",), retry=Retry(3), **changes)
    declare(state, "rescue", after=("default/step",), require=Require.ANY_FAILED)
    done(state, RunJob("default/first", (("dya", "tue"),)))
    end(state, "first")
    end(state, "rescue")
    assert (violations(state), state.runs, state.flows) == ([], {}, {})


@pytest.mark.parametrize(("pattern", "outcome"), [("/in", "running"), ("/out", "failed")])
def test_a_file_trigger_gives_its_params_without_a_declaration(pattern: str, outcome: str) -> None:
    state = probed(FILE, "a", declared_params=(DeclaredParam("path", pattern=pattern),))
    report(state, "a", well=False)
    report(state, "a", well=True)
    assert [(run.state, dict(run.params)) for run in all_runs(state)] == [(outcome, {"path": "/in", "node": "a"})]


def test_a_waiting_step_gets_new_defaults_but_no_params_of_other_steps(state: ClusterState) -> None:
    declare(state, "first", TICKET)
    declare(state, "step", DAY, params=MONDAY, after=("default/first",), nodes=("absent",))
    done(state, RunJob("default/first", (("ticket", "OPS-1"),)))
    end(state, "first")
    declare(state, "step", DAY, params=(("day", "tue"),), after=("default/first",), nodes=("absent",))
    assert only_run(state, "step").params == (("day", "tue"),)


LONG = (("text", "ab" * 256),)


def declare_costly(state: ClusterState, *, are_equal: bool, **changes: Any) -> list[str]:
    """Declare jobs whose patterns are as large as they may be, and match LONG."""
    names = [f"job{number}" for number in range(8)]
    for number, name in enumerate(names):
        declare(state, name, DeclaredParam("text", pattern=f".*|x{{{1_000 - number * (not are_equal)}}}"), **changes)
    return names


def test_the_patterns_of_all_jobs_of_an_event_have_one_limit(state: ClusterState) -> None:
    declare_costly(state, are_equal=False, trigger=EventTrigger("default", "go"))
    for _ in range(2):  # a node that has the results in its cache must refuse too
        assert "too many large patterns" in refusal(state, EmitEvent("default", "go", LONG))
    assert not state.runs
    declare_costly(state, are_equal=True, trigger=EventTrigger("default", "go"))
    assert done(state, EmitEvent("default", "go", LONG)).value == len(state.runs) == 8


def test_the_patterns_of_all_steps_that_begin_together_have_one_limit(state: ClusterState) -> None:
    declare(state, "first")
    names = declare_costly(state, are_equal=False, after=("default/first",))
    done(state, RunJob("default/first", LONG))
    flow_id = end(state, "first")
    (entry,) = entries(state, names[-1]).values()
    assert "too many large patterns" in words(entry.reason)
    done(state, RetryFlow(flow_id, f"default/{names[-1]}"))
    assert only_run(state, names[-1]).params == only_run(state, names[0]).params == LONG
