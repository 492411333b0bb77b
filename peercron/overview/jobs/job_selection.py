"""Searches, counts and sorts all jobs without holding the event loop."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import field
from typing import Final

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.queries.runs.lookups import duration_of_last_run
from peercron.core.queries.runs.packed_runs import decided_ms_of, has_outcome
from peercron.first_use import dataclass
from peercron.formats.api.overview import Condition, FilterQuery, NamespaceCounts, Order
from peercron.overview.jobs.conditions import Unwell, conditions_of
from peercron.overview.jobs.job_search import matcher
from peercron.overview.jobs.job_summaries import RECENT
from peercron.overview.jobs.next_slots import next_slot_of
from peercron.system.cooperative_iteration import in_parts, iterate_cooperatively

#: Number of jobs that one step examines.
PART_JOBS: Final = 200
#: These orders unpack a run or compute a slot for each job, so their steps are smaller.
_SLOW_ORDERS: Final = {Order.TOOK: 5, Order.NEXT: 20}
SORTED_AT_ONCE: Final = 5_000
_RANKS: Final = {condition: min(rank, len(Condition) - 2) for rank, condition in enumerate(Condition)}
_UNWELL: Final = (Condition.FAILING, Condition.OVERDUE)
_HARMLESS: Final = (RunState.SUCCEEDED, RunState.SKIPPED, RunState.CANCELLED)

#: The place of a job in an order: a number, its key, and its uid.
Place = tuple[int, str, str]


@dataclass(slots=True)
class Selection:
    """The jobs that a query selects. `counts` ignores the query's condition."""

    matched: int = 0
    counts: Counter[str] = field(default_factory=Counter)
    namespaces: dict[str, NamespaceCounts] = field(default_factory=dict)
    #: Each part is sorted. Sorting all jobs at once would hold the event loop.
    parts: list[list[Place]] = field(default_factory=list)

    def in_order(self) -> Iterator[str]:
        """Return an iterator over the uids of the jobs."""
        return (uid for _, _, uid in heapq.merge(*self.parts))

    def count(self, namespace: str, conditions: Sequence[Condition]) -> None:
        """Count a selected job."""
        self.matched += 1
        counts = self.namespaces.get(namespace)
        if counts is None:
            counts = self.namespaces[namespace] = {"name": namespace, "jobs": 0, "failing": 0, "overdue": 0}
        counts["jobs"] += 1
        if conditions[0] in _UNWELL:
            counts["failing"] += Condition.FAILING in conditions
            counts["overdue"] += Condition.OVERDUE in conditions


async def select_jobs(
    state: ClusterState, query: FilterQuery, unwell: Unwell, now_ms: int, uids: Iterable[str] | None = None
) -> Selection:
    """Return those of these jobs that the query selects. `uids`: None stands for all jobs."""
    words, selection = query.q.lower().split(), Selection()
    rank_of, wanted, only = _ranking(state, query.order, words, now_ms), query.condition, query.namespace
    parts = in_parts(state.jobs if uids is None else uids, _SLOW_ORDERS.get(query.order, PART_JOBS))
    matches = matcher(words, len(sight_of(state).state.jobs))
    places: list[Place] = []
    async for part in iterate_cooperatively(parts):
        for job in filter(None, map(state.jobs.get, part)):
            definition = job.definition
            if only not in (None, definition.namespace) or (words and not matches(job)):
                continue
            conditions = conditions_of(state, job, unwell)
            for condition in conditions:
                selection.counts[condition] += 1
            if wanted is None or wanted in conditions:
                selection.count(definition.namespace, conditions)
                places.append((rank_of(job, conditions[0]) if rank_of else selection.matched, definition.key, job.uid))
        if len(places) >= SORTED_AT_ONCE:
            selection.parts.append(sorted(places))
            places = []
    selection.parts.append(sorted(places))
    return selection


def _ranking(
    state: ClusterState, order: Order, words: Sequence[str], now_ms: int
) -> Callable[[Job, Condition], int] | None:
    """Return the function that gives a job its rank, the lowest first. None: the jobs keep their order."""
    rankings: dict[Order, Callable[[Job, Condition], int]] = {
        Order.ATTENTION: lambda _, condition: _RANKS[condition],
        Order.MATCH: lambda job, condition: _distance(job, words) * len(Condition) + _RANKS[condition],
        Order.NAME: lambda *_: 0,
        Order.NEXT: lambda job, _: next_slot_of(state, job, now_ms) or INSTANT_MS_MAX,
        Order.LAST: lambda job, _: -max(map(decided_ms_of, state.ledger.get(job.uid, ())[-1:]), default=0),
        Order.TOOK: lambda job, _: 1 if (took_ms := duration_of_last_run(state, job.uid)) is None else -took_ms,
        Order.FAILURES: lambda job, condition: -_failures(state, job) - (RECENT + 1) * (condition is Condition.FAILING),
    }
    return rankings.get(order)


def _distance(job: Job, words: Sequence[str]) -> int:
    """Return 0 if the words are the job's name, 1 if it begins with one, 2 if its key has all of them, else 3."""
    names = (job.definition.name.lower(), job.key.lower())
    if " ".join(words) in names:
        return 0
    if not all(word in names[1] for word in words):
        return 3
    return 1 if names[0].startswith(tuple(words)) else 2


def _failures(state: ClusterState, job: Job) -> int:
    recent = state.ledger.get(job.uid, ())[-RECENT:]
    return sum(not any(has_outcome(packed, outcome) for outcome in _HARMLESS) for packed in recent)
