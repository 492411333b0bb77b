"""Flows of release 0.5.0, whose steps inherited no defaults, work as they did there."""

import pytest

from peercron import Job, job
from peercron.testing import LocalCluster


def with_password(password="tiger"):
    assert password == "tiger"


def with_dsn(db="postgres://ann:tiger@db/shop"):
    assert "tiger" in db


class Load(Job):
    after = ("export",)

    def run(self, ctx):
        return dict(ctx.params)


@pytest.mark.parametrize("first", [with_password, with_dsn])
def test_a_password_in_the_signature_of_the_first_function_stays_in_the_code(first):
    with LocalCluster(job(name="export")(first), Load) as cluster:
        step = cluster.flow("export").steps["load"]
        assert (step.state, step.result or {}) == ("succeeded", {})
        assert "tiger" not in repr(cluster.state)


def with_params(format):  # noqa: A002
    pass


def with_signature(format="csv"):  # noqa: A002
    pass


class Render(Job):
    after = ("export",)
    declared_params = {"format": {"choices": ["pdf", "html"]}}  # noqa: RUF012

    def run(self, ctx):
        return {"format": ctx.params.get("format", "none")}


@pytest.mark.parametrize(("first", "params"), [(with_params, {"format": "csv"}), (with_signature, None)])
def test_a_step_runs_without_the_default_of_the_first_job_that_it_refuses(first, params):
    with LocalCluster(job(name="export", params=params)(first), Render) as cluster:
        step = cluster.flow("export").steps["render"]
        assert (step.state, step.result) == ("succeeded", {"format": "none"})
