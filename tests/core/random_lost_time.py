"""Random recoveries that lose time, and the commands with which a restore brings successes along."""

from __future__ import annotations

from random import Random

from peercron.core.apply.restores.lost_time import go_on_after_lost_time
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.snapshot_restore import AbandonRestore, BeginRestore, StageSuccesses
from peercron.core.model.repairs import work_key


def some_successes(dice: Random, state: ClusterState) -> dict[str, str]:
    """Return rows for `lost_successes`: of some live runs, and of further steps in their flows."""
    found = {}
    for run in [run for run in state.runs.values() if not run.parent and dice.random() < 0.6]:
        found[work_key(run.job_uid, run.slot_ms, dice.choice(("", run.id)))] = run.id
        for uid in [uid for uid in state.followers.get(run.job_key, ()) if dice.random() < 0.5]:
            found[work_key(uid, run.slot_ms, dice.choice(("", run.flow)))] = f"{uid}/e0"
    return found


def some_lost_time(dice: Random, state: ClusterState) -> Command:
    if dice.random() < 0.3:
        state.index += 1
        state.lost_successes = some_successes(dice, state)
        go_on_after_lost_time(state, state.now_ms)
    if state.stage is None:
        return BeginRestore("r", 3, 9, force=True)
    restore_id = state.stage.restore_id
    return dice.choice((StageSuccesses(restore_id, (("a 1 ", "a/1"),)), AbandonRestore(restore_id)))
