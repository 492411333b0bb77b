"""Rendered jobs are read back unchanged, so that applying an export changes nothing."""

from __future__ import annotations

import json
import tomllib

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.jobs import Definition
from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.render import render_document, render_job
from tests.http_api.openapi_check import check_schema

SLOW = settings(max_examples=60, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large])


@SLOW
@given(st.data())
def test_a_rendered_definition_is_read_back_unchanged(any_definitions: st.SearchStrategy, data: st.DataObject) -> None:
    for definition, paused in data.draw(any_definitions):
        table = json.loads(json.dumps(render_job(definition, paused=paused)))
        spec = read_job(table)
        assert (spec.definition, bool(spec.paused)) == (definition, paused)
        check_schema("JobTable", table)


@SLOW
@given(st.data())
def test_export_then_apply_changes_nothing(any_definitions: st.SearchStrategy, data: st.DataObject) -> None:
    state = ClusterState(level=LEVEL)
    jobs: list[tuple[Definition, bool]] = data.draw(any_definitions)
    for definition, paused in jobs:
        verdict = apply(state, PutJob(definition, paused=paused), 1_000)
        # A job with `after` is refused if its upstream job does not exist. Refused jobs are not exported.
        assert isinstance(verdict, Done) or definition.after
    before = dict(state.jobs)
    exported = tomllib.loads(to_toml(render_document((job.definition, job.paused) for job in state.jobs.values())))
    verdict = apply(state, ApplyJobs(read_document(exported).definitions), 2_000)
    assert verdict == Done(state.index, 0)
    assert state.jobs == before


def test_default_values_are_not_rendered() -> None:
    table = {"name": "a", "every": "1s", "shell": "true"}
    assert render_job(read_job(table).definition) == table


def test_an_owner_of_all_jobs_is_rendered_once() -> None:
    definitions = read_document({"owner": "ops", "jobs": [{"name": n, "shell": "x"} for n in "ab"]}).definitions
    assert render_document((definition, False) for definition in definitions) == {
        "version": 1,
        "owner": "ops",
        "jobs": [{"name": "a", "shell": "x"}, {"name": "b", "shell": "x"}],
    }
