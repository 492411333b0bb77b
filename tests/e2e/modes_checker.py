"""Checks the recorded data of all job modes against what the modes promise. The checker shares no code with peercron.

- Every slot is in the ledger once, and its entry agrees with the recorded attempts.
- The attempts of a job never overlap in the modes single, standby, turns, contend and slice. The same is true for mode
  parallel if the job has the key `order`.
- If a node fails and a majority is left, the jobs of every mode continue on the other nodes.
- Without a majority, only jobs in mode slice run. Slots that other jobs miss follow their misfire policies.
- When the lease of a failed node ends, its processes are dead. Only jobs in mode slice continue on a node that is cut
  off.

RULES lists the rules of each mode. `modes_under_faults` prints the result as a table with one cell per job and phase.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import groupby, pairwise

from tests.e2e.modes_record import WRONG_CLOCK, Attempt, ClusterRecord, Job, Phase, Row

NOT_STARTED = frozenset({"skipped", "missed"})
#: Modes whose runs have shards, one for each node that takes part.
SHARED = frozenset({"contend", "contend-skip", "sync", "async", "rolling"})
#: Nothing runs in the last GUARD_MS of a slice, and nothing starts in the MARGIN_MS before that.
GUARD_MS, MARGIN_MS = 2_500, 200
#: Largest tolerated difference between the clocks of two nodes.
CLOCK_BOUND_MS = 1_000
#: How late an event may be on a loaded machine, if peercron promises no time for it.
SLACK_MS = 700
#: Tolerance for the time until the test notices that a process is dead.
DEATH_SLACK_MS = 1_400
#: On a loaded machine, shards with `sync` start at most this far apart. `mode_timing` checks the promised 50 ms.
TOGETHER_MS = 400
#: Name of the phase in which one process of each job hangs.
PROCESS_HUNG = "job hung"
#: How long the cluster may need to catch up after the machine has stalled.
STALL_MS = 1_000


@dataclass(frozen=True, slots=True, order=True)
class Violation:
    """A broken promise: the job, the time and a description."""

    job: str
    at_ms: float
    text: str


@dataclass(slots=True)
class CheckResult:
    """The violations, and how much was checked."""

    violations: list[Violation] = field(default_factory=list)
    #: (job, name of a phase) -> number of checked slots. Slots that may be late or missing do not count. In the phase
    #: PROCESS_HUNG, the processes that hung are counted too.
    checked: Counter[tuple[str, str]] = field(default_factory=Counter)
    #: Milliseconds between the first and the last shard's start in each run with `sync`, except runs that may be late.
    spreads_ms: list[float] = field(default_factory=list)


def check_modes(record: ClusterRecord) -> CheckResult:
    result = CheckResult()
    for job in record.jobs:
        for rule in (*COMMON_RULES, *RULES[job.mode]):
            result.violations += [Violation(job.name, at_ms, text) for at_ms, text in rule(record, job)]
        for row in record.ledgers[job.name]:
            if settled_phase(record, job, row["slot"]) is not None:
                result.checked[job.name, column(record, row["slot"])] += 1
        if job.mode == "sync":
            result.spreads_ms = [spread for _, spread in start_spreads(record, job)]
    result.checked.update((hung.job, PROCESS_HUNG) for hung in record.hung)
    result.violations += [Violation("all", at_ms, text) for at_ms, text in tokens_are_unique(record)]
    return result


def column(record: ClusterRecord, at_ms: float) -> str:
    phase = record.phase_at(at_ms)
    return phase.name if phase else "afterwards"


def settled_phase(record: ClusterRecord, job: Job, slot_ms: int) -> Phase | None:
    """Return the phase that contains a slot and its run, or None if this slot may be late or missing.

    A slot may be late or missing near the beginning and the end of a phase, while the machine stalls, and while the job
    is being created or paused.
    """
    phase = record.phase_at(slot_ms)
    inside = phase and phase.settled_ms <= slot_ms and slot_ms + job.takes_ms < phase.to_ms
    if record.stalled(slot_ms - STALL_MS, slot_ms + job.takes_ms):
        return None
    return phase if inside and job.from_ms <= slot_ms <= job.to_ms else None


def has_checked_slot(job: Job, settled_ms: int, to_ms: int, stalls: list[tuple[float, float]]) -> bool:
    """Return whether a phase that ended at `to_ms` would have a slot of this job that is checked."""
    phases = [Phase("", settled_ms, to_ms, settled_ms)]
    record = ClusterRecord((), 0, phases, [job], uids={}, ledgers={}, attempts=(), stalls=stalls)
    slots = range(settled_ms // job.every_ms * job.every_ms, to_ms, job.every_ms)
    return any(settled_phase(record, job, slot) for slot in slots)


def unchecked(record: ClusterRecord, result: CheckResult) -> list[tuple[str, str]]:
    """Return each (job, name of a phase) in which nothing was checked."""
    names = dict.fromkeys(phase.name for phase in record.phases)
    return [(job.name, name) for job in record.jobs for name in names if not result.checked[job.name, name]]


#: A violation as (time in ms, description).
Violations = Iterator[tuple[float, str]]
#: Yields the violations of one rule. The docstring of the function is the rule.
Rule = Callable[[ClusterRecord, Job], Violations]


def slots_are_recorded_once(record: ClusterRecord, job: Job) -> Violations:
    """The ledger has every due slot exactly once, and every run that has started.

    It has no slot from before the job was created. Slots after the job was paused have the outcome `skipped`.
    """
    rows = record.ledgers[job.name]
    counts = Counter(row["slot"] for row in rows)
    yield from ((slot, f"slot {slot} is in the ledger {n} times") for slot, n in counts.items() if n > 1)
    first = -(-job.from_ms // job.every_ms) * job.every_ms
    due = range(first, job.to_ms + 1, job.every_ms)
    yield from ((slot, f"slot {slot} is not in the ledger") for slot in due if slot not in counts)
    for row in rows:
        slot = row["slot"]
        if slot % job.every_ms or slot < job.created_ms or (slot > job.paused_ms and row["outcome"] != "skipped"):
            yield slot, f"slot {slot} was not due ({row['outcome']})"
    known = {row["run"] for row in rows}
    for attempt in record.attempts_of(job):
        if attempt.run not in known:
            yield attempt.start_ms, f"{attempt.run} ran, but is not in the ledger"


def no_run_starts_early(record: ClusterRecord, job: Job) -> Violations:
    """No attempt starts before its slot. A difference between the clocks of the nodes is tolerated."""
    for attempt in record.attempts_of(job):
        if attempt.start_ms < attempt.slot_ms - CLOCK_BOUND_MS:
            early_ms = attempt.slot_ms - attempt.start_ms
            yield attempt.start_ms, f"{attempt.run} started {early_ms:.0f} ms before its slot"


def ledger_matches_attempts(record: ClusterRecord, job: Job) -> Violations:
    """The ledger entry of a slot agrees with the recorded attempts."""
    attempts = attempts_by_run(record, job)
    for row in record.ledgers[job.name]:
        slot, outcome, own = row["slot"], row["outcome"], attempts.get(row["run"], [])
        if outcome in NOT_STARTED and (own or not row["reason"]):
            yield slot, f"slot {slot} is {outcome}, {'but it ran' if own else 'but has no reason'}"
        if outcome in {"failed", "cancelled"} or (outcome == "timed_out" and not may_time_out(record, job, row)):
            yield slot, f"slot {slot} is {outcome} ({row['reason']}), but its processes cannot fail and did not hang"
        ended = {attempt.token for attempt in own if attempt.ended}
        if outcome == "succeeded" and (not ended if job.mode in SHARED else row["token"] not in ended):
            yield slot, f"slot {slot} succeeded with token {row['token']}, but that attempt did not finish"
    for hung in (each for each in record.hung if each.job == job.name):
        yield from hung_process_is_killed(record, job, hung.token, hung.died_ms)


def may_time_out(record: ClusterRecord, job: Job, row: Row) -> bool:
    """Return whether a process of the run hung, or the run was due too close to the end of its slice."""
    return has_hung(record, row) or (job.mode == "slice" and row["slot"] + job.takes_ms > guard_ms(job, row["slot"]))


def guard_ms(job: Job, slot_ms: int) -> int:
    """Return when all attempts of the slot must have ended: GUARD_MS before the end of the slice that has the slot."""
    return (slot_ms // job.slice_ms + 1) * job.slice_ms - GUARD_MS


def hung_process_is_killed(record: ClusterRecord, job: Job, token: int, died_ms: float | None) -> Violations:
    """A process that hangs is killed after the job's timeout and kill_grace."""
    attempt = next(attempt for attempt in record.attempts_of(job) if attempt.token == token)
    by_ms = attempt.start_ms + job.timeout_ms + job.grace_ms + DEATH_SLACK_MS
    if died_ms is None or died_ms > by_ms:
        yield attempt.start_ms, f"{attempt.run} hung, and was alive after {job.timeout_ms} ms and kill_grace"
    # The run can still succeed: the other shards may be enough for its quorum, or its queue delivers the item again.
    allowed = {"timed_out", "succeeded"} if job.mode in {*SHARED, "queue"} else {"timed_out"}
    for row in record.ledgers[job.name]:
        if row["run"] == attempt.run and row["outcome"] not in allowed:
            yield attempt.start_ms, f"{attempt.run} hung, but its outcome is {row['outcome']}"


