"""Event log: every member records the same events, once and in order, and drops the oldest ones."""

from __future__ import annotations

from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.external_triggers import EmitEvent
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.leases import ExpireLease, OpenClient
from peercron.core.commands.members import DrainMember, ExpireSession
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import RunJob
from peercron.core.model import event_log as events_module
from peercron.core.model.event_log import END_OF_COMMAND, KINDS, Event, EventLog, audit_event
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.members import Configuration, Seat
from peercron.core.model.runs import LIVE_RUN_STATES, RunState
from peercron.core.reasons import code_of
from tests.core.builders import NOW, SECOND, cluster, done, finished, fired, only_run, put, started
from tests.core.random_commands import some_command

A, B = (Seat(f"id-{name}", name, f"{name}:7400") for name in "ab")
OUTCOMES = {state.value for state in RunState if state not in LIVE_RUN_STATES}


def cluster_with_log(*names: str) -> ClusterState:
    state = cluster(*names)
    state.event_log = EventLog(state.index)
    return state


def events_of(state: ClusterState) -> list[Event]:
    assert state.event_log is not None
    found = state.event_log.after(state.event_log.floor, 100_000)
    assert found is not None
    return found


def kinds_and_names(state: ClusterState) -> list[tuple[str, str, str]]:
    return [(event.kind, event.what, event.name) for event in events_of(state)]


def test_a_run_that_moves_to_another_node_has_an_event_for_each_step() -> None:
    state = cluster_with_log("a", "b")
    put(state)
    fired(state, NOW + SECOND)
    first = only_run(state)
    done(state, started(first))
    done(state, ExpireSession(first.attempts[-1].member, 1))
    done(state, started(only_run(state)))
    done(state, finished(only_run(state)))
    node = "a" if first.attempts[-1].member == "id-a" else "b"
    assert kinds_and_names(state) == [
        ("job", "created", "default/job"),
        ("run", "created", "default/job"),
        ("run", "assigned", "default/job"),
        ("run", "started", "default/job"),
        ("member", "down", node),
        ("run", "retrying", "default/job"),
        ("run", "assigned", "default/job"),
        ("run", "started", "default/job"),
        ("run", "succeeded", "default/job"),
    ]
    assigned = events_of(state)[2]
    token = first.attempts[-1].token
    assert dict(assigned.facts) == {"run": first.id, "node": node, "attempt": 1, "token": token}
    assert [event.position for event in events_of(state)[4:7]] == [(state.index - 2, n) for n in (1, 2, 3)]


def test_a_slot_without_a_run_has_an_event_with_its_reason() -> None:
    state = cluster_with_log("a")
    put(state)
    done(state, PauseJob("default/job"))
    fired(state, NOW + SECOND)
    done(state, ResumeJob("default/job"))
    assert [(event.what, code_of(str(dict(event.facts).get("reason", "")))) for event in events_of(state)[1:]] == [
        ("paused", ""),
        ("skipped", "job_paused"),
        ("resumed", ""),
    ]


def test_actions_of_operators_and_failures_are_recorded() -> None:
    state = cluster_with_log("a")
    for seats in ((A,), (A, B), (A,)):
        configure(state, Configuration(seats))
    done(state, DrainMember("id-a", drained=True))
    done(state, SetPool("db", 3))
    done(state, PauseCluster())
    done(state, PauseCluster())
    done(state, EmitEvent("default", "restocked"))
    client = int(done(state, OpenClient("batch/1", 1_000)).value or 0)
    done(state, ExpireLease(client))
    put(state)
    done(state, RunJob("default/job"))
    done(state, DeleteJob("default/job"))
    assert state.event_log is not None
    assert [event.facts for event in state.event_log.last(99) if event.kind == "pool"] == [(("size", 3),)]
    assert kinds_and_names(state) == [
        ("member", "joined", "a"),
        ("member", "joined", "b"),
        ("member", "left", "b"),
        ("member", "drained", "a"),
        ("pool", "set", "db"),
        ("cluster", "paused", ""),
        ("event", "emitted", "default/restocked"),
        ("client", "lost", "batch/1"),
        ("job", "created", "default/job"),
        ("run", "created", "default/job"),
        ("job", "deleted", "default/job"),
        ("run", "cancelled", "default/job"),
    ]


