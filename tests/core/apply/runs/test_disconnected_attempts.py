"""An attempt with a `lost_after` outlives its session, with all that it holds, until it is adopted or lost."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply import apply
from peercron.core.apply.members import member_sessions
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.members import ConfirmDown, DrainMember, ExpireSession, OpenSession, StopSession
from peercron.core.commands.message_queues import PutItem, PutQueue, TakeItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import (
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    CancelRun,
    ExpireAttempt,
    ExtendAttempt,
    RunJob,
)
from peercron.core.limits import BARRIER_MS_MAX, LOST_AFTER_MS_MAX
from peercron.core.model.event_log import EventLog
from peercron.core.model.members import Configuration, Seat
from peercron.core.model.policies import Concurrency, Guarantee, Mode, Quorum
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.placement.shard_actions import GIVEN_UP
from peercron.core.planner.planner import Planner
from peercron.core.queries.attempts.uncertain_attempts import all_disconnected, is_disconnected, moves_at_ms
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reasons import code_of
from peercron.core.reconciler.assignments import assignments
from peercron.core.reconciler.attempts import Stop, decide
from tests.core.builders import (
    NOW,
    attempt_of,
    cluster,
    done,
    finished,
    info,
    node_of,
    only_run,
    place,
    put,
    refused,
    run_row,
    started,
)
from tests.core.invariants import History
from tests.core.placement.modes.test_parallel import grant

HOST = info("a", place="boot 1", machine="iron")
REBOOTED = replace(HOST, place="boot 2")
CLONE = replace(HOST, place="boot 9", machine="other iron")
VALUE_MS = 30_000


def two_nodes() -> ClusterState:
    """Return a cluster in which only node a gets work, until `start_on_a`."""
    state = ClusterState(event_log=EventLog(0))
    done(state, OpenSession(info("b"), 1))
    done(state, OpenSession(HOST, 1))
    done(state, DrainMember("id-b"))
    return state


def start_on_a(state: ClusterState, lost_after_ms: int = VALUE_MS) -> Run:
    run = only_run(state)
    done(state, replace(started(run), lost_after_ms=lost_after_ms))
    done(state, DrainMember("id-b", False))
    return only_run(state)


def running(lost_after_ms: int = VALUE_MS, **keys: object) -> tuple[ClusterState, Run]:
    state = two_nodes()
    done(state, SetPool("db", 1))
    put(state, **keys)
    done(state, RunJob("default/job"))
    return state, start_on_a(state, lost_after_ms)


def disconnected(**keys: object) -> tuple[ClusterState, Run]:
    state, run = running(**keys)
    done(state, ExpireSession("id-a", 1))
    return state, run


def key(run: Run) -> tuple[str, int]:
    return run.id, attempt_of(run).token


def states(state: ClusterState, run: Run) -> list[str]:
    assert History().violations(state, RunJob("")) == []
    return [attempt.state.value for attempt in run_row(state, run.id).attempts]


def events(state: ClusterState) -> list[str]:
    return [event.what for event in state.event_log.last(99) if event.what in ("disconnected", "adopted")]


def test_an_attempt_without_a_value_moves_when_its_session_ends() -> None:
    state, run = running(0)
    done(state, ExpireSession("id-a", 1))
    assert (states(state, run), node_of(state, only_run(state)), events(state)) == (["lost", "assigned"], "b", [])


def test_an_attempt_with_a_value_is_disconnected_when_its_session_ends() -> None:
    state, run = disconnected()
    assert (states(state, run), events(state)) == (["started"], ["disconnected"])
    assert all_disconnected(state) == [(run, attempt_of(run))]
    assert moves_at_ms(state, attempt_of(run), 1_500) == NOW + 1_500 + VALUE_MS


def test_a_value_only_grows_and_has_a_limit() -> None:
    state, run = running()
    asked_ms = (60_000, 10_000, -1, LOST_AFTER_MS_MAX + 1)
    assert [done(state, ExtendAttempt(*key(run), ms)).value for ms in asked_ms] == [*[60_000] * 3, LOST_AFTER_MS_MAX]
    assert refused(state, ExtendAttempt(run.id, 1, 60_000)) is Refusal.STALE_TOKEN


def test_a_started_attempt_stores_what_it_waits_for_until_it_ends() -> None:
    state, run = running()
    started_ms = attempt_of(run).started_ms
    done(state, AttemptStarted(*key(run), 0, waits_for="x" * 1_000))
    assert (attempt_of(only_run(state)).waits_for, attempt_of(only_run(state)).started_ms) == ("x" * 512, started_ms)
    done(state, AttemptFinished(*key(run), AttemptState.SUCCEEDED, NOW, 0))
    assert [each.waits_for for each in find_run(state, run.id).attempts] == [""]


def test_an_attempt_that_has_not_started_gets_no_value() -> None:
    state = two_nodes()
    put(state)
    done(state, RunJob("default/job"))
    assert refused(state, ExtendAttempt(*key(only_run(state)), 10_000)) is Refusal.NOT_READY
    assert refused(state, AttemptStarted(*key(only_run(state)), 0, waits_for="a")) is Refusal.NOT_READY


def test_the_value_is_frozen_while_the_attempt_is_disconnected() -> None:
    state, run = disconnected()
    assert refused(state, ExtendAttempt(*key(run), 60_000)) is Refusal.STALE_SESSION
    done(state, OpenSession(CLONE, 2))
    assert refused(state, ExtendAttempt(*key(run), 60_000)) is Refusal.STALE_SESSION
    done(state, replace(started(run), lost_after_ms=60_000))
    assert attempt_of(only_run(state)).lost_after_ms == VALUE_MS


def test_the_expiry_moves_the_run() -> None:
    state, run = disconnected()
    done(state, ExpireAttempt(*key(run), 1))
    assert states(state, run) == ["lost", "assigned"]
    assert code_of(only_run(state).attempts[0].reason) == "lost_after_over"


@pytest.mark.parametrize("has_expired", [True, False])
def test_a_new_session_adopts_what_it_lists(has_expired: bool) -> None:
    state, run = disconnected() if has_expired else running()
    done(state, OpenSession(HOST, 2, (key(run), key(run), ("1/1", 7))))
    assert not is_disconnected(state, attempt_of(only_run(state)))
    assert events(state) == ["disconnected", "adopted"][not has_expired :]
    assert decide(assignments(state, "id-a", 2), [key(run)]) == []
    done(state, finished(run))
    assert states(state, run) == ["succeeded"]


def test_a_member_cannot_adopt_the_attempt_of_another() -> None:
    state, run = disconnected()
    done(state, OpenSession(info("b"), 2, (key(run),)))
    assert attempt_of(only_run(state)) == attempt_of(run)


def test_an_expiry_counts_only_for_the_session_that_the_leader_has_timed() -> None:
    state, run = running()
    assert refused(state, ExpireAttempt(*key(run), 1)) is Refusal.STALE_PLAN
    done(state, OpenSession(HOST, 2, (key(run),)))
    assert refused(state, ExpireAttempt(*key(run), 1)) is Refusal.STALE_PLAN
    done(state, ExpireSession("id-a", 2))
    assert refused(state, ExpireAttempt(*key(run), 1)) is Refusal.STALE_PLAN
    done(state, ExpireAttempt(*key(run), 2))


@pytest.mark.parametrize("host", [HOST, REBOOTED, replace(HOST, machine="")], ids=["same", "reboot", "same place"])
def test_a_new_session_on_the_same_host_loses_what_it_does_not_list(host) -> None:
    state, run = disconnected()
    done(state, OpenSession(host, 2))
    assert states(state, run) == ["lost", "assigned"]


def test_a_clone_proves_no_death_and_starts_nothing_also_in_its_second_session() -> None:
    state, run = running()
    for session in (2, 3):
        done(state, OpenSession(CLONE, session))
        assert (states(state, run), decide(assignments(state, "id-a", session), [])) == (["started"], [])
    assert events(state) == ["disconnected"]
    done(state, ExpireAttempt(*key(run), 1))


def test_two_unknown_hosts_are_not_the_same_host() -> None:
    state, run = running()
    unknown = replace(HOST, place="", machine="")
    done(state, OpenSession(unknown, 1))
    done(state, OpenSession(unknown, 2))
    assert states(state, run) == ["started"]


def test_a_node_without_a_session_stops_only_what_the_log_has_ended() -> None:
    state, run = disconnected()
    newer_than_the_state = ("1/1", state.index + 100)
    assert decide(assignments(state, "id-a", 1), [key(run), newer_than_the_state]) == []
    done(state, ConfirmDown("id-a"))
    (stop,) = decide(assignments(state, "id-a", 1), [key(run), newer_than_the_state])
    assert (type(stop), stop.token) == (Stop, attempt_of(run).token)


def test_confirm_down_loses_only_disconnected_attempts() -> None:
    state, run = running()
    assert refused(state, ConfirmDown("id-a")) is Refusal.CONFLICT
    assert refused(state, ConfirmDown("nobody")) is Refusal.NOT_FOUND
    done(state, ExpireSession("id-a", 1))
    assert [done(state, ConfirmDown("id-a")).value for _ in range(2)] == [1, 0]
    assert states(state, run) == ["lost", "assigned"]


@pytest.mark.parametrize("shared", [{"lock": "default/db"}, {"pool": "db"}], ids=["lock", "pool"])
@pytest.mark.parametrize("is_removed", [False, True])
def test_a_lock_and_a_place_in_a_pool_last_until_the_expiry(shared: dict[str, str], is_removed: bool) -> None:
    state, run = disconnected(guarantee=Guarantee.AT_MOST_ONCE, trigger=ManualTrigger(), **shared)
    if is_removed:
        configure(state, Configuration((Seat("id-b", "b", "b:7400"),)))
    put(state, "other", trigger=ManualTrigger(), **shared)
    done(state, RunJob("default/other"))
    place(state)
    assert (only_run(state, "other").state, "id-a" in state.members) == (RunState.QUEUED, True)
    done(state, ExpireAttempt(*key(run), 1))
    assert ("id-a" in state.members) != is_removed
    state.now_ms += 10_000  # past the lock delay
    planner = Planner(state)
    for _ in range(3):
        for command in planner.plan(state.now_ms):
            planner.settle(command, apply(state, command, state.now_ms))
    assert node_of(state, only_run(state, "other")) == "b"


def test_a_delivery_lasts_until_the_expiry() -> None:
    state = two_nodes()
    done(state, PutQueue("default", "mail", 5_000, 3))
    job = put(state, trigger=ManualTrigger(), queue="default/mail", concurrency=Concurrency(1))
    done(state, PutItem("default", "mail", b"1"))
    done(state, TakeItem(job.uid))
    run = start_on_a(state)
    done(state, ExpireSession("id-a", 1))
    assert (list(state.deliveries), states(state, run)) == ([run.delivery], ["started"])


def test_a_successor_gets_the_name_and_the_place_of_a_removed_member_at_once(monkeypatch) -> None:
    """Without a session, the successor could do nothing as leader: no slot would start, and no attempt would expire."""
    monkeypatch.setattr(member_sessions, "MEMBERS_MAX", 2)
    state, run = disconnected()
    configure(state, Configuration((Seat("id-b", "b", "b:7400"), Seat("new", "a", "a:7400"))))
    done(state, OpenSession(replace(HOST, id="new"), 1, (key(run),)))
    assert [name_of(state, id_) for id_ in ("new", "id-a")] == ["a", f"a-removed-{state.index}"]
    assert [attempt.member for _, attempt in all_disconnected(state)] == ["id-a"]
    done(state, ConfirmDown("id-a"))
    assert list(state.members) == ["id-b", "new"]


def test_a_member_that_is_only_offline_keeps_its_name() -> None:
    state, _ = disconnected()
    assert code_of(apply(state, OpenSession(info("a", id="new"), 1), NOW).detail) == "member_name_taken"


@pytest.mark.parametrize("returns", [True, False])
def test_a_cancel_takes_effect_on_return_or_expiry(returns: bool) -> None:
    state, run = disconnected()
    assert done(state, CancelRun(run.id)).value == "running"
    if returns:
        done(state, OpenSession(HOST, 2, (key(run),)))
        assert [type(each) for each in decide(assignments(state, "id-a", 2), [key(run)])] == [Stop]
    done(state, finished(run, AttemptState.CANCELLED) if returns else ExpireAttempt(*key(run), 1))
    assert run_row(state, run.id).state is RunState.CANCELLED


def test_a_parallel_run_waits_for_its_disconnected_shard() -> None:
    state = two_nodes()
    done(state, DrainMember("id-b", False))
    put(state, mode=Mode.PARALLEL, trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    place(state)
    parent = only_run(state)
    on_a, on_b = (state.runs[next(iter(state.live_attempts[member]))] for member in ("id-a", "id-b"))
    done(state, replace(started(on_a), lost_after_ms=VALUE_MS))
    done(state, ExpireSession("id-a", 1))
    done(state, finished(on_b))
    done(state, OpenSession(HOST, 2, (key(on_a),)))
    done(state, finished(on_a))
    assert run_row(state, parent.id).state is RunState.SUCCEEDED


def test_a_session_is_stopping_until_it_ends() -> None:
    state, _ = running()
    assert refused(state, StopSession("id-a", 2)) is Refusal.STALE_SESSION
    done(state, StopSession("id-a", 1))
    assert state.members["id-a"].stopping
    done(state, ExpireSession("id-a", 1))
    assert not state.members["id-a"].stopping
    assert refused(state, StopSession("id-a", 1)) is Refusal.STALE_SESSION


@pytest.mark.parametrize(
    ("keys", "waits"),
    [
        ({}, True),
        ({"guarantee": Guarantee.AT_MOST_ONCE, "mode": Mode.PARALLEL}, True),
        ({"guarantee": Guarantee.AT_MOST_ONCE}, False),
        ({"mode": Mode.PARALLEL, "sync": True}, True),
    ],
    ids=["plain", "part of its node", "at most once", "needed at a barrier"],
)
def test_an_attempt_without_a_start_is_disconnected_if_it_may_run_or_is_needed(keys: dict, waits: bool) -> None:
    state = two_nodes()
    done(state, OpenSession(replace(HOST, lost_after_max_ms=VALUE_MS), 1))
    put(state, trigger=ManualTrigger(), **keys)
    done(state, RunJob("default/job"))
    (run_id,) = state.live_attempts["id-a"]
    assert attempt_of(state.runs[run_id]).lost_after_ms == VALUE_MS
    done(state, ExpireSession("id-a", 1))
    assert bool(all_disconnected(state)) == waits


def expired_at_a_barrier(**keys: object) -> tuple[ClusterState, Run]:
    """Return a cluster of three, and the first shard of a run as it was when it was ready. Its session has expired."""
    state = cluster(*"abc")
    for name in "abc":
        done(state, OpenSession(info(name, lost_after_max_ms=VALUE_MS), 1))
    put(state, trigger=ManualTrigger(), mode=Mode.PARALLEL, sync=True, **keys)
    run_id = done(state, RunJob("default/job")).value
    grant(state)
    shard = state.runs[f"{run_id}#0"]
    done(state, AttemptReady(shard.id, attempt_of(shard).token))
    done(state, ExpireSession(shard.member, 1))
    return state, shard


@pytest.mark.parametrize("keys", [{"quorum": Quorum.MAJORITY}, {"count": 2}], ids=str)
def test_a_barrier_waits_only_for_a_node_that_it_needs(keys: dict) -> None:
    state, shard = expired_at_a_barrier(**keys)
    assert all_disconnected(state) == []
    grant(state)
    done(state, ExpireSession(state.runs[f"{shard.parent}#1"].member, 1))
    assert len(all_disconnected(state)) == 1


def test_a_part_at_a_barrier_prepares_again_when_its_node_returns() -> None:
    state, shard = expired_at_a_barrier()
    done(state, OpenSession(state.members[shard.member].info, 2, adopt=((shard.id, attempt_of(shard).token),)))
    grant(state)
    assert [each.state for each in state.runs[shard.id].attempts] == [AttemptState.LOST, AttemptState.ASSIGNED]


def test_after_a_recovery_a_part_is_adopted_because_its_barrier_may_have_opened_in_lost_writes() -> None:
    state, shard = expired_at_a_barrier()
    node = state.members[shard.member].info
    configure(state, Configuration((Seat(node.id, node.name, node.address),), 1))
    done(state, OpenSession(node, 2, adopt=((shard.id, attempt_of(shard).token),)))
    assert [(each.state, each.session) for each in state.runs[shard.id].attempts] == [(AttemptState.READY, 2)]


def test_no_part_starts_if_a_needed_node_stays_away_from_the_barrier() -> None:
    state, shard = expired_at_a_barrier()
    for other in (state.runs[f"{shard.parent}#{n}"] for n in (1, 2)):
        done(state, AttemptReady(other.id, attempt_of(other).token))
    grant(state, NOW + BARRIER_MS_MAX)
    assert (state.runs[shard.parent].barrier_by_ms, state.runs[shard.parent].opened_ms) == (GIVEN_UP, 0)


@pytest.mark.parametrize("setting", [{"lost_after_max_ms": -1}, {"lease_ms": -1}, {"lease_ms": 10**9}], ids=str)
def test_a_node_cannot_report_an_impossible_time(setting: dict) -> None:
    assert apply(two_nodes(), OpenSession(replace(HOST, **setting), 1), NOW).code is Refusal.INVALID


@pytest.mark.parametrize(("level", "recoveries", "waits"), [(6, 0, False), (5, 0, True), (6, 1, True)])
def test_the_only_member_is_believed_unless_it_may_be_a_recovered_clone(level, recoveries, waits) -> None:
    state, _ = running()
    configure(state, Configuration((Seat("id-a", "a", HOST.address),), recoveries))
    state.level = level
    done(state, OpenSession(CLONE, 2))
    assert bool(all_disconnected(state)) == waits