def slots_run_with_quorum(record: ClusterRecord, job: Job) -> Violations:
    """With a majority of nodes, every slot runs. Slots missed without a majority follow the misfire policy.

    Mode slice is different: see `slices_run_on_their_owner`.
    """
    if job.mode == "slice":
        return
    for phase in record.phases:
        rows = [row for row in record.ledgers[job.name] if settled_phase(record, job, row["slot"]) is phase]
        if not record.has_quorum(phase):
            yield from misfire_policy_is_applied(job, phase, rows)
            continue
        allowed = {"succeeded", "timed_out", "skipped"} if phase.name == PROCESS_HUNG else {"succeeded"}
        for row in rows:
            slot, outcome = row["slot"], row["outcome"]
            if outcome not in allowed and not (outcome == "skipped" and previous_run_was_late(record, job, slot)):
                yield slot, f"slot {slot} is {outcome} ({row['reason']}) in phase {phase.name}, despite a quorum"


def previous_run_was_late(record: ClusterRecord, job: Job, slot_ms: int) -> bool:
    """Return whether the run of the previous slot ended shortly before or after this slot was due."""
    previous = (attempt for attempt in record.attempts_of(job) if attempt.slot_ms == slot_ms - job.every_ms)
    last_ms = max((attempt.last_ms for attempt in previous), default=0.0)
    return slot_ms - MARGIN_MS < last_ms < slot_ms + SLACK_MS


