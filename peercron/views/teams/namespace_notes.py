"""Says what a change of a namespace's settings affects, and what a team leaves under the name of its namespace."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.namespaces import Namespace
from peercron.core.model.secrets import is_stored
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.tokens import Token, allowed
from peercron.core.model.triggers import EventTrigger, QueueTrigger
from peercron.core.queries.jobs.namespace_jobs import uids_in
from peercron.core.queries.leftovers import Leftovers, leftovers_of, purged_index
from peercron.core.queries.namespaces import namespace_of_resource
from peercron.units import counted
from peercron.views.name_lists import first_names

#: A list of what remains or was removed has at most this many names of one kind.
NAMES_LISTED_MAX: Final = 100
#: List of the settings -> the entries that a job uses, and what it means for the job if one is not listed.
_LISTS: Final[dict[str, tuple[Callable[[Definition], Iterable[str]], str]]] = {
    "workers": (lambda job: job.workers, "the team cannot change what runs there"),
    "pools": (lambda job: [job.pool], "the team cannot give it to another job"),
    "channels": (
        lambda job: job.notify.to,
        "the team cannot give it to another job, and while it is another team's, alerts arrive without name and error",
    ),
}


def notes_on_namespace(state: ClusterState, row: Namespace) -> list[str]:
    """Return the notes on new settings. `state` is the one before they are stored."""
    before, notes = state.namespaces.get(row.name), list[str]()
    jobs = [state.jobs[uid].definition for uid in uids_in(state, [row.name])]
    if before is None:
        notes += [*_on_first_settings(row, jobs), *_on_earlier_team(state, row.name)]
    before = before or Namespace(row.name)
    notes += [*_on_lost_entries(before, row, jobs), *_on_lost_scopes(before, row)]
    return [*notes, *_on_new_groups(state, before, row), *_on_channels(state, before, row)]


def _on_first_settings(row: Namespace, jobs: Sequence[Definition]) -> Iterator[str]:
    """Yield notes on how a namespace's first settings affect the jobs that it already has.

    Jobs on workers lose no rights, because their runs already have the limits of a team.
    """
    if keys := [job.key for job in jobs if not job.workers and not isinstance(job.task, ApplicationTask)]:
        yield (
            f"the runs of {_listed(keys)} lose rights: their token now covers only their own run and the data of "
            f"{row.name}, so they can no longer use other keys and locks, or other jobs; if one needs that, give it an "
            f"access token, or move it to another namespace"
        )
    if keys := [job.key for job in jobs if not set(job.workers) <= set(row.workers)]:
        yield f"other workers than the namespace's run {_listed(keys)}, so the team cannot change what runs there"
    if keys := [job.key for job in jobs if not set(job.notify.to) <= set(row.channels)]:
        yield f"the namespace lacks a channel of {_listed(keys)}, so an application's token cannot import that"


def _on_earlier_team(state: ClusterState, name: str) -> Iterator[str]:
    """Yield a note on the tokens, secrets and other things that already exist under this namespace's name.

    If the state records no unpurged earlier team of this name, they may well belong to the present team.
    """
    ended = state.ended_namespaces.get(name)
    purge = f"`peercron namespace rm {name} --purge` removes all that; then set the namespace again"
    if ended is not None and not ended.is_purged:
        things = "; ".join([*_things(state, name, leftovers_of(state, name)), "the runs and outputs of its jobs"])
        yield f"an earlier team had this name, and the new one gets what it has left: {things}; {purge}"
        return
    tokens = sorted(token.name for token in state.tokens.values() if has_rights_in(token, name))
    kinds = {"token": tokens, "secret": sorted(state.secrets.get(name, ()))}
    if things := "; ".join(_named(noun, names) for noun, names in kinds.items() if names):
        yield f"this name already has {things}; if they are an earlier team's, {purge}"


def has_rights_in(token: Token, name: str) -> bool:
    return token.namespace == name or any(each == name for _, each in token.confined)


def _on_lost_entries(before: Namespace, row: Namespace, jobs: Sequence[Definition]) -> Iterator[str]:
    for key, (used_by, effect) in _LISTS.items():
        if lost := [entry for entry in getattr(before, key) if entry not in getattr(row, key)]:
            users = [job.key for job in jobs if not set(lost).isdisjoint(used_by(job))]
            use = f"; it stays in use by {_listed(users)}, but {effect}" if users else ""
            yield f"{key}: the namespace loses {_listed(lost)}{use}"


def _on_lost_scopes(before: Namespace, row: Namespace) -> Iterator[str]:
    now = dict(row.allow)
    for group, scopes in before.allow:
        if lost := [scope for scope in scopes if scope not in allowed(now.get(group, ()))]:
            yield f"allow: the people of {group} lose {'+'.join(lost)} here, also in their personal tokens"


def _on_new_groups(state: ClusterState, before: Namespace, row: Namespace) -> Iterator[str]:
    if not (new := set(row.workers) - set(before.workers)):
        return
    teams = [each.name for each in state.namespaces.values() if not new.isdisjoint(each.workers)]
    if teams:
        yield f"workers: it shares a group with {first_names(teams)}, so they can read each other's secrets and data"
    on_workers = [job.definition for job in state.jobs.values() if job.definition.workers]
    jobs = (job for job in on_workers if not new.isdisjoint(job.workers))
    if keys := [job.key for job in jobs if job.namespace != row.name and job.namespace not in teams]:
        yield f"workers: the team can now read the secrets and use the tokens of {_listed(keys)}, which run there too"


def _on_channels(state: ClusterState, before: Namespace, row: Namespace) -> Iterator[str]:
    """Yield a note for each channel with messages about the cluster that gets its first team, or loses its last."""
    for name in sorted(set(before.channels) ^ set(row.channels)):
        channel = state.channels.get(name)
        if channel is None or not (channel.digest or name in state.cluster_alerts):
            continue
        if any(name in each.channels for each in state.namespaces.values() if each.name != row.name):
            continue
        if name in row.channels:
            yield f"channel {name} now belongs to a team, so it gets only what that team may see"
        else:
            yield (
                f"channel {name} now belongs to no team, so it gets messages about all namespaces; "
                f"if it leads to the team, delete it: peercron channel rm {name}"
            )


def notes_on_removal(state: ClusterState, name: str, *, is_purge: bool) -> list[str]:
    """Return what a deletion of the settings leaves, or what a purge removes. `state` is the one before."""
    found, row = leftovers_of(state, name), state.namespaces.get(name, Namespace(name))
    notes = [f"{'removed' if is_purge else 'remains'}: {each}" for each in _things(state, name, found)]
    if not is_purge:
        notes.append(
            f"a new team of this name would get what remains, and see the earlier runs and outputs; "
            f"`peercron namespace rm {name} --purge` removes all that"
        )
    if groups := found.shared_groups:
        notes.append(f"others use the workers of {_listed(groups)} too, so a purge leaves them and their tokens")
    if channels := [each for each in row.channels if each in state.channels]:
        notes.append(f"a purge leaves {_named('channel', channels)}; give the next team none that leads to this one")
    if is_purge and (keys := _foreign_users(state, name)):
        notes.append(f"a queue, lock, event, pool or calendar under this name is still used by {_listed(keys)}")
    return [*notes, *_on_channels(state, row, Namespace(name))]


def _things(state: ClusterState, name: str, found: Leftovers) -> Iterator[str]:
    tokens = sorted((state.tokens[digest].name, rest is None) for digest, rest in found.tokens.items())
    kinds = {
        "job": sorted(job.key for job in found.jobs),
        "token": [each for each, is_whole in tokens if is_whole],
        f"the rights in {name} of token": [each for each, is_whole in tokens if not is_whole],
        "secret": found.secrets,
        "worker": sorted(each.info.name for each in found.workers),
        "queue": found.queues,
        "pool": found.pools,
        "calendar": found.calendars,
        "silence": found.silences,
    }
    yield from (_named(noun, names) for noun, names in kinds.items() if names)
    if count := len(state.keys.get(name, ())):
        yield counted(count, "key")


def _foreign_users(state: ClusterState, name: str) -> list[str]:
    def uses(job: Definition) -> bool:
        used = [key.partition("/")[0] for key in (job.lock, job.queue)]
        used += [job.trigger.namespace] if isinstance(job.trigger, EventTrigger | QueueTrigger) else []
        return name in used or name in map(namespace_of_resource, (job.pool, *job.include, *job.exclude))

    return [job.key for job in state.jobs.values() if job.definition.namespace != name and uses(job.definition)]


def notes_on_restore(state: ClusterState, snapshot: ClusterState) -> list[str]:
    """Return a note if the snapshot is older than the purge of a namespace, and has something under that name."""
    used = {key.partition("/")[0] for key in (*snapshot.job_uids, *snapshot.queues, *snapshot.keys, *snapshot.secrets)}
    names = sorted(name for name in used if purged_index(snapshot, name) < purged_index(state, name))
    if not names:
        return []
    return [
        f"the snapshot has jobs, data or secrets of the purged {_named('namespace', names)}, and a new team of that "
        f"name would get them; restore with --paused, and then enter `peercron namespace rm {names[0]} --purge` again"
    ]


def notes_on_move(state: ClusterState, former_key: str, definition: Definition) -> list[str]:
    """Return the notes on what a job that has left a team still sends to that team's receivers."""
    former = former_key.partition("/")[0]
    if former == definition.namespace or former not in state.namespaces:
        return []
    notes = [f"mailto: its output still goes to {definition.mailto}, as in namespace {former}"] * bool(
        definition.mailto
    )
    if definition.ping or (definition.ping_reference and not is_stored(definition.ping_reference)):
        notes.append(f"ping: its runs are still reported to the same URL as in namespace {former}")
    return notes


def _named(noun: str, names: Sequence[str]) -> str:
    return f"{noun}{'s' * (len(names) > 1)} {_listed(names)}"


def _listed(names: Sequence[str]) -> str:
    more = len(names) - NAMES_LISTED_MAX
    return ", ".join(names[:NAMES_LISTED_MAX]) + f" and {more:,} more" * (more > 0)
