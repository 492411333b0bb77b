"""Views: JSON that tools rely on, and digests that cover every replicated row."""

from __future__ import annotations

import json
from dataclasses import fields, replace
from random import Random

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import default_of, late_fields
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.policies import Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState, Run, RunState, Shard
from peercron.core.model.shared_state import Key
from peercron.core.model.snapshot_restore import Stage
from peercron.core.model.triggers import ManualTrigger
from peercron.views.json_rows import (
    find_run_view,
    instant,
    is_chosen,
    job_view,
    ledger_view,
    member_view,
    run_view,
)
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    definition,
    done,
    entries,
    finished,
    fire,
    fired,
    job,
    only_run,
    put,
    run_row,
    started,
)
from tests.core.random_commands import some_command
from tests.core.state_digest import digest, digest_rows, plain

SLOT = NOW + SECOND


def test_instants_have_milliseconds_and_a_zone() -> None:
    assert instant(1_790_000_000_007) == "2026-09-21T14:13:20.007Z"
    assert instant(None) is None


def test_a_run_shows_its_attempts_by_the_names_of_their_nodes() -> None:
    state = cluster("a", "b")
    put(state)
    fired(state, SLOT)
    run = only_run(state)
    done(state, started(run))
    done(state, ExpireSession(attempt_of(run).member, 1))
    done(state, finished(only_run(state), AttemptState.FAILED, exit_code=3, output_tail="oops"))
    view = run_view(state, run_row(state, run.id))
    assert json.loads(json.dumps(view)) == view
    assert (view["id"], view["job"], view["slot"], view["state"]) == (run.id, "default/job", SLOT, "failed")
    assert (view["scheduled_for"], view["output_tail"]) == (instant(SLOT), "oops")
    first, second = view["attempts"]
    assert {first["node"], second["node"]} == {"a", "b"}
    assert (first["n"], first["token"], first["state"]) == (1, attempt_of(run).token, "lost")
    assert (second["exit_code"], second["finished_at"], second["started_at"]) == (3, instant(NOW), None)


def test_the_view_of_a_run_has_all_its_data() -> None:
    state = cluster("a")
    put(state)
    fired(state, SLOT, left_out=())
    run = only_run(state)
    ended = finished(
        run, AttemptState.FAILED, started_ms=NOW + 3, exit_code=3, output_tail="oops", reason="exit code 3"
    )
    done(state, replace(ended, cpu_ms=40))
    assert find_run_view(state, run.id) == {
        "id": run.id,
        "job": "default/job",
        "slot": SLOT,
        "scheduled_for": instant(SLOT),
        "manual": False,
        "state": "failed",
        "params": {},
        "reason": "exit code 3",
        "reason_code": "exit_code",
        "cause": "",
        "cancel_requested": False,
        "created_at": instant(SLOT),
        "not_before": None,
        "finished_at": instant(SLOT),
        "checkpoint_bytes": 0,
        "revision_number": 1,
        "mode": "single",
        "attempts": [
            {
                "n": 1,
                "node": "a",
                "token": attempt_of(run).token,
                "state": "failed",
                "assigned_at": instant(SLOT),
                "started_at": instant(NOW + 3),
                "finished_at": instant(NOW),
                "exit_code": 3,
                "reason": "exit code 3",
                "reason_code": "exit_code",
                "note": "",
                "why": "the only node that could take the run",
                "why_code": "only_node",
                "cpu_ms": 40,
                "peak_bytes": None,
            }
        ],
        "output_tail": "oops",
        "error": "oops",
        "flow": "",
    }


def test_a_run_describes_its_payload_as_long_as_it_is_kept() -> None:
    state = cluster("a")
    run = Run("1/1", "1", "default/job", 1, False, RunState.SUCCEEDED, NOW, payload_bytes=3)
    assert "payload" not in run_view(state, replace(run, payload_bytes=0))
    assert run_view(state, run)["payload"] == {"bytes": 3, "kept": False}
    state.payloads["1/1"] = Payload((b"1", b"23"), "text/plain", "push", "7")
    assert run_view(state, run)["payload"] == {
        "bytes": 3,
        "kept": True,
        "left_out": [],
        "type": "text/plain",
        "event": "push",
        "event_id": "7",
    }


