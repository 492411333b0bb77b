"""Checks the history of jobs of all modes: the common rules, and the rules of each mode."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, pairwise

from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.triggers import EveryTrigger
from tests.sim.nodes.checker import (
    HistoryEntry,
    Ledgers,
    check_attempts,
    check_keys,
    check_manual,
    check_outcomes,
    check_serial,
    check_slots,
    check_tokens,
)
from tests.sim.nodes.guardian import AttemptRecord, PreparedAttempt
from tests.sim.nodes.modes import client_programs, jobs, lock_queue_and_retry_checks, mode_checks, slice_mode_checks
from tests.sim.nodes.modes.fault_times import FaultTimes
from tests.sim.nodes.modes.mode_checks import at_s
from tests.sim.nodes.modes.workload import ModesWork
from tests.sim.nodes.workload import JobRecord

Found = Iterator[tuple[str, str]]
#: Values of the key `stock` for which `jobs.CONDITION` is true.
HOLDS = range(10)
#: Modes in which several nodes can run the same slot.
SHARED = frozenset({Mode.PARALLEL, Mode.CONTEND})
#: Modes for which `_check_mode` checks whether runs overlap. `check_serial` does not fit them.
OTHERWISE = frozenset({Mode.SLICE, Mode.CONTEND})


def violations_of(
    work: ModesWork, ledgers: Ledgers, ran: Sequence[AttemptRecord], end_s: float, read_s: float
) -> Found:
    """Yield (kind, detail) of every violation. `tests.sim.nodes.checker.violations_of` describes the arguments."""
    work.fault_times.close(read_s)
    work.planning_fault_times.close(read_s)
    yield from check_keys(work.history)
    yield from _check_common(work, ledgers, ran)
    for record in work.records:
        lines = ledgers.get(record.uid, ())
        definition = record.definitions[0].what
        if isinstance(definition.trigger, EveryTrigger) and definition.mode is not Mode.SLICE:
            yield from check_slots(record, lines, end_s, read_s)
            yield from _check_no_misses(record, lines, work.planning_fault_times)
        yield from check_manual(record, lines)
        yield from _check_runs(record, lines, ran)
        yield from _check_mode(work, record, lines, ran, work.cluster.held, end_s)
    yield from _check_together(work, ledgers, ran)
    _count(work, ran)


def _count(work: ModesWork, ran: Sequence[AttemptRecord]) -> None:
    """Count what was checked, for the summary."""
    tally, fault_times, hosts = work.tally, work.fault_times, tuple(work.cluster.hosts)
    for record in work.records:
        definition, mine = record.definitions[0].what, mode_checks.of_job(record, ran)
        tally[f"starts of {definition.mode}"] += len(mine)
        if definition.mode is Mode.TURNS:
            tally["turns in calms"] += sum(len(mode_checks.in_calm(mine, calm)) for calm in fault_times.calms)
        if definition.mode is Mode.CONTEND:
            tally["holders killed"] += sum(one.struck for one in mine)
        if definition.mode is Mode.SLICE:
            tally["slices owed"] += len(list(slice_mode_checks.owed(record, fault_times, work.until_s)))
    tally["barriers"] += len({held.run_id.partition("#")[0] for held in work.cluster.held})
    tally["crossings"] += lock_queue_and_retry_checks.crossings(work.condition_writer, HOLDS)
    tally["items acknowledged"] += sum(bool(delivery.acked) for delivery in work.queue_programs.deliveries)
    tally["holds of locks"] += len(work.lock_programs.holds)
    tally["calms"] += len(fault_times.calms)
    tally["hosts"] += len(hosts)


def _check_common(work: ModesWork, ledgers: Ledgers, ran: Sequence[AttemptRecord]) -> Found:
    alone = {record.uid for record in work.records if record.definitions[0].what.mode is Mode.SLICE}
    contended = {record.uid for record in work.records if record.definitions[0].what.mode is Mode.CONTEND}
    known = {line.run_id for lines in ledgers.values() for line in lines}
    by_run: dict[str, list[AttemptRecord]] = defaultdict(list)
    for one in ran:
        by_run[one.run_id].append(one)
    for run_id, attempts in by_run.items():
        if run_id.partition("#")[0] not in known:
            yield "ran unknown", f"{run_id} ran, but has no history entry"
        if run_id.partition("/")[0] not in contended:
            yield from check_attempts(run_id, attempts)
    # In mode slice the token of an attempt is the time of its slot, so attempts of several jobs can have the same
    # token.
    yield from check_tokens([one for one in ran if one.run_id.partition("/")[0] not in alone])


def _check_no_misses(record: JobRecord, lines: Iterable[HistoryEntry], fault_times: FaultTimes) -> Found:
    """Check that no slot is missed while there are no faults."""
    for line in lines:
        if line.outcome == "missed" and fault_times.calm_at(at_s(line) - 1.0, at_s(line) + 5.0) is not None:
            yield "missed", f"{line.run_id} of {record.key}, without any fault: {line.reason}"


def _check_runs(record: JobRecord, lines: Sequence[HistoryEntry], ran: Sequence[AttemptRecord]) -> Found:
    definition, mine = record.definitions[0].what, mode_checks.of_job(record, ran)
    if definition.mode not in SHARED:
        reported = [line for line in lines if line.outcome != "lost"] if definition.mode is Mode.SLICE else lines
        by_run = {one.run_id: [each for each in mine if each.run_id == one.run_id] for one in mine}
        yield from check_outcomes(record, reported, by_run)
    if definition.mode is Mode.PARALLEL:
        yield from mode_checks.runs_follow(record, mine)
    elif definition.overlap is not Overlap.ALLOW and definition.mode not in OTHERWISE and not definition.queue:
        yield from check_serial(record, mine)


def _check_mode(
    work: ModesWork,
    record: JobRecord,
    lines: Sequence[HistoryEntry],
    ran: Sequence[AttemptRecord],
    held: Sequence[PreparedAttempt],
    end_s: float,
) -> Found:
    definition, fault_times, hosts = record.definitions[0].what, work.fault_times, tuple(work.cluster.hosts)
    match definition.mode:
        case Mode.TURNS:
            yield from mode_checks.check_turns(record, ran, fault_times, hosts)
        case Mode.CONTEND:
            yield from mode_checks.check_contend(record, lines, ran, fault_times, hosts)
        case Mode.PARALLEL:
            yield from mode_checks.check_parallel(record, lines, ran, held, fault_times, hosts)
        case Mode.SLICE:
            yield from slice_mode_checks.check_slices(record, lines, ran, fault_times, end_s)
        case Mode.STANDBY if definition.together_on:
            pass  # see `_check_together`
        case Mode.STANDBY if definition.checks:
            outages = [(outage.host, outage.from_s, outage.to_s) for outage in work.outages]
            yield from mode_checks.check_checked(record, ran, fault_times, outages)
        case Mode.STANDBY:
            yield from mode_checks.check_standby(record, ran, fault_times)
        case Mode.SINGLE:
            pass
    if definition.retry.max:
        yield from lock_queue_and_retry_checks.check_retried(record, lines, ran, fault_times)
    if definition.queue:
        yield from lock_queue_and_retry_checks.check_fed(record, lines, work.queue_feeder.count)
    if definition.name == "low-stock":
        yield from lock_queue_and_retry_checks.check_condition(record, lines, work.condition_writer, HOLDS)
    yield from lock_queue_and_retry_checks.check_crowd(record, ran, hosts)


def _colocated(work: ModesWork, ran: Sequence[AttemptRecord]) -> Iterator[AttemptRecord]:
    """Yield the attempts of the jobs that stay together."""
    for record in work.records:
        if record.definitions[0].what.together_on:
            yield from mode_checks.of_job(record, ran)


def _check_together(work: ModesWork, ledgers: Ledgers, ran: Sequence[AttemptRecord]) -> Found:
    """Check the rules that concern several jobs or several client programs: order, pools, locks and queues."""
    for record in work.records:
        if record.definitions[0].what.after:
            yield from lock_queue_and_retry_checks.check_after(record, ledgers, work.records, ran)
    pooled = [mode_checks.of_job(record, ran) for record in work.records if record.definitions[0].what.pool]
    yield from lock_queue_and_retry_checks.check_limit("pool", jobs.POOL, chain(*pooled), jobs.POOL_SIZE)
    locked = [mode_checks.of_job(record, ran) for record in work.records if record.definitions[0].what.lock]
    yield from mode_checks.one_at_a_time(jobs.LOCK, chain(*locked))
    colocated = sorted(_colocated(work, ran), key=lambda one: one.start_s)
    yield from mode_checks.on_one_host(colocated)
    work.tally["moves of colocated jobs"] += sum(one.host != later.host for one, later in pairwise(colocated))
    yield from lock_queue_and_retry_checks.check_holds(
        work.lock_programs.holds, {kind.name: kind.permits for kind in client_programs.KINDS}
    )
    yield from lock_queue_and_retry_checks.check_mail(work.queue_programs.put, work.queue_programs.deliveries)
