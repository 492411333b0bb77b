"""Applies what a history knows of another cluster, or of the time that a restore has lost."""

from __future__ import annotations

from peercron.core.apply.alerts.problems import close_problems
from peercron.core.apply.alerts.unrepaired_flows import without_unrepaired
from peercron.core.apply.coordination.shared_state import forget_changes
from peercron.core.apply.declaration import applies
from peercron.core.apply.restores.lost_time import end_as_done
from peercron.core.apply.restores.old_cluster_nodes import forget_former_holders
from peercron.core.apply.runs.runs import advance
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.snapshot_restore import RaiseGeneration, RecordSuccesses
from peercron.core.limits import GENERATION_MAX, GENERATION_SHIFT, OLD_SUCCESSES_MAX
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.repairs import work_key
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.runs.lookups import attempts_of
from peercron.core.queries.slots.lost_time import awaits_lost_outcome
from peercron.core.reasons import coded


@applies(RaiseGeneration)
def raise_generation(state: ClusterState, command: RaiseGeneration) -> Verdict:
    """Let all further tokens and indexes exceed those of the other cluster. This cluster has lost no write."""
    generation = min(command.above + 1, GENERATION_MAX)
    if generation > state.generation:
        state.raised_generations += generation - state.generation
        state.generation = generation
        state.index = max(state.index, (generation - 1) << GENERATION_SHIFT)
        forget_changes(state)  # watchers may know changes of the other cluster, so they must list the keys again
    return Done(state.index)


@applies(RecordSuccesses)
def record_successes(state: ClusterState, command: RecordSuccesses) -> Verdict:
    """Store the successes, and close the problems of their slots. End the runs among them that are still live here."""
    if len(command.successes) > OLD_SUCCESSES_MAX:
        return refuse(state.index, Refusal.LIMIT, "number_range", "successes", 0, OLD_SUCCESSES_MAX)
    known = state.merged_successes
    for success in command.successes:
        if (job := state.jobs.get(success.run_id.partition("/")[0])) is None:
            continue
        key = work_key(job.uid, success.slot_ms, success.origin)
        known.pop(key, None)  # so that it counts as the newest
        known[key] = success.run_id
        problems = [problem_of(state, kind, job.key) for kind in (ProblemKind.FAILED, ProblemKind.MISSED)]
        over = [problem for problem in problems if problem is not None and problem.slot_ms == success.slot_ms]
        close_problems(state, without_unrepaired(state, over), coded("over_succeeded", success.run_id), is_well=False)
        if (run := state.runs.get(success.run_id)) is not None and awaits_lost_outcome(state, run):
            holders = [each.member for each in attempts_of(state, run)]
            end_as_done(state, run, run.id)
            advance(state, job.uid)
            forget_former_holders(state, [each for each in dict.fromkeys(holders) if find_node(state, each)])
    for key in list(known)[:-OLD_SUCCESSES_MAX]:
        del known[key]
    return Done(state.index)
