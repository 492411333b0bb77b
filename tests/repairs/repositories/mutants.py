"""Each mutant breaks one rule of `tests.repairs.repositories.model` or `notes` in the code of peercron."""

from __future__ import annotations

from peercron.core.apply.slots import backfill_reviews
from peercron.core.queries.jobs import deleted_jobs, owners, statuses
from peercron.core.queries.runs import params as run_params
from peercron.core.queries.runs.lookups import entries_of
from peercron.node.history import backfill_slots
from peercron.previews.job_files import absent_jobs
from tests.repairs.mutants import Mutant
from tests.repairs.repositories import scenes


def _without_successes_of_first_job(real, node, job, slots):
    done = {entry.slot_ms for entry in entries_of(node.state, job.uid) if entry.outcome == "succeeded"}
    return real(node, job, [slot for slot in slots if slot not in done])


MUTANTS = {
    "9: a pruned job returns as a new one": Mutant(
        deleted_jobs.can_return, lambda *args, **_: False, "a job returns with its past", scenes.a_prune_is_reverted
    ),
    "9: a pause outlasts its key": Mutant(
        statuses.pause_after_file,
        lambda real, job, paused, *args: real(job, job.paused if paused is None else paused, *args),
        "plan shows each change",
        scenes.a_pause_is_reverted,
    ),
    "9: a file ends a pause by hand": Mutant(
        statuses.is_paused_by_hand,
        lambda *args: False,
        "plan shows each change",
        scenes.a_file_is_applied_during_an_emergency,
    ),
    "10: a file replaces the job of another owner": Mutant(
        owners.overwrites,
        lambda *args: False,
        "no owner overwrites another in silence",
        scenes.both_teams_have_a_backup,
    ),
    "10: moved_from takes the job of another owner": Mutant(
        owners.own_moves,
        lambda real, state, command, wanted: iter(command.moves),
        "a job returns with its past",
        scenes.a_former_name_goes_to_the_other_team,
    ),
    "11: a retry keeps the old defaults": Mutant(
        run_params.given_params,
        lambda real, state, job, run: run.params,
        "task and defaults are of one revision",
        scenes.a_failure_is_repaired_after_an_edit,
    ),
    "11: a step gets only typed params": Mutant(
        run_params.params_of_step,
        lambda real, *args: real(*args)._replace(inherited=None),
        "a step sees the params of its first job",
        scenes.a_step_has_no_default,
    ),
    "12: a backfill ignores edits": Mutant(
        backfill_reviews.hold_for_review,
        lambda *args: None,
        "a backfill runs no excluded day",
        scenes.a_day_is_excluded_during_a_backfill,
    ),
    "12: a backfill ignores a new step": Mutant(
        backfill_slots.unsuccessful_slots,
        _without_successes_of_first_job,
        "a backfill completes each slot",
        scenes.a_flow_gets_a_last_step,
    ),
    "12: a backfill ignores a new step after a join": Mutant(
        backfill_slots.unsuccessful_slots,
        _without_successes_of_first_job,
        "a join runs for each slot",
        scenes.a_join_gets_a_last_step,
    ),
    "13: a job leaves its file in silence": Mutant(
        absent_jobs.refuse_absent_jobs,
        lambda real, *args, keep: real(*args, keep=True),
        "no job stays without --keep",
        scenes.a_job_leaves_its_file,
    ),
    "14: a file takes back a job that was copied": Mutant(
        owners.former_owners,
        lambda *args: set(),
        "a copied job stays with its new owner",
        scenes.the_other_team_copies_a_job,
    ),
}
