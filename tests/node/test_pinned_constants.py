"""Limits and times that other tests replace by smaller ones, or do not reach.

They decide how soon a node reacts, and how much it does at once. So a change must be a decision, not an accident.
"""

from __future__ import annotations

from types import ModuleType
from typing import Any

from peercron.core.limits import MEMBERS_MAX
from peercron.execution.reconciler import health_reports, reconciler
from peercron.node import node
from peercron.node.coordination import client_leases
from peercron.node.history import history_writer as history
from peercron.node.leader import leader_requests, planner_loop
from peercron.node.membership import (
    changes,
    cluster_status,
    dead_removal,
    discovery,
    join,
    last_seen,
    member_sessions,
    non_member_requests,
    own_membership,
)
from peercron.node.python_jobs import jobs_from_modules
from peercron.node.replication import proposals
from peercron.node.slice_mode import journal, reporter, runner

EXPECTED: dict[ModuleType, dict[str, Any]] = {
    client_leases: {
        "EXPIRE_TIMEOUT_S": 2.0,
        "ENDED_PER_CHECK_MAX": 512,
        "ADOPTED_PER_CHECK_MAX": 5_000,
        "RENEWED_AT_ONCE_MAX": 1_000,
    },
    cluster_status: {"SEND_EVERY_S": 2.0},
    health_reports: {"REPORT_TIMEOUT_S": 5.0, "REPORT_PAUSE_S": 0.5},
    history: {
        "BATCH_S": 0.5,
        "RETRY_S": 30.0,
        "TRIM_EVERY_S": 600.0,
        "SETTLE_S": 2.0,
        "REST_S": 0.01,
        "ROWS_PER_REST": 500,
    },
    jobs_from_modules: {"PROPOSAL_S": 10.0, "PAUSE_S": 1.0},
    leader_requests: {"REPEAT_S": 2.0, "PAUSE_S": 0.05},
    member_sessions: {
        "OPEN_TIMEOUT_S": 2.0,
        "OPEN_PAUSE_S": 0.05,
        "EXPIRE_TIMEOUT_S": 2.0,
        "CHECKS_PER_RENEWAL": 3,
    },
    node: {"STOP_S": 5.0, "POLL_S": 0.02},
    planner_loop: {"PLAN_TIMEOUT_S": 5.0, "BUSY_PAUSE_S": 0.05, "SLOTS_GATHERED_MS": 10},
    proposals: {"CHECK_S": 0.05},
    reconciler: {
        "REPORT_TIMEOUT_S": 5.0,
        "REPORT_PAUSE_S": 0.2,
        "REFUSED_PAUSE_S": 5.0,
        "SHORT_S": 0.25,
        "SHORT_WITHOUT_ROOM_S": 0.02,
        "ENDS_GATHERED_S": 0.01,
    },
    changes: {"CHECK_S": 0.1},
    dead_removal: {"VOTERS_LEFT_MIN": 3},
    discovery: {"PATIENCE_S": 3.0, "PAUSE_S": 0.5, "ANSWER_S": 1.5, "CALLER_S": 10.0, "ASKED_MAX": 4 * MEMBERS_MAX},
    join: {"PAUSE_S": (0.1, 2.0), "REJECTED_ROUNDS_MAX": 3, "ANSWER_S": 10.0},
    last_seen: {"GAP_S_MAX": 10.0},
    non_member_requests: {"READ_BYTES": 65_536},
    own_membership: {"ADMIT_S": 5.0, "RESEAT_S": 5.0, "ANSWERED_PAUSE_S": 10.0},
    journal: {
        "KEPT_MAX": 10_000,
        "REWRITE_BYTES": 256 << 10,
        "REWRITE_FACTOR": 4,
        "PENDING_MAX": 2_000,
        "FRAME_RECORDS_MAX": 500,
    },
    reporter: {"REPORT_TIMEOUT_S": 5.0, "REPORT_PAUSE_S": 0.5},
    runner: {
        "SLEEP_S_MAX": 1.0,
        "SETTLE_S": 2.0,
        "RETRY_MS": 60_000,
        "SLOTS_PER_SEARCH": 10,
        "DECIDE_S_MAX": 0.02,
    },
}


def test_limits_and_times_are_those_that_were_chosen() -> None:
    found = {module: {name: getattr(module, name) for name in names} for module, names in EXPECTED.items()}
    assert found == EXPECTED
