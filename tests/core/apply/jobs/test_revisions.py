"""A job keeps its earlier definitions within limits. It can go back to one, and it can move to another name."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.apply.administration.audit import apply_for
from peercron.core.apply.jobs import revisions
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, MoveJob, PauseJob, PutJob, RollBackJob
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.policies import Overlap
from peercron.core.model.task_kinds import ApplicationTask, CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.preconditions import ANY_REVISION
from peercron.core.queries.jobs.revisions import Change, last_change, revisions_of
from peercron.core.queries.runs.lookups import entries_of, find_run
from peercron.core.queries.runs.packed_runs import decided_ms_of
from peercron.formats.wire import snapshot
from tests.core.builders import (
    NOW,
    SECOND,
    cluster,
    definition,
    done,
    finished,
    fired,
    job,
    only_run,
    place,
    put,
    refused,
)
from tests.core.invariants import violations

KEY = "default/job"


def numbers(state, name="job"):
    return [revision.number for revision in revisions_of(state, job(state, name))]


def sent_by(state, caller, command, now_ms=NOW):
    return apply_for(state, caller, command, lambda: apply(state, command, now_ms))


@pytest.fixture
def state() -> ClusterState:
    state = cluster("a")
    assert state.level == LEVEL
    return state


def test_each_change_has_its_author_and_time_also_on_a_member_without_events(state) -> None:
    sent_by(state, "token deploy", ApplyJobs((definition(owner="infra.git"),)))
    assert last_change(job(state)) == Change(1, NOW, "deploy", "infra.git")
    sent_by(state, "root", PutJob(definition(owner="infra.git", timeout_ms=SECOND)), NOW + 5)
    sent_by(state, "token ops", PauseJob(KEY), NOW + 9)
    assert last_change(job(state)) == Change(2, NOW + 5, "root", "")
    put(state, timeout_ms=2 * SECOND)
    assert last_change(job(state)).author == ""


def test_a_job_that_never_changes_has_no_row(state) -> None:
    for _ in range(2):
        done(state, ApplyJobs((definition(),)))
    assert (job(state).revision_number, state.revisions, state.revisions_weight) == (1, {}, 0)


def test_a_job_keeps_only_its_last_revisions(state, monkeypatch) -> None:
    monkeypatch.setattr(revisions, "REVISIONS_KEPT_PER_JOB", 3)
    for n in range(1, 8):
        put(state, timeout_ms=n * SECOND)
    assert numbers(state) == [4, 5, 6, 7]
    assert refused(state, RollBackJob(KEY, 3)) is Refusal.NOT_FOUND
    done(state, DeleteJob(KEY))
    assert (state.revisions, state.revisions_weight) == ({}, 0)


def test_large_revisions_stop_growing_and_each_job_keeps_its_last_one(state, monkeypatch) -> None:
    monkeypatch.setattr(revisions, "REVISIONS_KEPT_BYTES", 25_000)
    for name in ("job", "later"):
        for n in range(9):
            put(state, name, task=CommandTask(argv=("echo", str(n) * 10_000)))
    assert (numbers(state), numbers(state, "later")) == ([7, 8, 9], [8, 9])
    assert violations(state) == []


def test_revisions_survive_a_snapshot(state) -> None:
    put(state)
    sent_by(state, "token ops", PutJob(definition(timeout_ms=SECOND)))
    copy = snapshot.read_snapshot(snapshot.blocks(snapshot.freeze(state)))
    assert revisions_of(copy, job(copy)) == revisions_of(state, job(state))
    assert (numbers(copy), copy.revisions_weight) == ([1, 2], state.revisions_weight)


def test_nothing_is_guessed_about_a_job_of_an_earlier_level(state) -> None:
    state.level = 3
    put(state)
    sent_by(state, "token ops", PutJob(definition(timeout_ms=SECOND)))
    fired(state, NOW + SECOND)
    assert (last_change(job(state)), state.revisions) == (Change(1, None, "", ""), {})
    state.level = LEVEL
    put(state, timeout_ms=2 * SECOND)
    done(state, finished(only_run(state)))
    assert [entry.revision_number for entry in entries_of(state, job(state).uid)] == [0]
    done(state, RollBackJob(KEY))
    assert (numbers(state), job(state).definition.timeout_ms) == ([1, 2, 3], SECOND)


def test_a_run_has_the_revision_with_which_it_began(state) -> None:
    put(state, overlap=Overlap.QUEUE_ALL)
    first, second = (str(done(state, RunJob(KEY)).value) for _ in range(2))
    put(state, overlap=Overlap.QUEUE_ALL, timeout_ms=SECOND)
    assert [state.runs[run_id].revision_number for run_id in (first, second)] == [1, 0]
    for run_id in (first, second):
        place(state)
        done(state, finished(state.runs[run_id]))
    assert [find_run(state, run_id).revision_number for run_id in (first, second)] == [1, 2]
    entries = list(entries_of(state, job(state).uid))
    assert [entry.revision_number for entry in entries] == [1, 2]
    assert decided_ms_of(state.ledger[job(state).uid][0]) == entries[0].decided_ms >= NOW


def test_a_rollback_is_a_new_revision_that_keeps_the_owner_and_the_pause(state) -> None:
    put(state, owner="old.git")
    seen = put(state, owner="new.git", timeout_ms=SECOND)
    done(state, PauseJob(KEY))
    assert refused(state, RollBackJob(KEY, 1, seen.revision - 1)) is Refusal.CONFLICT
    done(state, RollBackJob(KEY, 1, seen.revision))
    row = job(state)
    assert (row.definition, row.revision_number, row.restored, row.paused) == (definition(owner="new.git"), 3, 1, True)
    assert done(state, RollBackJob(KEY, 1)).value == row.revision


def test_a_rollback_is_checked_like_an_edit(state) -> None:
    done(state, SetCalendar("holidays", ("2027-01-01",)))
    put(state, exclude=("holidays",))
    put(state)
    done(state, DeleteCalendar("holidays"))
    assert refused(state, RollBackJob(KEY)) is Refusal.INVALID


def test_the_data_of_an_application_is_neither_kept_nor_restored(state) -> None:
    task = ApplicationTask("app:send", store="default", data='{"to": "ann"}')
    put(state, trigger=ManualTrigger(), task=task)
    newer = replace(task, data='{"to": "bob"}')
    put(state, trigger=ManualTrigger(), task=newer, tags=("mail",))
    assert "ann" not in repr(state.revisions)
    done(state, RollBackJob(KEY))
    assert (job(state).definition.task, job(state).definition.tags) == (newer, ())


def test_a_moved_job_keeps_its_cursor_its_runs_and_its_revisions(state) -> None:
    before = put(state)
    fired(state, NOW + SECOND)
    done(state, finished(only_run(state)))
    cursor = state.cursors[before.uid]
    assert done(state, MoveJob(KEY, "default", "hi", before.revision)).value == before.uid
    assert (state.job_uids, state.cursors[before.uid]) == ({"default/hi": before.uid}, cursor)
    assert (numbers(state, "hi"), len(list(entries_of(state, before.uid)))) == ([1, 2], 1)
    assert violations(state) == []
    put(state, "hi", timeout_ms=SECOND)
    done(state, RollBackJob("default/hi", 1))
    assert job(state, "hi").definition == definition("hi")


@pytest.mark.parametrize(
    "obstacle",
    [
        PutJob(definition("hi")),
        PutJob(definition("later", trigger=ManualTrigger(), after=(KEY,))),
        PutJob(definition(timeout_ms=SECOND)),
        RunJob(KEY),
        DeleteJob(KEY),
    ],
    ids=["taken name", "follower", "changed meanwhile", "live run", "deleted meanwhile"],
)
def test_a_refused_move_changes_nothing(state, obstacle) -> None:
    seen = put(state)
    done(state, obstacle)
    before = dict(state.jobs), dict(state.job_uids)
    assert refused(state, MoveJob(KEY, "default", "hi", seen.revision)) in (Refusal.INVALID, Refusal.CONFLICT)
    assert (state.jobs, state.job_uids) == before


def test_a_step_does_not_move_while_its_flow_lives_because_it_would_run_again(state) -> None:
    put(state)
    for name in ("quick", "slow"):
        put(state, name, trigger=ManualTrigger(), after=(KEY,))
    fired(state, NOW + SECOND)
    done(state, finished(only_run(state)))
    place(state)
    runs = {run.job_key: run for run in state.runs.values()}
    done(state, finished(runs["default/quick"]))
    assert refused(state, MoveJob("default/quick", "default", "fast")) is Refusal.INVALID
    done(state, finished(runs["default/slow"]))
    done(state, MoveJob("default/quick", "default", "fast"))
    assert violations(state) == []


def test_any_revision_matches_only_an_existing_job_and_only_from_level_4_on(state) -> None:
    assert refused(state, PutJob(definition(), ANY_REVISION)) is Refusal.CONFLICT
    put(state)
    done(state, PutJob(definition(timeout_ms=SECOND), ANY_REVISION))
    state.level = 3
    assert refused(state, PutJob(definition(), ANY_REVISION)) is Refusal.CONFLICT
