"""Tells whether a later step would get the result of a run, and which results the steps before a job usually leave."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE
from peercron.core.model.parts import result_of_parts, result_of_run
from peercron.core.model.runs import Run, RunState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.queries.runs.lookups import kept_runs
from peercron.core.queries.runs.packed_runs import has_outcome, unpack_run


def is_result_read(state: ClusterState, run: Run, *, is_object: bool = True) -> bool:
    """Return whether a later step gets the result of this run or shard. Only Python gets a value that is no object."""
    whole = state.runs.get(run.parent, run)
    if not whole.flow or (whole.flow == ALONE and not whole.is_repair):
        return False
    return has_readers(state, run.job_key, is_object=is_object or whole.elements is not None)


def has_readers(state: ClusterState, key: str, *, is_object: bool) -> bool:
    """Return whether a job after this one, also behind a join, gets such a result."""
    seen, left = set[str](), [key]
    while left:
        for uid in [uid for uid in state.followers.get(left.pop(), ()) if uid not in seen]:
            definition = state.jobs[uid].definition
            if isinstance(definition.task, ClassTask) or (
                is_object and (definition.for_each or isinstance(definition.task, CommandTask))
            ):
                return True
            seen.add(uid)
            left.append(definition.key)
    return False


def jobs_before(state: ClusterState, key: str) -> Iterator[str]:
    """Yield the keys of all jobs before this one, also before a join, the nearest first."""
    seen, found = {key}, [key]
    for each in found:
        job = state.jobs.get(state.job_uids.get(each, ""))
        for before in job.definition.after if job is not None else ():
            if before not in seen:
                seen.add(before)
                found.append(before)
                yield before


def usual_result(state: ClusterState, key: str) -> str | None:
    """Return the newest result among the kept successes of a job. Empty: none has left one. None: none is kept."""
    uid, found = state.job_uids.get(key, ""), None
    for packed in reversed(kept_runs(state, uid)):
        run = unpack_run(uid, key, packed) if has_outcome(packed, RunState.SUCCEEDED) else None
        if run is not None and (run.tries or run.elements is not None):
            found = result_of_run(run) if has_values(run) else ""
            if found:
                break
    return found


def has_values(run: Run) -> bool:
    """Return False for a run with `for_each` whose parts have all left nothing."""
    nothing = result_of_parts([""] * len(run.elements or ()))
    return run.elements is None or result_of_run(run) != nothing
