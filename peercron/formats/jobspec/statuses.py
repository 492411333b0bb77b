"""The keys `pause` and `done`, with which an export keeps the status of a job."""

from __future__ import annotations

from typing import Any

from peercron.core import limits
from peercron.core.model.job_statuses import JobStatus, Pause
from peercron.formats.jobspec.inner_tables import PausedBy, PauseTable
from peercron.formats.jobspec.problems import AddProblem
from peercron.formats.jobspec.schema import JobTable
from peercron.units import format_instant, instant_ms


def read_status(table: JobTable, add_problem: AddProblem) -> JobStatus | None:
    """Return the status of a job, or None if the table gives none.

    `pause` counts only beside `paused = true`, and `done` only beside `at`. So a program that knows neither key can
    still edit an export.
    """
    pause = _read_pause(table.pause, add_problem) if table.pause is not None else Pause()
    status = JobStatus(
        pause if table.paused and pause != Pause() else None,
        is_done=table.done and table.at is not None,
        is_paused_by_hand=bool(table.paused) and table.pause is not None and table.pause.by is PausedBy.HAND,
    )
    return status if status != JobStatus() else None


def _read_pause(table: PauseTable, add_problem: AddProblem) -> Pause:
    if len(table.why) > limits.REASON_LENGTH_MAX:
        add_problem("pause.why", f"must have at most {limits.REASON_LENGTH_MAX} characters")
    try:  # a slot at `until` runs
        end_ms = max(1, instant_ms(table.until) - 1) if table.until is not None else 0
    except ValueError as error:
        add_problem("pause.until", str(error))
        return Pause()
    return Pause(end_ms, table.why, table.by is PausedBy.APPLICATION)


def render_status(status: JobStatus) -> dict[str, Any]:
    """Return a status as keys of a job. Keys with their default value are left out."""
    pause = status.pause or Pause()
    table = {"until": format_instant(pause.end_ms + 1)} if pause.end_ms else {}
    table |= {"why": pause.note} if pause.note else {}
    if pause.by_application or status.is_paused_by_hand:
        table["by"] = str(PausedBy.APPLICATION if pause.by_application else PausedBy.HAND)
    keys: dict[str, Any] = {"pause": table} if table else {}
    return keys | ({"done": True} if status.is_done else {})
