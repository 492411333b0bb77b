"""Decides what a caller may see and define. A caller is confined if it has a scope only in some namespaces."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.namespaces import Namespace
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.resources import DeclaredCalendar, DeclaredPool, Resource
from peercron.core.model.secrets import secrets_of_task
from peercron.core.model.task_kinds import ApplicationTask, ClassTask, SecretSource
from peercron.core.model.tokens import INCLUDED_SCOPES, Scope, allowed, scope_text
from peercron.core.model.triggers import (
    TIMED,
    ConditionTrigger,
    EventTrigger,
    HookTrigger,
    ManualTrigger,
    ProbeTrigger,
    QueueTrigger,
)
from peercron.core.names import is_valid_name
from peercron.core.queries.jobs.jobs_by_topic import keys_of_condition
from peercron.core.queries.namespaces import namespace_of_resource
from peercron.core.queries.nodes.health_checks import is_probed_by_members
from peercron.core.row_copies import replace
from peercron.core.struct_rows import as_struct


@as_struct
class Rights:
    """The scopes of a caller, with all that they include. `rights_from` builds them."""

    everywhere: frozenset[Scope]
    #: Pairs of (scope, namespace), without the scopes of `everywhere`.
    confined: frozenset[tuple[Scope, str]] = frozenset()

    def has(self, scope: Scope, namespace: str = "") -> bool:
        """Return whether the caller has the scope in this namespace. Without one: in the whole cluster."""
        return scope in self.everywhere or (scope, namespace) in self.confined

    def namespaces(self, scope: Scope) -> frozenset[str] | None:
        """Return the namespaces in which the caller has the scope, or None if it has it in the whole cluster."""
        return None if scope in self.everywhere else frozenset(name for each, name in self.confined if each is scope)

    def hides_values(self, namespace: str = "") -> bool:
        """Return whether the caller gets placeholders for the values of jobs there; see `jobspec.hidden_values`."""
        return not self.has(Scope.JOBS, namespace)

    def texts(self) -> list[str]:
        """Return the scopes as users write them.

        >>> rights_from([Scope.READ], [(Scope.JOBS, "shop")]).texts()
        ['metrics', 'read', 'jobs@shop', 'run@shop']
        """
        by_namespace = sorted(self.confined, key=lambda pair: pair[::-1])
        return [*sorted(map(str, self.everywhere)), *(scope_text(*pair) for pair in by_namespace)]


def rights_from(scopes: Iterable[Scope], confined: Iterable[tuple[Scope, str]] = ()) -> Rights:
    """Return the rights that these scopes give: in the whole cluster, and in one namespace each."""
    everywhere = allowed(scopes)
    pairs = ((each, name) for scope, name in confined for each in INCLUDED_SCOPES[scope] - everywhere)
    return Rights(everywhere, frozenset(pairs))


ALL_RIGHTS: Final = rights_from([Scope.ADMIN])
NO_RIGHTS: Final = rights_from([])


# Things that have no namespace of their own.


def sees_pool(state: ClusterState, rights: Rights, name: str) -> bool:
    """Return whether one of the caller's namespaces owns the pool, or may use it."""
    is_owned = rights.has(Scope.READ, namespace_of_resource(name))
    return is_owned or any(name in row.pools for row in _rows(state, rights))


def sees_calendar(rights: Rights, name: str) -> bool:
    """Return whether one of the caller's namespaces owns the calendar, or no namespace does."""
    namespace = namespace_of_resource(name)
    return not namespace or rights.has(Scope.READ, namespace)


def sees_channel(state: ClusterState, rights: Rights, name: str) -> bool:
    """Return whether one of the caller's namespaces may notify the channel."""
    return rights.has(Scope.READ) or any(name in row.channels for row in _rows(state, rights))


def sees_group(state: ClusterState, rights: Rights, name: str) -> bool:
    """Return whether the jobs of one of the caller's namespaces may run on this group of workers."""
    return rights.has(Scope.READ) or any(name in row.workers for row in _rows(state, rights))


def sees_resource(state: ClusterState, rights: Rights, resource: Resource) -> bool:
    """Return whether the caller may compare an entry of a job file with the cluster's. Channels have hidden targets."""
    if isinstance(resource, DeclaredPool):
        return sees_pool(state, rights, resource.name)
    if isinstance(resource, DeclaredCalendar):
        return sees_calendar(rights, resource.name)
    return rights.has(Scope.READ, resource.name if isinstance(resource, Namespace) else "")


