"""`due_actions` decides what happens to the shards of a run. Each row of the tables below is one case."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import DrainMember
from peercron.core.limits import ATTEMPTS_MAX
from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Backoff, Guarantee, Losers, Mode, Quorum, Retry
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState, Shard
from peercron.core.placement.shard_actions import (
    GIVEN_UP,
    ShardActions,
    at_barrier,
    barriers,
    does_work_of_slot,
    due_actions,
    holder_of,
    needed,
    needs_leader,
    shard_before,
    with_shards,
)
from peercron.core.reasons import words
from tests.core.builders import NOW, cluster, definition, done, put

PARENT = "1/1"
ENDED = {"succeeded", "failed", "timed_out", "lost", "cancelled", "skipped", "refused"}
Scene = tuple[ClusterState, Run]


def attempt(name: str, state: AttemptState, *, started: bool = True) -> Attempt:
    return Attempt(1, f"id-{name}", 1, ord(name), state, NOW, started_ms=NOW if started else None, finished_ms=NOW)


def live_shard(definition_: Definition, n: int, name: str, state: str, of: int) -> Run:
    """Return a live shard: queued (with or without a lost attempt), running, being cancelled, or ready at a barrier."""
    attempts: tuple[Attempt, ...] = {
        "queued": (),
        "retried": (attempt(name, AttemptState.LOST),),
        "ready": (attempt(name, AttemptState.READY),),
    }.get(state, (attempt(name, AttemptState.STARTED),))
    return Run(
        f"{PARENT}#{n}",
        "1",
        "default/job",
        1,
        False,
        RunState.QUEUED if state in {"queued", "retried"} else RunState.RUNNING,
        NOW,
        attempts=attempts,
        cancel_requested=state == "stopping",
        definition=definition_,
        parent=PARENT,
        shard=n,
        member=f"id-{name}",
        shards=of,
    )


def ended_shard(n: int, name: str, state: str) -> Shard:
    """Return an ended shard with one attempt, or without any if it was skipped."""
    if state == "refused":
        return Shard(n, f"id-{name}", RunState.LOST, (attempt(name, AttemptState.REFUSED, started=False),), NOW, "")
    attempts = () if state == "skipped" else (attempt(name, AttemptState(state)),)
    return Shard(n, f"id-{name}", RunState(state), attempts, NOW, "exit code 1" if state == "failed" else "")


def scene(shards: dict[str, str], run: dict[str, Any] | None = None, **changes: Any) -> Scene:
    """Return a cluster of the nodes a to d, and a run with shards. `shards`: node -> state of the shard there."""
    state = cluster("a", "b", "c", "d")
    wanted = {"mode": Mode.PARALLEL} | changes
    put(state, **wanted)
    made = definition(**wanted)
    numbered = [(n, name, shards[name]) for n, name in enumerate(shards)]
    parent = Run(
        PARENT,
        "1",
        "default/job",
        1,
        False,
        RunState.RUNNING,
        NOW,
        definition=made,
        shards=len(shards),
        ended=tuple([ended_shard(*each) for each in numbered if each[2] in ENDED]),
    )
    parent = replace(parent, **(run or {}))
    state.runs[PARENT] = parent
    for n, name, wanted_state in numbered:
        if wanted_state not in ENDED:
            state.runs[f"{PARENT}#{n}"] = live_shard(made, n, name, wanted_state, len(shards))
    return state, parent


def due(scene_: Scene) -> dict[str, Any]:
    """Return the fields of the due `ShardActions`, without the empty ones. A shard is named by its node."""

    def readable(name: str, value: Any) -> Any:
        if isinstance(value, bool):
            return value
        if name == "outcome":
            return f"{value[0]}: {words(value[1])}"
        rows = [each if isinstance(each, tuple) else (each,) for each in value]
        return {row[0].member[3:]: ": ".join(words(str(each)) for each in row[1:]) for row in rows}

    actions = due_actions(*scene_)
    found = {field.name: getattr(actions, field.name) for field in fields(ShardActions)}
    return {name: readable(name, value) for name, value in found.items() if value}


WAITING = {"a": "", "b": "", "c": ""}


@pytest.mark.parametrize(
    ("shards", "changes", "expected"),
    [
        ({"a": "queued", "b": "running", "c": "queued"}, {}, {"start": {"a": "", "c": ""}}),
        ({"a": "queued", "b": "queued", "c": "queued"}, {"order": ("a", "b", "c")}, {"start": {"a": ""}}),
        ({"a": "running", "b": "queued", "c": "queued"}, {"order": ("a", "b", "c")}, {}),
        ({"a": "succeeded", "b": "queued", "c": "queued"}, {"order": ("a", "b", "c")}, {"start": {"b": ""}}),
        (
            {"a": "failed", "b": "queued", "c": "queued"},
            {"order": ("a", "b", "c")},
            {"end": dict.fromkeys("bc", "skipped: the shard on a had to succeed first (`order`), but ended as failed")},
        ),
        (
            {"a": "failed", "b": "queued", "c": "queued"},
            {"order": ("a", "b", "c"), "quorum": Quorum.ANY},
            {"start": {"b": ""}},
        ),
    ],
)
def test_queued_shards_start_together_or_in_their_order(
    shards: dict[str, str], changes: dict[str, Any], expected: dict[str, Any]
) -> None:
    assert due(scene(shards, **changes)) == expected


TOO_FEW_LEFT = "the barrier cannot open: too few nodes are left"
TOO_FEW_READY = "too few nodes were ready when the barrier timed out"
LATE = "the shard was not ready when the barrier timed out"


@pytest.mark.parametrize(
    ("shards", "quorum", "left_ms", "expected"),
    [
        ({"a": "queued", "b": "running", "c": "ready"}, Quorum.ALL, 1, {"start": {"a": ""}}),
        ({"a": "running", "b": "ready", "c": "ready"}, Quorum.ALL, 1, {}),
        ({"a": "ready", "b": "ready", "c": "ready"}, Quorum.ALL, 1, {"open_barrier": True}),
        ({"a": "lost", "b": "ready", "c": "ready"}, Quorum.MAJORITY, 1, {"open_barrier": True}),
        (
            {"a": "lost", "b": "ready", "c": "queued"},
            Quorum.ALL,
            1,
            {"cancel": {"b": TOO_FEW_LEFT}, "end": {"c": f"cancelled: {TOO_FEW_LEFT}"}, "give_up_barrier": True},
        ),
        (
            {"a": "queued", "b": "ready", "c": "ready"},
            Quorum.ALL,
            0,
            {
                "cancel": dict.fromkeys("bc", TOO_FEW_READY),
                "end": {"a": f"cancelled: {TOO_FEW_READY}"},
                "give_up_barrier": True,
            },
        ),
        (
            {"a": "queued", "b": "running", "c": "ready", "d": "ready"},
            Quorum.ANY,
            0,
            {"cancel": {"b": LATE}, "end": {"a": f"lost: {LATE}"}, "open_barrier": True},
        ),
    ],
)
def test_a_barrier_opens_when_all_are_ready_or_at_its_timeout_with_a_quorum(
    shards: dict[str, str], quorum: Quorum, left_ms: int, expected: dict[str, Any]
) -> None:
    assert due(scene(shards, {"barrier_by_ms": NOW + left_ms}, sync=True, quorum=quorum)) == expected


def test_after_the_barrier_has_opened_a_shard_starts_at_once() -> None:
    opened = {"barrier_by_ms": NOW, "opened_ms": NOW}
    assert due(scene({"a": "running", "b": "retried", "c": "running"}, opened, sync=True)) == {"start": {"b": ""}}


@pytest.mark.parametrize(
    ("shards", "changes", "run", "outcome"),
    [
        ({"a": "succeeded", "b": "succeeded"}, {}, {}, "succeeded: "),
        (
            {"a": "succeeded", "b": "failed", "c": "succeeded"},
            {"quorum": Quorum.MAJORITY},
            {},
            "succeeded: 2 of 3 shards succeeded (quorum = majority)",
        ),
        (
            {"a": "succeeded", "b": "lost", "c": "timed_out", "d": "skipped"},
            {},
            {},
            "timed_out: 1 of 4 shards succeeded, but the run needs 4 (quorum = all); c timed_out",
        ),
        (
            {"a": "lost", "b": "failed"},
            {"quorum": Quorum.ANY},
            {},
            "failed: 0 of 2 shards succeeded, but the run needs 1 (quorum = any); b failed: exit code 1",
        ),
        (
            {"a": "cancelled", "b": "cancelled"},
            {},
            {"barrier_by_ms": GIVEN_UP},
            "timed_out: 0 of 2 shards succeeded, but the run needs 2 (quorum = all); a cancelled",
        ),
        (
            {"a": "cancelled", "b": "failed"},
            {},
            {"barrier_by_ms": GIVEN_UP},
            "failed: 0 of 2 shards succeeded, but the run needs 2 (quorum = all); b failed: exit code 1",
        ),
        (
            {"a": "cancelled", "b": "cancelled"},
            {},
            {"barrier_by_ms": NOW},
            "cancelled: 0 of 2 shards succeeded, but the run needs 2 (quorum = all); a cancelled",
        ),
        ({"a": "succeeded"}, {}, {"cancel_requested": True, "reason": "by hand"}, "cancelled: by hand"),
    ],
)
def test_the_worst_shard_decides_the_outcome_if_the_quorum_is_missed(
    shards: dict[str, str], changes: dict[str, Any], run: dict[str, Any], outcome: str
) -> None:
    assert due(scene(shards, run, **changes)) == {"outcome": outcome}


def test_a_cancelled_run_ends_its_queued_shards_and_cancels_each_running_one_once() -> None:
    cancelled = {"cancel_requested": True, "reason": "by hand"}
    assert due(scene({"a": "queued", "b": "running", "c": "stopping"}, cancelled)) == {
        "end": {"a": "cancelled: by hand"},
        "cancel": {"b": "by hand"},
    }


DRAINED = "node a: the node is drained"


@pytest.mark.parametrize(
    ("shards", "changes", "level", "expected"),
    [
        ({"a": "queued", "b": "running"}, {}, 3, {"end": {"a": f"lost: {DRAINED}"}}),
        ({"a": "queued", "b": "running", "c": "running"}, {"count": 3}, 3, {"move": {"a": "id-d"}}),
        (
            {"a": "queued", "b": "running", "c": "running", "d": "lost"},
            {"count": 4},
            3,
            {"end": {"a": f"lost: {DRAINED}"}},
        ),
        ({"a": "queued", "b": "running", "c": "running"}, {"count": 3}, 2, {"end": {"a": f"lost: {DRAINED}"}}),
        ({"a": "retried", "b": "running"}, {"retry": Retry(1, Backoff.FIXED, 700)}, 3, {"wait": {"a": str(NOW + 700)}}),
        (
            {"a": "retried", "b": "running"},
            {"retry": Retry(1, Backoff.FIXED, 700)},
            2,
            {"end": {"a": f"lost: {DRAINED}"}},
        ),
    ],
)
def test_a_shard_whose_node_cannot_run_it_moves_or_waits_or_is_lost(
    shards: dict[str, str], changes: dict[str, Any], level: int, expected: dict[str, Any]
) -> None:
    state, run = scene(shards, **changes)
    done(state, DrainMember("id-a"))
    state.level = level
    assert due((state, run)) == expected


@pytest.mark.parametrize(("level", "left_ms", "is_lost"), [(3, 1, False), (3, 0, True), (2, 1, True)])
def test_a_shard_keeps_its_node_until_its_retry_pause_is_over(level: int, left_ms: int, is_lost: bool) -> None:
    state, run = scene({"a": "retried", "b": "running"})
    done(state, DrainMember("id-a"))
    state.level = level
    state.runs[f"{PARENT}#0"] = replace(state.runs[f"{PARENT}#0"], not_before_ms=NOW + left_ms)
    assert ("end" in due((state, run))) is is_lost


WON = "a has done the work (losers = skip)"
STARTED = "a has already started the run (guarantee = at_most_once)"
SKIP, WAIT = {"losers": Losers.SKIP}, {"losers": Losers.WAIT}
ONCE = SKIP | {"guarantee": Guarantee.AT_MOST_ONCE}


@pytest.mark.parametrize(
    ("shards", "changes", "expected"),
    [
        ({"a": "queued", "b": "queued"}, SKIP, {"start": {"a": ""}}),
        ({"a": "running", "b": "queued"}, SKIP, {}),
        ({"a": "succeeded", "b": "queued", "c": "queued"}, SKIP, {"end": dict.fromkeys("bc", f"skipped: {WON}")}),
        ({"a": "succeeded", "b": "queued"}, WAIT, {"start": {"b": ""}}),
        ({"a": "failed", "b": "queued"}, SKIP, {"start": {"b": ""}}),
        ({"a": "failed", "b": "queued"}, ONCE, {"end": {"b": f"skipped: {STARTED}"}}),
        ({"a": "refused", "b": "queued"}, ONCE, {"start": {"b": ""}}),
        ({"a": "failed", "b": "succeeded"}, SKIP, {"outcome": "succeeded: "}),
        ({"a": "failed", "b": "succeeded"}, WAIT, {"outcome": "failed: exit code 1"}),
        ({"a": "timed_out", "b": "failed"}, SKIP, {"outcome": "timed_out: "}),
        ({"a": "lost", "b": "timed_out"}, WAIT, {"outcome": "timed_out: "}),
        ({"a": "lost", "b": "succeeded"}, WAIT, {"outcome": "succeeded: "}),
        ({"a": "lost", "b": "lost"}, SKIP, {"ask_again": True}),
        ({"a": "lost"}, ONCE, {"outcome": "lost: "}),
        ({"a": "refused", "b": "refused"}, SKIP, {"outcome": "lost: "}),
        ({"a": "refused", "b": "lost"}, SKIP, {"ask_again": True}),
        ({}, SKIP, {"ask_again": True}),
        ({}, ONCE, {"outcome": "lost: no node contended for the run"}),
    ],
)
def test_contending_nodes_run_one_after_another(
    shards: dict[str, str], changes: dict[str, Any], expected: dict[str, Any]
) -> None:
    assert due(scene(shards, mode=Mode.CONTEND, **changes)) == expected


@pytest.mark.parametrize(("shards", "expected"), [(ATTEMPTS_MAX - 1, "ask_again"), (ATTEMPTS_MAX, "outcome")])
def test_nodes_are_asked_to_contend_again_up_to_the_limit_of_attempts(shards: int, expected: str) -> None:
    assert list(due(scene({"a": "lost"}, {"shards": shards}, mode=Mode.CONTEND))) == [expected]


def test_a_contest_waits_for_nodes_that_can_still_answer() -> None:
    state, run = scene({"a": "lost"}, mode=Mode.CONTEND)
    state.contests[PARENT] = ("id-b",)
    assert due((state, run)) == {}


def test_a_contending_node_that_cannot_run_the_job_any_more_is_passed_over() -> None:
    state, run = scene({"a": "queued", "b": "queued"}, mode=Mode.CONTEND)
    done(state, DrainMember("id-a"))
    assert due((state, run)) == {"end": {"a": f"lost: {DRAINED}"}}
    del state.members["id-a"]
    assert due((state, run)) == {"end": {"a": "lost: the shard's node is no longer a member"}}


@pytest.mark.parametrize(
    ("changes", "closed"),
    [
        ({"barrier_by_ms": NOW}, True),
        ({"barrier_by_ms": 0}, False),
        ({"barrier_by_ms": GIVEN_UP}, False),
        ({"barrier_by_ms": NOW, "opened_ms": NOW}, False),
        ({"barrier_by_ms": NOW, "state": RunState.QUEUED}, False),
        ({"barrier_by_ms": NOW, "parent": "1/0"}, False),
    ],
)
def test_the_leader_watches_a_run_whose_barrier_can_time_out(changes: dict[str, Any], closed: bool) -> None:
    state, _ = scene({"a": "ready", "b": "running"}, changes)
    assert (needs_leader(state, PARENT), PARENT in barriers(state)) == (closed, closed)


def test_the_leader_watches_runs_that_wait_for_a_node() -> None:
    state, _ = scene({"a": "queued", "b": "running"})
    state.unplaced[f"{PARENT}#0"] = None  # type: ignore[assignment]
    assert [run_id for run_id in with_shards(state, PARENT) if needs_leader(state, run_id)] == [f"{PARENT}#0"]
    assert with_shards(state, PARENT) == [PARENT, f"{PARENT}#0", f"{PARENT}#1"]
    assert not needs_leader(state, "1/9"), "no live run has this id"


def test_a_token_belongs_to_the_shard_with_this_live_attempt() -> None:
    state, _ = scene({"a": "running", "b": "running", "c": "queued"})
    found = [holder_of(state, run_id, ord("b")) for run_id in (PARENT, f"{PARENT}#0", "1/9")]
    assert found == [f"{PARENT}#1", f"{PARENT}#0", "1/9"]
    assert holder_of(state, PARENT, ord("c")) == PARENT


@pytest.mark.parametrize(("opened_ms", "level", "before"), [(0, 3, f"{PARENT}#1"), (0, 2, ""), (NOW, 3, "")])
def test_at_a_barrier_shards_get_their_places_in_the_order_of_their_nodes(
    opened_ms: int, level: int, before: str
) -> None:
    state, _ = scene({"c": "queued", "a": "queued", "b": "running"}, {"barrier_by_ms": NOW, "opened_ms": opened_ms})
    state.level = level
    last, first = state.runs[f"{PARENT}#0"], state.runs[f"{PARENT}#1"]
    assert (shard_before(state, last), shard_before(state, first)) == (before, "")
    assert at_barrier(state, last) is (opened_ms == 0)
    assert not at_barrier(state, state.runs[PARENT])


def test_without_a_barrier_no_shard_waits_for_another() -> None:
    state, _ = scene({"c": "queued", "a": "queued"})
    last = state.runs[f"{PARENT}#0"]
    assert (at_barrier(state, last), shard_before(state, last)) == (False, "")


def test_a_majority_is_more_than_half_of_the_shards() -> None:
    assert [needed(Quorum.MAJORITY, of) for of in range(1, 8)] == [1, 2, 2, 3, 3, 4, 4]


def test_a_shard_does_not_start_on_a_node_whose_health_check_fails() -> None:
    state, run = scene({"a": "queued"}, checks=(Check("disk", CommandProbe(("true",))),))
    assert due((state, run)) == {"end": {"a": "lost: node a: check disk: no result from node a yet"}}


@pytest.mark.parametrize(
    ("changes", "parent", "whole"),
    [
        ({"mode": Mode.CONTEND, "losers": Losers.SKIP}, PARENT, True),
        ({"mode": Mode.CONTEND, "losers": Losers.WAIT}, PARENT, False),
        ({"mode": Mode.PARALLEL, "losers": Losers.SKIP}, PARENT, False),
        ({"mode": Mode.CONTEND, "losers": Losers.SKIP}, "", False),
    ],
)
def test_a_shard_does_the_work_of_its_slot_if_the_others_are_skipped(
    changes: dict[str, Any], parent: str, whole: bool
) -> None:
    made = definition(**changes)
    assert does_work_of_slot(replace(live_shard(made, 0, "a", "running", 1), parent=parent), made) is whole
