"""The simulation shows when and where jobs will run, also while a node is offline."""

from __future__ import annotations

from itertools import islice
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptStarted, RunJob
from peercron.core.model.health_checks import Check, CommandProbe, EndpointProbe
from peercron.core.model.policies import Concurrency, Guarantee, Losers, Mode, OnAbsent, Overlap
from peercron.core.model.runs import AttemptState
from peercron.core.model.slice_mode import Share, Slices
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.views.jobs.schedule_simulator import (
    SimulatedEvent,
    simulate,
    simulate_slices,
    simulated_cluster,
    take_offline,
)
from tests.core.builders import HOUR, definition, done, finished, fired, only_run
from tests.core.invariants import violations

MIDNIGHT = 1_800_057_600_000


def hours(state: ClusterState, count: int = 6, run_ms: int = 1_000) -> list[SimulatedEvent]:
    found = list(simulate(state, from_ms=MIDNIGHT, through_ms=MIDNIGHT + count * HOUR, run_ms=run_ms))
    assert violations(state) == []
    return found


def site(*rows: Any, nodes: tuple[str, ...] = ("a", "b")) -> ClusterState:
    return simulated_cluster(tuple(rows), nodes, MIDNIGHT)


def hourly(name: str = "job", **changes: Any) -> Any:
    return definition(name, **({"trigger": CronTrigger("0 * * * *")} | changes))


def test_slots_start_at_their_time_on_the_first_standby_node() -> None:
    found = hours(site(hourly(mode=Mode.STANDBY, nodes=("a", "b"))))
    assert [(row.at_ms, row.node, row.what) for row in found] == [
        (MIDNIGHT + n * HOUR, "a", "starts") for n in range(1, 7)
    ]


def test_a_simulation_can_begin_later_than_now() -> None:
    state = site(hourly())
    found = list(simulate(state, from_ms=MIDNIGHT + 3 * HOUR, through_ms=MIDNIGHT + 4 * HOUR, run_ms=1_000))
    assert [row.at_ms for row in found if row.what == "starts"] == [MIDNIGHT + 3 * HOUR, MIDNIGHT + 4 * HOUR]


def test_another_node_replaces_an_offline_one() -> None:
    state = site(hourly(mode=Mode.STANDBY, nodes=("a", "b")))
    assert take_offline(state, "a")
    assert {row.node for row in hours(state)} == {"b"}
    assert not take_offline(state, "nobody")


def test_the_simulation_runs_downstream_jobs() -> None:
    found = hours(site(hourly("a"), definition("b", trigger=ManualTrigger(), after=("default/a",))), 2)
    assert [(row.job, row.at_ms - MIDNIGHT) for row in found][:2] == [("default/a", HOUR), ("default/b", HOUR + 1_000)]


def test_slots_without_a_run_have_a_reason() -> None:
    found = hours(site(hourly()), 4, run_ms=HOUR + 1)
    assert [row.what for row in found] == ["starts", "skipped", "starts", "skipped"]
    assert "overlap = forbid" in found[1].reason


def starts(found: list[SimulatedEvent]) -> list[tuple[int, str]]:
    assert {row.what for row in found} == {"starts"}, found
    return [(row.at_ms - MIDNIGHT, row.node) for row in found]


@pytest.mark.parametrize("guarantee", list(Guarantee))
def test_one_contender_starts_for_each_slot(guarantee: Guarantee) -> None:
    found = hours(site(hourly(mode=Mode.CONTEND, losers=Losers.SKIP, guarantee=guarantee)), 3)
    assert starts(found) == [(HOUR, "a"), (2 * HOUR, "a"), (3 * HOUR, "a")]


def test_waiting_contenders_start_in_turn() -> None:
    found = hours(site(hourly(mode=Mode.CONTEND, losers=Losers.WAIT)), 2)
    assert starts(found) == [(HOUR, "a"), (HOUR + 1_000, "b"), (2 * HOUR, "a")]


def test_an_offline_node_does_not_contend() -> None:
    state = site(hourly(mode=Mode.CONTEND))
    take_offline(state, "a")
    assert starts(hours(state, 2))[0] == (HOUR, "b")


@pytest.mark.parametrize("sync", [False, True])
def test_parallel_shards_start_at_the_same_time(sync: bool) -> None:
    found = hours(site(hourly(mode=Mode.PARALLEL, sync=sync), nodes=("a", "b", "c")), 2)
    assert starts(found) == [(n * HOUR, node) for n in (1, 2) for node in "abc"]