def sees_silence(rights: Rights, pattern: str) -> bool:
    """Return whether the silence concerns only jobs of one of the caller's namespaces."""
    return rights.has(Scope.READ, namespace_of_pattern(pattern))


def namespace_of_pattern(pattern: str) -> str:
    """Return the only namespace whose jobs a pattern can match, or "" if it can match more.

    >>> [namespace_of_pattern(each) for each in ("shop/*", "shop*", "*/load")]
    ['shop', '', '']
    """
    namespace, slash, _ = pattern.partition("/")
    return namespace if slash and is_valid_name(namespace) else ""


def _rows(state: ClusterState, rights: Rights) -> Iterator[Namespace]:
    return filter(None, map(state.namespaces.get, rights.namespaces(Scope.READ) or ()))


# The scopes that a change needs.

#: The fields of a definition that a team may change while its job runs on the members or on foreign workers.
_LABELS: Final = ("description", "tags", "owner", "notify", "expect")
_SCHEDULE: Final = ("trigger", "include", "exclude", "move", "jitter_ms", "misfire")


@as_struct
class Need:
    """A scope that a part of a change needs: in a namespace or, without one, in the whole cluster."""

    what: str
    scope: Scope
    namespace: str = ""
    #: How to do without the scope. Empty: there is no other way.
    instead: str = ""
    #: The values of the keys that cause the need. An edit that keeps them does not have the need.
    cause: object = None


def need_of_resource(resource: Resource) -> tuple[Scope, str]:
    """Return the scope that may change a resource, and the namespace in which that is enough, if any."""
    is_of_jobs = isinstance(resource, DeclaredCalendar | DeclaredPool)
    return (Scope.JOBS, namespace_of_resource(resource.name)) if is_of_jobs else (Scope.ADMIN, "")


def need_of_silence(pattern: str) -> Need:
    """Return the scope that may set or end a silence. A pattern without a namespace can also match nodes."""
    if namespace := namespace_of_pattern(pattern):
        return Need("this silence", Scope.RUN, namespace)
    return Need("a pattern without a namespace", Scope.JOBS, instead="write NAMESPACE/PATTERN")


def rights_for_plan(rights: Rights, namespaces: Iterable[str]) -> Rights:
    """Return the rights with which `plan` checks a job file that has jobs in these namespaces.

    A caller that may apply jobs there keeps its own rights, so `plan` shows what `apply` would refuse. Any other caller
    is treated as if it could define jobs in each namespace that it can read.
    """
    if rights.namespaces(Scope.JOBS) and all(rights.has(Scope.JOBS, name) for name in namespaces):
        return rights
    if (readable := rights.namespaces(Scope.READ)) is None:
        return ALL_RIGHTS
    return rights_from([], [(scope, name) for name in readable for scope in (Scope.JOBS, Scope.DATA)])


def needs_of_definition(state: ClusterState, definition: Definition, *, is_move: bool = False) -> Iterator[Need]:
    """Yield what a confined caller needs to store the definition. Stop at the first need that it does not meet.

    An edit needs nothing for the keys that it keeps. A new or moved job is checked as a whole. No need depends on
    whether something exists in another namespace.
    """
    yield Need("", Scope.JOBS, definition.namespace)
    present = None if is_move else _present(state, definition)
    if definition != present:
        row = _row(state, definition.namespace)
        granted = list(_needs_of_keys(row, present)) if present is not None else []
        yield from _needs_of_hosts(row, definition, present)
        yield from (need for need in _needs_of_keys(row, definition) if need not in granted)


def is_hidden_dependent(rights: Rights, definition: Definition) -> bool:
    """Return whether the caller must not see a job that uses one of the caller's jobs, queues, pools or calendars."""
    used = [key.partition("/")[0] for key in (*definition.after, definition.queue)]
    used += map(namespace_of_resource, (definition.pool, *definition.include, *definition.exclude))
    return not rights.has(Scope.READ, definition.namespace) and any(rights.has(Scope.READ, name) for name in used)


