"""A message says what a person needs at night, and nothing that misleads."""

from __future__ import annotations

import re
from urllib.parse import quote

import pytest

from peercron.alerts.details import Context, Details
from peercron.alerts.message import Message, message_of
from peercron.alerts.services import webhook
from peercron.alerts.wording import title_of
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.runs import RunJob
from peercron.core.model.alerts import ChannelKind, Notice, NoticeKind, OpenAlert, ProblemKind
from peercron.core.model.policies import Expect, Notify
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.triggers import CronTrigger, ManualTrigger
from peercron.core.reasons import coded, words
from peercron.core.row_copies import replace
from tests.core.builders import HOUR, NOW, cluster, done, finished, only_run, place, put

URL = "https://cron.example"
KEY = "default/backup"


def running(**definition) -> tuple[ClusterState, Run]:
    state = cluster("a")
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    put(state, "backup", trigger=ManualTrigger(), notify=Notify(("ops",)), **definition)
    done(state, RunJob(KEY))
    place(state)
    run = only_run(state, "backup")
    state.runs[run.id] = run = replace(run, attempts=(replace(run.attempts[0], started_ms=NOW),))
    return state, run


def notice(what: str, kind: str, why: str = "", subject: str = KEY, **more) -> Notice:
    return Notice(NoticeKind(what), replace(OpenAlert(ProblemKind(kind), subject, NOW, NOW, 1), **more), NOW, why)


def told(state: ClusterState, *notices: Notice, after_ms: int = 0) -> Message:
    return message_of(state, "prod", "ops", dict(enumerate(notices)), context=Context(URL, NOW + after_ms))


@pytest.mark.parametrize(
    ("of_channel", "of_jobs", "teams", "expected"),
    [
        ("", ["Europe/Berlin"], (), "Europe/Berlin"),
        ("", ["Europe/Berlin", "Europe/Berlin"], (), "Europe/Berlin"),
        ("", ["Europe/Berlin", "Asia/Tokyo"], (), "UTC"),
        ("", ["Europe/Berlin"], ("other",), "UTC"),
        ("Asia/Tokyo", ["Europe/Berlin"], (), "Asia/Tokyo"),
    ],
)
def test_a_message_has_one_time_zone(of_channel, of_jobs, teams, expected) -> None:
    state, notices = cluster("a"), {}
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org", timezone=of_channel))
    for n, zone in enumerate(of_jobs):
        put(state, f"j{n}", trigger=CronTrigger("0 2 * * *", zone))
        done(state, RunJob(f"default/j{n}"))
        about = {"run_id": only_run(state, f"j{n}").id, "reason": coded("no_partner", "load", NOW)}
        notices[n] = notice("opened", "failed", subject=f"default/j{n}", **about)
    message = message_of(state, "prod", "ops", notices, context=Context(teams=frozenset(teams)))
    texts = [message.text, *(subject.line for subject in message.subjects)]
    assert set(re.findall(r"\d\d:\d\d (\w+/\w+|UTC)", "\n".join(texts))) == {expected}


def test_the_message_about_a_step_has_the_time_zone_of_its_flow() -> None:
    state, _ = running()
    put(state, "first", trigger=CronTrigger("0 2 * * *", "Asia/Tokyo"))
    put(state, "step", trigger=ManualTrigger(), after=("default/first",))
    assert "Asia/Tokyo" in told(state, notice("opened", "failed", subject="default/step")).text


@pytest.mark.parametrize("kind", ProblemKind)
def test_only_an_all_clear_says_well(kind: ProblemKind) -> None:
    for what in set(NoticeKind) - {NoticeKind.RECOVERED}:
        assert "well" not in title_of(notice(what, kind, coded("over_paused")))
    assert title_of(notice("ended", kind, coded("over_paused"))).endswith(f" closed: {words(coded('over_paused'))}")


