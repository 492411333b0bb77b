"""A worker of an earlier release gets no job that it cannot read, and a parallel run says so."""

from __future__ import annotations

from peercron.core.model.policies import ForEach, Mode
from peercron.core.model.task_kinds import CommandTask
from peercron.core.placement.eligibility import is_candidate
from peercron.core.reasons import code_of
from tests.core.builders import definition, done
from tests.core.worker_builders import busy_names, opening, run_on_workers, with_workers


def test_a_run_of_a_script_names_the_workers_that_are_too_old():
    state = with_workers("new")
    for name in ("old", "unwanted"):
        done(state, opening(name, level=4))
    run_id = run_on_workers(state, task=CommandTask(script="date\n"), mode=Mode.PARALLEL, where='name != "unwanted"')
    assert busy_names(state) == ["new"]
    assert [(name, code_of(why)) for name, why in state.runs[run_id].absent] == [("old", "worker_too_old")]


def test_the_name_of_a_script_keeps_no_worker_from_it():
    state = with_workers("old", level=5)
    run_on_workers(state, task=CommandTask(script="date\n", script_name="a.sh"), mode=Mode.PARALLEL)
    assert busy_names(state) == ["old"]


def test_keys_that_only_the_voters_read_keep_no_worker_from_a_job():
    state = with_workers("old", level=5)
    (worker,) = state.workers.values()
    keys = {"priority": 1, "lock_per": "file", "for_each": ForEach("default/list", "files", "file")}
    assert is_candidate(state, definition(workers=(worker.group,), **keys), worker)
