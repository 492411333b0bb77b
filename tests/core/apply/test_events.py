"""Events: users learn what has happened, to which object, and why. See `model.event_log`."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.external_triggers import EmitEvent
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.members import DrainMember, Invite
from peercron.core.commands.message_queues import NackItems, PutItem, PutQueue, ReceiveItems
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.limits import SLICE_MS_MIN
from peercron.core.model.event_log import EventLog
from peercron.core.model.members import Role
from peercron.core.model.policies import Mode, Retry
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.triggers import EventTrigger, ManualTrigger
from peercron.core.reasons import coded
from tests.core.apply.coordination.test_locks import ask, take
from tests.core.builders import NOW, SECOND, attempt_of, cluster, done, finished, fired, only_run, put, started

Told = tuple[str, str, str, dict[str, str | int]]


def observed(*nodes: str) -> ClusterState:
    """Return a cluster that records its events from now on."""
    state = cluster(*nodes)
    state.event_log = EventLog(state.index)
    return state


def events(state: ClusterState, *kinds: str) -> list[Told]:
    """Return the events of these kinds as (kind, what, name, facts)."""
    assert state.event_log is not None
    return [
        (each.kind, each.what, each.name, dict(each.facts)) for each in state.event_log.last(99) if each.kind in kinds
    ]


def test_each_step_of_a_run_is_an_event() -> None:
    state = observed("a")
    uid = put(state, trigger=ManualTrigger(), retry=Retry(1, base_ms=SECOND, cap_ms=SECOND)).uid
    put(state, "next", trigger=ManualTrigger(), after=("default/job",))
    run_id = str(done(state, RunJob("default/job")).value)
    token = attempt_of(only_run(state)).token
    done(state, started(only_run(state)))
    done(state, finished(only_run(state), AttemptState.FAILED, reason="exit code 1"))
    pause_ms = only_run(state).not_before_ms - NOW
    done(state, CancelRun(run_id))
    why = coded("labelled", "failed", coded("retry_pause", "exit code 1", 2, pause_ms))
    next_run = f"{state.job_uids['default/next']}/e{state.index}"
    assert run_id == f"{uid}/m{token}"
    assert events(state, "run") == [
        ("run", "created", "default/job", {"run": run_id, "by": "hand", "flow": run_id}),
        ("run", "assigned", "default/job", {"run": run_id, "node": "a", "attempt": 1, "token": token}),
        ("run", "started", "default/job", {"run": run_id, "attempt": 1, "token": token}),
        ("run", "retrying", "default/job", {"run": run_id, "attempt": 1, "reason": why}),
        ("run", "cancelled", "default/job", {"run": run_id, "reason": coded("cancelled_on_request"), "flow": run_id}),
        (
            "run",
            "skipped",
            "default/next",
            {"run": next_run, "reason": coded("upstream", "job cancelled", "all_succeeded")},
        ),
    ]


def test_a_run_outside_of_its_flow_names_no_flow() -> None:
    state = observed("a")
    put(state, trigger=ManualTrigger())
    put(state, "next", trigger=ManualTrigger(), after=("default/job",))
    run_id = str(done(state, RunJob("default/job", alone=True)).value)
    done(state, CancelRun(run_id))
    done(state, finished(only_run(state), AttemptState.CANCELLED))
    why = coded("cancelled_on_request")
    assert [event for event in events(state, "run") if event[1] != "assigned"] == [
        ("run", "created", "default/job", {"run": run_id, "by": "hand", "flow": ""}),
        ("run", "cancelling", "default/job", {"run": run_id, "reason": why}),
        ("run", "cancelled", "default/job", {"run": run_id, "reason": why, "flow": ""}),
    ]


def test_changes_of_a_job_and_its_slots_are_events() -> None:
    state = observed("a")
    job = put(state)
    fired(state, NOW + SECOND, NOW + 2 * SECOND)
    run_id = only_run(state).id
    for command in (PauseJob("default/job"), ResumeJob("default/job"), DeleteJob("default/job")):
        done(state, command)
    assert [event for event in events(state, "job", "run") if event[1] != "assigned"] == [
        ("job", "created", "default/job", {"revision": job.revision}),
        ("run", "missed", "default/job", {"run": f"{job.uid}/{NOW + SECOND}", "reason": coded("misfire_latest")}),
        ("run", "created", "default/job", {"run": run_id, "by": "schedule", "flow": ""}),
        ("job", "paused", "default/job", {}),
        ("job", "resumed", "default/job", {}),
        ("job", "deleted", "default/job", {}),
        ("run", "cancelling", "default/job", {"run": run_id, "reason": coded("job_deleted", "default/job")}),
    ]


def test_slots_that_nodes_have_run_by_themselves_are_events() -> None:
    state = observed("a")
    uid = put(state, mode=Mode.SLICE, slice_ms=SLICE_MS_MIN).uid
    slots = (NOW + SECOND, NOW + 2 * SECOND)
    entries = (SliceEntry(slots[0], RunState.FAILED, "exit code 2"), SliceEntry(slots[1], RunState.SKIPPED, "late"))
    done(state, RecordSlices("a", uid, entries, slots[1]))
    assert events(state, "run") == [
        ("run", "failed", "default/job", {"run": f"{uid}/{slots[0]}", "node": "a", "reason": "exit code 2"}),
        ("run", "skipped", "default/job", {"run": f"{uid}/{slots[1]}", "reason": "late"}),
    ]


def test_changes_of_the_cluster_and_its_shared_objects_are_events() -> None:
    state = observed("a")
    put(state, trigger=EventTrigger("default", "deploy"))
    for command in (
        SetPool("db", 3),
        DeletePool("db"),
        SetCalendar("days", ("2026-12-24", "2026-12-25")),
        DeleteCalendar("days"),
        PauseCluster(),
        ResumeCluster(),
        DrainMember("id-a", drained=True),
        DrainMember("id-a", drained=False),
        Invite("b:7400", Role.VOTER, "b"),
        Invite("c:7400", Role.VOTER),
        EmitEvent("default", "deploy"),
    ):
        done(state, command)
    assert events(state, "pool", "calendar", "cluster", "member", "event") == [
        ("pool", "set", "db", {"size": 3}),
        ("pool", "deleted", "db", {}),
        ("calendar", "set", "days", {"rules": 2}),
        ("calendar", "deleted", "days", {}),
        ("cluster", "paused", "", {}),
        ("cluster", "resumed", "", {}),
        ("member", "drained", "a", {}),
        ("member", "undrained", "a", {}),
        ("member", "invited", "b", {"address": "b:7400"}),
        ("member", "invited", "c:7400", {"address": "c:7400"}),
        ("event", "emitted", "default/deploy", {"reached": 1}),
    ]


def test_a_lost_lock_and_a_dead_letter_are_events() -> None:
    state = observed("a")
    token = take(state, ask("A"))
    done(state, ExpireLease(token))
    done(state, PutQueue("default", "q", SECOND, 1))
    item = int(done(state, PutItem("default", "q", b"1")).value or 0)
    done(state, NackItems(done(state, ReceiveItems("default", "q")).index, (item,), reason="no such address"))
    assert events(state, "lock", "queue") == [
        ("lock", "lost", "default/m", {"owner": "A", "token": token}),
        ("queue", "dead_letter", "default/q", {"item": item, "attempts": 1, "reason": "no such address"}),
    ]
