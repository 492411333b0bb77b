"""A step of a flow gets the results of the earlier steps, or fails without a start."""

from __future__ import annotations

import json
from typing import Any

import pytest

from peercron.core.apply.flows import lifecycle, results
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.runs import Backfill, RetryFlow, RunJob
from peercron.core.dropped_results import NO_DICT, RESULT_DROPPED
from peercron.core.model.policies import Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.task_kinds import ClassTask, HttpTask
from peercron.core.model.triggers import HookTrigger, ManualTrigger
from peercron.core.queries.attempts.inputs import inputs_of
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.flows.step_results import (
    EarlierResults,
    earlier_results,
    flaw_of_start_by_hand,
)
from peercron.core.reasons import words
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
    """Return the results that the running step gets, and why it must not start, without the advice."""
    run = running(state)
    inputs = inputs_of(state, run, run.definition)
    return json.loads(inputs.results.as_json), inputs.problem.partition("; ")[0]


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
def test_a_repeated_step_fails_if_its_flow_is_no_longer_kept(alone: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "FLOWS_KEPT_BYTES", 1)
    state = chain()
    run_id = run_flow(state)
    done(state, RunJob("default/extract"))
    run_flow(state)
    done(state, RunJob("default/load", again=run_id, alone=alone))
    assert got(state) == ({}, "the flow of the repeated run is no longer kept, and neither are its results")


def test_a_step_by_hand_fails_if_a_step_before_it_leaves_a_result() -> None:
    state = chain()
    run_flow(state)
    done(state, RunJob("default/load"))
    assert got(state) == ({}, "extract leaves a result, but has not run in this flow")


def test_a_step_by_hand_starts_if_the_steps_before_it_leave_no_results() -> None:
    state = chain()
    for _ in range(3):
        end(state)
    done(state, RunJob("default/publish"))
    assert got(state) == ({}, "")


def test_a_new_step_does_not_follow_an_old_success_that_could_leave_no_result() -> None:
    state = cluster("a")
    put(state, "extract", trigger=ManualTrigger())
    done(state, Backfill("default/extract", (1,)))
    end(state)
    put(state, "load", trigger=ManualTrigger(), after=("default/extract",))
    done(state, RunJob("default/extract"))
    end(state, result=ROWS), end(state)
    assert "extract leaves a result" in flaw_of_start_by_hand(state, "default/load")
    assert flaw_of_start_by_hand(state, "default/extract") == flaw_of_start_by_hand(state, "default/other") == ""
    done(state, Backfill("default/extract", (1,), judged_index=state.index))
    assert got(state) == ({}, "extract had already succeeded for this slot, and its result is no longer kept")


def test_a_step_by_hand_also_needs_the_result_of_a_step_further_back() -> None:
    state = chain()
    end(state, result=ROWS), end(state), end(state)
    done(state, RunJob("default/publish"))
    assert got(state) == ({}, "extract leaves a result, but has not run in this flow")


@pytest.mark.parametrize("level", [7, 8])
@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL])
def test_a_result_beyond_the_limit_of_the_flow_fails_its_step_from_level_8_on(
    mode: Mode, level: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(results, "RESULTS_PER_FLOW_BYTES_MAX", len(ROWS))
    state = chain()
    state.level = level
    put(state, "load", trigger=ManualTrigger(), after=("default/extract",), mode=mode)
    fits, too_much = [run_row(state, end(state, result=ROWS)) for _ in range(2)]
    why = "the results of the flow would be longer than 10 characters"
    assert (fits.reason, why in words(too_much.reason)) == ("", True)
    if level == 8:
        assert (too_much.state, state.runs) == (RunState.FAILED, {})
    else:
        assert got(state) == ({"extract": {"rows": 5}}, f"the result of load was dropped: {why}")


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL])
@pytest.mark.parametrize(
    "report", [{"result_dropped": "it is not UTF-8 text"}, {"reason": "result dropped: it is not UTF-8 text"}]
)
def test_a_step_fails_without_a_retry_if_its_result_is_dropped(mode: Mode, report: dict[str, str]) -> None:
    state = chain(mode=mode, retry=Retry(max=3))
    run = run_row(state, end(state, **report))
    assert (run.state, state.runs) == (RunState.FAILED, {})
    assert "its result cannot reach the later steps: it is not UTF-8 text" in words(run.reason)


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL])
def test_at_level_7_the_step_after_a_dropped_result_fails(mode: Mode) -> None:
    state = chain(mode=mode)
    state.level = 7
    assert run_row(state, end(state, reason="result dropped: it is not UTF-8 text")).state is RunState.SUCCEEDED
    assert got(state) == ({}, "the result of extract was dropped: it is not UTF-8 text")


