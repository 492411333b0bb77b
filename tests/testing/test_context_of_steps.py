"""The sole parameter of a step gets the context, although a param has its name."""

import pytest

from peercron import job
from peercron.testing import LocalCluster


def job_of(head, returned="None", **keys):
    names = {"__name__": "changing_jobs"}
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
    [("run", "getattr(run, 'job', run)"), ("context", "getattr(context, 'job', context)")],
)
def test_an_inherited_default_does_not_replace_the_context(is_in_signature, name, returned):
    export = job_of(f"export({name}=7)") if is_in_signature else job_of("export()", params={name: 7})
    assert got(export, job_of(f"load({name})", returned, after=["export"])) == "default/load"


@pytest.mark.parametrize(("name", "given"), [("db", {}), ("run", {"run": 7})])
def test_a_step_that_takes_the_text_gets_it(name, given):
    load = job_of(f"load({name})", f"{name}.zfill(2)", after=["export"])
    assert got(job_of(f"export({name}=7)"), load, **given) == "07"
