"""Jitter spreads the starts of jobs whose slots are at the same instant. The delay of a slot never changes."""

from __future__ import annotations

from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.attempts.retries import jittered_start_ms
from peercron.core.reasons import words
from peercron.units import format_duration
from tests.core.builders import NOW, SECOND, cluster, complaint, definition, done, fired, only_run, put, refused

SLOT = NOW + SECOND
SPREAD = 30_000


def test_a_slot_starts_after_its_jitter_and_keeps_its_id() -> None:
    state = cluster("a")
    row = put(state, jitter_ms=SPREAD)
    fired(state, SLOT)
    run = only_run(state)
    assert (run.id, run.slot_ms, run.state) == (f"{row.uid}/{SLOT}", SLOT, RunState.QUEUED)
    assert run.not_before_ms == jittered_start_ms(row, SLOT)
    assert words(run.reason) == f"starts {format_duration(run.not_before_ms - SLOT)} after its slot (jitter)"
    assert refused(state, PlaceRun(run.id), run.not_before_ms - 1) is Refusal.NOT_READY
    done(state, PlaceRun(run.id), run.not_before_ms)
    assert only_run(state).state is RunState.RUNNING


def test_a_slot_that_is_late_already_starts_at_once() -> None:
    state = cluster("a")
    put(state, jitter_ms=SPREAD)
    fired(state, SLOT, now_ms=SLOT + SPREAD)
    assert only_run(state).state is RunState.RUNNING


def test_a_run_by_hand_does_not_wait() -> None:
    state = cluster("a")
    put(state, jitter_ms=SPREAD, trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    assert only_run(state).state is RunState.RUNNING


def test_offsets_are_spread_evenly_over_the_whole_jitter() -> None:
    jobs = [Job(f"{n:x}", definition(jitter_ms=SPREAD), 1, NOW, NOW) for n in range(1_000)]
    offsets = [jittered_start_ms(job, SLOT) - SLOT for job in jobs]
    assert all(0 <= offset <= SPREAD for offset in offsets)
    assert all(80 <= sum(n * 3_000 <= offset < (n + 1) * 3_000 for offset in offsets) <= 120 for n in range(10))
    assert jittered_start_ms(jobs[0], SLOT) != jittered_start_ms(jobs[0], SLOT + SECOND)


def test_jitter_is_at_most_a_day() -> None:
    assert complaint(cluster("a"), PutJob(definition(jitter_ms=24 * 3_600_000 + 1))) == "jitter"
