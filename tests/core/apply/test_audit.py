"""The audit log says who changed what."""

from __future__ import annotations

import pytest

from peercron.core.apply import apply_proposal
from peercron.core.apply.audit import change_of
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command, Proposal
from peercron.core.commands.alerts import RouteAlerts, SilenceAlerts
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.jobs import ApplyJobs, MoveJob, PutJob
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.members import ConfirmDown, DrainMember
from peercron.core.commands.message_queues import AckItems, PutItem, ReceiveItems
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.runs import CancelRun, RetryFlow, RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.commands.workers import RemoveOfflineWorkers
from peercron.core.limits import EVENTS_KEPT
from peercron.core.model.event_log import SLACK, Event, EventLog, audit_event
from tests.core.builders import NOW, cluster, definition


@pytest.fixture
def state() -> ClusterState:
    state = cluster("a")
    state.event_log = EventLog(state.index)
    return state


def propose(state: ClusterState, seq: int, command: Command, by: str = "token ops") -> bool:
    (member,) = state.members.values()
    verdict = apply_proposal(state, Proposal(member.info.id, member.session, seq, 1, command, None, by), NOW)
    return isinstance(verdict, Done)


def audit(state: ClusterState) -> list[Event]:
    assert state.event_log is not None
    return state.event_log.audit.after(state.event_log.audit.floor) or []


def test_each_change_of_a_caller_is_recorded_once(state: ClusterState) -> None:
    assert propose(state, 10, SetPool("db", 2))
    assert propose(state, 10, SetPool("db", 2)), "the repeated proposal gets the first result"
    assert not propose(state, 11, DeletePool("web")), "a refused command must not be in the audit log"
    assert propose(state, 12, PutKey("x", "k", b"1"), by="run 8/1")
    assert propose(state, 13, SetPool("db", 3), by="")
    assert [(event.what, event.name, dict(event.facts)) for event in audit(state)] == [
        ("set_pool", "db", {"by": "token ops"}),
        ("put_key", "x/k", {"by": "run 8/1", "namespace": "x"}),
    ]
    assert state.event_log is not None
    callers = [dict(event.facts).get("by") for event in state.event_log.last(2)]
    assert callers == ["token ops", None], "events outside the audit log name the caller too, if it is known"


def test_changes_of_data_do_not_displace_other_changes(state: ClusterState) -> None:
    assert propose(state, 10, SetPool("db", 2))
    log = state.event_log
    assert log is not None
    for index in range(EVENTS_KEPT + SLACK):
        log.audit.add(audit_event(state.index + index + 1, 1, 0, "put_key", "x/k", "x", "run 8/1"), is_data=True)
    first, second = log.audit.after(log.audit.floor, 2) or []
    assert (first.what, second.what) == ("set_pool", "put_key")
    assert second.index > first.index + 1
    assert log.audit.after((0, 0)) is None


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (PutJob(definition("x")), ("put_job", "default/x")),
        (ApplyJobs((definition("x"), definition("y"))), ("apply_jobs", "2 jobs")),
        (ApplyJobs((definition("x"),)), ("apply_jobs", "1 job")),
        (RecordChange("remove_member", "n1"), ("remove_member", "n1")),
        (PutKey("default", "stock", b"10"), ("put_key", "default/stock")),
        (SetPool("db", 2), ("set_pool", "db")),
        (RetryFlow("8/1"), ("retry_flow", "8/1")),
        (SilenceAlerts("etl-*", 5), ("silence_alerts", "etl-*")),
        (RouteAlerts(("ops", "dba")), ("route_alerts", "ops, dba")),
        (PutItem("crm", "mail", b"1"), ("put_item", "crm/mail")),
        (PutItem("crm", "mail", b"1", key="order-7", group="vip"), ("put_item", "crm/mail")),
        (MoveJob("crm/old", "shop", "new"), ("move_job", "crm/old to shop/new")),
        (CreateToken("ci", "digest", (), namespace="crm"), ("create_token", "ci")),
        (OpenClient("mailer", 5_000, "crm"), ("open_client", "crm/mailer")),
        (RemoveOfflineWorkers("web"), ("remove_offline_workers", "web")),
        (ConfirmDown("id-a"), ("confirm_down", "a")),
        (DrainMember("id-a"), ("drain_member", "a")),
        (DrainMember("id-a", drained=False), ("undrain_member", "a")),
    ],
)
def test_the_audit_log_names_the_change_and_its_object(command: Command, expected: tuple[str, str]) -> None:
    assert change_of(cluster("a"), command) == expected


def test_the_end_of_a_delivery_names_its_queue(state: ClusterState) -> None:
    assert propose(state, 10, PutItem("crm", "mail", b"1"))
    assert propose(state, 11, ReceiveItems("crm", "mail"))
    assert propose(state, 12, AckItems(*state.deliveries))
    assert [event.name for event in audit(state)] == ["crm/mail"] * 3


def test_waiting_readers_of_events_learn_of_each_change(state: ClusterState) -> None:
    for seq, by, marks in ((10, "token ops", [("key", "x", "k"), ("event", "", "")]), (11, "", [("key", "x", "k")])):
        state.changed_resources = {}
        assert propose(state, seq, PutKey("x", "k", b"1"), by=by)
        assert list(state.changed_resources) == marks


def test_a_change_of_a_caller_is_applied_without_an_event_log(state: ClusterState) -> None:
    state.event_log = None
    assert propose(state, 10, SetPool("db", 2))
    assert state.pools == {"db": 2}


def test_a_file_makes_an_entry_for_each_job_that_it_changes_or_deletes(state: ClusterState) -> None:
    gone, same, other = (definition(name, owner="git") for name in ("gone", "same", "other"))
    assert propose(state, 10, ApplyJobs((gone, same, other)))
    state.unwritten = []
    assert propose(state, 11, ApplyJobs((same, definition("other", owner="git", description="new")), prune_owner="git"))
    assert propose(state, 12, PutKey("x", "k", b"1"))
    assert [(entry.n, entry.what, entry.name, entry.namespace) for entry in state.unwritten] == [
        (1, "apply_jobs", "2 jobs", ""),
        (2, "delete_job", "default/gone", "default"),
        (3, "put_job", "default/other", "default"),
    ]


def test_an_entry_has_the_namespace_of_its_object(state: ClusterState) -> None:
    assert propose(state, 10, PutJob(definition("x", namespace="shop")))
    assert propose(state, 11, RunJob("shop/x"))
    assert propose(state, 12, CancelRun(*state.runs))
    for seq, command in enumerate((SilenceAlerts("shop/*", 5), SilenceAlerts("*/x", 5), SetPool("db", 1)), 13):
        assert propose(state, seq, command)
    assert [dict(event.facts).get("namespace") for event in audit(state)] == [*["shop"] * 4, None, None]


def test_the_host_of_a_client_is_no_namespace(state: ClusterState) -> None:
    assert propose(state, 10, OpenClient("shop/4711", 5_000))
    assert propose(state, 11, OpenClient("shop/4711", 5_000, "crm"))
    assert [dict(event.facts).get("namespace") for event in audit(state)] == [None, "crm"]


def test_a_move_by_a_file_has_both_names(state: ClusterState) -> None:
    assert propose(state, 10, PutJob(definition("old")))
    state.unwritten = []
    moving = ApplyJobs((definition("new", namespace="shop"),), moves=(("default/old", "shop/new"),))
    assert propose(state, 11, moving)
    assert propose(state, 12, moving)
    moves = [(event.name, dict(event.facts)["namespace"]) for event in audit(state) if event.what == "move_job"]
    assert moves == [("default/old to shop/new", "shop")]