def test_a_run_shows_its_shards_in_order_and_who_is_asked_to_contend() -> None:
    state = cluster("a", "b")
    ended = Shard(1, "id-b", RunState.LOST, (), NOW, "gone")
    run = Run("1/1", "1", "default/job", 1, False, RunState.RUNNING, NOW, shards=2, ended=(ended,), barrier_by_ms=NOW)
    live = replace(run, id="1/1#0", parent="1/1", shard=0, member="id-a", ended=(), state=RunState.QUEUED)
    state.runs = {"1/1": run, "1/1#0": live}
    state.contests["1/1"] = ("id-b",)
    view = run_view(state, run)
    row = {"reason": "", "reason_code": "", "attempt": None}
    assert {name: view[name] for name in ("shards", "asked", "barrier_opened_at")} == {
        "shards": [
            {"id": "1/1#0", "n": 0, "node": "a", "state": "queued"} | row,
            {"id": "1/1#1", "n": 1, "node": "b", "state": "lost"} | row | {"reason": "gone", "reason_code": "lost"},
        ],
        "asked": ["b"],
        "barrier_opened_at": None,
    }
    assert run_view(state, replace(run, opened_ms=NOW))["barrier_opened_at"] == instant(NOW)
    shard = run_view(state, live)
    assert (shard["parent"], shard["shard"], "shards" in shard) == ("1/1", 0, False)
    state.contests.clear()
    assert "asked" not in run_view(state, replace(run, shards=0))


def test_a_run_shows_when_its_next_attempt_starts() -> None:
    state = cluster("a")
    put(state, retry=Retry(1, base_ms=60_000))
    fired(state, NOW + 1_000)
    run = only_run(state)
    done(state, finished(run, AttemptState.FAILED), NOW + 1_000)
    view = find_run_view(state, run.id)
    assert view is not None
    assert view["not_before"] == instant(only_run(state).not_before_ms)
    assert view["not_before"] is not None


def test_a_slot_without_a_run_can_be_viewed_like_a_run() -> None:
    state = cluster("a")
    row = put(state, is_forbid_explicit=True)
    fired(state, SLOT)
    skipped = done(state, RunJob("default/job")).value
    view = find_run_view(state, str(skipped))
    assert view is not None
    assert (view["state"], view["job"], view["attempts"]) == ("skipped", "default/job", [])
    assert "still running" in view["reason"]
    assert find_run_view(state, only_run(state).id) == run_view(state, only_run(state))
    assert find_run_view(state, f"{row.uid}/1") is None
    assert find_run_view(state, "nonsense") is None
    done(state, DeleteJob("default/job"))
    assert find_run_view(state, str(skipped)) == view


def test_a_job_shows_its_definition_and_status() -> None:
    state = cluster("a")
    row = put(state)
    written = {"name": "job", "every": "1s"}
    assert job_view(state, row, written)["next"] is None
    done(state, fire(state, next_ms=SLOT))
    view = job_view(state, row, written)
    assert {key: view[key] for key in written} == written
    assert (view["uid"], view["revision"], view["paused"]) == (row.uid, row.revision, False)
    assert view["next"] == instant(SLOT)
    fired(state, SLOT)
    assert job_view(state, row, written)["running"] == 1
    done(state, PauseJob("default/job"))
    assert (job_view(state, job(state), written)["next"], job_view(state, job(state), written)["paused"]) == (
        None,
        True,
    )


def test_a_job_shows_its_pause_its_live_runs_and_its_current_node() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.STANDBY, trigger=ManualTrigger(), overlap=Overlap.QUEUE_ALL)
    assert job_view(state, job(state), {})["incumbent"] is None
    for _ in range(3):
        done(state, RunJob("default/job"))
    done(state, PauseJob("default/job", for_ms=SECOND, why="new disks", by="token ops"))
    view = job_view(state, job(state), {})
    assert {name: view[name] for name in ("incumbent", "running", "queued", "next")} == {
        "incumbent": "a",
        "running": 1,
        "queued": 2,
        "next": None,
    }
    assert (view["paused_until"], view["pause_note"], view["paused_by"]) == (
        instant(NOW + SECOND),
        "new disks",
        "token ops",
    )
    put(state, "turns", mode=Mode.TURNS)
    assert job_view(state, job(state, "turns"), {})["line"] == ["a", "b"]


