"""Rows of `ClusterState.runs` in a snapshot. Thousands of live runs and shards can have the same large definition.

From format 2 on, a row has SAME instead of a definition that equals that of the job's previous row with one. The reader
also makes equal definitions of format 1 one object.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any, Final

from peercron.core.model.jobs import Definition, Job
from peercron.core.model.runs import Run
from peercron.core.row_copies import replace
from peercron.formats.wire.codec import from_plain, to_plain

SAME: Final = True
_PLACE: Final = [field.name for field in dataclasses.fields(Run)].index("definition")


class SharedDefinitions:
    """Encodes or decodes the runs of one snapshot, in their order."""

    def __init__(self) -> None:
        #: Job uid -> the definition of its last row that had one.
        self._last: dict[str, Definition] = {}

    def encode(self, run: Run) -> Any:
        if run.definition is None:
            return to_plain(Run, run)
        last, self._last[run.job_uid] = self._last.get(run.job_uid), run.definition
        if not _is_equal(run.definition, last):
            return to_plain(Run, run)
        plain = list(to_plain(Run, replace(run, definition=None)))
        plain[_PLACE] = SAME
        return plain

    def decode(self, plain: Any, jobs: Mapping[str, Job]) -> Run | None:
        """Return the run, or None if it refers to a definition that no earlier row has."""
        is_same = type(plain) is tuple and len(plain) > _PLACE and plain[_PLACE] is SAME
        run: Run = from_plain(Run, (*plain[:_PLACE], None, *plain[_PLACE + 1 :]) if is_same else plain)
        last = self._last.get(run.job_uid)
        if is_same:
            return None if last is None else replace(run, definition=last)
        if run.definition is None:
            return run
        known = (last, job.definition if (job := jobs.get(run.job_uid)) is not None else None)
        shared = self._last[run.job_uid] = (
            next((each for each in known if each == run.definition), None) or run.definition
        )
        return replace(run, definition=shared)


def _is_equal(one: Definition, other: Definition | None) -> bool:
    """Compare by value, because members with equal states must write equal bytes. Identity is only a shortcut."""
    return one is other or one == other
