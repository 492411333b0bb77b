"""Commands for pools."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Command, command
from peercron.core.model.pools import Rate
from peercron.core.stored_format import since


@command("set_pool", since=2, bounds={"name": NAME})
class SetPool(Command):
    """Create or resize a pool. At most `size` attempts of its jobs run at the same time.

    Shrinking a pool does not stop attempts that are already running.
    """

    name: str
    size: int
    #: Refuse the command (conflict) unless the pool exists (True) or is new (False). None: do not check.
    if_exists: bool | None = since(4, default=None)
    #: None: the pool keeps its rate. NO_RATE removes it.
    rate: Rate | None = since(6, default=None)
    #: True: the pool must exist, and `size` is ignored.
    keeps_size: bool = since(6, default=False)


@command("delete_pool", since=2)
class DeletePool(Command):
    """Delete a pool. Refused (conflict) while a job uses it."""

    name: str
