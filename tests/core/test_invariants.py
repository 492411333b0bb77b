"""Random commands in any order keep the invariants. The same commands always lead to equal states."""

from __future__ import annotations

import copy
from collections.abc import Callable
from random import Random
from traceback import format_exception
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core import placement
from peercron.core.apply import apply
from peercron.core.apply.jobs import jobs as job
from peercron.core.apply.members import member_sessions
from peercron.core.apply.modes import slice_mode
from peercron.core.apply.queues import queue_deliveries
from peercron.core.apply.runs import attempts, runs
from peercron.core.apply.slots import due_slots, ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.model.message_queues import QueueIndex
from peercron.core.placement import eligibility
from peercron.core.queries import locks
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.slots.misfire_and_overlap import Admission
from tests.core import invariant_scenes as scenes
from tests.core.builders import NOW, cluster, internal_error
from tests.core.invariants import History
from tests.core.random_commands import some_command, some_command_with_files
from tests.core.random_long_runs import some_command_with_long_runs
from tests.core.random_schedules import some_command_with_schedules
from tests.core.state_digest import digest

STEPS = 400


def first_violation(dice: Random, steps: int = STEPS, some: Callable[..., Any] = some_command) -> str:
    """Apply random commands to an empty cluster. Return the first violation, or an empty text."""
    state, history, now_ms = ClusterState(), History(), 1_000_000
    for step in range(steps):
        now_ms += dice.choice((0, 0, 1, 400, 1_000, 5_000, 5_000, dice.choice((1, 4_000_000))))
        command = some(dice, state)
        verdict = apply(state, command, now_ms)
        problems = history.violations(state, command)
        if error := internal_error(state, verdict):
            problems += format_exception(error)
        if problems:
            return f"step {step}, {command}: {problems}"
    return ""


@pytest.mark.parametrize("seed", range(12))
def test_random_commands_keep_the_invariants(seed: int) -> None:
    assert first_violation(Random(seed)) == ""


@pytest.mark.parametrize("seed", range(8))
def test_attempts_that_outlive_their_sessions_keep_the_invariants(seed: int) -> None:
    assert first_violation(Random(seed), some=some_command_with_long_runs) == ""


@pytest.mark.parametrize("seed", range(4))
def test_moved_slots_exit_codes_and_timed_pauses_keep_the_invariants(seed: int) -> None:
    assert first_violation(Random(seed), some=some_command_with_schedules) == ""


@pytest.mark.parametrize("seed", range(4))
def test_files_that_move_prune_and_pause_jobs_keep_the_invariants(seed: int) -> None:
    assert first_violation(Random(seed), some=some_command_with_files) == ""


@settings(max_examples=25)
@given(st.randoms(use_true_random=False))
def test_every_short_sequence_of_commands_keeps_the_invariants(dice: Random) -> None:
    assert first_violation(dice, steps=25) == ""


@settings(max_examples=15)
@given(st.integers(0, 2**32))
def test_copies_that_apply_the_same_commands_stay_equal(seed: int) -> None:
    dice, now_ms = Random(seed), 1_000_000
    one = ClusterState()
    other = ClusterState(changed_jobs={})  # this field is not replicated, so it must make no difference
    for step in range(150):
        now_ms += dice.choice((0, 1, 1_000))
        command = some_command(dice, one)
        assert apply(one, command, now_ms) == apply(other, command, now_ms)
        if step == 75:
            other = copy.deepcopy(other)
    assert one == other
    assert digest(one) == digest(other)


@settings(max_examples=15)
@given(st.integers(0, 2**32))
def test_a_refusal_changes_nothing(seed: int) -> None:
    dice, now_ms, state = Random(seed), 1_000_000, ClusterState()
    for _ in range(150):
        now_ms += dice.choice((0, 1, 1_000))
        before = copy.copy(state)
        tables = copy.deepcopy(state)
        verdict = apply(state, some_command_with_long_runs(dice, state), now_ms)
        # A result that comes too late is refused, but leaves a note in its attempt.
        if isinstance(verdict, Refused) and verdict.code is not Refusal.STALE_TOKEN:
            tables.index, tables.now_ms = state.index, state.now_ms
            assert state == tables, verdict
        assert before.jobs is state.jobs


def always(value: object) -> Callable[..., object]:
    return lambda *_args, **_kwargs: value


def any_attempt(state: ClusterState, run_id: str, _token: int) -> tuple[Any, Any]:
    row = find_run(state, run_id)
    return row, row.attempts[-1] if row and row.attempts else None


