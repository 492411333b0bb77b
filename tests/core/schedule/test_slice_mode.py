"""Slices: no slot has two owners, attempts end before the next slice, and each result is recorded once."""

from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, PutJob
from peercron.core.commands.runs import RunJob
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.limits import (
    CLOCK_BOUND_MS,
    DELETED_JOBS_KEPT,
    GAP_SLOTS_MAX,
    SLICE_ENTRIES_PER_RECORD_MAX,
    SLICE_GUARD_MS,
    SLICE_HANDOVER_MS,
    SLICE_MS_MIN,
    SLICE_ROOM_MS_MIN,
    SLICE_SHARES_KEPT,
)
from peercron.core.model.event_statistics import Statistics
from peercron.core.model.jobs import Retry
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Mode, OnAbsent, Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import Share, SliceEntry, Slices
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.planner.slice_mode import missing_slots
from peercron.core.queries.nodes.job_nodes import roster
from peercron.core.queries.runs.lookups import entries_of, find_run
from peercron.core.reasons import words
from peercron.core.schedule import slice_mode
from peercron.core.schedule.slice_mode import INSTANT_NEVER, NodeSlots, Slice, rearranged, slice_at, time_left
from peercron.core.schedule.slots import slots_between
from tests.core.builders import (
    NOW,
    SECOND,
    cluster,
    complaint,
    definition,
    done,
    entries,
    fire,
    fired,
    job,
    node_of,
    only_run,
    put,
    refused,
)

TEN_S = 10 * SECOND
SLICED = {"mode": Mode.SLICE, "slice_ms": TEN_S}


def seats(*names: str, **roles: Role) -> Configuration:
    everybody = (*names, *roles)
    return Configuration(tuple(Seat(f"id-{n}", n, f"{n}:7400", roles.get(n, Role.VOTER)) for n in everybody))


def cluster_with_seats(*names: str, **roles: Role) -> ClusterState:
    state = cluster(*names, *roles)
    configure(state, seats(*names, **roles))
    return state


def entry(slot_ms: int, outcome: RunState = RunState.SUCCEEDED, **more: int | str) -> SliceEntry:
    reason = "why" if outcome in {RunState.SKIPPED, RunState.MISSED} else ""
    return SliceEntry(slot_ms, outcome, reason, **({"started_ms": slot_ms + 1, "finished_ms": slot_ms + 9} | more))  # type: ignore[arg-type]


def record(state: ClusterState, node: str, *reported: SliceEntry, through_ms: int = 0) -> RecordSlices:
    return RecordSlices(node, job(state).uid, reported, through_ms or reported[-1].slot_ms)


TRIGGERS = st.one_of(
    st.builds(EveryTrigger, st.integers(1_000, 40_000), st.integers(0, 9_999)),
    st.sampled_from([CronTrigger("*/7 * * * *"), CronTrigger("0 0 * * * *"), AtTrigger(NOW + 77_777)]),
)


@st.composite
def assignments(draw: st.DrawFn) -> tuple[Share, ...]:
    """Draw successive assignments as `apply` creates them: the nodes change at the end of a slice."""
    lengths, names = st.integers(SLICE_MS_MIN, 60_000), st.lists(st.sampled_from("abcd"), max_size=4, unique=True)
    shares = Slices((Share(NOW, draw(lengths), tuple(draw(names))),))
    for later_ms in draw(st.lists(st.integers(0, 600_000), max_size=3)):
        now_ms = shares.shares[-1].since_ms + later_ms
        shares = rearranged(shares, draw(lengths), tuple(draw(names)), now_ms, SLICE_SHARES_KEPT)
    return shares.shares


def owner(shares: tuple[Share, ...], slot_ms: int) -> str:
    found = slice_at(shares, slot_ms)
    assert found is not None
    return found.owner


@given(assignments(), TRIGGERS, st.integers(0, 900_000))
def test_every_slot_belongs_to_exactly_one_node(shares: tuple[Share, ...], trigger: EveryTrigger, span_ms: int) -> None:
    everything = slots_between(trigger, NOW, NOW + span_ms, "1", 1_000)
    parts = [NodeSlots(name, trigger, "1", shares).between(0, NOW + span_ms, 1_000) for name in "abcd"]
    without_owner = [slot for slot in everything if owner(shares, slot) == ""]
    assert sorted([slot for part in parts for slot in part] + without_owner) == list(everything)


