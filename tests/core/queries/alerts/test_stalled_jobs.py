"""A job whose slots pass without a success is a problem without any key. Jobs that behave as meant are none."""

from __future__ import annotations

import pytest

from peercron.core.commands.alerts import ReportProblems
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.policies import Concurrency, Expect, FlowPolicy, Mode, Notify, Overlap
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import AtTrigger, ManualTrigger
from peercron.core.planner.job_problems import problems_of_jobs
from peercron.core.reasons import words
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, SUCCEEDED, WatchedCluster
from tests.core.builders import HOUR, NOW, SECOND, only_run
from tests.views.listed_problems import findings, report_lines

DAY = 24 * HOUR


@pytest.fixture
def shop() -> WatchedCluster:
    return WatchedCluster()


def reason(shop: WatchedCluster) -> str:
    return words(shop.state.problems["stalled default/job"].reason)


def test_a_run_that_hangs_is_told_once_and_is_in_the_doctor_and_the_report(shop) -> None:
    shop.put(every_ms=5 * SECOND)
    shop.wait(13, 5 * SECOND)
    assert shop.open() == []
    shop.wait(100, 5 * SECOND)
    assert shop.told() == ["opened stalled job"]
    assert (
        reason(shop) == f"at least 14 slots have passed without a success: run {shop.running()[0].id} is still running"
    )
    assert [finding.check for finding in findings(shop.state, shop.now_ms)] == ["job_stalled"]
    assert [(line.what, line.is_wrong) for line in report_lines(shop.state, shop.now_ms)] == [("stalled", True)]


@pytest.mark.parametrize("outcome", [AttemptState.SUCCEEDED, AttemptState.CANCELLED])
def test_a_stall_ends_with_the_success_of_a_new_slot_and_not_with_the_run_that_hung(shop, outcome) -> None:
    shop.put()
    shop.wait(10)
    shop.end(outcome)
    shop.look()
    assert shop.told() == ["opened stalled job"]
    shop.slot()
    assert (shop.told(), shop.open(), shop.state.streaks) == (["recovered stalled job"], [], {})


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({"overlap": Overlap.QUEUE_ONE}, "is still running"),
        ({"overlap": Overlap.QUEUE_ALL}, "is still running"),
        ({"nodes": ("gone",)}, "no eligible node"),
        ({"nodes": ("gone",), "overlap": Overlap.ALLOW}, "no eligible node"),
        ({"nodes": ("gone",), "overlap": Overlap.REPLACE}, "no eligible node"),
        ({"nodes": ("gone",), "mode": Mode.STANDBY}, "no eligible node"),
        ({"checks": (Check("db", CommandProbe(("false",))),)}, "waits"),
        ({"mode": Mode.PARALLEL}, "is still running"),
        ({"mode": Mode.TURNS}, "is still running"),
        ({"mode": Mode.CONTEND}, "run "),
        ({"mode": Mode.QUEUE, "queue": "default/work", "concurrency": Concurrency(1)}, "run "),
        ({"lock": "default/db"}, "lock"),
        ({"pool": "db"}, "pool"),
    ],
)
def test_each_cause_of_missing_successes_is_a_stall(shop, keys, said) -> None:
    shop.do(SetPool("db", 1))
    shop.put("holder", trigger=ManualTrigger(), lock="default/db", pool="db")
    shop.do(RunJob("default/holder"))
    shop.put(**keys)
    shop.wait(6)
    assert shop.told() == ["opened stalled job"]
    assert said in reason(shop)


def test_a_job_whose_runs_are_always_replaced_is_stalled(shop) -> None:
    shop.put(overlap=Overlap.REPLACE)
    shop.wait(6, each=lambda: shop.running()[0].cancel_requested and shop.end(AttemptState.CANCELLED))
    assert shop.told() == ["opened stalled job"]


def test_runs_that_hang_side_by_side_are_a_stall_after_an_hour(shop) -> None:
    shop.put(every_ms=10 * MINUTE, overlap=Overlap.ALLOW)
    shop.wait(7, 10 * MINUTE)
    assert shop.open() == []
    shop.wait(1, 10 * MINUTE)
    assert shop.open() == ["stalled job"]


