"""Which jobs leave their due slots unplanned while no process of the application is attached.

A run for the first such slot would wait for a process, and make the later slots skip. But the latest one must run.
"""

from __future__ import annotations

from typing import Final

from peercron.core.model.jobs import Definition
from peercron.core.model.policies import MisfirePolicy, Overlap
from peercron.core.model.task_kinds import ClassTask

#: A shorter misfire window could end during a reload of the application.
WINDOW_MS_MIN: Final = 60_000


def waits_for_application(definition: Definition) -> bool:
    """Return whether the job needs an attached process, and gets no fewer runs if its slots wait for one."""
    misfire = definition.misfire
    return (
        isinstance(definition.task, ClassTask)
        and definition.overlap is Overlap.FORBID
        and misfire.policy is MisfirePolicy.LATEST
        and not 0 < misfire.window_ms < WINDOW_MS_MIN
    )
