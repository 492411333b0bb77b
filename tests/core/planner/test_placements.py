"""One PlaceRun places many shards, with the result that a command for each would have."""

from __future__ import annotations

import copy

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Done, Refusal
from peercron.core.commands.runs import CancelRun, PlaceRun
from peercron.core.limits import MORE_SHARDS_IN_FLIGHT_MAX, SHARDS_PER_PLACEMENT_MAX
from peercron.core.model.policies import Concurrency, Mode
from peercron.core.planner.placements import placed_by
from peercron.core.planner.planner import Planner
from tests.core.builders import NOW, done, put
from tests.core.invariants import violations
from tests.core.worker_builders import expiry, hosts, run_on_workers, with_workers


def with_run(workers, **keys):
    state = with_workers(*hosts(workers))
    run_on_workers(state, mode=Mode.PARALLEL, **keys)
    return state


def lead(state):
    """Apply all that the planner proposes, and return the commands."""
    planner, commands = Planner(state), []
    while (due_ms := planner.next_due_ms()) is not None and due_ms <= NOW:
        for command in planner.plan(NOW):
            planner.settle(command, apply(state, command, NOW))
            commands.append(command)
    return [command for command in commands if isinstance(command, PlaceRun)]


def test_a_run_on_300_workers_takes_five_commands_and_each_shard_has_its_own_token():
    state = with_run(300)
    assert len(lead(state)) == 5
    assert len({token for live in state.live_attempts.values() for token in live.values()}) == 300
    assert violations(state) == []


def test_level_4_refuses_a_command_for_several_shards():
    state = with_run(10)
    state.level = 4
    assert apply(state, PlaceRun(next(iter(state.unplaced)), (2,)), NOW).code is Refusal.UNSUPPORTED


@pytest.mark.parametrize("keys", [{}, {"shards": 30}, {"concurrency": Concurrency(per_job=5)}])
@pytest.mark.parametrize("expired", [0, 3, 12])
def test_one_command_does_what_a_command_for_each_shard_does(keys, expired):
    state = with_run(12, **keys)
    for worker_id in list(state.workers)[12 - expired :]:
        done(state, expiry(state, worker_id))
    twin = copy.deepcopy(state)
    for command in lead(state):
        for run_id in placed_by(command):
            if run_id.partition("#")[0] in twin.runs:
                apply(twin, PlaceRun(run_id), NOW)
    assert (state.runs, state.ended_runs, state.live_attempts) == (twin.runs, twin.ended_runs, twin.live_attempts)
    assert violations(state) == []


def test_a_command_is_done_if_any_of_its_shards_is_placed():
    state = with_run(4)
    (run_id,) = state.shard_counts
    assert apply(state, PlaceRun(f"{run_id}#0", (1, 99, 1)), NOW) == Done(state.index, state.index - 2)
    assert apply(state, PlaceRun(f"{run_id}#0", (1,)), NOW).code is Refusal.NOT_READY


@pytest.mark.parametrize(("mark", "more"), [("#1", SHARDS_PER_PLACEMENT_MAX), ("", 1)])
def test_too_many_shards_and_shards_after_a_whole_run_are_refused(mark, more):
    state = with_run(4)
    (run_id,) = state.shard_counts
    assert apply(state, PlaceRun(run_id + mark, (2,) * more), NOW).code is Refusal.INVALID
    assert len(state.live_attempts) == 1


def test_shards_without_a_result_are_bounded_and_leave_room_for_slots():
    state = with_run(8, shards=MORE_SHARDS_IN_FLIGHT_MAX + 100)
    planner = Planner(state)
    commands = [command for _ in range(10) for command in planner.plan(NOW) if isinstance(command, PlaceRun)]
    assert sum(len(command.more_shards) for command in commands) == MORE_SHARDS_IN_FLIGHT_MAX
    assert planner.next_due_ms() is None  # the leader does not spin until a result comes
    put(state, name="other")
    assert [type(command).__name__ for command in planner.plan(NOW)] == ["Fire"]
    done(state, CancelRun(next(iter(state.shard_counts))))
    for command in commands:
        planner.settle(command, apply(state, command, NOW))
    assert not planner._more_shards


def test_shards_whose_command_got_no_result_are_planned_again():
    state = with_run(10)
    planner = Planner(state)
    (command,) = [command for command in planner.plan(NOW) if isinstance(command, PlaceRun)]
    planner.settle(command, None)
    assert planner.plan(NOW) == [command]
