"""An import tells the cluster the parameters of its functions, and a flow records which steps take its params."""

from dataclasses import replace

import pytest

from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.commands.runs import RunJob
from peercron.core.limits import NAME_LENGTH_MAX, PARAMS_MAX
from peercron.core.model.task_kinds import ClassTask
from peercron.core.queries.flows.packed_flows import pack_flow, unpack_flow
from peercron.node.python_jobs.jobs_from_modules import import_command
from peercron.node.python_jobs.module_documents import read_module, without_refused
from tests.core.builders import cluster, done, job


def command_for(state, names, **keys):
    tables = [
        {"name": "split", "class": "shop:split"},
        {"name": "clean", "class": "shop:clean", "after": ["split"]} | keys,
    ]
    jobs = read_module({"version": 1, "owner": "import:shop", "jobs": tables, "parameters": {"shop:clean": names}}, {})
    return import_command(state, jobs.document, parameters=jobs.parameters)


@pytest.fixture
def state():
    state = cluster("n1")
    done(state, command_for(state, ["customer"]))
    return state


def test_an_import_declares_parameters():
    state = cluster("n1")
    done(state, command_for(state, ["customer"]))
    assert (job(state, "clean").parameters, command_for(state, ["customer"])) == (("customer",), None)


@pytest.mark.parametrize("names", [("client",), ()])
def test_other_parameters_are_no_new_revision(state, names):
    assert done(state, command_for(state, names)).value == 0
    assert (job(state, "clean").parameters, job(state, "clean").revision_number) == (names, 1)


def test_a_job_that_is_refused_keeps_its_parameters(state):
    assert without_refused(state, command_for(state, ["client"], after=["unknown"]), {}) is None


@pytest.mark.parametrize(
    ("change", "expected"),
    [({"owner": "file"}, ()), ({"task": ClassTask("shop:other")}, ()), ({"description": "cleans"}, ("customer",))],
)
def test_a_job_loses_its_parameters_with_its_function_or_its_import(state, change, expected):
    done(state, PutJob(replace(job(state, "clean").definition, **change)))
    assert job(state, "clean").parameters == expected


def test_the_parameters_of_a_job_are_limited(state):
    names = ("x" * (NAME_LENGTH_MAX + 1), *[f"p{at}" for at in range(PARAMS_MAX + 1)])
    done(state, ApplyJobs((job(state, "clean").definition,), parameters=(("default/clean", names),)))
    assert job(state, "clean").parameters == names[1:-1]


def test_an_ended_flow_keeps_its_takers(state):
    done(state, RunJob("default/split", params=(("customer", "7"), ("other", "1"))))
    (flow,) = state.flows.values()
    assert flow.takers == ((job(state, "clean").uid, "customer"),)
    assert unpack_flow(pack_flow(flow, {})).flow == flow
