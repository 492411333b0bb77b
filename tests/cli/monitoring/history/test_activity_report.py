"""The command `peercron report`."""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from peercron.cli.monitoring.history import activity_report
from peercron.core.apply.slots.ledger import record_slot, run_id_of_slot
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from peercron.core.model.runs import RunState
from peercron.core.reasons import coded
from tests.cli.conftest import Shell
from tests.cli.monitoring.history.test_past_runs import end_run
from tests.http_api.conftest import NOW_MS

SINCE = ("--since", "2027-01-14")


def test_a_report_without_problems_is_one_line(shell: Shell) -> None:
    shell.ok("job", "add", "a", "--shell", "true")
    end_run(shell, "a")
    (line,) = shell.ok("report", *SINCE).splitlines()
    assert "1 run of 1 job: 1 succeeded." in line


def test_a_report_names_each_problem_with_the_command_that_repairs_it(shell: Shell) -> None:
    """One step of a flow failed, one slot was skipped because the cluster had no leader, and one node is lost."""
    for name, more in (("extract", ()), ("load", ("--after", "extract")), ("backup", ())):
        shell.ok("job", "add", name, "--shell", "true", *more)
    failed = end_run(shell, "extract", 1)
    state = shell.node.state
    uid = state.job_uids["default/backup"]
    why = coded("and", coded("no_leader"), coded("misfire_skip"))
    record_slot(state, uid, run_id_of_slot(uid, NOW_MS), NOW_MS, RunState.SKIPPED, why)
    lost = MemberInfo("id-n2", "n2", "n2:7400", "n2:8400", level=LEVEL)
    shell.node_does(shell.node.do(OpenSession(lost, 1)))
    shell.node_does(shell.node.do(ExpireSession("id-n2", 1)))

    result = shell("report", *SINCE)
    assert result.exit_code == 5
    lines = {line.split()[0]: line for line in result.stdout.splitlines()[2:]}
    assert "exit code 1: the end (on n1)" in lines["extract"]
    assert lines["extract"].endswith(f"peercron flow retry {failed}")
    assert "the cluster had no leader" in lines["backup"]
    assert lines["backup"].endswith(f"peercron run retry {uid}/{NOW_MS}")
    assert "peercron member remove n2" in lines["n2"]
    assert "load" not in lines, "load was skipped because extract failed"

    shell.ok("flow", "retry", failed)
    shell.ok("run", "retry", f"{uid}/{NOW_MS}")
    for run_id in shell.ok("run", "list", "--state", "running", "-o", "name").split():
        shell.node_does(shell.node.finish_attempt(run_id))
    for run_id in shell.ok("run", "list", "--state", "running", "-o", "name").split():
        shell.node_does(shell.node.finish_attempt(run_id))
    shell.node_does(shell.node.do(OpenSession(lost, 2)))
    result = shell("report", *SINCE)
    assert result.exit_code == 0, result.output


@pytest.fixture
def _berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("_berlin")
def test_last_evening_began_before_the_clocks_changed_in_the_night() -> None:
    now = datetime.fromisoformat("2026-10-25T08:00:00+01:00")
    evening = activity_report._yesterday_evening(now)
    assert evening.isoformat() == "2026-10-24T18:00:00+02:00"
    assert activity_report.local_text(evening.isoformat(), now) == "18:00"


def test_a_report_names_the_jobs_that_fail_with_the_same_error(shell: Shell) -> None:
    for name, line in (("a", "error: no login"), ("b", "disk full"), ("c", "error: no login")):
        shell.ok("job", "add", name, "--shell", "true")
        run_id = shell.json("job", "run", name)["id"]
        shell.node_does(shell.node.finish_attempt(run_id, line, 1))
    shared = [line for line in shell("report", *SINCE).output.splitlines() if "same error" in line]
    assert shared == ["2 jobs (a, c) fail with the same error: error: no login"]
    assert "exit code 1: disk full" in shell("alert", "list").stdout


def test_all_counts_have_one_format() -> None:
    answer = {"counts": {"running": 0, "skipped": 1_555}, "jobs": 1, "since": "2027-01-15T00:00:00.000Z"}
    assert activity_report._summary(answer, datetime(2027, 1, 15, tzinfo=UTC)).endswith(
        "1,555 runs of 1 job: 1,555 skipped."
    )


def test_the_first_line_does_not_pass_an_incomplete_history_off_as_whole() -> None:
    answer = {"counts": {"running": 0, "succeeded": 2}, "jobs": 1, "since": "2027-01-15T00:00:00.000Z"}
    gap = {"from": None, "to": "2027-01-15T01:00:00.000Z", "why": "this node cannot write its history"}
    assert activity_report._summary(answer | {"missing": [gap]}, datetime(2027, 1, 15, tzinfo=UTC)).endswith(
        "2 runs of 1 job: 2 succeeded; other runs may be missing."
    )
