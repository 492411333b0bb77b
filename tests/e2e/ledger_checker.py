"""Checks the ledgers of jobs against their definitions and against what attempt_recorder.py wrote.

The checker shares no code with peercron, and computes slots by plain arithmetic. All times of attempts come from one
clock: CLOCK_MONOTONIC of the host.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

#: Outcomes of runs that never started.
NEVER_STARTED = frozenset({"skipped", "missed"})
OUTCOMES = NEVER_STARTED | {"succeeded", "failed", "timed_out", "cancelled", "lost"}


@dataclass(frozen=True, slots=True)
class RecorderLine:
    """One line of attempts.log; `event` is start, end, overlap or beat."""

    event: str
    run_id: str
    attempt: int
    token: int
    node: str
    at_ns: int


@dataclass(frozen=True, slots=True)
class ExpectedJob:
    """A job with a slot at every whole multiple of `every_ms`.

    The ledger must have every slot from `from_ms` to `to_ms`, and no slot before `created_ms`. After `paused_ms`, the
    only outcome that it may have is `skipped`.

    From `created_ms` to `from_ms`, the request that created the job was in flight. From `to_ms` to `paused_ms`, the
    request that paused it was in flight. The ledger may have slots from these times, but need not.
    """

    name: str
    every_ms: int
    created_ms: int
    from_ms: int
    to_ms: int
    paused_ms: int
    #: Outcomes that slots of this job may have.
    outcomes: frozenset[str] = OUTCOMES
    #: True: runs of this job must not overlap, so their fencing tokens must grow in the order of their starts.
    serial: bool = False


@dataclass(slots=True)
class CheckResult:
    """The violations that were found, and counts of what was checked."""

    violations: list[str] = field(default_factory=list)
    slots: int = 0
    attempts: int = 0
    second_attempts: int = 0
    outcomes: Counter[str] = field(default_factory=Counter)

    def __str__(self) -> str:
        counts = ", ".join(f"{count} {name}" for name, count in sorted(self.outcomes.items()))
        total = f"{self.slots} slots ({counts}), {self.attempts} attempts, {self.second_attempts} of them retries"
        found = f"{len(self.violations)} violations" if self.violations else "no violation"
        return "\n".join([total, *self.violations[:50], found])


def read_recorder_log(path: Path) -> list[RecorderLine]:
    """Return all lines of attempts.log in the order in which they were written; none if the file does not exist."""
    lines = []
    for text in path.read_text(encoding="utf-8").splitlines() if path.exists() else ():
        event, run_id, attempt, token, node, at_ns = text.split()
        lines.append(RecorderLine(event, run_id, int(attempt), int(token), node, int(at_ns)))
    return lines


def check_ledgers(
    jobs: Sequence[ExpectedJob], ledgers: Mapping[str, Sequence[Mapping[str, Any]]], lines: Iterable[RecorderLine]
) -> CheckResult:
    """Check all jobs. `ledgers` maps job names to rows with run, slot, outcome, attempts and token."""
    result = CheckResult()
    by_run: dict[str, list[RecorderLine]] = defaultdict(list)
    for line in lines:
        by_run[line.run_id].append(line)
    known: set[str] = set()
    for job in jobs:
        rows = ledgers[job.name]
        known |= {row["run"] for row in rows}
        check_slots(job, rows, result.violations)
        for row in rows:
            result.outcomes[row["outcome"]] += 1
            check_outcome(job, row, by_run.get(row["run"], []), result.violations)
        if job.serial:
            check_serial(job.name, [line for row in rows for line in by_run.get(row["run"], [])], result.violations)
    result.violations += [f"{run_id}: an attempt ran, but the run is in no ledger" for run_id in by_run.keys() - known]
    for run_id, seen in by_run.items():
        check_attempts(run_id, seen, result.violations)
    check_tokens(by_run, result.violations)
    starts = [line for seen in by_run.values() for line in seen if line.event == "start"]
    result.slots = result.outcomes.total()
    result.attempts = len(starts)
    result.second_attempts = sum(line.attempt > 1 for line in starts)
    return result


def check_slots(job: ExpectedJob, rows: Sequence[Mapping[str, Any]], violations: list[str]) -> None:
    """Check that the ledger has every due slot exactly once, and no slot that `ExpectedJob` forbids."""
    counts = Counter(row["slot"] for row in rows)
    violations += [f"{job.name}: slot {slot} is in the ledger {n} times" for slot, n in counts.items() if n > 1]
    first = -(-job.from_ms // job.every_ms) * job.every_ms
    due = range(first, job.to_ms + 1, job.every_ms)
    violations += [f"{job.name}: slot {slot} is not in the ledger" for slot in due if slot not in counts]
    unexpected = [slot for slot in counts if slot % job.every_ms or slot < job.created_ms]
    unexpected += [row["slot"] for row in rows if row["slot"] > job.paused_ms and row["outcome"] != "skipped"]
    violations += [f"{job.name}: slot {slot} was not due" for slot in unexpected]
    ids = Counter(row["run"] for row in rows)
    violations += [f"{job.name}: two slots have the same run {run_id}" for run_id, n in ids.items() if n > 1]


def check_outcome(
    job: ExpectedJob, row: Mapping[str, Any], seen: Sequence[RecorderLine], violations: list[str]
) -> None:
    """Check that the ledger entry of a run agrees with what its attempts recorded."""
    run, outcome = row["run"], row["outcome"]
    if outcome not in job.outcomes and not (outcome == "skipped" and row["slot"] > job.to_ms):
        violations.append(f"{run}: outcome {outcome} ({row.get('reason', '')}) is not allowed for {job.name}")
    if outcome in NEVER_STARTED and seen:
        violations.append(f"{run}: the ledger says {outcome}, but an attempt ran")
    ended = {line.token for line in seen if line.event == "end"}
    if outcome == "succeeded" and row["token"] not in ended:
        violations.append(f"{run}: succeeded with token {row['token']}, but that attempt did not finish")
    granted = max((line.attempt for line in seen), default=0)
    if granted > row["attempts"]:
        violations.append(f"{run}: attempt {granted} ran, but the ledger has only {row['attempts']} attempts")


def check_attempts(run_id: str, seen: Sequence[RecorderLine], violations: list[str]) -> None:
    """Check that attempts of one run never overlap, and that their tokens grow."""
    violations += [f"{run_id}: attempt {line.attempt} overlapped another" for line in seen if line.event == "overlap"]
    starts = [line for line in seen if line.event == "start"]
    numbers = Counter(line.attempt for line in starts)
    violations += [f"{run_id}: attempt {n} started {count} times" for n, count in numbers.items() if count > 1]
    for earlier, later in pairwise(sorted(starts, key=lambda line: line.at_ns)):
        if later.token <= earlier.token or later.attempt <= earlier.attempt:
            violations.append(f"{run_id}: {later} started after {earlier}, but its token or number is not larger")
        last_ns = max(line.at_ns for line in seen if line.token == earlier.token)
        if last_ns >= later.at_ns:
            violations.append(f"{run_id}: attempt {earlier.attempt} was still running when {later.attempt} started")


def check_serial(name: str, seen: Iterable[RecorderLine], violations: list[str]) -> None:
    """Check a job whose runs must not overlap: each run ends before the next one starts, and the tokens grow."""
    last = RecorderLine("", "", 0, 0, "", 0)
    for line in sorted(seen, key=lambda line: line.at_ns):
        if line.event == "start":
            if line.token <= last.token:
                violations.append(f"{name}: the token of {line} is not larger than that of {last}")
            last = line
        elif line.token != last.token:
            violations.append(f"{name}: {line} was still running after {last} had started")


def check_tokens(by_run: Mapping[str, Sequence[RecorderLine]], violations: list[str]) -> None:
    """Check that every token belongs to one attempt of one run."""
    owners: dict[int, set[tuple[str, int]]] = defaultdict(set)
    for run_id, seen in by_run.items():
        for line in seen:
            owners[line.token].add((run_id, line.attempt))
    for token, attempts in owners.items():
        if len(attempts) > 1:
            violations.append(f"token {token} was granted to {sorted(attempts)}")
