"""Missing job classes: if a node does not have the class of a run, another node can get the run."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession, ReportCode, SetProcesses
from peercron.core.commands.runs import CancelRun, PlaceRun, RunJob
from peercron.core.limits import ATTEMPTS_MAX, LACKING_KEPT
from peercron.core.model.members import Configuration, Seat
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.task_kinds import ClassTask, CommandTask, Container
from peercron.core.model.triggers import ManualTrigger
from peercron.core.placement.missing_job_classes import add_missing_class, class_missing_everywhere
from peercron.core.placement.missing_job_classes import refused as refused_by_member
from peercron.core.planner.planner import Planner
from peercron.core.reasons import words
from peercron.views.jobs.explain import explain
from tests.core.apply.modes.test_contend import contend
from tests.core.builders import NOW, cluster, done, finished, info, job, node_of, put, refused, run_row
from tests.core.placement.modes.test_parallel import grant, shard

REPORT = ClassTask("acme.jobs:Report")
REFUSED = AttemptState.REFUSED


def run_of_class(*nodes: str, **changes: Any) -> tuple[ClusterState, str]:
    """Return a cluster of these nodes, and the id of a run. By default, the run needs a job class."""
    state = cluster(*(nodes or "abc"))
    put(state, **{"task": REPORT} | changes)
    return state, run_again(state)


def run_again(state: ClusterState) -> str:
    return str(done(state, RunJob("default/job")).value)


def refuse(state: ClusterState, run_id: str, reason: str = "this node has no Python module acme") -> str:
    """Let the node of the live attempt refuse the run, and return the name of the node."""
    run = state.runs[run_id]
    name = node_of(state, run)
    done(state, finished(run, REFUSED, reason=reason, exit_code=1))
    return name


def refuse_all(state: ClusterState, run_id: str) -> list[str]:
    """Let every node that gets the run refuse it. Return the names of these nodes in order."""
    names = []
    while (run := state.runs.get(run_id)) is not None and run.live_attempt is not None:
        names.append(refuse(state, run_id))
    return names


def test_a_missing_class_costs_one_attempt_per_node_and_the_reason_names_each_node() -> None:
    state, run_id = run_of_class()
    assert sorted(refuse_all(state, run_id)) == ["a", "b", "c"]
    run = run_row(state, run_id)
    assert (run.state, len(run.attempts)) == (RunState.FAILED, 3)
    assert words(run.reason).startswith("no node has acme.jobs:Report (")
    assert run.reason.count("this node has no Python module acme") == 3


def test_the_next_run_goes_to_a_node_that_has_not_refused() -> None:
    state, run_id = run_of_class()
    first, second = refuse(state, run_id), refuse(state, run_id)
    third = node_of(state, state.runs[run_id])
    done(state, finished(state.runs[run_id]))
    for _ in range(5):
        run_id = run_again(state)
        assert node_of(state, state.runs[run_id]) == third not in (first, second)
        done(state, finished(state.runs[run_id]))


def test_the_next_run_tries_all_nodes_again_if_none_is_known_to_have_the_class() -> None:
    state, run_id = run_of_class("a", "b")
    refuse_all(state, run_id)
    run_id = run_again(state)
    assert len(refuse_all(state, run_id)) == 2
    run_id = run_again(state)
    done(state, finished(state.runs[run_id]))  # the class was installed meanwhile
    assert run_row(state, run_id).state is RunState.SUCCEEDED


@pytest.mark.parametrize("command", [ReportCode("id-a", (), ()), SetProcesses("id-a", 1, 1)])
def test_a_node_that_has_imported_its_modules_again_lacks_no_class(command: Any) -> None:
    state, run_id = run_of_class("a")
    refuse(state, run_id)
    done(state, command)
    assert state.lacking == {}


@pytest.mark.parametrize(("level", "others", "left"), [(7, (), 1), (8, (), 0), (8, ("acme.jobs:Other",), 1)])
def test_a_success_ends_the_mark_of_its_class_from_level_8_on(level: int, others: tuple[str, ...], left: int) -> None:
    state, run_id = run_of_class("a")
    state.level, state.lacking = level, {"id-a": (*others, "acme.jobs:Report")}
    done(state, finished(state.runs[run_id]))
    assert list(map(len, state.lacking.values())) == [1] * left


def test_at_level_7_only_a_new_session_lacks_no_class() -> None:
    state, run_id = run_of_class("a")
    refuse(state, run_id)
    state.level = 7
    done(state, SetProcesses("id-a", 1, 1))
    assert state.lacking == {"id-a": ("acme.jobs:Report",)}


def test_a_restarted_node_is_tried_again() -> None:
    state, run_id = run_of_class("a")
    refuse(state, run_id)
    assert state.lacking == {"id-a": ("acme.jobs:Report",)}
    done(state, OpenSession(info("a"), 2))
    assert state.lacking == {}


@pytest.mark.parametrize("gone", ["expired", "drained"])
def test_a_run_waits_for_an_offline_node_that_may_have_the_class(gone: str) -> None:
    state = cluster("a", "b")
    put(state, task=REPORT, trigger=ManualTrigger())
    done(state, ExpireSession("id-b", 1) if gone == "expired" else DrainMember("id-b"))
    run_id = run_again(state)
    refuse(state, run_id)
    run = state.runs[run_id]
    assert (run.state, words(run.reason)) == (RunState.QUEUED, "no eligible node that is online has acme.jobs:Report")
    assert refused(state, PlaceRun(run_id)) is Refusal.NOT_READY
    planner = Planner(state)
    assert placements(planner) == []  # the run cannot be placed now, and repeated proposals would fill the log
    done(state, OpenSession(info("b"), 2) if gone == "expired" else DrainMember("id-b", False))
    assert placements(planner) == [PlaceRun(run_id)]
    done(state, PlaceRun(run_id))
    assert node_of(state, state.runs[run_id]) == "b"


def test_a_run_fails_when_the_last_candidate_is_removed() -> None:
    state = cluster("a", "b")
    configure(state, seats("a", "b"))
    put(state, task=REPORT, trigger=ManualTrigger())
    done(state, ExpireSession("id-b", 1))
    run_id = run_again(state)
    refuse(state, run_id)
    planner = Planner(state)
    assert placements(planner) == []
    configure(state, seats("a"))
    assert placements(planner) == [PlaceRun(run_id)]
    done(state, PlaceRun(run_id))
    assert run_row(state, run_id).state is RunState.FAILED


def placements(planner: Planner) -> list[PlaceRun]:
    return [command for command in planner.plan(NOW) if isinstance(command, PlaceRun)]


def seats(*names: str) -> Configuration:
    return Configuration(tuple([Seat(f"id-{name}", name, f"{name}:7400") for name in names]))


def test_only_nodes_that_the_job_names_are_tried() -> None:
    state, run_id = run_of_class(nodes=("a", "c"))
    assert sorted(refuse_all(state, run_id)) == ["a", "c"]
    assert run_row(state, run_id).state is RunState.FAILED


def test_a_refusal_counts_neither_as_a_start_nor_as_a_failure() -> None:
    state, run_id = run_of_class(guarantee=Guarantee.AT_MOST_ONCE)
    refuse(state, run_id)
    assert state.runs[run_id].live_attempt is not None
    assert state.runs[run_id].not_before_ms == 0


def test_a_cancelled_run_does_not_go_to_another_node() -> None:
    state, run_id = run_of_class()
    done(state, CancelRun(run_id))
    refuse(state, run_id)
    assert run_row(state, run_id).state is RunState.CANCELLED


def test_refusals_are_limited_in_a_large_cluster() -> None:
    state, run_id = run_of_class(*[f"n{n}" for n in range(ATTEMPTS_MAX + 4)])
    assert len(refuse_all(state, run_id)) == ATTEMPTS_MAX
    run = run_row(state, run_id)
    assert run.state is RunState.FAILED
    assert "the last one" in words(run.reason)


def test_a_missing_container_engine_is_treated_like_a_missing_class() -> None:
    state, run_id = run_of_class("a", "b", task=CommandTask(container=Container("app")))
    without = refuse(state, run_id, "no engine")
    done(state, finished(state.runs[run_id]))
    run_id = run_again(state)
    assert node_of(state, state.runs[run_id]) != without
    refuse_all(state, run_id)
    assert words(run_row(state, run_id).reason).startswith("no node has podman or docker (")


def test_a_refused_command_records_no_missing_class() -> None:
    """This run starts a command, not a job class. If a node refuses it, no class counts as missing."""
    state, run_id = run_of_class("a", task=CommandTask(("true",)))
    refuse(state, run_id, "not here")
    assert state.lacking == {}
    assert words(run_row(state, run_id).reason) == "no node accepted the run (a: not here)"


def test_shards_avoid_nodes_without_the_class() -> None:
    state, run_id = run_of_class("a", "b", mode=Mode.PARALLEL)
    grant(state)
    done(state, finished(shard(state, "a"), REFUSED, reason="none here"))
    done(state, finished(shard(state, "b")))
    assert run_row(state, run_id).state is RunState.LOST
    run_id = run_again(state)
    grant(state)
    assert state.runs[run_id].shards == 1
    done(state, finished(shard(state, "b")))
    assert run_row(state, run_id).state is RunState.SUCCEEDED


def test_contenders_without_the_class_are_not_tried_again() -> None:
    state, run_id = run_of_class("a", "b", mode=Mode.CONTEND)
    contend(state, run_id, "a", "b")
    for name in "ab":
        done(state, finished(shard(state, name), REFUSED, reason="none here"))
        grant(state)
    run = run_row(state, run_id)
    assert (run.state, run.shards, run.reason) == (RunState.LOST, 2, "none here")


def test_explain_names_the_nodes_without_the_class() -> None:
    state, run_id = run_of_class("a", "b")
    assert "missing" not in " ".join(explain(state, job(state))["why"])
    refuse(state, run_id)
    why = explain(state, job(state))["why"]
    assert any("acme.jobs:Report" in line and "is missing on" in line for line in why), why


@given(st.lists(st.integers(0, 2 * LACKING_KEPT), max_size=3 * LACKING_KEPT))
def test_missing_classes_are_limited_and_listed_once(numbers: list[int]) -> None:
    missing: tuple[str, ...] = ()
    for number in numbers:
        missing = add_missing_class(missing, f"m:C{number}")
        assert missing[-1] == f"m:C{number}"
    assert len(missing) == len(set(missing)) <= LACKING_KEPT
    newest = list(dict.fromkeys(f"m:C{number}" for number in reversed(numbers)))
    assert list(missing[::-1]) == newest[:LACKING_KEPT]


@pytest.mark.parametrize(
    ("attempts", "pinned", "missing"),
    [
        ("", "", False),
        ("aR", "", False),
        ("aR bR", "", True),
        ("xF aR bR", "", True),
        ("aR bF", "", False),
        ("aR", "a", True),
        ("aR", "b", False),
        ("aR", "gone", False),
        ("aR bR", "gone", True),
    ],
)
def test_a_class_is_missing_when_every_node_that_may_run_it_has_refused(
    attempts: str, pinned: str, missing: bool
) -> None:
    state = cluster("a", "b")
    row = put(state, task=REPORT)
    outcomes = {"R": REFUSED, "F": AttemptState.FAILED}
    made = [Attempt(1, f"id-{name}", 1, 1, outcomes[end], NOW, reason="no module") for name, end in attempts.split()]
    run = Run("1/1", row.uid, row.key, 1, False, RunState.QUEUED, NOW, tuple(made))
    found = class_missing_everywhere(state, row.definition, replace(run, member=f"id-{pinned}" if pinned else ""))
    assert bool(found) is missing
    if not pinned and missing:
        assert words(found) == "no node has acme.jobs:Report (a: no module; b: no module)"


def test_only_a_refusal_in_the_current_session_of_a_node_counts() -> None:
    state = cluster("a")
    run = Run("1/1", "1", "default/job", 1, False, RunState.QUEUED, NOW)
    for session, outcome, counts in ((1, REFUSED, True), (0, REFUSED, False), (1, AttemptState.FAILED, False)):
        tried = replace(run, attempts=(Attempt(1, "id-a", session, 1, outcome, NOW),))
        assert refused_by_member(tried, state.members["id-a"]) is counts
