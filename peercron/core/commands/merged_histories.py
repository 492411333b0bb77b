"""Commands that tell the state what a history knows of another cluster, or of the time that a restore has lost."""

from __future__ import annotations

from peercron.core.commands.declaration import Command, command
from peercron.core.model.repairs import Success


@command("raise_generation", since=6)
class RaiseGeneration(Command):
    """Go on in a generation after that of a cluster from which a member has returned."""

    above: int


@command("record_successes", since=6)
class RecordSuccesses(Command):
    """Remember successes that the ledger lacks, so that no repair repeats them."""

    successes: tuple[Success, ...]
