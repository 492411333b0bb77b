"""Queue items as runs: what the task gets from its item, and which definitions with a queue are valid."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.message_queues import PutItem
from peercron.core.limits import ITEM_VARIABLE_BYTES_MAX, NAME_LENGTH_MAX
from peercron.core.model.message_queues import Delivery
from peercron.core.model.policies import Concurrency, Guarantee, Mode
from peercron.core.model.runs import Run, RunState
from peercron.core.model.task_kinds import CommandTask, HttpTask
from peercron.core.model.triggers import EveryTrigger, ManualTrigger, QueueTrigger
from peercron.core.queries.queues.item_runs import (
    flaw_of_queue,
    item_facts,
    item_of,
    posted_run,
    queue_index,
    waits_in_queue,
    with_item,
)
from peercron.core.reasons import words
from tests.core.builders import NOW, SECOND, cluster, definition, done

QUEUE, COMMAND = "default/q", CommandTask(("true",))
RUN = Run("1/1", "1", "default/job", 1, False, RunState.QUEUED, NOW)


def received(payload: bytes, **more: Any) -> tuple[ClusterState, Run, int]:
    """Deliver an item to a run. Return the state, the run, and the id of the item."""
    state = cluster("a")
    item = int(done(state, PutItem("default", "q", payload, **more)).value or 0)
    state.deliveries[7] = Delivery(QUEUE, (item,), "run 1/1", NOW)
    return state, replace(RUN, delivery=7), item


@pytest.mark.parametrize(
    ("payload", "binary", "variable", "fact"),
    [
        (b'{"to":"x"}', False, {"PEERCRON_ITEM": '{"to":"x"}'}, {"to": "x"}),
        (b"\xff", True, {"PEERCRON_ITEM_BASE64": "/w=="}, b"\xff"),
        (b"1" * ITEM_VARIABLE_BYTES_MAX, False, {"PEERCRON_ITEM": "1" * ITEM_VARIABLE_BYTES_MAX}, None),
        (b"1" * (ITEM_VARIABLE_BYTES_MAX + 1), False, {}, None),
    ],
    ids=["json", "binary", "longest", "too long"],
)
def test_a_task_gets_its_item_in_variables_and_a_job_class_as_arguments(
    payload: bytes, binary: bool, variable: dict[str, str], fact: Any
) -> None:
    state, run, item = received(payload, binary=binary)
    about = {"PEERCRON_QUEUE": QUEUE, "PEERCRON_ITEM_ID": str(item), "PEERCRON_ITEM_ATTEMPT": "0"}
    assert with_item(state, run, COMMAND) == (COMMAND, about | variable)
    assert fact is None or item_facts(state, run) == {"item": fact, "item_id": item}
    assert item_of(state, run) == {"queue": QUEUE, "item": item}


@pytest.mark.parametrize(
    ("binary", "headers", "sent"),
    [
        (False, (), (("Content-Type", "application/json"),)),
        (False, (("content-type", "text/x"),), (("content-type", "text/x"),)),
        (True, (), (("Content-Type", "application/octet-stream"),)),
    ],
)
def test_an_http_task_without_a_body_sends_the_item(
    binary: bool, headers: tuple[tuple[str, str], ...], sent: tuple[tuple[str, str], ...]
) -> None:
    state, run, _ = received(b"1", binary=binary)
    empty = HttpTask("POST", "http://a.example/", headers)
    task, variables = with_item(state, run, empty)
    assert (task, sorted(variables)) == (
        replace(empty, body=b"1", headers=sent),
        ["PEERCRON_ITEM_ATTEMPT", "PEERCRON_ITEM_ID", "PEERCRON_QUEUE"],
    )
    full = replace(empty, body=b"own")
    assert with_item(state, run, full)[0] == full


def test_a_run_without_an_item_gets_none() -> None:
    state = cluster("a")
    assert (with_item(state, RUN, COMMAND), item_facts(state, RUN), item_of(state, RUN)) == ((COMMAND, {}), {}, {})


def test_a_run_of_mode_queue_knows_the_item_that_stands_for_it() -> None:
    state, _, _ = received(b"1")
    item = int(done(state, PutItem("default", "q", b"1", key=RUN.id)).value or 0)
    posted = state.runs[RUN.id] = replace(RUN, posted=QUEUE)
    assert item_of(state, posted) == {"queue": QUEUE, "item": item}
    assert item_of(state, replace(posted, id="1/2")) == {"queue": QUEUE, "item": None}
    first, second = state.items[QUEUE].values()
    assert (posted_run(state, QUEUE, first), posted_run(state, QUEUE, second)) == (None, posted)
    assert posted_run(state, "default/other", second) is None
    assert [waits_in_queue(run) for run in (posted, replace(posted, delivery=7), RUN)] == [True, False, False]


LONGEST = "default/" + "q" * (NAME_LENGTH_MAX - len(".dead"))


@pytest.mark.parametrize(
    ("changes", "flaw"),
    [
        ({"queue": ""}, ""),
        ({}, ""),
        ({"queue": "q"}, "queue: 'q' is not the name of a queue"),
        ({"queue": "default/"}, "queue: 'default/' is not the name of a queue"),
        ({"queue": "a/b/c"}, "queue: 'a/b/c' is not the name of a queue"),
        ({"concurrency": Concurrency()}, "concurrency: per_node must be at least 1 for a job with a queue"),
        ({"trigger": EveryTrigger(SECOND)}, 'queue: needs mode = "queue" if the job has schedule'),
        ({"after": ("default/x",)}, 'queue: needs mode = "queue" if the job has schedule'),
        ({"mode": Mode.STANDBY}, "queue: not allowed with mode standby"),
        ({"mode": Mode.QUEUE}, ""),
        ({"mode": Mode.QUEUE, "queue": ""}, "queue: required if the job has mode queue"),
        ({"mode": Mode.QUEUE, "trigger": EveryTrigger(SECOND)}, ""),
        ({"mode": Mode.QUEUE, "queue": LONGEST}, ""),
        ({"mode": Mode.QUEUE, "queue": LONGEST + "q"}, f"queue: must have at most {NAME_LENGTH_MAX - 5} characters"),
        ({"mode": Mode.QUEUE, "guarantee": Guarantee.AT_MOST_ONCE}, "guarantee: at_most_once is not possible"),
        ({"mode": Mode.QUEUE, "trigger": QueueTrigger("default", "x")}, "on.queue: not allowed with mode queue"),
        (
            {"mode": Mode.QUEUE, "concurrency": Concurrency()},
            "concurrency: per_node must be at least 1 for a job with a queue",
        ),
    ],
)
def test_a_definition_with_a_queue_is_valid_or_names_its_first_problem(changes: dict[str, Any], flaw: str) -> None:
    plain = {"trigger": ManualTrigger(), "queue": QUEUE, "concurrency": Concurrency(per_node=1)}
    found = words(flaw_of_queue(definition(**plain | changes)))
    assert found.startswith(flaw)
    assert bool(found) is bool(flaw)


def test_the_index_of_a_queue_follows_its_table_of_items() -> None:
    state, _, first = received(b"1")
    before = queue_index(state, QUEUE)
    done(state, PutItem("default", "q", b"2", delay_ms=SECOND))
    assert queue_index(state, QUEUE) is before
    assert ([item.id for item in before.first(9)], before.delayed) == ([first], 1)
    state.now_ms = NOW + SECOND
    assert queue_index(state, QUEUE).ready == 2
    state.items = {QUEUE: {first: state.items[QUEUE][first]}}  # as after a restore
    assert queue_index(state, QUEUE).ready == 1
    state.items = {}
    assert (queue_index(state, QUEUE).ready, state.queue_indexes) == (0, {})
