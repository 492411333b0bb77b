"""Each mutant breaks one rule of `tests.repairs.model` in the code of peercron."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import pytest

from peercron.core.apply.alerts import edited_jobs as alerts
from peercron.core.apply.runs import runs
from peercron.core.placement import edited_jobs as placement
from peercron.core.queries.flows import step_results as flow_step_results
from peercron.core.queries.slots import admission
from peercron.core.row_copies import replace
from peercron.core.schedule import job_slots, pins
from tests.repairs import scenes


class Mutant(NamedTuple):
    function: Callable
    #: Is called instead, with the function and its arguments.
    broken: Callable
    #: The statement of the model that must object.
    statement: str
    #: The story in which it objects.
    scene: Callable

    @contextmanager
    def installed(self) -> Iterator[None]:
        def mutated(*args, **keywords):
            return self.broken(self.function, *args, **keywords)

        name = self.function.__name__
        modules = [module for path, module in sys.modules.items() if path.startswith("peercron.")]
        classes = [each for each in vars(sys.modules[self.function.__module__]).values() if isinstance(each, type)]
        with pytest.MonkeyPatch.context() as patches:
            for owner in (*modules, *classes):
                if vars(owner).get(name) is self.function:
                    patches.setattr(owner, name, mutated)
            _forget_schedules()
            try:
                yield
            finally:
                _forget_schedules()


def _forget_schedules() -> None:
    """Empty the caches of schedules, which would hide a mutant, and later outlive it."""
    for path, module in tuple(sys.modules.items()):
        for each in vars(module).values() if path.startswith("peercron.core.") else ():
            if hasattr(each, "cache_clear"):
                each.cache_clear()


def _results_of_oldest_flow(real, state, run):
    oldest = next((name for name in state.flows if name.partition("/")[0] == run.flow.partition("/")[0]), run.flow)
    return real(state, replace(run, flow=oldest))


MUTANTS = {
    "1: a backfill ignores calendars": Mutant(
        job_slots.slots_of,
        lambda real, *args: (job_slots.Slot(slot.at_ms) for slot in real(*args)),
        "no run is for a slot that the job does not have",
        scenes.backfill_over_a_holiday,
    ),
    "2: an edit makes a moved slot another slot": Mutant(
        pins.pins_of,
        lambda real, *args: pins.NO_PINS,
        "no success is repeated unasked",
        scenes.a_holiday_is_withdrawn_after_the_moved_run,
    ),
    "3: a success does not count": Mutant(
        admission.success_of,
        lambda real, *args: "",
        "no success is repeated unasked",
        scenes.a_failure_is_repaired_three_times,
    ),
    "3: a live run does not count": Mutant(
        admission.runs_in_turn,
        lambda real, state, job: (
            [run.id for run in admission.unblocked_runs(state, job) if not run.done_by]
            if job.definition.overlap == "allow"
            else real(state, job)
        ),
        "no slot has two live runs",
        scenes.a_failure_is_retried_twice_at_once,
    ),
    "4: a repair is in the way of a slot": Mutant(
        runs.overlap_obstacle,
        lambda real, state, job, **_: real(state, job, is_retry=True),
        "a repair costs no scheduled slot",
        scenes.a_slot_comes_during_a_backfill,
    ),
    "5: an edit moves a slot behind the cursor": Mutant(
        pins._Origins._is_lost,
        lambda real, *args: False,
        "each slot that was due has an entry",
        scenes.a_holiday_moves_a_slot_into_the_past,
    ),
    "6: a move ends the problems of the old name": Mutant(
        alerts.move_alerts,
        lambda real, state, jobs: [alerts.forget_alerts(state, job) for job in jobs.values()],
        "no problem ends without a success, a pause or a deletion",
        scenes.a_failed_job_moves,
    ),
    "6: a step finds its results by the job alone": Mutant(
        flow_step_results.earlier_results, _results_of_oldest_flow, "no step sees two slots", scenes.two_flows_are_live
    ),
    "7: an old task follows the new hosts": Mutant(
        placement.keeps_own_hosts,
        lambda real, *args: False,
        "an attempt has the task and the hosts of one revision",
        scenes.task_and_hosts_change_before_a_retry,
    ),
    "8: a backfill ignores the pause": Mutant(
        admission.waits_for_resume,
        lambda real, *args: False,
        "a backfill waits while its job is paused",
        scenes.pause_during_a_backfill,
    ),
}
