"""`peercron doctor` reports the problems that a node has logged, as long as they matter."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import peercron
from peercron.doctor.node.logged_warnings import (
    EXPLANATIONS,
    RECENT_MS,
    REPORTED_ELSEWHERE,
    logged_findings,
    still_open,
)
from peercron.system.service_steps import JOIN_ANEW, advised, change_setting, remove
from peercron.system.telemetry.recent_warnings import LoggedProblem
from peercron.views.findings import Severity

NOW_MS = 1_800_000_000_000


def problem(event: str, *, age_ms: int = 0, is_error: bool = False, count: int = 1, **fields: str) -> LoggedProblem:
    return LoggedProblem(event, fields, is_error, count, NOW_MS - age_ms)


def test_a_refused_peer_is_explained() -> None:
    refused = problem("peer_refused", count=7, origin="b", reason="wrong {secret}")
    (finding,) = logged_findings("node a", [refused], NOW_MS)
    assert (finding.severity, finding.check, finding.where) == (Severity.WARNING, "peer_refused", "node a")
    assert finding.what == "a connection with b failed: wrong {secret} (7 times)"


@pytest.mark.parametrize(
    ("event", "age_ms", "is_found"),
    [
        ("peer_refused", RECENT_MS, True),
        ("peer_refused", RECENT_MS + 1, False),
        ("running_without_address", RECENT_MS * 100, True),
        ("import_failed", 0, False),
        ("ping_not_sent", 70_000, True),
        ("ping_not_sent", 180_000, False),
        ("beat_not_sent", 180_000, False),
        ("no_leader", 0, False),
    ],
)
def test_a_problem_is_reported_as_long_as_it_matters(event: str, age_ms: int, is_found: bool) -> None:
    assert len(list(logged_findings("node a", [problem(event, age_ms=age_ms)], NOW_MS))) == is_found


def test_an_advice_that_would_harm_a_healed_cluster_is_dropped() -> None:
    wiped = problem("peer_refused", origin="c:7400", reason=advised("its data is new", remove("c"), JOIN_ANEW))
    other, lost = problem("peer_refused", origin="c:7400", reason="wrong secret"), problem("majority_lost")
    assert still_open([wiped, other, lost], has_leader=False, absent=["c"], uses_tls=False) == [wiped, other, lost]
    assert still_open([wiped, other, lost], has_leader=True, absent=["b"], uses_tls=False) == [other]


def test_the_try_of_a_new_node_with_tls_is_no_problem_of_a_whole_cluster_without_tls() -> None:
    tried = [problem("peer_refused", origin="d", reason=advised("the peer uses TLS", change_setting("--tls")))]
    assert still_open(tried, has_leader=True, absent=[], uses_tls=False) == []
    assert still_open(tried, has_leader=True, absent=["c"], uses_tls=False) == tried
    assert still_open(tried, has_leader=True, absent=[], uses_tls=True) == tried


def test_other_errors_are_warnings_and_other_warnings_are_notes() -> None:
    problems = [problem("task_failed", is_error=True), problem("record_unreadable", reason="torn")]
    error, warning = logged_findings("node a", problems, NOW_MS)
    assert (error.severity, error.what) == (Severity.WARNING, "logged task_failed")
    assert (warning.severity, warning.what) == (Severity.NOTE, "logged record_unreadable (reason: torn)")


def test_each_event_with_an_explanation_is_logged_by_the_code() -> None:
    texts = set()
    for path in Path(peercron.__file__).parent.rglob("*.py"):
        texts.update(re.findall(r'(?m)^ +log\.\w+\(\s*"(\w+)"', path.read_text(encoding="utf-8")))
    assert set(EXPLANATIONS) <= texts
    assert texts >= REPORTED_ELSEWHERE
