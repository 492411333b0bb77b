"""The text of a repair in terminals and messages. The command line imports this module, so it stays small."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from peercron.formats.api.repairs import RepairView


def repair_text(repair: RepairView | None) -> str:
    """Return the command of a repair with its note as a comment of the shell, or "" if there is no repair.

    >>> repair_text({"kind": "retry_flow", "command": "peercron flow retry 7/m9", "note": "first resume load"})
    'peercron flow retry 7/m9 # first resume load'
    """
    if repair is None:
        return ""
    return repair["command"] + (f" # {repair['note']}" if "note" in repair else "")
