"""Metrics of the whole cluster. Every node exposes them.

Most gauges come from the replicated state. Counters and histograms count what this node has applied since it started.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from prometheus_client.core import Metric

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import COUNTED_JOBS_MAX
from peercron.core.model.alerts import OUTAGES, ProblemKind
from peercron.core.model.event_statistics import ENDS, REASON_LABELS, WITHOUT_RUN, Statistics
from peercron.core.model.leases import LeaseKind
from peercron.core.model.message_queues import Queue, oldest_ms
from peercron.core.queries.alerts.streaks import last_success_ms
from peercron.core.queries.nodes.late_founders import joined_members, real_problems
from peercron.core.queries.pools.capacity import pool_use
from peercron.core.queries.queues.item_runs import queue_index
from peercron.metrics.families import MS_PER_S, by_one_label, counter, counters, gauge, gauges, histogram
from peercron.views.runs.waiting_runs import items_before_pool
from peercron.views.workers.workers import GROUPS_LISTED, group_views, sum_of

if TYPE_CHECKING:
    from peercron.formats.api.workers import WorkerCounts

#: Only this many queues have samples of their own: those that were created first. The items of all other queues are
#: summed into one sample, whose namespace and queue name are those in OTHER.
QUEUES_SHOWN_MAX: Final = 100
OTHER: Final = ("", "other")
POOLS_SHOWN_MAX: Final = 100
SUCCESSES_SHOWN_MAX: Final = 1_000
#: A queue that was not used since the node started has no index, so counting its in-flight items means scanning it.
#: Only queues with at most this many items are scanned. Larger ones have no in-flight sample until they are used.
ITEMS_COUNTED_MAX: Final = 1_000
#: Once a run of a job has ended, the job has counters for these outcomes, even if they are 0. Prometheus sees no
#: increase in a counter that first appears with the value 1, so it would otherwise miss the job's first failure.
ALWAYS_SHOWN: Final = {"succeeded": 0, "failed": 0}

#: The label of the groups beyond GROUPS_LISTED. No group can have this name.
OTHER_GROUPS: Final = "(other)"


def cluster_metrics(state: ClusterState, statistics: Statistics, now_ms: int) -> Iterator[Metric]:
    """Yield the metrics of the cluster. `now_ms`: wall clock, UTC."""
    yield from _jobs(state, statistics)
    yield _problems(state)
    yield from _runs(state, statistics)
    yield _last_successes(state, statistics)
    yield _repeated_runs(statistics)
    yield from worker_metrics(state)
    yield from _queues(state, statistics, now_ms)
    yield from _locks(state, statistics)
    yield from _pools(state)


def _problems(state: ClusterState) -> Metric:
    open_ones = Counter(problem.kind for problem in real_problems(state))
    samples = {kind.value: open_ones[kind] for kind in ProblemKind if kind not in OUTAGES}
    return gauges("peercron_problems", "Open problems, by kind.", ("problem",), by_one_label(samples))


def _jobs(state: ClusterState, statistics: Statistics) -> Iterator[Metric]:
    paused = len(statistics.paused)
    samples = by_one_label({"active": len(state.jobs) - paused, "paused": paused})
    yield gauges("peercron_jobs", "Jobs, by state.", ("state",), samples)
    yield gauge("peercron_cluster_paused", "1 if the schedules of all jobs are paused.", state.paused)
    yield histogram(
        "peercron_run_start_lateness_seconds",
        "How late the first attempt of a scheduled run starts, not counting the job's jitter.",
        statistics.lateness_ms,
        per_s=MS_PER_S,
    )
    yield counters(
        "peercron_slots_without_run",
        "Slots that were skipped or missed, by reason.",
        ("outcome", "reason"),
        {
            (outcome, word): statistics.slots_without_run[outcome, word]
            for outcome in sorted(WITHOUT_RUN)
            for word in REASON_LABELS
        },
    )


def _runs(state: ClusterState, statistics: Statistics) -> Iterator[Metric]:
    created = dict.fromkeys(("schedule", "hand", "event"), 0) | statistics.created
    yield counters(
        "peercron_runs_created",
        "Runs that were created, by cause. The cause is `hand` if a request created the run. It is `event` if an event "
        "created the run, or if the run repeats an earlier run or flow. It is `schedule` for all other runs, including "
        "later steps of flows.",
        ("by",),
        by_one_label(created),
    )
    ended = {
        (*job, outcome): n for job, ends in statistics.runs.items() for outcome, n in (ALWAYS_SHOWN | ends).items()
    }
    yield counters(
        "peercron_runs_finished",
        f"Runs that have ended, by job and outcome. At most {COUNTED_JOBS_MAX} jobs have their own series; "
        "the rest are summed as `other`.",
        ("namespace", "job_name", "outcome"),
        ended,
    )
    yield gauge("peercron_runs_alive", "Runs and shards that have not ended.", len(state.runs))
    yield gauge(
        "peercron_runs_waiting", "Runs that wait for a node, a pool, a lock or the end of a delay.", len(state.unplaced)
    )
    running = {row.info.name: len(state.live_attempts.get(id_, ())) for id_, row in joined_members(state).items()}
    yield gauges("peercron_attempts_running", "Live attempts, by member.", ("member",), by_one_label(running))
    most = {row.info.name: row.info.runs_max for row in joined_members(state).values()}
    yield gauges(
        "peercron_attempts_max",
        "Maximum number of live attempts on the member: its setting runs_max.",
        ("member",),
        by_one_label(most),
    )
    yield counters(
        "peercron_attempts_finished",
        "Attempts that have ended, by outcome. The outcome `lost` means that the attempt gave no result, "
        "for example because its node failed.",
        ("outcome",),
        by_one_label(dict.fromkeys(sorted(ENDS), 0) | statistics.attempts),
    )
    yield counters(
        "peercron_run_retries",
        "Retries, by the outcome of the previous attempt.",
        ("after",),
        by_one_label(dict.fromkeys(("failed", "lost", "timed_out"), 0) | statistics.retries),
    )
    yield histogram(
        "peercron_attempt_duration_seconds",
        "Time from the start of an attempt to its end.",
        statistics.duration_ms,
        per_s=MS_PER_S,
    )


def _last_successes(state: ClusterState, statistics: Statistics) -> Metric:
    counted = [state.jobs[uid] for label in statistics.runs if (uid := state.job_uids.get("/".join(label)))]
    return gauges(
        "peercron_job_last_success_timestamp_seconds",
        "Unix time of the job's last success, or 0 if its slots have had none. Only for the first "
        f"{SUCCESSES_SHOWN_MAX:,} jobs, and those with their own series in peercron_runs_finished_total.",
        ("namespace", "job_name"),
        {
            (job.definition.namespace, job.definition.name): last_success_ms(state, job) / MS_PER_S
            for job in (*islice(state.jobs.values(), SUCCESSES_SHOWN_MAX), *counted)
            if job.uid in state.ledger
        },
    )


def _repeated_runs(statistics: Statistics) -> Metric:
    return counters(
        "peercron_runs_repeated",
        "Ended runs that began more than once, because an attempt was lost. `certainty` is `certain`, or `possible` if "
        "the attempt was lost before its node reported a start.",
        ("certainty",),
        by_one_label({"certain": statistics.repeated[True], "possible": statistics.repeated[None]}),
    )


def _queues(state: ClusterState, statistics: Statistics, now_ms: int) -> Iterator[Metric]:
    shown = list(islice(state.queues.values(), QUEUES_SHOWN_MAX))
    items = {(queue.namespace, queue.name): float(len(state.items.get(queue.key, ()))) for queue in shown}
    if len(state.queues) > len(shown):
        items[OTHER] = state.item_count - sum(items.values())
    labels = ("namespace", "queue")
    yield gauge("peercron_queues", "Queues.", len(state.queues))
    yield gauges(
        "peercron_queue_items",
        f"Items, by queue. At most {QUEUES_SHOWN_MAX} queues have their own series; the rest are summed as `other`.",
        labels,
        items,
    )
    indexes = {queue: index for queue in shown if (index := _index_of(state, queue)) is not None}
    in_flight = {(queue.namespace, queue.name): float(index.in_flight) for queue, index in indexes.items()}
    yield gauges(
        "peercron_queue_items_in_flight", "Items that were received and are not settled yet.", labels, in_flight
    )
    dead = {
        (queue.namespace, queue.name): float(len(state.items.get(f"{queue.namespace}/{queue.dead_letter_name}", ())))
        for queue in shown
    }
    yield gauges("peercron_queue_dead_letters", "Items in the dead-letter queue of this queue.", labels, dead)
    ages = {(queue.namespace, queue.name): _oldest_age_s(state, queue, now_ms) for queue in shown}
    yield gauges(
        "peercron_queue_oldest_item_age_seconds",
        "Age of the oldest item. An item with a delay counts only after the delay, and its age starts then.",
        labels,
        ages,
    )
    died = statistics.events["queue", "dead_letter"]
    yield counter("peercron_dead_letters", "Items that became dead letters after their last attempt.", died)
    yield gauge("peercron_queue_payload_bytes", "Size of the payloads of all items.", state.item_bytes)


def _index_of(state: ClusterState, queue: Queue) -> Any:
    """Return the queue's index, which holds the item counts, or None if building it would take too long."""
    items = state.items.get(queue.key, {})
    is_cheap = queue.key in state.queue_indexes or len(items) <= ITEMS_COUNTED_MAX
    return queue_index(state, queue.key) if is_cheap else None


