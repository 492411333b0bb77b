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
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.runs import RunState
from peercron.core.model.task_kinds import ApplicationTask, CommandTask
from peercron.core.model.triggers import CronTrigger, EventTrigger, EveryTrigger, HookTrigger, QueueTrigger
from peercron.core.queries.runs.lookups import duration_of_last_run
from peercron.core.queries.runs.packed_runs import decided_ms_of, has_outcome
from peercron.first_use import dataclass
from peercron.formats.api.overview import Condition, FilterQuery, NamespaceCounts, Order
from peercron.formats.jobspec.schedules.in_words import trigger_in_words
from peercron.overview.jobs.conditions import Unwell, conditions_of
from peercron.overview.jobs.job_summaries import RECENT, task_text
from peercron.overview.jobs.next_slots import next_slot_of
from peercron.system.cooperative_iteration import in_parts, iterate_cooperatively
from peercron.system.redaction.credentials import without_passwords
from peercron.units import format_duration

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


# Decides which jobs have the words of a search.

#: The searched texts of at most this many jobs are kept, because a page searches again after each key.
TEXTS_KEPT: Final = 20_000
#: The field in a word such as "tag:night" -> whether a definition has the value.
_FIELDS: Final[dict[str, Callable[[Definition, str], bool]]] = {
    "tag": lambda definition, value: any(not value or tag.lower() == value for tag in definition.tags),
    "owner": lambda definition, value: value in definition.owner.lower(),
    "namespace": lambda definition, value: value in ("", definition.namespace.lower()),
}
#: Job uid -> a definition of the job, and its text.
_texts: dict[str, tuple[Definition, str]] = {}


def matcher(words: Sequence[str], job_count: int) -> Callable[[Job], bool]:
    """Return the function that says whether a job has each of these words, which are in lower case."""
    if len(_texts) > job_count:  # some are those of deleted jobs
        _texts.clear()
    parts = [word.partition(":") for word in words]
    of_fields = [(_FIELDS[name], value) for name, colon, value in parts if colon and name in _FIELDS]
    plain = [name + colon + value for name, colon, value in parts if not colon or name not in _FIELDS]

    def matches(job: Job) -> bool:
        for has_value, value in of_fields:
            if not has_value(job.definition, value):
                return False
        return not plain or all(map(_text_of(job).__contains__, plain))

    return matches


def _text_of(job: Job) -> str:
    kept = _texts.get(job.uid)
    if kept is not None and kept[0] is job.definition:
        return kept[1]
    text = _searched_text(job.definition)
    if kept is not None or len(_texts) < TEXTS_KEPT:
        _texts[job.uid] = (job.definition, text)
    return text


def _searched_text(definition: Definition) -> str:
    task, trigger = definition.task, definition.trigger
    parts = [definition.key, definition.description, definition.owner, definition.mode]
    parts += (*definition.tags, *definition.after)
    if isinstance(task, CommandTask) and not task.container:
        # `task_text` quotes the arguments, which takes long.
        parts += (task.shell, *task.argv, task.script)
    else:
        parts += (task_text(task), task.schedule if isinstance(task, ApplicationTask) else "")
    if isinstance(trigger, CronTrigger):
        parts += (*trigger.expressions, trigger.timezone)
    elif isinstance(trigger, EventTrigger | QueueTrigger):
        parts.append(trigger.name)
    elif isinstance(trigger, EveryTrigger):
        parts += (trigger_in_words(trigger), format_duration(trigger.every_ms))
    else:
        parts.append("webhook" if isinstance(trigger, HookTrigger) else trigger_in_words(trigger))
    return " ".join(map(without_passwords, parts)).lower()
