"""The error line of an output or a run, as it may be shown to anyone. `system/text/error_lines.py` has the rules."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.runs.lookups import find_run
from peercron.system.redaction.credentials import without_run_tokens
from peercron.system.text.control_characters import printable
from peercron.system.text.error_lines import ErrorLine, find_error_line, shortened

ERROR_LINE_LENGTH_MAX: Final = 1_000
FAILURES: Final = frozenset({RunState.FAILED, RunState.TIMED_OUT, RunState.LOST})
#: Maximum number of cached error lines. A page asks for the same ones every few seconds.
LINES_KEPT: Final = 1_024


@lru_cache(maxsize=LINES_KEPT)
def error_line(output: str, chars_max: int = ERROR_LINE_LENGTH_MAX) -> ErrorLine:
    r"""Return the error line of an output, or of the `last_line` of a history row, as plain text without run tokens.

    Failures may be merged only if their lines are equal and have `is_error`.

    >>> error_line("\x1b[31mIOException: disk full\x1b[0m\n\t... 23 more\ncleaning up\n")
    ErrorLine(text='IOException: disk full', is_error=True, number=1)
    """
    line = find_error_line(output)
    return line._replace(text=printable(shortened(without_run_tokens(line.text), chars_max)))


def error_line_of(run: Run | None, chars_max: int = ERROR_LINE_LENGTH_MAX) -> ErrorLine:
    """Return the error line of a run that has failed, timed out or was lost. For any other run, it is empty."""
    final = run.final_attempt if run is not None and run.state in FAILURES else None
    return error_line(final.output_tail, chars_max) if final is not None else ErrorLine()


def error_line_by_id(state: ClusterState, run_id: str, chars_max: int = ERROR_LINE_LENGTH_MAX) -> ErrorLine:
    """Return `error_line_of` the run with this id. It is empty if the state has no such run."""
    return error_line_of(find_run(state, run_id) if run_id else None, chars_max)