def _oldest_age_s(state: ClusterState, queue: Queue, now_ms: int) -> float:
    since_ms = oldest_ms(state.items.get(queue.key, {}).values(), now_ms)
    return (now_ms - since_ms) / MS_PER_S if since_ms is not None else 0.0


def _pools(state: ClusterState) -> Iterator[Metric]:
    sizes, labels = dict(islice(state.pools.items(), POOLS_SHOWN_MAX)), ("pool",)
    about = f"Places of the pool. Only the first {POOLS_SHOWN_MAX} pools have series."
    yield gauges("peercron_pool_size", about, labels, by_one_label(sizes))
    used = {name: pool_use(state, name) for name in sizes}
    yield gauges("peercron_pool_used", "Live attempts of the pool's jobs.", labels, by_one_label(used))
    waiting = {name: len(state.pool_lines.get(name, ())) for name in sizes}
    yield gauges("peercron_pool_waiting", "Runs that wait for a place or for the rate.", labels, by_one_label(waiting))
    items = by_one_label({name: items_before_pool(state, name) for name in sizes})
    yield gauges("peercron_pool_waiting_items", "Items that wait for the pool too, but are no runs yet.", labels, items)


def _locks(state: ClusterState, statistics: Statistics) -> Iterator[Metric]:
    yield gauge(
        "peercron_locks_held", "Locks that are held. A lost lock counts until it is free again.", len(state.lock_grants)
    )
    yield gauge("peercron_lock_waiters", "Requests and runs that wait for a lock.", state.lock_waiting)
    lost = statistics.events["lock", "lost"]
    yield counter(
        "peercron_locks_lost", "How often a holder lost its lock, for example because the lock was not renewed.", lost
    )
    kinds = {kind.value: statistics.leases[kind.value] for kind in LeaseKind}
    yield gauges(
        "peercron_leases",
        "Leases of client sessions, locks, queue deliveries and keys, by kind.",
        ("kind",),
        by_one_label(kinds),
    )
    expired = statistics.events["client", "lost"]
    yield counter("peercron_client_sessions_lost", "Client sessions that expired without being closed.", expired)
    yield gauge("peercron_access_tokens", "Access tokens.", len(state.tokens))
    yield gauge("peercron_keys", "Keys in the shared state.", state.key_count)
    yield counters(
        "peercron_events",
        "Events, by the kind of object (`kind`) and by what happened to the object (`what`).",
        ("kind", "what"),
        statistics.events,
    )


