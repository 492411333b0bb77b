"""The state lists each job under topics. They follow from the job's trigger, its checks and its time limits."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.policies import Expect, FlowPolicy
from peercron.core.model.triggers import ConditionTrigger, EventTrigger, ProbeTrigger, QueueTrigger
from peercron.core.queries.jobs.jobs_by_topic import CHECKED, EXPECTING, topics
from tests.core.builders import definition

PROBE = CommandProbe(("true",))


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ()),
        ({"checks": (Check("disk", PROBE),)}, (CHECKED,)),
        ({"trigger": ProbeTrigger(PROBE)}, (CHECKED,)),
        ({"expect": Expect(end_ms=1)}, (EXPECTING,)),
        ({"flow": FlowPolicy(within_ms=1)}, (EXPECTING,)),
        ({"trigger": EventTrigger("default", "push"), "expect": Expect(1)}, (EXPECTING, "event default/push")),
        ({"trigger": QueueTrigger("default", "q")}, ("queue default/q",)),
        ({"trigger": ConditionTrigger('state("a") == 1 and exists("b")')}, ("key default/a", "key default/b")),
        ({"trigger": ConditionTrigger("no condition")}, ()),
    ],
)
def test_a_job_listens_to_what_its_trigger_checks_and_expectations_need(
    changes: dict[str, Any], expected: tuple[str, ...]
) -> None:
    assert topics(definition(**changes)) == expected