def test_a_step_that_hangs_stalls_the_job_whose_flows_wait_for_it(shop) -> None:
    shop.put(flow=FlowPolicy(Overlap.FORBID))
    shop.put("load", trigger=ManualTrigger(), after=("default/job",))
    flow_id = shop.slot()
    shop.wait(5)
    assert reason(shop).endswith(f"flow {flow_id} has not ended")


@pytest.mark.parametrize(
    "keys", [{}, {"overlap": Overlap.QUEUE_ALL}, {"overlap": Overlap.REPLACE}, {"nodes": ("gone",)}], ids=str
)
def test_a_nightly_job_is_stalled_in_the_first_night_that_it_loses(shop, keys) -> None:
    shop.put(every_ms=DAY, **keys)
    shop.wait(47, HOUR)
    assert shop.open() == []
    shop.wait(1, HOUR, each=lambda: keys.get("overlap") is Overlap.REPLACE and shop.end(AttemptState.CANCELLED))
    assert shop.told() == ["opened stalled job"]


@pytest.mark.parametrize(
    ("flow", "told"), [(FlowPolicy(Overlap.FORBID), "unfinished job"), (FlowPolicy(), "stalled load")]
)
def test_a_nightly_step_that_hangs_is_told_in_the_first_night_too(shop, flow, told) -> None:
    shop.put(every_ms=DAY, flow=flow)
    shop.put("load", trigger=ManualTrigger(), after=("default/job",))
    shop.wait(2, DAY, each=lambda: shop.running() and shop.end())
    assert shop.told() == [f"opened {told}"]


def test_one_slot_is_no_stall_if_the_run_is_young_or_takes_about_as_long_as_usual(shop) -> None:
    shop.put(every_ms=HOUR, overlap=Overlap.QUEUE_ONE)
    shop.wait(1, HOUR)
    shop.wait(1, 50 * MINUTE)
    shop.end()
    shop.wait(8, 10 * MINUTE)
    shop.put("nightly", every_ms=DAY)
    shop.end()
    shop.do(PauseJob("default/job"))
    shop.now_ms = NOW + DAY - MINUTE
    shop.do(RunJob("default/nightly"))
    shop.wait(59)
    assert shop.told() == []
    shop.wait(1)
    assert shop.told() == ["opened stalled nightly"]


def test_the_only_run_of_a_job_is_a_stall_if_it_waits_for_a_day(shop) -> None:
    shop.put(trigger=AtTrigger(NOW + HOUR), nodes=("gone",))
    shop.wait(24, HOUR)
    assert shop.open() == []
    shop.wait(1, HOUR)
    shop.do(CancelRun(only_run(shop.state).id))
    shop.look()
    assert shop.told() == ["opened stalled job", "ended stalled job"]


def test_a_calendar_that_has_run_out_is_a_stall_until_it_has_days_again(shop) -> None:
    shop.do(SetCalendar("days", ("1970-01-02", "1970-01-09")))
    shop.put(every_ms=DAY, include=("days",))
    shop.wait(8, DAY, each=lambda: shop.running() and shop.end())
    assert shop.open() == []
    shop.wait(3, DAY)
    shop.do(RunJob("default/job"))
    shop.end()
    shop.look()
    assert shop.told() == ["opened stalled job"]
    shop.do(SetCalendar("days", ("1970-02-01",)))
    shop.look()
    assert (shop.told(), shop.why) == (["ended stalled job"], ["the job's calendars allow further slots"])


@pytest.mark.parametrize("pause", [PauseJob("default/job"), PauseCluster()])
def test_a_pause_ends_a_stall_without_an_all_clear(shop, pause) -> None:
    shop.put()
    shop.wait(5)
    shop.do(pause)
    shop.wait(5)
    assert shop.told() == ["opened stalled job", "ended stalled job"]
    assert shop.why[-1].endswith("was paused")


def test_slots_before_and_in_a_pause_do_not_count(shop) -> None:
    shop.put()
    shop.wait(3)
    shop.do(PauseJob("default/job"))
    shop.wait(30)
    shop.do(ResumeJob("default/job"))
    shop.wait(2)
    assert shop.told() == []
    shop.wait(1)
    assert shop.told() == ["opened stalled job"]


