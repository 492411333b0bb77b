"""The lines of `peercron report`. If possible, a line about a problem names a command that repairs or explains it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from heapq import nsmallest
from itertools import islice
from typing import TYPE_CHECKING, Final, Protocol

from peercron.core.apply.alerts.problems import problem_id
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import QUEUED_SLOTS_MAX
from peercron.core.model.alerts import COUNTED, OF_JOBS, Problem, ProblemKind
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.message_queues import DEAD_LETTER_SUFFIX
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import Run
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.triggers import TIMED
from peercron.core.names import short_name
from peercron.core.placement.eligibility import definition_for_placement
from peercron.core.queries.history_rows import row_of_run
from peercron.core.queries.joins import has_schedule
from peercron.core.queries.packed_flows import has_flow, start_of_run
from peercron.core.queries.packed_runs import packed_rows_of
from peercron.core.queries.queue_item_runs import queue_of_ended_run
from peercron.core.queries.runs import find_entry, find_run, live_runs
from peercron.core.reasons import words
from peercron.units import span
from peercron.views.capacity_shortages import due_ms
from peercron.views.flow_repairs import repair_of_slot
from peercron.views.history import nodes_in_words
from peercron.views.job_nodes import has_eligible
from peercron.views.json_rows import instant
from peercron.views.shard_lines import SHARDS_TOLD_MAX

if TYPE_CHECKING:
    from peercron.formats.api.history import ReportTrouble

#: Maximum number of live runs in the report. It names those that have run for the longest time.
RUNNING_NAMED: Final = 10
#: The report adds a line for each open problem that it has not mentioned yet: at most this many, the oldest first.
PROBLEMS_NAMED: Final = 100
#: The report examines at most this many of the runs that wait for a node, the oldest first.
WAITING_EXAMINED: Final = 1_000
#: The report flags a run as too long if its duration exceeds both LONG_MS_MIN and `LONG_FACTOR * longest`, where
#: `longest` is the longest duration of the job's recent successful runs.
LONG_FACTOR: Final = 2
LONG_MS_MIN: Final = 60_000


class Trouble(Protocol):
    """The failed slots of one job, or its missed slots. See `peercron.node.history.failed_slots`."""

    @property
    def newest(self) -> HistoryRow: ...
    @property
    def is_missed(self) -> bool: ...
    @property
    def slots(self) -> int: ...
    @property
    def first_slot_ms(self) -> int: ...
    @property
    def last_slot_ms(self) -> int: ...
    @property
    def recovered(self) -> bool: ...


class Usual(Protocol):
    """How long the last successful runs of a job have taken."""

    @property
    def median_ms(self) -> int: ...
    @property
    def longest_ms(self) -> int: ...


@dataclass(frozen=True, slots=True)
class ReportLine:
    """One line of the report.

    `what` is "failed", "missed", "waiting" or "running" for a job. It is "lost" for a node that is offline, and "away"
    for a node that was offline and is back. It is "unfinished" for a step that was skipped or cancelled, and "stopped"
    if a user was the cause. For any other open problem, it is the kind of the problem.
    """

    what: str
    #: Key of the job or the queue, or name of the node or the cluster.
    name: str
    at_ms: int
    why: str
    command: str
    #: False: the line is only for information, because nothing is wrong.
    is_wrong: bool = True
    run_id: str = ""
    count: int = 1

    @property
    def view(self) -> ReportTrouble:
        """Return the line as JSON."""
        return {
            "what": self.what,
            "name": self.name,
            "at": instant(self.at_ms),
            "count": self.count,
            "why": self.why,
            "command": self.command,
            "run": self.run_id,
            "wrong": self.is_wrong,
        }


def trouble_lines(
    state: ClusterState, troubles: Iterable[Trouble], in_flows: Collection[str] = ()
) -> Iterator[ReportLine]:
    """Yield one line for the failed slots of each job, and one for its missed slots.

    `in_flows`: the jobs with such a slot in a flow. Each slot of a scheduled flow must reach its end, so a later
    success does not make up for it.
    """
    for trouble in troubles:
        row = trouble.newest
        is_live = any(run.slot_ms == row.slot_ms for run in live_runs(state, row.job_uid))
        parts = [words(row.reason).removeprefix("missed: "), row.last_line]  # `what` already says "missed"
        why = ": ".join(part for part in parts if part) + (f" (on {nodes_in_words(row)})" if row.nodes else "")
        for applies, note in (
            (trouble.recovered, "a later slot succeeded"),
            (is_live, "runs again now"),
            (row.job_key not in state.job_uids, "the job has been deleted"),
        ):
            if applies:
                why += f"; {note}"
        gone = state.job_uids.get(row.job_key) != row.job_uid
        is_owed = not gone and row.job_key in in_flows and has_schedule(state, row.job_key)
        is_over = (is_live and trouble.slots == 1) if is_owed else (gone or is_live or trouble.recovered)
        yield ReportLine(
            what="missed" if trouble.is_missed else "failed",
            name=row.job_key,
            at_ms=row.slot_ms,
            why=why,
            command="" if gone or is_live else _repair(state, trouble),
            is_wrong=not is_over,
            run_id=row.run_id,
            count=trouble.slots,
        )


def _repair(state: ClusterState, trouble: Trouble) -> str:
    """Return the command that runs the job or its flow again, or that shows why the job cannot run."""
    row, definition = trouble.newest, state.jobs[trouble.newest.job_uid].definition
    if is_leaderless(definition) or any(_lacks_node(state, run) for run in live_runs(state, row.job_uid)[:1]):
        # Another run would not help: the cluster would refuse it, or no node could take it.
        return f"peercron job explain {short_name(row.job_key)}"
    if queue := queue_of_ended_run(definition, manual=row.manual):
        return _repair_of_items(state, row.job_key, queue)
    if has_flow(state, row.flow) and not trouble.is_missed:
        return f"peercron flow retry {row.flow}"
    if definition.after and row.flow != ALONE and has_schedule(state, row.job_key):
        return repair_of_slot(state, row.job_key, row.slot_ms)
    allows_backfill = isinstance(definition.trigger, TIMED) and definition.overlap is not Overlap.REPLACE
    if 1 < trouble.slots <= QUEUED_SLOTS_MAX and allows_backfill and not row.manual:
        first, last = instant(trouble.first_slot_ms), instant(trouble.last_slot_ms)
        return f"peercron job backfill {short_name(row.job_key)} --from {first} --to {last}"
    if find_entry(state, row.run_id) is not None:
        # A run with many shards has probably succeeded in most of them.
        is_large = definition.mode is Mode.PARALLEL and row.attempts > SHARDS_TOLD_MAX
        has_shards = is_large and any(packed_rows_of(state.ended_runs, row.run_id))
        return f"peercron run retry {row.run_id}" + " --failed" * has_shards
    return f"peercron job run {short_name(row.job_key)}"  # the state has dropped the slot, so it cannot be retried


def _repair_of_items(state: ClusterState, job_key: str, queue: str) -> str:
    """Return the command that brings back dead letters. Other items return by themselves, so it only shows them."""
    if state.items.get(queue + DEAD_LETTER_SUFFIX):
        return f"peercron queue replay {short_name(queue)}"
    return f"peercron job explain {short_name(job_key)}"


def waiting_lines(state: ClusterState, now_ms: int) -> Iterator[ReportLine]:
    """Yield a line for each job with runs that have waited for a minute or longer because no node may run them."""
    waiting: dict[str, list[Run]] = {}
    for run_id in islice(state.unplaced, WAITING_EXAMINED):
        run = state.runs.get(run_id)
        if run is not None and now_ms - due_ms(run) >= LONG_MS_MIN and _lacks_node(state, run):
            waiting.setdefault(run.job_key, []).append(run)
    for job_key, runs in waiting.items():
        oldest = min(runs, key=lambda run: run.slot_ms)
        why = f"not started for {span(now_ms - due_ms(oldest))}: {words(oldest.reason) or 'no eligible node is online'}"
        command = f"peercron job explain {short_name(job_key)}"
        yield ReportLine("waiting", job_key, oldest.slot_ms, why, command, run_id=oldest.id, count=len(runs))


def _lacks_node(state: ClusterState, run: Run) -> bool:
    """Return whether a run is waiting, and no online node may run it."""
    job = state.jobs.get(run.job_uid)
    is_waiting = run.id in state.unplaced and not run.posted
    return job is not None and is_waiting and not has_eligible(state, definition_for_placement(job, run))


def running_lines(
    state: ClusterState, run_ids: Iterable[str], usual: Mapping[str, Usual], now_ms: int
) -> Iterator[ReportLine]:
    """Yield a line for each run of `longest_running` that has been running for a minute or more."""
    for run in longest_running(state, run_ids):
        since_ms = started_ms(state, run)
        took_ms, known = max(0, now_ms - since_ms), usual.get(run.job_key)
        if took_ms < LONG_MS_MIN:
            continue
        is_long = is_too_long(took_ms, known)
        why = f"for {span(took_ms)}" + (f", usually {span(known.median_ms)}" if known is not None else "")
        command = f"peercron run show {run.id}"
        yield ReportLine("running", run.job_key, since_ms, why, command, is_wrong=is_long, run_id=run.id)


def longest_running(state: ClusterState, run_ids: Iterable[str], limit: int = RUNNING_NAMED) -> list[Run]:
    """Return those of these runs that are live and have been running for the longest time, at most `limit`."""
    live = [state.runs[run_id] for run_id in run_ids if run_id in state.runs]
    started = [run for run in live if not run.parent and (run.attempts or run.shards)]
    return sorted(started, key=lambda run: started_ms(state, run))[:limit]


def started_ms(state: ClusterState, run: Run) -> int:
    """Return when a run got its first attempt, or else when it was created."""
    granted_ms = start_of_run(state, run)
    return run.created_ms if granted_ms is None else granted_ms


def is_too_long(took_ms: int, usual: Usual | None) -> bool:
    """Return whether a run takes much longer than the recent successful runs of its job."""
    return usual is not None and took_ms > max(LONG_MS_MIN, LONG_FACTOR * usual.longest_ms)


def problem_lines(state: ClusterState, problems: Iterable[Problem]) -> Iterator[ReportLine]:
    """Yield a line for each open problem that is not in the report yet, oldest first, up to PROBLEMS_NAMED lines.

    Such a problem can be a full disk, or a job that failed before the period that the report covers; see `is_named`.
    """
    for problem in nsmallest(PROBLEMS_NAMED, problems, key=lambda problem: problem.since_ms):
        yield ReportLine(
            what=problem.kind.value,
            name=problem.subject,
            at_ms=problem.since_ms,
            why=_why(state, problem),
            command=command_of_problem(state, problem),
            run_id=problem.run_id,
            count=problem.count if problem.kind in COUNTED else 1,
        )


def _why(state: ClusterState, problem: Problem) -> str:
    """Return the reason of a problem, with the last line of the run that has failed."""
    run = find_run(state, problem.run_id) if problem.kind in (ProblemKind.FAILED, ProblemKind.FLOW) else None
    last_line = row_of_run(state, run).last_line if run is not None else ""
    return ": ".join(part for part in (words(problem.reason).removeprefix("missed: "), last_line) if part)


def is_named(state: ClusterState, problem: Problem, named: Collection[tuple[str, str]]) -> bool:
    """Return whether another line of the report covers a problem.

    `named` has a pair (kind, subject) for each problem that is already in the report.
    A line about a failed step also covers the step's flow. The lines of `node_lines` cover lost nodes.
    """
    if problem.kind is ProblemKind.FLOW and (step := find_run(state, problem.run_id)) is not None:
        failed = problem_id(ProblemKind.FAILED, step.job_key)
        return (ProblemKind.FAILED.value, step.job_key) in named or failed in state.problems
    if problem.kind is ProblemKind.UNFINISHED:
        return (problem.kind.value, problem.step) in named
    return problem.kind is ProblemKind.NODE_LOST or (problem.kind.value, problem.subject) in named


def command_of_problem(state: ClusterState, problem: Problem) -> str:
    """Return the command that repairs a problem, or shows more about it."""
    if problem.kind is ProblemKind.WORKERS_LOST:
        return f"peercron worker list --group {problem.subject} --state lost"
    if problem.kind not in OF_JOBS:
        return "peercron doctor"
    if problem.kind is ProblemKind.UNFINISHED and problem.step in state.job_uids:
        return repair_of_slot(state, problem.step, problem.slot_ms)
    run = find_run(state, problem.run_id) if problem.kind in (ProblemKind.FAILED, ProblemKind.FLOW) else None
    job = state.jobs.get(run.job_uid) if run is not None else None
    if run is not None and job is not None and (queue := queue_of_ended_run(job.definition, manual=run.manual)):
        return _repair_of_items(state, job.key, queue)
    if run is not None and has_flow(state, run.flow):
        return f"peercron flow retry {run.flow}"
    if run is not None and run.shards > SHARDS_TOLD_MAX:
        return f"peercron run retry {run.id} --failed"
    return f"peercron run retry {run.id}" if run is not None else f"peercron job explain {short_name(problem.subject)}"


def node_lines(state: ClusterState, incidents: Iterable[Incident]) -> Iterator[ReportLine]:
    """Yield a line for each node that is offline now, and for each absence that has ended.

    `incidents`: what happened in the period that the report covers, oldest first.
    """
    lost = {member.info.name: member for member in state.members.values() if not member.open}
    for name, member in lost.items():
        command = f"systemctl start peercron    # on {name}; if it is gone for good: peercron member remove {name}"
        assert member.expired_ms is not None, "the session of an offline member has an end"
        yield ReportLine("lost", name, member.expired_ms, "the node is offline", command)
    away: dict[str, int] = {}
    incomplete: dict[str, int] = {}
    for incident in incidents:
        if incident.what == "incomplete":
            incomplete[incident.name] = incident.at_ms
        elif incident.what == "complete" and incident.name in incomplete:
            since_ms = incomplete.pop(incident.name)
            why = f"workers of the group were lost for {span(incident.at_ms - since_ms)}"
            yield ReportLine("away", incident.name, since_ms, why, "", is_wrong=False)
        elif incident.what == "down":
            away[incident.name] = incident.at_ms
        elif incident.what == "up" and incident.name in away:
            since_ms = away.pop(incident.name)
            why = f"the node was away for {span(incident.at_ms - since_ms)}"
            yield ReportLine("away", incident.name, since_ms, why, "", is_wrong=False)
