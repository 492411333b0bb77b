"""Packing and unpacking leaves an ended flow unchanged. `find_flow` needs the full id, not only its beginning."""

from __future__ import annotations

from dataclasses import replace

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import RunJob
from peercron.core.model.flows import Flow, Step
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.flows.packed_flows import (
    KnownFlow,
    find_flow,
    flow_of_slot,
    flows_of,
    pack_flow,
    places_of_flows,
    start_of_first_run,
    start_of_run,
    unpack_flow,
)
from tests.core.builders import NOW, cluster, done, finished, job, only_run, place, put

FLOW = Flow("1/5", "1", "default/täglich", 5, NOW, (("day", "mon"),), ended_ms=NOW + 9)
STEPS = {
    "default/a": Step("1/5", (), RunState.SUCCEEDED, NOW + 3, result='{"n":1}'),
    "default/b": Step("2/e7", ("1/5",), RunState.SKIPPED, NOW + 9, "\x1f", failed=True),
}


def test_a_packed_flow_is_unpacked_unchanged() -> None:
    assert unpack_flow(pack_flow(FLOW, STEPS)) == KnownFlow(FLOW, STEPS)


def stored() -> ClusterState:
    """Return a state with the ended flows 1/5 and 1/55, and the live flow 1/6."""
    ended = (pack_flow(FLOW, STEPS), pack_flow(replace(FLOW, id="1/55"), {}))
    live = replace(FLOW, id="1/6", ended_ms=0)
    return ClusterState(ended_flows={"1": ended}, flows={"1/6": live}, live_flows={"1": ("1/6",)})


def test_a_flow_is_found_only_by_its_whole_id() -> None:
    found = [find_flow(stored(), flow_id) for flow_id in ("1/5", "1/55", "1/6", "1/", "1", "2/5")]
    assert [known.flow.id if known else None for known in found] == ["1/5", "1/55", "1/6", None, None, None]


def test_an_ended_flow_is_unpacked_once_and_each_caller_gets_its_own_table_of_steps() -> None:
    state = stored()
    step = find_flow(state, "1/5").steps.pop("default/a")
    assert find_flow(state, "1/5") == KnownFlow(FLOW, STEPS)
    assert find_flow(state, "1/5").steps["default/a"] is step


def test_the_flows_of_a_job_are_listed_from_the_newest_on() -> None:
    assert [known.flow.id for known in flows_of(stored(), "1")] == ["1/6", "1/55", "1/5"]
    assert list(flows_of(stored(), "2")) == []


def test_flows_are_ordered_by_their_creation_and_then_by_the_number_in_their_id() -> None:
    state = stored()
    older = replace(FLOW, id="1/99", created_ms=NOW - 1)
    state.ended_flows["1"] += (pack_flow(older, STEPS),)
    places = [(place.flow_id, place.created_ms) for place in places_of_flows(state, "1")]
    assert places == [("1/55", NOW), ("1/6", NOW), ("1/5", NOW), ("1/99", NOW - 1)]
    assert places_of_flows(state, "2") == []


def test_a_flow_starts_with_the_first_attempt_of_its_first_run() -> None:
    state = stored()
    assert start_of_first_run(state, FLOW) == NOW, "the run was dropped, so the creation of the flow counts"
    run = Run("1/5", "1", "default/a", 5, False, RunState.QUEUED, NOW)
    state.runs["1/5"] = run
    assert start_of_first_run(state, FLOW) is None
    attempts = tuple([Attempt(n, "id-a", 1, n, AttemptState.FAILED, NOW + 10 - n) for n in (1, 2)])
    assert start_of_run(state, replace(run, attempts=attempts)) == NOW + 8


def test_the_flow_of_a_run_is_found_by_its_step() -> None:
    state = cluster("a")
    put(state, "first", trigger=ManualTrigger())
    put(state, "second", trigger=ManualTrigger(), after=("default/first",))
    done(state, RunJob("default/first"))
    place(state)
    assert flow_of_slot(state, job(state, "second"), "9/9") == "", "the flow has not come to this job yet"
    flow = only_run(state, "first").flow
    done(state, finished(only_run(state, "first")))
    run_id = only_run(state, "second").id
    found = [flow_of_slot(state, job(state, "second"), each) for each in (run_id, "9/9")]
    assert found == [flow, ""]
    assert flow
