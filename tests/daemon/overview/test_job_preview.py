"""`plan` tells of flows whose later steps a burst of calls would skip."""

import pytest

from peercron.core.model.policies import Concurrency, FlowPolicy, Overlap
from peercron.core.model.triggers import ManualTrigger
from peercron.daemon.overview.job_preview import preview
from tests.core.builders import NOW, cluster, definition, put

CALLED = {"trigger": ManualTrigger(), "queue": "default/a", "concurrency": Concurrency(per_node=1)}
STEP = {"trigger": ManualTrigger(), "after": ("default/a",), "overlap": Overlap.QUEUE_ALL}


def has_note(state, job, planned=None):
    notes = preview(state, job, NOW, "", new=True, planned=planned).get("notes", [])
    return any('give a flow = {overlap = "queue_all"}' in note for note in notes)


@pytest.mark.parametrize(
    ("keys", "expected"), [(CALLED, True), (CALLED | {"flow": FlowPolicy(Overlap.QUEUE_ALL)}, False), ({}, False)]
)
def test_the_note_appears_whichever_of_the_two_jobs_changes(keys, expected):
    state, first, step = cluster("n1"), definition("a", **keys), definition("b", **STEP)
    assert not has_note(state, first)
    assert has_note(state, step, {first.key: first}) is expected
    put(state, "a", **keys)
    assert has_note(state, step) is expected
    put(state, "b", **STEP)
    assert has_note(state, first) is expected
