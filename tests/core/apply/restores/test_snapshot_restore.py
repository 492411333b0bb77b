"""Restoring a snapshot replaces the data of a cluster as a whole, or not at all. The cluster keeps its members."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from dataclasses import fields, replace
from hashlib import blake2b
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.apply.restores import snapshot_restore
from peercron.core.apply.restores.snapshot_restore import GROWING, KEPT, LOST, adopt, len_of, taken
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.members import ConfirmDown, OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import PlaceRun
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import AbandonRestore, AdoptSnapshot, BeginRestore, EndRuns, StageSnapshot
from peercron.core.feature_level import LEVEL
from peercron.core.limits import (
    GENERATION_MAX,
    GENERATION_SHIFT,
    RESTORE_BYTES_MAX,
    RESTORE_IDLE_MS_MAX,
    RESTORE_PART_BYTES_MAX,
    RESTORE_PARTS_MAX,
    UNKNOWN_GENERATIONS,
)
from peercron.core.model.alerts import OF_JOBS
from peercron.core.model.flows import FlowGraph
from peercron.core.model.members import MemberInfo
from peercron.core.model.policies import Guarantee, Overlap
from peercron.core.model.runs import LIVE_RUN_STATES, AttemptState, RunState
from peercron.core.model.shared_state import KeyOrder
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.attempts.uncertain_attempts import all_disconnected, attempts_before_restore
from peercron.core.queries.slots.lost_time import starts_at_most_once
from peercron.core.reasons import coded
from peercron.views.json_rows import run_view
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    done,
    finished,
    fired,
    node_of,
    only_run,
    outcomes,
    put,
    refused,
    started,
)
from tests.core.invariants import History, violations
from tests.core.random_commands import some_command

PARTS = (b"first part", b"second", b"third")
DIGEST = blake2b(b"".join(PARTS), digest_size=32).digest()
SIZE = sum(map(len, PARTS))


def begin(restore_id: str = "r", **changes: object) -> BeginRestore:
    return replace(BeginRestore(restore_id, len(PARTS), SIZE), **changes)  # type: ignore[arg-type]


def parts(restore_id: str = "r") -> Iterator[StageSnapshot]:
    return (StageSnapshot(restore_id, number, data) for number, data in enumerate(PARTS))


def adoption(restore_id: str = "r", **changes: object) -> AdoptSnapshot:
    return replace(AdoptSnapshot(restore_id, len(PARTS), DIGEST), **changes)  # type: ignore[arg-type]


def stage(state: ClusterState, holds: ClusterState | None, *, force: bool = False) -> None:
    """Upload all parts of a snapshot, and set the state that the state machine would decode from them."""
    done(state, begin(force=force))
    for part in parts():
        done(state, part)
    state.staged_state = copy.deepcopy(holds)


def restored(holds: ClusterState, into: ClusterState, *, force: bool = False) -> ClusterState:
    stage(into, holds, force=force)
    done(into, adoption(force=force))
    into.staged_state = None
    return into


def confirmed_down(state: ClusterState) -> ClusterState:
    """Confirm that the hosts of the old cluster are off."""
    for node_id in tuple(state.live_attempts):
        done(state, ConfirmDown(node_id), state.now_ms)
    return state


def some_state(dice: Random, steps: int) -> ClusterState:
    state, now_ms = ClusterState(), NOW
    for _ in range(steps):
        now_ms += dice.choice((0, 0, 400, SECOND, 5 * SECOND))
        apply(state, some_command(dice, state), now_ms)
    return state


def tables(state: ClusterState) -> dict[str, object]:
    """Return copies of all fields of the state that a refused restore must not change."""
    left_out = {"index", "now_ms", "stage", "staged", "staged_state", "changed_jobs", "queue_indexes", "worker_index"}
    return {f.name: copy.deepcopy(getattr(state, f.name)) for f in fields(state) if f.name not in left_out}


#: A restore empties these tables, because their rows in the snapshot name members of the old cluster.
TABLES_OF_OLD_MEMBERS = frozenset({"turns", "incumbents", "contests", "room_queues"})


def test_every_table_is_either_restored_or_kept() -> None:
    """A new table is restored unless KEPT lists it. This test fails when a table is added, so that the
    author of the table decides whether it is restored.
    """
    replicated = {f.name for f in fields(ClusterState) if not f.metadata.get("transient")}
    assert set(taken()) | KEPT == replicated
    assert set(taken()) == {
        "unrepaired_flows",
        "unrepaired_runs",
        "unrepaired_weights",
        "secrets",
        "secrets_weight",
        "merged_successes",
        "lost_flows",
        "returnable_jobs",
        "returnable_uids",
        "returnable_weight",
        "resource_owners",
        "worker_queues",
        "awaited_workers",
        "shard_counts",
        "shard_tokens",
        "jobs",
        "job_uids",
        "cursors",
        "runs",
        "live_runs",
        "ended_runs",
        "run_count",
        "recent_runs",
        "ledger",
        "deleted_jobs",
        "live_attempts",
        "unplaced",
        "keys",
        "key_count",
        "leases",
        "client_leases",
        "slices",
        "slices_through",
        "listening",
        "queues",
        "items",
        "item_count",
        "item_bytes",
        "last_place",
        "deliveries",
        "payloads",
        "payload_uploads",
        "payload_weight",
        "revisions",
        "revisions_weight",
        "call_results",
        "call_results_weight",
        "schedulers",
        "application_jobs",
        "deleted_application_jobs",
        "application_changes",
        "application_changes_floor",
        "claimed_runs",
        "pause_set_ms",
        "done_keys",
        "followers",
        "joins",
        "pools",
        "pool_lines",
        "pool_rates",
        "pool_starts",
        "pool_grants",
        "pool_ranks",
        "paused",
        "paused_through_ms",
        "calendars",
        "flows",
        "flow_steps",
        "live_flows",
        "ended_flows",
        "problems",
        "channels",
        "notices",
        "cluster_alerts",
        "silences",
        "pings",
        "start_pings",
        "failure_pings",
        "streaks",
        "nights",
        "upstream_ends",
        "pause_end_ms",
        "repair_flows",
        "backfills",
        *TABLES_OF_OLD_MEMBERS,
        "locks",
        "lock_grants",
        "lock_waiters",
        "lock_requests",
        "lock_owners",
        "lock_waiting",
    }


@settings(max_examples=60)
@given(st.integers(0, 2**32), st.integers(0, 300))
def test_the_restored_data_equal_the_saved_data(seed: int, steps: int) -> None:
    dice = Random(seed)
    old = some_state(dice, steps)
    shared = old.contests or any(run.shards for run in old.runs.values())
    once = [
        run for run in old.runs.values() if run.job_uid in old.jobs and starts_at_most_once(old.jobs[run.job_uid], run)
    ]
    has_live_work = bool(old.live_attempts or old.lock_waiters or shared or once)
    new = cluster("p", "q")
    here = tables(new)
    restored(old, new)
    for name in ("jobs", "job_uids", "cursors", "keys", "key_count"):
        assert repr(getattr(new, name)) == repr(getattr(old, name)), name
    ended = {run_id: run for run_id, run in old.runs.items() if run.state not in LIVE_RUN_STATES}
    assert all(new.runs.get(run_id) in (run, None) for run_id, run in ended.items())
    if not has_live_work:
        assert new.problems == {name: row for name, row in old.problems.items() if row.kind in OF_JOBS}
        for name in set(taken()) - TABLES_OF_OLD_MEMBERS - {"problems", "lost_flows"}:
            assert repr(getattr(new, name)) == repr(getattr(old, name)), name
        assert not any(getattr(new, name) for name in TABLES_OF_OLD_MEMBERS)
        assert new.lost_flows.keys() == old.flows.keys()
    # After a restore the change history is empty, and watchers must start again.
    changes = {name for name in KEPT if name.startswith("change")}
    # These tables have the rows of both clusters.
    joined = {"tokens", "former_names", "members", "floors", "workers", "drained", "awaited_grace_ms"}
    assert {id_: row for id_, row in new.members.items() if row.open} == here["members"]
    assert (new.live_attempts, len(all_disconnected(new))) == (old.live_attempts, len_of(old.live_attempts))
    assert not any(worker.open for worker in new.workers.values())
    assert attempts_before_restore(new) == 0
    of_restore = {"stage", "staged", "adopted", "roster_revision", "restored_attempts", "took_over_ms"}
    of_restore |= {"lost_through_ms"}
    assert new.namespaces == old.namespaces
    for name in KEPT - GROWING - changes - joined - of_restore - {"namespaces"}:
        assert getattr(new, name) == here[name], name
    names = {member_id: member.info.name for member_id, member in old.members.items()}
    assert new.former_names == here["former_names"] | old.former_names | names
    assert new.index > old.index
    assert new.last_token >= old.last_token
    assert new.now_ms >= max(old.now_ms, NOW)
    assert (new.changes, new.changes_floor) == ({}, new.index)
    assert violations(new) == []


@settings(max_examples=25)
@given(st.integers(0, 2**32))
def test_a_restored_cluster_keeps_the_invariants(seed: int) -> None:
    """Random commands follow the restore. Every token that they create is larger than all tokens of the old cluster."""
    dice = Random(seed)
    old = some_state(dice, 150)
    new = restored(old, cluster("p", "q"))
    now_ms, latest = new.now_ms, max(old.index, old.last_token)
    history = History(last_token=new.last_token, live_runs=dict(new.live_runs))
    for _ in range(150):
        now_ms += dice.choice((0, SECOND, 5 * SECOND))
        command = some_command(dice, new)
        apply(new, command, now_ms)
        assert history.violations(new, command) == []
    tokens = {attempt.token for run in new.runs.values() for attempt in run.attempts}
    old_tokens = {attempt.token for run in old.runs.values() for attempt in run.attempts}
    assert all(token > latest and token >= 1 << GENERATION_SHIFT for token in tokens - old_tokens)


def running(name: str = "job", **changes: object) -> ClusterState:
    """Return a cluster with one running run of one job."""
    state = cluster("a", "b")
    put(state, name, **changes)
    fired(state, NOW + SECOND, name=name)
    return state


def test_a_live_run_continues_after_the_restore_with_a_larger_token() -> None:
    old = running()
    before = only_run(old)
    new = restored(old, cluster("p"))
    assert (len(all_disconnected(new)), violations(new)) == (1, [])
    run = only_run(confirmed_down(new))
    assert [a.state for a in run.attempts] == [AttemptState.LOST, AttemptState.ASSIGNED]
    assert node_of(new, run) == "p"
    assert attempt_of(run).token > attempt_of(before).token
    assert attempt_of(run).token >> GENERATION_SHIFT == new.generation - 1 == 1 + UNKNOWN_GENERATIONS
    done(new, finished(run), NOW + 2 * SECOND)
    assert outcomes(new) == {NOW + SECOND: "succeeded"}


def test_a_cluster_that_restores_its_own_snapshot_has_seen_the_end_of_its_attempts() -> None:
    new = restored(running(), cluster("a", "b"))
    assert [(a.state, a.reason) for a in only_run(new).attempts] == [
        (AttemptState.LOST, LOST),
        (AttemptState.ASSIGNED, ""),
    ]


def test_a_restored_run_names_the_nodes_of_the_old_cluster() -> None:
    new = confirmed_down(restored(running(), cluster("p")))
    assert [attempt["node"] for attempt in run_view(new, only_run(new))["attempts"]] == ["a", "p"]


def test_a_started_at_most_once_run_is_not_retried_after_the_restore() -> None:
    old = running(guarantee=Guarantee.AT_MOST_ONCE)
    done(old, started(only_run(old)))
    new = confirmed_down(restored(old, cluster("p")))
    assert outcomes(new) == {NOW + SECOND: "lost"}


def test_the_restore_starts_one_run_and_the_others_wait_to_be_placed() -> None:
    old = cluster("a")
    put(old, overlap=Overlap.ALLOW)
    for second in (1, 2, 3):
        fired(old, NOW + second * SECOND)
    new = restored(old, cluster("a"))
    assert len(new.unplaced) == 2
    for run_id in tuple(new.unplaced):
        done(new, PlaceRun(run_id))
    tokens = [attempt_of(run).token for run in new.runs.values()]
    assert len(set(tokens)) == 3
    assert violations(new) == []


def test_an_attempt_that_begins_with_the_restore_is_not_lost_with_those_of_the_old_cluster() -> None:
    old = cluster("a", "b")
    put(old, overlap=Overlap.ALLOW)
    for second in (1, 2):
        fired(old, NOW + second * SECOND)
    for run in tuple(old.runs.values()):
        done(old, started(run))
    new = restored(old, cluster("a", "b"))
    assert sorted([attempt.state.value for attempt in run.attempts] for run in new.runs.values()) == [
        ["lost"],
        ["lost", "assigned"],
    ]


def test_flows_have_the_steps_of_the_restored_jobs() -> None:
    def skipped(step: str) -> ClusterState:
        """Return a cluster in which job `first` skipped a slot. Job `step`, which follows it, skipped the slot too."""
        state = cluster("a")
        put(state, "first")
        put(state, step, trigger=ManualTrigger(), after=("default/first",))
        done(state, PauseJob("default/first"))
        fired(state, NOW + SECOND, name="first")
        return state

    new = restored(skipped("old_step"), skipped("new_step"), force=True)
    fired(new, NOW + 2 * SECOND, name="first")
    assert outcomes(new, "old_step") == {NOW + SECOND: "skipped", NOW + 2 * SECOND: "skipped"}


def test_the_restore_keeps_the_cursor_of_a_job() -> None:
    old = cluster("a")
    put(old)
    fired(old, NOW + SECOND, NOW + 2 * SECOND)
    new = restored(old, cluster("p"))
    assert new.cursors == old.cursors
    plans = Planner(new).plan(NOW + 5 * SECOND)
    assert [getattr(plan, "slots", ()) for plan in plans] == [tuple(NOW + n * SECOND for n in (3, 4, 5))]


def test_time_and_generation_never_go_back() -> None:
    old = running()
    old.generation, old.index, old.now_ms = 7, (6 << GENERATION_SHIFT) + 5, NOW + 9 * SECOND
    new = restored(old, cluster("p"))
    assert (new.generation, new.now_ms) == (8 + UNKNOWN_GENERATIONS, NOW + 9 * SECOND)
    again = cluster("q")
    again.generation = 99
    assert restored(old, again).generation == 100


def test_a_data_directory_wiped_after_a_restore_is_detected() -> None:
    state = ClusterState()
    born = MemberInfo("id-a", "a", "a:1", "a:2", incarnation="first")
    done(state, OpenSession(born, 1))
    adopt(state, cluster("old"))
    assert refused(state, OpenSession(replace(born, incarnation="second"), 2)) is Refusal.WIPED


def test_tokens_still_grow_in_the_last_generation() -> None:
    old = running()
    old.generation, old.index = GENERATION_MAX, (GENERATION_MAX << GENERATION_SHIFT) - 5
    new = confirmed_down(restored(old, cluster("p")))
    assert new.generation == GENERATION_MAX
    assert attempt_of(only_run(new)).token > old.index


def test_parts_can_arrive_repeatedly_and_in_any_order() -> None:
    state = cluster("p")
    done(state, begin())
    for part in (*reversed(list(parts())), *parts()):
        done(state, part)
    assert state.stage is not None
    assert state.stage.arrived == SIZE
    state.staged_state = cluster("a")
    done(state, adoption())
    assert (state.stage, state.staged, state.adopted) == (None, {}, "r")


def test_a_restore_that_begins_again_keeps_its_parts() -> None:
    state = cluster("p")
    first = done(state, begin())
    done(state, next(parts()))
    assert done(state, begin(), NOW + SECOND).value == first.value
    assert (len(state.staged), state.stage and state.stage.touched_ms) == (1, NOW + SECOND)


def test_another_restore_replaces_the_one_under_way() -> None:
    state = cluster("p")
    done(state, begin())
    done(state, next(parts()))
    done(state, begin("other"))
    assert state.staged == {}
    assert refused(state, next(parts())) is Refusal.CONFLICT
    assert refused(state, adoption()) is Refusal.CONFLICT
    assert refused(state, AbandonRestore("r")) is Refusal.CONFLICT
    assert state.stage is not None


def test_a_snapshot_with_a_missing_part_is_refused() -> None:
    state = cluster("p")
    done(state, begin())
    for part in list(parts())[1:]:
        done(state, part)
    state.staged_state = running()
    before = tables(state)
    assert refused(state, adoption()) is Refusal.NOT_READY
    assert refused(state, adoption(parts=2)) is Refusal.NOT_READY
    assert tables(state) == before


def test_a_snapshot_with_another_digest_is_refused() -> None:
    state = cluster("p")
    stage(state, running())
    before = tables(state)
    assert refused(state, adoption(digest=bytes(32))) is Refusal.INVALID
    assert tables(state) == before


def test_parts_that_are_not_a_snapshot_are_refused() -> None:
    state = cluster("p")
    stage(state, None)
    before = tables(state)
    assert refused(state, adoption()) is Refusal.INVALID
    assert tables(state) == before


@pytest.mark.parametrize(
    "part",
    [
        StageSnapshot("r", -1, b"x"),
        StageSnapshot("r", 3, b"x"),
        StageSnapshot("r", 0, b""),
        StageSnapshot("r", 0, bytes(SIZE + 1)),
        StageSnapshot("r", 0, bytes(RESTORE_PART_BYTES_MAX + 1)),
    ],
    ids=repr,
)
def test_a_part_that_does_not_fit_is_refused(part: StageSnapshot) -> None:
    state = cluster("p")
    done(state, begin())
    assert refused(state, part) is Refusal.INVALID
    assert state.staged == {}


def test_an_uploaded_part_cannot_change() -> None:
    state = cluster("p")
    done(state, begin())
    done(state, next(parts()))
    assert refused(state, StageSnapshot("r", 0, b"other")) is Refusal.CONFLICT


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"parts": 0}, Refusal.LIMIT),
        ({"parts": RESTORE_PARTS_MAX + 1, "size": RESTORE_BYTES_MAX}, Refusal.LIMIT),
        ({"size": RESTORE_BYTES_MAX + 1}, Refusal.LIMIT),
        ({"size": 2}, Refusal.LIMIT),
        ({"restore_id": ""}, Refusal.INVALID),
        ({"restore_id": "x" * 129}, Refusal.INVALID),
    ],
)
def test_the_size_of_a_snapshot_is_limited(changes: dict[str, object], why: Refusal) -> None:
    state = cluster("p")
    assert refused(state, begin(**changes)) is why
    assert state.stage is None


def test_a_snapshot_of_a_newer_feature_level_is_refused() -> None:
    state, old = cluster("p"), running()
    assert refused(state, begin(level=LEVEL + 1)) is Refusal.UNSUPPORTED
    assert state.stage is None
    old.level = LEVEL + 1
    stage(state, old)
    before = tables(state)
    assert refused(state, adoption()) is Refusal.UNSUPPORTED
    assert tables(state) == before
    state.level = LEVEL + 2
    done(state, adoption())
    assert state.level == LEVEL + 2, "the feature level never goes back"


@pytest.mark.parametrize("has", [running(), cluster("a")], ids=["jobs", "a key"])
def test_existing_data_are_not_replaced_without_force(has: ClusterState) -> None:
    state = copy.deepcopy(has)
    if not state.jobs:
        done(state, PutKey("default", "k", b"v"))
    assert refused(state, begin()) is Refusal.CONFLICT
    assert state.stage is None


def test_data_created_during_the_upload_are_not_replaced() -> None:
    state = cluster("p")
    stage(state, running())
    done(state, PutKey("default", "k", b"v"))
    before = tables(state)
    assert refused(state, adoption()) is Refusal.CONFLICT
    assert tables(state) == before


def test_with_force_existing_data_are_replaced() -> None:
    state = cluster("p")
    put(state, "mine")
    done(state, PutKey("default", "k", b"v"))
    new = restored(running(), state, force=True)
    assert [row.key for row in new.jobs.values()] == ["default/job"]
    assert (new.keys, new.key_count) == ({}, 0)
    assert violations(new) == []


def test_a_restore_waits_until_no_attempt_is_live() -> None:
    """A run may be live both here and in the snapshot. It must not run twice at once."""
    state = running()
    stage(state, running(), force=True)
    assert refused(state, adoption(force=True)) is Refusal.NOT_READY
    put(state, "other")
    assert done(state, EndRuns("r")).value == 1
    run = only_run(state)
    assert run.cancel_requested
    fired(state, NOW + 2 * SECOND, name="other")
    assert only_run(state, "other").state is RunState.QUEUED, "no run starts until the restore is done"
    assert refused(state, PlaceRun(only_run(state, "other").id)) is Refusal.NOT_READY
    assert refused(state, adoption(force=True)) is Refusal.NOT_READY
    done(state, finished(run, AttemptState.CANCELLED))
    done(state, adoption(force=True))
    assert only_run(state).live_attempt is not None
    assert violations(state) == []


def test_runs_can_be_ended_in_steps() -> None:
    """A run that is being cancelled already does not count, so each step makes progress."""
    state = cluster("p")
    for name in "abcde":
        put(state, name)
    for name in "abcde":
        fired(state, NOW + SECOND, name=name)
    stage(state, running(), force=True)
    for cancelled in (2, 4, 5, 5):
        done(state, EndRuns("r", most=2))
        assert sum(run.cancel_requested for run in state.runs.values()) == cancelled
    assert violations(state) == []


def test_runs_continue_after_an_abandoned_restore() -> None:
    state = cluster("p")
    put(state)
    stage(state, running(), force=True)
    done(state, EndRuns("r"))
    fired(state, NOW + SECOND)
    planner = Planner(state)
    assert not [plan for plan in planner.plan(NOW + SECOND) if isinstance(plan, PlaceRun)]
    done(state, AbandonRestore("r"))
    assert [plan for plan in planner.plan(NOW + SECOND) if isinstance(plan, PlaceRun)]
    assert (state.stage, state.staged) == (None, {})


def test_a_repeated_restore_is_done_once() -> None:
    """If the response was lost, the client repeats the restore. The second response says that the restore is done."""
    state = restored(running(), cluster("p"))
    done(state, PutKey("default", "k", b"v"))
    before = tables(state)
    assert done(state, adoption()).value == state.generation
    assert refused(state, begin()) is Refusal.CONFLICT
    assert tables(state) == before


def test_a_bug_during_the_restore_leaves_the_state_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(restored: ClusterState) -> None:
        raise KeyError(restored.index)

    state = cluster("p")
    stage(state, running())
    before = tables(state)
    monkeypatch.setattr(snapshot_restore, "_release_old_cluster", broken)
    assert refused(state, adoption()) is Refusal.INTERNAL
    state.internal_error = None
    assert tables(state) == before


def test_an_idle_restore_is_abandoned() -> None:
    state = cluster("p")
    planner = Planner(state)
    assert planner.next_due_ms() is None
    done(state, begin())
    planner.observe()
    due_ms = NOW + RESTORE_IDLE_MS_MAX
    assert planner.next_due_ms() == due_ms
    assert planner.plan(due_ms - 1) == []
    (plan,) = planner.plan(due_ms)
    assert plan == AbandonRestore("r", NOW)
    assert planner.plan(due_ms) == [], "the first proposal has no answer yet"
    planner.settle(plan, None)
    assert planner.plan(due_ms) == [plan], "the outcome of the first proposal is unknown"
    done(state, next(parts()), due_ms)
    assert refused(state, plan, due_ms) is Refusal.STALE_PLAN, "the restore has continued"
    (plan,) = planner.plan(due_ms + RESTORE_IDLE_MS_MAX)
    done(state, plan, due_ms + RESTORE_IDLE_MS_MAX)
    assert (state.stage, planner.next_due_ms()) == (None, None)


@pytest.mark.parametrize("command", [next(parts()), EndRuns("r"), adoption(), AbandonRestore("r")], ids=repr)
def test_commands_of_a_restore_are_refused_if_none_is_under_way(command: Command) -> None:
    state = cluster("p")
    assert refused(state, command) is Refusal.CONFLICT


def test_a_restore_keeps_the_members_of_the_running_cluster() -> None:
    old, new = running(), cluster("p")
    kept = new.members
    adopt(new, copy.deepcopy(old))
    assert {id_: row for id_, row in new.members.items() if row.open} == kept
    assert new.staged == {}


@pytest.mark.parametrize(
    ("restore_id", "commands", "reason"),
    [
        ("r", (PutKey("default", "k", b"v"),), coded("restored_before")),
        ("s", (PutKey("default", "k", b"v"),), coded("replaces_data", "1 job and 1 run and 1 key")),
        ("s", (), coded("replaces_data", "1 job and 1 run")),
    ],
)
def test_a_refused_restore_says_what_it_would_replace(
    restore_id: str, commands: tuple[Command, ...], reason: str
) -> None:
    state = restored(running(), cluster("p"))
    for command in commands:
        done(state, command)
    assert apply(state, begin(restore_id), NOW) == Refused(state.index, Refusal.CONFLICT, reason)


def test_a_refused_restore_counts_as_release_0_2_0_does_in_level_2() -> None:
    state = restored(running(), cluster("p"))
    state.level = 2
    refused = apply(state, begin("s"), NOW)
    assert isinstance(refused, Refused)
    assert "1 jobs and 1 runs" in refused.detail


def test_a_cluster_without_jobs_and_keys_may_still_have_a_history() -> None:
    state = cluster("p")
    done(state, SetPool("db", 1))
    assert apply(state, begin(), NOW) == Refused(state.index, Refusal.CONFLICT, coded("replaces_history"))


@pytest.mark.parametrize("changes", [{"parts": len(PARTS) - 1}, {"size": SIZE + 1}])
def test_a_restore_that_begins_again_with_another_snapshot_drops_its_parts(changes: dict[str, object]) -> None:
    state = cluster("p")
    done(state, begin())
    done(state, next(parts()))
    verdict = done(state, begin(**changes))
    assert (verdict.value, state.staged) == (verdict.index, {})


def test_a_repeated_part_does_not_count_towards_the_size() -> None:
    state = cluster("p")
    done(state, begin())
    for part in (*parts(), *parts()):
        assert done(state, part, NOW + SECOND).value == part.part
    assert state.stage is not None
    assert (state.stage.arrived, state.stage.touched_ms) == (SIZE, NOW + SECOND)
    state = cluster("p")
    done(state, begin(parts=2, size=3))
    done(state, StageSnapshot("r", 0, b"xx"))
    assert refused(state, StageSnapshot("r", 1, b"xx")) is Refusal.INVALID
    done(state, StageSnapshot("r", 1, b"x"))


@pytest.mark.parametrize("ending", [True, False])
def test_after_an_abandoned_restore_the_waiting_runs_are_examined_again(ending: bool) -> None:
    state = running()
    done(state, begin(force=True))
    if ending:
        done(state, EndRuns("r"))
    before = state.roster_revision
    assert refused(state, AbandonRestore("r", if_touched_ms=NOW - 1)) is Refusal.STALE_PLAN
    verdict = done(state, AbandonRestore("r", if_touched_ms=state.now_ms))
    assert state.roster_revision == (verdict.index if ending else before)


def test_a_restore_drops_what_was_computed_from_the_replaced_data() -> None:
    state = cluster("p")
    put(state, "mine")
    done(state, PutKey("default", "k", b"v"))
    state.job_order, state.flow_graph, state.client_waiters = ["mine"], FlowGraph(), {7: {8: "default/m"}}
    state.occupied, state.key_orders = {"mine": 1}, {"default": KeyOrder(["k"], state.index)}
    state.namespace_jobs = {"default": ["mine"]}
    new = restored(ClusterState(), state, force=True)
    assert new.namespace_jobs != {"default": ["mine"]}
    assert (new.job_order, new.flow_graph, new.client_waiters, new.occupied, new.key_orders) == (
        None,
        None,
        None,
        None,
        {},
    )


def test_the_parts_of_a_snapshot_can_have_one_byte_each() -> None:
    done(cluster("p"), begin(parts=SIZE))
