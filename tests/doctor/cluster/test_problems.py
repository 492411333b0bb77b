"""The list of problems as findings of the doctor."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.runs import RunJob
from peercron.core.limits import GAP_SLOTS_MAX
from peercron.core.model.alerts import OpenAlert, ProblemKind, problem_id
from peercron.core.model.policies import Misfire
from peercron.core.model.problem_kinds import KINDS
from peercron.core.model.runs import AttemptState
from peercron.doctor.cluster.problems import finding_of
from peercron.views.findings import Severity
from peercron.views.problems.problem import ListedProblem
from tests.core.builders import HOUR, NOW, SECOND, cluster, done, finished, fired, only_run, put
from tests.views.listed_problems import findings, listed, run_slots, troubles_of


def alerted(kind: ProblemKind, subject: str = "default/job", **more):
    state = cluster("a", "b")
    put(state)
    state.problems[problem_id(kind, subject)] = OpenAlert(kind, subject, NOW, NOW, 1, reason="why", **more)
    return state


def test_each_kind_of_alert_has_a_check_unless_the_doctor_finds_it_by_itself() -> None:
    assert {kind for kind in ProblemKind if not KINDS[kind].check} == {
        ProblemKind.NO_LEADER,
        ProblemKind.NOT_PLANNING,
        ProblemKind.NO_SPARE,
    }


def test_a_job_that_fails_is_reported_with_its_error_line_until_it_succeeds() -> None:
    state = cluster("a")
    put(state)
    run_slots(state, "x")
    (finding,) = findings(state)
    assert (finding.check, finding.what) == ("job_fails", "a run failed: exit code 1")
    assert (finding.view["last_line"], finding.view["repair"]["command"]) == ("fatal: no disk", finding.advice)
    fired(state, NOW + 2 * SECOND)
    done(state, finished(only_run(state), AttemptState.TIMED_OUT, reason="timed out after 50 s"))
    done(state, PauseJob("default/job"))
    fired(state, NOW + 3 * SECOND)
    assert [each.what for each in findings(state)] == ["2 runs did not succeed; the last one timed out after 50 s"]


def test_slots_that_are_undone_after_a_later_success_are_a_note() -> None:
    state = cluster("a")
    put(state)
    run_slots(state, "xx.")
    (finding,) = findings(state, troubles=troubles_of(state))
    assert (finding.severity, finding.check, finding.repair.kind) == (Severity.NOTE, "slots_undone", "backfill")


def test_all_slots_that_were_missed_since_the_last_success_are_counted() -> None:
    state = cluster("a")
    put(state, misfire=Misfire(window_ms=SECOND))
    fired(state, NOW + SECOND, now_ms=NOW + HOUR, leaderless_through_ms=NOW + HOUR)
    (finding,) = findings(state, NOW + HOUR)
    assert finding.what.startswith("1 slot was missed, the first 0s ago; the last one: the cluster had no leader when")
    fired(state, NOW + 2 * SECOND, now_ms=NOW + 2 * HOUR)
    (finding,) = findings(state, NOW + 2 * HOUR)
    assert (finding.check, finding.what[:40]) == ("slots_missed", "2 slots were missed, the first 1h 0m ago")


def test_the_age_of_an_alert_is_not_given_for_slots_that_were_missed_before_it() -> None:
    state = cluster("a")
    put(state, misfire=Misfire(window_ms=SECOND))
    fired(state, NOW + SECOND, now_ms=NOW + HOUR)
    (problem,) = listed(state, NOW + HOUR)
    finding = finding_of(state, problem._replace(times=2), 0, NOW + HOUR)  # the history knows of an earlier slot
    assert finding.what.startswith("2 slots were missed; the last one")


@pytest.mark.parametrize("times", [GAP_SLOTS_MAX, GAP_SLOTS_MAX + 1])
def test_the_count_of_a_long_gap_is_not_given_as_exact(times: int) -> None:
    problem = ListedProblem(ProblemKind.MISSED.value, "default/x", NOW, NOW, "", times=times)
    assert ("earlier slots may be missed too" in problem.with_notes("")) == (times > GAP_SLOTS_MAX)


@pytest.mark.parametrize(
    ("kind", "run_id", "check", "advice"),
    [
        (ProblemKind.LATE, "1/5", "run_late", "job explain job"),
        (ProblemKind.LONG, "1/5", "run_long", "run show 1/5"),
        (ProblemKind.NO_SUCCESS, "", "job_without_success", "job explain job"),
        (ProblemKind.FLAPPING, "1/5", "job_flapping", "run show 1/5"),
        (ProblemKind.FLOW_LATE, "1/5", "flow_late", "flow show 1/5"),
    ],
)
def test_a_broken_expectation_is_reported_with_its_age(kind: ProblemKind, run_id: str, check: str, advice: str) -> None:
    (finding,) = findings(alerted(kind, run_id=run_id), NOW + HOUR)
    assert (finding.check, finding.where, finding.advice) == (check, "job default/job", f"peercron {advice}")
    assert finding.what == "why, first noticed 1h 0m ago"


def test_a_node_reports_the_problems_that_other_nodes_found_on_their_hosts() -> None:
    assert findings(alerted(ProblemKind.DISK, "a")) == []
    (finding,) = findings(alerted(ProblemKind.DISK, "b"))
    assert (finding.check, finding.where) == ("disk_full", "node b")
    assert finding.advice == "run `peercron doctor --addr` with the address of b"


def test_a_failure_whose_slot_runs_again_has_no_repair() -> None:
    state = cluster("a")
    put(state)
    (run_id,) = run_slots(state, "x")
    done(state, RunJob("default/job", again=run_id))
    assert [(each.repair, each.advice) for each in findings(state)] == [(None, "wait for the run that repairs it")]