def misfire_policy_is_applied(job: Job, phase: Phase, rows: list[Row]) -> Violations:
    """Of the slots missed without a quorum, policy `all` runs each, `latest` at most one, and `skip` none."""
    done = [row for row in rows if row["outcome"] == "succeeded"]
    most = {"all": len(rows), "latest": 1, "skip": 0}[job.misfire]
    least = len(rows) if job.misfire == "all" else 0
    if not least <= len(done) <= most:
        yield phase.from_ms, f"{len(done)} of {len(rows)} missed slots ran (misfire policy {job.misfire})"


def attempts_end_with_the_lease(record: ClusterRecord, job: Job) -> Violations:
    """When a node has failed and its lease has ended, no attempt runs there. Without a quorum, none runs anywhere.

    Mode slice is different: see `failed_node_starts_no_slice`.
    """
    for phase in (phase for phase in record.phases if phase.node):
        if job.mode == "slice":
            yield from failed_node_starts_no_slice(record, job, phase)
        if job.mode == "slice" or phase.fault == WRONG_CLOCK:
            continue
        lease_end_ms = phase.from_ms + record.lease_ms
        for attempt in record.attempts_of(job):
            forbidden = attempt.node == phase.node or not record.has_quorum(phase)
            if forbidden and attempt.start_ms < phase.to_ms and attempt.last_ms > lease_end_ms:
                late_ms = max(attempt.start_ms, lease_end_ms) - phase.from_ms
                where = attempt.node if attempt.node == phase.node else f"{attempt.node} without a quorum"
                yield (
                    attempt.start_ms,
                    f"{attempt.run} ran on {where} {late_ms:.0f} ms after {phase.node} was {phase.fault}",
                )


