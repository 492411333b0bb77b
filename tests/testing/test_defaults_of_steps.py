"""A default in a function's signature is a step's own default, so that of the flow's first job does not replace it."""

from __future__ import annotations

import pytest

from peercron import job
from peercron.core.commands.runs import RunJob
from peercron.core.model.params import DeclaredParam
from peercron.core.row_copies import replace
from peercron.testing import LocalCluster


@job(params={"db": "prod", "day": "mon"})
def check() -> None:
    pass


@job(after=["check"])
def wipe(day: str, db: str = "staging") -> dict[str, str]:
    return {"db": db, "day": day}


@job(after=["check"])
def untyped(db):
    return {"db": str(db)}


@pytest.mark.parametrize(("given", "db"), [({}, "staging"), ({"db": "prod"}, "prod")])
def test_only_a_given_param_replaces_the_default_of_a_parameter(given: dict[str, str], db: str) -> None:
    with LocalCluster(check, wipe) as cluster:
        assert cluster.flow("check", **given).steps["wipe"].result == {"db": db, "day": "mon"}


def test_a_sole_untyped_parameter_gets_its_param_in_spite_of_other_defaults() -> None:
    with LocalCluster(check, untyped) as cluster:
        assert cluster.flow("check", db="test").steps["untyped"].result == {"db": "test"}


@job(after=["check"], mode="queue")
def queued(job: str, day: str = "never", db: str = "staging") -> dict[str, str]:
    return {"job": job, "db": db, "day": day}


def test_a_function_in_mode_queue_gets_its_params_beside_the_fields_of_its_item() -> None:
    with LocalCluster(check, queued) as cluster:
        result = cluster.flow("check", day="tue").steps["queued"].result
    assert result == {"job": "default/queued", "db": "staging", "day": "tue"}


@job
def export(db: str = "prod", pages: tuple[int, ...] = (1, 2), *, fails: bool = False) -> dict[str, str]:
    assert not fails
    return {"pages": repr(pages)}


@job(after=["export"], require="all_done")
def load(db: str, pages: list[int], *, fails: bool = True) -> dict[str, object]:
    return {"db": db, "pages": pages, "fails": fails}


@pytest.mark.parametrize("given", [{}, {"db": "prod"}, {"fails": True}])
def test_a_later_step_gets_the_defaults_in_the_signature_of_the_first_job(given) -> None:
    with LocalCluster(export, load) as cluster:
        revisions = [each.revision for each in cluster.state.jobs.values()]
        for _ in range(2):
            steps = cluster.flow("export", **given).steps
            assert steps["load"].result == {"db": "prod", "pages": [1, 2], "fails": True}
            assert "fails" in given or steps["export"].result == {"pages": "(1, 2)"}
        assert [each.revision for each in cluster.state.jobs.values()] == revisions


@job
def fetch(day: str, limit: int | None = None) -> None:
    pass


@job(after=["fetch"])
def mail() -> None:
    pass


def test_a_step_with_declared_params_ignores_only_the_parameters_of_the_first_function() -> None:
    with LocalCluster(fetch, mail) as cluster:
        step = cluster.state.jobs[cluster.state.job_uids["default/mail"]]
        declared = replace(step.definition, declared_params=(DeclaredParam("to"),))  # as only a file can
        cluster.state.jobs[step.uid] = replace(step, definition=declared)
        assert cluster.flow("fetch", day="mon", limit=5).steps["mail"].state == "succeeded"
        cluster._do(RunJob("default/fetch", (("day", "mon"), ("too", "5"))))  # a request would be refused
        cluster.advance("1s")
        assert cluster.flows("fetch")[-1].steps["mail"].state == "failed"
