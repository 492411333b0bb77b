"""`run retry --alone`: a success counts for its flow, and the steps that still have not run are a problem."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import pytest

from peercron.core.commands.runs import RetryFlow, RunJob
from peercron.core.model.joins import UpstreamEnd
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.flows.joins import results_of_join_slot
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.views.problems.run_repairs import repair_of_step
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, SUCCEEDED, WatchedCluster
from tests.core.builders import NOW, done, finished, job


def chain(*names: str) -> WatchedCluster:
    shop = WatchedCluster()
    shop.put(names[0])
    for before, name in pairwise(names):
        shop.put(name, trigger=ManualTrigger(), after=(f"default/{before}",))
    return shop


def alone(shop: WatchedCluster, name: str, run_id: str, outcome=SUCCEEDED, result: str = "") -> str:
    shop.do(RunJob(f"default/{name}", again=run_id, alone=True))
    (run,) = shop.running(name)
    shop.do(replace(finished(run, outcome, finished_ms=shop.now_ms), result=result))
    return run.id


def test_the_last_step_completes_its_flow_also_at_the_second_try() -> None:
    shop = chain("job", "load")
    flow_id = shop.slot()
    again = alone(shop, "load", shop.end(FAILED, "load"), FAILED)
    assert shop.open() == ["failed load", "flow job"]
    again = alone(shop, "load", again)
    step = find_flow(shop.state, flow_id).steps["default/load"]
    assert (shop.open(), step.state, step.run_id, step.failed) == ([], RunState.SUCCEEDED, again, False)


@pytest.mark.parametrize("name", ["job", "clean"])
def test_later_steps_stay_a_problem_and_a_retry_runs_only_them(name) -> None:
    shop = chain("job", "clean", "load")
    flow_id = shop.slot(FAILED if name == "job" else SUCCEEDED)
    failed = flow_id if name == "job" else shop.end(FAILED, name)
    shop.told()
    alone(shop, name, failed, result='{"rows":"7"}')
    assert (shop.open(), shop.state.runs) == (["unfinished job"], {})
    assert "job is well" not in shop.send().title
    assert repair_of_step(shop.state, "default/load", NOW + MINUTE).command == f"peercron flow retry {flow_id}"
    shop.do(RetryFlow(flow_id))
    assert shop.running(name) == []
    assert find_flow(shop.state, flow_id).steps[f"default/{name}"].result == '{"rows":"7"}'
    for later in ("clean", "load")[name == "clean" :]:
        shop.end(SUCCEEDED, later)
    assert shop.open() == []


def test_a_slot_before_the_newest_opens_no_problem() -> None:
    shop = chain("job", "load")
    monday = shop.slot(FAILED)
    shop.slot()
    shop.end(SUCCEEDED, "load")
    alone(shop, "job", monday)
    assert shop.open() == []


def test_a_step_that_has_succeeded_keeps_its_run() -> None:
    shop = chain("job", "load")
    flow_id = shop.slot()
    shop.end(SUCCEEDED, "load")
    before = find_flow(shop.state, flow_id)
    alone(shop, "job", flow_id)
    assert find_flow(shop.state, flow_id) == before


def test_in_a_live_flow_the_steps_that_still_wait_see_the_success() -> None:
    shop = chain("job", "clean")
    shop.put("other", trigger=ManualTrigger(), after=("default/job",))
    shop.put("load", trigger=ManualTrigger(), after=("default/clean", "default/other"))
    shop.slot()
    alone(shop, "clean", shop.end(FAILED, "clean"))
    shop.end(SUCCEEDED, "other")
    shop.end(SUCCEEDED, "load")
    assert shop.open() == []


def test_later_steps_of_a_live_flow_that_were_skipped_already_are_a_problem() -> None:
    shop = chain("job", "clean", "load")
    shop.put("other", trigger=ManualTrigger(), after=("default/job",))
    shop.slot()
    alone(shop, "clean", shop.end(FAILED, "clean"))
    shop.end(SUCCEEDED, "other")
    assert shop.open() == ["unfinished job"]


def test_a_join_stays_a_problem_and_its_retry_gets_the_new_result() -> None:
    shop = chain("job")
    shop.put("rates")
    shop.put("invoice", trigger=ManualTrigger(), after=("default/job", "default/rates"))
    shop.slot()
    alone(shop, "rates", shop.end(FAILED, "rates"), result='{"usd":"2"}')
    assert (shop.open(), shop.state.runs) == (["unfinished invoice"], {})
    run_id = repair_of_step(shop.state, "default/invoice", NOW + MINUTE).run
    shop.do(RunJob("default/invoice", again=run_id))
    assert results_of_join_slot(shop.state, job(shop.state, "invoice").uid, NOW + MINUTE) == {
        "default/rates": '{"usd":"2"}'
    }
    shop.end(SUCCEEDED, "invoice")
    assert (shop.open(), shop.state.runs) == ([], {})


def test_a_join_that_has_not_paired_the_failure_yet_gets_the_success_instead() -> None:
    shop = chain("job", "load")
    shop.put("other")
    shop.put("join", trigger=ManualTrigger(), after=("default/job", "default/other"))
    failed = shop.slot(FAILED)
    uid = job(shop.state, "join").uid
    other = UpstreamEnd("default/other", NOW, "9/1", RunState.FAILED)
    shop.state.upstream_ends[uid] = (
        UpstreamEnd("default/job", NOW + MINUTE, failed, RunState.FAILED, is_new=False),
        other,
    )
    run_id = done(shop.state, RunJob("default/job", again=failed, alone=True), shop.now_ms).value
    done(shop.state, finished(shop.state.runs[run_id]), shop.now_ms)
    end, kept = shop.state.upstream_ends[uid]
    assert (end.run_id, end.state, end.is_new, kept) == (run_id, RunState.SUCCEEDED, False, other)
