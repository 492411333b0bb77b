"""Makes the rows of the history file, from runs and from the entries of the ledger."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.history_rows import HistoryRow, JobMove
from peercron.core.model.runs import Attempt, AttemptState, LedgerEntry, Run, RunState
from peercron.core.queries.attempts.repeated_runs import is_repeated
from peercron.core.queries.attempts.written_outputs import count_outputs
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.queries.runs.lookups import attempts_of

#: A row names at most this many nodes.
NODES_NAMED_MAX: Final = 32
#: In `HistoryRow.nodes`, these precede the number of the other nodes, and the name of a group. No name begins so.
MORE_MARK: Final = "+"
GROUP_MARK: Final = "@"


def raw_row_of_run(state: ClusterState, run: Run) -> HistoryRow:
    """Return the row of a run that has ended, with `output_tail` in place of `last_line`."""
    tries = attempts_of(state, run)
    last, started, cpu_ms, peak_bytes = run.final_attempt, [], 0, 0
    for attempt in tries:
        cpu_ms, peak_bytes = cpu_ms + attempt.cpu_ms, max(peak_bytes, attempt.peak_bytes)
        if attempt.started_ms is not None:
            started.append(attempt.started_ms)
    return HistoryRow(
        run_id=run.id,
        job_uid=run.job_uid,
        job_key=run.job_key,
        slot_ms=run.slot_ms,
        manual=run.manual,
        outcome=run.state.value,
        reason=run.reason,
        attempts=len(tries),
        nodes=_nodes_text(state, tries),
        started_ms=min(started) if started else None,
        ended_ms=run.finished_ms or state.now_ms,
        exit_code=last.exit_code if last is not None else None,
        flow=run.flow,
        output_tail=last.output_tail if last is not None and run.state is not RunState.SUCCEEDED else "",
        cpu_ms=cpu_ms or None,
        peak_bytes=peak_bytes or None,
        token=last.token if last is not None else 0,
        revision_number=run.revision_number,
        is_repeated=is_repeated(state, run) if len(tries) > 1 else None,
        outputs=count_outputs(run, tries),
    )


def row_of_entry(state: ClusterState, job_uid: str, job_key: str, entry: LedgerEntry, flow: str = "") -> HistoryRow:
    """Return the row for a ledger entry. Use this if the slot got no run, or if the details of the run were dropped."""
    return HistoryRow(
        run_id=entry.run_id,
        job_uid=job_uid,
        job_key=job_key,
        slot_ms=entry.slot_ms,
        manual=entry.manual,
        outcome=entry.outcome.value,
        reason=entry.reason,
        attempts=entry.attempts,
        nodes=name_of(state, entry.member) if entry.member else "",
        started_ms=None,
        ended_ms=entry.decided_ms,
        flow=flow,
        token=entry.token,
        revision_number=entry.revision_number,
    )


def known_moves(state: ClusterState, job_uid: str) -> list[JobMove]:
    """Return a move from each former key of the job that its revisions still name. Another thread may call this."""
    job = state.jobs.get(job_uid)
    if job is None:
        return []
    keys = dict.fromkeys([revision.definition.key for revision in state.revisions.get(job_uid, ())])
    return [JobMove(job.changed_ms, job_uid, key, job.key) for key in keys if key != job.key]


def moves_of_restore(state: ClusterState, restored: ClusterState) -> list[JobMove]:
    """Return a move for each job that a restore gives another key. Other clusters use the same uids."""
    pairs = [(job, restored.jobs[uid]) for uid, job in state.jobs.items() if uid in restored.jobs]
    moved = [(old, new) for old, new in pairs if old.key != new.key and old.created_ms == new.created_ms]
    return [JobMove(state.now_ms, old.uid, old.key, new.key) for old, new in moved]


def _nodes_text(state: ClusterState, tries: Sequence[Attempt]) -> str:
    """Return `HistoryRow.nodes`. Of too many nodes, those with an unsuccessful attempt are named first."""
    if len(tries) == 1:
        return name_of(state, tries[0].member)
    ids = dict.fromkeys([attempt.member for attempt in tries])
    if len(ids) <= NODES_NAMED_MAX:
        return ",".join(dict.fromkeys([name_of(state, id_) for id_ in ids]))
    failed = {attempt.member for attempt in tries if attempt.state is not AttemptState.SUCCEEDED}
    names = [name for _, name in sorted([(id_ not in failed, name_of(state, id_)) for id_ in ids])[:NODES_NAMED_MAX]]
    groups = sorted({state.workers[id_].group for id_ in ids if id_ in state.workers})
    return ",".join([*names, f"{MORE_MARK}{len(ids) - NODES_NAMED_MAX}", *(GROUP_MARK + group for group in groups)])


def named_nodes(nodes: str) -> tuple[list[str], int]:
    """Return the names in `HistoryRow.nodes`, and the number of the nodes that it does not name.

    >>> named_nodes("a,b"), named_nodes("a,+7,@web"), named_nodes("")
    ((['a', 'b'], 0), (['a'], 7), ([], 0))
    """
    names, _, rest = nodes.partition("," + MORE_MARK)
    return names.split(",") if names else [], int(rest.partition(",")[0] or 0)


def marks_of_node(state: ClusterState, name: str) -> tuple[str, ...]:
    """Return the parts of `HistoryRow.nodes` by which the runs of a node are found: its name, and a worker's group."""
    worker = worker_named(state, name)
    return (name, GROUP_MARK + worker.group) if worker is not None else (name,) if name else ()