@pytest.mark.parametrize("report", [{"result_dropped": "no JSON"}, {"reason": "result dropped: no JSON"}])
def test_a_result_that_no_step_gets_may_be_dropped(report: dict[str, str]) -> None:
    state = chain()
    put(state, "publish", trigger=ManualTrigger(), after=("default/load",), task=HttpTask("POST", "http://localhost/"))
    end(state)
    run = run_row(state, end(state, **report))
    assert (run.state, run.reason, got(state)[1]) == (RunState.SUCCEEDED, "", "")


@pytest.mark.parametrize("result", ['{"a": "x\\u0000"}', '{"a-b": 1, "a.b": 2}'])
@pytest.mark.parametrize("is_python", [False, True])
def test_a_command_does_not_start_without_the_variable_of_a_value(result: str, is_python: bool) -> None:
    state = chain()
    if is_python:
        put(state, "load", trigger=ManualTrigger(), after=("default/extract",), task=ClassTask("jobs:load"))
    end(state, result=result)
    assert got(state)[1].startswith("PEERCRON_FROM_EXTRACT_A") is not is_python


def variables(found: dict[str, dict[str, Any]]) -> dict[str, str]:
    return EarlierResults("ops", {f"ops/{name}": json.dumps(values) for name, values in found.items()}).variables()


def test_only_plain_values_become_variables() -> None:
    values = {"text": "x y", "flag": True, "none": None, "share": 0.5, "list": [1], "map": {"k": 1}, "zero": "a\0b"}
    found = variables({"load-a": values})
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
        {"load-eu": {"rows": 1}, "load_eu": {"rows": 2}},
        {"load": {"eu.rows": 1, "EU-ROWS": 2}},
    ],
)
def test_values_that_would_share_a_variable_do_not_get_it(found: dict[str, dict[str, Any]]) -> None:
    given = variables(found | {"other": {"rows": 3}})
    assert given == {"PEERCRON_FROM_OTHER_ROWS": "3"}


@pytest.mark.parametrize("is_kept", [True, False])
def test_a_backfill_that_does_not_repeat_an_old_success_has_its_result_or_fails(is_kept: bool) -> None:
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
    assert got(state) == ({}, "extract leaves a result, but has not run in this flow")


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


@pytest.mark.parametrize("is_python", [False, True])
def test_only_python_gets_or_misses_a_value_that_is_no_object(is_python: bool) -> None:
    state = chain()
    if is_python:
        put(state, "publish", trigger=ManualTrigger(), after=("default/load",), task=ClassTask("jobs:publish"))
    end(state, result="[1]")
    found = earlier_results(state, running(state))
    assert (got(state), found.variables(), found.as_json_for_python) == (({}, ""), {}, '{"extract":[1]}')
    run = run_row(state, end(state, result_dropped=NO_DICT + "it is too long"))
    assert run.state is (RunState.FAILED if is_python else RunState.SUCCEEDED)


@pytest.mark.parametrize("level", [6, 7])
def test_a_step_by_hand_misses_only_an_object_from_level_7_on(level: int) -> None:
    state = chain()
    state.level = level
    for _ in range(3):
        end(state, result="5")
    done(state, RunJob("default/publish"))
    assert (bool(earlier_results(state, running(state)).missing), got(state)[1]) == (level == 6, "")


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


@pytest.mark.parametrize("level", [7, 8])
@pytest.mark.parametrize("reason", ["", RESULT_DROPPED + "no JSON"])
def test_no_step_starts_without_a_result_that_a_retry_alone_has_lost(
    reason: str, level: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("peercron.core.apply.flows.results.RESULTS_PER_FLOW_BYTES_MAX", 5)
    state = cluster("n1")
    state.level = level
    put(state, "split", trigger=HookTrigger())
    put(state, "ship", trigger=ManualTrigger(), after=("default/split",))
    flow = done(state, CallHook("default/split")).value
    done(state, finished(state.runs[flow], AttemptState.FAILED))
    done(state, RunJob("default/split", again=flow, alone=True))
    done(state, finished(only_run(state, "split"), result="" if reason else '{"order":1}', reason=reason))
    done(state, RetryFlow(flow))
    assert running(state).job_key == "default/split" if level == 8 and reason else "of split" in got(state)[1]
