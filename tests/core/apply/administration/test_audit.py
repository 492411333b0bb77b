"""The audit log says who changed what."""

from __future__ import annotations

from hashlib import blake2b

import pytest

from peercron.core.apply import apply_proposal
from peercron.core.apply.administration import audit as audit_details
from peercron.core.apply.administration.audit import change_of, changes_of_other_jobs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command, Proposal
from peercron.core.commands.alerts import RouteAlerts, SilenceAlerts
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.jobs import ApplyJobs, MoveJob, PutJob
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.members import ConfirmDown, DrainMember
from peercron.core.commands.message_queues import AckItems, MoveCalls, PutItem, ReceiveItems
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.runs import Backfill, CancelBackfill, CancelFlow, CancelRun, DismissFlow, RetryFlow, RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import AdoptSnapshot, BeginRestore, StageSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.commands.workers import RemoveOfflineWorkers
from peercron.core.limits import EVENTS_KEPT
from peercron.core.model import event_log
from peercron.core.model.event_log import SLACK, Event, EventLog, audit_event
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import EveryTrigger
from peercron.core.queries.namespaces import namespaces_with_data
from tests.core.builders import NOW, cluster, definition, done
from tests.core.two_teams import define, end, start, two_teams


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


def newest(state: ClusterState) -> list[tuple[str, str, dict]]:
    """Return the entries of the last command, each with its details."""
    entries = [event for event in audit(state) if event.index == state.index]
    assert [event.n for event in entries] == list(range(1, len(entries) + 1))
    return [(e.what, e.name, {k: v for k, v in e.facts if k not in ("by", "namespace")}) for e in entries]


def test_a_request_for_a_flow_has_an_entry_for_each_step_that_it_touches(state: ClusterState) -> None:
    two_teams(state)
    define(state, "shop/a")
    define(state, "shop/b", after=("shop/a",))
    define(state, "bank/c", after=("shop/b",))
    flow = end(state, start(state, "shop/a"))
    end(state, state.live_runs[state.job_uids["shop/b"]][0], "Error: no")
    for seq, (command, verb) in enumerate(((RetryFlow, "retry"), (CancelFlow, "cancel"), (DismissFlow, "dismiss")), 10):
        if command is DismissFlow:
            end(state, state.live_runs[state.job_uids["shop/b"]][0], "Error: no")
            assert propose(state, 20, RetryFlow(flow))
            end(state, state.live_runs[state.job_uids["shop/b"]][0], "Error: no")
        assert propose(state, seq, command(flow))
        assert newest(state) == [
            (f"{verb}_flow", flow, {"job": "shop/a"}),
            (f"{verb}_step", "shop/b", {"flow": flow}),
            (f"{verb}_step", "bank/c", {}),
        ]


def test_the_cancel_of_a_backfill_names_its_job_and_the_later_steps(state: ClusterState) -> None:
    two_teams(state)
    define(state, "shop/a", trigger=EveryTrigger(1_000))
    define(state, "shop/b", after=("shop/a",))
    done(state, Backfill("shop/a", (NOW - NOW % 1_000 - 1_000,)))
    (backfill,) = state.backfills
    assert propose(state, 10, CancelBackfill(backfill))
    assert newest(state) == [
        ("cancel_backfill", "", {"job": "shop/a", "backfill": backfill}),
        ("cancel_step", "shop/b", {"backfill": backfill}),
    ]


def test_moved_calls_are_an_entry_of_the_job_that_takes_them(state: ClusterState) -> None:
    assert propose(state, 10, PutJob(definition("new")))
    changes = changes_of_other_jobs(state, MoveCalls("default", "old", "default/new"), "")
    assert changes == [("take_calls", "default/new", "default", (("queue", "default/old"),))]


def test_entries_on_tokens_have_their_rights_also_without_a_known_caller(state: ClusterState) -> None:
    assert propose(state, 10, CreateToken("ops", b"1" * 32, (Scope.ADMIN,)), by="")
    assert newest(state) == [("create_token", "ops", {"scopes": "admin"})]
    assert propose(state, 11, CreateToken("web", b"2" * 32, (Scope.WORKER,), group="web"))
    assert newest(state) == [("create_token", "web", {"scopes": "worker", "group": "web"})]
    personal = {"user": "ann", "user_groups": "devs,qa", "expires_ms": state.now_ms + 5}
    for seq in (12, 13):  # the second replaces the first
        assert propose(state, seq, CreateToken("ann", bytes([seq]) * 32, (), 5, user="ann", user_groups=("devs", "qa")))
        assert newest(state) == [("create_token", "ann", personal)]
    assert propose(state, 14, RevokeToken("web"))
    assert propose(state, 15, RevokeToken("ops", open=True))
    assert newest(state) == [("revoke_token", "ops", {"scopes": "admin"}), ("revoke_token", "ann", personal)]


