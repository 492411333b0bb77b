"""A job file that is uploaded in parts is applied as a whole, or not at all."""

from __future__ import annotations

import pytest

from peercron.core.apply import apply
from peercron.core.apply.jobs import jobs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, StageJobs
from peercron.core.feature_level import LEVEL
from peercron.core.limits import STAGED_FILE_IDLE_MS, STAGED_FILES_MAX
from peercron.core.model.job_file_uploads import JobsPart
from tests.core.builders import NOW, definition


def part(number: int, *names: str) -> JobsPart:
    return JobsPart(number, tuple(definition(name, owner="file") for name in names))


def test_the_jobs_of_all_parts_are_created_together() -> None:
    state = ClusterState(level=LEVEL)
    apply(state, ApplyJobs((definition("old", owner="file"),)), NOW)
    assert apply(state, StageJobs("f", JobsPart(1, (definition("c"),), (("default/c", True),))), NOW) == Done(2, 1)
    assert apply(state, StageJobs("f", part(0, "a", "b")), NOW) == Done(3, 3)
    assert list(state.job_uids) == ["default/old"]
    assert apply(state, AdoptJobs("f", 2, prune_owner="file"), NOW) == Done(4, 4)
    assert list(state.job_uids) == ["default/a", "default/b", "default/c"]
    assert [job.paused for job in state.jobs.values()] == [False, False, True]
    assert state.staged_files == {}


def test_a_refused_file_changes_nothing() -> None:
    state = ClusterState(level=LEVEL)
    apply(state, StageJobs("f", part(0, "a")), NOW)
    missing = apply(state, AdoptJobs("f", 2), NOW)
    assert isinstance(missing, Refused)
    assert missing.code is Refusal.CONFLICT
    apply(state, StageJobs("f", part(1, "a")), NOW)
    twice = apply(state, AdoptJobs("f", 2), NOW)
    assert isinstance(twice, Refused)
    assert (twice.code, state.jobs) == (Refusal.INVALID, {})
    invalid = apply(state, StageJobs("g", JobsPart(0, (definition("a", timeout_ms=-1),))), NOW)
    assert isinstance(invalid, Refused)
    assert list(state.staged_files) == ["f"]


def test_an_abandoned_file_makes_room_for_another_one() -> None:
    state = ClusterState(level=LEVEL)
    for n in range(STAGED_FILES_MAX):
        assert isinstance(apply(state, StageJobs(f"f{n}", part(0, "a")), NOW), Done)
    refused = apply(state, StageJobs("g", part(0, "a")), NOW + STAGED_FILE_IDLE_MS - 1)
    assert isinstance(refused, Refused)
    assert refused.code is Refusal.LIMIT
    assert isinstance(apply(state, StageJobs("g", part(0, "a")), NOW + STAGED_FILE_IDLE_MS), Done)
    assert list(state.staged_files) == ["g"]


def test_a_file_in_parts_can_have_more_jobs_than_one_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jobs, "JOBS_PER_APPLY_MAX", 1)
    state = ClusterState(level=LEVEL)
    for number, name in enumerate("abc"):
        apply(state, StageJobs("f", part(number, name)), NOW)
    assert apply(state, AdoptJobs("f", 3), NOW) == Done(4, 3)
