"""A node is healthy for a job when all of the job's checks have a result and none of them fails."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.model.health_checks import Check, CommandProbe, EndpointProbe, Opinion
from peercron.core.queries.nodes.health_checks import check_problem, failures_needed, health_problem, results_of
from peercron.core.reasons import words
from tests.core.builders import NOW, cluster, put

OWN, PORT = Check("disk", CommandProbe(("true",))), Check("port", EndpointProbe("", 80))
PASSES, FULL, REFUSED = Opinion(well=True, since_ms=NOW), Opinion(False, NOW, "full"), Opinion(False, NOW, "refused")


@pytest.mark.parametrize(
    ("check", "results", "problem"),
    [
        (OWN, {}, "check disk: no result from node a yet"),
        (OWN, {"b": PASSES}, "check disk: no result from node a yet"),
        (OWN, {"a": PASSES, "b": FULL}, ""),
        (OWN, {"a": FULL}, "check disk: full"),
        (PORT, {}, "check port: no result from node a yet"),
        (PORT, {"a": PASSES, "b": REFUSED, "c": PASSES}, ""),
        (PORT, {"a": PASSES, "b": REFUSED, "c": REFUSED}, "check port: refused (reported by 2 of 3 nodes)"),
        (PORT, {"b": REFUSED, "c": PASSES}, ""),
        (PORT, {"b": REFUSED}, "check port: refused (reported by 1 of 1 node)"),
        (PORT, {"a": PASSES, "gone": REFUSED}, ""),
        (replace(PORT, observers=1), {"a": PASSES, "b": REFUSED}, "check port: refused (reported by 1 of 2 nodes)"),
    ],
)
def test_the_node_itself_or_a_majority_of_its_peers_decides(
    check: Check, results: dict[str, Opinion], problem: str
) -> None:
    state = cluster("a", "b", "c")
    state.health["1"] = {(check.name, "id-a", f"id-{observer}"): result for observer, result in results.items()}
    assert words(check_problem(state, "1", check, state.members["id-a"])) == problem


@pytest.mark.parametrize(
    ("observers", "reporting", "needed"), [(0, 1, 1), (0, 2, 2), (0, 3, 2), (0, 4, 3), (2, 5, 2), (5, 3, 3), (1, 3, 1)]
)
def test_no_more_failures_are_needed_than_observers_have_a_result(observers: int, reporting: int, needed: int) -> None:
    assert failures_needed(replace(PORT, observers=observers), reporting) == needed


def test_the_first_failing_check_is_the_problem_of_the_node() -> None:
    state = cluster("a")
    node = state.members["id-a"]
    assert health_problem(state, put(state).definition, node) == ""
    job = put(state, checks=(OWN, replace(OWN, name="web"), replace(OWN, name="mail")))
    results = {"disk": PASSES, "web": REFUSED, "mail": FULL}
    state.health[job.uid] = {(name, "id-a", "id-a"): result for name, result in results.items()}
    assert words(health_problem(state, job.definition, node)) == "check web: refused"
    assert results_of(state, job.uid, OWN, "id-a") == {"id-a": PASSES}