def failed_node_starts_no_slice(record: ClusterRecord, job: Job, phase: Phase) -> Violations:
    """A node that is killed, hangs or has a wrong clock starts nothing. A node that is cut off continues."""
    if phase.fault == "cut off":
        return
    for attempt in record.attempts_of(job):
        if attempt.node == phase.node and phase.from_ms + SLACK_MS < attempt.start_ms < phase.to_ms:
            yield (
                attempt.start_ms,
                f"{attempt.run} started on {attempt.node}, although this node had a fault ({phase.fault})",
            )


def attempts_never_overlap(record: ClusterRecord, job: Job) -> Violations:
    """Attempts of the job never overlap, and fencing tokens grow in the order of the starts."""
    attempts = record.attempts_of(job)
    yield from ((each.start_ms, f"{each.run} overlapped another attempt") for each in attempts if each.overlapped)
    for earlier, later in pairwise(attempts):
        if earlier.last_ms >= later.start_ms:
            yield later.start_ms, f"{earlier.run} on {earlier.node} still ran when {later.run} started on {later.node}"
        if earlier.token >= later.token:
            yield (
                later.start_ms,
                f"{later.run} has token {later.token}, not larger than {earlier.token} of the earlier {earlier.run}",
            )


def one_item_per_node(record: ClusterRecord, job: Job) -> Violations:
    """A node works on one queue item at a time."""
    attempts = sorted(record.attempts_of(job), key=lambda attempt: (attempt.node, attempt.start_ms))
    for earlier, later in pairwise(attempts):
        if earlier.node == later.node and earlier.last_ms >= later.start_ms:
            yield later.start_ms, f"{later.node} started {later.run} while {earlier.run} still ran"


def turns_are_fair(record: ClusterRecord, job: Job) -> Violations:
    """Every node gets one turn before any node gets another. A node that comes back joins at the end of the queue."""
    for phase in record.phases:
        starts = [each for each in record.attempts_of(job) if phase.settled_ms <= each.start_ms < phase.to_ms]
        size = len(record.active_nodes(phase)) if record.has_quorum(phase) else 1
        for i in range(len(starts) - size + 1):
            turns = [attempt.node for attempt in starts[i : i + size]]
            if len(set(turns)) < size:
                yield starts[i].start_ms, f"{size} nodes should take turns, but the turns went to {' '.join(turns)}"
    for failed, after in pairwise(record.phases):
        if after.joined_ms and record.has_quorum(failed):
            yield from node_joins_at_the_end(record, job, failed, after)


def node_joins_at_the_end(record: ClusterRecord, job: Job, failed: Phase, after: Phase) -> Violations:
    """A node that comes back gets its first turn after every other node had one."""
    attempts, node = record.attempts_of(job), failed.node
    first = next((i for i, each in enumerate(attempts) if each.node == node and each.start_ms >= failed.to_ms), None)
    if first is None or attempts[first].start_ms >= after.to_ms:
        yield after.from_ms, f"{node} came back, but got no turn"
        return
    before = {attempt.node for attempt in attempts[:first] if attempt.start_ms >= after.joined_ms}
    if not before >= set(record.active_nodes(failed)):
        turns = " ".join(sorted(before)) or "no node"
        yield attempts[first].start_ms, f"{node} came back and got a turn too early: only {turns} had one before"


