"""Keeps the recent changes of the shared state as JSON, encoded once for all clients that watch them."""

from __future__ import annotations

import base64
from bisect import bisect_right
from dataclasses import field
from typing import cast

import msgspec

from peercron.core.cluster_state import ClusterState
from peercron.core.model.shared_state import Change
from peercron.core.struct_rows import as_struct
from peercron.errors import Compacted
from peercron.first_use import dataclass
from peercron.formats.api.streams import KeyChange, KeyValue

#: Limits of one batch. Without them, a client that is far behind could block the event loop and fill the memory.
BATCH_LINES_MAX = 1_000
BATCH_BYTES_MAX = 1024 * 1024
#: Dropped lines leave empty places at the start of `_NamespaceLines.lines`. These places are removed together, as soon
#: as there are this many of them and they fill half of the list.
_DROPPED_MIN = 1_024


class ChangeLine:
    """One change of the shared state. Its JSON is encoded when the first client reads it."""

    __slots__ = ("_json", "change")

    def __init__(self, change: Change) -> None:
        self.change = change
        self._json = b""

    @property
    def json(self) -> bytes:
        if not self._json:
            self._json = msgspec.json.encode(change_view(self.change))
        return self._json

    @property
    def raw(self) -> KeyChange:
        """The JSON of the change in a form that can be embedded in other JSON."""
        return cast("KeyChange", msgspec.Raw(self.json))


@as_struct
class Batch:
    """Changes that a client gets together, in order. The next batch begins after `index`."""

    lines: list[ChangeLine]
    index: int


@dataclass(slots=True)
class _NamespaceLines:
    """The changes of one namespace, one `ChangeLine` each. Those before position `head` have been dropped."""

    revisions: list[int] = field(default_factory=list)
    lines: list[ChangeLine | None] = field(default_factory=list)
    head: int = 0

    def add(self, change: Change) -> None:
        self.revisions.append(change.revision)
        self.lines.append(ChangeLine(change))

    def drop_first(self) -> None:
        self.lines[self.head] = None
        self.head += 1
        if self.head >= _DROPPED_MIN and self.head * 2 >= len(self.lines):
            del self.lines[: self.head], self.revisions[: self.head]
            self.head = 0

    def after(self, index: int, prefix: str) -> tuple[list[ChangeLine], bool]:
        """Return the next batch of lines after `index` for keys with this prefix, and whether no more lines follow."""
        found: list[ChangeLine] = []
        size = 0
        for position in range(bisect_right(self.revisions, index, self.head), len(self.lines)):
            line = self.lines[position]
            assert line is not None, "only lines before the head have been dropped"
            if line.change.key.startswith(prefix):
                found.append(line)
                size += len(line.change.value or b"")
                if len(found) == BATCH_LINES_MAX or size >= BATCH_BYTES_MAX:
                    return found, False
        return found, True


class StateFeed:
    """A copy of `state.changes`, by namespace. It is brought up to date at each read."""

    def __init__(self) -> None:
        #: The table that was copied. A reference to the whole state would keep it in memory after a snapshot.
        self._source: dict[int, Change] | None = None
        self._namespaces: dict[str, _NamespaceLines] = {}
        #: The namespace of each copied change, by its number in `state.changes` (from `_first` to `_next` - 1).
        self._copied: dict[int, str] = {}
        self._first = self._next = 0

    def after(self, state: ClusterState, namespace: str, prefix: str, index: int) -> Batch:
        """Return the next batch of changes after `index`, for keys with this prefix.

        Raises:
            Compacted: some changes after `index` have been dropped.
        """
        if index < state.changes_floor:
            raise Compacted(state.index)
        self._update(state)
        lines = self._namespaces.get(namespace)
        found, is_complete = lines.after(index, prefix) if lines is not None else ([], True)
        return Batch(found, max(index, state.index) if is_complete else found[-1].change.revision)

    def _update(self, state: ClusterState) -> None:
        if state.changes is not self._source:  # this is the first call, or a snapshot has replaced the state
            self._source = state.changes
            self._namespaces, self._copied = {}, {}
            self._first = self._next = 0
        first = state.change_count - len(state.changes)
        for number in range(self._first, min(first, self._next)):
            self._drop(number)
        self._first, self._next = max(first, self._first), max(first, self._next)
        for number in range(self._next, state.change_count):
            change = state.changes[number]
            self._copied[number] = change.namespace
            self._namespaces.setdefault(change.namespace, _NamespaceLines()).add(change)
        self._next = state.change_count

    def _drop(self, number: int) -> None:
        namespace = self._copied.pop(number)
        lines = self._namespaces[namespace]
        lines.drop_first()
        if lines.head == len(lines.lines):
            del self._namespaces[namespace]


def change_view(change: Change) -> KeyChange:
    """Return the JSON of a change: key, revision, and either the new value (see `value_view`) or `deleted`."""
    view: KeyChange = {"key": change.key, "revision": change.revision}
    return {**view, "deleted": True} if change.value is None else {**view, **value_view(change.value)}


def value_view(value: bytes) -> KeyValue:
    """Return {"value": …} with the JSON value in one line, or {"base64": …} if the value is not JSON."""
    if not is_json(value):
        return {"base64": base64.b64encode(value).decode()}
    return {"value": msgspec.Raw(msgspec.json.format(value, indent=-1) if b"\n" in value or b"\r" in value else value)}


def is_json(value: bytes) -> bool:
    try:
        msgspec.json.decode(value)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return False
    return True
