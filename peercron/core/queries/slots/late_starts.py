"""Late starts: a line of a crontab starts on time, or not at all.

Such lines rely on the time between their slots. If their runs waited out an outage, a dump and its upload would start
together, and so would several runs of one line. So `misfire` also covers a run that waits for its start.
"""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.policies import MisfirePolicy, Overlap
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.task_kinds import is_crontab_line
from peercron.core.model.triggers import TIMED
from peercron.core.queries.slots.admission import is_scheduled
from peercron.core.reasons import coded


def last_start_ms(state: ClusterState, job: Job, run: Run) -> int | None:
    """Return the last instant at which the run may start, or start again after a loss. None: there is no such limit."""
    definition = job.definition
    if not (
        definition.misfire.window_ms and is_crontab_line(definition.task) and isinstance(definition.trigger, TIMED)
    ):
        return None
    whole = state.runs.get(run.parent, run)
    if not is_scheduled(whole) or any(each.state is not AttemptState.LOST for each in run.attempts):
        return None
    return run.slot_ms + definition.jitter_ms + definition.misfire.window_ms


def why_too_late(state: ClusterState, job: Job, run: Run, now_ms: int) -> str:
    """Return why a run without a live attempt gets no further one, or "" if it may start."""
    if (last_ms := last_start_ms(state, job, run)) is None:
        return ""
    if now_ms > last_ms:
        return coded("misfire_window", job.definition.misfire.window_ms)
    if job.definition.overlap is not Overlap.ALLOW or job.definition.misfire.policy is not MisfirePolicy.LATEST:
        return ""
    live = (state.runs[run_id] for run_id in reversed(state.live_runs.get(job.uid, ())))
    newest = next(filter(is_scheduled, live), run)
    return coded("misfire_latest") if newest.slot_ms > run.slot_ms else ""
