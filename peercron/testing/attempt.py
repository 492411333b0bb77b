"""Attempts of job classes that run in the test's own process."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import Checkpoint, ReportDefaults
from peercron.core.model.jobs import Definition
from peercron.core.model.message_queues import CallProgress
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.task_kinds import ClassTask, SecretSource
from peercron.core.placement.shard_actions import does_work_of_slot, holder_of
from peercron.core.queries.attempts.inputs import inputs_of
from peercron.core.queries.flows.elements import typed_params_json
from peercron.core.queries.flows.signature_defaults import imported_names, taken_names, variables_for_report
from peercron.core.queries.queues.call_retries import progress_of
from peercron.core.queries.queues.calls import reports_any_value
from peercron.core.queries.queues.item_runs import item_facts
from peercron.core.queries.runs.incoming_payloads import payload_of
from peercron.core.queries.runs.params import inherited_names
from peercron.core.queries.slots.local_slots import local_slot
from peercron.core.reconciler.assignments import AttemptRows
from peercron.errors import LeaseLost, Refused
from peercron.execution.attached.shared_process import difference
from peercron.execution.job_classes.work import result_of
from peercron.execution.reasons import timed_out
from peercron.jobs import Facts, Job, RunContext, perform
from peercron.jobs.context import payload_value
from peercron.jobs.error_scopes import own_error_scope
from peercron.jobs.interrupts import is_from_signal
from peercron.jobs.job_class import describe_error
from peercron.jobs.retry_requests import retry_after_ms
from peercron.jobs.signature_defaults import TakesDefaults
from peercron.jobs.tracebacks import format_traceback
from peercron.system.serialization.exception_json import class_path, exception_json
from peercron.testing.client import BlockingProxy, ClusterAccess, LocalClient
from peercron.testing.loop_driver import IN_JOB


def facts_of(state: ClusterState, start: AttemptRows, node: str, now: datetime) -> Facts:
    """Return the facts that the run finds in its `ctx`."""
    run, attempt, timeout_ms = start.run, start.attempt, start.definition.timeout_ms
    of_slot = state.runs[run.parent] if does_work_of_slot(run, start.definition) else run
    is_shard = bool(run.parent) and start.definition.mode is Mode.PARALLEL
    params, results, json_params, _ = inputs_of(state, run, start.definition)
    found = json.loads(results.as_json_for_python) if results else {}
    return Facts(
        job=run.job_key,
        run_id=of_slot.id,
        slot=datetime.fromtimestamp(run.slot_ms / 1_000, UTC),
        slot_local=local_slot(state, start.definition, run.slot_ms),
        attempt=attempt.n,
        token=attempt.token,
        node=node,
        params=dict(params),
        inherited_params=inherited_names(state, run, start.definition),
        typed_params=json.loads(typed_params_json(state, run) or "{}"),
        taken_params=taken_names(state, run),
        imported_params=imported_names(state, run),
        deadline=now + timedelta(milliseconds=timeout_ms) if timeout_ms else None,
        shard_index=run.shard if is_shard else 0,
        shard_count=run.shards if is_shard else 1,
        last_checkpoint=json.loads(of_slot.checkpoint) if of_slot.checkpoint else None,
        results=found,
        json_params=json_params,
        **item_facts(state, run),
        **_payload_facts(state, run),
    )


def problem_of_env(definition: Definition | None) -> str:
    """Return why the job must not run with the test's variables, or "". They stand in for the job's secrets."""
    env = definition.task.env if definition is not None and isinstance(definition.task, ClassTask) else ()
    written = {each.name: each.value for each in env if each.source is SecretSource.LITERAL}
    return difference(
        written, whose="the test's", advice="set the job's values in the test, as with monkeypatch.setenv"
    )


def _as_job_sees(facts: Facts, progress: CallProgress | None) -> Facts:
    """Let the runs of a call look like the attempts of its first run."""
    if progress is None:
        return facts
    return replace(facts, run_id=progress.first_run_id, attempt=progress.attempts + facts.attempt)


def _payload_facts(state: ClusterState, run: Run) -> dict[str, Any]:
    payload = payload_of(state, run)
    if payload is None:
        return {}
    return {"payload": payload_value(b"".join(payload.parts), payload.content_type), "event": payload.event}


@dataclass(frozen=True, slots=True)
class AttemptEnd:
    outcome: AttemptState
    reason: str = ""
    error: BaseException | None = None
    #: See `AttemptFinished.result`.
    result: str = ""
    retry_after_ms: int = 0
    result_dropped: str = ""


class LocalAttempt(TakesDefaults):
    """Runs a job class once. Also implements `jobs.context.Reach` for the class.

    `on_checkpoint` is called after each checkpoint, and `on_end` once at the end.
    """

    def __init__(
        self,
        kind: type[Job],
        facts: Facts,
        timeout_ms: int,
        cluster: ClusterAccess,
        on_checkpoint: Callable[[LocalAttempt], None],
        on_end: Callable[[LocalAttempt, AttemptEnd], None],
    ) -> None:
        self.facts = facts
        #: The id of this run. In mode contend, `facts.run_id` can be an id that all runs of the slot share.
        self.run_id: str = holder_of(cluster.state, facts.run_id, facts.token)
        self._progress = progress_of(cluster.state, cluster.state.runs[self.run_id])
        run = cluster.state.runs[self.run_id]
        self.variables = variables_for_report(cluster.state, run, run.definition) if run.definition else {}
        #: The facts that `result_of` needs.
        self._work = {
            "is_call": reports_any_value(cluster.state, run),
            "results": {},
            "any_result": run.job_key in cluster.state.followers,
        }
        self._kind, self._timeout_s = kind, timeout_ms / 1_000
        self._cluster, self._on_checkpoint, self._on_end = cluster, on_checkpoint, on_end
        self._loop: asyncio.AbstractEventLoop | None = None
        #: `client` and `plain_client` stand in for Client and SyncClient. They support only shared state, locks and
        #: queues.
        self.client: Any = LocalClient(cluster, facts)
        self.plain_client: Any = BlockingProxy(self.client, self._wait)
        self._forced_end: AttemptEnd | None = None
        self._task: asyncio.Task[Any] | None = None
        self._context: RunContext | None = None

    @property
    def node(self) -> str:
        return self.facts.node

    @property
    def ending(self) -> bool:
        """Whether `end` was called."""
        return self._forced_end is not None

    def start(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._context = RunContext(_as_job_sees(self.facts, self._progress), self)
        self._task = loop.create_task(self._perform(self._context))
        self._task.add_done_callback(self._finish)
        if self._timeout_s:
            timer = loop.call_later(self._timeout_s, self.end, AttemptState.TIMED_OUT, timed_out(self._timeout_s))
            self._task.add_done_callback(lambda _: timer.cancel())

    async def _perform(self, context: RunContext) -> Any:
        """Return the result of the job. SystemExit and KeyboardInterrupt are returned: they would end the test."""
        IN_JOB.set(True)
        try:
            with own_error_scope():
                return await perform(self._kind, context)
        except SystemExit as stop:
            return stop
        except KeyboardInterrupt as stop:
            if is_from_signal(stop):
                raise
            return stop

    def end(self, outcome: AttemptState, reason: str) -> None:
        """Cancel the attempt. It cannot be killed, because it runs in the process of the test."""
        if self._forced_end is None and self._task is not None and self._context is not None:
            self._forced_end = AttemptEnd(outcome, reason)
            self._context.cancel()
            self._task.cancel()

    def _finish(self, task: asyncio.Task[Any]) -> None:
        self._on_end(self, self._forced_end or _own_end(task, self._work))

    async def checkpoint(self, data: str) -> None:
        """Store a checkpoint; see `jobs.context.Reach`."""
        try:
            self._cluster.do(Checkpoint(self.run_id, self.facts.token, data.encode()))
        except Refused as refused:
            raise LeaseLost(str(refused)) if refused.code == "stale_token" else refused from None
        self._on_checkpoint(self)
        await asyncio.sleep(0)  # if the node has crashed in `on_checkpoint`, the job is cancelled here

    async def report_defaults(
        self, params: Mapping[str, str], other_names: tuple[str, ...], positional: tuple[str, ...] | None = None
    ) -> None:
        """Store the defaults of the function; see `jobs.signature_defaults`."""
        self._cluster.do(ReportDefaults(self.run_id, self.facts.token, tuple(params.items()), other_names, positional))

    def _wait(self, work: Coroutine[Any, Any, Any]) -> Any:
        assert self._loop is not None, "call `start` first"
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()


def _own_end(task: asyncio.Task[Any], work: Mapping[str, Any]) -> AttemptEnd:
    if task.cancelled():
        return AttemptEnd(AttemptState.FAILED, "CancelledError", asyncio.CancelledError())
    error = task.exception()
    if error is None and isinstance(task.result(), KeyboardInterrupt):
        error = task.result()
    if error is None:
        returned = task.result()
        if isinstance(returned, SystemExit) and returned.code:
            code = returned.code if isinstance(returned.code, int) else 1
            return AttemptEnd(AttemptState.FAILED, f"exit code {code}", returned)
        return _success(returned, work)
    raised = exception_json(class_path(error), format_traceback(error)) if work["is_call"] else ""
    return AttemptEnd(AttemptState.FAILED, describe_error(error), error, raised, retry_after_ms(error))


def _success(returned: Any, work: Mapping[str, Any]) -> AttemptEnd:
    """Return the end of a successful attempt."""
    result, dropped = result_of(None if isinstance(returned, SystemExit) else returned, work)
    return AttemptEnd(AttemptState.SUCCEEDED, result=result, result_dropped=dropped)
