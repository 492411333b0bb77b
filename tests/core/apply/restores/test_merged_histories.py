"""The state takes a generation and successes from a merged history."""

from __future__ import annotations

from peercron.core.apply.members.raft_configuration import begin_generation
from peercron.core.command_result import Refusal
from peercron.core.commands.runs import RunJob
from peercron.core.commands.snapshot_restore import RaiseGeneration, RecordSuccesses
from peercron.core.limits import GENERATION_MAX, GENERATION_SHIFT, OLD_SUCCESSES_MAX
from peercron.core.model.repairs import Success
from peercron.core.model.runs import AttemptState
from peercron.core.queries.attempts.uncertain_attempts import is_of_old_cluster
from tests.core.builders import attempt_of, cluster, done, finished, only_run, put, refused


def test_a_raised_generation_has_larger_tokens_and_has_lost_no_attempt() -> None:
    state = cluster("a")
    done(state, RunJob(put(state, "before").key))
    for above in (2, 2, 1, -5):
        done(state, RaiseGeneration(above))
        assert state.generation == 3
    assert state.changes_floor == 2 << GENERATION_SHIFT, "a watcher of the other cluster must list the keys again"
    done(state, RunJob(put(state).key))
    assert attempt_of(only_run(state)).token > 2 << GENERATION_SHIFT
    assert not is_of_old_cluster(state, attempt_of(only_run(state, "before")))
    begin_generation(state, 4)
    assert is_of_old_cluster(state, attempt_of(only_run(state)))


def test_the_generation_keeps_to_its_limit() -> None:
    done(state := cluster("a"), RaiseGeneration(1 << 40))
    assert state.generation == GENERATION_MAX


def test_only_the_success_of_its_own_slot_closes_a_failure() -> None:
    state = cluster("a")
    done(state, RunJob(put(state).key))
    done(state, finished(run := only_run(state), AttemptState.FAILED))
    for slot_ms, problems in ((run.slot_ms - 1, 1), (run.slot_ms, 0)):
        done(state, RecordSuccesses((Success(f"{run.job_uid}/m900", slot_ms, run.id),)))
        assert len(state.problems) == problems


def test_the_state_keeps_the_successes_that_were_recorded_last() -> None:
    state = cluster("a")
    uid = put(state).uid
    successes = tuple(Success(f"{uid}/{n}", n) for n in range(OLD_SUCCESSES_MAX + 1))
    assert refused(state, RecordSuccesses(successes)) is Refusal.LIMIT
    done(state, RecordSuccesses(successes[:-1]))
    done(state, RecordSuccesses((successes[0], successes[-1], Success("gone/1", 1))))
    assert {each.run_id for each in successes} ^ {*state.merged_successes.values()} == {f"{uid}/1"}
