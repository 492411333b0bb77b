"""An attempt gets its item and the arguments of its flow whole, or it does not start."""

from __future__ import annotations

import json
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.apply.flows import lifecycle
from peercron.core.apply.jobs.signature_defaults import declare_parameters
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import ReportDefaults, RetryFlow, RunJob
from peercron.core.limits import ITEM_VARIABLE_BYTES_MAX
from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask, HttpTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.names import ANY_KEYWORD
from peercron.core.queries.runs.known_params import flaw_of_request, flaw_of_retry
from peercron.core.reasons import words
from peercron.core.reconciler.assignments import attempt_rows
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.reconciler.spec_builder import build_spec
from tests.core.builders import NOW, attempt_of, cluster, done, finished, job, only_run, place, put

COMMAND, PYTHON, HTTP = CommandTask(("true",)), ClassTask("jobs:due"), HttpTask("POST", "http://localhost/")
LONG = "x" * 50_000


def spec_of(state: ClusterState, name: str) -> AttemptSpec:
    place(state)
    rows = attempt_rows(state, only_run(state, name).id)
    return build_spec(state, rows, node="a", url="http://a", credential="c", held=False)


def consume(state: ClusterState, task: Any) -> None:
    put(state, "due", trigger=ManualTrigger(), task=task, queue="default/due", concurrency=Concurrency(per_node=1))


def item_of(size: int, *, binary: bool) -> PutItem:
    return PutItem("default", "due", b'"' + b"x" * (size - 2) + b'"', binary=binary)


@pytest.mark.parametrize("task", [COMMAND, PYTHON])
@pytest.mark.parametrize(("binary", "most"), [(False, ITEM_VARIABLE_BYTES_MAX), (True, 76_800)])
def test_an_item_that_its_job_cannot_get_is_refused(task: Any, binary: bool, most: int) -> None:
    state = cluster("a")
    consume(state, task)
    assert f"at most {most} bytes" in words(apply(state, item_of(most + 1, binary=binary), NOW).detail)
    done(state, item_of(most, binary=binary))
    done(state, TakeItem(job(state, "due").uid))
    spec = spec_of(state, "due")
    assert (spec.problem, len(spec.env["PEERCRON_ITEM" + "_BASE64" * binary])) == ("", ITEM_VARIABLE_BYTES_MAX)


@pytest.mark.parametrize("level", [7, 8])
def test_a_long_item_that_was_accepted_starts_no_attempt(level: int) -> None:
    state = cluster("a")
    state.level = level
    if level == 7:
        consume(state, COMMAND)
    done(state, item_of(110_000, binary=False))
    consume(state, COMMAND)
    done(state, TakeItem(job(state, "due").uid))
    assert "due gets its item in a variable" in spec_of(state, "due").problem


def test_an_http_job_gets_a_long_item_as_its_body() -> None:
    state = cluster("a")
    consume(state, HTTP)
    done(state, item_of(200_000, binary=False))
    done(state, TakeItem(job(state, "due").uid))
    assert (spec_of(state, "due").problem, len(spec_of(state, "due").task.body)) == ("", 200_000)


def after_call(arguments: Any, *, level: int = 8, positional: Any = None, **step: Any) -> ClusterState:
    """Return a cluster in which the call of `due` has succeeded, so that `charge` is next."""
    state = cluster("a")
    state.level = level
    consume(state, PYTHON)
    put(state, "charge", trigger=ManualTrigger(), after=("default/due",), **step)
    done(state, PutItem("default", "due", json.dumps(arguments).encode(), callee=PYTHON.target))
    done(state, TakeItem(job(state, "due").uid))
    place(state)
    run = only_run(state, "due")
    done(state, ReportDefaults(run.id, attempt_of(run).token, (("db", "prod"), ("dry", "false")), (), positional))
    done(state, finished(only_run(state, "due"), result="null"))
    return state


def variables(state: ClusterState) -> dict[str, str]:
    spec = spec_of(state, "charge")
    assert spec.problem == ""
    return {name.removeprefix("PEERCRON_PARAM_"): value for name, value in spec.env.items() if "_PARAM_" in name}


@pytest.mark.parametrize("level", [7, 8])
def test_the_arguments_of_a_call_are_the_params_of_its_flow_from_level_8_on(level: int) -> None:
    state = after_call({"dry": True, "ids": [1, "ä"]}, level=level, params=(("dry", "no"),))
    assert variables(state) == ({"DRY": "true", "IDS": '[1,"ä"]', "DB": "prod"} if level == 8 else {"DRY": "no"})


def test_a_command_gets_arguments_beyond_the_limits_of_params_also_in_a_retry() -> None:
    arguments = {"text": LONG, "lines": "a\nb", "password": "tiger"} | {f"n{n}": str(n) for n in range(100)}
    expected = {name.upper(): value for name, value in arguments.items()} | {"DB": "prod", "DRY": "false"}
    state = after_call(arguments, params=(("text", "default"),))
    assert variables(state) == expected
    step = only_run(state, "charge")
    assert "tiger" not in repr((step.params, state.flows[step.flow].params))
    for retry in (RunJob("default/charge", again=step.id, alone=True), RetryFlow(step.flow)):
        done(state, finished(only_run(state, "charge"), AttemptState.FAILED))
        done(state, retry)
        assert variables(state) == expected


