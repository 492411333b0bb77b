"""A report for another node, or a malformed one, never enters the log. A flood from one worker delays no other."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.command_result import Done
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import ExpireSession, StopSession
from peercron.core.commands.runs import NEVER_STARTED, AttemptFinished, AttemptStarted, ExtendAttempt
from peercron.core.limits import CLOCK_BOUND_MS, OUTPUT_TAIL_BYTES_MAX, REASON_LENGTH_MAX, RESULT_BYTES_MAX
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, CommandProbe, FileProbe, HealthReport
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.model.watched_files import FileIdentity
from peercron.core.queries.runs.lookups import find_run
from peercron.formats.wire.worker_messages import REPORTS_IN_FLIGHT_MAX, Answer
from peercron.node.workers.report_checks import check_report
from tests.node.workers.scripted_workers import DB_TOKEN, job_of

# The end of a simulation leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
SUCCEEDED = AttemptState.SUCCEEDED


def test_reports_for_others_and_repeated_ones_enter_no_log(single) -> None:
    owner = single.join("owner")
    run_id, token = single.assign(owner)
    now_ms, member = single.state.now_ms, single.leader.node.sessions.identity
    single.verdict(owner, AttemptStarted(run_id, token, now_ms, 10_000))
    other = single.join("other")
    entries = single.entries
    for line, report, code in (
        (other, AttemptFinished(run_id, token, SUCCEEDED, now_ms), "stale_token"),
        (other, AttemptStarted(run_id, token, now_ms), "stale_token"),
        (other, ExtendAttempt(run_id, token, 60_000), "stale_token"),
        (other, StopSession("owner.01", 1), "invalid"),
        (other, ExpireSession(member.member, member.session), "invalid"),
        (other, ReportHealth("owner.01", 1, ()), "invalid"),
        (other, ReportHealth("other.01", 1, (HealthReport("job", "up", "owner.01", False),)), "invalid"),
        (owner, AttemptFinished(run_id, token - 1, SUCCEEDED, now_ms), "stale_token"),
        (owner, AttemptFinished(f"{run_id}#²", token, SUCCEEDED, now_ms), "stale_token"),
        (owner, AttemptFinished("#" * 5_000, token, SUCCEEDED, now_ms), "stale_token"),
        (owner, ExtendAttempt(run_id, token, 2**62), "invalid"),
    ):
        assert single.verdict(line, report).code == code, report
    assert isinstance(single.verdict(owner, AttemptStarted(run_id, token, now_ms)), Done)
    assert single.verdict(owner, ExtendAttempt(run_id, token, 5_000)).value == 10_000
    assert single.verdict(owner, AttemptStarted("not known here yet", 2**40, now_ms)) is None
    assert single.entries == entries
    assert single.verdict(owner, ExtendAttempt(run_id, token, 30_000)).value == 30_000


def test_a_malformed_end_becomes_a_failure_and_a_wrong_clock_does_not(single) -> None:
    line = single.join("w")
    run_id, token = single.assign(line)
    now_ms = single.state.now_ms
    good = AttemptFinished(run_id, token, SUCCEEDED, now_ms, 0, started_ms=now_ms, result='{"rows":5}', cpu_ms=7)

    def checked(**changes):
        return check_report(single.state, "w.01", 1, replace(good, **changes), now_ms).report

    assert checked() == good
    assert checked(started_ms=NEVER_STARTED).started_ms == NEVER_STARTED
    too_long = '{"a":"' + "x" * RESULT_BYTES_MAX + '"}'
    results = ("[1]", "a=b", "{", '{"a":NaN}', '{"a":"\\ud800"}', '{"a":' * 3_000, too_long)
    for changes in (
        *({"result": result} for result in results),
        *({name: value} for name in ("finished_ms", "started_ms", "cpu_ms", "peak_bytes") for value in (-2, 2**63)),
        {"exit_code": 2**63},
        {"outcome": AttemptState.STARTED},
    ):
        failed = checked(**changes)
        assert failed == AttemptFinished(run_id, token, AttemptState.FAILED, now_ms, reason=failed.reason), changes
        assert "malformed end" in failed.reason
    skewed = checked(started_ms=1, finished_ms=2 * now_ms)
    assert (skewed.outcome, skewed.finished_ms) == (SUCCEEDED, now_ms + CLOCK_BOUND_MS)
    assert skewed.started_ms >= now_ms - 2 * CLOCK_BOUND_MS
    long = checked(reason="r" * 9_000, output_tail="t" * 9_000)
    assert (len(long.reason), len(long.output_tail)) == (REASON_LENGTH_MAX, OUTPUT_TAIL_BYTES_MAX)
    single.verdict(line, replace(good, result="not JSON"))
    assert find_run(single.state, run_id).state == "failed"


def test_a_late_result_is_noted_once(single) -> None:
    run_id, token = single.assign(single.join("w"))
    line, end = single.join("w", session=2), AttemptFinished(run_id, token, SUCCEEDED, single.state.now_ms)
    assert single.verdict(line, end).code == "stale_token"
    assert find_run(single.state, run_id).attempts[0].note
    entries = single.entries
    assert single.verdict(line, end).code == "stale_token"
    assert single.entries == entries


def test_only_news_about_the_checks_of_the_workers_group_are_proposed(single) -> None:
    single.join("w")
    single.join("d", token=DB_TOKEN)
    single.put_job(job_of(checks=(Check("up", CommandProbe(("true",))),)))
    (uid,) = single.state.jobs

    def checked(name, *checks):
        reports = tuple(HealthReport(uid, check, f"{name}.01", False, "x" * 9_000) for check in checks)
        return check_report(single.state, f"{name}.01", 1, ReportHealth(f"{name}.01", 1, reports), 0)

    assert [(each.check, len(each.detail)) for each in checked("w", "up", "none").report.reports] == [("up", 200)]
    assert isinstance(checked("d", "up"), Done)
    assert checked("w", *["up"] * 65).code == "limit"
    single.do(checked("w", "up"))
    assert isinstance(checked("w", "up"), Done)


def test_the_identity_of_a_file_is_proposed_within_its_limit(single) -> None:
    single.join("w")
    single.put_job(job_of(trigger=ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/in")))))
    (uid,) = single.state.jobs
    report = HealthReport(uid, TRIGGER_CHECK, "w.01", True, file=FileIdentity(tuple(range(9_000)), 5))
    checked = check_report(single.state, "w.01", 1, ReportHealth("w.01", 1, (report,)), 0)
    assert checked.report.reports[0].file == FileIdentity((0, 1, 2, 3), 5)


def test_a_flood_of_reports_is_read_slowly_and_delays_no_other_worker(voters) -> None:
    flood, other = voters.join("flood"), voters.join("other")
    flooded, own = (voters.assign(line, job_of(n, nodes=(n,))) for line, n in ((flood, "flood"), (other, "other")))
    voters.verdict(flood, AttemptStarted(*flooded, voters.state.now_ms))
    node = voters.followers[0].node
    for n in range(5_000):
        flood.report(ExtendAttempt(*flooded, n + 1))
    number = other.report(AttemptStarted(*own, voters.state.now_ms))
    while not other.all(Answer):
        voters.run(0.005)
        assert len(node.proposals) <= REPORTS_IN_FLIGHT_MAX + 1
    assert (other.got[-1].number, type(other.got[-1].verdict)) == (number, Done)
    assert len(flood.all(Answer)) < 1_000


def test_the_result_of_a_call_may_be_any_json_but_nothing_else(single, monkeypatch) -> None:
    monkeypatch.setattr("peercron.node.workers.report_checks.reports_any_value", lambda state, run: True)
    run_id, token = single.assign(single.join("w"))
    now_ms = single.state.now_ms

    def outcome(result):
        end = AttemptFinished(run_id, token, SUCCEEDED, now_ms, result=result)
        return check_report(single.state, "w.01", 1, end, now_ms).report.outcome

    assert {outcome(each) for each in ("null", '"text"', "[1]", '{"a":1}')} == {SUCCEEDED}
    too_long = '"' + "x" * RESULT_BYTES_MAX + '"'
    assert {outcome(each) for each in ("NaN", "a=b", "[" * 9_000, too_long)} == {AttemptState.FAILED}


def test_the_result_of_a_python_step_may_be_any_json(single) -> None:
    run_id, token = single.assign(single.join("w"), job_of(task=ClassTask("jobs:count")))
    end = AttemptFinished(run_id, token, SUCCEEDED, single.state.now_ms, result="[1]")
    assert check_report(single.state, "w.01", 1, end, single.state.now_ms).report.result == "[1]"


@pytest.mark.parametrize(("keys", "most_ms"), [({"lost_after_ms": 7_000}, 7_000), ({}, 300_000)])
def test_a_worker_gets_no_longer_lost_after_than_its_job_has(single, keys, most_ms) -> None:
    line = single.join("w")
    run_id, token = single.assign(line, job_of(**keys))
    single.verdict(line, AttemptStarted(run_id, token, single.state.now_ms, 86_400_000))
    assert single.state.runs[run_id].live_attempt.lost_after_ms == most_ms
    entries = single.entries
    assert (single.verdict(line, ExtendAttempt(run_id, token, 86_400_000)).value, single.entries) == (most_ms, entries)
