"""Which jobs leave their due slots unplanned while no process of the application is attached.

A run for the first such slot would wait for a process, and make the later slots skip. But the latest one must run.
"""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import MisfirePolicy, Overlap
from peercron.core.model.task_kinds import ClassTask
from peercron.core.placement.eligibility import is_candidate, may_run

#: Below `rules.HELD_SLOTS`, a shorter misfire window could end during a reload of the application.
WINDOW_MS_MIN: Final = 60_000


def waits_for_application(definition: Definition, level: int) -> bool:
    """Return whether the job needs an attached process, and a run that waits for one would displace its latest slot."""
    misfire = definition.misfire
    return (
        isinstance(definition.task, ClassTask)
        and definition.overlap in (Overlap.FORBID, Overlap.QUEUE_ONE)
        and misfire.policy is MisfirePolicy.LATEST
        and (level in rules.HELD_SLOTS or not 0 < misfire.window_ms < WINDOW_MS_MIN)
    )


def lacks_process(state: ClusterState, definition: Definition) -> bool:
    """Return whether no member may run the job, and one of its candidates is online without an attached process."""
    members = state.members.values()
    is_awaited = any(each.open and not each.processes and is_candidate(state, definition, each) for each in members)
    return is_awaited and not any(may_run(state, each, definition) for each in members)