@given(assignments(), st.integers(1_000, 40_000), st.integers(0, 900_000))
def test_the_next_slot_of_a_node_matches_a_search_over_all_slots(
    shares: tuple[Share, ...], every_ms: int, ahead_ms: int
) -> None:
    own = NodeSlots("b", EveryTrigger(every_ms), "1", shares)
    slot = (NOW + ahead_ms) // every_ms * every_ms
    expected = next((at for n in range(1, 400) if own.owns(at := slot + n * every_ms)), None)
    found, searched_ms = own.next_after(NOW + ahead_ms)
    if expected is not None:
        assert found == expected
    elif found is not None:
        assert found > slot + 399 * every_ms
    else:
        assert searched_ms > slot + 399 * every_ms


@given(assignments(), st.integers(NOW, NOW + 3_600_000))
def test_a_slice_contains_its_instant_and_has_one_owner(shares: tuple[Share, ...], at_ms: int) -> None:
    found = slice_at(shares, at_ms + 1)
    assert found is not None
    assert found.begin_ms <= at_ms + 1 < found.end_ms
    for instant in (found.begin_ms, found.end_ms - 1):
        assert slice_at(shares, instant) == found
    assert found.end_ms - found.begin_ms <= 60_000


def test_a_slice_ends_with_its_assignment() -> None:
    shares = (Share(0, 5_000, ("a", "b")), Share(7_000, 5_000, ("c",)))
    assert slice_at(shares, 7_000) == Slice("b", 5_000, 7_001)
    assert slice_at(shares, 7_001) == Slice("c", 7_001, 10_000)


def test_slots_before_the_first_assignment_have_no_owner() -> None:
    assert slice_at((Share(NOW, TEN_S, ("a",)),), NOW) is None
    assert slice_at((Share(NOW, TEN_S, ()),), NOW + 1) == Slice("", NOW + 1, NOW + TEN_S)


def test_the_search_ends_for_a_node_that_owns_no_slots() -> None:
    """Node b owns the slices with odd numbers, but every slot is at midnight, in a slice with an even number."""
    shares = (Share(NOW, TEN_S, ("a", "b")),)
    own = NodeSlots("b", CronTrigger("0 0 * * *"), "1", shares)
    found, searched_ms = own.next_after(NOW)
    assert found is None
    assert NOW < searched_ms < INSTANT_NEVER
    assert own.between(NOW, NOW + 400 * 86_400_000, 9) == ()


def test_a_node_without_a_future_assignment_has_no_next_slot() -> None:
    shares = (Share(NOW, TEN_S, ("a", "b")), Share(NOW + 2 * TEN_S - 1, TEN_S, ("a",)))
    own = NodeSlots("b", EveryTrigger(SECOND), "1", shares)
    assert own.next_after(NOW + 2 * TEN_S) == (None, INSTANT_NEVER)
    assert NodeSlots("a", AtTrigger(NOW), "1", shares).next_after(NOW) == (None, INSTANT_NEVER)