def _needs_of_hosts(row: Namespace, definition: Definition, present: Definition | None) -> Iterator[Need]:
    """Yield a need if a foreign worker or a member runs the job. A member has the cluster's secret."""
    own = f'write workers = ["{row.workers[0]}"]' if row.workers else _get_listed(row, "--workers")
    if is_one_off(definition):
        yield Need("`peercron exec`", Scope.JOBS, instead="define a job")
    if present is not None and _runs_the_same(present, definition):
        return
    is_kept = present is not None and present.workers == definition.workers
    what = "a change of more than its description, tags, owner, schedule and alerts" if is_kept else "it"
    if not definition.workers and not isinstance(definition.task, ApplicationTask):
        yield Need(f"a job without `workers` runs on the members, so {what}", Scope.JOBS, instead=own)
    for group in definition.workers:
        if group not in row.workers:
            yield Need(f"group {group} is not one of namespace {row.name}, so {what}", Scope.JOBS, instead=own)


def _runs_the_same(present: Definition, definition: Definition) -> bool:
    """Return whether an edit changes only the _LABELS, or the _SCHEDULE of a timed or manual job.

    The job's hosts then run the same task. A new schedule gives the team no new power, because the team can already
    start and pause the job.
    """
    is_by_time = all(isinstance(each.trigger, (*TIMED, ManualTrigger)) for each in (present, definition))
    fields = (*_LABELS, *(_SCHEDULE if is_by_time else ()))
    return replace(present, **{name: getattr(definition, name) for name in fields}) == definition


def _needs_of_keys(row: Namespace, definition: Definition) -> Iterator[Need]:
    yield from _needs_of_members(definition)
    yield from _needs_of_shared_resources(row, definition)
    yield from (need for need in _needs_of_names(definition) if need.namespace != row.name)


def _needs_of_members(definition: Definition) -> Iterator[Need]:
    """Yield a need for each part that a member carries out, wherever the job runs."""
    trigger = definition.trigger
    if definition.ping or definition.ping_reference:
        ping = definition.ping, definition.ping_reference, definition.ping_also
        yield Need("a member sends `ping`, so it", Scope.JOBS, instead="let the job request that URL", cause=ping)
    if is_probed_by_members(definition):
        instead = "use a schedule with `checks`"
        yield Need("the members probe for `on`, so it", Scope.JOBS, instead=instead, cause=trigger)
    if isinstance(trigger, HookTrigger) and trigger.secret and trigger.secret.source is not SecretSource.SECRET:
        instead = 'write {secret = "NAME"}'
        yield Need("the members read this `webhook_secret`, so it", Scope.JOBS, instead=instead, cause=trigger)


def _needs_of_shared_resources(row: Namespace, definition: Definition) -> Iterator[Need]:
    pool = definition.pool
    if pool and namespace_of_resource(pool) != row.name:
        if pool not in row.pools:
            instead = f"use a pool named {row.name}.NAME, or {_get_listed(row, '--pool', row.pools)}"
            yield Need(f"pool {pool}", Scope.JOBS, instead=instead)
        if definition.priority > 0:
            what = f"a priority above 0 in the shared pool {pool}"
            yield Need(what, Scope.JOBS, instead="write 0 or less", cause=definition.priority)
    for channel in definition.notify.to:
        if channel not in row.channels:
            instead = _get_listed(row, "--channel", row.channels)
            yield Need(f"channel {channel}", Scope.JOBS, instead=instead, cause=definition.notify)


def _needs_of_names(definition: Definition) -> Iterator[Need]:
    """Yield the scope needed for each upstream job, lock, queue, event, key and calendar that the definition names.

    `after` needs the scope `jobs`, because a downstream job reads the upstream job's results, can fail its flow, and
    prevents its deletion.
    """
    trigger, own = definition.trigger, definition.namespace

    def need(key: str, scope: Scope, name: str, *cause: object) -> Need:
        namespace, _, rest = name.partition("/")
        instead = f"write {own}/{rest}" if namespace == "default" else ""
        return Need(f"{name} in `{key}`", scope, namespace, instead, cause)

    for upstream in definition.after:
        yield need("after", Scope.JOBS, upstream, definition.after, definition.require, definition.for_each)
    if definition.lock:
        yield need("lock", Scope.DATA, definition.lock, definition.lock_per)
    if definition.queue:  # in mode queue, the job also puts items
        yield need("queue", Scope.DATA, definition.queue, definition.mode)
    if isinstance(trigger, EventTrigger | QueueTrigger):
        yield need("on", Scope.READ, f"{trigger.namespace}/{trigger.name}", trigger)
    for namespace, key in keys_of_condition(trigger.condition) if isinstance(trigger, ConditionTrigger) else ():
        yield need("when", Scope.READ, f"{namespace}/{key}", trigger)
    for calendar in (*definition.include, *definition.exclude):
        if namespace := namespace_of_resource(calendar):
            yield Need(f"calendar {calendar}", Scope.READ, namespace)