def test_a_run_that_took_long_and_timed_out_is_a_failure_with_its_limit_its_output_and_a_link() -> None:
    state, run = running(timeout_ms=HOUR, expect=Expect(end_ms=HOUR // 2))
    output = 'Traceback (most recent call last):\n  File "b.py", line 1\nOSError: disk full\n'
    done(state, replace(finished(run, AttemptState.TIMED_OUT), output_tail=output, finished_ms=NOW + HOUR), NOW + HOUR)
    long = notice("opened", "long", run_id=run.id)
    found = told(state, long, notice("opened", "failed", run_id=run.id), replace(long, kind=NoticeKind.RECOVERED))
    assert found.title == "[prod] job backup failed"
    assert "well" not in found.text
    assert "\nthe run took 1h 0m; the limit is 1h (timeout)\n" in found.text
    assert "error:" not in found.text, "the output of a run that was stopped need not be an error"
    assert "\nlast output: OSError: disk full\n" in found.subjects[0].text(with_output=False)
    assert found.url == f"{URL}/#/run/{quote(run.id, safe='')}"
    assert f"\n{found.url}\n" in found.text


@pytest.mark.parametrize(
    ("kind", "line"),
    [
        ("long", "the run has not ended 3h 0m after it was due; the limit is 2h (expect.end)"),
        ("late", "the run started 0s after it was due; the limit is 1h (expect.start)"),
        ("no_success", "no success for at least 1d 5h; the limit is 1d2h (expect.success)"),
        ("stalled", "the run has been running for 3h 0m, and has no timeout"),
    ],
)
def test_a_message_has_the_time_that_has_passed_and_the_limit(kind: str, line: str) -> None:
    state, run = running(expect=Expect(HOUR, 2 * HOUR, 26 * HOUR))
    assert line in told(state, notice("opened", kind, run_id=run.id), after_ms=3 * HOUR).text.splitlines()


def test_an_all_clear_that_has_waited_is_none_if_the_job_fails_again() -> None:
    state, run = running()
    over = notice("recovered", "failed")
    assert told(state, over).title == "[prod] job backup is well again"
    assert "well" not in told(state, over, notice("opened", "missed")).text
    done(state, finished(run, AttemptState.FAILED))
    assert told(state, over).title.endswith("alert about a failure closed: its cause is gone; still open: failed")


def test_a_problem_that_came_and_went_often_is_described_once() -> None:
    state, _ = running()
    found = told(state, *[notice(what, "failed") for _ in range(50) for what in ("opened", "recovered")])
    assert found.title == "[prod] job backup failed, but is well again"
    assert (found.text.count("job backup"), found.text.splitlines()[-1]) == (
        2,
        "earlier: 49 more problems came and went",
    )
    assert [each["what"] for each in webhook.body_of(found)["notices"]] == ["opened", "recovered"] * 50


def test_an_all_clear_says_in_its_title_that_there_was_a_problem_if_the_same_message_tells_of_it() -> None:
    state, _ = running()
    found = told(state, notice("opened", "unfinished"), notice("recovered", "unfinished"))
    assert found.title == "[prod] job backup had a problem, but is well again"


def test_the_title_names_the_step_and_all_open_problems() -> None:
    state, _ = running()
    found = told(state, notice("opened", "flow_late", count=3), notice("opened", "flow", step="default/load", count=2))
    assert found.title == (
        "[prod] job backup has a flow that failed at step load (2 times) and has a flow that takes too long"
    )


def test_a_lost_node_lists_the_runs_that_were_hit_and_what_became_of_them() -> None:
    state, run = running()
    found = told(state, notice("opened", "node_lost", subject="b", runs=(run.id,), runs_count=30))
    assert f"30 runs were hit\n  backup, run {run.id}: running on a\n  and 29 more\n" in found.text


@pytest.mark.parametrize(
    ("output", "line"),
    [
        ("", ""),
        ("  only indented\n", "only indented"),
        ("a\nb\x1b[2J\n\n", "b"),
        ("x" * 300, "x" * 100 + "…" + "x" * 99),
    ],
)
def test_the_error_line_is_short_and_harmless(output: str, line: str) -> None:
    state, run = running()
    done(state, finished(run, AttemptState.FAILED, output_tail=output))
    assert told(state, notice("opened", "failed", run_id=run.id)).entries[0].details.error == line


def test_a_repeated_message_lacks_only_a_repair_that_is_no_longer_needed() -> None:
    state, run = running()
    done(state, finished(run, AttemptState.FAILED, exit_code=1))
    notices = list(state.notices["ops"].values())
    first = told(state, *notices).text.splitlines()
    done(state, RunJob(KEY), NOW + HOUR)
    place(state)
    done(state, finished(only_run(state, "backup"), finished_ms=NOW + HOUR), NOW + HOUR)
    again = told(state, *notices).text.splitlines()
    assert [line.strip() for line in first if line not in again] == [f"repair: peercron run retry {run.id}"]
    assert [line for line in again if line not in first] == []


def test_a_message_names_the_failed_run_also_while_the_next_one_is_live() -> None:
    state, run = running()
    done(state, finished(run, AttemptState.FAILED, exit_code=1))
    notices = list(state.notices["ops"].values())
    first = told(state, *notices).text
    done(state, RunJob(KEY), NOW + HOUR)
    place(state)
    assert f"\nmore: peercron run show {run.id}\n" in first
    assert told(state, *notices).text == first


@pytest.mark.parametrize("line", ["no disk", "error: no disk"])
def test_the_line_of_an_error_has_its_label_once(line: str) -> None:
    assert Details(error=line).lines(with_output=False) == ["error: no disk"]