@given(
    st.integers(SLICE_MS_MIN, 10**6), st.integers(0, 10**6), st.integers(0, 60_000),
    st.integers(-CLOCK_BOUND_MS, CLOCK_BOUND_MS), st.integers(-CLOCK_BOUND_MS, CLOCK_BOUND_MS),
)  # fmt: skip
def test_attempts_end_before_the_next_slice_on_any_clock_within_the_bound(
    length_ms: int, into_ms: int, grace_ms: int, own_off_ms: int, other_off_ms: int
) -> None:
    """`own_off_ms` and `other_off_ms` say how far the clocks of this node and the next one are ahead of true time."""
    mine = Slice("a", NOW, NOW + length_ms)
    own_now_ms = NOW + into_ms
    left = time_left(mine, own_now_ms, grace_ms)
    if left is None:
        assert length_ms - into_ms < SLICE_GUARD_MS + SLICE_ROOM_MS_MIN
        return
    dead_at_ms = own_now_ms - own_off_ms + left.kill_ms
    next_begins_ms = mine.end_ms - other_off_ms
    assert dead_at_ms < next_begins_ms
    assert 0 < left.stop_ms <= left.kill_ms
    assert left.kill_ms - left.stop_ms == min(grace_ms, left.kill_ms // 4)


def test_the_roster_is_the_voters_in_the_order_of_the_configuration() -> None:
    state = cluster_with_seats("c", "a", w=Role.WITNESS, b=Role.VOTER, late=Role.LEARNER)
    assert roster(state, put(state, **SLICED).definition) == ("c", "a", "b")
    assert state.slices[job(state).uid].shares == (Share(NOW, TEN_S, ("c", "a", "b")),)
    put(state, nodes=("b", "nobody"), **SLICED)
    assert roster(state, job(state).definition) == ("b", "nobody")


def test_a_new_order_takes_effect_after_all_connected_nodes_know_it() -> None:
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    configure(state, seats("a", "b", "c"))
    assert len(state.slices[job(state).uid].shares) == 1, (
        "the assignment changes later, because a configuration has no timestamp"
    )
    asked = ArrangeSlices(state.roster_revision)
    done(state, asked, NOW + 3)
    _, later = state.slices[job(state).uid].shares
    assert later == Share(NOW + 2 * TEN_S - 1, TEN_S, ("a", "b", "c"))
    assert later.since_ms - NOW >= SLICE_HANDOVER_MS
    assert done(state, asked, NOW + 5).value == 0
    assert refused(state, ArrangeSlices(state.roster_revision - 1)) is Refusal.STALE_PLAN


def test_only_an_assignment_far_ahead_is_withdrawn() -> None:
    begin = Slices((Share(NOW, 600_000, ("a", "b")),))
    ahead = rearranged(begin, 600_000, ("a",), NOW, SLICE_SHARES_KEPT)
    assert len(ahead.shares) == 2
    assert rearranged(ahead, 600_000, ("a", "b"), NOW, SLICE_SHARES_KEPT) == begin
    for near_ms in (1, SLICE_HANDOVER_MS):
        again = rearranged(ahead, 600_000, ("a", "b"), ahead.shares[-1].since_ms - near_ms, SLICE_SHARES_KEPT)
        assert [share.nodes for share in again.shares] == [("a", "b"), ("a",), ("a", "b")]


def test_only_the_newest_assignments_are_kept() -> None:
    shares = Slices((Share(NOW, TEN_S, ("a",)),))
    for n in range(40):
        shares = rearranged(shares, TEN_S, (f"n{n}",), NOW + n * 1_000_000, SLICE_SHARES_KEPT)
    assert len(shares.shares) == SLICE_SHARES_KEPT
    assert shares.shares[-1].nodes == ("n39",)


def test_a_job_that_changes_to_mode_slice_keeps_its_position() -> None:
    state = cluster_with_seats("a", "b")
    put(state)
    fired(state, NOW + SECOND)
    put(state, now_ms=NOW + 5 * SECOND, **SLICED)
    assert state.slices[job(state).uid].shares[0].since_ms == NOW + SECOND


def test_a_job_cannot_leave_mode_slice() -> None:
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    for other in (definition(), definition(on_absent=OnAbsent.FILL, **SLICED)):
        assert complaint(state, PutJob(other)) == "mode, on_absent"
        assert refused(state, ApplyJobs((other,))) is Refusal.INVALID
    put(state, **(SLICED | {"slice_ms": 2 * TEN_S}))
    assert len(state.slices[job(state).uid].shares) == 2


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"slice_ms": TEN_S}, "slice"),
        ({"on_absent": OnAbsent.FILL}, "on_absent"),
        ({"mode": Mode.SLICE}, "slice"),
        ({"mode": Mode.SLICE, "slice_ms": SLICE_MS_MIN - 1}, "slice"),
        (SLICED | {"overlap": Overlap.REPLACE}, "overlap"),
        (SLICED | {"overlap": Overlap.QUEUE_ALL}, "overlap"),
        (SLICED | {"trigger": ManualTrigger()}, "on_absent"),
        (SLICED | {"retry": Retry(1)}, "retry"),
        (SLICED | {"jitter_ms": 5}, "jitter"),
    ],
)
def test_invalid_slices_are_refused(changes: dict[str, object], field: str) -> None:
    assert complaint(cluster("a"), PutJob(definition(**changes))) == field


def test_a_job_in_mode_slice_cannot_be_run_by_hand() -> None:
    state = cluster_with_seats("a")
    put(state, **SLICED)
    assert refused(state, RunJob("default/job")) is Refusal.INVALID


