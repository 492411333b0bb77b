"""The limits that all namespaces share: who uses them, and what a refusal or `doctor` says of that."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sized
from itertools import islice
from operator import attrgetter
from typing import Final, NamedTuple

from peercron.access.rights import Rights, namespace_of_pattern, rights_from
from peercron.core import limits
from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import Scope
from peercron.core.queries.jobs.jobs_by_topic import CHECKED
from peercron.core.queries.namespaces import namespace_of_resource, namespace_of_uid
from peercron.core.reasons import parts_of, words
from peercron.views.findings import Finding, note, warning
from peercron.views.name_lists import first_names

#: `doctor` warns of a limit of which this share is used.
WARNED_SHARE: Final = 0.9
#: The sizes of the items of all queues are estimated from about this many.
ITEMS_MEASURED: Final = 50_000

#: Namespace -> how much it uses. The namespace "" stands for what belongs to none.
Usage = Counter[str]


class SharedLimit(NamedTuple):
    #: The unit of `most`, in the plural.
    noun: str
    most: int
    #: The scope that can make room in a namespace, and how.
    scope: Scope
    advice: str
    usage: Callable[[ClusterState], Usage]
    #: Returns the use of all namespaces together, quickly. None: `usage` is quick.
    total: Callable[[ClusterState], int] | None = None


def _summed(amounts: Iterable[tuple[str, int]]) -> Usage:
    """Add up pairs of (namespace or "namespace/name", amount)."""
    usage = Usage()
    for key, amount in amounts:
        usage[key.partition("/")[0]] += amount
    return +usage


def _rows(table: Mapping[str, Sized]) -> Usage:
    return _summed((key, len(rows)) for key, rows in table.items())


def _names(keys: Iterable[str]) -> Usage:
    return Usage(key.partition("/")[0] for key in keys)


def _listeners(state: ClusterState, topic: str = CHECKED) -> Usage:
    return Usage(namespace_of_uid(state, uid) for uid in state.listening.get(topic, ()))


def _silences(state: ClusterState) -> Usage:
    return Usage(
        namespace_of_pattern(pattern) for pattern, row in state.silences.items() if row.until_ms > state.now_ms
    )


def _secret_bytes(state: ClusterState) -> Usage:
    return _summed((name, each.ciphertext.weight) for name, rows in state.secrets.items() for each in rows.values())


def _item_bytes(state: ClusterState) -> Usage:
    step = state.item_count // ITEMS_MEASURED + 1
    samples = (
        (key, len(rows), [item.size for item in islice(rows.values(), 0, None, step)])
        for key, rows in state.items.items()
    )
    return _summed((key, max(1, count * sum(sizes) // len(sizes))) for key, count, sizes in samples if sizes)


def _payload_bytes(state: ClusterState) -> Usage:
    """Return the payload bytes of live runs by namespace. The cluster drops other payloads when it needs room."""
    payloads = state.payloads.items()
    return _summed((namespace_of_uid(state, run_id), each.weight) for run_id, each in payloads if run_id in state.runs)


def _workers(state: ClusterState) -> Usage:
    teams = {group: name for name, row in state.namespaces.items() for group in row.workers}
    return Usage(teams.get(worker.group, "") for worker in state.workers.values())


#: Code of a refusal -> its limit. Only administrators can reach the limits of tokens, channels, namespaces and members.
LIMITS: Final[dict[str, SharedLimit]] = {
    "too_many_jobs": SharedLimit(
        "jobs", limits.JOBS_MAX, Scope.JOBS, "delete jobs", lambda s: _names(s.job_uids), lambda s: len(s.jobs)
    ),
    "too_many_checked_jobs": SharedLimit(
        "jobs with checks or probes", limits.CHECKED_JOBS_MAX, Scope.JOBS, "remove checks or probes", _listeners
    ),
    "too_many_silences": SharedLimit(
        "silences",
        limits.SILENCES_MAX,
        Scope.RUN,
        "end a silence with `peercron alert silence PATTERN --for 0s`",
        _silences,
    ),
    "too_many_pools": SharedLimit(
        "pools", limits.POOLS_MAX, Scope.JOBS, "delete pools", lambda s: Usage(map(namespace_of_resource, s.pools))
    ),
    "too_many_calendars": SharedLimit(
        "calendars",
        limits.CALENDARS_MAX,
        Scope.JOBS,
        "delete calendars",
        lambda s: Usage(map(namespace_of_resource, s.calendars)),
    ),
    "secrets_full": SharedLimit(
        "bytes of secrets",
        limits.SECRETS_WEIGHT_MAX,
        Scope.JOBS,
        "delete secrets with `peercron secret rm`",
        _secret_bytes,
        attrgetter("secrets_weight"),
    ),
    "too_many_keys": SharedLimit(
        "keys", limits.KEYS_MAX, Scope.DATA, "delete keys", lambda s: _rows(s.keys), attrgetter("key_count")
    ),
    "too_many_queues": SharedLimit(
        "queues", limits.QUEUES_MAX, Scope.DATA, "delete queues", lambda s: _names(s.queues)
    ),
    "too_many_items": SharedLimit(
        "items in queues",
        limits.ITEMS_MAX,
        Scope.DATA,
        "receive or purge items",
        lambda s: _rows(s.items),
        attrgetter("item_count"),
    ),
    "too_many_item_bytes": SharedLimit(
        "bytes in queues",
        limits.ITEMS_BYTES_MAX,
        Scope.DATA,
        "receive or purge items",
        _item_bytes,
        attrgetter("item_bytes"),
    ),
    "too_many_locks": SharedLimit(
        "locks", limits.LOCKS_MAX, Scope.DATA, "release locks", lambda s: _names(s.locks), lambda s: len(s.locks)
    ),
    "too_many_waiters": SharedLimit(
        "waiters for locks",
        limits.LOCK_WAITING_MAX,
        Scope.DATA,
        "let fewer clients wait",
        lambda s: _rows(s.lock_waiters),
        attrgetter("lock_waiting"),
    ),
    "too_many_leases": SharedLimit(
        "leases",
        limits.LEASES_MAX,
        Scope.DATA,
        "end client sessions, locks, deliveries or keys with a ttl",
        lambda s: Usage(map(attrgetter("namespace"), s.leases.values())),
        lambda s: len(s.leases),
    ),
    "too_many_schedulers": SharedLimit(
        "schedulers of applications",
        limits.SCHEDULERS_MAX,
        Scope.DATA,
        "stop schedulers",
        lambda s: Usage(s.schedulers.values()),
    ),
    "too_many_payload_bytes": SharedLimit(
        "bytes of webhook payloads", limits.PAYLOADS_BYTES_MAX, Scope.RUN, "let runs with payloads end", _payload_bytes
    ),
    "too_many_workers": SharedLimit(
        "workers",
        limits.WORKERS_MAX,
        Scope.JOBS,
        "remove workers that are gone with `peercron worker remove`",
        _workers,
    ),
}


def limit_of(reason: str) -> SharedLimit | None:
    """Return the shared limit for which `apply` has refused a command with this coded reason, or None."""
    match parts_of(reason):
        case ["too_many_resources", noun, *_]:
            return LIMITS.get(f"too_many_{noun}s") if noun in ("pool", "calendar") else None
        case ["too_many_listeners", most, topic]:
            noun, advice = f"jobs that wait for {topic}", "let fewer jobs wait for it"
            return SharedLimit(noun, int(most), Scope.JOBS, advice, lambda state: _listeners(state, topic))
        case [code, *_]:
            return LIMITS.get(code)
        case _:
            return None


def refusal_at_limit(reason: str, limit: SharedLimit, usage: Usage, rights: Rights) -> str:
    """Return the sentence of a refusal for a caller. Only a reader of the whole cluster learns who uses the limit."""
    own = [namespace for namespace in usage if rights.has(limit.scope, namespace)]
    users = f"; it is used by {_largest(usage)}" if rights.has(Scope.READ) and _has_teams(usage) else ""
    if len(own) == len(usage):
        return words(reason) + users
    full = f"no room for more {limit.noun}: the cluster's limit is {limit.most}, and others use it{' too' * bool(own)}"
    return (
        f"{full}{users}; {f'{limit.advice}, or ' * bool(own)}ask an administrator, who sees them in `peercron doctor`"
    )


def refusal_of_worker(state: ClusterState, reason: str, group: str) -> str:
    """Return the reason for a worker that may not join a group. A team's worker gets the sentence for its team."""
    teams = [(Scope.JOBS, name) for name, row in state.namespaces.items() if group in row.workers]
    limit = limit_of(reason) if teams else None
    return refusal_at_limit(reason, limit, limit.usage(state), rights_from([], teams)) if limit else reason


def findings_on_limits(state: ClusterState) -> Iterator[Finding | None]:
    """Yield a finding for each limit that is almost used up, and None for each other. A full one is a warning."""
    for limit in LIMITS.values():
        enough = WARNED_SHARE * limit.most
        usage = limit.usage(state) if limit.total is None or limit.total(state) >= enough else Usage()
        if (total := usage.total()) >= enough:
            what = f"it has {total} of at most {limit.most} {limit.noun}, which all namespaces share: {_largest(usage)}"
            finding = warning if total >= limit.most else note
            yield finding("shared_limit", "cluster", what, f"have their owners make room: {limit.advice}")
        else:
            yield None


def _has_teams(usage: Usage) -> bool:
    return bool(usage.keys() - {"", "default"})


def _largest(usage: Usage) -> str:
    return first_names([f"{name or 'no namespace'} ({amount})" for name, amount in usage.most_common()])
