"""Checks of the modes turns, standby, contend and parallel."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Failback, Guarantee, Losers, Quorum
from tests.sim.nodes.checker import HistoryEntry
from tests.sim.nodes.guardian import AttemptRecord, PreparedAttempt
from tests.sim.nodes.host import EPOCH_MS
from tests.sim.nodes.modes.fault_times import CalmPeriod, FaultTimes
from tests.sim.nodes.workload import JobRecord

Found = Iterator[tuple[str, str]]

#: How long the cluster may take to learn that an attempt has started or ended.
ON_ITS_WAY_S = 2.0
#: Without faults, the first and the last of the shards that start together are at most this far apart.
TOGETHER_S = 1.0
#: The longest delay of a failback after many failures, as a multiple of `failback_after_ms`.
FLAPS_AT_MOST = 32
#: All nodes know of a failed health check within this time.
VERDICT_S = 12.0


def of_job(record: JobRecord, ran: Iterable[AttemptRecord]) -> list[AttemptRecord]:
    return [one for one in ran if one.run_id.startswith(f"{record.uid}/")]


def of_runs(ran: Iterable[AttemptRecord]) -> dict[str, list[AttemptRecord]]:
    """Return run id -> its attempts, including those of its shards."""
    found: dict[str, list[AttemptRecord]] = defaultdict(list)
    for one in ran:
        found[one.run_id.partition("#")[0]].append(one)
    return found


def in_calm(ran: Iterable[AttemptRecord], calm: CalmPeriod) -> list[AttemptRecord]:
    """Return the attempts that started in a calm period, in the order of their fencing tokens."""
    inside = (one for one in ran if calm.has(one.start_s, one.start_s + ON_ITS_WAY_S))
    return sorted(inside, key=lambda one: one.token)


def at_s(line: HistoryEntry) -> float:
    return (line.slot_ms - EPOCH_MS) / 1_000


# Turns.


def check_turns(
    record: JobRecord, ran: Iterable[AttemptRecord], fault_times: FaultTimes, hosts: Sequence[str]
) -> Found:
    """Check that in a cluster of n nodes, n consecutive starts are on n different nodes while there are no faults."""
    mine = of_job(record, ran)
    for calm in fault_times.calms:
        inside = in_calm(mine, calm)
        for first in range(len(inside) - len(hosts) + 1):
            some = inside[first : first + len(hosts)]
            if len({one.host for one in some}) < len(hosts):
                yield "turns", f"{record.key}: a node had two turns in {[(one.host, one.token) for one in some]}"
                break


# Standby.


def check_standby(record: JobRecord, ran: Iterable[AttemptRecord], fault_times: FaultTimes) -> Found:
    """Check that without faults the job stays on its node, or fails back to a node earlier in its list."""
    definition = record.definitions[0].what
    # Only first attempts count. A retry on another node does not move the job.
    order, mine = definition.nodes, [one for one in of_job(record, ran) if one.n == 1]
    back_s = definition.failback_after_ms / 1_000 * FLAPS_AT_MOST + ON_ITS_WAY_S
    for calm in fault_times.calms:
        inside = in_calm(mine, calm)
        places = [order.index(one.host) for one in inside]
        for earlier, later in pairwise(places):
            if later > earlier or (later < earlier and definition.failback is Failback.NEVER):
                yield "standby", f"{record.key} moved from {order[earlier]} to {order[later]} (of {order}) in {calm}"
        late = [place for one, place in zip(inside, places, strict=True) if one.start_s > calm.from_s + back_s]
        if definition.failback is Failback.AUTO and any(late):
            yield "no failback", f"{record.key}: still on {order[max(late)]} in {calm}, although {order[0]} is healthy"


def check_checked(
    record: JobRecord,
    ran: Iterable[AttemptRecord],
    fault_times: FaultTimes,
    outages: Iterable[tuple[str, float, float]],
) -> Found:
    """Check that a node with a failed health check gets no runs."""
    mine = of_job(record, ran)
    for host, from_s, to_s in outages:
        late = (one for one in mine if one.host == host and from_s + VERDICT_S < one.start_s < to_s)
        for one in late:
            if fault_times.calm_at(one.start_s - VERDICT_S, one.start_s) is not None:
                yield "unhealthy node", f"{record.key}: {one} started, but its service was broken since {from_s:.3f}s"


# Contend.


def check_contend(
    record: JobRecord,
    lines: Iterable[HistoryEntry],
    ran: Iterable[AttemptRecord],
    fault_times: FaultTimes,
    hosts: Sequence[str],
) -> Found:
    """Check that only one node at a time runs the job, that tokens grow, and that the losers wait or skip the slot."""
    definition, mine = record.definitions[0].what, of_job(record, ran)
    yield from one_at_a_time(record.key, mine)
    once = definition.guarantee is Guarantee.AT_MOST_ONCE
    runs = of_runs(mine)
    for line in lines:
        of_run = runs.get(line.run_id, [])
        yield from _outcome_of_contest(line, of_run)
        if once and max(Counter(one.run_id for one in of_run).values(), default=0) > 1:
            yield "at most once", f"{line.run_id} started {len(of_run)} times"
        if not of_run or not _whole_in_calm(line, of_run, fault_times):
            continue
        if definition.losers is Losers.SKIP and sum(one.succeeded for one in of_run) > 1:
            yield "losers", f"{line.run_id}: more than one contender succeeded: {of_run}"
        all_done = definition.losers is Losers.WAIT and line.outcome in ("succeeded", "failed")
        if all_done and sorted(one.host for one in of_run) != sorted(hosts):
            yield "losers", f"{line.run_id} ran on {[one.host for one in of_run]} instead of once on each node"


def _outcome_of_contest(line: HistoryEntry, of_run: Sequence[AttemptRecord]) -> Found:
    if line.outcome == "succeeded" and not any(one.succeeded for one in of_run):
        yield "not succeeded", f"{line.run_id} succeeded, but none of its attempts did: {of_run}"
    if line.outcome in ("skipped", "missed") and of_run:
        yield "ran", f"{line.run_id} is {line.outcome} ({line.reason}), but it ran"


def on_one_host(ran: Iterable[AttemptRecord]) -> Found:
    """Check that no two of these attempts are alive on different hosts at the same time."""
    longest: dict[str, AttemptRecord] = {}
    for one in sorted(ran, key=lambda one: one.start_s):
        for other in longest.values():
            if other.host != one.host and one.start_s < other.end_s:
                yield "two hosts", f"{other} was alive when {one} started"
        longest[one.host] = max(longest.get(one.host, one), one, key=lambda each: each.end_s)


def one_at_a_time(what: str, ran: Iterable[AttemptRecord]) -> Found:
    last: AttemptRecord | None = None
    for one in sorted(ran, key=lambda one: one.start_s):
        if last is not None and one.start_s < last.end_s:
            yield "two at once", f"{what}: {last} was alive when {one} started"
        if last is not None and one.token <= last.token:
            yield "token", f"{what}: {one} came after {last}, but its token is not larger"
        last = one if last is None or one.end_s >= last.end_s else last


def _whole_in_calm(line: HistoryEntry, of_run: Sequence[AttemptRecord], fault_times: FaultTimes) -> bool:
    """Return whether the whole run was within one calm period."""
    begun_s = min(at_s(line), *(one.start_s for one in of_run))
    return fault_times.calm_at(begun_s - 1.0, max(one.end_s for one in of_run) + ON_ITS_WAY_S) is not None


# Parallel.


def needed(quorum: Quorum, shards: int) -> int:
    return {Quorum.ALL: shards, Quorum.MAJORITY: shards // 2 + 1, Quorum.ANY: 1}[quorum]


def check_parallel(
    record: JobRecord,
    lines: Iterable[HistoryEntry],
    ran: Iterable[AttemptRecord],
    held: Iterable[PreparedAttempt],
    fault_times: FaultTimes,
    hosts: Sequence[str],
) -> Found:
    """Check that the outcome matches the quorum, and that the shards start together or in order as the job requires."""
    definition, runs = record.definitions[0].what, of_runs(of_job(record, ran))
    prepared: dict[str, list[PreparedAttempt]] = defaultdict(list)
    for one in held:
        prepared[one.run_id.partition("#")[0]].append(one)
    for line in lines:
        of_run = runs.get(line.run_id, [])
        yield from _ran_well(line, of_run, definition, fault_times, hosts)
        if definition.sync:
            yield from _barrier(line.run_id, of_run, prepared[line.run_id], definition, fault_times)
        if definition.order:
            yield from _order(line.run_id, of_run, definition)


def _ran_well(
    line: HistoryEntry,
    of_run: Sequence[AttemptRecord],
    definition: Definition,
    fault_times: FaultTimes,
    hosts: Sequence[str],
) -> Found:
    if line.outcome in ("skipped", "missed", "succeeded") and not of_run:
        if line.outcome == "succeeded":
            yield "not succeeded", f"{line.run_id}: no shard ran"
        return
    if not of_run:
        return
    shards = of_run[0].shards
    yield from _once_each(line, of_run, fault_times)
    done = list({one.shard: one for one in of_run if one.succeeded}.values())
    enough = needed(definition.quorum, shards)
    if line.outcome == "succeeded" and len(done) < enough:
        yield "quorum", f"{line.run_id} succeeded with {len(done)} of {shards} shards (quorum = {definition.quorum})"
    known = [one for one in done if fault_times.calm_at(one.start_s, one.end_s + ON_ITS_WAY_S) is not None]
    if line.outcome not in ("succeeded", "cancelled") and len(known) >= enough:
        yield "quorum", f"{line.run_id} is {line.outcome}, but {len(known)} of {shards} shards succeeded"
    wanted = definition.count or len(definition.order) or len(hosts)
    if shards != min(wanted, len(hosts)) and _whole_in_calm(line, of_run, fault_times):
        yield "shards", f"{line.run_id} has {shards} shards instead of {min(wanted, len(hosts))}, without any fault"


def _once_each(line: HistoryEntry, of_run: Sequence[AttemptRecord], fault_times: FaultTimes) -> Found:
    """Check that without faults no node gets two shards, and no shard gets two attempts.

    Even with faults, the attempts of one node do not overlap, and neither do the attempts of one shard.
    """
    by_host = sorted(of_run, key=lambda one: (one.host, one.start_s))
    for earlier, later in pairwise(by_host):
        is_calm = fault_times.calm_at(earlier.start_s, later.start_s) is not None
        if earlier.host == later.host and (later.start_s < earlier.end_s or is_calm):
            yield "shards", f"{line.run_id}: a node has two shards: {earlier}, {later}"
    by_shard = sorted(of_run, key=lambda one: (one.shard, one.start_s))
    for earlier, later in pairwise(by_shard):
        if earlier.shard != later.shard:
            continue
        if later.start_s < earlier.end_s:
            yield "shards", f"{line.run_id}: {later} started before the end of {earlier}"
        if fault_times.calm_at(earlier.start_s, later.start_s) is not None:
            yield "shards", f"{line.run_id}: {later} repeats {earlier} without any fault"


def _barrier(
    run_id: str,
    of_run: Sequence[AttemptRecord],
    prepared: Sequence[PreparedAttempt],
    definition: Definition,
    fault_times: FaultTimes,
) -> Found:
    """Check that no shard starts before enough shards are prepared, and that the prepared shards start together."""
    for one in of_run:
        ready = {held.run_id for held in prepared if held.at_s <= one.start_s}
        if len(ready) < needed(definition.quorum, one.shards):
            yield "barrier", f"{one} started, but only {sorted(ready)} were prepared"
    starts = [one.start_s for one in of_run]
    if not starts or fault_times.calm_at(min(starts) - 1.0, max(starts) + ON_ITS_WAY_S) is None:
        return
    if max(starts) - min(starts) > TOGETHER_S:
        yield "barrier", f"{run_id}: its shards started {max(starts) - min(starts):.3f}s apart, not together"
    if len(of_run) < needed(definition.quorum, of_run[0].shards):
        yield "barrier", f"{run_id}: only {[one.host for one in of_run]} started"


def _order(run_id: str, of_run: Sequence[AttemptRecord], definition: Definition) -> Found:
    """Check that the shards run in the order of the job, one by one, and stop after a failure unless quorum = any."""
    by_shard = sorted(of_run, key=lambda one: (one.shard, one.start_s))
    places = [definition.order.index(one.host) for one in by_shard]
    if places != sorted(places):
        yield "order", f"{run_id} ran on {[one.host for one in by_shard]}, but the order is {definition.order}"
    for earlier, later in pairwise(by_shard):
        if later.start_s < earlier.end_s:
            yield "order", f"{run_id}: {later} started before the end of {earlier}"
    if definition.quorum is not Quorum.ANY:
        last = by_shard[-1].shard if by_shard else -1
        succeeded = {one.shard for one in by_shard if one.succeeded}
        missing = [shard for shard in range(last) if shard not in succeeded]
        if missing:
            yield "order", f"{run_id}: shard {last} ran, although {missing} did not succeed"


def runs_follow(record: JobRecord, ran: Iterable[AttemptRecord]) -> Found:
    """Check that the runs of a parallel job do not overlap."""
    last_id, last_end_s = "", 0.0
    runs: Mapping[str, list[AttemptRecord]] = of_runs(of_job(record, ran))
    for run_id, of_run in sorted(runs.items(), key=lambda item: min(one.start_s for one in item[1])):
        if min(one.start_s for one in of_run) < last_end_s:
            yield "overlap", f"{record.key}: {last_id} was alive when {run_id} started"
        end_s = max(one.end_s for one in of_run)
        if end_s >= last_end_s:
            last_id, last_end_s = run_id, end_s
