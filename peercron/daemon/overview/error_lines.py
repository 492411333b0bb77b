"""The line of a run's output that names its error."""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.runs import find_run
from peercron.core.terminal_text import last_unindented_line
from peercron.system.text.control_characters import printable
from peercron.system.text.credentials import without_run_tokens

ERROR_LINE_LENGTH_MAX: Final = 1_000
FAILURES: Final = frozenset({RunState.FAILED, RunState.TIMED_OUT, RunState.LOST})


def error_line(output: str) -> str:
    r"""Return the last line that is not a frame of a stack trace, as plain text.

    >>> error_line("\x1b[31mIOException: disk full\x1b[0m\n\t... 23 more\n\x1b(B\x1b[m")
    'IOException: disk full'
    """
    line = last_unindented_line(output)
    return printable(without_run_tokens(line)[:ERROR_LINE_LENGTH_MAX], keep="\t")


def error_line_of(run: Run | None) -> str:
    """Return the error line of a run that has failed, timed out or was lost. For any other run, return ""."""
    final = run.final_attempt if run is not None and run.state in FAILURES else None
    return error_line(final.output_tail) if final is not None else ""


def error_line_by_id(state: ClusterState, run_id: str) -> str:
    """Return `error_line_of` the run with this id, or "" if the state has no such run."""
    return error_line_of(find_run(state, run_id)) if run_id else ""
