"""The reconciler passes the parameters and the payload of a run to its process."""

from __future__ import annotations

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.external_triggers import CallHook
from peercron.core.commands.runs import Contend, PlaceRun, RunJob
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.policies import Keep, Mode, OnDisconnect
from peercron.core.model.triggers import HookTrigger
from peercron.core.reconciler.assignments import assignments
from peercron.core.reconciler.attempts import Start, decide
from peercron.execution.interfaces import AttemptSpec
from peercron.node.assignments.state_assignments import StateAssignments
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import NOW, attempt_of, cluster, done, fired, only_run, put


def spec_of(state: ClusterState) -> AttemptSpec:
    """Return the attempt that node "a" starts."""
    (start,) = decide(assignments(state, "id-a", 1), ())
    assert isinstance(start, Start)
    machine = StateMachine("id-a")
    machine.state = state
    source = StateAssignments(
        machine, member_id="id-a", name=lambda: "a", url=lambda: "http://a", credential_of=lambda *_: "credential"
    )
    return source.spec((start.run_id, start.token), held=start.held)


def test_a_run_sees_its_parameters() -> None:
    state = cluster("a")
    put(state)
    done(state, RunJob("default/job", (("day", "mon"), ("note", "two\nlines"))))
    env = spec_of(state).env
    assert (env["PEERCRON_PARAM_DAY"], env["PEERCRON_PARAM_NOTE"]) == ("mon", "two\nlines")


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.PARALLEL])
def test_a_run_and_its_shards_get_the_payload_of_the_webhook(mode: Mode) -> None:
    state = cluster("a")
    put(state, trigger=HookTrigger(), mode=mode)
    done(state, CallHook("default/job", (), Payload((b"{", b"}"), "application/json", "push")))
    for run_id in list(state.unplaced):
        done(state, PlaceRun(run_id))
    spec = spec_of(state)
    assert (spec.payload, spec.payload_type, spec.env["PEERCRON_EVENT"]) == (b"{}", "application/json", "push")


def test_an_attempt_gets_all_that_its_job_and_its_run_say() -> None:
    state = cluster("a")
    job = put(state, timeout_ms=5_000, kill_grace_ms=2_000, processes_max=9, on_disconnect=OnDisconnect.KEEP)
    fired(state, NOW + 1_000)
    run_id, token = f"{job.uid}/{NOW + 1_000}", attempt_of(only_run(state)).token
    assert spec_of(state) == AttemptSpec(
        run_id=run_id,
        token=token,
        attempt=1,
        job_key="default/job",
        slot_ms=NOW + 1_000,
        task=job.definition.task,
        timeout_ms=5_000,
        kill_grace_ms=2_000,
        env={
            "PEERCRON_JOB": "default/job",
            "PEERCRON_RUN_ID": run_id,
            "PEERCRON_ATTEMPT": "1",
            "PEERCRON_SLOT": "1970-01-01T00:16:41.000Z",
            "PEERCRON_SLOT_LOCAL": "1970-01-01T00:16:41.000+00:00",
            "PEERCRON_NODE": "a",
            "PEERCRON_FENCING_TOKEN": str(token),
            "PEERCRON_URL": "http://a",
            "PEERCRON_TOKEN": "credential",
            "TRACEPARENT": "00-9c4f57fa0edc11e0f3191cd03391ec57-b14aa37b95d906d6-01",
        },
        keep_on_disconnect=True,
        processes_max=9,
    )


@pytest.mark.parametrize("mode", [Mode.PARALLEL, Mode.CONTEND])
def test_only_a_shard_of_a_parallel_run_has_an_index(mode: Mode) -> None:
    state = cluster("a", "b")
    put(state, mode=mode)
    fired(state, NOW + 1_000)
    for run_id in list(state.contests):
        done(state, Contend(run_id, "id-a", 1))
    env = spec_of(state).env
    shard = {name: value for name, value in env.items() if name.startswith("PEERCRON_SHARD")}
    assert shard == ({"PEERCRON_SHARD_INDEX": "0", "PEERCRON_SHARD_COUNT": "2"} if mode is Mode.PARALLEL else {})


@pytest.mark.parametrize(
    ("of_job_mib", "of_attempt_mib", "kept_mib"), [(0, 0, 0), (0, 99, 99), (10, 0, 10), (50, 0, 0), (50, 99, 50)]
)
def test_an_attempt_keeps_no_more_output_than_its_job(of_job_mib: int, of_attempt_mib: int, kept_mib: int) -> None:
    state = cluster("a")
    put(state, keep=Keep(output_bytes_max=of_job_mib << 20, attempt_output_bytes_max=of_attempt_mib << 20))
    fired(state, NOW + 1_000)
    assert spec_of(state).output_bytes_max == kept_mib << 20
