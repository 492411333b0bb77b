"""Remembers whether this program has jobs. Such a program guesses no port.

The node at the default port may belong to another copy of the application, whose jobs have the same names.
"""

from __future__ import annotations

_has_jobs = False


def note_jobs() -> None:
    global _has_jobs  # noqa: PLW0603 - `enqueue` and `Client` get no handle of the jobs
    _has_jobs = True


def has_jobs() -> bool:
    return _has_jobs
