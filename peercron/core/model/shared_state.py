"""Shared state: the keys, and a history of changes for watchers."""

from __future__ import annotations

from dataclasses import field

from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass


@as_struct
class Change:
    """A change of one key: the key was written or deleted."""

    #: Index of the command that made the change. A command changes at most one key.
    revision: int
    namespace: str
    key: str
    #: None: the key was deleted, or has expired.
    value: bytes | None


@as_struct
class Key:
    """An entry of the shared state."""

    value: bytes
    #: Index of the command that last wrote the key.
    revision: int
    #: Index of the command that created the key.
    created: int
    #: Id of the key's lease. The key is deleted when the lease ends. 0: the key has no lease.
    lease: int = since(2, default=0)


@dataclass(slots=True)
class KeyOrder:
    """The sorted names of a namespace's keys. Some of these keys may not exist any more."""

    names: list[str] = field(default_factory=list)
    #: `names` includes the keys that were created up to this state index.
    through: int = -1
