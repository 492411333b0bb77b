"""Reads `moved_from`, the former names of a job. They belong to the file, and are no part of the definition."""

from __future__ import annotations

from unicodedata import normalize

from peercron.core import limits
from peercron.core.names import is_valid_job_name, is_valid_name
from peercron.formats.jobspec.problems import AddProblem
from peercron.formats.jobspec.schema import JobTable


def read_moved_from(table: JobTable, add_problem: AddProblem, *, may_move: bool) -> tuple[str, ...]:
    """Return the former keys of a job. As in `after`, a name without a namespace is in that of the job."""
    names = (table.moved_from,) if isinstance(table.moved_from, str) else table.moved_from
    if names and not may_move:
        add_problem("moved_from", "allowed only in a file for `peercron apply`; `peercron job move` renames one job")
    if len(names) > limits.MOVED_FROM_MAX:
        add_problem("moved_from", f"must have at most {limits.MOVED_FROM_MAX} names")
        return ()
    keys = [normalize("NFC", name if "/" in name else f"{table.namespace}/{name}") for name in map(str.strip, names)]
    for name, key in zip(names, keys, strict=True):
        namespace, _, short = key.partition("/")
        if not (is_valid_name(namespace) and is_valid_job_name(short)):
            add_problem("moved_from", f"must be the name of a job, such as old or ops/old; got {name!r:.80}")
    return tuple(dict.fromkeys(keys))
