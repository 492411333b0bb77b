"""A step of a flow gets the results of the earlier steps, or is told why not."""

from __future__ import annotations

import json
from typing import Any

import pytest

from peercron.core.apply.flows import lifecycle, results
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.runs import Backfill, RetryFlow, RunJob
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import HookTrigger, ManualTrigger
from peercron.core.names import ANY_RESULT, ANY_STEP, RESULTS_DROPPED, RESULTS_MISSING
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.flows.step_results import (
    GAPS_MAX,
    REASONS_MAX,
    EarlierResults,
    earlier_results,
    variables_for_python,
)
from peercron.core.reasons import words
from peercron.core.run_notes import NO_DICT, RESULT_DROPPED
from tests.core.builders import cluster, done, drop_unrepaired_flows, finished, job, only_run, place, put, run_row

ROWS = '{"rows":5}'


def chain(**extract: Any) -> ClusterState:
    """Return a cluster with extract → load → publish, in which extract is running."""
    state = cluster("a")
    put(state, "extract", trigger=ManualTrigger(), **extract)
    put(state, "load", trigger=ManualTrigger(), after=("default/extract",))
    put(state, "publish", trigger=ManualTrigger(), after=("default/load",))
    done(state, RunJob("default/extract"))
    return state


def running(state: ClusterState) -> Run:
    place(state)
    (run,) = [run for run in state.runs.values() if run.live_attempt is not None]
    return run


def end(state: ClusterState, outcome: AttemptState = AttemptState.SUCCEEDED, **report: Any) -> str:
    run = running(state)
    done(state, finished(run, outcome, **report))
    return run.parent or run.id


def run_flow(state: ClusterState, rows: int = 5) -> str:
    """End the three steps, and return the id of the run of load."""
    ids = [end(state, result=json.dumps({"rows": rows + step})) for step in range(3)]
    return ids[1]


def got(state: ClusterState) -> tuple[dict[str, Any], str]:
    """Return the results that the running step gets, and what it is told about missing ones."""
    found = earlier_results(state, running(state))
    assert found is not None
    return json.loads(found.as_json), found.variables().get(RESULTS_MISSING, "")


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL])
def test_a_step_sees_the_results_of_its_flow_by_job(mode: Mode) -> None:
    state = chain()
    put(state, "publish", trigger=ManualTrigger(), after=("default/load",), mode=mode)
    end(state, result=ROWS)
    end(state)
    assert got(state) == ({"extract": {"rows": 5}}, "")


def test_a_job_outside_all_flows_has_no_results() -> None:
    state = cluster("a")
    put(state)
    done(state, RunJob("default/job"))
    assert earlier_results(state, running(state)) is None


def test_a_step_that_is_repeated_alone_gets_the_earlier_results_of_its_own_slot() -> None:
    state = chain()
    end(state, result='{"rows":5}')
    run_id = end(state, AttemptState.FAILED)
    done(state, RunJob("default/extract"))
    run_flow(state, rows=70)
    for _ in range(3):  # each retry repeats the retry before it
        done(state, RunJob("default/load", again=run_id, alone=True))
        assert got(state) == ({"extract": {"rows": 5}}, "")
        run_id = end(state, AttemptState.FAILED)
    done(state, RunJob("default/load", again=run_id))
    end(state, result='{"rows":9}')
    assert got(state) == ({"extract": {"rows": 5}, "load": {"rows": 9}}, ""), "the later steps get them too"


def test_a_step_that_was_skipped_gets_the_results_when_it_is_run_alone() -> None:
    state = chain()
    end(state, result=ROWS)
    end(state, AttemptState.FAILED)
    skipped = next(flows_of(state, job(state, "extract").uid)).steps["default/publish"]
    done(state, RunJob("default/publish", again=skipped.run_id, alone=True))
    assert got(state) == ({"extract": {"rows": 5}}, "")


def test_a_step_keeps_its_results_while_the_step_before_it_is_repeated() -> None:
    state = chain()
    run_id = end(state, result=ROWS)
    load = running(state)
    done(state, RunJob("default/extract", again=run_id))
    assert earlier_results(state, load).found == {"default/extract": ROWS}


def test_a_first_step_that_is_repeated_alone_can_still_write_a_result() -> None:
    state = chain()
    done(state, RunJob("default/extract", again=end(state, AttemptState.FAILED), alone=True))
    assert got(state) == ({}, "")


@pytest.mark.parametrize("alone", [True, False])
def test_a_repeated_step_is_told_if_its_flow_is_no_longer_kept(alone: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "FLOWS_KEPT_BYTES", 1)
    state = chain()
    run_id = run_flow(state)
    done(state, RunJob("default/extract"))
    run_flow(state)
    done(state, RunJob("default/load", again=run_id, alone=alone))
    assert got(state) == ({}, "the flow of the repeated run is no longer kept, and neither are its results")


