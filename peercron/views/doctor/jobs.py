"""Findings on jobs: no matching node, long pauses, failures, missed slots, and runs that wait for a node."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from peercron.core.apply.alerts.problems import ALERTS_LEVEL, problem_id
from peercron.core.apply.ledger import entries_kept
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import Problem, ProblemKind
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import NO_RUN_STATES, LedgerEntry, RunState
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.names import short_name
from peercron.core.placement.eligibility import definition_for_placement, exclusion, is_candidate
from peercron.core.queries.health_checks import health_problem
from peercron.core.queries.packed_runs import has_outcome, unpack_entry
from peercron.core.queries.runs import packed_since
from peercron.core.queries.workers import nodes_for
from peercron.core.reasons import first_code, words
from peercron.units import counted, span
from peercron.views.capacity_shortages import due_ms, full_members, shortages
from peercron.views.disconnected_attempts import disconnection
from peercron.views.doctor.finding import Finding, note, warning
from peercron.views.doctor.workers import of_job_on_workers
from peercron.views.job_nodes import has_eligible
from peercron.views.json_rows import instant

#: Time after which a paused job is reported, because somebody may have forgotten to resume it.
PAUSED_LONG_MS: Final = 7 * 24 * 3_600_000
#: In a cluster with members of release 0.2.0, a job is reported after this many failures in a row. In other clusters,
#: one failure is enough.
FAILURES_IN_ROW: Final = 3
#: How long a missed slot is reported in a cluster that still has members of release 0.2.0.
LATELY_MS: Final = 3_600_000
#: A waiting run is reported after this time. The exception is a run that waits because nodes are full: it is reported
#: at once as a note, which becomes a warning after this time.
WAITS_LONG_MS: Final = 600_000
#: A job is reported when this many consecutive slots were not started. A few unstarted slots are normal while the job's
#: health checks have no results yet.
UNSTARTED_IN_ROW: Final = 3
#: How many of a job's newest ledger entries are examined.
ENTRIES_EXAMINED: Final = 50
#: Outcome of a failed run -> the words that complete the message "the last run ...".
FAILURES: Final = {RunState.FAILED: "failed", RunState.TIMED_OUT: "timed out", RunState.LOST: "was lost"}


def of_job(state: ClusterState, job: Job, now_ms: int) -> Iterator[Finding]:
    """Yield findings on one job: no matching node, a long pause, slots that were not started, failures or misses."""
    yield from of_job_on_workers(state, job) if job.definition.workers else _no_matching_node(state, job)
    if job.paused and now_ms - job.updated_ms >= PAUSED_LONG_MS:
        name = short_name(job.key)
        what = f"paused and unchanged for {span(now_ms - job.updated_ms)}: its slots are skipped"
        yield note(
            "job_paused",
            _at(job),
            what,
            f"peercron job resume {name}; if it is not needed any more: peercron job rm {name}",
        )
    yield from _unstarted(state, job, now_ms)
    newest = _newest(state, job)
    yield from _failing(state, job, newest, now_ms)
    yield from _missing(state, job, now_ms)


def of_waiting(state: ClusterState, now_ms: int) -> Iterator[Finding | None]:
    """Yield a finding for each run that has waited WAITS_LONG_MS or longer for a node.

    Runs that wait because nodes are full are left to `of_full_nodes`. Also yields None once per run, so that the caller
    can let other work run during a long search.
    """
    reported: set[str] = set()
    for run_id in tuple(state.unplaced):
        yield None
        run = state.runs.get(run_id)
        job = state.jobs.get(run.job_uid) if run is not None else None
        if run is None or job is None or run.posted:
            continue  # `run.posted`: the run's item waits in a queue, and `doctor.queues_and_locks` reports old items
        since_ms = due_ms(run)
        if now_ms - since_ms >= WAITS_LONG_MS and run.parent not in reported and not full_members(state, run):
            if run.parent and job.definition.workers:  # one shard stands for the thousands that may wait with it
                reported.add(run.parent)
            reason = words(run.reason) or "no eligible node is online"
            what = f"run {run.id} has waited for {span(now_ms - since_ms)}: {reason}"
            what += f"; {cause}" if (cause := disconnection(state, run, now_ms)) else ""
            # A wait for a lock or a pool can be intended. A run that no node can take is a problem.
            found = note if has_eligible(state, definition_for_placement(job, run)) else warning
            yield found("run_waits", f"job {run.job_key}", what, f"peercron job explain {short_name(run.job_key)}")


def of_full_nodes(state: ClusterState, now_ms: int) -> Iterator[Finding | None]:
    """Yield findings on runs that wait for full nodes. Runs that wait for the same nodes share a finding.

    Also yields None once per run, so that the caller can let other work run during a long search.
    """
    waiting = []
    for run_id in tuple(state.unplaced):
        if (run := state.runs.get(run_id)) is not None and (members := full_members(state, run)):
            waiting.append((run, members))
        yield None
    for shortage in shortages(waiting):
        waited_ms = now_ms - shortage.since_ms
        wait = "run waits" if shortage.runs == 1 else "runs wait"
        what = f"{shortage.runs} {wait} for a node with free capacity, the first for {span(waited_ms)}"
        what += f": {shortage.nodes(state)}"
        yield (warning if waited_ms >= WAITS_LONG_MS else note)("nodes_full", "cluster", what, shortage.advice(state))


def _unstarted(state: ClusterState, job: Job, now_ms: int) -> Iterator[Finding]:
    """Yield a finding if the job's last slots were not started because no node is eligible.

    This is an early warning. Once a run has waited for WAITS_LONG_MS, `of_waiting` reports it instead.
    """
    live = [state.runs[run_id] for run_id in state.live_runs.get(job.uid, ())]
    waiting = next((run for run in live if run.id in state.unplaced and not run.posted), None)
    if waiting is None or now_ms - due_ms(waiting) >= WAITS_LONG_MS:
        return
    skipped = _count_skipped_slots(state, job, due_ms(waiting))
    count = sum(run.state is RunState.QUEUED for run in live) + skipped
    if count >= UNSTARTED_IN_ROW and (reasons := _ineligible_nodes(state, definition_for_placement(job, waiting))):
        others = f"; {counted(len(reasons) - 1, 'more node')} cannot run it either" if len(reasons) > 1 else ""
        more = " or more" if skipped == ENTRIES_EXAMINED else ""
        what = f"the last {count}{more} slots were not started, because no node can run the job: {reasons[0]}{others}"
        yield warning("slots_unstarted", _at(job), what, f"peercron job explain {short_name(job.key)}")


def _count_skipped_slots(state: ClusterState, job: Job, since_ms: int) -> int:
    """Return the number of consecutive unstarted slots at the end of the job's ledger, at most ENTRIES_EXAMINED.

    A slot is unstarted if it was skipped after `since_ms`, or cancelled before its first attempt.
    """
    count = 0
    for packed in islice(reversed(state.ledger.get(job.uid, ())), ENTRIES_EXAMINED):
        entry = unpack_entry(job.uid, packed)
        skipped = entry.outcome is RunState.SKIPPED and entry.decided_ms > since_ms
        if not skipped and (entry.outcome is not RunState.CANCELLED or entry.attempts):
            break
        count += 1
    return count


def _ineligible_nodes(state: ClusterState, definition: Definition) -> list[str]:
    """Return why each candidate (see `is_candidate`) cannot run the job. Offline candidates are included.

    The list is empty if at least one node can run the job, or if there is no candidate.
    """
    reasons: dict[str, str] = {}
    for member in nodes_for(state, definition):
        reason = exclusion(state, definition, member) or health_problem(state, definition, member)
        if not reason:
            return []
        if is_candidate(state, definition, member):
            reasons[member.info.name] = f"{member.info.name}: {words(reason)}"
    return list(reasons.values())


def _no_matching_node(state: ClusterState, job: Job) -> Iterator[Finding]:
    definition = job.definition
    if not (definition.nodes or definition.where):
        return
    explain = f"peercron job explain {short_name(job.key)}"
    if not any(is_candidate(state, definition, member) for member in state.members.values()):
        asked = f"nodes {', '.join(definition.nodes)}" if definition.nodes else f"where {definition.where}"
        what = f"{asked}: no node of this cluster matches, so the job never runs"
        yield warning(
            "job_nowhere", _at(job), what, f"{explain}; then give the job other nodes, or add the missing one"
        )
        return
    names = {member.info.name: None for member in state.members.values()}
    unknown = [name for name in definition.nodes if name not in names]
    if unknown:
        what = f"`nodes` contains {', '.join(unknown)}, but this cluster has no such node"
        yield note("job_names_stranger", _at(job), what, explain)


def _failing(state: ClusterState, job: Job, newest: list[LedgerEntry], now_ms: int) -> Iterator[Finding]:
    runs = [entry for entry in newest if entry.outcome not in NO_RUN_STATES]
    failed = 0
    while failed < len(runs) and runs[failed].outcome in FAILURES:
        failed += 1
    problem = _problem(state, ProblemKind.FAILED, job)
    if failed >= (1 if problem is not None else FAILURES_IN_ROW):
        last = runs[0]
        reason = f": {words(last.reason)}" if words(last.reason) else ""
        # `problem.count` can be larger, because it includes failures that are older than the entries in `newest`.
        count = max(failed, problem.count if problem is not None else 0)
        series = "the last run" if count == 1 else f"the last {count} runs did not succeed; the last one"
        verb = FAILURES[last.outcome]
        what = f"{series} {verb}{reason.removeprefix(f': {verb}')}"  # a reason can be "timed out after 5 s"
        advice = f"run show {last.run_id}" if job.definition.workers else f"job logs {short_name(job.key)}"
        yield warning("job_fails", _at(job), what, f"peercron {advice}")
    elif problem is not None:  # all runs after the failure were cancelled or skipped
        what = f"no run has succeeded since one failed {span(now_ms - problem.last_ms)} ago: {words(problem.reason)}"
        yield warning("job_fails", _at(job), what, f"peercron run show {problem.run_id}")


def _missing(state: ClusterState, job: Job, now_ms: int) -> Iterator[Finding]:
    problem, since_ms = _problem(state, ProblemKind.MISSED, job), now_ms - LATELY_MS + 1
    if state.level >= ALERTS_LEVEL:
        if problem is None:
            return
        since_ms = problem.since_ms
    recent = packed_since(state, job.uid, since_ms)
    missed = [entry for packed in recent if (entry := _missed_entry(job, packed)) is not None]
    if missed:
        first, last = missed[0], missed[-1]
        # A full ledger may have dropped older missed slots.
        more = " or more" if len(recent) >= entries_kept(state) else ""
        were = "slot was" if len(missed) == 1 and not more else "slots were"
        ago, why = span(now_ms - first.decided_ms), words(last.reason).removeprefix("missed: ")
        what = f"{len(missed)}{more} {were} missed, the first {ago} ago; the last one: {why}"
        yield warning("slots_missed", _at(job), what, _after_misses(job, first.slot_ms, last.slot_ms))
    elif problem is not None:  # the entries of the missed slots are no longer in the ledger
        what = f"no run has succeeded since slots were missed {span(now_ms - problem.last_ms)} ago"
        yield warning("slots_missed", _at(job), what, f"peercron job explain {short_name(job.key)}")


def _missed_entry(job: Job, packed: bytes) -> LedgerEntry | None:
    """Return the ledger entry if its slot was missed, or was skipped because there was no leader."""
    if not (has_outcome(packed, RunState.MISSED) or has_outcome(packed, RunState.SKIPPED)):
        return None
    entry = unpack_entry(job.uid, packed)
    return entry if entry.outcome is RunState.MISSED or first_code(entry.reason) == "no_leader" else None


def _problem(state: ClusterState, kind: ProblemKind, job: Job) -> Problem | None:
    """Return the job's open problem of this kind. None: there is none, or the cluster does not store problems yet."""
    return state.problems.get(problem_id(kind, job.key))


