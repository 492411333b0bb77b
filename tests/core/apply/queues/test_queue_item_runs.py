"""Jobs that consume a queue: each item starts a run. If the run succeeds, the item is removed; else it returns."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.members import DrainMember, ExpireSession
from peercron.core.commands.message_queues import PurgeQueue, PutItem, PutQueue, ReceiveItems, ReplayItems, TakeItem
from peercron.core.commands.runs import CancelRun, PlaceRun, RunJob
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Concurrency, Mode, Retry
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.task_kinds import HttpTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.queues.item_runs import item_facts, queue_index, with_item
from peercron.core.reasons import words
from tests.core.builders import (
    NOW,
    attempt_of,
    cluster,
    complaint,
    definition,
    done,
    finished,
    job,
    node_of,
    refused,
    run_row,
)

Q = ("default", "q")


def worker(state: ClusterState, **changes: Any) -> Job:
    done(state, PutJob(_worker(**changes)))
    return job(state, "mailer")


def _worker(**changes: Any) -> Any:
    return definition(
        "mailer", **{"trigger": ManualTrigger(), "queue": "default/q", "concurrency": Concurrency(1)} | changes
    )


def put(state: ClusterState, payload: bytes = b"1", **more: Any) -> int:
    return int(done(state, PutItem(*Q, payload, **more)).value or 0)


def apply_plans(planner: Planner, state: ClusterState, now_ms: int = NOW) -> list[Run]:
    """Apply what the planner proposes until it proposes nothing, and return the live runs."""
    while commands := planner.plan(now_ms):
        for command in commands:
            planner.settle(command, done(state, command, now_ms))
    return list(state.runs.values())


def items_of(state: ClusterState, runs: list[Run]) -> list[int]:
    return [state.deliveries[run.delivery].items[0] for run in runs]


def test_each_item_becomes_a_run_on_a_node_with_room() -> None:
    state = cluster("a", "b")
    worker(state, concurrency=Concurrency(2))
    planner = Planner(state)
    items = [put(state) for _ in range(6)]
    runs = apply_plans(planner, state)
    assert items_of(state, runs) == items[:4]
    assert sorted(node_of(state, run) for run in runs) == ["a", "a", "b", "b"]
    assert planner.next_due_ms() is None
    done(state, finished(runs[1]))
    assert items_of(state, apply_plans(planner, state)) == [items[0], *items[2:5]]
    assert list(state.items["default/q"]) == [items[0], *items[2:]]


def test_the_run_of_an_item_has_the_parameters_of_its_job() -> None:
    state = cluster("a")
    worker(state, params=(("who", "me"),))
    put(state)
    (run,) = apply_plans(Planner(state), state)
    assert run == Run(
        run.id,
        run.job_uid,
        "default/mailer",
        NOW,
        False,
        RunState.RUNNING,
        NOW,
        run.attempts,
        definition=job(state, "mailer").definition,
        params=(("who", "me"),),
        delivery=state.last_token,
        revision_number=1,
        given_count=0,
    )


def test_a_successful_run_settles_its_item_and_any_other_outcome_returns_it() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=2))
    worker(state, retry=Retry(base_ms=0))
    planner, item = Planner(state), put(state, key="k")
    for outcome in (AttemptState.FAILED, AttemptState.TIMED_OUT):
        (run,) = apply_plans(planner, state)
        done(state, finished(run, outcome, reason="exit code 1"))
        assert run_row(state, run.id).delivery == 0
    assert apply_plans(planner, state) == []
    dead = state.items["default/q.dead"][item]
    assert (dead.attempts, words(dead.reason)) == (2, "exit code 1")
    done(state, ReplayItems(*Q, 1))
    (run,) = apply_plans(planner, state)
    done(state, finished(run))
    assert (state.items, state.deliveries, state.item_count) == ({}, {}, 0)


def test_after_a_loss_the_run_continues_elsewhere_with_the_same_item() -> None:
    state = cluster("a", "b")
    worker(state)
    planner, item = Planner(state), put(state)
    (run,) = apply_plans(planner, state)
    done(state, ExpireSession(f"id-{node_of(state, run)}", 1))
    (again,) = apply_plans(planner, state, NOW + 60_000)
    assert (again.id, items_of(state, [again])) == (run.id, [item])
    assert (attempt_of(again).n, attempt_of(again).token > attempt_of(run).token) == (2, True)
    assert state.items["default/q"][item].attempts == 1


def test_the_item_is_returned_only_after_the_jobs_retries() -> None:
    state = cluster("a")
    worker(state, retry=Retry(1, base_ms=1_000, jitter=False))
    planner, item = Planner(state), put(state)
    (run,) = apply_plans(planner, state)
    done(state, finished(run, AttemptState.FAILED))
    assert items_of(state, apply_plans(planner, state, NOW + 1_000)) == [item]
    assert len(state.runs[run.id].attempts) == 2
    assert state.items["default/q"][item].attempts == 1


def test_items_of_a_group_run_in_order_across_all_nodes() -> None:
    state = cluster("a", "b")
    worker(state, concurrency=Concurrency(4))
    planner = Planner(state)
    first, second = put(state, group="g"), put(state, group="g")
    (run,) = apply_plans(planner, state)
    assert items_of(state, [run]) == [first]
    done(state, finished(run))
    assert items_of(state, apply_plans(planner, state)) == [second]


def test_a_paused_job_takes_no_items_and_a_delayed_item_waits() -> None:
    state = cluster("a")
    worker(state)
    planner, item = Planner(state), put(state, delay_ms=5_000)
    done(state, PauseJob("default/mailer"))
    assert apply_plans(planner, state) == []
    done(state, ResumeJob("default/mailer"))
    assert apply_plans(planner, state) == []
    assert planner.next_due_ms() == NOW + 5_000
    assert items_of(state, apply_plans(planner, state, NOW + 5_000)) == [item]


def test_items_are_taken_after_a_change_of_leader_or_nodes() -> None:
    state = cluster("a")
    done(state, DrainMember("id-a"))
    worker(state)
    put(state)
    planner = Planner(state)
    assert apply_plans(planner, state) == []
    done(state, DrainMember("id-a", False))
    assert len(apply_plans(planner, state)) == 1
    done(state, finished(next(iter(state.runs.values()))))
    put(state)
    planner.close()
    assert len(apply_plans(Planner(state), state)) == 1


def test_cancelled_runs_and_deleted_jobs_return_their_items() -> None:
    state = cluster("a")
    worker(state, concurrency=Concurrency(2))
    planner = Planner(state)
    items = [put(state), put(state)]
    one, other = apply_plans(planner, state)
    done(state, CancelRun(one.id))
    done(state, finished(one, AttemptState.CANCELLED))
    done(state, DeleteJob("default/mailer"))
    done(state, finished(other, AttemptState.CANCELLED))
    assert queue_index(state, "default/q").ready == len(items)
    assert apply_plans(planner, state) == []
    assert refused(state, TakeItem(one.job_uid)) is Refusal.NOT_FOUND


def test_purging_an_item_does_not_affect_its_running_run() -> None:
    state = cluster("a")
    worker(state)
    planner = Planner(state)
    put(state)
    (run,) = apply_plans(planner, state)
    done(state, PurgeQueue(*Q))
    done(state, finished(run))
    assert (state.items, state.deliveries) == ({}, {})


def test_taking_an_item_needs_a_ready_item_and_a_node_with_room() -> None:
    state = cluster("a")
    uid = worker(state).uid
    assert refused(state, TakeItem(uid)) is Refusal.NOT_READY
    put(state)
    put(state)
    done(state, TakeItem(uid))
    assert refused(state, TakeItem(uid)) is Refusal.NOT_READY
    plain = done(state, PutJob(definition("plain"))).index
    assert refused(state, TakeItem(str(plain))) is not None


def test_other_receivers_and_a_job_can_share_a_queue() -> None:
    state = cluster("a")
    worker(state)
    planner = Planner(state)
    first, second = put(state), put(state)
    (run,) = apply_plans(planner, state)
    token = int(done(state, ReceiveItems(*Q)).value or 0)
    assert (items_of(state, [run]), state.deliveries[token].items) == ([first], (second,))


def test_a_waiting_run_is_placed_when_a_node_has_room() -> None:
    state = cluster("a", "b")
    worker(state)
    planner = Planner(state)
    put(state)
    put(state)
    one, other = apply_plans(planner, state)
    done(state, ExpireSession(f"id-{node_of(state, one)}", 1))
    assert words(apply_plans(planner, state, NOW + 60_000)[0].reason).startswith(
        "no eligible node that is online has room for another attempt of the job"
    )
    done(state, finished(other))
    (again,) = apply_plans(planner, state, NOW + 60_000)
    assert (again.id, node_of(state, again)) == (one.id, node_of(state, other))
    assert refused(state, PlaceRun(one.id)) is Refusal.NOT_READY


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"queue": "mail"}, "queue"),
        ({"queue": "a/b c"}, "queue"),
        ({"after": ("default/x",)}, "queue"),
        ({"mode": Mode.TURNS}, "queue"),
        ({"concurrency": Concurrency()}, "concurrency"),
    ],
    ids=str,
)
def test_a_refusal_names_the_invalid_field(changes: dict[str, Any], field: str) -> None:
    assert complaint(cluster("a"), PutJob(_worker(**changes))) == field


def test_a_command_gets_its_item_in_variables_and_an_http_call_in_its_body() -> None:
    state = cluster("a")
    worker(state)
    planner = Planner(state)
    item = put(state, b'{"to":"\xc3\xa9"}')
    (run,) = apply_plans(planner, state)
    task, variables = with_item(state, run, definition().task)
    assert task == definition().task
    assert variables == {
        "PEERCRON_QUEUE": "default/q",
        "PEERCRON_ITEM_ID": str(item),
        "PEERCRON_ITEM_ATTEMPT": "1",
        "PEERCRON_ITEM": '{"to":"é"}',
    }
    call = HttpTask("POST", "http://127.0.0.1/x")
    task, variables = with_item(state, run, call)
    assert isinstance(task, HttpTask)
    assert task.body == b'{"to":"\xc3\xa9"}'
    assert "PEERCRON_ITEM" not in variables
    assert with_item(state, replace(run, delivery=0), call) == (call, {})


def test_a_binary_payload_is_encoded_and_a_very_long_one_is_in_no_variable() -> None:
    state = cluster("a")
    state.level = 7  # from level 8 on, the long one is refused
    worker(state)
    planner = Planner(state)
    for payload, binary, name in ((b"\x00\xff", True, "PEERCRON_ITEM_BASE64"), (b"1" * 200_000, False, "")):
        put(state, payload, binary=binary)
        (run,) = apply_plans(planner, state)
        _, variables = with_item(state, run, definition().task)
        assert variables.keys() - {"PEERCRON_QUEUE", "PEERCRON_ITEM_ID", "PEERCRON_ITEM_ATTEMPT"} == ({name} - {""})
        assert isinstance(done(state, finished(run)), Done)


@pytest.mark.parametrize(
    ("payload", "binary", "seen"), [(b'{"a":1}', False, {"a": 1}), (b"\x00\xff", True, b"\x00\xff")]
)
def test_a_job_class_gets_json_items_decoded_and_binary_items_as_bytes(
    payload: bytes, binary: bool, seen: object
) -> None:
    state = cluster("a")
    worker(state)
    id_ = put(state, payload, binary=binary)
    (run,) = apply_plans(Planner(state), state)
    assert item_facts(state, run) == {"item": seen, "item_id": id_}
    assert item_facts(state, replace(run, delivery=0)) == {}


def tries_during_outage(state: ClusterState, outage_ms: int) -> list[int]:
    """Fail every run that ends before the outage is over. Return the seconds after NOW at which runs began."""
    planner, now_ms, begun = Planner(state), NOW, []
    for _ in range(1_200):
        for run in [run for run in apply_plans(planner, state, now_ms) if run.live_attempt]:
            begun.append((now_ms - NOW) // 1_000)
            outcome = AttemptState.FAILED if now_ms < NOW + outage_ms else AttemptState.SUCCEEDED
            done(state, finished(run, outcome), now_ms)
        now_ms += 1_000
    return begun


@pytest.mark.parametrize("mode", [Mode.SINGLE, Mode.QUEUE])
def test_an_item_outlasts_an_outage_of_its_target(mode: Mode) -> None:
    state = cluster("a")
    worker(state, mode=mode)
    done(state, RunJob("default/mailer") if mode is Mode.QUEUE else PutItem(*Q, b"1"))
    assert tries_during_outage(state, 18 * 60_000) == [0, 5, 35, 215, 1_115]
    assert state.items == {}


def test_the_pauses_of_retry_replace_those_of_an_item() -> None:
    state = cluster("a")
    worker(state, retry=Retry(base_ms=1_000, cap_ms=4_000))
    put(state)
    assert tries_during_outage(state, 60_000) == [0, 1, 3, 7, 11]
    assert list(state.items) == ["default/q.dead"]
