"""Finds what a team has under the name of its namespace, and so would leave to the next team of that name."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.namespaces import EndedNamespace, Namespace
from peercron.core.model.tokens import Token
from peercron.core.model.workers import Worker
from peercron.core.queries.flows.job_keys import creation_of
from peercron.core.queries.namespaces import namespace_of_resource
from peercron.core.row_copies import replace
from peercron.core.struct_rows import as_struct


@as_struct
class Leftovers:
    """The things of one namespace. Names are sorted."""

    jobs: list[Job]
    #: Digest -> the token as it is without its rights in this namespace. None: the token has no other rights.
    tokens: dict[bytes, Token | None]
    workers: list[Worker]
    secrets: list[str]
    queues: list[str]
    pools: list[str]
    calendars: list[str]
    silences: list[str]
    #: The groups of workers that others use too. Their tokens and workers are not the team's alone.
    shared_groups: list[str]


def leftovers_of(state: ClusterState, name: str) -> Leftovers:
    """Return the things of a namespace, which may have lost its settings. Pools and calendars in foreign use stay."""
    prefix, row = f"{name}/", state.namespaces.get(name, Namespace(name))
    ended = state.ended_namespaces.get(name, EndedNamespace(0))
    others = [each for each in state.namespaces.values() if each.name != name]
    jobs, foreign = _own_and_foreign(state, name)
    in_use = {group for each in others for group in each.workers}
    in_use.update([group for each in foreign for group in each.workers])
    in_use.update([token.group for token in state.tokens.values() if token.namespace not in ("", name)])
    groups = {*row.workers, *ended.workers}
    proxy_groups = {*dict(row.allow), *ended.proxy_groups} - {group for each in others for group, _ in each.allow}
    own_groups = groups - in_use
    rests = {digest: _without(token, name, own_groups, proxy_groups) for digest, token in state.tokens.items()}
    tokens = {digest: rest for digest, rest in rests.items() if rest != state.tokens[digest]}
    revoked = {(state.tokens[digest].name, state.tokens[digest].group) for digest in tokens}
    workers = [each for each in state.workers.values() if not each.removed]
    pools = {each.pool for each in foreign}.union(*[each.pools for each in others])
    calendars = {calendar for each in foreign for calendar in (*each.include, *each.exclude)}
    return Leftovers(
        jobs=jobs,
        tokens=tokens,
        workers=[each for each in workers if each.group in own_groups or (each.token_name, each.group) in revoked],
        secrets=sorted(state.secrets.get(name, ())),
        queues=sorted([key for key in state.queues if key.startswith(prefix)]),
        pools=sorted([each for each in state.pools.keys() - pools if namespace_of_resource(each) == name]),
        calendars=sorted([each for each in state.calendars.keys() - calendars if namespace_of_resource(each) == name]),
        silences=sorted([pattern for pattern in state.silences if pattern.startswith(prefix)]),
        shared_groups=sorted(groups & in_use),
    )


def _own_and_foreign(state: ClusterState, name: str) -> tuple[list[Job], list[Definition]]:
    """Return the namespace's jobs, and the others that use workers, a pool or a calendar. Reads each job only once."""
    own, foreign = list[Job](), list[Definition]()
    for job in state.jobs.values():
        each = job.definition
        if each.namespace == name:
            own.append(job)
        elif each.workers or each.pool or each.include or each.exclude:
            foreign.append(each)
    return own, foreign


def _without(token: Token, name: str, groups: set[str], proxy_groups: set[str]) -> Token | None:
    if token.namespace == name or token.group in groups:
        return None
    confined = tuple([pair for pair in token.confined if pair[1] != name])
    user_groups = tuple([group for group in token.user_groups if group not in proxy_groups])
    if (confined, user_groups) == (token.confined, token.user_groups):
        return token
    return (
        replace(token, confined=confined, user_groups=user_groups) if token.scopes or confined or user_groups else None
    )


def live_runs_in(state: ClusterState, name: str) -> int:
    """Return how many runs of the namespace's present and deleted jobs have not ended."""
    prefix = f"{name}/"
    return sum([state.runs[id_].job_key.startswith(prefix) for ids in state.live_runs.values() for id_ in ids])


def purged_index(state: ClusterState, name: str) -> int:
    """Return the log index of the namespace's last purge, or 0. Runs and events up to it belong to an earlier team."""
    ended = state.ended_namespaces.get(name)
    return ended.purged_index if ended is not None else 0


def is_of_purged_team(state: ClusterState, key: str, uid: str) -> bool:
    """Return whether a job that the history has under this key was an earlier team's. `uid` may be a run's id."""
    uid, index = uid.partition("/")[0], purged_index(state, key.partition("/")[0])
    is_known = uid in state.jobs or state.deleted_jobs.get(uid) == key  # an older job may have moved here since
    return bool(index) and not is_known and creation_of(uid)[0] <= index
