"""Notes: what peercron has done to the work of an attempt that has succeeded all the same.

The notes are the end of the attempt's reason. So guardians, workers and members of every release carry and show them.
The shepherd imports this module, so it needs only the standard library.
"""

from __future__ import annotations

from typing import Final

MARK: Final = "note: "
#: These notes have no mark, because older releases write them too. Do not reword them.
ENDED_PROCESSES: Final = "the node ended "
KEPT_FILES: Final = "the files beside the script are kept for now in "
NO_NAME: Final = "the script ran under a number instead of its name: /var/tmp, /tmp and /dev/shm are full or read-only"
#: Journals, snapshots and the history have this fact only as these words in a reason, so code looks for them.
OUTPUT_LOST: Final = "output lost: "
#: The history has an index of the runs with one of these. If they change, it needs another name.
BEGINNINGS: Final = (MARK, ENDED_PROCESSES, KEPT_FILES, NO_NAME, OUTPUT_LOST, "result dropped: ", "results missing: ")
#: Codes of `core.reasons` whose sentence is a note.
CODES: Final = ("flow_results_full", "part_results_dropped")


def noted(text: str) -> str:
    """Return a text as a note, for the end of a reason. An empty text is no note."""
    return MARK + text if text else ""


def split_notes(reason: str) -> tuple[str, str]:
    """Return the sentence of a reason before its notes, and the notes as they are."""
    start = min((at for at in map(reason.find, BEGINNINGS) if at >= 0), default=len(reason))
    return reason[:start].removesuffix("; "), reason[start:]


def notes_in(reason: str) -> str:
    """Return the notes in the sentence of a success, without their marks, or "".

    >>> notes_in("HTTP 200 OK; note: a; output lost: b; note: c"), notes_in("HTTP 200 OK")
    ('a; output lost: b; c', '')
    """
    return split_notes(reason)[1].removeprefix(MARK).replace(f"; {MARK}", "; ")
