"""Calls that do not get done although no run fails: no job takes them, or they keep losing their process."""

from __future__ import annotations

from collections.abc import Iterator
from difflib import get_close_matches
from itertools import islice
from shlex import quote
from typing import Final

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import OLDEST_SEARCHED_MAX
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.jobs import Job
from peercron.core.model.message_queues import Item
from peercron.core.names import short_name
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.queues.calls import consumer_of, takes_items, target_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.reasons import words
from peercron.units import counted
from peercron.views.problems.problem import ListedProblem
from peercron.views.problems.repairs import Look, MoveCalls, SuggestedRepair

#: A call without a job is a problem after this time. At the first start of an application, it may precede its job.
ORPHANED_MS_MIN: Final = 60_000
OF_CALLS: Final = frozenset({ProblemKind.ORPHANED_CALLS, ProblemKind.CRASHING_CALLS})


def stuck_calls(state: ClusterState, now_ms: int) -> Iterator[ListedProblem | None]:
    """Yield the problems of all queues, and None where the caller can let other tasks run."""
    for key in tuple(state.items):
        yield _orphaned(state, key, now_ms)
        yield _crashing(state, key)


def repair_of_calls(state: ClusterState, kind: str, key: str) -> SuggestedRepair | None:
    """Return the repair of one of these problems of a queue. None: the problem has ended."""
    consumer, name = consumer_of(sight_of(state).state, key), quote(short_name(key))
    if kind == ProblemKind.CRASHING_CALLS:
        if (call := _most_lost(state, key)) is None:
            return None
        advice = f"in_process=False lets it crash alone; to give it up: peercron queue cancel {name} {call.id}"
        return Look(queue=key, note=advice)
    if consumer is not None or (call := _first_call(state, key)) is None:
        return None
    if (job := _successor(state, key, call)) is not None:
        note = f"if {target_of(job.definition)} is the new name of {call.callee or short_name(key)}"
        return MoveCalls(key, job.key, note=note)
    return Look(
        queue=key, note=f"to hand them to a job: peercron queue move {name} JOB; or: peercron queue purge {name}"
    )


def _first_call(state: ClusterState, key: str) -> Item | None:
    items = islice(state.items.get(key, {}).values(), OLDEST_SEARCHED_MAX)
    return next((item for item in items if item.is_call and not item.origin and not item.token), None)


def _orphaned(state: ClusterState, key: str, now_ms: int) -> ListedProblem | None:
    call, kind = _first_call(state, key), ProblemKind.ORPHANED_CALLS
    if call is None or now_ms - call.put_ms < ORPHANED_MS_MIN:
        return None
    if consumer_of(sight_of(state).state, key) is not None:
        return None
    count, function = len(state.items[key]), f" of {call.callee}" if call.callee else ""
    reason = (
        f"no job takes {counted(count, 'call')}{function}: it was renamed or removed, or no process has it in jobs="
    )
    return ListedProblem(kind.value, key, call.put_ms, call.put_ms, reason, alert=problem_of(state, kind, key))


def _most_lost(state: ClusterState, key: str) -> Item | None:
    index = queue_index(state, key)
    calls = [index.items[id_] for id_ in islice(index.crashing, OLDEST_SEARCHED_MAX)]
    return max(calls, key=lambda call: (call.losses, -call.id), default=None)


def _crashing(state: ClusterState, key: str) -> ListedProblem | None:
    call, kind = _most_lost(state, key), ProblemKind.CRASHING_CALLS
    if call is None:
        return None
    others = len(queue_index(state, key).crashing) - 1
    reason = f"call {call.id} has lost its process {call.losses} times" + f" (and so have {others:,} more)" * bool(
        others
    )
    last_ms = call.tries.last_started_ms if call.tries is not None else call.put_ms
    alert = problem_of(state, kind, key)
    return ListedProblem(kind.value, key, call.put_ms, last_ms, f"{reason}: {words(call.reason)}", alert=alert)


def _successor(state: ClusterState, key: str, call: Item) -> Job | None:
    """Return the job that probably replaces the call's renamed function, or None.

    That is the consumer of the queue to which the calls were moved. Otherwise it is a job that is newer than the call,
    and whose function has the same module or the same name.
    """
    known = consumer_of(state, state.queues[key].moved_to) if state.queues[key].moved_to else None
    if known is not None and sight_of(state).key(known.key):
        return known
    module, _, function = call.callee.partition(":")
    newer = {target_of(job.definition): job for job in state.jobs.values() if _is_newer(job, call)}
    near = [each for each in newer if each.startswith(f"{module}:") or each.endswith(f":{function}")]
    if len(near) > 1:
        names = {each.partition(":")[2]: each for each in near}
        near = [names[name] for name in get_close_matches(function, names, n=2)]
    return newer[near[0]] if len(near) == 1 else None


def _is_newer(job: Job, call: Item) -> bool:
    return job.created_ms >= call.put_ms and takes_items(job) and bool(target_of(job.definition))
