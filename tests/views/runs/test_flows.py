"""The view of a flow: its steps in order, what they wait for, and the state of the whole flow."""

from __future__ import annotations

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import DeleteJob, PauseJob
from peercron.core.commands.runs import CancelFlow, RetryFlow, RunJob
from peercron.core.model.policies import FlowPolicy, Mode, Require
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import CronTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import find_flow, flows_of
from peercron.views.runs.flows import flow_view, flow_view_in_parts
from tests.core.builders import NOW, SECOND, cluster, done, finished, job, only_run, place, put, started
from tests.http_api.large_state import add_failed_flow

AT = "1970-01-01T00:16:4{}.000Z".format


def started_flow(*nodes: str) -> tuple[ClusterState, str]:
    """Return a state, and the id of its flow: `load`, then `sum`, then `mail`. If `load` fails, `alarm` runs."""
    state = cluster("a")
    done(state, RunJob(put(state, "noise", trigger=ManualTrigger()).key))
    put(state, "load", trigger=CronTrigger("0 2 * * *", "Europe/Berlin"), nodes=nodes, flow=FlowPolicy(within_ms=9_000))
    put(state, "mail", trigger=ManualTrigger())
    put(state, "sum", trigger=ManualTrigger(), after=("default/load",))
    put(state, "mail", trigger=ManualTrigger(), after=("default/sum",))
    put(state, "alarm", trigger=ManualTrigger(), after=("default/load",), require=Require.ANY_FAILED)
    return state, str(done(state, RunJob("default/load")).value)


def end(state: ClusterState, name: str, outcome: AttemptState = AttemptState.SUCCEEDED, after_s: int = 0) -> None:
    place(state)
    done(state, started(only_run(state, name)))
    reason = "exit code 1" if outcome is AttemptState.FAILED else ""
    done(state, finished(only_run(state, name), outcome, reason=reason, result='{"n":1}'), NOW + after_s * SECOND)


def view(state: ClusterState, flow_id: str) -> dict[str, object]:
    known = find_flow(state, flow_id)
    assert known is not None
    return flow_view(state, known)


def states(state: ClusterState, flow_id: str) -> dict[str, str]:
    rows = view(state, flow_id)["steps"]
    assert isinstance(rows, list)
    return {row["job"].removeprefix("default/"): f"{row['state']}: {row['reason']}" for row in rows}


def test_a_live_flow_shows_each_step_and_what_it_waits_for() -> None:
    state, flow_id = started_flow()
    end(state, "load", after_s=2)
    place(state)
    sum_run = only_run(state, "sum")
    empty = {"started_at": None, "finished_at": None, "duration_ms": None, "nodes": [], "attempts": 0, "result": None}
    assert view(state, flow_id) == {
        "id": flow_id,
        "job": "default/load",
        "slot": NOW,
        "scheduled_for": AT(0),
        "timezone": "Europe/Berlin",
        "state": "running",
        "reason": "sum running",
        "params": {},
        "created_at": AT(0),
        "started_at": AT(0),
        "finished_at": None,
        "duration_ms": None,
        "within_ms": 9_000,
        "repair": None,
        "unrepaired": False,
        "steps": [
            {
                "job": "default/load",
                "state": "succeeded",
                "reason": "",
                "reason_code": "",
                "run": flow_id,
                "started_at": AT(0),
                "finished_at": AT(2),
                "duration_ms": 2_000,
                "nodes": ["a"],
                "attempts": 1,
                "result": {"n": 1},
                "after": [],
            },
            {"job": "default/sum", "state": "running", "reason": "", "reason_code": "", "after": ["default/load"]}
            | empty
            | {"run": sum_run.id, "started_at": AT(2), "nodes": ["a"], "attempts": 1},
            {
                "job": "default/alarm",
                "state": "not_needed",
                "reason": "not needed, because no earlier step failed",
                "reason_code": "step_not_needed",
                "after": ["default/load"],
            }
            | empty
            | {"run": sum_run.id.replace(sum_run.job_uid, state.job_uids["default/alarm"]), "finished_at": AT(2)},
            {"job": "default/mail", "state": "waiting", "reason": "waits for sum", "reason_code": "", "run": None}
            | empty
            | {"after": ["default/sum"]},
        ],
        "retry": [],
    }


def test_a_flow_is_queued_until_its_first_run_starts() -> None:
    state, flow_id = started_flow("x")
    assert (view(state, flow_id)["state"], view(state, flow_id)["reason"]) == (
        "queued",
        "load queued: no eligible node is online",
    )
    assert states(state, flow_id)["sum"] == "waiting: waits for load"
    state, flow_id = started_flow()
    place(state)
    assert (view(state, flow_id)["state"], view(state, flow_id)["reason"]) == ("running", "load running")


