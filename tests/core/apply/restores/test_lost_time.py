"""The state after a restore or a recovery repeats no known success, and starts no lost work with at_most_once."""

from __future__ import annotations

from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.apply.restores.lost_time import go_on_after_damage, go_on_after_lost_time
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import RunJob
from peercron.core.commands.snapshot_restore import AbandonRestore, RecordSuccesses, StageSuccesses
from peercron.core.limits import OLD_SUCCESSES_MAX
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Guarantee
from peercron.core.model.repairs import Success, work_key
from peercron.core.queries.slots.lost_time import success_of_live_run
from peercron.core.row_copies import replace
from tests.core import random_level_6
from tests.core.apply.flows.nightly_cluster import step
from tests.core.apply.restores.test_snapshot_restore import adoption, begin, stage
from tests.core.builders import (
    NOW,
    SECOND,
    cluster,
    done,
    finished,
    fired,
    internal_error,
    job,
    only_run,
    outcomes,
    put,
    refused,
)
from tests.core.invariants import violations
from tests.core.random_commands import some_command
from tests.core.random_joins import some_command_with_joins
from tests.core.random_lost_time import some_successes
from tests.core.random_pools import some_pool_command

GENERATORS = (
    some_command,
    some_command_with_joins,
    some_pool_command,
    random_level_6.some_command_with_backfills,
    random_level_6.some_command_with_calls,
    random_level_6.some_command_with_parts,
)


@pytest.mark.parametrize(
    ("roles", "level", "outcome"),
    [
        ((Role.VOTER,) * 3, 7, "missed"),
        ((Role.LEARNER, Role.VOTER), 7, "missed"),
        ((Role.VOTER, Role.WITNESS), 7, None),
        ((Role.VOTER,) * 3, 6, None),
    ],
)
def test_a_survivor_starts_a_slot_with_at_most_once_only_if_it_has_every_write(roles, level, outcome) -> None:
    state = cluster(*"abc"[: len(roles)])
    seats = tuple(Seat(f"id-{name}", name, f"{name}:7400", role) for name, role in zip("abc", roles, strict=False))
    configure(state, Configuration(seats))
    state.level = level
    for id_, member in state.members.items():
        state.members[id_] = replace(member, info=replace(member.info, level=level))
    put(state, guarantee=Guarantee.AT_MOST_ONCE)
    configure(state, Configuration((replace(seats[0], role=Role.VOTER),), 1, at_ms=NOW + 1_500))
    fired(state, NOW + SECOND, now_ms=NOW + 1_500)
    assert (outcomes(state).get(NOW + SECOND), bool(state.runs)) == (outcome, not outcome)


def test_successes_are_staged_within_limits_and_end_with_their_restore() -> None:
    state, rows = cluster("a"), (("1 5 ", "1/5"),)
    assert refused(state, StageSuccesses("r", rows)) is Refusal.CONFLICT
    done(state, begin())
    assert refused(state, StageSuccesses("r", rows * (OLD_SUCCESSES_MAX + 1))) is Refusal.LIMIT
    assert [done(state, StageSuccesses("r", rows)).value for _ in range(2)] == [1, 1]
    done(state, AbandonRestore("r"))
    assert not state.staged_successes


@pytest.mark.parametrize(("through_ms", "outcome"), [(NOW + 1, "skipped"), (NOW, None)])
def test_a_success_that_a_member_brings_later_ends_only_a_run_of_the_older_state(through_ms, outcome) -> None:
    state = cluster("a")
    done(state, RunJob(put(state).key))
    run = only_run(state)
    go_on_after_lost_time(state, through_ms)
    done(state, RecordSuccesses((Success(run.id, run.slot_ms, run.id),)), NOW + 2)
    assert (outcomes(state).get(run.slot_ms), run.id in state.runs) == (outcome, not outcome)
    assert not list(violations(state))


@pytest.mark.parametrize("is_own_flow", [True, False])
def test_a_live_flow_skips_a_step_only_if_that_has_succeeded_in_this_flow(is_own_flow: bool) -> None:
    state = cluster("a")
    first = put(state)
    done(state, PutJob(step("next", "job")))
    done(state, RunJob(first.key))
    run, uid = only_run(state), job(state, "next").uid
    state.lost_successes = {work_key(uid, run.slot_ms, run.flow if is_own_flow else "other"): f"{uid}/e9"}
    go_on_after_lost_time(state, NOW + 1)
    done(state, finished(run), NOW + 2)
    assert (list(outcomes(state, "next").values()), len(state.runs)) == ((["skipped"], 0) if is_own_flow else ([], 1))


def play(dice: Random, state: ClusterState, generator, steps: int) -> None:
    for _ in range(steps):
        verdict = apply(state, generator(dice, state), state.now_ms + dice.choice((0, 0, 400, SECOND)))
        assert internal_error(state, verdict) is None


@pytest.mark.parametrize("generator", GENERATORS)
@pytest.mark.parametrize("seed", range(6))
def test_any_live_run_can_end_by_its_success(generator, seed: int) -> None:
    dice, old = Random(seed), ClusterState(now_ms=NOW)
    play(dice, old, generator, 250)
    new = cluster("p", "q")
    if seed % 2 and old.members:  # the cluster that took the snapshot
        new.members, new.floors = new.members | old.members, new.floors | old.floors
    successes = some_successes(dice, old)
    stage(new, old)
    done(new, StageSuccesses("r", tuple(successes.items())))
    done(new, adoption(paused=seed % 3 == 0), old.now_ms + SECOND)
    new.staged_state = None
    left = [run for run in new.runs.values() if run.id in old.runs and not (run.parent or run.cancel_requested)]
    assert not [run.id for run in left if success_of_live_run(new, run)]
    assert not list(violations(new))
    play(dice, new, generator, 100)
    assert not list(violations(new))


@pytest.mark.parametrize(("level", "is_ended"), [(7, True), (3, False)])
def test_damaged_data_of_any_release_records_its_lost_time(level, is_ended) -> None:
    state = cluster("a")
    put(state, guarantee=Guarantee.AT_MOST_ONCE, nodes=("absent",))
    fired(state, NOW + SECOND)
    state.level = level
    go_on_after_damage(state, {"work": "1/1"}, NOW + 2 * SECOND)
    assert (state.lost_successes, state.lost_through_ms) == ({"work": "1/1"}, NOW + 2 * SECOND)
    assert (not state.runs) == is_ended