def test_a_step_that_is_run_by_hand_is_told_that_the_step_before_has_not_run() -> None:
    state = chain()
    run_flow(state)
    done(state, RunJob("default/load"))
    assert got(state) == ({}, "extract has not run in the flow of this run")


def test_a_result_beyond_the_limit_of_the_flow_has_a_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(results, "RESULTS_PER_FLOW_BYTES_MAX", len(ROWS))
    state = chain()
    fits, too_much = end(state, result=ROWS), end(state, result=ROWS)
    why = "dropped: the results of the flow would be longer than 10 characters"
    (steps,) = state.flow_steps.values()
    assert words(run_row(state, too_much).reason) == words(steps["default/load"].reason) == f"result {why}"
    assert run_row(state, fits).reason == ""
    assert got(state) == ({"extract": {"rows": 5}}, f"the result of load was {why}")


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL])
def test_later_steps_are_told_why_a_node_has_dropped_a_result(mode: Mode) -> None:
    state = chain(mode=mode)
    run_id = end(state, reason="result dropped: it is not UTF-8 text")
    assert "result dropped: it is not UTF-8 text" in words(run_row(state, run_id).reason)
    told = "the result of extract was dropped: it is not UTF-8 text"
    assert got(state) == ({}, told)
    end(state, reason=f"results missing: {told}")
    assert got(state) == ({}, told), "a step that misses a result has not lost its own"


def variables(found: dict[str, dict[str, Any]]) -> dict[str, str]:
    return EarlierResults("ops", {f"ops/{name}": json.dumps(values) for name, values in found.items()}).variables()


def test_only_plain_values_become_variables() -> None:
    values = {"text": "x y", "flag": True, "none": None, "share": 0.5, "list": [1], "map": {"k": 1}, "zero": "a\0b"}
    found = variables({"load-a": values})
    assert "'zero' of load-a has a NUL character" in found.pop(RESULTS_MISSING)
    assert found == {
        "PEERCRON_FROM_LOAD_A_TEXT": "x y",
        "PEERCRON_FROM_LOAD_A_FLAG": "true",
        "PEERCRON_FROM_LOAD_A_NONE": "null",
        "PEERCRON_FROM_LOAD_A_SHARE": "0.5",
    }
    assert variables({}) == {}


@pytest.mark.parametrize(
    "found",
    [
        {"load": {"eu_rows": 1}, "load_eu": {"rows": 2}},
        {"load-eu": {"rows": 1}, "load_eu": {"rows": 1}},
        {"load": {"eu.rows": 1, "EU-ROWS": 2}},
    ],
)
def test_values_that_would_share_a_variable_do_not_get_it(found: dict[str, dict[str, Any]]) -> None:
    given = variables(found | {"other": {"rows": 3}})
    told = given.pop(RESULTS_MISSING)
    assert given == {"PEERCRON_FROM_OTHER_ROWS": "3"}
    assert told.startswith("PEERCRON_FROM_LOAD_EU_ROWS is not set")
    assert all(f"{name!r} of {step}" in told for step, values in found.items() for name in values)


def test_the_text_about_missing_results_is_bounded() -> None:
    told = variables({"load": {f"{n}{'k' * 900}": "\0" for n in range(REASONS_MAX + 7)}})[RESULTS_MISSING]
    assert told.endswith("; and 7 more")
    assert len(told) < 4_000


@pytest.mark.parametrize("is_kept", [True, False])
def test_a_backfill_that_does_not_repeat_an_old_success_has_its_result_or_says_so(is_kept: bool) -> None:
    state = chain()
    run_flow(state)
    done(state, Backfill("default/extract", (1,)))
    end(state, result=ROWS)
    end(state, AttemptState.FAILED)
    if not is_kept:
        del state.ended_runs[job(state, "extract").uid], state.ended_flows[job(state, "extract").uid]
        drop_unrepaired_flows(state)
    done(state, Backfill("default/extract", (1,), judged_index=state.index))
    missing = "extract had already succeeded for this slot, and its result is no longer kept"
    assert got(state) == (({"extract": {"rows": 5}}, "") if is_kept else ({}, missing))


def test_a_run_that_found_its_success_does_not_hide_that_its_job_leaves_results() -> None:
    state = chain()
    run_flow(state)
    done(state, Backfill("default/extract", (1,)))
    end(state, result=ROWS)
    end(state, AttemptState.FAILED)
    done(state, Backfill("default/extract", (1,), judged_index=state.index))
    end(state, AttemptState.FAILED)
    done(state, RunJob("default/load"))
    assert got(state) == ({}, "extract has not run in the flow of this run")


