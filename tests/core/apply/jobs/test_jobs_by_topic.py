"""The index of the jobs that wait for events, keys, queues and checks."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.apply.jobs import jobs_by_topic
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.triggers import ConditionTrigger, EventTrigger
from peercron.core.queries.jobs.jobs_by_topic import CHECKED
from peercron.core.reasons import coded
from tests.core.builders import NOW, cluster, definition, done, put

WEB = Check("web", CommandProbe(("true",)))


def test_a_job_is_listed_under_each_topic_that_it_listens_to() -> None:
    state = cluster("a")
    row = put(state, trigger=ConditionTrigger('exists("k") and exists("other/l")'), checks=(WEB,))
    assert state.listening == {
        "checks": {row.uid: row.revision},
        "key default/k": {row.uid: row.revision},
        "key other/l": {row.uid: row.revision},
    }
    row = put(state, trigger=ConditionTrigger('exists("k")'))
    assert state.listening == {"key default/k": {row.uid: row.revision}}
    done(state, DeleteJob(row.key))
    assert state.listening == {}


@pytest.mark.parametrize(
    ("changes", "reads_again"),
    [({"checks": (WEB,)}, True), ({"checks": (WEB,), "timeout_ms": 5}, True), ({}, True), ({"timeout_ms": 5}, False)],
)
def test_members_read_their_checks_again_only_after_a_change_of_a_job_with_checks(
    changes: dict[str, Any], reads_again: bool
) -> None:
    state = cluster("a")
    put(state, checks=(WEB,) if reads_again else ())
    before = state.watch_revision
    done(state, PutJob(definition(description="new", **changes)))
    assert state.watch_revision == (state.index if reads_again else before)
    done(state, DeleteJob("default/job"))
    assert (state.watch_revision == state.index) is bool(changes.get("checks"))


def test_the_number_of_jobs_with_checks_and_of_other_listeners_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(jobs_by_topic._MOST, CHECKED, 1)
    monkeypatch.setattr(jobs_by_topic, "LISTENERS_MAX", 1)
    state = cluster("a")
    for changes, reason in (
        ({"checks": (WEB,)}, coded("too_many_checked_jobs", 1)),
        ({"trigger": EventTrigger("default", "x")}, coded("too_many_listeners", 1, "event default/x")),
    ):
        put(state, "first", **changes)
        put(state, "first", **changes, timeout_ms=5)
        verdict = apply(state, PutJob(definition("second", **changes)), NOW)
        assert verdict == Refused(state.index, Refusal.LIMIT, reason)
        done(state, DeleteJob("default/first"))


def test_a_job_still_listens_after_another_listener_was_deleted() -> None:
    state = cluster("a")
    first, second = (put(state, name, trigger=EventTrigger("default", "x")) for name in ("first", "second"))
    done(state, DeleteJob(first.key))
    assert state.listening == {"event default/x": {second.uid: second.revision}}