def worker_metrics(state: ClusterState) -> Iterator[Metric]:
    rows = sorted(group_views(state), key=lambda group: group["name"])
    groups: dict[str, WorkerCounts] = {group["name"]: group for group in rows[:GROUPS_LISTED]}
    if len(rows) > GROUPS_LISTED:
        groups[OTHER_GROUPS] = sum_of(rows[GROUPS_LISTED:])
    yield gauges(
        "peercron_workers",
        f"Workers, by group and state: online, stopped or lost. At most {GROUPS_LISTED} groups have their own series; "
        f"the rest are summed as `{OTHER_GROUPS}`.",
        ("group", "state"),
        {
            (name, word): count
            for name, row in groups.items()
            for word, count in (("online", row["online"]), ("stopped", row["stopped"]), ("lost", row["lost"]))
        },
    )
    drained = by_one_label({name: row["drained"] for name, row in groups.items()})
    yield gauges("peercron_workers_drained", "Drained workers, by group.", ("group",), drained)
    running = by_one_label({name: row["running"] for name, row in groups.items()})
    yield gauges("peercron_worker_attempts_running", "Live attempts on workers, by group.", ("group",), running)
    most = by_one_label({name: row["runs_max"] for name, row in groups.items()})
    yield gauges("peercron_worker_attempts_max", "Sum of runs_max of the workers that get new work.", ("group",), most)
