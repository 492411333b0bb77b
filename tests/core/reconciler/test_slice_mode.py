"""Mode slice: what a node does with its own slots when they are due."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import PauseJob, ResumeJob
from peercron.core.commands.members import DrainMember, OpenSession
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX, SLICE_GUARD_MS, SLICE_ROOM_MS_MIN
from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Misfire, MisfirePolicy, Mode, Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.snapshot_restore import Stage
from peercron.core.model.triggers import EveryTrigger
from peercron.core.reasons import words
from peercron.core.reconciler.slice_mode import (
    LocalNode,
    SlicePlan,
    StartSlot,
    decide,
    guard_band_conflict,
    local_ineligibility,
    plan_of,
)
from tests.core.builders import NOW, SECOND, cluster, done, info, job, put

TEN = 10 * SECOND
#: Start of the first whole slice of node `a` after NOW. There are two nodes, and `a` owns every second slice.
BEGIN = NOW + 2 * TEN


def plan(**changes: Any) -> SlicePlan:
    state = cluster("a", "b")
    changes = {"trigger": EveryTrigger(SECOND), "kill_grace_ms": 400, "mode": Mode.SLICE, "slice_ms": TEN} | changes
    put(state, **changes)
    found = plan_of(state, job(state).uid)
    assert found is not None
    return found


def decisions(of: SlicePlan, *slots: int, now_ms: int | None = None, **node: Any) -> list[Any]:
    decided = decide(of, slots, LocalNode("a", slots[-1] if now_ms is None else now_ms, **node))
    assert [each.slot_ms for each in decided] == list(slots)
    return ["starts" if isinstance(each, StartSlot) else (each.outcome.value, words(each.reason)) for each in decided]


def test_an_attempt_may_run_until_the_guard_band_of_its_slice() -> None:
    (start,) = decide(plan(), [BEGIN], LocalNode("a", BEGIN + 30))
    assert isinstance(start, StartSlot)
    assert start.time_left.kill_ms == TEN - SLICE_GUARD_MS - 30
    assert start.time_left.stop_ms == start.time_left.kill_ms - 400


def test_nothing_starts_near_the_end_of_a_slice() -> None:
    last_ms = BEGIN + TEN - SLICE_GUARD_MS - SLICE_ROOM_MS_MIN
    assert decisions(plan(), BEGIN, now_ms=last_ms) == ["starts"]
    assert decisions(plan(), BEGIN, now_ms=last_ms + 1) == [
        ("missed", "only 2699 ms of the slice were left, and nothing runs in the last 2500 ms (the guard band)")
    ]
    assert decisions(plan(), BEGIN, now_ms=BEGIN + TEN - 1)[0][1].startswith("only 1 ms of the slice were left")
    assert decisions(plan(), BEGIN, now_ms=BEGIN + TEN) == [("missed", "node a was delayed until its slice was over")]


def test_slots_during_downtime_are_missed_unless_their_slice_has_time_left() -> None:
    now_ms = BEGIN + 3 * SECOND
    slots = (BEGIN - 2 * TEN + 5_000, BEGIN + 1_000, BEGIN + 2_000)
    assert decisions(plan(), *slots, now_ms=now_ms, down_through_ms=now_ms - 1) == [
        ("missed", "node a was down"),
        ("missed", "a later slot was due as well (misfire policy latest)"),
        "starts",
    ]


@pytest.mark.parametrize("policy", MisfirePolicy)
def test_the_misfire_policy_chooses_within_the_slice(policy: MisfirePolicy) -> None:
    of = plan(misfire=Misfire(policy), overlap=Overlap.ALLOW)
    slots = [BEGIN + n * SECOND for n in range(3)]
    started = [n for n, decision in enumerate(decisions(of, *slots)) if decision == "starts"]
    assert started == {"latest": [2], "earliest": [0], "all": [0, 1, 2], "skip": []}[policy.value]


def test_a_run_that_is_alive_blocks_the_next_unless_the_job_allows_it() -> None:
    ((outcome, reason),) = decisions(plan(), BEGIN, alive=1)
    assert (outcome, reason) == (
        "skipped",
        "an earlier run was still running on node a (overlap = forbid, live runs: 1)",
    )
    assert decisions(plan(overlap=Overlap.ALLOW), BEGIN, alive=1) == ["starts"]
    ((outcome, _),) = decisions(plan(overlap=Overlap.ALLOW), BEGIN, alive=LIVE_RUNS_PER_JOB_MAX)
    assert outcome == "skipped"
    of = plan(misfire=Misfire(MisfirePolicy.ALL))
    assert [decision == "starts" for decision in decisions(of, BEGIN, BEGIN + SECOND)] == [True, False]


def test_a_node_that_distrusts_its_clock_starts_nothing() -> None:
    assert decisions(plan(), BEGIN, BEGIN + SECOND, doubt="the clock jumped") == [("missed", "the clock jumped")] * 2


def test_a_distrusted_clock_also_blocks_slots_from_downtime() -> None:
    node = {"now_ms": BEGIN + 2 * SECOND, "down_through_ms": BEGIN + 2 * SECOND, "doubt": "the clock jumped"}
    assert decisions(plan(), BEGIN - TEN - SECOND, BEGIN + SECOND, **node) == [
        ("missed", "node a was down"),
        ("missed", "the clock jumped"),
    ]


def test_slots_start_again_after_the_clock_is_trusted() -> None:
    node = {"now_ms": BEGIN + 2 * SECOND, "refused_through_ms": BEGIN + SECOND, "refused_why": "the clock had jumped"}
    assert decisions(plan(), BEGIN - TEN - SECOND, BEGIN + SECOND, BEGIN + 2 * SECOND, **node) == [
        ("missed", "node a refused to run its slices: the clock had jumped"),
        ("missed", "node a refused to run its slices: the clock had jumped"),
        "starts",
    ]


def test_a_present_doubt_counts_before_an_earlier_one() -> None:
    node = {"now_ms": BEGIN + SECOND, "refused_through_ms": BEGIN, "refused_why": "earlier", "doubt": "now"}
    assert decisions(plan(), BEGIN, BEGIN + SECOND, **node) == [("missed", "now")] * 2


def test_slots_of_a_pause_are_skipped_even_after_it() -> None:
    state = cluster("a")
    put(state, trigger=EveryTrigger(SECOND), mode=Mode.SLICE, slice_ms=TEN)
    done(state, PauseJob("default/job"))
    paused = plan_of(state, job(state).uid)
    assert paused is not None
    assert decisions(paused, BEGIN) == [("skipped", "the job was paused")]
    done(state, ResumeJob("default/job"), BEGIN)
    resumed = plan_of(state, job(state).uid)
    assert resumed is not None
    assert decisions(resumed, BEGIN, BEGIN + SECOND) == [("skipped", "the job was paused"), "starts"]


def test_a_pause_of_the_cluster_also_counts_for_slices() -> None:
    state, reason = cluster("a"), "the cluster was paused"
    uid = put(state, trigger=EveryTrigger(SECOND), mode=Mode.SLICE, slice_ms=TEN).uid
    done(state, PauseCluster())
    paused = plan_of(state, uid)
    assert paused is not None
    assert decisions(paused, BEGIN) == [("skipped", reason)]
    done(state, ResumeCluster(), BEGIN)
    resumed = plan_of(state, uid)
    assert resumed is not None
    assert decisions(resumed, BEGIN, BEGIN + SECOND) == [("skipped", reason), "starts"]


def test_the_pause_of_the_job_is_named_if_the_cluster_is_paused_too() -> None:
    state = cluster("a")
    uid = put(state, trigger=EveryTrigger(SECOND), mode=Mode.SLICE, slice_ms=TEN).uid
    done(state, PauseJob("default/job"))
    done(state, PauseCluster())
    both = plan_of(state, uid)
    assert both is not None
    assert decisions(both, BEGIN) == [("skipped", "the job was paused")]
    done(state, ResumeJob("default/job"), BEGIN)
    resumed = plan_of(state, uid)
    assert resumed is not None
    reasons = [reason for _, reason in decisions(resumed, BEGIN, BEGIN + SECOND)]
    assert reasons == ["the job was paused", "the cluster was paused"]


def test_slots_after_the_end_of_a_pause_start_without_a_leader() -> None:
    state = cluster("a")
    uid = put(state, trigger=EveryTrigger(SECOND), mode=Mode.SLICE, slice_ms=TEN).uid
    done(state, PauseJob("default/job", for_ms=BEGIN - NOW))
    paused = plan_of(state, uid)
    assert paused is not None
    assert decisions(paused, BEGIN, BEGIN + SECOND) == [("skipped", "the job was paused"), "starts"]
    done(state, PauseCluster())
    all_paused = plan_of(state, uid)
    assert all_paused is not None
    skipped = [("skipped", "the job was paused"), ("skipped", "the cluster was paused")]
    assert decisions(all_paused, BEGIN, BEGIN + SECOND) == skipped


def test_a_slot_is_missed_because_of_the_downtime_only_if_it_came_due_in_it() -> None:
    slot_ms = BEGIN - 2 * TEN + 5_000
    for down_through_ms, reason in (
        (slot_ms, "node a was down"),
        (slot_ms - 1, "node a was delayed until its slice was over"),
    ):
        assert decisions(plan(), slot_ms, now_ms=BEGIN, down_through_ms=down_through_ms) == [("missed", reason)]


def test_only_a_slot_near_the_end_of_its_slice_is_in_conflict_with_the_guard_band() -> None:
    shares = plan().slices.shares
    last_ms = BEGIN + TEN - SLICE_GUARD_MS - SLICE_ROOM_MS_MIN
    assert [bool(guard_band_conflict(shares, slot_ms)) for slot_ms in (0, last_ms, last_ms + 1)] == [False, False, True]


def test_a_job_in_another_mode_has_no_slice_plan() -> None:
    state = cluster("a")
    assert plan_of(state, put(state).uid) is None
    assert plan_of(state, "gone") is None


@given(
    st.lists(st.integers(1, 60), min_size=1, max_size=12, unique=True), st.integers(0, 30_000), st.sampled_from(Overlap)
)
def test_every_slot_has_one_result_and_ends_before_the_guard_band(
    seconds: list[int], late_ms: int, overlap: Overlap
) -> None:
    of = plan(overlap=overlap if overlap in {Overlap.FORBID, Overlap.ALLOW} else Overlap.FORBID)
    own = of.own("a")
    slots = [slot for s in sorted(seconds) if own.owns(slot := NOW + s * SECOND)]
    if not slots:
        return
    now_ms = slots[-1] + late_ms
    decided = decide(of, slots, LocalNode("a", now_ms))
    assert [each.slot_ms for each in decided] == slots
    for each in decided:
        if isinstance(each, SliceEntry):
            assert each.outcome in {RunState.MISSED, RunState.SKIPPED}
            assert words(each.reason)
        else:
            assert now_ms + each.time_left.kill_ms <= (each.slot_ms // TEN + 1) * TEN - SLICE_GUARD_MS


def test_role_drain_and_filters_keep_a_node_from_its_slices() -> None:
    state = cluster("a", "w", "d")
    roles = {"a": Role.VOTER, "w": Role.WITNESS, "d": Role.VOTER}
    configure(state, Configuration(tuple([Seat(f"id-{n}", n, f"{n}:7400", role) for n, role in roles.items()])))
    done(state, DrainMember("id-d"))
    of = plan()
    assert words(local_ineligibility(state, of, "w")) == "node w is a witness, which runs no jobs"
    assert words(local_ineligibility(state, of, "d")) == "node d is drained"
    assert local_ineligibility(state, of, "a") == local_ineligibility(state, of, "unknown") == ""
    elsewhere = plan(where='name == "w"')
    assert words(local_ineligibility(state, elsewhere, "a")) == "node a does not match the job's `where`"
    assert words(local_ineligibility(cluster("a"), elsewhere, "a")) == "node a does not match the job's `where`"
    assert local_ineligibility(state, plan(where='name == "a"'), "a") == ""
    state.stage = Stage("r", 1, 1, 1, 0, NOW, ending=False)
    assert local_ineligibility(state, of, "a") == ""
    state.stage = Stage("r", 1, 1, 1, 0, NOW, ending=True)
    assert words(local_ineligibility(state, of, "a")) == "a snapshot is being restored"


def test_a_drained_member_starts_no_slices_before_its_first_session() -> None:
    state = cluster("a")
    configure(state, Configuration((Seat("id-a", "a", "a:7400"), Seat("new", "d", "d:7400"))))
    done(state, DrainMember("new"))
    assert words(local_ineligibility(state, plan(), "d")) == "node d is drained"


def test_without_a_raft_configuration_the_role_of_the_member_counts() -> None:
    state = cluster("a")
    done(state, OpenSession(info("w", role=Role.WITNESS), 1))
    assert words(local_ineligibility(state, plan(), "w")) == "node w is a witness, which runs no jobs"
    assert local_ineligibility(state, plan(), "a") == ""


def test_a_health_check_without_a_result_keeps_a_node_from_its_slices() -> None:
    checked = plan(checks=(Check("pg", CommandProbe(("pg_isready",))),))
    reason = "node a is not healthy: check pg: no result from node a yet"
    assert words(local_ineligibility(cluster("a"), checked, "a")) == reason
