"""Lost workers open one problem for their group, and do not flood the events."""

from __future__ import annotations

from collections import Counter

import pytest

from peercron.alerts.details import Context
from peercron.alerts.message import message_of
from peercron.core.commands.alerts import RouteAlerts, SetChannel
from peercron.core.commands.members import StopSession
from peercron.core.commands.workers import RemoveOfflineWorkers, RemoveWorker
from peercron.core.limits import WORKERS_REMOVED_AT_ONCE
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.event_log import EventLog
from tests.core.builders import HOUR, NOW, done
from tests.core.worker_builders import expiry, hosts, opening, with_workers


def watched(*names, **options):
    state = with_workers(*names, **options)
    done(state, SetChannel("ops", ChannelKind.MAIL, "ops@example.org"))
    done(state, RouteAlerts(("ops",)))
    state.event_log, state.unwritten = EventLog(state.index), []
    return state


def notices(state):
    return [notice.kind.value for notice in state.notices.get("ops", {}).values()]


def message(state):
    return message_of(state, "prod", "ops", state.notices["ops"], context=Context("", state.now_ms))


def test_the_loss_of_700_workers_is_one_problem_one_message_and_few_events():
    state = watched(*hosts(800))
    for name in hosts(700):
        done(state, expiry(state, f"{name}.1"))
    assert [(name, problem.count) for name, problem in state.problems.items()] == [("workers_lost web", 700)]
    assert notices(state) == ["opened"]
    assert message(state).title == "[prod] group web has lost workers"
    assert "700 of 800 workers lost now: h0000, h0001, h0002 and 697 more" in message(state).text
    for name in hosts(700):
        assert state.problems
        done(state, opening(name, 2), NOW + HOUR)
    assert (state.problems, notices(state)) == ({}, ["opened", "recovered"])
    events = Counter((event.kind, event.what) for event in state.event_log.last(10_000))
    assert events == {
        ("worker", "down"): 32,
        ("worker", "up"): 32,
        ("group", "incomplete"): 1,
        ("group", "complete"): 1,
    }
    assert [(each.what, each.name) for each in state.unwritten] == [("incomplete", "web"), ("complete", "web")]


@pytest.mark.parametrize("how", ["stopped", "ephemeral", "removed"])
def test_a_worker_that_is_not_expected_back_is_no_problem(how):
    state = watched("w", ephemeral=how == "ephemeral")
    if how != "ephemeral":
        done(state, StopSession("w.1", 1) if how == "stopped" else RemoveWorker("w.1"))
    done(state, expiry(state, "w.1"))
    assert (state.problems, notices(state)) == ({}, [])


def test_the_return_of_a_stopped_worker_does_not_count_for_a_lost_one():
    state = watched("a1", "a2")
    done(state, StopSession("a1.1", 1))
    done(state, expiry(state, "a1.1"))
    done(state, expiry(state, "a2.1"))
    done(state, opening("a1", 2))
    assert state.problems["workers_lost web"].count == 1


@pytest.mark.parametrize(
    ("command", "notice"),
    [(RemoveWorker("w.1"), "ended"), (RemoveOfflineWorkers("web"), "ended"), (opening("w", suffix="2"), "recovered")],
)
def test_a_removal_closes_the_problem_but_only_a_successor_is_an_all_clear(command, notice):
    state = watched("w")
    done(state, expiry(state, "w.1"))
    done(state, command, NOW + HOUR)
    assert (state.problems, notices(state)) == ({}, ["opened", notice])


def test_one_forgotten_host_does_not_hide_the_loss_of_many():
    state = watched(*hosts(12))
    done(state, expiry(state, "h0000.1"))
    for name in hosts(12)[1:]:
        done(state, expiry(state, f"{name}.1"), NOW + HOUR)
    assert notices(state) == ["opened", "reminder"]


def test_only_offline_workers_of_the_group_are_removed_and_not_all_in_one_command():
    state = watched(*hosts(WORKERS_REMOVED_AT_ONCE + 2))
    done(state, opening("other", group="db"))
    for worker_id in [each for each in state.workers if each != "h0000.1"]:
        done(state, expiry(state, worker_id))
    assert [done(state, RemoveOfflineWorkers("web")).value for _ in range(3)] == [WORKERS_REMOVED_AT_ONCE, 1, 0]
    assert (list(state.workers), list(state.problems)) == (["h0000.1", "other.1"], ["workers_lost db"])
