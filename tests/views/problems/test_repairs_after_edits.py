"""Whatever users do to the jobs of a flow, the repairs of the list end all problems, and steps keep their slot."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command, runs
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, MoveJob, PauseJob, PutJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.flows.unfinished_flows import Cause
from peercron.core.queries.runs.history_rows import row_of_entry
from peercron.core.queries.runs.lookups import last_entry
from peercron.views.problems.advice import advice_for
from peercron.views.problems.repairs import Backfill, Look, RetryFlow, RetryRun
from peercron.views.problems.run_repairs import repair_of_step
from peercron.views.runs.flows import flow_view
from tests.core.builders import NOW, SECOND, cluster, definition, done, finished, fired, internal_error, job, place
from tests.core.invariants import violations
from tests.views.listed_problems import end_attempts, listed

NAMES = "abcdefg"


def step(name: str, *after: str) -> Definition:
    return definition(name, trigger=ManualTrigger(), after=after, owner="file", overlap=Overlap.QUEUE_ALL)


def test_a_step_that_was_skipped_in_the_flow_of_a_deleted_job_is_not_retried_without_its_params() -> None:
    state = cluster("a")
    done(state, ApplyJobs((step("a"), step("b", "default/a"))))
    flow_id = done(state, runs.RunJob("default/a", (("day", "monday"),))).value
    end_attempts(state, lambda run: True)
    done(state, ApplyJobs((step("c"), step("b", "default/c")), "file"))
    uid = job(state, "b").uid
    row = row_of_entry(state, uid, "default/b", last_entry(state, uid), flow_id)
    skipped = SimpleNamespace(newest=row, cause=Cause.UPSTREAM, slots=1, by_hand=True, recovered=False)
    (problem,) = listed(state, unfinished=[skipped])
    assert (problem.is_open, advice_for(state, problem, 0).repair) == (False, None)


def test_a_skipped_step_is_not_retried_while_the_repair_of_its_slot_is_on_the_way_to_it() -> None:
    state = cluster("a")
    done(state, ApplyJobs((definition("a", owner="file"), step("b", "default/a"), step("c", "default/b"))))
    fired(state, NOW + SECOND, name="a")
    fired(state, NOW + 2 * SECOND, name="a")  # `overlap` skips this slot, and its steps with it
    uid = job(state, "c").uid
    row = row_of_entry(state, uid, "default/c", last_entry(state, uid))
    end_attempts(state, lambda run: False)
    flow_id = done(state, runs.RunJob("default/a", again=f"{job(state, 'a').uid}/{row.slot_ms}")).value
    place(state)
    done(state, finished(state.runs[flow_id]))
    assert [run.job_key for run in state.runs.values()] == ["default/b"]
    assert repair_of_step(state, "default/c", row.slot_ms) == Look(flow=flow_id)
    skipped = SimpleNamespace(newest=row, cause=Cause.UPSTREAM, slots=1, by_hand=False, recovered=False)
    assert not any(problem.is_open for problem in listed(state, unfinished=[skipped]) if problem.row is row)


@pytest.mark.parametrize(("every_ms", "is_repaired"), [(SECOND, True), (3 * SECOND, False)])
def test_a_slot_that_never_began_is_left_to_a_new_first_job_only_if_that_has_its_slot(every_ms, is_repaired) -> None:
    state = cluster("a")
    done(state, ApplyJobs((definition("a", owner="file"), step("b", "default/a"))))
    done(state, PauseJob("default/a"))
    fired(state, NOW + SECOND, name="a")
    first = definition("c", owner="file", trigger=EveryTrigger(every_ms))
    done(state, ApplyJobs((first, step("b", "default/c")), "file"), NOW + 2 * SECOND)
    uid = job(state, "b").uid
    row = row_of_entry(state, uid, "default/b", last_entry(state, uid))
    skipped = SimpleNamespace(newest=row, cause=Cause.STOPPED, slots=1, by_hand=False, recovered=False)
    (problem,) = listed(state, unfinished=[skipped])
    assert isinstance(advice_for(state, problem, 0).repair, Backfill if is_repaired else type(None))
    assert isinstance(repair_of_step(state, "default/b", row.slot_ms), Backfill) == is_repaired


@pytest.mark.parametrize("order", [1, -1])
def test_a_run_of_a_job_that_returns_with_a_new_step_passes_its_slot_and_params_on(order: int) -> None:
    state = cluster("a")
    done(state, ApplyJobs((step("a"), step("b"))))
    run_id = done(state, runs.RunJob("default/a", (("day", "monday"),))).value
    done(state, ApplyJobs((step("b"),), "file"))
    done(state, ApplyJobs((step("a"), step("b", "default/a"))[::order], "file"), NOW + SECOND)
    done(state, finished(state.runs[run_id]), NOW + 2 * SECOND)
    (run,) = state.runs.values()
    assert (run.job_key, run.flow, run.slot_ms, run.params) == ("default/b", run_id, NOW, (("day", "monday"),))
    assert violations(state) == []


def some_edit(dice: Random, state: ClusterState) -> Command:
    jobs = [each.definition for each in state.jobs.values()]
    chosen, name = dice.choice(jobs), dice.choice(NAMES)
    upstream = [dice.choice(jobs).key] * (dice.random() < 0.8)
    instead = dice.choice(([f"default/{name}"], list(chosen.after), []))
    others = [
        replace(each, after=tuple(instead) if chosen.key in each.after else each.after)
        for each in jobs
        if each is not chosen
    ]
    renamed = [replace(chosen, name=name)] * (instead == [f"default/{name}"])
    return dice.choice(
        (
            PutJob(step(name, *upstream)),
            MoveJob(chosen.key, "default", name),
            DeleteJob(chosen.key) if len(jobs) > 1 else PutJob(chosen),
            ApplyJobs((*others, *renamed) or (chosen,), "file"),
        )
    )


def some_command(dice: Random, state: ClusterState) -> Command:
    running = [run for run in state.runs.values() if run.live_attempt is not None]
    if dice.random() < 0.35:
        return some_edit(dice, state)
    if running and dice.random() < 0.8:
        return finished(dice.choice(running), dice.choice((*[AttemptState.SUCCEEDED] * 2, AttemptState.FAILED)))
    firsts = [each.key for each in state.jobs.values() if not each.definition.after]
    return runs.RunJob(dice.choice(firsts), (("day", str(state.now_ms + SECOND)),))


@pytest.mark.parametrize(
    "seed", [*range(40), *(pytest.param(n, marks=pytest.mark.exhaustive) for n in range(40, 2_000))]
)
def test_the_repairs_end_all_problems_after_any_edits(seed: int) -> None:
    dice, state = Random(seed), cluster("a", "b")
    done(state, ApplyJobs((step("a"), step("b", "default/a"), step("c", "default/b"), step("d", "default/a"))))
    for _ in range(dice.randrange(5, 40)):
        if error := internal_error(state, apply(state, some_command(dice, state), state.now_ms + SECOND)):
            raise error
        place(state)
        assert violations(state) == []
        assert all(run.params == (("day", str(run.slot_ms)),) for run in state.runs.values())
        assert all(flow_view(state, known) for uid in state.live_flows for known in flows_of(state, uid))
    end_attempts(state)
    for _ in range(30):
        problems = [each for each in listed(state, state.now_ms) if each.kind != "flapping"]
        if not problems:
            return
        repair = advice_for(state, problems[0], 0).repair
        assert isinstance(repair, RetryFlow | RetryRun), (problems[0], repair)
        is_flow = isinstance(repair, RetryFlow)
        done(state, runs.RetryFlow(repair.flow) if is_flow else runs.RunJob(repair.job, again=repair.run))
        end_attempts(state)
    pytest.fail(f"still open: {problems}")