def test_with_on_absent_fill_a_slot_is_placed_on_its_owner() -> None:
    state = cluster_with_seats("a", "b", "c")
    put(state, on_absent=OnAbsent.FILL, **(SLICED | {"overlap": Overlap.ALLOW}))
    assert state.slices == {}
    slots = [NOW + n * TEN_S for n in range(1, 4)]
    for slot in slots:
        fired(state, slot)
    placed = [node_of(state, state.runs[f"{job(state).uid}/{slot}"]) for slot in slots]
    assert placed == [("a", "b", "c")[slot // TEN_S % 3] for slot in slots]


def test_on_absent_fill_replaces_offline_nodes() -> None:
    state = cluster("a", "c")
    configure(state, seats("a", "b", "c"))
    put(state, on_absent=OnAbsent.FILL, **SLICED)
    slot = next(NOW + n * TEN_S for n in range(1, 4) if (NOW // TEN_S + n) % 3 == 1)
    fired(state, slot)
    assert node_of(state, only_run(state)) == "c"


def test_a_reported_slot_is_recorded_once() -> None:
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    command = record(state, "a", entry(NOW + 1, exit_code=3, output_tail="x" * 3_000), entry(NOW + 2, RunState.MISSED))
    assert done(state, command).value == 2
    before = dict(state.ledger)
    assert done(state, command).value == 0
    assert state.ledger == before
    more = record(state, "a", *command.entries, entry(NOW + TEN_S, RunState.FAILED))
    assert done(state, more).value == 1
    assert {slot: row.outcome.value for slot, row in entries(state).items()} == {
        NOW + 1: "succeeded",
        NOW + 2: "missed",
        NOW + TEN_S: "failed",
    }
    run = find_run(state, f"{job(state).uid}/{NOW + 1}")
    assert run is not None
    (attempt,) = run.attempts
    assert (attempt.member, attempt.token, attempt.session, attempt.exit_code) == ("id-a", NOW + 1, 0, 3)
    assert words(attempt.why) == "the slice belongs to this node"
    assert (run.created_ms, run.finished_ms) == (NOW + 2, NOW + 10)
    assert len(attempt.output_tail) <= 2_048
    assert state.last_token == 0


def test_two_reports_of_one_slot_leave_one_entry() -> None:
    """Two nodes can run the same slot if one of them still has an older assignment of the slices."""
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    done(state, record(state, "a", entry(NOW + 1)))
    assert done(state, record(state, "b", entry(NOW + 1, RunState.FAILED), entry(NOW + 2))).value == 1
    assert entries(state)[NOW + 1].member == "id-a"
    assert state.slices_through[job(state).uid] == {"a": NOW + 1, "b": NOW + 2}


@pytest.mark.parametrize("fault", range(6))
def test_invalid_reports_are_refused(fault: int) -> None:
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    first = entry(NOW + 1)
    commands = (
        RecordSlices("a", "gone", (first,), NOW + 1),
        record(state, "stranger", first),
        record(state, "a", first, first),
        record(state, "a", entry(NOW + 2), through_ms=NOW + 1),
        record(state, "a", entry(NOW + 1, RunState.RUNNING)),
        record(state, "a", *[entry(NOW + n) for n in range(SLICE_ENTRIES_PER_RECORD_MAX + 1)]),
    )
    expected = Refusal.NOT_FOUND if fault < 2 else Refusal.INVALID
    assert refused(state, commands[fault]) is expected
    assert state.ledger == {}
    assert state.slices_through == {}


def test_reported_slots_are_measured_like_other_runs() -> None:
    state = cluster_with_seats("a", "b")
    state.statistics = Statistics()
    put(state, **SLICED)
    done(state, record(state, "a", entry(NOW + 1)))
    lateness_ms, duration_ms = state.statistics.lateness_ms, state.statistics.duration_ms
    assert (lateness_ms.count, lateness_ms.sum, duration_ms.count, duration_ms.sum) == (1, 1, 1, 8)


def test_slots_can_be_reported_after_the_job_is_deleted() -> None:
    state = cluster_with_seats("a", "b")
    uid = put(state, **SLICED).uid
    done(state, DeleteJob("default/job"))
    reported = RecordSlices("a", uid, (entry(NOW + 1),), NOW + 1)
    assert done(state, reported).value == 1
    assert [row.slot_ms for row in entries_of(state, uid)] == [NOW + 1]
    for n in range(DELETED_JOBS_KEPT):
        put(state, f"other{n}")
        done(state, DeleteJob(f"default/other{n}"))
    assert uid not in state.slices
    assert uid not in state.slices_through
    assert refused(state, reported) is Refusal.NOT_FOUND


def planned(state: ClusterState, planner: Planner, now_ms: int) -> list[object]:
    """Plan and apply until nothing is due. Return the commands."""
    applied: list[object] = []
    while commands := planner.plan(now_ms):
        for command in commands:
            planner.settle(command, done(state, command, now_ms))
        applied += commands
    return applied


def test_the_leader_does_not_fire_slots_that_nodes_fire_in_their_slices() -> None:
    state = cluster_with_seats("a", "b")
    planner = Planner(state)
    put(state, **SLICED)
    assert planned(state, planner, NOW + 60 * SECOND) == []
    assert planner.next_due_ms() is None
    assert refused(state, fire(state, NOW + SECOND), NOW + SECOND) is Refusal.STALE_PLAN


def test_the_leader_assigns_slices_again_after_a_change_of_members() -> None:
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    put(state, "named", nodes=("a",), **SLICED)
    planner = Planner(state)
    assert planned(state, planner, NOW) == []
    configure(state, seats("a", "b", "c"))
    assert planner.next_due_ms() == NOW
    assert planned(state, planner, NOW) == [ArrangeSlices(state.roster_revision)]
    assert len(state.slices[job(state).uid].shares) == 2
    assert len(state.slices[job(state, "named").uid].shares) == 1
    assert planner.next_due_ms() is None


def test_a_removed_node_gets_no_more_slots_of_a_job_that_names_it() -> None:
    state = cluster_with_seats("a", "b")
    put(state, nodes=("a", "b", "x"), **SLICED)
    planner = Planner(state)
    configure(state, seats("a"))
    assert planner.plan(NOW) == [ArrangeSlices(state.roster_revision)]
    done(state, ArrangeSlices(state.roster_revision), NOW)
    assert state.slices[job(state).uid].shares[-1].nodes == ("a", "x"), "only b was removed: x may still join"
    configure(state, seats("a", "b"))
    done(state, ArrangeSlices(state.roster_revision), NOW)
    assert state.slices[job(state).uid].shares[-1].nodes == ("a", "b", "x"), "there is a node named b again"
    put(state, "own", nodes=("b",), **SLICED)
    configure(state, seats("a"))
    done(state, ArrangeSlices(state.roster_revision), NOW)
    assert state.slices[job(state, "own").uid].shares[-1].nodes == ("b",), (
        "the job has no other node, so b keeps its slices, and the ledger shows its slots as missed"
    )


def test_the_leader_records_the_slots_of_removed_nodes() -> None:
    state = cluster_with_seats("a", "b")
    put(state, trigger=EveryTrigger(TEN_S), **SLICED)
    planner = Planner(state)
    done(state, record(state, "b", entry(NOW + TEN_S)))
    configure(state, seats("a"))
    now_ms = NOW + 6 * TEN_S
    (arranged, *reported) = planned(state, planner, now_ms)
    assert isinstance(arranged, ArrangeSlices)
    own = NodeSlots("b", EveryTrigger(TEN_S), job(state).uid, state.slices[job(state).uid].shares)
    expected = own.between(NOW + TEN_S, now_ms, 99)
    assert expected
    assert {slot: row.outcome.value for slot, row in entries(state).items() if slot in expected} == dict.fromkeys(
        expected, "lost"
    )
    assert len(reported) == 1
    handed_over_ms = state.slices[job(state).uid].shares[-1].since_ms
    planned(state, planner, handed_over_ms + 9 * TEN_S)
    assert max(entries(state)) <= handed_over_ms, "later slots belong to other nodes"
    assert planner.next_due_ms() is None


def test_each_slot_of_a_node_that_has_never_joined_is_missed_when_it_is_due() -> None:
    state = cluster_with_seats("a")
    put(state, nodes=("a", "x"), trigger=EveryTrigger(TEN_S), **SLICED)
    planner = Planner(state)
    assert planned(state, planner, NOW) == []
    due_ms = planner.next_due_ms()
    assert due_ms is not None
    own = NodeSlots("x", EveryTrigger(TEN_S), job(state).uid, state.slices[job(state).uid].shares)
    assert due_ms == own.next_after(NOW)[0]
    planned(state, planner, due_ms)
    assert entries(state)[due_ms].outcome is RunState.MISSED
    assert words(entries(state)[due_ms].reason) == "there is no node x"


def test_the_leader_records_missing_slots_once_although_the_job_changes_meanwhile() -> None:
    state = cluster_with_seats("a")
    put(state, nodes=("a", "x"), trigger=EveryTrigger(TEN_S), **SLICED)
    planner = Planner(state)
    (command,) = planner.plan(NOW + 60 * SECOND)
    assert isinstance(command, RecordSlices)
    put(state, nodes=("a", "x"), trigger=EveryTrigger(TEN_S), description="new", **SLICED)
    assert planner.plan(NOW + 60 * SECOND) == []


def test_a_long_absence_takes_several_commands_and_a_summary_entry() -> None:
    state = cluster_with_seats("a")
    put(state, nodes=("a", "x"), trigger=EveryTrigger(SECOND), **SLICED)
    commands = planned(state, Planner(state), NOW + 86_400_000)
    counts = [len(command.entries) for command in commands if isinstance(command, RecordSlices)]
    assert sum(counts) == GAP_SLOTS_MAX
    assert max(counts) == SLICE_ENTRIES_PER_RECORD_MAX
    slots = list(entries(state))
    assert all(later > earlier for earlier, later in pairwise(slots))
    assert "stands for all slots before it" in words(entries(state)[slots[0]].reason)


def test_the_leader_pauses_after_an_unreadable_trigger() -> None:
    state = cluster_with_seats("a")
    put(state, nodes=("x",), trigger=CronTrigger("0 0 * * *", "Mars/Olympus"), **SLICED)
    planner = Planner(state)
    assert planner.plan(NOW) == []
    due_ms = planner.next_due_ms()
    assert due_ms is not None
    assert due_ms > NOW


def test_a_missing_node_is_recognized_by_its_name() -> None:
    state = cluster("a")
    put(state, nodes=("a", "x"), **SLICED)
    reported, _ = missing_slots(state, job(state), NOW + 3 * TEN_S, {})
    assert reported is not None
    assert reported.node == "x"


def test_a_renamed_node_keeps_its_slices() -> None:
    """Founding members are renamed, too: each one is named by its address until it has reported its name."""
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    put(state, "named", nodes=("a", "b"), **SLICED)
    unreported = put(state, "unreported", **SLICED)
    done(state, record(state, "b", entry(NOW + 1)))
    state.changed_slices = {}
    configure(state, Configuration((Seat("id-a", "a", "a:7400"), Seat("id-b", "bee", "b:7400"))))
    assert list(state.changed_slices) == [job(state).uid, unreported.uid]
    assert [share.nodes for share in state.slices[job(state).uid].shares] == [("a", "bee")]
    assert state.slices_through[job(state).uid] == {"bee": NOW + 1}
    assert [share.nodes for share in state.slices[job(state, "named").uid].shares] == [("a", "b")]
    assert planned(state, Planner(state), NOW + 2) == []


@pytest.mark.parametrize("expression", ["0 2 29 2 *", "0 2 1 * *", "0 2 * * *"])
def test_a_node_without_slots_searches_one_year_ahead(expression: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The slices repeat every 15 s, so 02:00 always belongs to the same node. The others must not search for ever."""
    searched = []
    find = slice_mode.next_slot
    monkeypatch.setattr(slice_mode, "next_slot", lambda *given: searched.append(find(*given)) or searched[-1])
    shares = (Share(0, 5_000, ("a", "b", "c")),)
    found = [NodeSlots(node, CronTrigger(expression), "1", shares).next_after(NOW) for node in "abc"]
    assert sum(slot_ms is not None for slot_ms, _ in found) == 1
    assert all(NOW < searched_ms < INSTANT_NEVER for _, searched_ms in found)
    assert len(searched) <= 3 * 367


def test_the_slices_of_a_deleted_job_stay_as_they_are() -> None:
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    done(state, DeleteJob("default/job"))
    before = dict(state.slices)
    assert before, "the history of the job still needs its slices"
    configure(state, seats("a", "b", "c"))
    assert done(state, ArrangeSlices(state.roster_revision)).value == 0
    assert state.slices == before


def test_the_search_for_the_next_slot_skips_the_slices_of_other_nodes() -> None:
    own = NodeSlots("c", EveryTrigger(100), "1", (Share(0, 10_000, ("a", "b", "c")),))
    assert own.next_after(0, slots_max=2) == (20_000, 20_000)