def forget_nothing(_state: ClusterState, _member_id: str) -> None:
    return None


def two_grants(state: ClusterState, job: Any, row: Any) -> None:
    """Like `take_turn`, but does not check that a command grants only one run."""
    choice = placement.choose(state, job, row)
    if runs.turn_has_come(state, job, row) and choice.member is not None:
        state.last_token = -1
        runs.grant(state, job, row, choice.member, choice.why)


#: Error -> (scene, module, function, replacement that causes the error).
MUTATIONS: dict[str, tuple[Any, Any, str, Any]] = {
    "an ended session keeps its waiters": (
        scenes.the_node_of_a_waiter_is_lost,
        member_sessions,
        "_release_all",
        forget_nothing,
    ),
    "an ended session keeps its attempts": (
        scenes.the_only_node_of_a_job_is_lost,
        member_sessions,
        "lose_or_disconnect",
        always(None),
    ),
    "offline nodes get attempts": (scenes.the_only_node_of_a_job_is_lost, eligibility, "exclusion", always("")),
    "a result with an old token ends the current attempt": (
        scenes.a_run_with_a_lock_gets_two_results,
        attempts,
        "live_attempt",
        any_attempt,
    ),
    "one command grants twice": (scenes.an_end_frees_a_step_and_the_next_run, runs, "take_turn", two_grants),
    "a run starts before its turn": (scenes.two_runs_wait_for_an_absent_node, runs, "turn_has_come", always(True)),
    "the overlap policy is ignored": (scenes.a_slot_comes_during_a_run, runs, "admission", always(Admission.START)),
    "the next run does not start after an end": (
        scenes.a_run_waits_for_the_end_of_another,
        attempts,
        "advance",
        always(None),
    ),
    "an edit of the job does not update its waiting runs": (
        scenes.an_edit_lets_a_waiting_run_overlap,
        job,
        "update_waiting_runs",
        always(None),
    ),
    "ended runs are not recorded": (scenes.a_run_with_a_lock_gets_two_results, ledger, "record_run", always(None)),
    "plans are not checked": (scenes.plans_lead_back, due_slots, "_flaw", always("")),
    "a delivery that ends keeps its items": (
        scenes.one_item_of_a_group_is_done_and_one_expires,
        queue_deliveries,
        "return_items",
        always(None),
    ),
    "a delivery keeps settled items": (
        scenes.one_item_of_a_group_is_done_and_one_expires,
        queue_deliveries,
        "take_from_delivery",
        lambda state, token, _: state.deliveries[token].items,
    ),
    "removed items are still counted": (
        scenes.one_item_of_a_group_is_done_and_one_expires,
        queue_deliveries,
        "forget",
        always(None),
    ),
    "any item of a group can be delivered": (
        scenes.one_item_of_a_group_is_done_and_one_expires,
        QueueIndex,
        "_stand_in_group",
        always(True),
    ),
    "stale plans are applied": (scenes.plans_lead_back, due_slots, "_is_current", always(True)),
    "the results of two nodes for one slot are both recorded": (
        scenes.nodes_report_slices_wrongly,
        slice_mode,
        "_known",
        always(False),
    ),
    "invalid reports of slots are recorded": (scenes.nodes_report_slices_wrongly, slice_mode, "_refusal", always(None)),
    "a lock is granted to any number of owners": (scenes.the_node_of_a_waiter_is_lost, locks, "has_room", always(True)),
    "waiters of an ended session stay in the queue": (
        scenes.the_node_of_a_waiter_is_lost,
        member_sessions,
        "drop_waiters_of_member",
        always(None),
    ),
    "an attempt that has ended keeps its locks": (
        scenes.a_run_with_a_lock_gets_two_results,
        attempts,
        "free_locks_of_attempt",
        always(None),
    ),
}


def violations_in(scene) -> list[str]:
    """Return the violations after the first command that causes any."""
    state, history = cluster("a", "b"), History()
    for command in scene(state):
        verdict = apply(state, command, scenes.NEXT if state.jobs else NOW)
        if error := internal_error(state, verdict):
            return format_exception(error)
        if problems := history.violations(state, command):
            return problems
    return []


@pytest.mark.parametrize("rule", MUTATIONS)
def test_a_broken_rule_violates_the_invariants(rule: str, monkeypatch: pytest.MonkeyPatch) -> None:
    scene, *mutation = MUTATIONS[rule]
    assert violations_in(scene) == []
    monkeypatch.setattr(*mutation)
    assert violations_in(scene)