@pytest.mark.parametrize(
    ("outcomes", "state_", "reason", "retry"),
    [
        ({"load": "succeeded", "sum": "succeeded", "mail": "succeeded"}, "succeeded", "", []),
        ({"load": "succeeded", "sum": "failed"}, "failed", "sum failed: exit code 1", ["sum", "mail"]),
        (
            {"load": "failed", "alarm": "succeeded"},
            "failed",
            "load failed: exit code 1",
            ["load", "sum", "alarm", "mail"],
        ),
    ],
)
def test_the_state_of_an_ended_flow_names_the_step_that_explains_it(
    outcomes: dict[str, str], state_: str, reason: str, retry: list[str]
) -> None:
    state, flow_id = started_flow()
    for name, outcome in outcomes.items():
        end(state, name, AttemptState(outcome), after_s=3)
    found = view(state, flow_id)
    assert (found["state"], found["reason"]) == (state_, reason)
    assert found["retry"] == [f"default/{name}" for name in retry]
    assert (found["finished_at"], found["duration_ms"]) == (AT(3), 3_000)


def test_a_cancelled_flow_names_the_step_that_was_cancelled() -> None:
    state, flow_id = started_flow()
    end(state, "load")
    done(state, CancelFlow(flow_id))
    done(state, finished(only_run(state, "sum"), AttemptState.CANCELLED))
    found = view(state, flow_id)
    assert (found["state"], found["reason"]) == ("cancelled", "sum cancelled: the flow was cancelled")


def test_a_flow_without_a_failure_is_skipped_if_a_step_did_not_run() -> None:
    state, flow_id = started_flow()
    done(state, PauseJob("default/sum"))
    end(state, "load")
    found = view(state, flow_id)
    assert (found["state"], found["reason"]) == ("skipped", "sum skipped: the job was paused")


def test_a_step_on_several_nodes_has_one_attempt_unless_a_node_tries_again() -> None:
    state = cluster("a", "b")
    put(state, "load", trigger=ManualTrigger(), mode=Mode.PARALLEL)
    put(state, "sum", trigger=ManualTrigger(), after=("default/load",))
    flow_id = str(done(state, RunJob("default/load")).value)
    place(state)
    place(state)
    for shard in [run for run in state.runs.values() if run.parent]:
        done(state, finished(shard))
    load = view(state, flow_id)["steps"][0]  # type: ignore[index]
    assert (load["state"], load["nodes"], load["attempts"]) == ("succeeded", ["a", "b"], 1)


def test_a_step_whose_run_was_dropped_keeps_its_node_and_its_number_of_attempts() -> None:
    state, flow_id = started_flow()
    for name in ("load", "sum", "mail"):
        end(state, name)
    before = view(state, flow_id)["steps"]
    assert isinstance(before, list)
    state.ended_runs.clear()
    rows = view(state, flow_id)["steps"]
    assert isinstance(rows, list)
    assert rows[0] == before[0] | {"started_at": None, "duration_ms": None}


def test_a_flow_of_a_deleted_job_has_no_time_limit() -> None:
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), flow=FlowPolicy(within_ms=SECOND))
    put(state, "copy", trigger=ManualTrigger(), after=("default/backup",))
    done(state, RunJob("default/backup"))
    (flow_id,) = state.flows
    limits = []
    for _ in range(2):
        flow = find_flow(state, flow_id)
        assert flow is not None
        limits.append(flow_view(state, flow)["within_ms"])
        if len(limits) == 1:
            done(state, DeleteJob("default/copy"))
            done(state, DeleteJob("default/backup"))
    assert limits == [SECOND, None]


def test_a_step_names_only_the_steps_that_it_still_waits_for() -> None:
    state, flow_id = started_flow()
    put(state, "join", trigger=ManualTrigger(), after=("default/load", "default/sum"))
    assert states(state, flow_id)["join"] == "waiting: waits for load, sum"
    end(state, "load")
    assert states(state, flow_id)["join"] == "waiting: waits for sum"


def test_a_retry_also_runs_a_job_that_was_added_to_the_flow_since() -> None:
    state, flow_id = started_flow()
    end(state, "load", AttemptState.FAILED)
    end(state, "alarm")
    put(state, "late", trigger=ManualTrigger(), after=("default/load",))
    assert view(state, flow_id)["retry"] == [f"default/{name}" for name in ("load", "sum", "alarm", "late", "mail")]


def test_a_view_in_parts_shows_the_flow_as_it_was_at_the_beginning() -> None:
    state = cluster("a")
    add_failed_flow(state, "wide", 5, NOW)
    flow_id = next(flows_of(state, job(state, "wide").uid)).flow.id
    done(state, RetryFlow(flow_id))
    place(state)
    known = find_flow(state, flow_id)
    expected, parts = flow_view(state, known), flow_view_in_parts(state, known)
    assert next(parts) is None
    for n in range(5):
        done(state, finished(only_run(state, f"wide-{n}")))
        done(state, DeleteJob(f"default/wide-{n}"))
    assert [view for view in parts if view is not None] == [expected]
