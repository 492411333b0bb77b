"""Members compare their states: a changed one is named, and nothing else raises an alarm."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from peercron.core.commands.shared_state import PutKey
from peercron.node.replication import state_comparison
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.run import EVERYTHING, plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
#: With the intervals of these tests, a comparison begins and ends within this time.
ROUND_S = 9


@pytest.fixture(autouse=True)
def judged(monkeypatch):
    """Compare as often as possible. Returns the digests of the members in each comparison."""
    rounds, judge = [], state_comparison.judge

    def noting(state, cluster, answers, *more):
        rounds.append(list(answers.values()))
        return judge(state, cluster, answers, *more)

    monkeypatch.setattr(state_comparison, "judge", noting)
    monkeypatch.setattr(state_comparison, "COMPARE_EVERY_S", 0)
    monkeypatch.setattr(state_comparison, "RECHECK_EVERY_S", 0)
    return rounds


def differences(host):
    found = host.api.state.problems.values()
    return [(each.kind, each.subject) for each in found if each.kind in ("diverged", "states_differ")]


def test_an_idle_cluster_compares_once_in_each_interval_and_writes_nothing(monkeypatch, judged):
    monkeypatch.setattr(state_comparison, "COMPARE_EVERY_S", 20)
    quiet = QuietCluster()
    before = [host.api.gauges().journal_bytes for host in quiet.cluster.up]
    quiet.run(40)
    assert (list(map(len, judged)), quiet.leader.api.counters.comparisons) == ([3, 3], {"equal": 2})
    assert [host.api.gauges().journal_bytes for host in quiet.cluster.up] == before


@pytest.mark.parametrize("leads", [False, True])
def test_all_members_name_the_odd_one_until_its_state_is_right_again(caplog, leads):
    quiet = QuietCluster()
    odd = quiet.leader if leads else quiet.followers[0]
    odd.api.state.pools["ghost"] = 1
    quiet.run(2 * ROUND_S)
    for host in quiet.cluster.up:
        assert differences(host) == [("diverged", odd.api.name)]
        assert (host.api.status()["healthy"], host.api.status()["note_codes"][0]) == (False, "diverged")
    assert [each.of for each in caplog.records if each.msg == "state_differs"] == [odd.api.name]
    del odd.api.state.pools["ghost"]
    quiet.run(ROUND_S)
    assert (differences(quiet.leader), quiet.leader.api.status()["healthy"]) == ([], True)


def test_two_members_that_differ_blame_neither_until_the_third_is_back():
    quiet = QuietCluster()
    away, odd = quiet.followers
    away.switch_off()
    odd.api.state.pools["ghost"] = 1
    quiet.run(state_comparison.ANSWER_S + ROUND_S)
    assert differences(quiet.leader) == [("states_differ", odd.api.settings.cluster)]
    away.switch_on()
    quiet.run(3 * ROUND_S)
    assert differences(quiet.leader) == [("diverged", odd.api.name)]


def return_by_snapshot(quiet, away):
    """Start a member after the leader has dropped the entries that it lacks."""
    journal = quiet.leader.node.driver.replica.journal
    last_known = journal.last[0]
    for _ in range(1_000):
        if journal.base[0] <= last_known + 1:
            quiet.ask(quiet.leader, write(PutKey("default", "k", b"")))
    assert journal.base[0] > last_known + 1
    away.switch_on()
    quiet.run(3 * ROUND_S)


@pytest.mark.parametrize("was_named", [False, True])
def test_a_copy_of_the_odd_leader_does_not_outvote_the_right_member_even_after_a_restart(was_named):
    quiet = QuietCluster()
    odd, (away, _) = quiet.leader, quiet.followers
    odd.api.state.pools["ghost"] = 1
    quiet.run(was_named * ROUND_S)
    away.switch_off()
    quiet.run(state_comparison.ANSWER_S + ROUND_S)
    return_by_snapshot(quiet, away)
    assert "ghost" in away.api.state.pools
    expected = [("diverged", odd.api.name)] * was_named + [("states_differ", odd.api.settings.cluster)]
    assert differences(odd) == expected
    away.switch_off()
    away.switch_on()
    quiet.run(state_comparison.ANSWER_S + ROUND_S)
    assert differences(odd) == expected


def test_a_copy_that_restarts_before_any_comparison_does_not_outvote_the_right_member(monkeypatch):
    monkeypatch.setattr(state_comparison, "COMPARE_EVERY_S", 900)
    quiet = QuietCluster()
    odd, (away, _) = quiet.leader, quiet.followers
    odd.api.state.pools["ghost"] = 1
    away.switch_off()
    return_by_snapshot(quiet, away)
    away.switch_off()
    away.switch_on()
    quiet.run(ROUND_S)
    monkeypatch.setattr(state_comparison, "COMPARE_EVERY_S", 0)
    quiet.run(ROUND_S)
    assert "ghost" in away.api.state.pools
    assert differences(odd) == [("states_differ", odd.api.settings.cluster)]


def test_a_copy_is_marked_before_its_snapshot_is_durable():
    quiet = QuietCluster()
    away = quiet.followers[0]
    away.switch_off()
    away.disk.publish = Mock(wraps=away.disk.publish)
    return_by_snapshot(quiet, away)
    names = [call.args[1].split("-0")[0] for call in away.disk.publish.call_args_list]
    assert names.index("state-copied") < names.index("snapshot")


@pytest.mark.parametrize("restarts", [False, True])
def test_a_copy_counts_again_once_it_has_agreed_with_a_majority(restarts):
    quiet = QuietCluster()
    away, odd = quiet.followers
    away.switch_off()
    return_by_snapshot(quiet, away)
    quiet.run(state_comparison.ANSWER_S)
    odd.api.state.pools["ghost"] = 1
    if restarts:
        away.switch_off()
        away.switch_on()
    quiet.run(ROUND_S + restarts * state_comparison.ANSWER_S)
    assert differences(quiet.leader) == [("diverged", odd.api.name)]


def test_a_difference_of_only_two_members_ends_when_one_is_removed():
    quiet = QuietCluster(2)
    (odd,) = quiet.followers
    odd.api.state.pools["ghost"] = 1
    quiet.run(ROUND_S)
    assert [kind for kind, _ in differences(quiet.leader)] == ["states_differ"]
    quiet.ask(quiet.leader, lambda api: api.remove_member(odd.node.member_id, 10))
    odd.switch_off()
    quiet.run(state_comparison.ANSWER_S + ROUND_S)
    assert differences(quiet.leader) == []


def test_a_member_of_another_release_takes_no_part(judged):
    quiet = QuietCluster()
    other = quiet.followers[0]
    other.node.comparison.release, other.api.state.pools["ghost"] = "99.0.0", 1
    quiet.run(ROUND_S)
    assert (len(judged[-1]), differences(quiet.leader)) == (2, [])


def test_a_member_that_gets_the_request_amid_many_entries_answers_for_the_right_index(judged):
    quiet = QuietCluster()
    for number in range(120):
        if number % 10 == 0:
            quiet.followers[0].pause(0.95)
        quiet.clients.start(quiet.clients.ask(quiet.leader, write(PutKey("default", f"k{number}", b"")), 60))
        quiet.run(0.1)
    assert len({first["index"] for first, *_ in judged}) >= 3
    assert all(answers == answers[:1] * 3 for answers in judged)


@pytest.mark.parametrize("work", ["plain", "operator"])
@pytest.mark.parametrize(
    ("seed", "seconds"), [(7, 15), *[pytest.param(n, 60, marks=pytest.mark.exhaustive) for n in range(2, 40)]]
)
def test_faults_and_mistakes_raise_no_false_alarm(judged, work, seed, seconds):
    assert run(plan_of(seed, EVERYTHING.replace("j", ""), seconds, work=work)).findings == []
    assert any(len(answers) > 1 for answers in judged)
    assert all(each == answers[0] for answers in judged for each in answers)
