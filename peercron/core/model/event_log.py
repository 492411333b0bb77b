"""Event log: what has happened in the cluster, for people and watchers. No decision depends on the event log.

The event log is not replicated. Each member records the events of the commands that it applies, and keeps the newest.
An event has the same position on every member, so a watcher can continue at another member.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Collection
from heapq import heapify, heapreplace, merge
from itertools import compress, takewhile
from typing import Final

from peercron.core.limits import EVENTS_KEPT, NAMESPACES_MAX
from peercron.core.struct_rows import as_struct

#: Kind of the events in the audit log.
AUDIT: Final = "audit"
#: `Event.what` of a moved job in the audit log, and what stands between the two keys in `Event.name`.
MOVE: Final = "move_job"
MOVED_TO: Final = " to "
#: `Event.kind` -> the possible values of `Event.what`.
KINDS: Final[dict[str, tuple[str, ...]]] = {
    "job": ("created", "changed", "deleted", "paused", "resumed"),
    "run": (
        "created",
        "assigned",
        "started",
        "disconnected",
        "adopted",
        "retrying",
        "cancelling",
        "succeeded",
        "failed",
        "timed_out",
        "cancelled",
        "lost",
        "skipped",
        "missed",
    ),
    "member": ("up", "down", "joined", "left", "invited", "drained", "undrained"),
    "worker": ("up", "down", "joined", "left", "drained", "undrained"),
    "group": ("incomplete", "complete", "pruned"),
    "health": ("good", "bad"),
    "lock": ("lost",),
    "queue": ("dead_letter",),
    "client": ("lost",),
    "event": ("emitted",),
    "pool": ("set", "deleted"),
    "calendar": ("set", "deleted"),
    "token": ("created", "revoked"),
    "cluster": ("paused", "resumed", "level_raised", "recovered", "restored", "rewound"),
    # In an audit event, `what` names the change, such as "put_key". The possible names are not listed here.
    AUDIT: (),
}
#: When a log reaches EVENTS_KEPT + SLACK events, it drops the oldest SLACK events in one step.
SLACK: Final = 1_000
#: The audit log remembers for this many namespaces that they have lost data changes. An earlier loss counts for all.
LOSSES_KEPT: Final = 2 * NAMESPACES_MAX

#: Position of an event: (index of the command that caused it, number of the event within that command).
Position = tuple[int, int]
#: `(index, END_OF_COMMAND)` is the position after all events of the command with this index.
END_OF_COMMAND: Final = 1 << 62
#: Pairs of (name, value).
Facts = tuple[tuple[str, str | int], ...]
#: The fact of an audit entry that has the key of a job, if the entry's name is the id of a run, a flow or a backfill.
JOB: Final = "job"


@as_struct
class Event:
    index: int
    n: int
    at_ms: int
    kind: str
    what: str
    #: Name of the object, such as "default/backup" for a job. An event of kind "run" has the key of the run's job.
    name: str
    #: Further data about the event.
    facts: Facts = ()

    @property
    def position(self) -> Position:
        return self.index, self.n


def audit_event(
    index: int, n: int, at_ms: int, what: str, name: str, namespace: str, by: str, details: Facts = ()
) -> Event:
    """Return an entry of the audit log as an event. The arguments are the fields of `history_rows.AuditEntry`."""
    facts = (("by", by), ("namespace", namespace)) if namespace else (("by", by),)
    return Event(index, n, at_ms, AUDIT, what, name, facts + details)


def is_about(event: Event, names: Collection[str]) -> bool:
    """Return whether an event concerns an object with one of these names. A move concerns both keys of its job."""
    if event.name in names or (event.kind == AUDIT and dict(event.facts).get(JOB) in names):
        return True
    return event.what == MOVE and any(key in names for key in event.name.split(MOVED_TO))


class _Events:
    """A list of the events of all commands after the state index `index`.

    Old events are dropped, but at least the newest EVENTS_KEPT events are kept.
    """

    def __init__(self, index: int) -> None:
        #: The log has all events after this position.
        self.floor: Position = (index, END_OF_COMMAND)
        self._events: list[Event] = []

    def append(self, event: Event) -> None:
        self._events.append(event)
        if len(self._events) >= EVENTS_KEPT + SLACK:
            self.floor = self._events[SLACK - 1].position
            del self._events[:SLACK]

    def drop_through(self, index: int) -> None:
        """Drop the events of the commands up to this index."""
        self.floor = max(self.floor, (index, END_OF_COMMAND))
        self._events = [event for event in self._events if event.index > index]

    def after(self, position: Position, most: int | None = None) -> list[Event] | None:
        """Return up to `most` events after this position.

        Returns None if the position is before `floor`, because some of the requested events may have been dropped.
        """
        return None if position < self.floor else self.kept_after(position, most)

    def kept_after(self, position: Position, most: int | None = None) -> list[Event]:
        """Return up to `most` events after this position, even if others have been dropped."""
        first = bisect_right(self._events, position, key=lambda event: event.position)
        return self._events[first : None if most is None else first + most]

    def last(self, most: int) -> list[Event]:
        """Return the newest `most` events in chronological order."""
        return self._events[-most:] if most else []


class _DataChanges(_Events):
    """The newest data changes. The namespace with the most drops its oldest, so that it does not displace the others.

    The list has all changes after `floor`, except those that `lost` names.
    """

    def __init__(self, index: int) -> None:
        super().__init__(index)
        #: The time of `floor`, if any namespace may have lost changes before it. 0: `lost` names all that have.
        self.floor_ms = 0
        #: Namespace -> the position and the time of its last dropped change, in order of the drops.
        self.lost: dict[str, tuple[Position, int]] = {}
        #: The namespace of each event.
        self._namespaces: list[str] = []

    def append(self, event: Event) -> None:
        self._events.append(event)
        name, value = event.facts[-1] if event.facts else ("", "")  # see `audit_event`
        self._namespaces.append(str(value) if name == "namespace" else "")
        if len(self._events) >= EVENTS_KEPT + SLACK:
            self._drop_some()

    def note_earlier(self, namespaces: Collection[str], now_ms: int) -> None:
        """Note that these namespaces had changes before the list began, at this time."""
        if len(namespaces) > LOSSES_KEPT:
            self.floor_ms = now_ms
        else:
            self.lost = dict.fromkeys(sorted(namespaces), (self.floor, now_ms))

    def _drop_some(self) -> None:
        counts, excess = Counter(self._namespaces), Counter[str]()
        largest = [(-count, age, namespace) for age, (namespace, count) in enumerate(counts.items())]
        heapify(largest)
        for _ in range(SLACK):
            size, age, namespace = largest[0]
            heapreplace(largest, (size + 1, age, namespace))
            excess[namespace] += 1
        is_kept, left = [True] * len(self._events), SLACK
        for place, namespace in enumerate(self._namespaces):
            if excess.get(namespace):
                is_kept[place], left = False, left - 1
                excess[namespace] -= 1
                if not excess[namespace]:
                    self.lost.pop(namespace, None)
                    self.lost[namespace] = self._events[place].position, self._events[place].at_ms
                if not left:
                    break
        self._events = list(compress(self._events, is_kept))
        self._namespaces = list(compress(self._namespaces, is_kept))
        for namespace in list(self.lost)[:-LOSSES_KEPT]:
            self.floor, self.floor_ms = max((self.floor, self.floor_ms), self.lost.pop(namespace))


class AuditLog:
    """The newest entries of the audit log: who changed what. The history file keeps older ones.

    The log has two lists, so that frequent changes do not evict rare ones. One list has the frequent data changes, such
    as key writes (see `Command.is_data`). The other has the rest, such as changes of jobs or members.
    """

    def __init__(self, index: int) -> None:
        self.changes, self.data_changes = _Events(index), _DataChanges(index)
        self.parts = self.changes, self.data_changes

    @property
    def floor(self) -> Position:
        """Return the position after which the log is complete, except for data changes such as key writes."""
        return self.changes.floor

    def add(self, event: Event, *, is_data: bool) -> None:
        """Append a change that a command has made; see `audit_event`."""
        (self.data_changes if is_data else self.changes).append(event)

    def after(self, position: Position, most: int | None = None) -> list[Event] | None:
        """Return up to `most` changes after this position. Old data changes, such as key writes, may be missing.

        Returns None if the position is before `floor`, because then changes of jobs or members may be missing, too.
        """
        changes = self.changes.after(position, most)
        if changes is None:
            return None
        data = self.data_changes.kept_after(position, most)
        return list(merge(changes, data, key=lambda event: event.position))[:most]

    def with_data_changes(self, older: list[Event], after: Position, through: Position) -> list[Event]:
        """Return the entries that the history file has of a range, together with its data changes, the oldest first."""
        data = takewhile(lambda event: event.position <= through, self.data_changes.kept_after(after))
        return sorted([*older, *data], key=lambda event: event.position)


class EventLog(_Events):
    """The events of the cluster, and the audit log."""

    def __init__(self, index: int) -> None:
        super().__init__(index)
        #: Sender of the current command, such as "root" or "token alice". Empty: unknown, or the cluster itself.
        self.actor = ""
        #: (what, key) of each event of a job that the sender's command has caused. None: they are not collected.
        self.job_events: list[tuple[str, str]] | None = None
        self.audit: AuditLog = AuditLog(index)

    @property
    def parts(self) -> tuple[_Events, ...]:
        """All lists of events, with those of the audit log."""
        return self, *self.audit.parts

    def add(self, index: int, at_ms: int, kind: str, what: str, name: str, facts: dict[str, str | int]) -> None:
        """Append an event that the command with the index `index` caused. Each command's events are numbered from 1."""
        newest = self._events[-1] if self._events else None
        n = newest.n + 1 if newest is not None and newest.index == index else 1
        pairs = tuple(facts.items())
        self.append(Event(index, n, at_ms, kind, what, name, (*pairs, ("by", self.actor)) if self.actor else pairs))
        if self.job_events is not None and kind == "job":
            self.job_events.append((what, name))
