"""Findings on jobs: no matching node, long pauses, and runs that wait for a node."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.runs import RunState
from peercron.core.names import short_name
from peercron.core.placement.edited_jobs import definition_for_placement
from peercron.core.placement.eligibility import exclusion, is_candidate
from peercron.core.queries.nodes.health_checks import health_problem
from peercron.core.queries.nodes.workers import nodes_for
from peercron.core.queries.runs.packed_runs import unpack_entry
from peercron.core.reasons import words
from peercron.doctor.cluster.workers import of_job_on_workers
from peercron.units import counted, span
from peercron.views.findings import Finding, note, warning
from peercron.views.jobs.job_nodes import has_eligible
from peercron.views.runs.capacity_shortages import due_ms, full_members, shortages
from peercron.views.runs.disconnected_attempts import disconnection
from peercron.views.runs.waiting_runs import present_reason

#: Time after which a paused job is reported, because somebody may have forgotten to resume it.
PAUSED_LONG_MS: Final = 7 * 24 * 3_600_000
#: A waiting run is reported after this time. The exception is a run that waits because nodes are full: it is reported
#: at once as a note, which becomes a warning after this time.
WAITS_LONG_MS: Final = 600_000
#: A job is reported when this many consecutive slots were not started. A few unstarted slots are normal while the job's
#: health checks have no results yet.
UNSTARTED_IN_ROW: Final = 3
#: How many of a job's newest ledger entries are examined.
ENTRIES_EXAMINED: Final = 50


def of_job(state: ClusterState, job: Job, now_ms: int) -> Iterator[Finding]:
    """Yield findings on one job: no matching node, a long pause, or slots that were not started."""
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
            continue  # `run.posted`: the run's item waits in a queue, and `queues_and_locks` reports old items
        since_ms = due_ms(run)
        if now_ms - since_ms >= WAITS_LONG_MS and run.parent not in reported and not full_members(state, run):
            # Report only this shard of its parent run, which may have thousands that wait for the same reason.
            if run.parent and (job.definition.workers or not run.is_pinned_shard):
                reported.add(run.parent)
            reason = present_reason(state, run, now_ms) or "no eligible node is online"
            what = f"run {run.id} has waited for {span(now_ms - since_ms)}: {reason}"
            what += f"; {cause}" if (cause := disconnection(state, run, now_ms)) else ""
            # A wait for a lock or a pool can be intended. A run that no node can take is a problem.
            found = note if has_eligible(state, definition_for_placement(state, job, run)) else warning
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
    if count >= UNSTARTED_IN_ROW and (
        reasons := _ineligible_nodes(state, definition_for_placement(state, job, waiting))
    ):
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


def _at(job: Job) -> str:
    return f"job {job.key}"
