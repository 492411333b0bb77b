"""The typed keys of a job are those that `JobTable` declares."""

from __future__ import annotations

from peercron.formats.api.jobs import JobDefinition, JobView
from peercron.formats.jobspec.schema import JOB_KEYS


def test_a_definition_has_the_keys_of_jobs_toml() -> None:
    always_shown = {"name", "mode", "paused"}
    only_in_files = {"moved_from"}  # it is never stored, and a request for one job refuses it
    assert set(JobDefinition.__annotations__) == set(JOB_KEYS) - always_shown - only_in_files
    assert always_shown <= JobView.__required_keys__
    assert not JobDefinition.__required_keys__, "a definition has only the keys that were set"