def standby_moves_only_on_failure(record: ClusterRecord, job: Job) -> Violations:
    """The job leaves a node only when that node fails, and returns when the node has been back for failback_after.

    A node that has lost its majority has failed too: its lease has ended, and its connection to the leader is closed.
    """
    firsts = [attempt for attempt in record.attempts_of(job) if attempt.number == 1]
    if firsts and firsts[0].node != job.order[0]:
        yield firsts[0].start_ms, f"the job started on {firsts[0].node}, not on {job.order[0]}"
    for before, now in pairwise(firsts):
        if job.order.index(now.node) < job.order.index(before.node):
            if has_failed(record, now.node, now.start_ms - job.failback_ms, now.start_ms):
                yield now.start_ms, f"the job returned to {now.node} sooner than after {job.failback_ms} ms"
        elif now.node != before.node:
            between = before.start_ms - SLACK_MS, now.start_ms
            if not has_failed(record, before.node, *between) and not lacked_quorum(record, *between):
                yield now.start_ms, f"the job moved from {before.node} to {now.node}, but {before.node} had not failed"
    primary = job.order[0]
    returns = [after for failed, after in pairwise(record.phases) if failed.node == primary and after.joined_ms]
    for after in returns[:1]:  # only the first return, because after repeated failures the job returns later
        enough = after.to_ms - after.settled_ms >= job.failback_ms + 2 * job.every_ms
        on_primary = [each for each in firsts if each.node == primary and after.from_ms <= each.start_ms < after.to_ms]
        if enough and not on_primary:
            yield after.from_ms, f"{primary} came back, but the job did not return to it"


def has_failed(record: ClusterRecord, node: str, from_ms: float, to_ms: float) -> bool:
    """Return whether the node was killed, hung or cut off at any time in this period."""
    failures = (phase for phase in record.phases if phase.node == node and phase.fault != WRONG_CLOCK)
    return any(phase.from_ms < to_ms and from_ms < phase.to_ms for phase in failures)


def lacked_quorum(record: ClusterRecord, from_ms: float, to_ms: float) -> bool:
    """Return whether the cluster had no majority at any time in this period."""
    outages = (phase for phase in record.phases if not record.has_quorum(phase))
    return any(phase.from_ms < to_ms and from_ms < phase.to_ms for phase in outages)