def test_the_next_slot_is_not_shown_while_the_cluster_is_paused_or_after_the_last_one() -> None:
    state = cluster("a")
    put(state)
    done(state, fire(state, next_ms=SLOT))
    done(state, PauseCluster())
    assert job_view(state, job(state), {})["next"] is None
    done(state, ResumeCluster())
    assert job_view(state, job(state), {})["next"] == instant(SLOT)
    done(state, fire(state, next_ms=-1))
    assert job_view(state, job(state), {})["next"] is None


def test_jobs_are_chosen_by_namespace_owner_and_tag() -> None:
    state = cluster("a")
    put(state, "x", owner="ops", tags=("nightly", "db"))
    done(state, PutJob(definition("y", owner="ops", namespace="lab")))
    put(state, "z", tags=("db",))
    for chosen, names in (
        ((None, None, None), "xyz"),
        (("default", None, None), "xz"),
        ((None, "ops", None), "xy"),
        ((None, "", None), "z"),
        ((None, None, "db"), "xz"),
        (("default", "ops", "db"), "x"),
        (("lab", None, "db"), ""),
    ):
        assert "".join(row.definition.name for row in state.jobs.values() if is_chosen(row, *chosen)) == names


def test_a_ledger_entry_names_its_node_if_any() -> None:
    state = cluster("a")
    put(state)
    fired(state, SLOT)
    done(state, finished(only_run(state)))
    fired(state, SLOT + SECOND, SLOT + 2 * SECOND)
    made, missed = (ledger_view(state, entry) for entry in entries(state).values())
    assert (made["outcome"], made["node"], made["attempts"]) == ("succeeded", "a", 1)
    assert (missed["outcome"], missed["node"], missed["token"]) == ("missed", None, None)
    assert missed["scheduled_for"] == instant(SLOT + SECOND)


def test_a_member_shows_its_description_and_the_number_of_its_attempts() -> None:
    state = cluster("a")
    put(state)
    fired(state, SLOT)
    view = member_view(state, state.members["id-a"])
    assert (view["name"], view["address"], view["role"], view["session"]) == ("a", "a:7400", "voter", 1)
    assert (view["open"], view["running"]) == (True, 1)


def random_state(seed: int) -> ClusterState:
    dice, state = Random(seed), ClusterState()
    for n in range(300):
        apply(state, some_command(dice, state), NOW + n * SECOND)
    return state


def test_digest_rows_are_plain_data_in_a_fixed_order() -> None:
    state = random_state(1)
    rows = list(digest_rows(state))
    assert rows == list(digest_rows(random_state(1)))
    assert digest(state) == digest(random_state(1)) != digest(random_state(2))

    def is_plain(value: object) -> bool:
        if type(value) is tuple:
            return all(is_plain(item) for item in value)
        return type(value) in {int, str, bytes, bool, type(None)}

    assert all(is_plain(row) for row in rows)


def test_a_digest_depends_on_every_replicated_table() -> None:
    state = random_state(3)
    named = {row[0] for row in digest_rows(state)}
    replicated = [f.name for f in fields(ClusterState) if not f.metadata.get("transient")]
    defaults = {field.name: default_of(field) for field in late_fields(ClusterState)}
    assert named == {name for name in replicated if getattr(state, name) not in ({}, defaults.get(name, {}))}
    before = digest(state)
    state.changed_jobs = {"1": None}
    assert digest(state) == before
    for name in sorted(named):
        table, kept = getattr(state, name), digest(state)
        if isinstance(table, dict):
            last = next(reversed(table))
            gone = table.pop(last)
            assert digest(state) != kept, name
            table[last] = gone
        else:
            setattr(state, name, Stage("r", 1, 2, 3, 0, 4) if name == "stage" else table + type(table)(1))
            assert digest(state) != kept, name
            setattr(state, name, table)
        assert digest(state) == before


def test_a_digest_distinguishes_rows_of_equal_shape() -> None:
    assert plain(Key(b"v", 1, 1)) == ("Key", b"v", 1, 1)
    one, other = ClusterState(), ClusterState()
    one.keys = {"a": {"b": Key(b"v", 1, 1)}}
    other.keys = {"a": {"b": Key(b"v", 1, 2)}}
    assert digest(one) != digest(other)
