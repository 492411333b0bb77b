"""Describes thousands of hosts in few bytes: hosts that are alike share a row."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from statistics import median_low
from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.policies import Mode
from peercron.core.model.runs import NO_RUN_STATES, Run, RunState
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import workers_of
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.queries.runs.packed_runs import unpack_entry
from peercron.core.reasons import words
from peercron.views.json_rows import instant
from peercron.views.runs.error_lines import error_line
from peercron.views.runs.shard_summaries import (
    FAILED_STATES,
    ShardRow,
    is_cut_off,
    shard_rows,
    shard_summary,
)
from peercron.views.workers.workers import by_name, state_of

if TYPE_CHECKING:
    from peercron.formats.api.hosts import EqualWorkers, HostOutcome, HostsWithOutcome, RunHosts, RunOnHosts

#: The search for a job's last run looks at this many entries of its ledger. The others may be skipped slots.
ENTRIES_SEARCHED_MAX: Final = 10
_OUTCOMES: Final[dict[RunState, HostOutcome]] = {
    RunState.QUEUED: "waiting",
    RunState.RUNNING: "running",
    RunState.SUCCEEDED: "succeeded",
    RunState.CANCELLED: "cancelled",
}


def is_rolling(definition: Definition) -> bool:
    """Return whether the job runs on each of its hosts, with a window or a failure budget."""
    is_limited = definition.max_failures is not None or bool(definition.concurrency.per_job)
    return definition.mode is Mode.PARALLEL and is_limited and not definition.has_numbered_shards


def newest_run(state: ClusterState, job: Job) -> RunOnHosts | None:
    """Return the job's newest run that is under way, or else its last ended one. None: it has neither."""
    groups = list(job.definition.workers)
    for run in reversed(live_runs(state, job.uid)):
        if run.state is RunState.RUNNING:
            return {"id": run.id, "job": job.key, "groups": groups, "state": "running", "at": instant(run.created_ms)}
    for packed in reversed(state.ledger.get(job.uid, ())[-ENTRIES_SEARCHED_MAX:]):
        entry = unpack_entry(job.uid, packed)
        if entry.outcome not in NO_RUN_STATES:
            at = instant(entry.decided_ms)
            return {"id": entry.run_id, "job": job.key, "groups": groups, "state": entry.outcome.value, "at": at}
    return None


def equal_workers(state: ClusterState, group: str) -> list[EqualWorkers]:
    rows: dict[tuple[object, ...], EqualWorkers] = {}
    for worker in by_name(workers_of(state, (group,))):
        info = worker.info
        row: EqualWorkers = {
            "state": state_of(worker),
            "drained": info.id in state.drained,
            "running": len(state.live_attempts.get(info.id, ())),
            "runs_max": info.runs_max,
            "version": info.version,
            "names": [],
        }
        rows.setdefault(tuple(row.values())[:-1], row)["names"].append(info.name)
    return list(rows.values())


def run_hosts(state: ClusterState, run: Run) -> RunHosts:
    rows = [] if run.parent else shard_rows(state, run)
    window = (run.definition.concurrency.per_job or None) if run.definition is not None else None
    summary = shard_summary(state, run, [_by_error_line(row) for row in rows if _outcome(state, row) == "failed"])
    return {
        "id": run.id,
        "job": run.job_key,
        "state": run.state.value,
        "reason": words(run.reason),
        "cancel_requested": run.cancel_requested,
        "started_at": instant(min(_starts(rows), default=None)),
        "finished_at": instant(run.finished_ms),
        "expected_end": instant(_expected_end_ms(rows, window) if run.finished_ms is None else None),
        "total": len(rows),
        "window": window,
        "failures_allowed": summary["failures_allowed"],
        "failures_counted": sum(row.state in FAILED_STATES or row.state is RunState.CANCELLED for row in rows),
        "failures": summary["failures"],
        "hosts": _by_outcome(state, rows),
        "left_out": [name for name, _ in run.absent],
    }


def _outcome(state: ClusterState, row: ShardRow) -> HostOutcome:
    if row.state in FAILED_STATES:
        return "offline" if row.state is RunState.LOST and not row.attempts else "failed"
    return "disconnected" if is_cut_off(state, row) else _OUTCOMES.get(row.state, "skipped")


def _by_error_line(row: ShardRow) -> ShardRow:
    """Drop the reason of a shard whose error line names a cause: it forms one group whatever the exit code."""
    has_line = bool(row.attempts and error_line(row.attempts[-1].output_tail).is_error)
    return row._replace(state=RunState.FAILED, reason="") if has_line else row


def _by_outcome(state: ClusterState, rows: Iterable[ShardRow]) -> list[HostsWithOutcome]:
    groups: dict[HostOutcome, HostsWithOutcome] = {}
    for row in rows:
        outcome = _outcome(state, row)
        group = groups.setdefault(outcome, {"outcome": outcome, "names": [], "shards": []})
        group["names"].append(name_of(state, row.member))
        group["shards"].append(row.n)
    return list(groups.values())


def _starts(rows: Iterable[ShardRow]) -> list[int]:
    return [attempt.started_ms for row in rows for attempt in row.attempts if attempt.started_ms is not None]


def _expected_end_ms(rows: Sequence[ShardRow], window: int | None) -> int | None:
    """Return when the run ends if all further shards take the median time. None: no shard has succeeded yet."""
    successes = (row.attempts[-1] for row in rows if row.state is RunState.SUCCEEDED and row.attempts)
    durations = [each.finished_ms - each.started_ms for each in successes if each.finished_ms and each.started_ms]
    if not durations:
        return None
    waiting = sum(row.state is RunState.QUEUED for row in rows)
    rounds = -(-waiting // (window or len(rows)))
    return max(_starts(rows)) + (1 + rounds) * max(0, median_low(durations))
