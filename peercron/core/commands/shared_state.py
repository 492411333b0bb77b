"""Commands for the keys of the shared state."""

from __future__ import annotations

from dataclasses import dataclass

from peercron.core.quick_init import quick_init


@quick_init
@dataclass(frozen=True, slots=True)
class PutKey:
    """Write a key."""

    namespace: str
    key: str
    value: bytes
    #: Refuse the command (conflict) unless the key has this revision. 0: the key must not exist.
    #: None: do not check.
    if_revision: int | None = None
    #: The key expires after this time, unless another PutKey comes first. 0: the key does not expire.
    ttl_ms: int = 0


@dataclass(frozen=True, slots=True)
class IncrKey:
    """Add `by` to the integer in a key. A missing key counts as 0. The result is the sum."""

    namespace: str
    key: str
    by: int = 1
    #: Lifetime of a key that this command creates. 0: the key does not expire. An existing key keeps its lifetime.
    ttl_ms: int = 0


@dataclass(frozen=True, slots=True)
class DeleteKey:
    """Delete a key."""

    namespace: str
    key: str
    #: Refuse the command (conflict) unless the key has this revision. None: do not check.
    if_revision: int | None = None
