"""Placement: which nodes are eligible, which of them gets the next attempt, and what a run waits for."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core import rules
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.limits import NODE_UNSTARTED_MAX
from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.jobs import Job
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Concurrency, Losers, Mode
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.snapshot_restore import Stage
from peercron.core.model.task_kinds import ClassTask
from peercron.core.placement import choose, eligible, ineligibility, may_run, members_to_wait_for, placeable
from peercron.core.placement.edited_jobs import definition_for_placement
from peercron.core.placement.eligibility import eligible_for_shards, is_candidate
from peercron.core.reasons import code_of, words
from tests.core.builders import NOW, cluster, definition, done, info, put

RUN = Run("1/1", "1", "default/job", 1, False, RunState.QUEUED, NOW)
CLASS = {"task": ClassTask("acme.jobs:Report")}


def job_with(state: ClusterState, **changes: Any) -> Job:
    return put(state, **changes)


def fill(state: ClusterState, *names: str) -> None:
    """Give these nodes as many attempts as they can take."""
    state.occupied = {f"\rid-{name}": NODE_UNSTARTED_MAX for name in names}


def refused_by(*names: str) -> Run:
    return replace(RUN, attempts=tuple([Attempt(1, f"id-{n}", 1, 1, AttemptState.REFUSED, NOW) for n in names]))


def chosen(state: ClusterState, job: Job, run: Run = RUN) -> tuple[str, str, tuple[str, ...]]:
    choice = choose(state, job, run)
    return choice.member.info.name if choice.member else "", words(choice.why), choice.busy


ON_B = replace(RUN, member="id-b")
BUSY = "all eligible nodes have as much work as they can take now"


@pytest.mark.parametrize(
    ("changes", "run", "full", "expected"),
    [
        ({"nodes": ("a",)}, RUN, "", ("a", "the only node that could take the run", ())),
        ({}, ON_B, "", ("b", "the only node that could take the run", ())),
        ({}, replace(RUN, member="id-gone"), "ab", ("", BUSY, ("id-a", "id-b"))),
        ({}, RUN, "a", ("b", "the only node that could take the run", ())),
        ({}, RUN, "ab", ("", BUSY, ("id-a", "id-b"))),
        ({"nodes": ("a",)}, RUN, "a", ("", BUSY, ("id-a",))),
        ({"nodes": ("x",)}, RUN, "", ("", "no eligible node is online", ())),
        (
            {"nodes": ("x",), "concurrency": Concurrency(per_node=2)},
            RUN,
            "",
            (
                "",
                "no eligible node that is online has room for another attempt of the job (concurrency.per_node = 2)",
                (),
            ),
        ),
        (CLASS, refused_by("a", "b"), "", ("", "no eligible node that is online has acme.jobs:Report", ())),
        (CLASS, refused_by("a"), "", ("b", "the only node that could take the run", ())),
        (
            {"nodes": ("a",)},
            ON_B,
            "",
            ("", "waits for node b, on which the job's trigger fired (the job's `nodes` do not include the node)", ()),
        ),
        (
            {"mode": Mode.STANDBY, "nodes": ("a", "b")},
            RUN,
            "a",
            ("", "a has as much work as it can take now", ("id-a",)),
        ),
        ({"mode": Mode.STANDBY, "nodes": ("a", "b")}, RUN, "b", ("a", "the first healthy node of a, b", ())),
    ],
)
def test_a_run_gets_a_node_with_room_or_learns_what_it_waits_for(
    changes: dict[str, Any], run: Run, full: str, expected: tuple[str, str, tuple[str, ...]]
) -> None:
    state = cluster("a", "b")
    job = job_with(state, **changes)
    fill(state, *full)
    assert chosen(state, job, run) == expected
    assert members_to_wait_for(state, job, run) == expected[2]


def test_a_new_run_passes_over_a_node_with_room_for_which_others_wait() -> None:
    state = cluster("a", "b")
    job = job_with(state)
    state.room_queues = {"id-a": {"1/9": None}}  # type: ignore[dict-item]
    assert chosen(state, job)[0] == "b"
    assert chosen(state, job, replace(ON_B, member="id-a")) == ("", BUSY, ("id-a",))
    assert chosen(state, job, replace(RUN, id="1/9", member="id-a"))[0] == "a"


def test_the_definition_of_the_first_attempt_decides_which_class_is_needed() -> None:
    state = cluster("a")
    begun = replace(refused_by("a"), definition=definition(**CLASS))
    job = job_with(state, concurrency=Concurrency(per_node=1))
    assert chosen(state, job, begun)[1] == "no eligible node that is online has acme.jobs:Report"


def test_a_begun_run_avoids_nodes_without_the_class_of_its_own_definition() -> None:
    state = cluster("a", "b")
    job = job_with(state, task=ClassTask("acme.jobs:New"))
    state.lacking = {"id-a": ("acme.jobs:Report",), "id-b": ("acme.jobs:New",)}
    begun = replace(RUN, definition=definition(**CLASS))
    assert (chosen(state, job)[0], chosen(state, job, begun)[0]) == ("a", "b")


def test_nothing_is_placed_while_a_restore_ends_all_runs() -> None:
    state = cluster("a")
    job = job_with(state)
    for ending in (False, True):
        state.stage = Stage("r", 1, 1, 1, 0, NOW, ending)
        assert bool(eligible(state, job.definition)) is not ending
    assert chosen(state, job, replace(RUN, member="id-a")) == (
        "",
        "waits for node a, on which the job's trigger fired",
        (),
    )


@pytest.mark.parametrize(
    ("run", "full", "waits_for"),
    [
        (replace(ON_B, parent="1/0"), "ab", ("id-b",)),
        (replace(ON_B, parent="1/0"), "a", ()),
        (replace(RUN, member="id-gone", parent="1/0"), "ab", ()),
        (replace(RUN, definition=definition(mode=Mode.PARALLEL)), "ab", ()),
    ],
)
def test_a_shard_waits_only_for_its_own_node(run: Run, full: str, waits_for: tuple[str, ...]) -> None:
    state = cluster("a", "b")
    job = job_with(state)
    fill(state, *full)
    assert members_to_wait_for(state, job, run) == waits_for


@pytest.mark.parametrize(
    ("changes", "run", "expected"),
    [
        ({}, RUN, True),
        ({"nodes": ("x",)}, RUN, False),
        ({"mode": Mode.PARALLEL, "order": ("x", "b")}, RUN, True),
        ({"mode": Mode.PARALLEL, "order": ("x",)}, RUN, False),
        (CLASS, refused_by("a"), True),
        (CLASS | {"nodes": ("a",)}, refused_by("a"), True),
    ],
)
def test_a_run_is_placed_if_a_node_can_take_it_or_if_none_ever_can(
    changes: dict[str, Any], run: Run, expected: bool
) -> None:
    state = cluster("a", "b")
    job = job_with(state, **changes)
    assert placeable(state, job, replace(run, job_uid=job.uid)) is expected


def test_a_run_waits_for_an_offline_node_that_may_have_its_class() -> None:
    state = cluster("a", "b")
    job = job_with(state, **CLASS)
    done(state, ExpireSession("id-b", 1))
    assert placeable(state, job, replace(refused_by("a"), job_uid=job.uid)) is False


def test_a_node_is_ineligible_for_the_first_reason_that_applies() -> None:
    state = cluster("a", "b", "offline", "drained", "elsewhere", "full")
    for name, more in (("witness", {"role": Role.WITNESS}), ("learner", {"role": Role.LEARNER}), ("west", {"dc": "w"})):
        done(state, OpenSession(info(name, **more), 1))
    done(state, ExpireSession("id-offline", 1))
    done(state, DrainMember("id-drained"))
    wanted = ("a", "b", "offline", "drained", "full", "witness", "learner", "west")
    job = job_with(state, nodes=wanted, where='dc != "w"', concurrency=Concurrency(per_node=2))
    state.occupied = {f"{job.uid}\nid-full": 2, f"{job.uid}\nid-b": 1}
    reasons = {row.info.name: code_of(ineligibility(state, job.definition, row)) for row in state.members.values()}
    assert reasons == {
        "a": "",
        "b": "",
        "offline": "session_closed",
        "drained": "drained",
        "elsewhere": "not_in_nodes",
        "full": "node_full",
        "witness": "not_a_voter",
        "learner": "not_a_voter",
        "west": "not_in_where",
    }
    rows = state.members.values()
    assert [row.info.name for row in rows if may_run(state, row, job.definition)] == ["a", "b", "full"]
    online_or_not = [row.info.name for row in rows if is_candidate(state, job.definition, row)]
    assert online_or_not == ["a", "b", "offline", "drained", "full"]


def test_the_raft_configuration_decides_which_members_run_jobs() -> None:
    state = cluster("a", "b", "c")
    configure(
        state,
        Configuration((Seat("id-a", "a", "a:1"), Seat("id-b", "b", "b:1", Role.WITNESS))),
    )
    reasons = [code_of(ineligibility(state, definition(), row)) for row in state.members.values()]
    assert reasons == ["", "not_a_voter", "not_a_member"]


def test_a_node_is_ineligible_until_its_checks_have_passed() -> None:
    state = cluster("a")
    job = job_with(state, checks=(Check("disk", CommandProbe(("true",))),))
    assert words(ineligibility(state, job.definition, state.members["id-a"])) == "check disk: no result from node a yet"
    state.occupied = {f"{job.uid}\nid-a": 1}
    job = job_with(state, checks=job.definition.checks, concurrency=Concurrency(per_node=1))
    assert code_of(ineligibility(state, job.definition, state.members["id-a"])) == "check_pending"
    done(state, DrainMember("id-a"))
    assert code_of(ineligibility(state, job.definition, state.members["id-a"])) == "drained"


@pytest.mark.parametrize(
    ("mode", "losers", "names"),
    [(Mode.PARALLEL, Losers.SKIP, "ab"), (Mode.CONTEND, Losers.WAIT, "ab"), (Mode.CONTEND, Losers.SKIP, "b")],
)
def test_a_node_with_as_many_attempts_of_the_job_as_allowed_gets_a_shard_that_waits(
    mode: Mode, losers: Losers, names: str
) -> None:
    state = cluster("a", "b")
    job = put(state, mode=mode, losers=losers, concurrency=Concurrency(per_node=1))
    state.occupied = {f"{job.uid}\nid-a": 1}
    assert "".join(node.info.name for node in eligible_for_shards(state, job.definition)) == names
    state.level = rules.first_level(rules.WAITING_SHARDS) - 1
    assert "".join(node.info.name for node in eligible_for_shards(state, job.definition)) == "b"


def test_while_the_task_stays_only_a_shard_is_placed_by_the_definition_with_which_its_run_began() -> None:
    state = cluster("a")
    job, before = put(state), definition(description="before")
    for parent, begun, expected in (
        ("", None, job.definition),
        ("", before, job.definition),
        ("1/1", None, job.definition),
        ("1/1", before, before),
    ):
        assert definition_for_placement(state, job, replace(RUN, parent=parent, definition=begun)) is expected
