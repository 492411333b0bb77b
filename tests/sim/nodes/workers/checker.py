"""Checks the history of jobs on workers against the attempts that ran. These checks never read a node's state."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee, Mode
from tests.sim.nodes import checker
from tests.sim.nodes.checker import HistoryEntry, Ledgers
from tests.sim.nodes.guardian import AttemptRecord
from tests.sim.nodes.workload import JobRecord

Violations = Iterator[tuple[str, str]]
ByRun = Mapping[str, Sequence[AttemptRecord]]


def violations_of(
    records: Sequence[JobRecord], ledgers: Ledgers, ran: Sequence[AttemptRecord], end_s: float, read_s: float
) -> Violations:
    """Yield (kind, detail) of every violation. The arguments are those of `tests.sim.nodes.checker.violations_of`."""
    by_run, by_parent = defaultdict(list), defaultdict(list)
    for one in ran:
        by_run[one.run_id].append(one)
        by_parent[one.run_id.partition("#")[0]].append(one)
    lines_of = {record.key: ledgers.get(record.uid, ()) for record in records}
    for record in records:
        job, lines = record.definitions[0].what, lines_of[record.key]
        if job.after:
            yield from check_step(lines, lines_of[job.after[0]], by_run)
        else:
            yield from checker.check_slots(record, lines, end_s, read_s)
        if job.mode is Mode.PARALLEL:
            for line in lines:
                yield from check_shards(job, line, by_parent[line.run_id])
        else:
            yield from checker.check_outcomes(record, lines, by_run)
            if job.overlap in checker.SERIAL:
                yield from checker.check_serial(record, ran)
        for one in ran:
            if one.job_key == record.key and not one.host.startswith(job.workers):
                yield "wrong group", f"{one} is for {job.workers}"
    known = {line.run_id for lines in ledgers.values() for line in lines}
    yield from (("ran unknown", f"{run_id} has no history entry") for run_id in by_parent if run_id not in known)
    for run_id, attempts in by_run.items():
        yield from checker.check_attempts(run_id, attempts)
    yield from checker.check_tokens(ran)


def check_step(lines: Sequence[HistoryEntry], upstream: Sequence[HistoryEntry], by_run: ByRun) -> Violations:
    """Check that a later step of a flow has an entry for each success of the step before it, and runs only then."""
    ends_s = {
        line.slot_ms: max((one.end_s for one in by_run.get(line.run_id, ())), default=0.0)
        for line in upstream
        if line.outcome == "succeeded"
    }
    for slot_ms in sorted(ends_s.keys() - {line.slot_ms for line in lines}):
        yield "step lost", f"the flow of slot {slot_ms} has no second step"
    for line in lines:
        for one in by_run.get(line.run_id, ()):
            if one.start_s < ends_s.get(line.slot_ms, float("inf")):
                yield "step too early", f"{one} began before the step before it had succeeded"


def check_shards(job: Definition, line: HistoryEntry, ran: Sequence[AttemptRecord]) -> Violations:
    """Check the window of a parallel run, and that its outcome matches its shards."""
    window = job.concurrency.per_job
    for one in ran:
        if window and sum(other.start_s <= one.start_s < other.end_s for other in ran) > window:
            yield "window", f"more than {window} shards were alive when {one} started"
    if line.outcome in checker.NEVER_STARTED and ran:
        yield "ran", f"{line.run_id} is {line.outcome} ({line.reason}), but it ran"
    if job.guarantee is Guarantee.AT_MOST_ONCE and len({one.run_id for one in ran}) < len(ran):
        yield "at most once", f"a shard of {line.run_id} started twice"
    if line.outcome == "succeeded":
        unfinished = {one.shard for one in ran} | set(range(job.shards))
        unfinished -= {one.shard for one in ran if one.succeeded}
        if len(unfinished) > (job.max_failures.value if job.max_failures else 0):
            yield "not succeeded", f"{line.run_id} has succeeded without its shards {sorted(unfinished)}"
