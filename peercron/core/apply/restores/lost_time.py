"""Begins the lost time after a restore or a recovery, and ends the live runs that must not start again.

`queries.slots.lost_time` explains the term. `runs.enqueue` decides about the runs that are created later.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.flows.downstream_jobs import notify_followers
from peercron.core.apply.runs.attempts import end_as_lost
from peercron.core.apply.runs.runs import advance, end
from peercron.core.cluster_state import ClusterState
from peercron.core.dropped_results import RESULT_DROPPED, VALUE_LOST
from peercron.core.model.runs import Run, RunState
from peercron.core.placement.shard_actions import live_shards
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.queries.slots.lost_time import MAY_HAVE_STARTED, starts_at_most_once, success_of_live_run
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


def begin_lost_time(state: ClusterState, through_ms: int) -> list[str]:
    """Record the lost time, and end the live runs that have succeeded in it, or may have had their only start in it.

    Returns the uids of the jobs whose runs have changed. The caller must then call `advance` and `notify_followers`.
    """
    state.lost_through_ms = through_ms
    state.lost_flows = dict.fromkeys(state.flows, state.index)
    changed = []
    for job in [state.jobs[uid] for uid in state.live_runs if uid in state.jobs]:
        for run in live_runs(state, job.uid):
            if run.cancel_requested or (run.attempts and run.attempts[-1].scheduler):
                continue  # it gets no further attempt
            if success := success_of_live_run(state, run):
                end_as_done(state, run, success)
                changed.append(job.uid)
            elif starts_at_most_once(job, run):
                for each in [each for each in (*live_shards(state, run), run) if each.state is RunState.QUEUED]:
                    end(state, state.runs[each.id], RunState.LOST, MAY_HAVE_STARTED)
                changed.append(job.uid)
    return list(dict.fromkeys(changed))


def go_on_after_lost_time(state: ClusterState, through_ms: int) -> None:
    """Do all of `begin_lost_time` for a recovery. The planner places the runs that can start then."""
    if changed := begin_lost_time(state, through_ms):
        state.last_token = max(state.last_token, state.index)  # the sessions in the state are those of the lost time
        for uid in changed:
            advance(state, uid)
        notify_followers(state)


def go_on_after_damage(state: ClusterState, successes: dict[str, str], through_ms: int) -> None:
    """Begin the lost time in a state that was saved from a damaged data directory of any release."""
    # These fields need feature level 7. The node reaches it with its first session, before it has any peer.
    state.lost_successes, state.lost_through_ms = successes, through_ms
    if state.level in rules.REPAIRS:
        go_on_after_lost_time(state, through_ms)


def end_as_done(state: ClusterState, run: Run, success: str) -> None:
    """End a run with its shards. The success proves that their attempts are over. The caller must call `advance`."""
    reason = coded("done_by", success)
    for shard in live_shards(state, run):
        end(state, _without_attempt(state, state.runs[shard.id], reason), RunState.CANCELLED, reason)
    state.contests.pop(run.id, None)
    run = _without_attempt(state, state.runs[run.id], reason)
    if run.delivery or run.posted:  # after any other outcome, its item could be delivered again
        why = coded("item_done_in_lost_time") if state.level in rules.WHOLE_INPUT else RESULT_DROPPED + VALUE_LOST
        end(state, run, RunState.SUCCEEDED, why, dropped=VALUE_LOST)
    else:  # a skipped run has no attempts, and the history has those of the success
        unbegun = replace(run, attempts=(), shards=0, ended=(), elements=None)
        end(state, replace(unbegun, is_repair=True, is_forced=False, done_by=success), RunState.SKIPPED, reason)


def _without_attempt(state: ClusterState, run: Run, reason: str) -> Run:
    return run if run.live_attempt is None else end_as_lost(state, run, reason)
