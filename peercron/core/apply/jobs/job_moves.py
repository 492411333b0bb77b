"""Gives jobs other keys, for `job move` and `moved_from`. A job keeps its uid, and all that belongs to it."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping

from peercron.core import rules
from peercron.core.apply.alerts.edited_jobs import move_alerts
from peercron.core.apply.flows.edited_jobs import move_in_join_slots
from peercron.core.cluster_state import ClusterState
from peercron.core.model.event_log import MOVED_TO
from peercron.core.model.history_rows import JobMove
from peercron.core.model.jobs import Definition, Job
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.slots.admission import waiting_backfills
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

#: Old key -> new key. No key is both.
Moves = Mapping[str, str]


def due_moves(state: ClusterState, pairs: Iterable[tuple[str, str]], wanted: Container[str]) -> dict[str, str]:
    """Return those moves of a file that are still to be made, because a job has the old key."""
    return {old: new for old, new in pairs if old in state.job_uids and new in wanted}


def obstacles_to_moves(state: ClusterState, moves: Moves, *changed: Container[str]) -> Iterator[str]:
    """Yield for each move of a file why it cannot be made now, or "". The state may change between two steps.

    `changed`: the keys of the jobs that the file stores or deletes.
    """
    steps, origins = keys_in_live_flows(state) if moves else set(), dict[str, str]()
    for old, new in moves.items():
        rival = new if new in state.job_uids else origins.setdefault(new, old)
        if (uid := state.job_uids.get(old)) is None:
            continue
        if rival != old:
            yield coded("invalid_job", new, coded("moved_from_both_exist", old, rival))
        else:
            yield obstacle_to_move(state, state.jobs[uid], steps, moves, *changed)


def keys_in_live_flows(state: ClusterState) -> set[str]:
    return {key for steps in state.flow_steps.values() for key in steps}


def obstacle_to_move(state: ClusterState, job: Job, steps: Container[str], *changed: Container[str]) -> str:
    """Return why the job cannot get another key now, or "". Other jobs, live runs and live flows know a job by its key.

    `steps`: the result of `keys_in_live_flows`. `changed`: the keys of the jobs that change in the same command.
    """
    if is_application_job(job):
        return coded("move_application_job", job.key)
    for follower in [state.jobs[uid].key for uid in state.followers.get(job.key, ())]:
        if not any(follower in keys for keys in changed):
            return coded("move_followers", job.key, follower)
    if state.level in rules.BACKFILLS_FOLLOW_EDITS and (backfills := waiting_backfills(state, job.uid)):
        return coded("move_backfill", job.key, backfills[0].id)
    if job.uid in state.live_runs or job.key in steps:
        return coded("move_live_runs", job.key)
    return ""


def move_keys(state: ClusterState, moves: Moves) -> None:
    """Change the keys in all tables. The caller must then store the definitions of the jobs and of their followers."""
    jobs = {new: state.jobs[state.job_uids[old]] for old, new in moves.items()}
    for new, job in jobs.items():
        state.job_uids[new] = state.job_uids.pop(job.key)
        if job.key in state.followers:
            state.followers[new] = state.followers.pop(job.key)
        for uid in state.followers.get(new, ()):
            if job.key in (outcomes := state.joins.get(uid, {})):
                outcomes[new] = outcomes.pop(job.key)
        if state.statistics is not None:
            state.statistics.moved(job.key, new)
        if state.unwritten is not None:
            state.unwritten.append(JobMove(state.now_ms, job.uid, job.key, new))
        if state.event_log is not None and state.event_log.job_events is not None:
            state.event_log.job_events.append(("moved", f"{job.key}{MOVED_TO}{new}"))
    state.flow_graph = None
    if state.level in rules.FOLLOW_UIDS:
        move_alerts(state, jobs)
        move_in_join_slots(state, moves)
        state.rewired.extend(jobs)  # a live flow may have a step of a deleted job with such a key


def with_moved_upstreams(definition: Definition, moves: Moves | None) -> Definition:
    """Return the definition with the new keys in `after`. For a follower, a move is no change of its dependencies."""
    if not moves or not definition.after:
        return definition
    if (for_each := definition.for_each) is not None:
        for_each = replace(for_each, step=moves.get(for_each.step, for_each.step))
    return replace(definition, after=tuple([moves.get(key, key) for key in definition.after]), for_each=for_each)
