"""Triggers with invalid fields are refused."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.model.triggers import EventTrigger, QueueTrigger
from tests.core.builders import cluster, complaint, definition


@pytest.mark.parametrize("names", [("default", "two words"), ("two words", "x")])
def test_the_name_of_an_event_or_queue_must_be_valid_with_its_namespace(names: tuple[str, str]) -> None:
    state = cluster("a")
    assert complaint(state, PutJob(definition(trigger=EventTrigger(*names)))) == "on.event"
    assert complaint(state, PutJob(definition(trigger=QueueTrigger(*names)))) == "on.queue"
