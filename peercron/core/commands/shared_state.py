"""Commands for the keys of the shared state."""

from __future__ import annotations

from peercron.core.commands.declaration import KEY, NAME, Bound, Command, command
from peercron.core.limits import VALUE_BYTES_MAX
from peercron.core.stored_format import since


@command("put", since=1, is_data=True, bounds={"namespace": NAME, "key": KEY, "value": Bound(VALUE_BYTES_MAX, "bytes")})
class PutKey(Command):
    """Write a key."""

    namespace: str
    key: str
    value: bytes
    #: Refuse the command (conflict) unless the key has this revision. 0: the key must not exist.
    #: None: do not check.
    if_revision: int | None = None
    #: The key expires after this time, unless another PutKey comes first. 0: the key does not expire.
    ttl_ms: int = since(2, default=0)


@command("incr", since=2, is_data=True, bounds={"namespace": NAME, "key": KEY})
class IncrKey(Command):
    """Add `by` to the integer in a key. A missing key counts as 0. The result is the sum."""

    namespace: str
    key: str
    by: int = 1
    #: Lifetime of a key that this command creates. 0: the key does not expire. An existing key keeps its lifetime.
    ttl_ms: int = 0


@command("delete", since=1, is_data=True)
class DeleteKey(Command):
    """Delete a key."""

    namespace: str
    key: str
    #: Refuse the command (conflict) unless the key has this revision. None: do not check.
    if_revision: int | None = None
