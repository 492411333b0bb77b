"""Commands for pools."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SetPool:
    """Create or resize a pool. At most `size` attempts of its jobs run at the same time.

    Shrinking a pool does not stop attempts that are already running.
    """

    name: str
    size: int


@dataclass(frozen=True, slots=True)
class DeletePool:
    """Delete a pool. Refused (conflict) while a job uses it."""

    name: str
