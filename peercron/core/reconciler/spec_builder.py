"""Builds the `AttemptSpec` of an attempt from the state: its task, its variables and its inputs."""

from __future__ import annotations

import hashlib
import json
from datetime import UTC, datetime

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ATTEMPT_OUTPUT_BYTES
from peercron.core.model.jobs import Definition
from peercron.core.model.params import variable
from peercron.core.model.policies import Keep, Mode, OnDisconnect
from peercron.core.model.runs import Run
from peercron.core.model.task_kinds import ClassTask, CommandTask, HttpTask, Task
from peercron.core.names import ANY_RESULT, JSON_PARAMS, ONE_RUN, UNCHECKED_PARAMS
from peercron.core.placement.shard_actions import does_work_of_slot
from peercron.core.queries.alerts.error_output import reports_error_output
from peercron.core.queries.attempts.inputs import has_variable, inputs_of
from peercron.core.queries.flows.elements import typed_params_json
from peercron.core.queries.flows.signature_defaults import imported_names, taken_names, variables_for_report
from peercron.core.queries.flows.step_results import EarlierResults
from peercron.core.queries.queues.call_retries import call_of_run, progress_of
from peercron.core.queries.queues.calls import reports_any_value
from peercron.core.queries.queues.item_runs import with_item
from peercron.core.queries.runs.incoming_payloads import event_variables, payload_of, with_payload
from peercron.core.queries.runs.known_params import unchecked_names
from peercron.core.queries.runs.params import inherited_names
from peercron.core.queries.slots.local_slots import local_slot
from peercron.core.reconciler.assignments import AttemptRows
from peercron.core.reconciler.attempt_specs import AttemptSpec


def build_spec(
    state: ClusterState, rows: AttemptRows, *, node: str, url: str, credential: str, held: bool
) -> AttemptSpec:
    """Return the spec of an attempt on the node named `node`. The attempt calls the API at `url` with `credential`."""
    run, attempt, definition = rows
    for_slot = does_work_of_slot(run, definition)
    task, item = with_item(state, run, definition.task)
    payload, (params, results, json_params, problem) = payload_of(state, run), inputs_of(state, run, definition)
    slot = datetime.fromtimestamp(run.slot_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    trace = hashlib.blake2b(run.id.encode(), digest_size=16).hexdigest()
    span = hashlib.blake2b(f"{run.id} {attempt.token}".encode(), digest_size=8).hexdigest()
    progress = progress_of(state, run)
    number = attempt.n + (progress.attempts if progress else 0)
    env = {
        "PEERCRON_JOB": run.job_key,
        "PEERCRON_RUN_ID": run.parent if for_slot else run.id,
        "PEERCRON_ATTEMPT": str(number),
        "PEERCRON_SLOT": slot,
        "PEERCRON_SLOT_LOCAL": local_slot(state, definition, run.slot_ms).isoformat("T", "milliseconds"),
        "PEERCRON_NODE": node,
        "PEERCRON_FENCING_TOKEN": str(attempt.token),
        "PEERCRON_URL": url,
        "PEERCRON_TOKEN": credential,
        "TRACEPARENT": f"00-{trace}-{span}-01",
        **{variable(name): value for name, value in params if has_variable(name) and "\0" not in value},
        **item,
        **({"PEERCRON_FIRST_RUN_ID": progress.first_run_id} if progress else {}),
        **(event_variables(payload) if payload else {}),
        **shard_env(run, definition),
        **variables_for_report(state, run, definition),
        **(results.variables() if results and isinstance(task, CommandTask | ClassTask) else {}),
    }
    if isinstance(task, HttpTask) and not task.shares_token:
        # Remove the token on the member, because a worker of an older release would send it.
        del env["PEERCRON_TOKEN"]
    if isinstance(task, ClassTask):
        env |= _variables_for_arguments(state, run, definition, json_params)
    if (call := call_of_run(state, run)) is not None and call[0].has_one_run:
        env[ONE_RUN] = "1"
    return AttemptSpec(
        run_id=run.id,
        token=attempt.token,
        attempt=number,
        job_key=run.job_key,
        slot_ms=run.slot_ms,
        task=with_payload(task, payload) if payload else task,
        timeout_ms=definition.timeout_ms,
        kill_grace_ms=definition.kill_grace_ms,
        env=env,
        checkpoint=(state.runs[run.parent] if for_slot else run).checkpoint,
        params=params,
        payload=b"".join(payload.parts) if payload else None,
        payload_type=payload.content_type if payload else "",
        keep_on_disconnect=definition.on_disconnect is OnDisconnect.KEEP,
        held=held,
        processes_max=definition.processes_max,
        success_codes=definition.exit_codes.success,
        results=_results_json(results, task) if results else None,
        is_call=isinstance(task, ClassTask) and reports_any_value(state, run),
        output_bytes_max=_output_bytes_max(definition.keep),
        has_rate=definition.pool in state.pool_rates,
        problem=problem,
        reports_error_output=reports_error_output(definition),
    )


def _variables_for_arguments(
    state: ClusterState, run: Run, definition: Definition, json_params: tuple[str, ...] | None
) -> dict[str, str]:
    variables = {
        ANY_RESULT: "1" if run.job_key in state.followers else "",
        JSON_PARAMS: "" if json_params is None else json.dumps(json_params),
        "PEERCRON_INHERITED_PARAMS": " ".join(inherited_names(state, run, definition)),
        UNCHECKED_PARAMS: " ".join(unchecked_names(state, run)),
        "PEERCRON_TYPED_PARAMS": typed_params_json(state, run),
        "PEERCRON_TAKEN_PARAMS": " ".join(taken_names(state, run)),
        "PEERCRON_IMPORTED_PARAMS": " ".join(imported_names(state, run)),
    }
    return {name: value for name, value in variables.items() if value}


def _results_json(results: EarlierResults, task: Task) -> str:
    return results.as_json_for_python if isinstance(task, ClassTask) else results.as_json


def _output_bytes_max(keep: Keep) -> int:
    """Return how much of an attempt's output is kept: no more than of all the job's outputs. 0: the default."""
    if 0 < keep.output_bytes_max < (keep.attempt_output_bytes_max or ATTEMPT_OUTPUT_BYTES):
        return keep.output_bytes_max
    return keep.attempt_output_bytes_max


def shard_env(run: Run, definition: Definition) -> dict[str, str]:
    """Return the variables that tell a shard of a parallel run its index and the number of shards."""
    if not run.parent or definition.mode is not Mode.PARALLEL:
        return {}
    return {"PEERCRON_SHARD_INDEX": str(run.shard), "PEERCRON_SHARD_COUNT": str(run.shards)}