def test_entries_on_namespaces_have_all_settings_also_if_a_file_sets_them(state: ClusterState) -> None:
    settings = {"allow": "devs=data+jobs,qa=read", "workers": "a,b", "pools": "", "channels": ""}
    row = Namespace("shop", ("a", "b"), allow=(("devs", (Scope.DATA, Scope.JOBS)), ("qa", (Scope.READ,))))
    for seq, more in ((10, [("set_namespace", "shop", settings)]), (11, [])):
        assert propose(state, seq, ApplyJobs((), resources=(row,)))
        assert newest(state)[1:] == more
    assert propose(state, 12, SetNamespace("shop", pools=("db",)))
    assert newest(state) == [("set_namespace", "shop", settings | {"pools": "db"})]
    assert propose(state, 13, DeleteNamespace("shop"))
    assert newest(state) == [("delete_namespace", "shop", {})]


def test_a_purge_has_entries_for_the_jobs_and_rights_that_it_removes(state: ClusterState) -> None:
    two_teams(state)
    define(state, "shop/a")
    done(state, CreateToken("both", b"1" * 32, (), confined=((Scope.JOBS, "shop"), (Scope.READ, "bank"))))
    assert propose(state, 10, PurgeNamespace("shop"))
    assert newest(state) == [
        ("purge_namespace", "shop", {}),
        ("delete_job", "shop/a", {}),
        ("revoke_token", "shop-web", {"scopes": "worker", "group": "shop-web"}),
        ("change_token", "both", {"scopes": "read@bank"}),
        ("delete_namespace", "shop", {}),
    ]


@pytest.mark.parametrize("is_large", [False, True])
def test_a_restore_has_entries_for_the_jobs_and_rights_that_it_changes(state, monkeypatch, is_large: bool) -> None:
    monkeypatch.setattr(audit_details, "JOBS_PER_FILE_MAX", 1 if is_large else 9)
    snapshot = cluster("other")
    for each, names in ((state, ("same", "edited", "gone")), (snapshot, ("same", "new"))):
        for name in names:
            done(each, PutJob(definition(name)))
    done(snapshot, PutJob(definition("edited", description="old"), paused=True))
    done(snapshot, CreateToken("ops", b"1" * 32, (Scope.ADMIN,)))
    done(snapshot, SetNamespace("shop"))
    done(state, BeginRestore("r", 1, 1, force=True))
    done(state, StageSnapshot("r", 0, b"x"))
    state.staged_state = snapshot
    assert propose(state, 10, AdoptSnapshot("r", 1, blake2b(b"x", digest_size=32).digest(), force=True))
    jobs = [("delete_job", "gone"), ("put_job", "new"), ("put_job", "edited"), ("pause_job", "edited")]
    assert [(what, name.removeprefix("default/")) for what, name, _ in newest(state)] == [
        ("adopt_snapshot", "r"),
        *([] if is_large else jobs),
        ("create_token", "ops"),
        ("set_namespace", "shop"),
    ]
    assert ("incomplete" in newest(state)[0][2]) == is_large


def test_the_namespace_with_the_most_data_changes_loses_its_oldest(monkeypatch) -> None:
    for name, value in (("EVENTS_KEPT", 4), ("SLACK", 2), ("LOSSES_KEPT", 2)):
        monkeypatch.setattr(event_log, name, value)
    log = EventLog(0).audit
    data = log.data_changes

    def kept_after(first: int, namespaces: str) -> list[int]:
        for index, namespace in enumerate(namespaces, first):
            log.add(audit_event(index, 1, index * 10, "put_key", f"{namespace}/k", namespace, "root"), is_data=True)
        return [event.index for event in log.after(log.floor) or ()]

    assert (kept_after(1, "abbbbb"), data.lost) == ([1, 4, 5, 6], {"b": ((3, 1), 30)})
    assert (kept_after(7, "cdef"), list(data.lost)) == ([7, 8, 9, 10], ["a", "b"])
    assert (kept_after(11, "gh"), list(data.lost)) == ([9, 10, 11, 12], ["c", "d"])
    assert (data.floor, data.floor_ms) == ((6, 1), 60), "a forgotten loss counts for all namespaces"
    old = audit_event(10, 2, 100, "put_job", "x/a", "x", "root")
    assert [event.position for event in log.with_data_changes([old], (9, 1), (11, 1))] == [(10, 1), (10, 2), (11, 1)]


def test_a_log_that_begins_late_knows_which_namespaces_had_data(state: ClusterState, monkeypatch) -> None:
    for command in (PutKey("a", "k", b"1"), PutItem("b", "mail", b"1"), OpenClient("app", 5_000, "c")):
        done(state, command)
    for most, expected in ((3, (["a", "b", "c"], 0)), (2, ([], 5))):
        monkeypatch.setattr(event_log, "LOSSES_KEPT", most)
        data = EventLog(state.index).audit.data_changes
        data.note_earlier(namespaces_with_data(state), 5)
        assert (list(data.lost), data.floor_ms) == expected


def test_a_team_without_data_may_have_had_some(state: ClusterState) -> None:
    done(state, SetNamespace("shop"))  # its locks were released, or its queues removed
    assert namespaces_with_data(state) == {"shop"}