def test_shards_with_an_order_start_one_after_another() -> None:
    found = hours(site(hourly(mode=Mode.PARALLEL, order=("b", "a"))), 1, run_ms=5_000)
    assert starts(found) == [(HOUR, "b")]
    found = hours(site(hourly(mode=Mode.PARALLEL, order=("b", "a"))), 2, run_ms=5_000)
    assert starts(found)[:2] == [(HOUR, "b"), (HOUR + 5_000, "a")]


def test_items_of_mode_queue_are_processed() -> None:
    found = hours(site(hourly(mode=Mode.QUEUE, queue="default/mail", concurrency=Concurrency(per_node=1))), 3)
    assert [at for at, _ in starts(found)] == [HOUR, 2 * HOUR, 3 * HOUR]


@pytest.mark.parametrize("run_ms", [HOUR + 1, 10 * HOUR])
def test_a_replaced_run_is_cancelled_at_once(run_ms: int) -> None:
    found = hours(site(hourly(overlap=Overlap.REPLACE)), 3, run_ms=run_ms)
    assert [at for at, _ in starts(found)] == [HOUR, 2 * HOUR, 3 * HOUR]


def test_running_attempts_do_not_start_again() -> None:
    state = site(hourly())
    fired(state, MIDNIGHT + HOUR)
    run = only_run(state)
    done(state, AttemptStarted(run.id, run.attempts[-1].token, MIDNIGHT + HOUR), MIDNIGHT + HOUR)
    found = list(simulate(state, from_ms=MIDNIGHT, through_ms=MIDNIGHT + 4 * HOUR, run_ms=HOUR + 1))
    assert [(row.what, row.at_ms - MIDNIGHT) for row in found] == [
        ("skipped", 2 * HOUR), ("starts", 3 * HOUR), ("skipped", 4 * HOUR),
    ]  # fmt: skip


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.CONTEND, Mode.PARALLEL])
def test_a_simulated_run_takes_as_long_as_the_last_successful_one(mode: Mode) -> None:
    state = site(hourly(mode=mode, losers=Losers.SKIP))
    hours(state, 1, run_ms=5_000)
    list(simulate(state, from_ms=MIDNIGHT, through_ms=MIDNIGHT + 2 * HOUR - 1, run_ms=5_000))
    found = list(simulate(state, from_ms=MIDNIGHT, through_ms=MIDNIGHT + 60 * HOUR, run_ms=HOUR + 1))
    assert {row.what for row in found} == {"starts"}, "each run takes 5 s, so it has ended before the next slot"


def test_runs_that_were_started_by_hand_before_are_no_events() -> None:
    state, at_ms = site(hourly(is_forbid_explicit=True)), MIDNIGHT + 1_000
    for n in range(2):  # the second run is skipped
        done(state, RunJob("default/job"), at_ms + n)
    done(state, finished(only_run(state)), at_ms + 2)
    found = list(simulate(state, from_ms=at_ms, through_ms=MIDNIGHT + 2 * HOUR, run_ms=1_000))
    assert [(row.what, row.slot_ms - MIDNIGHT) for row in found] == [("starts", HOUR), ("starts", 2 * HOUR)]


def test_the_duration_of_a_failed_run_does_not_count() -> None:
    state = site(hourly())
    fired(state, MIDNIGHT + HOUR)
    run = only_run(state)
    done(state, AttemptStarted(run.id, run.attempts[-1].token, MIDNIGHT + HOUR), MIDNIGHT + HOUR)
    failed = finished(only_run(state), AttemptState.FAILED, finished_ms=MIDNIGHT + 9 * HOUR)
    done(state, failed, MIDNIGHT + 9 * HOUR)
    found = list(simulate(state, from_ms=MIDNIGHT, through_ms=MIDNIGHT + 13 * HOUR, run_ms=1_000))
    assert [row.what for row in found[-3:]] == ["starts"] * 3


def test_in_a_simulated_new_cluster_all_checks_pass() -> None:
    checks = (Check("web", CommandProbe(("true",))), Check("port", EndpointProbe("", 80)))
    assert len(starts(hours(site(hourly(checks=checks)), 3))) == 3


