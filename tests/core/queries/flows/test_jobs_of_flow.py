"""The key `after` of the jobs decides which jobs form a flow."""

from __future__ import annotations

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import DeleteJob
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.flows.jobs_of_flow import awaited, first_job, is_step, steps_behind
from tests.core.builders import cluster, done, put

#: Job -> its upstream jobs. Job m waits for jobs of two flows, so m begins flows of its own.
AFTER = {"a": "", "b": "a", "c": "a", "d": "bc", "x": "", "y": "x", "m": "by", "n": "m"}


def graph() -> ClusterState:
    state = cluster("a")
    for name, after in AFTER.items():
        put(state, name, trigger=ManualTrigger(), after=keys(after))
    return state


def keys(names: str) -> tuple[str, ...]:
    return tuple(f"default/{name}" for name in names)


def test_a_job_belongs_to_the_flows_of_its_upstream_jobs_if_they_agree() -> None:
    state = graph()
    found = {name: first_job(state, f"default/{name}")[-1] for name in reversed(AFTER)}
    assert found == {"a": "a", "b": "a", "c": "a", "d": "a", "x": "x", "y": "x", "m": "m", "n": "m"}


@pytest.mark.parametrize(("start", "behind"), [("a", "bcd"), ("b", "d"), ("d", ""), ("x", "y"), ("m", "n")])
def test_the_steps_behind_a_job_are_those_of_its_flow_from_the_nearest_on(start: str, behind: str) -> None:
    state = graph()
    for _ in range(2):  # the second answer comes from the cache
        assert tuple(steps_behind(state, f"default/{start}")) == keys(behind)
    in_flow = [name for name in AFTER if is_step(state, f"default/{start}", f"default/{name}")]
    whole = {"a": "abcd", "b": "abcd", "d": "abcd", "x": "xy", "m": "mn"}
    assert "".join(in_flow) == whole[start]


def test_a_deleted_first_job_has_no_further_steps() -> None:
    state = graph()
    done(state, DeleteJob("default/n"))
    assert not is_step(state, "default/n", "default/m")
    assert tuple(steps_behind(state, "default/m")) == ()


@pytest.mark.parametrize(
    ("start", "step", "waits_for"),
    [("a", "d", "bc"), ("b", "d", "b"), ("c", "d", "c"), ("a", "b", "a"), ("m", "m", "by"), ("m", "n", "m")],
)
def test_a_flow_that_began_in_the_middle_waits_only_for_its_own_steps(start: str, step: str, waits_for: str) -> None:
    assert awaited(graph(), f"default/{start}", f"default/{step}") == keys(waits_for)