def _get_listed(row: Namespace, option: str, listed: tuple[str, ...] = ()) -> str:
    """Return the advice to extend a list of the namespace. The command replaces the list, so it repeats `listed`."""
    options = " ".join([f"{option} {each}" for each in (*listed, "…")])
    return f"have an administrator allow it with `peercron namespace set {row.name} {options}`"


def _row(state: ClusterState, namespace: str) -> Namespace:
    return state.namespaces.get(namespace) or Namespace(namespace)


def _present(state: ClusterState, definition: Definition) -> Definition | None:
    job = state.jobs.get(state.job_uids.get(definition.key, ""))
    return job.definition if job is not None else None


# The worker token of an application, which every host of its group has.


def beyond_application(state: ClusterState, definition: Definition, namespace: str) -> Iterator[str]:
    """Yield the ways in which a job would reach beyond the worker token of an application in this namespace."""
    trigger = definition.trigger
    names = [definition.key, *definition.after, definition.lock, definition.queue]
    if isinstance(trigger, EventTrigger | QueueTrigger):
        names.append(f"{trigger.namespace}/{trigger.name}")
    for name in [name if "/" in name else f"default/{name}" for name in names if name]:
        if name.partition("/")[0] != namespace:
            yield f"{name} is outside the token's namespace, {namespace}"
    if not _may_use_pool(state, definition, namespace):
        yield (
            f"pool {definition.pool} is outside the token's namespace; declare a peercron.Pool such as "
            f"{namespace}.db, or define this job in a jobs.toml with `class` and `workers`"
        )
    elif not _may_have_priority(state, definition, namespace):
        yield f"priority: must be at most 0, because pool {definition.pool} is outside the token's namespace"
    if (row := state.namespaces.get(namespace)) is not None:
        for channel in [name for name in definition.notify.to if name not in row.channels]:
            advice = _get_listed(row, "--channel", row.channels)
            yield f"channel {channel} is not one of namespace {namespace}; {advice}"
        for calendar in (*definition.include, *definition.exclude):
            if namespace_of_resource(calendar) not in ("", namespace):
                yield f"calendar {calendar} is outside the token's namespace, {namespace}"
    if not isinstance(definition.task, ClassTask):
        yield "must be a Python job"
    if secrets_of_task(definition.task):
        yield (
            "a worker token cannot name a stored secret, because a stolen worker could then read all of its namespace; "
            "define this job in a jobs.toml with `class` and `workers`"
        )
    has_secret = isinstance(trigger, HookTrigger) and trigger.secret is not None
    if (
        isinstance(trigger, ConditionTrigger | ProbeTrigger)
        or has_secret
        or definition.ping
        or definition.ping_reference
    ):
        yield (
            "a worker token cannot set when, a probe, webhook_secret or ping, because the members carry them out; "
            "define this job in a jobs.toml with `class` and `workers`"
        )


def _may_use_pool(state: ClusterState, definition: Definition, namespace: str) -> bool:
    """Return whether the pool is named after the namespace or is listed in its row, or the job has it already."""
    pool, present = definition.pool, _present(state, definition)
    is_own = is_pool_of_application(pool, namespace) or pool in _row(state, namespace).pools
    return not pool or is_own or (present is not None and present.pool == pool)


def _may_have_priority(state: ClusterState, definition: Definition, namespace: str) -> bool:
    """Return whether a confined caller may give the job this priority, which could put its runs before other teams'.

    The caller may give a priority up to 0, or up to the job's present priority. It may give any priority in a pool that
    the namespace owns or that has its name.
    """
    present = _present(state, definition)
    granted = max(0, present.priority) if present is not None else 0
    return definition.priority <= granted or is_pool_of_application(definition.pool, namespace)


def is_pool_of_application(pool: str, namespace: str) -> bool:
    return namespace in (pool, namespace_of_resource(pool))
