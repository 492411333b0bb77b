"""Doctor: each check finds its problem, and is silent in a healthy cluster."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import PauseJob, ResumeJob
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.members import DrainMember, ExpireSession, Invite
from peercron.core.commands.message_queues import NackItems, PutItem, PutQueue, ReceiveItems
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.health_checks import Check, CommandProbe, HealthReport
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.members import Role, Seat
from peercron.core.model.policies import Concurrency, Overlap
from peercron.doctor.cluster import jobs, members, queues_and_locks
from peercron.doctor.cluster.jobs import (
    ENTRIES_EXAMINED,
    PAUSED_LONG_MS,
    UNSTARTED_IN_ROW,
    WAITS_LONG_MS,
)
from peercron.doctor.cluster.members import BEHIND_MAX, DEAD_MS, INVITED_LONG_MS
from peercron.doctor.cluster.queues_and_locks import HELD_LONG_MS, HELD_WHILE_WAITED_MS, ITEM_OLD_MS, WAITERS_MANY
from peercron.views.findings import Finding, Severity
from tests.core.builders import NOW, SECOND, cluster, done, finished, fired, job, only_run, outcomes, put
from tests.views import listed_problems

HEALTHY: dict[str, Any] = {"role": "voter", "state": "follower", "behind": 0, "version": "1", "drained": False}


def found(findings: Iterable[Finding | None]) -> dict[str, Severity]:
    return {finding.check: finding.severity for finding in findings if finding is not None}


def of_job(state: ClusterState, now_ms: int = NOW, name: str = "job") -> dict[str, Severity]:
    return found(jobs.of_job(state, job(state, name), now_ms))


def status(**changes: Any) -> dict[str, Any]:
    rows = [{**HEALTHY, "name": name} for name in ("a", "b", "c")]
    head = {"leader": "a", "voters": 3, "quorum": 2, "survives": 1, "notes": []}
    return {**head, "members": rows, **changes}


def test_a_finding_says_what_to_do() -> None:
    state = cluster("n1")
    put(state, nodes=("x",))
    (finding,) = jobs.of_job(state, job(state), NOW)
    assert finding.view == {
        "severity": "warning",
        "check": "job_nowhere",
        "where": "job default/job",
        "what": "nodes x: no node of this cluster matches, so the job never runs",
        "advice": "peercron job explain job; then give the job other nodes, or add the missing one",
    }


def test_a_healthy_job_has_no_findings() -> None:
    state = cluster("n1")
    put(state)
    for n in range(5):
        fired(state, NOW + n * SECOND + SECOND)
        done(state, finished(only_run(state)))
    assert of_job(state, NOW + 10 * SECOND) == {}


@pytest.mark.parametrize("changes", [{"nodes": ("x", "y")}, {"where": 'dc == "moon"'}])
def test_a_job_without_matching_nodes_is_reported(changes: dict[str, Any]) -> None:
    state = cluster("n1")
    put(state, **changes)
    assert of_job(state) == {"job_nowhere": Severity.WARNING}


def test_an_offline_or_drained_node_still_matches_its_job() -> None:
    state = cluster("n1", "n2")
    put(state, nodes=("n1",))
    done(state, ExpireSession("id-n1", 1))
    done(state, DrainMember("id-n1", drained=True))
    assert of_job(state) == {}


def test_an_unknown_node_among_others_is_noted() -> None:
    state = cluster("n1")
    put(state, nodes=("n1", "x"))
    assert of_job(state) == {"job_names_stranger": Severity.NOTE}


def test_a_job_that_was_paused_long_ago_is_noted() -> None:
    state = cluster("n1")
    put(state)
    done(state, PauseJob("default/job"))
    assert of_job(state, NOW + PAUSED_LONG_MS - 1) == {}
    assert of_job(state, NOW + PAUSED_LONG_MS) == {"job_paused": Severity.NOTE}


def test_a_job_without_a_filter_or_a_pause_is_healthy_however_old_it_is() -> None:
    state = cluster()
    put(state)
    assert of_job(state, NOW + 9 * PAUSED_LONG_MS) == {}, "any node can join and run the job"


def test_a_run_that_waits_long_for_a_node_is_reported() -> None:
    state = cluster("n1")
    put(state, nodes=("n1",))
    done(state, DrainMember("id-n1", drained=True))
    done(state, RunJob("default/job"))
    assert found(jobs.of_waiting(state, NOW + WAITS_LONG_MS - 1)) == {}
    assert found(jobs.of_waiting(state, NOW + WAITS_LONG_MS)) == {"run_waits": Severity.WARNING}


def test_a_run_whose_item_waits_in_a_queue_or_whose_job_is_gone_is_not_reported() -> None:
    state = cluster("n1")
    put(state, nodes=("x",))
    run_id = str(done(state, RunJob("default/job")).value)
    later_ms = NOW + WAITS_LONG_MS
    assert found(jobs.of_waiting(state, later_ms)) == {"run_waits": Severity.WARNING}
    waiting = state.runs[run_id]
    state.runs[run_id] = replace(waiting, posted="default/q")
    assert found(jobs.of_waiting(state, later_ms)) == {}
    state.runs[run_id] = replace(waiting, job_uid="gone")
    assert found(jobs.of_waiting(state, later_ms)) == {}
    del state.runs[run_id]
    assert found(jobs.of_waiting(state, later_ms)) == {}


def fail_checks(state: ClusterState, *names: str) -> None:
    for name in names:
        report = HealthReport(job(state).uid, "web", f"id-{name}", False, f"exit code 7 on {name}")
        done(state, ReportHealth(f"id-{name}", 1, (report,)))


@pytest.mark.parametrize("overlap", list(Overlap))
def test_a_job_without_a_healthy_node_is_reported_after_a_few_slots(overlap: Overlap) -> None:
    state = cluster("n1", "n2", "elsewhere")
    put(state, overlap=overlap, checks=(Check("web", CommandProbe(("true",))),), nodes=("n1", "n2"))
    fail_checks(state, "n1", "n2")
    for n in range(1, UNSTARTED_IN_ROW):
        fired(state, NOW + n * SECOND)
        assert of_job(state, NOW + n * SECOND) == {}
    fired(state, NOW + UNSTARTED_IN_ROW * SECOND)
    (finding,) = jobs.of_job(state, job(state), NOW + UNSTARTED_IN_ROW * SECOND)
    assert (finding.severity, finding.check, finding.where) == (Severity.WARNING, "slots_unstarted", "job default/job")
    assert finding.what == (
        "the last 3 slots were not started, because no node can run the job: "
        "n1: check web: exit code 7 on n1; 1 more node cannot run it either"
    )
    later_ms = NOW + 3 * SECOND + WAITS_LONG_MS
    assert (of_job(state, later_ms), set(found(jobs.of_waiting(state, later_ms)))) == ({}, {"run_waits"})


def test_the_count_of_many_unstarted_slots_is_a_minimum() -> None:
    state = cluster("n1")
    put(state, checks=(Check("web", CommandProbe(("true",))),))
    fail_checks(state, "n1")
    for n in range(1, ENTRIES_EXAMINED + 10):
        fired(state, NOW + n * SECOND)
    (finding,) = jobs.of_job(state, job(state), NOW + 60 * SECOND)
    assert finding.what.startswith("the last 51 or more slots were not started")


def test_busy_nodes_and_a_past_pause_are_not_reported() -> None:
    state = cluster("n1")
    put(state, overlap=Overlap.ALLOW, concurrency=Concurrency(per_node=1))
    for n in range(1, 6):
        fired(state, NOW + n * SECOND)
    assert len(state.unplaced) == 4
    assert of_job(state, NOW + 6 * SECOND) == {}
    state = cluster("n1")
    put(state, checks=(Check("web", CommandProbe(("true",))),))
    done(state, PauseJob("default/job"))
    done(state, ResumeJob("default/job"), NOW + 5 * SECOND)
    fired(state, *[NOW + n * SECOND for n in range(1, 7)])
    assert list(outcomes(state).values()) == ["skipped"] * 5
    assert len(state.unplaced) == 1
    assert of_job(state, NOW + 6 * SECOND) == {}


def test_a_run_that_waits_for_a_lock_is_noted() -> None:
    state = cluster("n1")
    done(state, AcquireLock("default", "db", Claim("me", 10 * SECOND, "r"), wait=False))
    put(state, lock="default/db")
    done(state, RunJob("default/job"))
    assert found(jobs.of_waiting(state, NOW + WAITS_LONG_MS)) == {"run_waits": Severity.NOTE}


def test_an_old_item_is_reported_and_a_delayed_one_is_not() -> None:
    state = cluster("n1")
    done(state, PutItem("default", "mail", b"1", delay_ms=10 * ITEM_OLD_MS))
    assert found(queues_and_locks.of_queues(state, NOW + ITEM_OLD_MS)) == {}
    done(state, PutItem("default", "mail", b"2"))
    assert found(queues_and_locks.of_queues(state, NOW + ITEM_OLD_MS - 1)) == {}
    assert found(queues_and_locks.of_queues(state, NOW + ITEM_OLD_MS)) == {"queue_old": Severity.WARNING}


def test_an_item_that_is_processed_for_long_is_not_reported() -> None:
    state = cluster("n1")
    done(state, PutItem("default", "mail", b"1"))
    done(state, ReceiveItems("default", "mail"))
    assert found(queues_and_locks.of_queues(state, NOW + ITEM_OLD_MS)) == {}


def test_dead_letters_are_reported_for_their_original_queue() -> None:
    state = cluster("n1")
    done(state, PutQueue("default", "mail", 10 * SECOND, 1, ""))
    item = done(state, PutItem("default", "mail", b"1")).value
    token = done(state, ReceiveItems("default", "mail")).index
    done(state, NackItems(token, (item,), reason="no such address"))
    assert found(queues_and_locks.of_queues(state, NOW + 10 * ITEM_OLD_MS)) == {}
    (finding,) = listed_problems.findings(state)
    assert (finding.check, finding.where) == ("dead_letters", "queue default/mail")
    assert finding.what == "1 item in the dead-letter queue; the last one: no such address"


def _locked(waiters: int) -> ClusterState:
    state = cluster("n1")
    for n in range(waiters + 1):
        claim = Claim(f"n1/{n}/main", 30 * SECOND, f"r{n}")
        done(state, AcquireLock("default", "db", claim, wait=True, member="id-n1", session=1))
    return state


def test_a_long_held_lock_is_reported_sooner_if_others_wait() -> None:
    assert found(queues_and_locks.of_lock(_locked(0), "default/db", NOW + HELD_WHILE_WAITED_MS)) == {}
    assert found(queues_and_locks.of_lock(_locked(0), "default/db", NOW + HELD_LONG_MS)) == {"lock_held": Severity.NOTE}
    contended = _locked(1)
    assert found(queues_and_locks.of_lock(contended, "default/db", NOW + HELD_WHILE_WAITED_MS - 1)) == {}
    assert found(queues_and_locks.of_lock(contended, "default/db", NOW + HELD_WHILE_WAITED_MS)) == {
        "lock_held": Severity.WARNING
    }


def test_holders_may_come_and_go_during_the_search() -> None:
    state = cluster("n1")
    asked = [
        AcquireLock("default", "db", Claim(f"n1/{n}/main", 30 * SECOND, f"r{n}"), True, LockKind.SEMAPHORE, 9)
        for n in range(4)
    ]
    for command in asked[:3]:
        done(state, command)
    findings = queues_and_locks.of_lock(state, "default/db", NOW + HELD_LONG_MS)
    assert next(findings).check == "lock_held"
    done(state, asked[3])
    assert len(list(findings)) == 2


def test_a_long_lock_queue_is_reported() -> None:
    assert found(queues_and_locks.of_lock(_locked(WAITERS_MANY - 1), "default/db", NOW)) == {}
    assert found(queues_and_locks.of_lock(_locked(WAITERS_MANY), "default/db", NOW)) == {"lock_line": Severity.WARNING}


def test_a_healthy_cluster_has_no_findings() -> None:
    state = cluster("a", "b", "c")
    assert found(members.of_cluster(status(), state)) == {}
    assert found(members.of_members(status(), state, NOW)) == {}


def test_the_wait_for_workers_after_a_recovery_is_a_warning() -> None:
    state = cluster("a", "b", "c")
    state.awaited_grace_ms = 1
    (finding,) = members.of_cluster(status(), state)
    assert (finding.severity, finding.check) == (Severity.WARNING, "workers_awaited")


def test_a_missing_leader_is_critical() -> None:
    node_status = status(
        leader=None, survives=0, notes=["no leader: this node reaches 1 of 3 voters"], note_codes=["no_leader"]
    )
    (finding,) = members.of_cluster(node_status, cluster("a"))
    assert (finding.severity, finding.check) == (Severity.CRITICAL, "no_leader")
    assert finding.what == "no leader: this node reaches 1 of 3 voters"


def test_a_cluster_without_a_spare_voter_is_reported() -> None:
    assert found(members.of_cluster(status(survives=0), cluster("a"))) == {"no_spare": Severity.WARNING}


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        (("voter",), {"one_voter": Severity.NOTE}),
        (("voter", "voter"), {"two_voters": Severity.WARNING}),
        (("voter", "witness"), {"two_voters": Severity.WARNING}),
        (("voter", "voter", "witness"), {}),
        (("voter", "voter", "voter", "voter"), {"even_voters": Severity.NOTE}),
        (("voter", "voter", "voter", "learner"), {}),
    ],
)
def test_a_bad_number_of_voters_is_reported(roles: tuple[str, ...], expected: dict[str, Severity]) -> None:
    rows = [{**HEALTHY, "name": str(n), "role": role} for n, role in enumerate(roles)]
    voters = sum(role in members.VOTING for role in roles)
    node_status = status(members=rows, voters=voters, survives=(voters - 1) // 2, quorum=voters // 2 + 1)
    assert found(members.of_cluster(node_status, cluster("a"))) == expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"state": "unreachable", "silent_ms": DEAD_MS}, {"member_dead": Severity.CRITICAL}),
        ({"state": "unreachable", "silent_ms": DEAD_MS - 1}, {"member_unreachable": Severity.WARNING}),
        ({"state": "connected"}, {"member_silent": Severity.WARNING}),
        ({"state": "halted"}, {"member_halted": Severity.CRITICAL}),
        ({"behind": BEHIND_MAX}, {}),
        ({"behind": BEHIND_MAX + 1}, {"member_behind": Severity.WARNING}),
        ({"drained": True, "running": 2}, {"member_drained": Severity.NOTE}),
        ({"drained": True, "running": 0}, {"member_drained": Severity.WARNING}),
        ({"state": "invited"}, {}),
    ],
)
def test_a_member_in_a_bad_state_is_reported(changes: dict[str, Any], expected: dict[str, Severity]) -> None:
    node_status = status(members=[{**HEALTHY, "name": "a", **changes}])
    assert found(members.of_members(node_status, cluster("a"), NOW)) == expected


def test_without_a_leader_no_member_is_said_to_hang() -> None:
    node_status = status(leader=None, members=[{**HEALTHY, "name": "a", "state": "connected"}])
    assert found(members.of_members(node_status, cluster("a"), NOW)) == {}


def test_findings_on_members_say_what_is_known() -> None:
    state = cluster("a")
    whats = []
    for changes in (
        {"state": "unreachable"},
        {"state": "unreachable", "silent_ms": 9 * SECOND},
        {"behind": None, "drained": True, "running": None},
        {"drained": True, "running": 1},
    ):
        node_status = status(members=[{**HEALTHY, "name": "a", **changes}])
        whats += [finding.what for finding in members.of_members(node_status, state, NOW)]
    assert whats == [
        "unreachable",
        "no contact for 9s",
        "drained, and nothing runs there",
        "drained, with 1 attempt still running there",
    ]


def test_two_voters_need_a_witness_and_a_voter_with_a_witness_another_voter() -> None:
    advice = []
    for role in ("voter", "witness"):
        rows = [{**HEALTHY, "name": "a"}, {**HEALTHY, "name": "b", "role": role}]
        (finding,) = members.of_cluster(status(members=rows, voters=2, survives=0), cluster("a"))
        advice.append(finding.advice)
    assert advice == [
        "add a witness, for which any small machine is enough: peercron member add HOST:PORT --role witness",
        "peercron member add HOST:PORT",
    ]


def test_removed_and_invited_members_do_not_count_as_voters() -> None:
    gone = [{**HEALTHY, "name": name, "state": name} for name in ("invited", "removed")]
    assert found(members.of_cluster(status(members=[*status()["members"], *gone]), cluster("a"))) == {}


def test_the_member_that_keeps_the_cluster_at_an_old_level_is_named() -> None:
    state = cluster("a")
    state.seats = {"id-a": Seat("id-a", "a", "a:1"), "id-b": Seat("id-b", "b", "b:1")}
    assert found(members.of_cluster(status(), state)) == {}, "the cluster already has the newest level"
    state.level = LEVEL - 1
    (finding,) = members.of_cluster(status(), state)
    assert finding.what.startswith(f"the cluster stays at feature level {LEVEL - 1} instead of {LEVEL}: b")


def test_an_old_invitation_is_noted() -> None:
    state = cluster("a")
    done(state, Invite("d:7400", Role.VOTER, "d"))
    assert found(members.of_members(status(), state, NOW + INVITED_LONG_MS - 1)) == {}
    assert found(members.of_members(status(), state, NOW + INVITED_LONG_MS)) == {"invited_long": Severity.NOTE}


def test_mixed_versions_and_a_level_that_is_behind_are_noted() -> None:
    state = cluster("a", "b", "c")
    rows = [{**HEALTHY, "name": "a"}, {**HEALTHY, "name": "b", "version": "2"}]
    assert found(members.of_cluster(status(members=rows, voters=3), state))["versions_mixed"] is Severity.NOTE
    state.level = LEVEL - 1
    assert "level_behind" not in found(members.of_cluster(status(), state)), "all members support the newest level"
    old = state.members["id-a"]
    state.members["id-a"] = replace(old, info=replace(old.info, level=LEVEL - 1))
    assert found(members.of_cluster(status(), state)) == {"level_behind": Severity.NOTE}


def test_a_paused_cluster_is_reported() -> None:
    state = cluster("a")
    done(state, PauseCluster())
    assert found(members.of_cluster(status(), state)) == {"cluster_paused": Severity.WARNING}
