"""`plan` tells of barriers that cannot open, and of standbys that could not take over."""

import pytest

from peercron.core.model.members import Role, Seat
from peercron.core.model.policies import Mode
from peercron.core.model.pools import Rate
from peercron.core.model.resources import DeclaredPool
from peercron.previews.job_files.job_file_resources import PlannedResources
from peercron.previews.job_preview import preview
from tests.core.builders import NOW, cluster, definition


@pytest.mark.parametrize(
    ("size", "rate", "count", "has_one"),
    [(2, None, 0, True), (3, None, 0, False), (2, None, 2, False), (3, Rate(2, 1_000), 0, True)],
)
def test_a_pool_that_is_too_small_for_a_barrier_gets_a_note(size, rate, count, has_one):
    state = PlannedResources([DeclaredPool("db", size, rate=rate)]).added_to(cluster("a", "b", "c"))
    job = definition(mode=Mode.PARALLEL, sync=True, pool="db", count=count)
    assert ("barrier" in str(preview(state, job, NOW, "", new=True))) is has_one


@pytest.mark.parametrize(
    ("roles", "nodes", "has_one"),
    [
        ({"a": "voter", "b": "voter"}, ("a", "b"), True),
        ({"a": "voter", "b": "voter", "c": "learner"}, ("a", "c"), True),
        ({"a": "voter", "b": "learner"}, ("a", "b"), True),
        ({"a": "voter", "b": "voter", "c": "witness"}, ("a", "b"), False),
        ({"a": "voter", "b": "voter", "c": "learner", "d": "learner"}, ("c", "d"), False),
    ],
)
def test_a_standby_that_could_not_take_over_without_a_majority_gets_a_note(roles, nodes, has_one):
    state = cluster(*roles)
    state.seats = {name: Seat(name, name, f"{name}:7400", Role(role)) for name, role in roles.items()}
    notes = preview(state, definition(mode=Mode.STANDBY, nodes=nodes), NOW, "", new=True).get("notes", [])
    assert any("no standby takes over" in note for note in notes) is has_one
