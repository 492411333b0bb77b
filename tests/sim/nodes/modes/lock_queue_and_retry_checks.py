"""Checks of pools, locks, queues, conditions, job order and retries."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

from peercron.core.limits import CLOCK_BOUND_MS
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Backoff, Require, RetryOn
from tests.sim.nodes.checker import NEVER_STARTED, HistoryEntry
from tests.sim.nodes.guardian import AttemptRecord
from tests.sim.nodes.modes.client_programs import VISIBILITY_MS, ConditionWriter, Delivery, Hold
from tests.sim.nodes.modes.fault_times import FaultTimes
from tests.sim.nodes.modes.mode_checks import ON_ITS_WAY_S, at_s, of_job
from tests.sim.nodes.workload import JobRecord

Found = Iterator[tuple[str, str]]

#: Rounding and clock rates may shorten a pause between attempts by this much.
PAUSE_SLACK_S = 0.3


def most_at_once(spans: Iterable[tuple[float, float]]) -> int:
    """Return the largest number of spans that overlap. A span that ends when another begins does not overlap it."""
    changes = sorted(change for from_s, to_s in spans for change in ((from_s, 1), (to_s, -1)))
    most = now = 0
    for _, by in changes:
        now += by
        most = max(most, now)
    return most


def check_limit(kind: str, what: str, ran: Iterable[AttemptRecord], limit: int) -> Found:
    most = most_at_once((one.start_s, one.end_s) for one in ran)
    if limit and most > limit:
        yield kind, f"{what}: {most} attempts were alive at once, the limit is {limit}"


def check_crowd(record: JobRecord, ran: Iterable[AttemptRecord], hosts: Iterable[str]) -> Found:
    limits, mine = record.definitions[0].what.concurrency, of_job(record, ran)
    yield from check_limit("per job", record.key, mine, limits.per_job)
    for host in hosts:
        there = [one for one in mine if one.host == host]
        yield from check_limit("per node", f"{record.key} on {host}", there, limits.per_node)


# Locks held by clients.


def check_holds(holds: Sequence[Hold], permits: Mapping[str, int]) -> Found:
    """Check that a lock never has too many holders, and that fencing tokens are unique and grow."""
    owners: dict[int, str] = {}
    for hold in holds:
        if owners.setdefault(hold.token, hold.client) != hold.client:
            yield "token twice", f"{hold} and {owners[hold.token]}"
    for lock, limit in permits.items():
        mine = sorted((hold for hold in holds if hold.lock == lock), key=lambda hold: hold.from_s)
        most = most_at_once((hold.from_s, hold.to_s) for hold in mine)
        if most > limit:
            yield "lock", f"{lock} was held by {most} at once, the limit is {limit}: {_crowded(mine)}"
        for earlier, later in pairwise(mine):
            if later.asked_s > earlier.from_s and later.token < earlier.token:
                yield "token", f"{later} came after {earlier}, but its token is smaller"


def _crowded(holds: Sequence[Hold]) -> list[Hold]:
    return next(([a, b] for a, b in pairwise(holds) if b.from_s < a.to_s), [])


# Queues.


def check_mail(put: Mapping[str, Sequence[str]], deliveries: Iterable[Delivery]) -> Found:
    """Check that no item is lost or delivered to two consumers at once, and that groups keep their order."""
    by_item: dict[str, list[Delivery]] = defaultdict(list)
    for delivery in sorted(deliveries, key=lambda each: each.token):
        by_item[delivery.item].append(delivery)
    for items in put.values():
        for item in items:
            yield from _check_item(item, by_item.get(item, []))
        for earlier, later in pairwise(items):
            yield from _check_order(by_item.get(earlier, []), by_item.get(later, []))


def _check_item(item: str, deliveries: Sequence[Delivery]) -> Found:
    acked = [delivery for delivery in deliveries if delivery.acked]
    if len(acked) > 1:
        yield "acknowledged twice", f"{acked}"
    if not any(delivery.acked or (delivery.ack_call_s and delivery.acked is None) for delivery in deliveries):
        yield "item lost", f"{item} was put, nobody acknowledged it, and the queue is empty: {deliveries}"
    for earlier, later in pairwise(deliveries):
        if earlier.acked:
            yield "delivered after ack", f"{later} came after the acknowledged {earlier}"
        if not earlier.nacked and later.ret_s < earlier.call_s + VISIBILITY_MS / 1_000:
            yield "two consumers", f"{later} came before {earlier} was over"


def _check_order(earlier: Sequence[Delivery], later: Sequence[Delivery]) -> Found:
    """Check that an item is delivered only after the previous item of its group is done."""
    done_s = min((d.ack_call_s for d in earlier if d.ack_call_s is not None and d.acked is not False), default=None)
    if later and (done_s is None or later[0].ret_s < done_s):
        yield "group order", f"{later[0]} came before the end of {list(earlier)}"


def check_fed(record: JobRecord, lines: Iterable[HistoryEntry], count: int) -> Found:
    """Check that there are as many successful runs as items."""
    done = sum(line.outcome == "succeeded" for line in lines)
    if done != count:
        yield "items", f"{record.key}: {done} runs succeeded for {count} items"


# Conditions.


def check_condition(record: JobRecord, lines: Sequence[HistoryEntry], stock: ConditionWriter, holds: range) -> Found:
    """Check that the job ran once each time the condition became true. Revisions give the order of the writes."""
    crossed = crossings(stock, holds)
    if not crossed - stock.unknown <= len(lines) <= crossed + stock.unknown:
        times = f"{crossed} times, and {stock.unknown} writes have an unknown outcome"
        yield "condition", f"{record.key}: {len(lines)} slots, but the condition became true {times}"


def crossings(stock: ConditionWriter, holds: range) -> int:
    values = [value in holds for _, value in sorted(stock.written)]
    return sum(now and not before for before, now in pairwise([False, *values]))


# Order of dependent jobs.


def check_after(
    record: JobRecord,
    lines: Mapping[str, Sequence[HistoryEntry]],
    records: Sequence[JobRecord],
    ran: Sequence[AttemptRecord],
) -> Found:
    """Check that the nth run of a job starts after each of its upstream jobs has ended n times.

    A job with a single upstream job has one slot for each upstream slot, even if the upstream slot got no run.
    """
    definition = record.definitions[0].what
    upstreams = [one for one in records if one.key in definition.after]
    starts = sorted({one.run_id: one.start_s for one in sorted(of_job(record, ran), key=_latest)}.values())
    ends = [_ends(upstream, definition, lines.get(upstream.uid, ()), ran) for upstream in upstreams]
    for upstream, ended in zip(upstreams, ends, strict=True):
        for n, start_s in enumerate(starts):
            if n >= len(ended) or start_s < ended[n]:
                yield (
                    "after",
                    f"{record.key}: start {n + 1} at {start_s:.3f}s, but {upstream.key} had ended only {n} times",
                )
                break
    mine = [line for line in lines.get(record.uid, ()) if not line.manual]
    if len(upstreams) == 1:
        caused = lines.get(upstreams[0].uid, ())
        # Upstream slots from before the creation of this job may have ended too early to trigger it. If the
        # leader's clock is ahead, a slot is fired before its time.
        early = sum(at_s(line) <= record.definitions[0].ack_s + CLOCK_BOUND_MS / 1_000 for line in caused)
        if not len(caused) - early <= len(mine) <= len(caused):
            yield "after", f"{record.key}: {len(mine)} slots, but {upstreams[0].key} ended {len(caused)} times"


def _latest(one: AttemptRecord) -> float:
    return -one.start_s


def _ends(
    upstream: JobRecord, definition: Definition, lines: Iterable[HistoryEntry], ran: Iterable[AttemptRecord]
) -> list[float]:
    """Return the sorted end times of the upstream runs that start the job. A run without an attempt gets the time 0."""
    ended: dict[str, float] = defaultdict(float)
    for one in of_job(upstream, ran):
        ended[one.run_id] = max(ended[one.run_id], one.end_s if one.succeeded or not _needs(definition) else 0.0)
    return sorted(ended[line.run_id] for line in lines if _starts(definition, line))


def _needs(definition: Definition) -> bool:
    """Return whether only successful upstream runs start the job."""
    return definition.require in (Require.ALL_SUCCEEDED, Require.ANY_SUCCEEDED)


def _starts(definition: Definition, line: HistoryEntry) -> bool:
    if line.outcome in NEVER_STARTED:
        return False
    if definition.require is Require.ANY_FAILED:
        return line.outcome != "succeeded"
    return not _needs(definition) or line.outcome == "succeeded"


# Retries.


def check_retried(
    record: JobRecord, lines: Iterable[HistoryEntry], ran: Iterable[AttemptRecord], fault_times: FaultTimes
) -> Found:
    """Check the number of attempts, the pause before each retry, and the node of each retry."""
    definition = record.definitions[0].what
    by_run: dict[str, list[AttemptRecord]] = defaultdict(list)
    for one in of_job(record, ran):
        by_run[one.run_id].append(one)
    for line in lines:
        tries = sorted(by_run.get(line.run_id, ()), key=lambda one: one.n)
        failures = sum(one.failed for one in tries)
        # If an attempt fails before it notices its cancellation, the run has failed, but gets no retry.
        is_cancelled = line.run_id in record.cancelled
        if line.outcome == "failed" and failures <= definition.retry.max and not is_cancelled:
            yield "given up", f"{line.run_id} was given up after {failures} of {definition.retry.max + 1} attempts"
        yield from _check_pauses(tries, definition, fault_times)


def _check_pauses(tries: Sequence[AttemptRecord], definition: Definition, fault_times: FaultTimes) -> Found:
    for earlier, later in pairwise(tries):
        if not earlier.failed or fault_times.calm_at(tries[0].start_s, later.start_s + ON_ITS_WAY_S) is None:
            continue
        nth = Counter(one.failed for one in tries if one.n <= earlier.n)[True]
        pause_s = _pause_s(definition, nth)
        if later.start_s - earlier.end_s < pause_s - PAUSE_SLACK_S:
            yield "backoff", f"{later} came {later.start_s - earlier.end_s:.3f}s after {earlier}, not {pause_s}s"
        wrong = {RetryOn.OTHER_NODE: later.host == earlier.host, RetryOn.SAME_NODE: later.host != earlier.host}
        if wrong.get(definition.retry.on):
            yield "retry", f"{later} ran on the wrong node after {earlier} (retry.on = {definition.retry.on})"


def _pause_s(definition: Definition, nth: int) -> float:
    retry = definition.retry
    factor = {Backoff.FIXED: 1, Backoff.LINEAR: nth, Backoff.EXPONENTIAL: 2 ** (nth - 1)}[retry.backoff]
    pause_s = min(retry.cap_ms, retry.base_ms * factor) / 1_000
    return pause_s / 2 if retry.jitter else pause_s
