"""A line of a crontab starts on time or not at all, and its guard may say "not now"."""

from __future__ import annotations

import pytest

from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.model.policies import Misfire, Mode, Overlap
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import NOT_NOW_EXIT_CODE, CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.lookups import last_entry
from peercron.core.reasons import words
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, WatchedCluster
from tests.core.builders import NOW, SECOND, finished, info, job, outcomes, started
from tests.core.invariants import violations

HOUR = 60 * MINUTE
LINE = {
    "task": CommandTask(shell="work", is_of_crontab=True),
    "overlap": Overlap.ALLOW,
    "misfire": Misfire(window_ms=5 * MINUTE),
    "every_ms": HOUR,
}


def with_line(**keys) -> WatchedCluster:
    cluster = WatchedCluster()
    cluster.put(**(LINE | keys))
    return cluster


def lose_a(cluster):
    cluster.do(ExpireSession("id-a", cluster.state.members["id-a"].session))


def last(cluster, name="job"):
    assert violations(cluster.state) == []
    entry = last_entry(cluster.state, job(cluster.state, name).uid)
    return entry.outcome.value, words(entry.reason)


def test_a_run_that_has_waited_for_its_host_too_long_is_missed_at_once_and_is_a_problem():
    cluster = with_line(nodes=("a",))
    lose_a(cluster)
    cluster.wait(65)
    assert cluster.planner.next_due_ms() == NOW + 65 * MINUTE + 1
    cluster.wait(1, SECOND)
    outcome, reason = last(cluster)
    assert (outcome, reason.partition(";")[0]) == ("missed", "older than the misfire window of 5m")
    assert "missed job" in cluster.open()
    cluster.do(OpenSession(info("a"), 2))
    assert cluster.running() == []


def test_a_run_starts_a_few_minutes_late():
    cluster = with_line(nodes=("a",))
    lose_a(cluster)
    cluster.wait(65)
    cluster.do(OpenSession(info("a"), 2))
    assert len(cluster.running()) == 1


def test_a_late_run_does_not_start_even_before_the_leader_has_looked():
    cluster = with_line(nodes=("a",))
    lose_a(cluster)
    cluster.wait(60)
    cluster.now_ms += 10 * MINUTE
    cluster.do(OpenSession(info("a"), 2))
    assert (cluster.running(), last(cluster)[0]) == ([], "missed")


def test_the_waiting_runs_of_one_line_do_not_start_together():
    cluster = with_line(nodes=("a",), every_ms=MINUTE)
    lose_a(cluster)
    cluster.wait(3)
    cluster.do(OpenSession(info("a"), 2))
    assert [run.slot_ms for run in cluster.running()] == [NOW + 3 * MINUTE]
    assert outcomes(cluster.state) == {NOW + MINUTE: "missed", NOW + 2 * MINUTE: "missed"}


@pytest.mark.parametrize("keys", [{}, {"mode": Mode.PARALLEL, "count": 1}], ids=["run", "part"])
@pytest.mark.parametrize(("minutes", "starts_again"), [(4, True), (6, False)])
def test_a_lost_run_starts_again_only_while_it_is_on_time(keys, minutes, starts_again):
    cluster = with_line(**keys)
    cluster.wait(60)
    (run,) = [each for each in cluster.state.runs.values() if each.live_attempt]
    cluster.do(started(run))
    cluster.wait(minutes)
    cluster.do(finished(run, AttemptState.LOST, reason="the node was stopped"))
    cluster.wait(10, SECOND)
    assert (bool(cluster.state.live_attempts), cluster.open()) == (starts_again, [] if starts_again else ["failed job"])


@pytest.mark.parametrize(
    "keys", [{"task": CommandTask(shell="work")}, {"misfire": Misfire()}], ids=["no line", "no window"]
)
def test_other_jobs_wait_for_their_host(keys):
    cluster = with_line(nodes=("a",), **keys)
    lose_a(cluster)
    cluster.wait(100)
    cluster.do(OpenSession(info("a"), 2))
    assert len(cluster.running()) == 1


def test_a_run_by_hand_waits_for_its_host():
    cluster = with_line(nodes=("a",))
    lose_a(cluster)
    cluster.do(RunJob("default/job"))
    cluster.wait(30)
    cluster.do(OpenSession(info("a"), 2))
    assert len(cluster.running()) == 1


def say_not_now(cluster, count=1):
    cluster.wait(60)
    for run in [each for each in cluster.state.runs.values() if each.live_attempt][:count]:
        cluster.do(finished(run, exit_code=NOT_NOW_EXIT_CODE))


def test_a_run_whose_guard_says_not_now_is_skipped_and_no_problem():
    cluster = with_line()
    for _ in range(6):
        say_not_now(cluster)
    assert (last(cluster)[0], cluster.open(), cluster.told()) == ("skipped", [], [])


def test_a_guard_ends_no_failure():
    cluster = with_line()
    cluster.wait(60)
    cluster.end(FAILED)
    assert cluster.told() == ["opened failed job"]
    say_not_now(cluster)
    assert (cluster.open(), cluster.told()) == (["failed job"], [])


@pytest.mark.parametrize(("count", "outcome"), [(2, "skipped"), (1, "succeeded")])
def test_a_run_on_all_hosts_is_skipped_if_each_guard_says_not_now(count, outcome):
    cluster = with_line(mode=Mode.PARALLEL)
    say_not_now(cluster, count)
    for run in [each for each in cluster.state.runs.values() if each.live_attempt]:
        cluster.do(finished(run))
    assert last(cluster)[0] == outcome


def test_the_steps_behind_a_guard_are_skipped_and_no_problem():
    cluster = with_line()
    cluster.put("next", trigger=ManualTrigger(), after=("default/job",))
    say_not_now(cluster)
    assert (last(cluster, "next")[0], cluster.open(), cluster.state.live_flows) == ("skipped", [], {})


def test_the_exit_code_of_a_guard_means_nothing_in_other_jobs():
    cluster = with_line(task=CommandTask(shell="work"))
    say_not_now(cluster)
    assert last(cluster)[0] == "succeeded"