def test_an_occasional_overlap_is_no_problem_and_the_leader_writes_nothing_about_it(shop) -> None:
    shop.put()
    for slots in (1, 3, 1, 2, 3):
        shop.wait(slots)
        index = shop.state.index
        shop.look()
        assert shop.state.index == index
        shop.end()
    assert (shop.told(), shop.state.streaks) == ([], {})


def test_a_job_that_always_takes_many_slots_is_told_only_before_its_first_success(shop) -> None:
    shop.put()
    for _ in range(2):
        shop.wait(6)
        shop.end()
    assert shop.told() == ["opened stalled job", "recovered stalled job"]
    for _ in range(3):
        shop.wait(8)
        shop.end()
    assert shop.told() == []


def test_a_standby_service_runs_on_also_after_it_was_started_again(shop) -> None:
    shop.put(mode=Mode.STANDBY, nodes=("a", "b"))
    shop.wait(90)
    shop.end(AttemptState.CANCELLED)
    shop.wait(90)
    assert shop.told() == []


def test_a_standby_job_with_short_runs_is_no_service(shop) -> None:
    shop.put(mode=Mode.STANDBY, nodes=("a", "b"))
    shop.slot()
    shop.wait(5)
    assert shop.told() == ["opened stalled job"]


@pytest.mark.parametrize("expect", [Expect(end_ms=DAY), Expect(success_ms=DAY)])
def test_a_limit_of_the_job_applies_instead(shop, expect) -> None:
    shop.put(expect=expect)
    shop.wait(20)
    assert shop.told() == []


def test_a_report_that_a_success_has_overtaken_opens_nothing(shop) -> None:
    shop.put(overlap=Overlap.QUEUE_ONE)
    for _ in range(6):
        shop.now_ms += MINUTE
        shop.plan()
    (report,) = filter(None, problems_of_jobs(shop.state, shop.now_ms))
    shop.end()
    shop.do(ReportProblems((report,)))
    assert shop.open() == []


def test_the_search_visits_no_job_whose_slots_succeed_and_a_deleted_job_leaves_no_streak(shop) -> None:
    shop.put()
    shop.slot()
    assert list(problems_of_jobs(shop.state, shop.now_ms)) == []
    shop.slot(FAILED)
    shop.do(DeleteJob("default/job"))
    assert shop.state.streaks == {}


@pytest.mark.parametrize("is_join", [False, True])
def test_a_step_that_is_skipped_night_after_night_tells_the_channels_that_hear_of_no_earlier_job(shop, is_join) -> None:
    firsts = ("job", "rates")[: 1 + is_join]
    for name in firsts:
        shop.put(name, every_ms=DAY, notify=Notify())
    shop.put("load", trigger=ManualTrigger(), after=tuple(f"default/{name}" for name in firsts))
    shop.put("mail", trigger=ManualTrigger(), after=("default/load",))
    told = []
    for outcome in (FAILED, FAILED, FAILED, SUCCEEDED):
        shop.wait(1, DAY)
        for name in firsts:
            shop.end(outcome if name == "job" else SUCCEEDED, name)
        shop.look()
        told.append(shop.told())
    assert told == [[], ["opened stalled load"], [], []]
    assert "without a success; the last one: job failed" in words(shop.state.problems["stalled default/load"].reason)
    shop.end(SUCCEEDED, "load")
    assert (shop.told(), shop.open()) == (["recovered stalled load"], [])


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_skipped_step_is_not_stalled_if_its_channels_know_the_cause_or_a_user_is_the_cause(shop, is_paused) -> None:
    shop.put(every_ms=DAY, notify=Notify(() if is_paused else ("ops",)))
    shop.put("load", trigger=ManualTrigger(), after=("default/job",))
    if is_paused:
        shop.do(PauseJob("default/job"))
    shop.wait(5, DAY, each=lambda: is_paused or shop.end(FAILED))
    assert shop.open() == ([] if is_paused else ["failed job"])
