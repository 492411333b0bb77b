"""Table: a dict with cheap snapshots."""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from typing import Any, Final, Generic, TypeVar, cast
from weakref import WeakSet

K = TypeVar("K")
V = TypeVar("V")

_ABSENT: Final = object()


class Table(dict[K, V]):
    """A dict that can take snapshots of itself. Later changes of the dict do not change a snapshot.

    Copying a large dict takes long, because Python updates the reference count of each row. A snapshot copies only the
    keys, and only when it is first read or the table first changes. Before a row changes, the table saves the old
    row in the snapshots that are still in use.

    >>> table = Table(a=1, b=2)
    >>> then = table.snapshot()
    >>> table["a"], table["c"] = 10, 30
    >>> del table["b"]
    >>> dict(then), table
    ({'a': 1, 'b': 2}, {'a': 10, 'c': 30})
    """

    __slots__ = ("_views",)
    _views: WeakSet[View[K, V]] | None

    def __init__(self, *rows: Any, **more: Any) -> None:
        super().__init__(*rows, **more)
        self._views = None

    def snapshot(self) -> View[K, V]:
        view = View(self)
        if self._views is None:
            self._views = WeakSet()
        self._views.add(view)
        self.__class__ = _ViewedTable
        return view

    def __deepcopy__(self, memo: dict[int, Any]) -> Table[K, V]:
        return Table({deepcopy(key, memo): deepcopy(value, memo) for key, value in self.items()})


class _ViewedTable(Table[K, V]):
    """The class of a Table while it has snapshots. At all other times, a write is as fast as that of a plain dict."""

    __slots__ = ()

    def _save(self, *keys: K) -> None:
        """Save the current rows of these keys in all snapshots. Call this before the rows change."""
        if not self._views:
            self._views = None
            self.__class__ = Table  # type: ignore[assignment]
            return
        for view in self._views:
            for key in keys:
                view.save(key, self.get(key, _ABSENT))

    # `super()` would fail in the methods below, because `_save` may have changed the class.

    def __setitem__(self, key: K, value: V) -> None:
        self._save(key)
        dict.__setitem__(self, key, value)

    def __delitem__(self, key: K) -> None:
        self._save(key)
        dict.__delitem__(self, key)

    def pop(self, key: K, *default: Any) -> Any:
        self._save(key)
        return dict.pop(self, key, *default)

    def popitem(self) -> tuple[K, V]:
        self._save(*self)
        return dict.popitem(self)

    def clear(self) -> None:
        self._save(*self)
        dict.clear(self)

    def setdefault(self, key: K, default: Any = None) -> Any:
        self._save(key)
        return dict.setdefault(self, key, default)

    def update(self, *rows: Any, **more: Any) -> None:
        for key, value in dict(*rows, **more).items():
            self[key] = value

    def __ior__(self, rows: Any) -> Table[K, V]:  # type: ignore[override,misc]
        self.update(rows)
        return self


class View(Generic[K, V]):
    """The rows of a table as they were at one moment, in the order of the table."""

    __slots__ = ("__weakref__", "_keys", "_saved", "_table")

    def __init__(self, table: Table[K, V]) -> None:
        self._table = table
        #: None: the keys are not copied yet, because the table has not changed.
        self._keys: list[K] | None = None
        #: The old versions of the rows that have changed since the snapshot was taken, by key.
        self._saved: dict[K, Any] = {}

    def save(self, key: K, row: Any) -> None:
        self.keys()
        if key not in self._saved:
            self._saved[key] = row

    def keys(self) -> list[K]:
        if self._keys is None:
            self._keys = list(self._table)
        return self._keys

    def __len__(self) -> int:
        return len(self.keys())

    def __getitem__(self, key: K) -> V:
        row = self._saved[key] if key in self._saved else self._table.get(key, _ABSENT)
        if row is _ABSENT:
            raise KeyError(key)
        return cast("V", row)

    def items(self) -> Iterator[tuple[K, V]]:
        return ((key, self[key]) for key in self.keys())
