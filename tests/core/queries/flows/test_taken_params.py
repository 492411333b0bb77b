"""A flow knows which of its params each step took when it began."""

import pytest

from peercron.core.commands.runs import RetryFlow, RunJob
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.flows.signature_defaults import taken_names, takers_of
from peercron.core.row_copies import replace
from tests.core.builders import cluster, done, finished, only_run, place, put

GIVEN = (("customer", "7"), ("day", "mon"))


def with_running_step():
    state = cluster("n1")
    put(state, "split", trigger=ManualTrigger())
    clean = put(state, "clean", trigger=ManualTrigger(), after=("default/split",))
    state.jobs[clean.uid] = replace(clean, parameters=("customer", "dry"))
    done(state, RunJob("default/split", GIVEN))
    assert taken_names(state, only_run(state, "split")) == ()
    done(state, finished(only_run(state, "split")))
    place(state)
    state.jobs[clean.uid] = replace(clean, parameters=("client", "dry"))
    return state, only_run(state, "clean")


@pytest.mark.parametrize("alone", [False, True])
def test_a_step_and_its_retry_keep_the_names_from_before_a_deployment(alone):
    state, run = with_running_step()
    assert taken_names(state, run) == ("customer",)
    done(state, finished(run, AttemptState.FAILED))
    done(state, RunJob("default/clean", again=run.id, alone=True) if alone else RetryFlow(run.flow))
    assert taken_names(state, only_run(state, "clean")) == ("customer",)


def test_a_new_run_outside_a_flow_has_taken_nothing():
    state, run = with_running_step()
    done(state, finished(run))
    done(state, RunJob("default/clean", GIVEN, alone=True))
    assert taken_names(state, only_run(state, "clean")) == ()


def test_a_flow_records_who_takes_its_params_from_level_7_on():
    state = cluster("a")
    first = replace(put(state, task=ClassTask("shop:order")), signature_defaults=(("customer", "none"),))
    for state.level, count in (6, 0), (7, 1):
        assert len(takers_of(state, first, (("customer", "ann"),))) == count