def slices_run_on_their_owner(record: ClusterRecord, job: Job) -> Violations:
    """A slot runs once, on its slice's owner, and not in the slice's last GUARD_MS. Available owners miss no slot."""
    attempts = attempts_by_run(record, job)
    for row in record.ledgers[job.name]:
        slot, own = row["slot"], attempts.get(row["run"], [])
        owner = record.nodes[slot // job.slice_ms % len(record.nodes)]
        ends_ms = guard_ms(job, slot)
        if len(own) > 1:
            yield slot, f"slice slot {slot} ran {len(own)} times"
        for attempt in own:
            if attempt.node != owner:
                yield slot, f"slice slot {slot} belongs to {owner}, but ran on {attempt.node}"
            if attempt.start_ms < slot or attempt.last_ms > ends_ms + MARGIN_MS:
                times = f"from {attempt.start_ms:.0f} to {attempt.last_ms:.0f}"
                yield slot, f"slice slot {slot} ran {times}, outside its slice"
        if slot <= job.to_ms:
            yield from owner_runs_its_slot(record, job, row, owner, ends_ms)


def owner_runs_its_slot(record: ClusterRecord, job: Job, row: Row, owner: str, ends_ms: int) -> Violations:
    """An available owner runs the slot. If the owner is down, the slot is missed."""
    slot, outcome = row["slot"], row["outcome"]
    has_room = slot >= job.from_ms and slot + 2 * MARGIN_MS + SLACK_MS < ends_ms
    if has_room and was_available(record, owner, slot, slot + job.takes_ms):
        allowed = {"succeeded"} if column(record, slot) != PROCESS_HUNG else {"succeeded", "timed_out", "skipped"}
        if outcome not in allowed or (outcome not in NOT_STARTED and row["node"] != owner):
            yield slot, f"slice slot {slot} is {outcome} ({row['reason']}), but its owner {owner} was available"
    phase = record.phase_at(slot)
    was_down = phase and phase.node == owner and phase.fault != "cut off" and phase.from_ms < slot
    if phase and was_down and ends_ms < phase.to_ms and outcome != "missed":
        yield slot, f"slice slot {slot} is {outcome}, not missed, but its owner {owner} was down ({phase.fault})"


def was_available(record: ClusterRecord, node: str, from_ms: float, to_ms: float) -> bool:
    """Return whether the node could run its slices in this period. A node runs them even while it is cut off."""
    if record.stalled(from_ms - STALL_MS, to_ms):
        return False
    for phase, after in pairwise([*record.phases, None]):
        until_ms = after.settled_ms if after else float("inf")
        if phase and phase.node == node and phase.fault != "cut off" and phase.from_ms < to_ms and from_ms < until_ms:
            return False
    return bool(record.phases) and record.phases[0].settled_ms <= from_ms and to_ms < record.phases[-1].to_ms


def losers_follow_their_policy(record: ClusterRecord, job: Job) -> Violations:
    """In mode contend every active node executes each run, one after another. With losers = skip only one node does."""
    for run, own in attempts_by_run(record, job).items():
        # If a node fails before it can report the success of an attempt, the attempt counts as lost, and the run is
        # done again.
        ends = [
            attempt.last_ms
            for attempt in own
            if attempt.ended
            and not has_failed(record, attempt.node, attempt.last_ms - SLACK_MS, attempt.last_ms + SLACK_MS)
        ]
        if job.mode == "contend-skip" and ends and own[-1].start_ms > min(ends):
            yield own[-1].start_ms, f"{run} was done, but {own[-1].node} started it again"
        phase = settled_phase(record, job, own[0].slot_ms)
        if phase is None or not record.has_quorum(phase) or has_hung(record, {"run": run}):
            continue
        expected = sorted(record.active_nodes(phase)) if job.mode == "contend" else [own[-1].node]
        if sorted(attempt.node for attempt in own) != expected:
            yield own[0].start_ms, f"{run} ran on {nodes_of(own)} instead of {' '.join(record.active_nodes(phase))}"


def outcome_matches_quorum(record: ClusterRecord, job: Job) -> Violations:
    """A parallel run succeeds if, and only if, enough of its shards succeed for its `quorum`."""
    attempts = attempts_by_run(record, job)
    for row in record.ledgers[job.name]:
        run, own, slot = row["run"], attempts.get(row["run"], []), row["slot"]
        if row["outcome"] in NOT_STARTED:
            continue
        shards = record.shards.get(run, 0)
        expected = {"all": shards, "majority": shards // 2 + 1, "any": 1}[job.quorum]
        done = len({attempt.shard for attempt in own if attempt.ended})
        succeeded = row["outcome"] == "succeeded"
        if succeeded and (not shards or done < expected):
            yield slot, f"{run} succeeded with {done} of {shards} shards, quorum {job.quorum}"
        phase = settled_phase(record, job, slot)
        if phase is None or not record.has_quorum(phase):
            continue
        if not succeeded and done >= expected:
            yield slot, f"{run} is {row['outcome']} with {done} of {shards} shards, quorum {job.quorum}"
        active = record.active_nodes(phase)
        if not has_hung(record, row) and sorted(attempt.node for attempt in own) != sorted(active):
            yield slot, f"{run} ran on {nodes_of(own)} instead of {' '.join(active)}"


def shards_start_together(record: ClusterRecord, job: Job) -> Violations:
    """After the barrier all shards of a run start at the same time."""
    for at_ms, spread_ms in start_spreads(record, job):
        if spread_ms > TOGETHER_MS:
            yield at_ms, f"its shards started {spread_ms:.0f} ms apart, more than {TOGETHER_MS}"


def start_spreads(record: ClusterRecord, job: Job) -> Iterator[tuple[float, float]]:
    """Yield (first start, milliseconds until the last start) of each run, except those that may be late."""
    for own in attempts_by_run(record, job).values():
        if settled_phase(record, job, own[0].slot_ms) is not None:
            yield own[0].start_ms, own[-1].start_ms - own[0].start_ms


def shards_follow_order(record: ClusterRecord, job: Job) -> Violations:
    """Shards run in the order of the job's nodes, and the run stops after a shard that does not finish.

    A node that is killed, and is back within its lease, does its shard again.
    """
    for run, own in attempts_by_run(record, job).items():
        positions = [job.order.index(attempt.node) for attempt in own]
        if positions != sorted(positions):
            yield own[0].start_ms, f"{run} ran on {nodes_of(own)}, not in the job's order"
        if any(not before.ended and before.shard != after.shard for before, after in pairwise(own)):
            yield own[0].start_ms, f"{run} continued after a shard that did not finish"


def tokens_are_unique(record: ClusterRecord) -> Violations:
    """Every token belongs to one attempt."""
    by_token = sorted(record.attempts, key=lambda attempt: attempt.token)
    for token, attempts in groupby(by_token, key=lambda attempt: attempt.token):
        own = list(attempts)
        if len(own) > 1:
            owners = ", ".join(f"{attempt.run} on {attempt.node}" for attempt in own)
            yield own[0].start_ms, f"token {token} was granted to {owners}"


def attempt_numbers_grow(record: ClusterRecord, job: Job) -> Violations:
    """Attempts of a run, or of one shard, never overlap, and their numbers and tokens grow."""
    attempts = sorted(record.attempts_of(job), key=lambda attempt: (attempt.run, attempt.shard, attempt.start_ms))
    for earlier, later in pairwise(attempts):
        if (earlier.run, earlier.shard) != (later.run, later.shard):
            continue
        if later.number <= earlier.number or later.token <= earlier.token:
            yield later.start_ms, f"{later.run}: attempt {later.number} came after attempt {earlier.number}"
        if later.overlapped or later.start_ms <= earlier.last_ms:
            yield later.start_ms, f"{later.run}: attempt {earlier.number} still ran when {later.number} started"


def attempts_by_run(record: ClusterRecord, job: Job) -> dict[str, list[Attempt]]:
    """Return run -> its attempts in the order of their starts."""
    runs: dict[str, list[Attempt]] = {}
    for attempt in record.attempts_of(job):
        runs.setdefault(attempt.run, []).append(attempt)
    return runs


def nodes_of(attempts: list[Attempt]) -> str:
    return " ".join(attempt.node for attempt in attempts)


def has_hung(record: ClusterRecord, row: Row) -> bool:
    return any(hung.run == row["run"] for hung in record.hung)


COMMON_RULES: tuple[Rule, ...] = (
    slots_are_recorded_once,
    no_run_starts_early,
    ledger_matches_attempts,
    slots_run_with_quorum,
    attempts_end_with_the_lease,
)
#: `Job.mode` -> the rules that apply in addition to the common ones.
RULES: dict[str, tuple[Rule, ...]] = {
    "single": (attempts_never_overlap, attempt_numbers_grow),
    "standby": (attempts_never_overlap, attempt_numbers_grow, standby_moves_only_on_failure),
    "turns": (attempts_never_overlap, attempt_numbers_grow, turns_are_fair),
    "slice": (attempts_never_overlap, attempt_numbers_grow, slices_run_on_their_owner),
    "contend": (attempts_never_overlap, attempt_numbers_grow, losers_follow_their_policy),
    # With losers = skip, all contenders record the same run id without a shard number. Each contender counts its own
    # attempts, so the numbers need not grow.
    "contend-skip": (attempts_never_overlap, losers_follow_their_policy),
    "queue": (attempt_numbers_grow, one_item_per_node),
    "sync": (attempt_numbers_grow, outcome_matches_quorum, shards_start_together),
    "async": (attempt_numbers_grow, outcome_matches_quorum),
    "rolling": (attempts_never_overlap, attempt_numbers_grow, outcome_matches_quorum, shards_follow_order),
}
