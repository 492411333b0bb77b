"""A job file leaves alone what others have made: their jobs, resources and pauses."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, PauseJob, PutJob, StageJobs
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.job_statuses import JobStatus, Pause
from peercron.core.model.jobs import Definition
from peercron.core.model.resources import DeclaredPool
from peercron.core.model.task_kinds import CommandTask
from peercron.core.queries.jobs.statuses import present_pause
from peercron.core.row_copies import replace
from tests.core.builders import (
    HOUR,
    NOW,
    cluster,
    definition,
    done,
    job,
    put,
    refused,
)

JOB = definition(owner="shop")


@pytest.fixture
def state() -> ClusterState:
    return cluster("a")


THEIRS = replace(JOB, owner="crm", timeout_ms=HOUR)
PAUSED = ((JOB.key, True),)
BY_HAND = ((JOB.key, JobStatus(is_paused_by_hand=True)),)


def file(*jobs: Definition, **more: Any) -> ApplyJobs:
    return ApplyJobs(jobs, is_file=True, **more)


def pool(size: int, owner: str, *jobs: Definition, **more: Any) -> ApplyJobs:
    return file(*jobs, resources=(DeclaredPool("db", size, owner),), **more)


def test_an_owner_that_comes_during_an_upload_is_not_overwritten(state: ClusterState) -> None:
    done(state, StageJobs("f", JobsPart(0, (THEIRS,))))
    done(state, file(JOB))
    assert refused(state, AdoptJobs("f", 1, is_file=True)) is Refusal.CONFLICT
    done(state, AdoptJobs("f", 1, is_file=True, take_over=True))


def test_only_the_owner_changes_without_take_over(state: ClusterState) -> None:
    done(state, file(JOB))
    for command in (
        file(replace(THEIRS, owner="")),
        file(replace(JOB, owner="crm"), paused=PAUSED),
        PutJob(THEIRS, minds_owner=True),
    ):
        assert refused(state, command) is Refusal.CONFLICT
    done(state, file(replace(JOB, owner="new")))
    done(state, file(THEIRS, prune_owner="crm", more_prune_owners=("new",)))
    done(state, PutJob(definition(), minds_owner=True))
    assert job(state).definition == definition(owner="crm")


def test_a_shared_resource_stays_with_its_owner_until_the_jobs_go_too(state: ClusterState) -> None:
    done(state, pool(1, "shop", JOB))
    done(state, pool(1, "crm"))
    assert refused(state, pool(2, "crm")) is Refusal.CONFLICT
    assert refused(state, pool(2, "x" * 200)) is Refusal.INVALID
    done(state, pool(1, "new", replace(JOB, owner="new")))
    assert state.resource_owners == {"pool db": "new"}
    done(state, pool(2, "", take_over=True))
    assert state.resource_owners == {}


@pytest.mark.parametrize(("owner", "exists", "stays"), [("crm", False, True), ("", True, True), ("", False, False)])
def test_moved_from_takes_only_a_job_without_an_owner_and_only_once(
    state: ClusterState, owner: str, exists: bool, stays: bool
) -> None:
    old = put(state, "old", owner=owner)
    done(state, file(*[JOB] * exists))
    done(state, file(JOB, moves=((old.key, JOB.key),)))
    assert (state.jobs[old.uid] == old) is stays


def test_a_pause_from_a_file_is_what_the_file_says(state: ClusterState) -> None:
    done(state, file(JOB))
    for pause in (Pause(NOW + HOUR, "new disks"), Pause(note="later")):
        done(state, file(JOB, paused=PAUSED, statuses=((JOB.key, JobStatus(pause)),)))
        assert present_pause(job(state)) == pause
    done(state, PutJob(replace(JOB, timeout_ms=HOUR), paused=True))
    done(state, file(JOB))
    assert not job(state).paused


def test_a_pause_by_hand_outlasts_that_of_the_file(state: ClusterState) -> None:
    done(state, file(JOB, paused=PAUSED))
    done(state, PauseJob(JOB.key))
    for paused in (PAUSED, (), ((JOB.key, False),)):
        done(state, file(JOB, paused=paused))
        assert job(state).paused


@pytest.mark.parametrize("status", [JobStatus(), JobStatus(Pause(note="new disks"))])
def test_a_file_adopts_a_pause_of_unknown_source_by_naming_it(state: ClusterState, status: JobStatus) -> None:
    done(state, ApplyJobs((JOB,), paused=PAUSED))
    done(state, file(JOB))
    assert job(state).paused
    done(state, file(JOB, paused=PAUSED, statuses=((JOB.key, status),)))
    done(state, file(JOB))
    assert not job(state).paused


@pytest.mark.parametrize("before", [file(), file(JOB), file(JOB, paused=PAUSED), ApplyJobs((JOB,), paused=PAUSED)])
def test_the_pause_by_hand_of_an_export_outlasts_the_next_file(state: ClusterState, before: ApplyJobs) -> None:
    done(state, before)
    done(state, file(JOB, paused=PAUSED, statuses=BY_HAND))
    done(state, file(JOB))
    assert job(state).paused


def test_the_adoption_of_a_pause_counts_as_no_change(state: ClusterState) -> None:
    done(state, ApplyJobs((JOB,), paused=PAUSED))
    assert done(state, file(JOB, paused=PAUSED)).value == 0


def test_a_script_from_before_the_upgrade_gets_its_name_with_its_new_owner(state: ClusterState) -> None:
    def script(owner: str, name: str) -> ApplyJobs:
        return file(replace(JOB, owner=owner, task=CommandTask(script="date", script_name=name)))

    done(state, script("shop", ""))
    done(state, script("new", "dump.sh"))
    assert refused(state, script("crm", "load.sh")) is Refusal.CONFLICT
