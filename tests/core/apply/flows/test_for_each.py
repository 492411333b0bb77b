"""A run has one part for each element of a list, and no repair repeats a part that has succeeded."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import Backfill, CancelRun, RetryFlow, RunJob
from peercron.core.limits import FLOWS_KEPT_PER_JOB, RESULTS_PER_FLOW_BYTES_MAX, RUNS_KEPT_PER_JOB, SHARDS_MAX
from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import Concurrency, Guarantee, MaxFailures, Overlap, Require
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.flows.step_results import earlier_results
from peercron.core.reasons import code_of, words
from peercron.formats.wire.snapshot import blocks, freeze, read_snapshot
from tests.core.apply.flows.part_cluster import CONVERT, FILES, SLOT, PartCluster, converted
from tests.core.builders import attempt_of, definition, drop_unrepaired_flows, finished, info, put, started

KEY = "default/convert"
ABC = ["a", "b", "c"]
REPAIRS = {
    "flow": lambda cluster: RetryFlow(cluster.flow),
    "from the step": lambda cluster: RetryFlow(cluster.flow, KEY),
    "failed parts": lambda cluster: RunJob(KEY, again=cluster.last().id, failed_only=True),
    "backfill": lambda cluster: Backfill("default/list", (SLOT,), judged_index=cluster.state.index),
}
each_repair = pytest.mark.parametrize("repair", REPAIRS.values(), ids=REPAIRS)


def failed(failing="b", **changes):
    cluster = PartCluster(**changes)
    cluster.lists(ABC)
    assert cluster.converts(failing) == ABC
    return cluster


def refusal(cluster, command):
    return code_of(apply(cluster.state, command, cluster.state.now_ms).detail)


@pytest.mark.parametrize("repair", [*REPAIRS.values(), lambda cluster: RunJob(KEY, again=cluster.last().id)])
def test_a_repair_tells_a_python_job_which_elements_were_text(repair):
    cluster = PartCluster(task=ClassTask("shop:convert"))
    cluster.lists([1, "1"])
    cluster.converts("1")
    cluster.do(repair(cluster))
    typed = [cluster.spec(part).env["PEERCRON_TYPED_PARAMS"] for part in cluster.running()]
    assert typed == ['{"file":1}', '{"file":"1"}']


def test_a_text_is_the_param_as_it_is_and_any_other_value_is_json():
    cluster = PartCluster(params=(("file", "default"),))
    cluster.lists(["a b", "a b", "", 7, None, {"é": [True]}])
    cluster.converts()
    assert cluster.publishes() == converted("a b", "a b", "", "7", "null", '{"é":[true]}')


def test_an_empty_list_succeeds_even_without_a_node():
    cluster = PartCluster(nodes=("away",))
    cluster.lists([])
    assert (code_of(cluster.last().reason), cluster.publishes()) == ("list_empty", converted())


@pytest.mark.parametrize(
    ("end", "code"),
    [
        *[({"result": text}, "list_missing") for text in ("", '{"other":[]}', "[]", '{"files":["\\ud800"]}')],
        ({"result": '{"files":"a b"}'}, "list_invalid"),
        ({"result": '{"files":["a","\\u0000"]}'}, "element_invalid"),
        ({"result": '{"files":' + "[" * 200 + "]" * 200 + "}"}, "list_too_deep"),
        ({"result": json.dumps({"files": [0] * (SHARDS_MAX + 1)})}, "list_too_long"),
        ({"result": '{"files":["' + "é" * 9_000 + '"]}'}, "list_too_large"),
        ({"result_dropped": "it is longer than 16384 bytes"}, "list_unavailable"),
        ({"outcome": AttemptState.FAILED}, "list_unavailable"),
    ],
)
def test_a_run_without_a_valid_list_fails_before_any_part_starts(end, code):
    cluster = PartCluster(require=Require.ALL_DONE)
    cluster.ends("list", **end)
    run = cluster.last()
    assert (run.state, code_of(run.reason), run.tries, cluster.state.flows) == (RunState.FAILED, code, (), {})
    assert ("queue" in words(run.reason)) == code.startswith("list_too_l")


@pytest.mark.parametrize(("why", "code"), [("longer than 16384 bytes", "list_too_large"), ("bad", "list_unavailable")])
def test_at_level_7_the_run_after_a_dropped_list_fails(why, code):
    cluster = PartCluster()
    cluster.state.level = 7
    cluster.ends("list", reason=f"result dropped: it is {why}")
    assert code_of(cluster.last().reason) == code


@pytest.mark.parametrize(("result", "starts"), [('{"files":[]}', True), ('{"files":[],"day":"mon"}', False)])
def test_a_run_by_hand_with_its_element_needs_no_list_but_the_other_values_beside_it(result, starts):
    cluster = PartCluster()
    cluster.ends("list", result=result)
    cluster.publishes()
    cluster.do(RunJob(KEY, (("file", "x"),)))
    assert (cluster.spec(cluster.running()[0]).problem == "") is starts


def test_a_run_by_hand_needs_the_param_and_has_one_part_also_in_its_retry():
    cluster = PartCluster(declared_params=(DeclaredParam("day"),))
    assert refusal(cluster, RunJob(KEY)) == "element_required"
    flow = cluster.do(RunJob(KEY, (("file", "x"),)))
    assert cluster.converts("x") == ["x"]
    cluster.do(RetryFlow(flow))
    assert (cluster.converts(), cluster.publishes()) == (["x"], converted("x"))


def test_a_param_of_the_flow_does_not_replace_the_list():
    cluster = failed()
    flow = cluster.do(RunJob("default/list", (("file", "x"),)))
    cluster.lists(ABC)
    assert cluster.converts("a") == ABC
    cluster.do(RetryFlow(flow, KEY))
    assert cluster.converts() == ["a"]


@each_repair
def test_each_repair_runs_only_the_parts_without_a_success(repair):
    cluster = failed("bc", declared_params=(DeclaredParam("file", required=True),))
    for failing, expected in [("c", ["b", "c"]), *[("c", ["c"])] * RUNS_KEPT_PER_JOB, ("", ["c"])]:
        cluster.do(repair(cluster))
        cluster.state = read_snapshot(blocks(freeze(cluster.state)))
        assert cluster.converts(failing) == expected
    assert cluster.publishes() == converted(*ABC)


def test_a_second_retry_of_the_same_run_knows_the_successes_of_the_first():
    cluster = failed("bc", overlap=Overlap.QUEUE_ALL)
    retry = RunJob(KEY, again=cluster.last().id, failed_only=True)
    cluster.do(retry)
    assert refusal(cluster, retry) == "parts_live"
    assert cluster.converts("c") == ["b", "c"]
    cluster.do(retry)
    assert cluster.converts() == ["c"]


def test_a_retry_does_not_overtake_a_new_list():
    cluster = failed()
    cluster.do(RetryFlow(cluster.flow, "default/list"))
    assert refusal(cluster, REPAIRS["failed parts"](cluster)) == "parts_live"


@each_repair
def test_a_retry_that_never_began_hides_no_success(repair):
    cluster = failed()
    cluster.edit(nodes=("away",))
    cluster.do(RetryFlow(cluster.flow))
    cluster.do(CancelRun(cluster.last().id))
    cluster.edit()
    cluster.do(repair(cluster))
    assert cluster.converts() == ["b"]


def test_a_retry_without_failed_and_one_from_a_success_repeat_all_parts():
    cluster = failed()
    cluster.do(RunJob(KEY, again=cluster.last().id))
    assert (cluster.converts(), cluster.publishes()) == (ABC, converted(*ABC))
    assert refusal(cluster, RunJob(KEY, again=cluster.last().id, failed_only=True)) == "no_shard_failed"
    cluster.do(RetryFlow(cluster.flow, KEY))
    assert cluster.converts() == ABC


@each_repair
@pytest.mark.parametrize("files", [ABC, ["c", "x"]])
@pytest.mark.parametrize("failing", ["", "b"])
def test_no_success_counts_for_a_new_list(repair, files, failing):
    cluster = failed(failing)
    if not failing:
        cluster.publishes()
    cluster.do(RetryFlow(cluster.flow, "default/list"))
    cluster.lists(files)
    assert cluster.converts("c") == files
    cluster.do(repair(cluster))
    assert (cluster.converts(), cluster.publishes()) == (["c"], converted(*files))


def test_a_tolerated_failure_is_null_until_it_is_repaired():
    cluster = failed(max_failures=MaxFailures(1))
    assert "allows: 'b'" in words(cluster.last().reason)
    assert cluster.publishes() == converted("a", None, "c")
    cluster.do(RunJob(KEY, again=cluster.last().id, failed_only=True))
    assert (cluster.converts(), cluster.publishes()) == (["b"], converted(*ABC))


def test_a_retry_alone_leaves_all_results_for_the_flow():
    cluster = failed()
    cluster.do(RunJob(KEY, again=cluster.last().id, failed_only=True, alone=True))
    assert cluster.converts() == ["b"]
    cluster.do(RetryFlow(cluster.flow))
    assert cluster.publishes() == converted(*ABC)


def test_no_repair_guesses_the_parts_of_a_run_that_is_no_longer_kept():
    cluster = failed()
    run_id = cluster.last().id
    for _ in range(RUNS_KEPT_PER_JOB):
        cluster.do(RunJob(KEY, (("file", "x"),), alone=True))
        cluster.converts()
    drop_unrepaired_flows(cluster.state)
    assert refusal(cluster, RetryFlow(cluster.flow)) == "flow_retry_parts"
    assert refusal(cluster, RunJob(KEY, again=run_id, failed_only=True)) == "parts_unknown"
    cluster.do(REPAIRS["backfill"](cluster))
    assert code_of(cluster.last().reason) == "parts_unknown"
    cluster.do(RunJob(KEY, again=run_id))
    assert cluster.converts("a") == ABC
    cluster.do(RetryFlow(cluster.flow))
    assert cluster.converts() == ["a"]


def test_the_list_outlasts_its_flow():
    cluster = failed()
    for _ in range(FLOWS_KEPT_PER_JOB):
        cluster.do(RunJob("default/list"))
        cluster.ends("list", outcome=AttemptState.FAILED)
    cluster.do(REPAIRS["failed parts"](cluster))
    assert (cluster.converts(), cluster.publishes()) == (["b"], converted(*ABC))


def test_a_waiting_run_follows_an_edit_and_a_begun_one_does_not():
    cluster = PartCluster(nodes=("away",))
    cluster.ends("list", result='{"files":["a"],"others":["x","y"]}')
    cluster.edit(for_each=replace(FILES, result="others"), concurrency=Concurrency(per_job=1))
    assert len(cluster.running()) == 1
    cluster.edit(for_each=None, shards=2)
    assert cluster.converts("x") == ["x", "y"]
    assert refusal(cluster, REPAIRS["failed parts"](cluster)) == "shards_unknown"


def test_a_move_of_the_earlier_job_keeps_the_successes():
    cluster = failed()
    moved = {"after": ("default/find",), "for_each": replace(FILES, step="default/find")}
    jobs = (definition("find"), definition("convert", **CONVERT | moved))
    cluster.do(ApplyJobs(jobs, moves=(("default/list", "default/find"),)))
    cluster.do(RetryFlow(cluster.flow))
    assert cluster.converts() == ["b"]


def joined():
    cluster = PartCluster()
    put(cluster.state, "rates")
    cluster.edit(after=("default/list", "default/rates"))
    cluster.do(Backfill("default/rates", (SLOT,)))
    cluster.lists(ABC)
    cluster.ends("rates")
    return cluster


@pytest.mark.parametrize(("repetitions", "listed"), [(1, {"files": ABC}), (RUNS_KEPT_PER_JOB, None)])
def test_the_step_after_a_join_never_gets_its_parts_beside_a_newer_list(repetitions, listed):
    cluster = joined()
    for _ in range(repetitions):
        cluster.do(RetryFlow(cluster.flow, "default/list"))
        cluster.lists(["x"])
    assert cluster.converts() == ABC
    assert json.loads(cluster.spec(cluster.last("publish")).results).get("list") == listed
    assert (bool(cluster.missing()), cluster.publishes()) == (listed is None, converted(*ABC))
    cluster.do(RetryFlow(cluster.last().flow, KEY))
    assert cluster.converts() == ["x"]


@pytest.mark.parametrize(("repetitions", "listed"), [(1, {"files": ABC}), (RUNS_KEPT_PER_JOB, None)])
def test_a_second_join_never_gets_the_parts_beside_a_newer_list(repetitions, listed):
    cluster = joined()
    put(cluster.state, "stock")
    put(cluster.state, "sum", trigger=ManualTrigger(), after=(KEY, "default/stock"))
    cluster.do(Backfill("default/stock", (SLOT,)))
    for _ in range(repetitions):
        cluster.do(RetryFlow(cluster.flow, "default/list"))
        cluster.lists(["x"])
    assert cluster.converts() == ABC
    cluster.ends("stock")
    assert json.loads(cluster.spec(cluster.last("sum")).results).get("list") == listed
    told = ["list was repeated, and the list of the parts is no longer kept"]
    assert earlier_results(cluster.state, cluster.last("sum")).missing == ([] if listed else told)


def test_a_join_has_parts_and_is_repaired():
    cluster = joined()
    assert cluster.converts("b") == ABC
    cluster.do(RetryFlow(cluster.last().flow))
    assert (cluster.converts(), cluster.publishes()) == (["b"], converted(*ABC))


def test_a_lost_part_keeps_its_element_on_another_node():
    cluster = PartCluster(lost_after_ms=0)
    cluster.lists(ABC)
    cluster.do(ExpireSession("id-n1", 1))
    assert (cluster.converts(), cluster.publishes()) == (ABC, converted(*ABC))


def test_a_disconnected_part_is_adopted_and_its_result_counts():
    cluster = PartCluster(nodes=("n1",), lost_after_ms=60_000)
    cluster.lists(["a"])
    (part,) = cluster.running()
    cluster.do(replace(started(part), lost_after_ms=60_000))
    cluster.do(ExpireSession("id-n1", 1))
    cluster.do(OpenSession(info("n1"), 2, adopt=((part.id, attempt_of(part).token),)))
    assert (cluster.converts(), len(cluster.last().tries), cluster.publishes()) == (["a"], 1, converted("a"))


def test_a_success_that_was_reported_late_is_not_repeated_and_no_step_runs_without_its_result():
    cluster = PartCluster(lost_after_ms=0, guarantee=Guarantee.AT_MOST_ONCE)
    cluster.lists(["a"])
    (part,) = cluster.running()
    cluster.do(started(part))
    cluster.do(ExpireSession(attempt_of(part).member, 1))
    assert refusal(cluster, finished(part)) == "stale_attempt"
    cluster.do(RetryFlow(cluster.flow))
    assert (cluster.converts(), code_of(cluster.last().reason), cluster.state.runs) == ([], "part_result_lost", {})
    cluster.do(RunJob(KEY, again=cluster.last().id))
    assert (cluster.converts(), cluster.missing(), cluster.publishes()) == (["a"], "", converted("a"))


@pytest.mark.parametrize("level", [7, 8])
def test_a_part_whose_result_is_dropped_fails_from_level_8_on(level):
    cluster = PartCluster()
    cluster.state.level = level
    cluster.lists(ABC)
    cluster.do(finished(cluster.running()[0], reason="result dropped: it is not UTF-8 text"))
    cluster.converts("b")
    cluster.do(RetryFlow(cluster.flow))
    if level == 8:
        assert (cluster.converts(), cluster.missing(), cluster.publishes()) == (["a", "b"], "", converted(*ABC))
    else:
        assert (cluster.converts(), "'a': it is not UTF-8 text" in cluster.missing()) == (["b"], True)


@pytest.mark.parametrize(("length", "fits"), [(6_500, True), (6_538, False), (16_000, False)])
def test_results_beyond_the_limit_of_the_flow_fail_the_run(length, fits):
    cluster = PartCluster()
    cluster.lists(list(range(40)))
    cluster.converts(["3"], made=lambda file: "x" * length)
    assert len(repr(cluster.last())) < RESULTS_PER_FLOW_BYTES_MAX + 40_000
    cluster.do(RetryFlow(cluster.flow))
    cluster.converts(made=lambda file: "x" * length)
    if fits:
        assert cluster.publishes() == converted(*["x" * length] * 40)
    else:
        assert (code_of(cluster.last().reason), cluster.state.runs) == ("result_too_much", {})


@pytest.mark.parametrize("per_job", [0, 2])
def test_parts_that_wait_for_one_value_hold_up_no_other(per_job):
    cluster = PartCluster(lock="default/file", lock_per="file", concurrency=Concurrency(per_job=per_job))
    cluster.lists(list("aaaab"))
    assert [cluster.file_of(part) for part in cluster.running()] == ["a", "b"]
    assert (cluster.converts(), cluster.publishes()) == (list("aaaab"), converted(*"aaaab"))


@pytest.mark.parametrize("before", ["file", ""])
def test_a_part_takes_the_lock_of_its_element_when_the_param_is_renamed(before):
    cluster = PartCluster(lock="default/file", lock_per=before)
    cluster.lists(list("xaab"))
    cluster.edit(lock="default/file", lock_per="path", for_each=replace(FILES, param="path"))
    assert [cluster.file_of(part) for part in cluster.running()] == ["x", "a", "b"]


@pytest.mark.parametrize("shards", [3, 40])
@pytest.mark.parametrize(("odd", "state", "code"), [("", "succeeded", ""), ("1", "failed", "results_differ")])
def test_another_parallel_run_fails_if_later_steps_would_get_one_of_different_results(shards, odd, state, code):
    cluster = PartCluster(for_each=None, shards=shards)
    cluster.ends("list")
    cluster.converts(made=lambda n: "odd" if n == odd else "same")
    assert (cluster.last().state, code_of(cluster.last().reason)) == (state, code)
    assert code or (cluster.missing(), cluster.publishes()) == ("", {"made": "same"})