@pytest.mark.parametrize("is_kept", [True, False])
def test_the_retry_of_a_step_has_its_results_although_a_repetition_before_it_has_failed(is_kept: bool) -> None:
    state = chain()
    extract = end(state, result=ROWS)
    load = end(state, AttemptState.FAILED)
    done(state, RunJob("default/extract", again=extract))
    end(state, AttemptState.FAILED)
    if not is_kept:
        uid = job(state, "extract").uid
        state.ended_runs[uid] = state.ended_runs[uid][1:]
    done(state, RunJob("default/load", again=load))
    missing = "extract had already succeeded for this slot, and its result is no longer kept"
    assert got(state) == (({"extract": {"rows": 5}}, "") if is_kept else ({}, missing))


@pytest.mark.parametrize("first", ["extract", "load"])
def test_the_retry_of_a_skipped_step_has_the_params_of_its_flow(first: str) -> None:
    state = chain()
    run_flow(state)
    state.now_ms += 1_000
    done(state, RunJob(f"default/{first}", params=(("ticket", "6"),)))
    end(state, AttemptState.FAILED)
    flow, steps = next(each for each in flows_of(state, job(state, first).uid) if each.flow.params)
    done(state, RunJob("default/publish", again=steps["default/publish"].run_id))
    assert (running(state).flow, running(state).params) == (flow.id, flow.params)


def gaps(state: ClusterState) -> dict[str, list[str]]:
    """Return the steps whose results the running step is told to have lost, by kind."""
    run = running(state)
    told = json.loads(variables_for_python(state, run, earlier_results(state, run)).get(RESULTS_DROPPED, "{}"))
    return {kind: list(named) for kind, named in told.items()}


def test_a_script_neither_gets_nor_misses_a_value_that_is_no_object() -> None:
    state = chain()
    end(state, result="[1]")
    end(state, reason=RESULT_DROPPED + NO_DICT + "it is too long")
    found = earlier_results(state, running(state))
    assert found is not None
    assert (got(state), found.variables(), found.as_json_for_python) == (({}, ""), {}, '{"extract":[1]}')
    assert gaps(state) == {"values": ["load"]}


@pytest.mark.parametrize("level", [6, 7])
def test_a_step_by_hand_misses_only_an_object_from_level_7_on(level: int) -> None:
    state = chain()
    state.level = level
    for _ in range(3):
        end(state, result="5")
    done(state, RunJob("default/publish"))
    assert (bool(got(state)[1]), gaps(state)) == (level == 6, {})


def test_many_lost_results_are_told_within_a_limit() -> None:
    found = EarlierResults("default")
    for n in range(2 * GAPS_MAX):
        found.note_loss(f"default/step-{n}", "why" * 1_000)
    assert list(found.gaps()["objects"])[GAPS_MAX - 1 :] == [f"step-{GAPS_MAX - 1}", ANY_STEP]


def test_a_python_step_is_asked_for_any_value() -> None:
    state = chain(task=ClassTask("jobs:extract"))
    run = running(state)
    assert ANY_RESULT in variables_for_python(state, run, earlier_results(state, run))


def test_a_step_gets_no_result_of_another_flow_of_its_millisecond() -> None:
    state = cluster("n1")
    put(state, "split", trigger=HookTrigger(), overlap=Overlap.ALLOW)
    put(state, "ship", trigger=ManualTrigger(), after=("default/split",), overlap=Overlap.ALLOW)
    flows = [done(state, CallHook("default/split")).value for _ in range(2)]
    for order, flow in enumerate(flows):
        done(state, finished(state.runs[flow], result=f'{{"order":{order}}}'))
    place(state)
    done(state, RunJob("default/split", again=flows[0]))
    ship = next(run for run in state.runs.values() if (run.job_key, run.flow) == ("default/ship", flows[0]))
    assert earlier_results(state, ship).found == {"default/split": '{"order":0}'}


@pytest.mark.parametrize("reason", ["", "result dropped: no JSON"])
def test_a_step_is_told_of_a_result_that_a_retry_alone_has_lost(reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.flows.results.RESULTS_PER_FLOW_BYTES_MAX", 5)
    state = cluster("n1")
    put(state, "split", trigger=HookTrigger())
    put(state, "ship", trigger=ManualTrigger(), after=("default/split",))
    flow = done(state, CallHook("default/split")).value
    done(state, finished(state.runs[flow], AttemptState.FAILED))
    done(state, RunJob("default/split", again=flow, alone=True))
    done(state, finished(only_run(state, "split"), result="" if reason else '{"order":1}', reason=reason))
    done(state, RetryFlow(flow))
    assert "split" in earlier_results(state, only_run(state, "ship")).gaps().get("objects", {})
