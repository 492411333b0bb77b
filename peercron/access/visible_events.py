"""The events and the entries of the audit log that a reader of some namespaces sees."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import islice
from typing import Final

from peercron.access.sight import Sight, sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import EVENTS_KEPT
from peercron.core.model.event_log import AUDIT, MOVE, MOVED_TO, AuditLog, Event, Position
from peercron.core.row_copies import replace

#: Stands for the foreign key of a moved job, and for a foreign run that has lost a lock.
ELSEWHERE: Final = "another namespace"
#: Kinds of audit entries without a namespace -> whether the reader sees the object that such an entry names.
CHANGES_BY_NAME: Final[dict[str, Callable[[Sight, str], bool]]] = {
    **dict.fromkeys(("set_pool", "delete_pool"), Sight.pool),
    **dict.fromkeys(("set_calendar", "delete_calendar"), Sight.calendar),
    **dict.fromkeys(("set_namespace", "delete_namespace"), Sight.key),
    MOVE: lambda sight, name: any(map(sight.key, name.split(MOVED_TO))),
}


def _fact(event: Event, name: str) -> str:
    return str(dict(event.facts).get(name, ""))


def _sees_change(sight: Sight, event: Event) -> bool:
    if event.what in CHANGES_BY_NAME:
        return CHANGES_BY_NAME[event.what](sight, event.name)
    return event.what != "create_token" and sight.key(_fact(event, "namespace"))


#: Kind -> whether the reader sees such an event. It sees none of another kind.
SEES: Final[dict[str, Callable[[Sight, Event], bool]]] = {
    **dict.fromkeys(("job", "run", "lock", "queue", "event"), lambda sight, event: sight.key(event.name)),
    **dict.fromkeys(("member", "cluster"), lambda _sight, _event: True),
    **dict.fromkeys(("client", "token"), lambda _sight, _event: False),
    "health": lambda sight, event: sight.key(_fact(event, "job")),
    "worker": lambda sight, event: sight.group(_fact(event, "group")),
    "group": lambda sight, event: sight.group(event.name),
    "pool": lambda sight, event: sight.pool(event.name),
    "calendar": lambda sight, event: sight.calendar(event.name),
    AUDIT: _sees_change,
}


def visible_event(sight: Sight, event: Event) -> Event | None:
    """Return the event as the reader sees it, or None. It stays in the namespace that its job had at the time."""
    if sight.is_whole:
        return event
    sight = sight.as_of(event.index)
    if event.kind not in SEES or not SEES[event.kind](sight, event):
        return None
    if event.kind == "lock" and (owner := _fact(event, "owner")).startswith("run ") and not sight.run(owner[4:]):
        return replace(event, facts=tuple((dict(event.facts) | {"owner": ELSEWHERE}).items()))
    if event.what != MOVE:
        return event
    name = MOVED_TO.join(key if sight.key(key) else ELSEWHERE for key in event.name.split(MOVED_TO))
    facts = tuple(fact for fact in event.facts if fact[0] != "namespace" or sight.key(str(fact[1])))
    return replace(event, name=name, facts=facts)


def lost_data_changes(reader: Sight, log: AuditLog, names: Collection[str]) -> Iterator[tuple[Position, int, str]]:
    """Yield the losses of data changes that concern the reader and these names, if there are any.

    Each has the position and the time up to which changes are missing, and the reason.
    """
    data, what = log.data_changes, "older changes of data, such as keys, queues and locks,"
    if data.floor_ms:
        yield data.floor, data.floor_ms, f"{what} may be missing; a node keeps only the newest, in its memory"
    wanted = {"", *(name.partition("/")[0] for name in names)}
    for namespace, (position, at_ms) in data.lost.items():
        sight = reader.as_of(position[0])
        if sight.key(namespace) and (not names or namespace in wanted):
            where = f"in namespace {namespace}" if namespace else "outside the namespaces"
            yield position, at_ms, f"{what} may be missing {where}; a node keeps only the newest, in its memory"


def last_events(state: ClusterState, limit: int) -> list[Event]:
    """Return the newest events that the reader sees, in chronological order."""
    sight = sight_of(state)
    if (log := sight.state.event_log) is None:
        return []
    newest = reversed(log.last(limit if sight.is_whole else EVENTS_KEPT))
    return list(islice(filter(None, (visible_event(sight, event) for event in newest)), limit))[::-1]
