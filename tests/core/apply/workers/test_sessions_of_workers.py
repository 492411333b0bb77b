"""How workers join, restart, report and leave."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.apply.workers import sessions
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import ConfirmDown, DrainMember, Invite, OpenSession, StopSession
from peercron.core.commands.runs import ExpireAttempt, ExtendAttempt
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.commands.workers import RemoveWorker, WorkerReport
from peercron.core.feature_level import LEVEL
from peercron.core.model.event_log import EventLog
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.members import Configuration, Seat
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.tokens import Scope
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from tests.core.apply.restores.test_snapshot_restore import restored
from tests.core.builders import (
    NOW,
    attempt_of,
    definition,
    done,
    finished,
    fired,
    info,
    outcomes,
    place,
    put,
    refused,
    run_row,
    started,
)
from tests.core.invariants import violations
from tests.core.random_commands import CHECKS
from tests.core.worker_builders import busy_names, by_worker, digest_of, expiry, opening, run_on_workers, with_workers


def long_run(*names, **options):
    """Return a cluster and a run on its first worker, whose attempt outlives the session."""
    state = with_workers(names[0], **options)
    run = state.runs[run_on_workers(state)]
    done(state, by_worker(run, replace(started(run), lost_after_ms=10_000)))
    for name in names[1:]:
        done(state, opening(name))
    return state, state.runs[run.id]


def test_a_worker_joins_the_group_of_its_token_and_the_audit_log_names_the_token():
    state = with_workers()
    state.event_log, revision = EventLog(state.index), state.roster_revision
    done(state, opening("p", group="db"))
    done(state, opening("p", group="db"))
    assert (state.workers["p.1"].group, list(state.members), state.roster_revision) == ("db", ["id-a"], revision)
    (entry,) = state.event_log.audit.after(state.event_log.audit.floor)
    assert (entry.what, entry.name, entry.facts) == ("add_worker", "p", (("by", "token db-hosts"),))


@pytest.mark.parametrize("token", [b"", digest_of("admin"), digest_of("unknown"), digest_of("old")])
def test_an_unknown_worker_needs_a_valid_worker_token(token):
    state = with_workers()
    done(state, CreateToken("old", digest_of("old"), (Scope.WORKER,), 1_000, "web"))
    assert refused(state, replace(opening("p"), token_digest=token), NOW + 1_000) is Refusal.REMOVED
    assert not state.workers


def test_a_known_worker_needs_its_key_and_no_token():
    state = with_workers("p")
    assert refused(state, replace(opening("p", 2), key_digest=digest_of("other"))) is Refusal.WIPED
    assert refused(state, replace(opening("p", 2), token_digest=digest_of("db"))) is Refusal.INVALID
    done(state, RevokeToken("web-hosts"))
    done(state, opening("p", 2))
    assert (state.workers["p.1"].group, state.workers["p.1"].token_name) == ("web", "web-hosts")


@pytest.mark.parametrize(
    ("scopes", "group"),
    [((Scope.WORKER,), ""), ((Scope.READ,), "web"), ((Scope.WORKER, Scope.READ), "web"), ((Scope.WORKER,), "a b")],
)
def test_a_worker_token_has_one_group_and_no_other_scope(scopes, group):
    assert refused(with_workers(), CreateToken("t", digest_of("t"), scopes, 0, group)) is Refusal.INVALID


@pytest.mark.parametrize("changes", [{"id": "id-a"}, {"id": "@web"}, {"id": "h:7400"}, {"runs_max": 0}])
def test_a_worker_cannot_have_the_id_of_a_member_or_a_queue(changes):
    assert refused(with_workers(), opening("p", **changes)) is Refusal.INVALID


def test_a_new_worker_takes_only_the_name_of_an_offline_worker_of_its_group():
    state = with_workers("p")
    assert refused(state, opening("p", suffix="2")) is Refusal.NOT_READY
    done(state, DrainMember("p.1"))
    done(state, expiry(state, "p.1"))
    assert refused(state, opening("p", suffix="2", group="db")) is Refusal.CONFLICT
    done(state, opening("p", suffix="2"))
    assert (list(state.workers), list(state.drained)) == (["p.2"], ["p.2"])
    assert refused(state, opening("p", 2)) is Refusal.REMOVED


def test_members_and_workers_never_share_a_name_and_a_member_always_gets_its_session():
    state = with_workers("p")
    assert refused(state, opening("a")) is Refusal.CONFLICT
    assert refused(state, Invite("p:7400", name="p")) is Refusal.CONFLICT
    done(state, OpenSession(info("p"), 1))
    assert state.workers["p.1"].info.name.startswith("p-worker-")
    assert violations(state) == []


def test_the_number_of_workers_is_limited_but_one_can_be_replaced(monkeypatch):
    monkeypatch.setattr(sessions, "WORKERS_MAX", 2)
    state = with_workers("p", "q")
    done(state, expiry(state, "q.1"))
    assert refused(state, opening("r")) is Refusal.LIMIT
    done(state, opening("q", suffix="2"))


def test_the_attempt_of_a_removed_worker_moves_only_when_it_must_be_dead():
    state, run = long_run("p", "q")
    done(state, RemoveWorker("p.1"))
    assert refused(state, opening("p", 2)) is Refusal.REMOVED
    done(state, expiry(state, "p.1"))
    assert busy_names(state) == ["p"]
    done(state, ExpireAttempt(run.id, attempt_of(run).token, 1))
    assert (busy_names(state), list(state.workers), name_of(state, "p.1")) == (["q"], ["q.1"], "p")
    assert refused(state, opening("p", 2)) is Refusal.REMOVED
    assert violations(state) == []


def test_a_replaced_worker_keeps_its_disconnected_attempt_under_another_name():
    state, _ = long_run("p")
    done(state, expiry(state, "p.1"))
    done(state, opening("p", suffix="2"))
    assert busy_names(state)[0].startswith("p-removed-")
    done(state, ConfirmDown("p.1"))
    assert list(state.live_attempts) == list(state.workers) == ["p.2"]


def test_a_returning_worker_adopts_its_attempt_and_only_then_reports():
    state, run = long_run("p", "q")
    token = attempt_of(run).token
    done(state, expiry(state, "p.1"))
    assert refused(state, by_worker(run, finished(run))) is Refusal.STALE_SESSION
    assert refused(state, by_worker(run, ExtendAttempt(run.id, token, 30_000))) is Refusal.STALE_SESSION
    done(state, opening("p", 2, adopt=((run.id, token),)))
    done(state, WorkerReport("p.1", 2, finished(run)))
    assert [attempt.state for attempt in run_row(state, run.id).attempts] == [AttemptState.SUCCEEDED]


def test_a_restart_frees_the_attempts_that_it_does_not_adopt():
    state, run = long_run("p")
    done(state, opening("p", 2))
    assert [attempt.state for attempt in state.runs[run.id].attempts] == [AttemptState.LOST, AttemptState.ASSIGNED]


def test_a_copy_waits_for_the_session_and_neither_ends_nor_reports_the_attempt_of_its_original():
    state, run = long_run("p")
    assert refused(state, opening("p", 2, place="copy")) is Refusal.NOT_READY
    done(state, expiry(state, "p.1"))
    done(state, opening("p", 2, place="copy"))
    assert refused(state, WorkerReport("p.1", 2, finished(run))) is Refusal.STALE_TOKEN
    assert state.runs[run.id] == run


def test_a_worker_cannot_report_for_another_node():
    state, run = long_run("p", "q")
    for report in (finished(run), ExtendAttempt(run.id, attempt_of(run).token, 99_000)):
        assert refused(state, WorkerReport("q.1", 1, report)) is Refusal.STALE_TOKEN
    assert refused(state, WorkerReport("id-a", 1, finished(run))) is Refusal.STALE_SESSION
    assert state.runs[run.id] == run


def test_a_worker_reports_only_its_own_health_for_the_jobs_of_its_group():
    state = with_workers("p", "q")
    own, foreign, of_members = (
        put(state, name, workers=groups, checks=CHECKS[1:]).uid
        for name, groups in (("x", ("web",)), ("y", ("db",)), ("z", ()))
    )
    about = [(own, "p.1"), (own, "q.1"), (foreign, "p.1"), (of_members, "p.1"), (of_members, "id-a")]
    reports = tuple(HealthReport(uid, "web", subject, True, "") for uid, subject in about)
    done(state, WorkerReport("p.1", 1, ReportHealth("id-a", 1, reports)))
    assert {uid: list(results) for uid, results in state.health.items()} == {own: [("web", "p.1", "p.1")]}
    done(state, expiry(state, "p.1"))
    assert not state.health


def test_replacing_all_replicas_loses_no_slot_and_leaves_no_row_and_no_problem():
    state = with_workers("old1", "old2", ephemeral=True)
    put(state, workers=("web",))
    fired(state, NOW + 1_000)
    (run,) = state.runs.values()
    done(state, by_worker(run, replace(started(run), lost_after_ms=10_000)))
    for worker_id in tuple(state.workers):
        done(state, expiry(state, worker_id))
    assert list(state.workers) == [attempt_of(run).member]
    done(state, ExpireAttempt(run.id, attempt_of(run).token, 1))
    assert not state.workers
    done(state, opening("new", ephemeral=True))
    place(state)
    done(state, by_worker(state.runs[run.id], finished(state.runs[run.id])))
    done(state, StopSession("new.1", 1))
    done(state, expiry(state, "new.1"))
    assert outcomes(state) == {NOW + 1_000: "succeeded"}
    assert (state.workers, state.problems, state.removed_workers, state.wellness) == ({}, {}, {}, {})


def test_a_restore_keeps_the_workers_and_gives_them_the_runs_of_the_snapshot():
    snapshot, run = long_run("old")
    state = restored(snapshot, with_workers("p"))
    place(state)
    assert (list(state.workers), busy_names(state)) == (["p.1"], ["p"])
    assert state.runs[run.id].state is RunState.RUNNING
    assert violations(state) == []


def test_a_recovery_keeps_the_workers():
    state = with_workers("p")
    before = dict(state.workers)
    configure(state, Configuration((Seat("id-a", "a", "a:7400"),), recoveries=1))
    assert state.workers == before


@pytest.mark.parametrize(
    "command",
    [
        opening("p"),
        RemoveWorker("p.1"),
        WorkerReport("p.1", 1, ReportHealth("p.1", 1, ())),
        CreateToken("t", digest_of("t"), (Scope.WORKER,)),
        PutJob(definition(workers=("web",))),
    ],
)
def test_workers_need_feature_level_4(command):
    state = ClusterState()
    done(state, OpenSession(info("a", level=3), 1))
    assert refused(state, command) is Refusal.UNSUPPORTED


def test_an_old_worker_joins_and_gets_no_job_above_its_level():
    state = with_workers("p", level=3)
    run_on_workers(state)
    assert (state.level, busy_names(state)) == (LEVEL, [])