def test_a_command_without_effect_has_no_event() -> None:
    state = cluster_with_log("a")
    put(state)
    before = kinds_and_names(state)
    put(state)
    done(state, ResumeJob("default/job"))
    done(state, PutItem("default", "mail", b"1"))
    done(state, ReportHealth("id-a", 1, (HealthReport(only_job(state), "db", "id-a", well=False),)))
    apply(state, DeleteJob("default/nothing"), NOW)
    assert kinds_and_names(state) == before


def only_job(state: ClusterState) -> str:
    return next(iter(state.jobs))


@pytest.mark.parametrize("seed", range(6))
def test_every_member_records_the_same_events_once(seed: int) -> None:
    """The events of a run also fit together: the run is created at most once, and has no event after its end."""
    dice, now_ms = Random(seed), 1_000_000
    first, second = (ClusterState(event_log=EventLog(0)) for _ in range(2))
    for _ in range(400):
        now_ms += dice.choice((0, 1, 400, 1_000, 5_000))
        command = some_command(dice, first)
        apply(first, command, now_ms)
        apply(second, command, now_ms)
    events = events_of(first)
    assert events == events_of(second)
    places = [event.position for event in events]
    assert places == sorted(set(places))
    assert all(event.what in KINDS[event.kind] for event in events)
    if any((event.kind, event.what) == ("cluster", "restored") for event in events):
        return
    alive: dict[str, None] = {}
    ended: set[str] = set()
    for event in events:
        run = str(dict(event.facts).get("run", ""))
        if event.kind != "run" or "#" in run:
            continue
        assert run not in ended, event
        if event.what == "created":
            assert run not in alive
            alive[run] = None
        elif event.what in OUTCOMES:
            alive.pop(run, None)
            ended.add(run)
        else:
            assert run in alive, event
    assert set(alive) == {run for run in first.runs if "#" not in run}


def test_old_events_are_dropped_and_a_slow_reader_learns_of_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(events_module, "EVENTS_KEPT", 10)
    monkeypatch.setattr(events_module, "SLACK", 5)
    log = EventLog(7)
    assert log.after((6, END_OF_COMMAND), 10) is None
    assert log.after((7, END_OF_COMMAND), 10) == []
    for index in range(8, 8 + 40):
        log.add(index, 0, "pool", "set", "db", {})
        log.add(index, 0, "pool", "deleted", "db", {})
    kept = log.after(log.floor, 1_000)
    assert kept is not None
    assert 10 <= len(kept) < 15
    assert kept[-1].position == (47, 2)
    assert log.after((kept[0].index - 1, 0), 10) is None
    assert log.after((47, 1), 10) == kept[-1:]
    assert log.after(kept[-4].position, 2) == kept[-3:-1]


def test_without_an_event_log_nothing_is_kept() -> None:
    state = cluster("a")
    put(state)
    assert state.event_log is None


def test_the_audit_log_keeps_changes_of_data_apart_from_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(events_module, "EVENTS_KEPT", 4)
    monkeypatch.setattr(events_module, "SLACK", 2)
    log = events_module.AuditLog(0)
    log.add(audit_event(1, 1, NOW, "put_job", "default/job", "", "token ops"), is_data=False)
    for index in range(2, 9):
        log.add(audit_event(index, 1, NOW, "put_key", f"default/k{index}", "", "root"), is_data=True)
    log.add(audit_event(9, 1, NOW, "delete_job", "default/job", "", "root"), is_data=False)
    found = log.after(log.floor)
    assert found is not None
    assert found[0] == events_module.Event(1, 1, NOW, "audit", "put_job", "default/job", (("by", "token ops"),))
    assert [event.index for event in found] == [1, 4, 5, 6, 7, 8, 9]
    assert [event.index for event in log.after((5, 1), 2) or ()] == [6, 7]
    assert log.after((-1, 0)) is None
    assert log.after((9, 1)) == []


def test_the_caller_is_the_first_fact_of_an_audit_entry() -> None:
    """Scripts read it from the fifth column of `peercron events`."""
    event = audit_event(1, 0, 0, "create_token", "ci", "shop", "root", (("scopes", "jobs"),))
    assert [name for name, _ in event.facts] == ["by", "namespace", "scopes"]
