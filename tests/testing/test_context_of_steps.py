"""The sole parameter of a step gets the context, although a param has its name."""

from types import SimpleNamespace

import pytest

from peercron import job
from peercron.testing import LocalCluster


def job_of(head, returned="None", **keys):
    names = {"__name__": "changing_jobs", "ORDERS": {"7": SimpleNamespace(state="paid")}}
    exec(f"def {head}: return {{'got': {returned}}}", names)
    keys |= {"queue": None} if "after" in keys else {}  # release 0.5.0 needs this in a step
    return job(**keys)(names[head.partition("(")[0]])


def got(export, load, **given):
    with LocalCluster(export, load) as cluster:
        step = cluster.flow("export", **given).steps["load"]
    return step.reason or step.result["got"]


@pytest.mark.parametrize("is_in_signature", [True, False])
@pytest.mark.parametrize(
    ("name", "returned"),
    [("run", "getattr(run, 'job', run)"), ("context", "getattr(context, 'job', context)"), ("task", "task.job")],
)
def test_an_inherited_default_does_not_replace_the_context(is_in_signature, name, returned):
    export = job_of(f"export({name}=7)") if is_in_signature else job_of("export()", params={name: 7})
    assert got(export, job_of(f"load({name})", returned, after=["export"])) == "default/load"


@pytest.mark.parametrize(("given", "text"), [({}, "own"), ({"run": "given"}, "given")])
def test_no_param_replaces_a_context_that_the_function_reads(given, text):
    load = job_of("load(run)", "run.params['run']", after=["export"], params={"run": "own"})
    assert got(job_of("export()"), load, **given) == text


@pytest.mark.parametrize(("name", "given"), [("db", {}), ("run", {"run": 7})])
def test_a_step_that_takes_the_text_gets_it(name, given):
    load = job_of(f"load({name})", f"{name}.zfill(2)", after=["export"])
    assert got(job_of(f"export({name}=7)"), load, **given) == "07"


@pytest.mark.parametrize(
    "returned", ["(order := ORDERS[order]).state and order.state", "[order.state for order in [ORDERS[order]]][0]"]
)
def test_another_object_under_the_name_of_the_parameter_is_no_context(returned):
    assert got(job_of("export(order=7)"), job_of("load(order)", returned, after=["export"])) == "paid"
