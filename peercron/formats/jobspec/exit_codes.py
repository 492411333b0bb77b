"""The key `exit_codes`: which codes count as success, and which are worth a retry."""

from __future__ import annotations

from typing import Any, Final

from peercron.core.model.policies import ExitCodes
from peercron.formats.jobspec.problems import AddProblem
from peercron.formats.jobspec.schema import ExitCodesTable

_KEYS: Final = ("success", "retry", "no_retry")


def read_exit_codes(table: ExitCodesTable | None, add_problem: AddProblem) -> ExitCodes:
    """Return the codes in order. 0 is always a success, so it is not stored."""
    table = table or ExitCodesTable()
    if table.retry == ():
        add_problem("exit_codes.retry", "must have at least one code; for no retries, leave out the job's `retry`")
    success, retry, no_retry = (
        {given} if isinstance(given, int) else set(given or ())
        for given in (table.success, table.retry, table.no_retry)
    )
    return ExitCodes(tuple(sorted(success - {0})), tuple(sorted(retry)), tuple(sorted(no_retry)))


def render_exit_codes(codes: ExitCodes) -> dict[str, Any]:
    table = {key: list(listed) for key in _KEYS if (listed := getattr(codes, key))}
    return {"exit_codes": table} if table else {}