def test_slots_of_slices_are_simulated_too() -> None:
    rows = (hourly(), definition("own", trigger=EveryTrigger(2_000), mode=Mode.SLICE, slice_ms=10_000))
    found = list(simulate(site(*rows), from_ms=MIDNIGHT, through_ms=MIDNIGHT + 20_000, run_ms=1))
    own = [row for row in found if row.job == "default/own"]
    assert [row.at_ms - MIDNIGHT for row in own] == list(range(2_000, 20_001, 2_000))
    assert [row.what for row in own].count("missed") == 2
    assert {row.reason for row in own if row.what == "missed"} == {
        "only 2000 ms of the slice were left, and nothing runs in the last 2500 ms (the guard band)"
    }
    begin = (MIDNIGHT // 10_000) % 2
    assert {row.node for row in own[:4] if row.node} == {"ab"[begin]}
    assert {row.node for row in own[4:9] if row.node} == {"ab"[1 - begin]}
    state = site(*rows)
    take_offline(state, "a")
    found = list(simulate(state, from_ms=MIDNIGHT, through_ms=MIDNIGHT + HOUR, run_ms=1))
    assert {row.node for row in found if row.node} == {"b"}
    assert "this slot belongs to node a, which is offline" in {row.reason for row in found}
    assert [row.at_ms for row in found] == sorted(row.at_ms for row in found)
    assert (found[0].at_ms, found[-1].job) == (MIDNIGHT + 2_000, "default/own")


def test_a_run_in_mode_slice_blocks_the_next_slot() -> None:
    row = definition("own", trigger=EveryTrigger(2_000), mode=Mode.SLICE, slice_ms=10_000)
    for run_ms, second in ((2_000, "starts"), (2_001, "skipped")):
        found = list(simulate(site(row), from_ms=MIDNIGHT, through_ms=MIDNIGHT + 8_000, run_ms=run_ms))
        assert [row.what for row in found] == ["starts", second, "starts", "missed"]


def test_slots_without_an_owner_are_omitted() -> None:
    once = definition("own", trigger=AtTrigger(MIDNIGHT + 2_000), mode=Mode.SLICE, slice_ms=10_000)
    assert [row.at_ms - MIDNIGHT for row in hours(site(once), 1)] == [2_000]
    every = definition("own", trigger=EveryTrigger(2_000), mode=Mode.SLICE, slice_ms=10_000)
    state = site(every)
    (uid,) = state.jobs
    state.slices[uid] = Slices((Share(MIDNIGHT, 10_000, ()),))  # no slice has an owner
    assert hours(state, 1) == []


def test_where_excludes_nodes_in_mode_slice() -> None:
    elsewhere = definition("own", trigger=EveryTrigger(2_000), mode=Mode.SLICE, slice_ms=10_000, where='name == "b"')
    found = [row for row in hours(site(elsewhere), 1) if "guard band" not in row.reason]
    assert {(row.node, row.reason) for row in found} == {("b", "")}


def test_simulate_slices_omits_jobs_that_the_leader_fires() -> None:
    filled = hourly(mode=Mode.SLICE, slice_ms=10_000, on_absent=OnAbsent.FILL)
    for row in (hourly(), filled):
        state = site(row)
        (uid,) = state.jobs
        own = simulate_slices(state, uid, from_ms=MIDNIGHT, through_ms=MIDNIGHT + 2 * HOUR, run_ms=1)
        assert list(own) == []
        assert [found.what for found in hours(state, 2)] == ["starts", "starts"]


def test_simulated_runs_wait_for_a_full_pool() -> None:
    state = site(hourly("x", pool="db"), hourly("y", pool="db"))
    done(state, SetPool("db", 1), MIDNIGHT)
    found = hours(state, 1, run_ms=5_000)
    assert [row.at_ms - MIDNIGHT for row in found] == [HOUR]
    state = site(hourly("x", pool="db"), hourly("y", pool="db"))
    done(state, SetPool("db", 1), MIDNIGHT)
    assert [row.at_ms - MIDNIGHT for row in hours(state, 2, run_ms=5_000)][:2] == [HOUR, HOUR + 5_000]


def test_an_attempt_that_was_assigned_but_not_started_starts_at_once() -> None:
    state = site(hourly())
    fired(state, MIDNIGHT + HOUR)
    found = list(simulate(state, from_ms=MIDNIGHT + HOUR, through_ms=MIDNIGHT + HOUR, run_ms=1))
    assert [(row.at_ms, row.slot_ms, row.what) for row in found] == [(MIDNIGHT + HOUR, MIDNIGHT + HOUR, "starts")]


def test_two_simulations_of_the_same_jobs_are_equal() -> None:
    rows = [hourly(f"j{n}", jitter_ms=60_000, overlap=Overlap.ALLOW) for n in range(20)]
    assert hours(site(*rows)) == hours(site(*rows))


def test_the_simulation_is_lazy() -> None:
    state = site(definition(trigger=EveryTrigger(1_000)))
    endless = simulate(state, from_ms=MIDNIGHT, through_ms=MIDNIGHT + 10**12, run_ms=1)
    assert len(list(islice(endless, 50))) == 50


def test_jobs_that_the_cluster_would_refuse_are_refused() -> None:
    with pytest.raises(ValueError, match="job default/nobody, which does not exist"):
        site(definition(trigger=ManualTrigger(), after=("default/nobody",)))