def test_a_step_is_not_repeated_without_the_arguments_of_a_flow_that_is_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "FLOWS_KEPT_BYTES", 1)
    state = after_call({"text": LONG})
    place(state)
    step = only_run(state, "charge")
    done(state, finished(step))
    del state.ended_flows[job(state, "due").uid]
    done(state, RunJob("default/charge", again=step.id))
    assert "neither are its arguments" in spec_of(state, "charge").problem


@pytest.mark.parametrize(
    ("task", "arguments"),
    [(COMMAND, {"v": "a\0"}), (COMMAND, {"v": "\udc80"}), (HTTP, {"v": "a\nb"}), (HTTP, {"v": LONG})],
)
def test_a_step_fails_for_an_argument_that_it_cannot_get_unless_it_names_only_others(task: Any, arguments: Any) -> None:
    for params in ((), (("v", "default"),)):
        assert "the argument v" in spec_of(after_call(arguments, task=task, params=params), "charge").problem
    assert "V" not in variables(after_call(arguments, task=task, params=(("other", ""),)))
    assert "v" in dict(spec_of(after_call(arguments, task=ClassTask("jobs:charge")), "charge").params)


def test_two_arguments_do_not_share_a_variable() -> None:
    assert "would share PEERCRON_PARAM_V" in spec_of(after_call({"v": 1, "V": 2}), "charge").problem


@pytest.mark.parametrize("value", ["postgres://ann:tiger@db/shop", {"smtp": {"password": "tiger"}}, "/a?token=tiger"])
def test_readers_see_no_secret_within_an_argument(value: Any) -> None:
    state = after_call({"v": value, "text": "a token for http://shop:80/ann@example.org"})
    assert [name for name, _ in only_run(state, "charge").params if name in ("v", "text")] == ["text"]
    assert "tiger" in variables(state)["V"]


def test_an_http_step_gets_a_secret_argument_only_if_it_names_it() -> None:
    assert "API_KEY" not in variables(after_call({"api_key": "tiger"}, task=HTTP))
    assert variables(after_call({"api_key": "tiger"}, task=HTTP, params=(("api_key", ""),)))["API_KEY"] == "tiger"


def test_the_declarations_and_the_lock_of_a_step_hold_for_a_long_argument() -> None:
    declared = (DeclaredParam("v", choices=("a",)),)
    assert variables(after_call({"v": "a", "other": LONG}, declared_params=declared)) == {"V": "a"}
    assert "params.v" in spec_of(after_call({"v": LONG}, declared_params=declared), "charge").problem
    locked = after_call({"v": LONG}, lock="default/l", lock_per="v", params=(("v", "a"),))
    assert "lock_per" in spec_of(locked, "charge").problem


def test_a_step_gets_no_default_in_place_of_an_argument_whose_name_is_not_known() -> None:
    step = {"params": (("dry", "no"),)}
    assert variables(after_call({"*": [True, 5]}, positional=("dry",), **step)) == {"DRY": "true", "DB": "prod"}
    assert "has passed as dry" in spec_of(after_call({"*": [True]}, **step), "charge").problem
    assert variables(after_call({"*": [True]})) == {}


@pytest.mark.parametrize("item", [5, [1], {"\udc80": 1}])
def test_an_item_without_arguments_passes_on_the_defaults(item: Any) -> None:
    assert variables(after_call(item)) == {"DB": "prod", "DRY": "false"}


def test_a_param_from_a_person_is_checked_by_the_cluster_or_else_by_the_function() -> None:
    state = cluster("a")
    put(state, "due", trigger=ManualTrigger(), task=PYTHON)
    put(state, "charge", trigger=ManualTrigger(), after=("default/due",), params=(("to", "ops"),))
    given = (("dryrun", "yes"), ("to", "ann"))
    assert flaw_of_request(state, "default/due", given) == ""
    done(state, RunJob("default/due", given))
    assert spec_of(state, "due").env["PEERCRON_UNCHECKED_PARAMS"] == "dryrun"
    run = only_run(state, "due")
    assert flaw_of_retry(state, run) == flaw_of_retry(state, None) == ""
    put(state, "due", trigger=ManualTrigger(), task=PYTHON, params=(("dry_run", "no"),))
    assert "did you mean dry_run?" in words(flaw_of_retry(state, run))
    assert flaw_of_request(state, "default/charge", (("TO", "ann"),)) == ""
    declare_parameters(state, run.job_uid, (ANY_KEYWORD,))
    assert (flaw_of_retry(state, run), "PEERCRON_UNCHECKED_PARAMS" in spec_of(state, "due").env) == ("", False)
