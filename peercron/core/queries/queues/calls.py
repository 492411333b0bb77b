"""Calls: which job may run a call, which runs keep a result, and which attempts a call has had."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import CALL_NODES_KEPT, FORMER_TARGETS_KEPT, KEEP_RESULT_MS
from peercron.core.model.call_results import Tries
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.message_queues import Item
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.task_kinds import ClassTask
from peercron.core.queries.flows.elements import element_of
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.reasons import coded

#: The reason in the result of a cancelled call.
CANCELLED = coded("item_cancelled")


def former_targets(state: ClusterState, job: Job, edited: Definition) -> tuple[str, ...]:
    """Return the earlier names of a job's function after an edit."""
    old, new = target_of(job.definition), target_of(edited)
    if state.level not in rules.CALLEES or not job.definition.queue or old in ("", new):
        return job.former_targets
    return (*[each for each in job.former_targets if each not in (old, new)], old)[-FORMER_TARGETS_KEPT:]


def callee_mismatch(job: Job, item: Item) -> str:
    """Return why the job must not run an item, or "". A job that is no Python code takes any call."""
    target = target_of(job.definition)
    if not target or item.callee in ("", target, *job.former_targets):
        return ""
    return coded("other_callee", item.callee, target)


def takes_items(job: Job) -> bool:
    """Return whether the job starts a run for each item that others put into its queue."""
    return bool(job.definition.queue) and job.definition.mode is not Mode.QUEUE


def target_of(definition: Definition) -> str:
    """Return "module:name" of a job's function or class, or "" if the job is no Python code."""
    return definition.task.target if isinstance(definition.task, ClassTask) else ""


def has_had_its_run(item: Item, run: Run) -> bool:
    """Return whether the item of an ending run must get no further run."""
    return item.has_one_run and any(each.state is not AttemptState.REFUSED for each in run.attempts)


def keep_result_ms(state: ClusterState, run: Run) -> int:
    """Return how long the result of this run is kept for its caller. 0: it is not kept, or the run is not a call."""
    if not run.delivery or run.posted or state.level not in rules.CALL_RESULTS:
        return 0
    job = state.jobs.get(run.job_uid)
    definition = run.definition or (job.definition if job is not None else None)
    if definition is None or not isinstance(definition.task, ClassTask):
        return 0
    return _keep_result_ms(definition)


def reports_any_value(state: ClusterState, run: Run) -> bool:
    """Return whether the run's result may be any JSON value, as for a call or a part. Other runs leave an object."""
    return keep_result_ms(state, run) > 0 or element_of(state, run) is not None


def keep_cancellation_ms(state: ClusterState, queue: str, item: Item) -> int:
    """Return how long a cancelled item is known as cancelled. For a call, that is as long as its result would be."""
    job = consumer_of(state, queue) if item.is_call and state.level in rules.KEPT_CANCELLATIONS else None
    return KEEP_RESULT_MS if job is None else _keep_result_ms(job.definition)


def _keep_result_ms(definition: Definition) -> int:
    return KEEP_RESULT_MS if definition.keep_result_ms is None else definition.keep_result_ms


def consumer_of(state: ClusterState, queue: str) -> Job | None:
    """Return a job that takes the items of a queue. Usually it has the name of the queue, and needs no search."""
    named = state.jobs.get(state.job_uids.get(queue, ""))
    if named is not None and named.definition.queue == queue:
        return named
    return min([job for job in state.jobs.values() if job.definition.queue == queue], key=_key_of, default=None)


def _key_of(job: Job) -> str:
    return job.key


def tries_with(state: ClusterState, item: Item, run: Run) -> Tries | None:
    """Return the earlier attempts of an item, together with those of the run that holds it now.

    A live attempt counts before its start is reported, because the job may already ask for its own call.
    """
    live = run.live_attempt
    begun = [
        each
        for each in run.attempts
        if each is live or (each.started_ms is not None and each.state is not AttemptState.REFUSED)
    ]
    if not begun:
        return item.tries
    starts = [each.started_ms or each.assigned_ms for each in begun]
    earlier = item.tries or Tries((), starts[0], 0)
    nodes = (*earlier.nodes, *[name_of(state, each.member) for each in begun])
    return Tries(nodes[-CALL_NODES_KEPT:], earlier.first_started_ms, starts[-1])