def _after_misses(job: Job, from_ms: int, to_ms: int) -> str:
    """Return the advice for the user about the job's missed slots."""
    name = short_name(job.key)
    if is_leaderless(job.definition):
        future = f"to see which nodes run the next slots: peercron job next {name}"
        return f"to see why: peercron job explain {name}; {future}; missed slots in mode slice cannot be made up for"
    if job.definition.overlap is Overlap.REPLACE:
        run = f"to run the job now: peercron job run {name} (overlap replace allows no backfill)"
        return f"to see why: peercron job explain {name}; {run}"
    backfill = f"peercron job backfill {name} --from {instant(from_ms)} --to {instant(to_ms)}"
    return f"to see why: peercron job explain {name}; to run the missed slots: {backfill}"


def _newest(state: ClusterState, job: Job) -> list[LedgerEntry]:
    """Return at most ENTRIES_EXAMINED of the job's latest ledger entries, newest first.

    The list goes back no further than the most recent run that did not fail, and includes that run.
    """
    newest = []
    for packed in islice(reversed(state.ledger.get(job.uid, ())), ENTRIES_EXAMINED):
        entry = unpack_entry(job.uid, packed)
        newest.append(entry)
        if entry.outcome not in FAILURES and entry.outcome not in NO_RUN_STATES:
            break
    return newest


def _at(job: Job) -> str:
    return f"job {job.key}"
