"""Jobs are created one by one or from a file. They can be changed, paused, run by hand and deleted."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.apply.jobs import jobs
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Misfire, Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.task_kinds import CommandTask, EnvEntry, HttpTask, SecretSource
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.queries.runs.lookups import entries_of, find_entry
from peercron.core.reasons import words
from peercron.views.pagination import uids_in_order
from tests.core.builders import (
    HOUR,
    NOW,
    SECOND,
    all_runs,
    cluster,
    complaint,
    definition,
    done,
    finished,
    fired,
    job,
    only_run,
    outcomes,
    put,
    refused,
)


def test_the_schedule_of_a_new_job_begins_now() -> None:
    state = ClusterState()
    row = put(state)
    assert (row.revision, row.created_ms, row.paused) == (1, NOW, False)
    assert (state.cursors[row.uid].after_ms, state.cursors[row.uid].next_ms) == (NOW, None)


def test_a_job_for_one_instant_still_fires_if_the_instant_has_just_passed() -> None:
    state = ClusterState()
    row = put(state, trigger=AtTrigger(NOW - 5))
    assert state.cursors[row.uid].after_ms < NOW - 5
    assert state.cursors[put(state, "later", trigger=AtTrigger(NOW + 5)).uid].after_ms == NOW


def test_an_unchanged_definition_changes_nothing() -> None:
    state = cluster("a")
    before = put(state)
    fired(state, NOW + SECOND)
    cursor = state.cursors[before.uid]
    assert done(state, PutJob(definition())).value == before.revision
    assert job(state) is before
    assert state.cursors[before.uid] is cursor


def test_an_edit_keeps_the_cursor_unless_the_trigger_changes() -> None:
    state = cluster("a")
    uid = put(state).uid
    fired(state, NOW + SECOND)
    cursor = state.cursors[uid]
    edited = put(state, timeout_ms=5_000)
    assert (edited.uid, edited.revision) == (uid, state.index)
    assert state.cursors[uid] is cursor
    put(state, trigger=EveryTrigger(2_000), now_ms=NOW + HOUR)
    assert (state.cursors[uid].after_ms, state.cursors[uid].next_ms) == (NOW + HOUR, None)


def test_an_edit_never_moves_the_cursor_back() -> None:
    state = cluster("a")
    uid = put(state).uid
    fired(state, NOW + HOUR)
    put(state, trigger=AtTrigger(NOW + SECOND), now_ms=NOW + HOUR)
    assert state.cursors[uid].after_ms == NOW + HOUR


def test_a_put_can_require_a_revision() -> None:
    state = ClusterState()
    assert refused(state, PutJob(definition(), if_revision=1)) is Refusal.CONFLICT
    revision = done(state, PutJob(definition(), if_revision=0)).value
    assert refused(state, PutJob(definition(), if_revision=0)) is Refusal.CONFLICT
    assert isinstance(revision, int)
    done(state, PutJob(definition(timeout_ms=1), if_revision=revision))
    assert refused(state, PutJob(definition(), if_revision=revision)) is Refusal.CONFLICT


def test_a_put_keeps_the_pause_of_the_job_unless_the_command_sets_one() -> None:
    state = ClusterState()
    done(state, PutJob(definition(), paused=True))
    put(state, timeout_ms=1)
    assert job(state).paused
    done(state, PutJob(definition(timeout_ms=1), paused=False))
    assert not job(state).paused


def test_a_recreated_job_has_a_new_uid() -> None:
    state = ClusterState()
    first = put(state)
    done(state, DeleteJob("default/job"))
    assert put(state).uid != first.uid


def test_jobs_of_one_file_get_different_uids() -> None:
    uids = []
    for _ in range(2):
        state = ClusterState()
        done(state, ApplyJobs((definition("x"), definition("y"))))
        uids.append(list(state.jobs))
    assert uids[0] == uids[1]
    assert len(set(uids[0])) == 2


def test_the_number_of_jobs_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jobs, "JOBS_MAX", 2)
    state = ClusterState()
    put(state, "x")
    put(state, "y", owner="file")
    assert refused(state, PutJob(definition("z"))) is Refusal.LIMIT
    assert refused(state, ApplyJobs((definition("z"),))) is Refusal.LIMIT
    done(state, ApplyJobs((definition("z"),), prune_owner="file"))


WRONG: list[tuple[str, dict[str, Any]]] = [
    ("name", {"name": "a/b"}),
    ("name", {"name": ""}),
    ("name", {"name": "x" * 200}),
    ("name", {"name": "a\n"}),
    ("namespace", {"namespace": "-x"}),
    ("owner", {"owner": "a\nb"}),
    ("nodes", {"nodes": ("a", "a")}),
    ("nodes", {"nodes": ("a b",)}),
    ("nodes", {"nodes": tuple(f"n{n}" for n in range(99))}),
    ("schedule", {"trigger": CronTrigger("")}),
    ("timezone", {"trigger": CronTrigger("* * * * *", "")}),
    ("every", {"trigger": EveryTrigger(99)}),
    ("every, anchor", {"trigger": EveryTrigger(100, -1)}),
    ("at", {"trigger": AtTrigger(-1)}),
    ("command, shell", {"task": CommandTask()}),
    ("command, shell", {"task": CommandTask(("true",), "true")}),
    ("command", {"task": CommandTask(("", "x"))}),
    ("command, shell, cwd, user, env", {"task": CommandTask(("a\0b",))}),
    ("command, shell, cwd, user, env", {"task": CommandTask(shell="x" * 70_000)}),
    ("env", {"task": CommandTask(("a",), env=(EnvEntry("A=B", SecretSource.LITERAL, ""),))}),
    ("env", {"task": CommandTask(("a",), env=(EnvEntry("A", SecretSource.LITERAL, ""),) * 2)}),
    ("env", {"task": CommandTask(("a",), env=tuple(EnvEntry(f"A{n}", SecretSource.ENV, "") for n in range(300)))}),
    ("http.method", {"task": HttpTask("get", "http://x")}),
    ("http.url", {"task": HttpTask("GET", "file:///etc/passwd")}),
    ("http.url", {"task": HttpTask("GET", "http://x/\r\nEvil")}),
    ("http.headers", {"task": HttpTask("GET", "http://x", (("a", "b\r\nc"),))}),
    ("http.body, http.headers", {"task": HttpTask("PUT", "http://x", body=bytes(70_000))}),
    ("http.expect", {"task": HttpTask("GET", "http://x", expect_status=(99,))}),
    ("timeout", {"timeout_ms": -1}),
    ("kill_grace", {"kill_grace_ms": -1}),
    ("misfire.window", {"misfire": Misfire(window_ms=-1)}),
    ("misfire.max", {"misfire": Misfire(max=0)}),
    ("misfire.max", {"misfire": Misfire(max=10_000)}),
]


@pytest.mark.parametrize(
    ("field", "changes"),
    [
        ("http.expect.json", {"expect_json": "{"}),
        ("http.expect.body, http.expect.json", {"expect_body": "x" * 70_000}),
        ("http.ca", {"ca": "ca.pem"}),
    ],
)
def test_an_invalid_expectation_or_ca_of_an_http_call_is_refused(field: str, changes: dict[str, Any]) -> None:
    call = HttpTask("GET", "https://x", **changes)
    assert complaint(cluster("a"), PutJob(definition(task=call))) == field


@pytest.mark.parametrize(("field", "changes"), WRONG)
def test_a_refusal_names_the_invalid_field(field: str, changes: dict[str, Any]) -> None:
    state = ClusterState()
    wrong: Definition = replace(definition(), **changes)
    assert complaint(state, PutJob(wrong)) == field
    assert state.jobs == {}


def test_a_definition_that_uses_every_field_is_accepted() -> None:
    state = ClusterState()
    env = (EnvEntry("DSN", SecretSource.FILE, "/run/dsn"),)
    put(state, "x", task=CommandTask(shell="a | b", env=env, cwd="/srv", user="www-data"), nodes=("a", "b-2"))
    call = HttpTask("POST", "https://x/y?z", (("A", "b"),), b"{}", (200, 204))
    done(state, PutJob(definition("y", task=call, namespace="ops.x")))
    put(state, "z", trigger=CronTrigger("0 2 * * *", "Europe/Berlin"), owner="ops/jobs.git", timeout_ms=900_000)


def test_a_file_is_applied_as_a_whole_or_not_at_all() -> None:
    state = ClusterState()
    assert refused(state, ApplyJobs((definition("x"), definition("y", timeout_ms=-1)))) is Refusal.INVALID
    assert refused(state, ApplyJobs((definition("x"), definition("x")))) is Refusal.INVALID
    assert state.jobs == {}
    assert done(state, ApplyJobs((definition("x"), definition("y")))).value == 2
    assert done(state, ApplyJobs((definition("x"), definition("y", timeout_ms=1)))).value == 1
    assert done(state, ApplyJobs((definition("x"), definition("y", timeout_ms=1)))).value == 0


def test_pruning_touches_only_the_jobs_of_its_owner() -> None:
    state = ClusterState()
    put(state, "x", owner="file")
    put(state, "y", owner="file")
    put(state, "z")
    assert done(state, ApplyJobs((definition("x", owner="file"),), prune_owner="file")).value == 1
    assert list(state.job_uids) == ["default/x", "default/z"]


def test_a_file_changes_the_pause_only_of_jobs_for_which_it_sets_one() -> None:
    state = ClusterState()
    for name in "xyz":
        put(state, name)
    done(state, PauseJob("default/y"))
    file = ApplyJobs(tuple(definition(name) for name in "xyz"), paused=(("default/x", True), ("default/y", False)))
    assert done(state, file).value == 2
    assert [job(state, name).paused for name in "xyz"] == [True, False, False]
    assert done(state, file).value == 0


def test_the_number_of_jobs_in_a_file_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jobs, "JOBS_PER_APPLY_MAX", 1)
    assert refused(ClusterState(), ApplyJobs((definition("x"), definition("y")))) is Refusal.LIMIT


def test_a_seed_is_applied_only_to_an_empty_cluster() -> None:
    state = ClusterState()
    done(state, ApplyJobs((definition("x"),), only_if_empty=True))
    assert refused(state, ApplyJobs((definition("y"),), only_if_empty=True)) is Refusal.CONFLICT


def test_deletion_cancels_queued_runs_and_asks_nodes_to_end_running_ones() -> None:
    state = cluster("a")
    row = put(state, overlap=Overlap.QUEUE_ALL)
    for n in range(1, 4):
        fired(state, NOW + n * SECOND)
    first = state.runs[state.live_runs[row.uid][0]]
    done(state, DeleteJob("default/job"))
    (left,) = state.live_runs[row.uid]
    assert left == first.id
    assert state.runs[left].cancel_requested
    assert state.runs[left].definition == row.definition
    done(state, finished(first, AttemptState.CANCELLED))
    assert [entry.outcome for entry in entries_of(state, row.uid)] == [RunState.CANCELLED] * 3
    assert (state.live_runs, state.live_attempts, state.cursors) == ({}, {}, {})


def test_deletion_can_require_a_revision() -> None:
    state = ClusterState()
    row = put(state)
    assert refused(state, DeleteJob("default/nobody")) is Refusal.NOT_FOUND
    assert refused(state, DeleteJob("default/job", row.revision + 1)) is Refusal.CONFLICT
    done(state, DeleteJob("default/job", row.revision))


def test_the_end_of_a_deleted_jobs_last_run_drops_histories_beyond_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger, "DELETED_JOBS_KEPT", 0)
    state = cluster("a")
    uid = put(state).uid
    fired(state, NOW + SECOND)
    run = only_run(state)
    done(state, DeleteJob("default/job"))
    assert list(state.deleted_jobs) == [uid]
    done(state, finished(run, AttemptState.CANCELLED))
    assert (state.deleted_jobs, state.ledger) == ({}, {})


def test_ledgers_of_deleted_jobs_are_kept_for_a_while(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger, "DELETED_JOBS_KEPT", 2)
    state = cluster("a")
    uids = [put(state).uid]
    fired(state, NOW + SECOND)
    first = only_run(state)  # still live when its job is deleted
    done(state, DeleteJob("default/job"))
    for n in range(2, 5):
        uids.append(put(state).uid)
        fired(state, NOW + SECOND * n)
        done(state, finished(only_run(state)))
        done(state, DeleteJob("default/job"))
    assert list(state.deleted_jobs) == [uids[0], uids[3]]
    assert list(state.ledger) == [uids[3]]
    done(state, finished(first, AttemptState.CANCELLED))
    done(state, DeleteJob(put(state).key))
    assert list(state.deleted_jobs) == [uids[3], list(state.deleted_jobs)[-1]]
    assert {run.id for run in all_runs(state)} == {entry.run_id for entry in entries_of(state, uids[3])}


def test_slots_of_a_pause_are_skipped_with_the_reason() -> None:
    state = cluster("a")
    put(state)
    done(state, PauseJob("default/job"))
    fired(state, NOW + SECOND, NOW + 2 * SECOND)
    assert set(outcomes(state).values()) == {"skipped"}
    assert state.live_runs == {}


def test_slots_of_a_pause_are_skipped_even_if_they_are_decided_after_it() -> None:
    state = cluster("a")
    put(state)
    done(state, PauseJob("default/job"))
    done(state, ResumeJob("default/job"), NOW + 5 * SECOND)
    fired(state, NOW + SECOND, NOW + 5 * SECOND, NOW + 6 * SECOND)
    assert outcomes(state) == {NOW + SECOND: "skipped", NOW + 5 * SECOND: "skipped"}
    assert only_run(state).slot_ms == NOW + 6 * SECOND


def test_pausing_does_not_change_the_revision() -> None:
    state = ClusterState()
    row = put(state)
    done(state, PauseJob("default/job"))
    done(state, PauseJob("default/job"))
    assert job(state).revision == row.revision
    assert refused(state, PauseJob("default/nobody")) is Refusal.NOT_FOUND
    assert refused(state, ResumeJob("default/nobody")) is Refusal.NOT_FOUND


def test_the_overlap_policy_applies_to_manual_runs() -> None:
    state = cluster("a")
    row = put(state, is_forbid_explicit=True)
    first, second = (done(state, RunJob("default/job")).value for _ in range(2))
    assert (first, second) == (f"{row.uid}/m3", f"{row.uid}/m4")
    assert only_run(state).id == first
    assert only_run(state).manual
    assert find_entry(state, str(second)).outcome is RunState.SKIPPED
    assert refused(state, RunJob("default/nobody")) is Refusal.NOT_FOUND


def test_an_ended_run_can_be_repeated_with_its_slot_and_params() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    first = only_run(state)
    assert refused(state, RunJob("default/job", again=first.id)) is Refusal.CONFLICT
    done(state, finished(first, AttemptState.FAILED))
    again = done(state, RunJob("default/job", again=first.id)).value
    run = only_run(state)
    assert (run.id, run.slot_ms, run.manual) == (again, first.slot_ms, True)
    assert words(run.cause) == f"repeats run {first.id}"
    done(state, finished(run))
    assert outcomes(state)[first.slot_ms] in ("failed", "succeeded"), "both runs have a ledger entry for the slot"
    given = str(done(state, RunJob("default/job", (("day", "mon"),))).value)
    done(state, finished(only_run(state)))
    done(state, RunJob("default/job", again=given))
    assert only_run(state).params == (("day", "mon"),)


def test_a_slot_without_a_run_can_be_repeated_but_an_unknown_run_cannot() -> None:
    state = cluster("a")
    row = put(state)
    fired(state, NOW + SECOND)
    fired(state, NOW + 2 * SECOND)  # skipped, because the run of the first slot is live
    done(state, finished(only_run(state)))
    done(state, RunJob("default/job", again=f"{row.uid}/{NOW + 2 * SECOND}"))
    assert only_run(state).slot_ms == NOW + 2 * SECOND
    put(state, "other")
    assert refused(state, RunJob("default/job", again=f"{row.uid}/1")) is Refusal.NOT_FOUND
    assert refused(state, RunJob("default/other", again=f"{row.uid}/{NOW + SECOND}")) is Refusal.NOT_FOUND


def test_a_file_can_have_as_many_jobs_as_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jobs, "JOBS_PER_APPLY_MAX", 2)
    assert done(ClusterState(), ApplyJobs((definition("x"), definition("y")))).value == 2


def test_a_shard_cannot_be_repeated_alone() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.PARALLEL)
    run_id = str(done(state, RunJob("default/job")).value)
    assert refused(state, RunJob("default/job", again=f"{run_id}#0")) is Refusal.NOT_FOUND


def test_the_cursor_of_a_past_instant_begins_just_before_it() -> None:
    state = ClusterState()
    assert state.cursors[put(state, trigger=AtTrigger(NOW - 5)).uid].after_ms == NOW - 6


def test_the_end_and_the_note_of_a_pause_are_those_of_the_last_command() -> None:
    state = cluster("a")
    row = put(state)
    for now_ms, command, noted in (
        (NOW, PauseJob("default/job", HOUR, "disk", "ann"), (True, NOW + HOUR, "disk", "ann", NOW)),
        (NOW + 1, PauseJob("default/job", HOUR - 1, "disk", "ann"), (True, NOW + HOUR, "disk", "ann", NOW)),
        (NOW + 2, PauseJob("default/job"), (True, 0, "", "", NOW + 2)),
        (NOW + 3, ResumeJob("default/job"), (False, 0, "", "", NOW + 3)),
    ):
        assert done(state, command, now_ms).value == row.revision
        now = job(state)
        assert (now.paused, now.pause_end_ms, now.pause_note, now.paused_by, now.updated_ms) == noted


def test_no_history_is_dropped_before_the_limit_of_deleted_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger, "DELETED_JOBS_KEPT", 4)
    state = ClusterState()
    uids = []
    for count in (1, 2, 3, 4, 4, 4):
        uids.append(put(state).uid)
        done(state, DeleteJob("default/job"))
        assert list(state.deleted_jobs) == uids[-count:]


def test_a_run_leaves_the_queue_of_its_pool_when_it_ends_or_its_job_leaves_the_pool() -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    for name in ("first", "second", "third"):
        put(state, name, trigger=ManualTrigger(), pool="db")
        done(state, RunJob(f"default/{name}"))
    second, third = (only_run(state, name).id for name in ("second", "third"))
    assert list(state.pool_lines["db"]) == [second, third]
    done(state, CancelRun(second))
    assert list(state.pool_lines["db"]) == [third]
    put(state, "third", trigger=ManualTrigger())
    assert state.pool_lines == {}


def test_the_order_of_all_jobs_includes_new_and_no_deleted_jobs() -> None:
    state = cluster("a")
    first = put(state, "first")
    assert list(uids_in_order(state)) == [first.uid]
    second = put(state, "second")
    assert list(uids_in_order(state)) == [first.uid, second.uid]
    done(state, DeleteJob(first.key))
    assert list(uids_in_order(state)) == [second.uid]
