"""Mode queue: each slot puts an item into a queue. The run of the slot ends when a receiver has settled the item."""

from __future__ import annotations

from json import loads
from random import Random
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.apply.modes import queue as queue_mode
from peercron.core.apply.queues import queue_deliveries, queue_item_runs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal
from peercron.core.commands import Command
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import (
    AckItems,
    ExtendDelivery,
    NackItems,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReceiveItems,
    ReplayItems,
)
from peercron.core.commands.runs import CancelRun, RunJob
from peercron.core.item_pauses import ITEM_PAUSES_MS
from peercron.core.limits import ATTEMPTS_MAX, POSTED_RUNS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.message_queues import Item
from peercron.core.model.policies import Concurrency, Guarantee, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.triggers import EveryTrigger, ManualTrigger, QueueTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.queues import item_runs as queue_rules
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.lookups import entries_of, find_entry
from peercron.core.queries.slots import admission
from peercron.core.reasons import words
from peercron.views.jobs.explain import explain
from peercron.views.jobs.schedule_simulator import simulate, simulated_cluster
from peercron.views.json_rows import find_run_view
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    complaint,
    definition,
    done,
    entries,
    finished,
    fired,
    info,
    job,
    node_of,
    only_run,
    outcomes,
    refused,
)
from tests.core.invariants import History, violations

Q = ("default", "q")
SLOT = NOW + SECOND


def posting_job(state: ClusterState, **changes: Any) -> Job:
    done(state, PutJob(_posting(**changes)))
    return job(state, "mails")


def _posting(**changes: Any) -> Any:
    usual = {"mode": Mode.QUEUE, "queue": "default/q", "concurrency": Concurrency(1)}
    return definition("mails", **usual | changes)


def fire(state: ClusterState, *slots: int) -> None:
    fired(state, *slots, name="mails")


def apply_plans(state: ClusterState, now_ms: int = SLOT) -> list[Run]:
    """Apply the planner's commands until there are none, but fire no slots. Return the live runs."""
    planner = Planner(state)
    while commands := [each for each in planner.plan(now_ms) if type(each).__name__ != "Fire"]:
        for command in commands:
            planner.settle(command, apply(state, command, now_ms))
    assert violations(state) == []
    return list(state.runs.values())


def items(state: ClusterState, key: str = "default/q") -> list[Item]:
    return list(state.items.get(key, {}).values())


def test_a_slot_becomes_an_item_that_a_node_with_room_receives() -> None:
    state = cluster("a", "b")
    posting_job(state)
    fire(state, SLOT)
    waiting = only_run(state, "mails")
    (item,) = items(state)
    assert (waiting.state, item.key) == (RunState.QUEUED, waiting.id)
    assert words(waiting.reason) == f"item {item.id} waits in queue default/q"
    assert loads(item.payload) == {"job": "default/mails", "run": waiting.id, "slot": SLOT, "params": {}}
    (run_,) = apply_plans(state)
    assert (run_.id, run_.state) == (waiting.id, RunState.RUNNING)
    assert (
        words(attempt_of(run_).why) == f"item {item.id} of queue default/q was next; "
        "the node was running 0 attempts of the job (concurrency.per_node = 1)"
    )
    view = find_run_view(state, run_.id) or {}
    assert (view["mode"], view["queue"], view["item"]) == ("queue", "default/q", item.id)
    done(state, finished(run_))
    assert (items(state), state.deliveries, outcomes(state, "mails")) == ([], {}, {SLOT: "succeeded"})
    assert find_run_view(state, run_.id)["item"] is None  # type: ignore[index]


def test_items_go_in_order_to_the_node_with_the_fewest_runs() -> None:
    state = cluster("a", "b")
    posting_job(state, overlap=Overlap.ALLOW, concurrency=Concurrency(2))
    slots = [NOW + n * SECOND for n in range(1, 7)]
    fire(state, *slots[:1])
    for slot in slots[1:]:
        fire(state, slot)
    running = [each for each in apply_plans(state, slots[-1]) if each.live_attempt]
    assert [each.slot_ms for each in running] == slots[:4]
    assert [node_of(state, each) for each in running[:2]] != [node_of(state, each) for each in running[1:3]]
    assert sorted(node_of(state, each) for each in running) == ["a", "a", "b", "b"]


def test_a_failed_attempt_returns_the_item_and_the_last_one_makes_it_a_dead_letter() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=2))
    posting_job(state)
    fire(state, SLOT)
    (first,) = apply_plans(state)
    done(state, finished(first, AttemptState.FAILED, reason="exit code 1"))
    again = only_run(state, "mails")
    assert (again.state, again.delivery) == (RunState.QUEUED, 0)
    assert words(again.reason).endswith("waits in queue default/q again: exit code 1")
    (second,) = apply_plans(state, SLOT + ITEM_PAUSES_MS[0])
    assert (second.id, [attempt.n for attempt in second.attempts]) == (first.id, [1, 2])
    done(state, finished(second, AttemptState.TIMED_OUT, reason="too long"))
    entry = entries(state, "mails")[SLOT]
    assert (entry.outcome, entry.attempts) == (RunState.FAILED, 2)
    assert words(entry.reason) == "the run's item is a dead letter in default/q.dead after 2 deliveries: too long"
    assert [letter.key for letter in items(state, "default/q.dead")] == [first.id]


def test_replaying_a_dead_letter_does_not_change_the_outcome_of_its_slot() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=1))
    posting_job(state)
    fire(state, SLOT)
    (first,) = apply_plans(state)
    done(state, finished(first, AttemptState.FAILED))
    assert done(state, ReplayItems(*Q, 1)).value == 1
    (replayed,) = apply_plans(state)
    assert replayed.id != first.id
    done(state, finished(replayed))
    assert find_entry(state, first.id).outcome is RunState.FAILED  # type: ignore[union-attr]
    assert find_entry(state, replayed.id).outcome is RunState.SUCCEEDED  # type: ignore[union-attr]
    assert items(state) == items(state, "default/q.dead") == []


def test_an_item_that_the_process_of_its_run_returns_gets_a_run_of_its_own() -> None:
    """The process returns its item and goes on. Its run must not get a second attempt, so the item gets a new run."""
    state = cluster("a", "b")
    posting_job(state)
    fire(state, SLOT)
    (first,) = apply_plans(state)
    done(state, NackItems(first.delivery), SLOT)
    first, second = apply_plans(state, SLOT + 1)
    assert [len(run_.attempts) for run_ in (first, second)] == [1, 1]
    assert [item.token for item in items(state)] == [second.delivery]
    done(state, finished(first, AttemptState.FAILED))
    done(state, finished(second))
    assert (items(state), state.runs) == ([], {})
    assert outcomes(state, "mails") == {SLOT: "failed", SLOT + 1: "succeeded"}


def test_the_run_of_a_lost_node_continues() -> None:
    state = cluster("a", "b")
    posting_job(state)
    fire(state, SLOT)
    (run_,) = apply_plans(state)
    loser = node_of(state, run_)
    done(state, ExpireSession(f"id-{loser}", 1))
    (again,) = apply_plans(state, SLOT + 60_000)
    assert (again.id, attempt_of(again).token > attempt_of(run_).token) == (run_.id, True)
    assert node_of(state, again) != loser
    assert refused(state, finished(run_)) is Refusal.STALE_TOKEN
    done(state, finished(again))
    assert outcomes(state, "mails") == {SLOT: "succeeded"}
    assert [entry.attempts for entry in entries(state, "mails").values()] == [2]


def test_an_ack_by_another_receiver_ends_the_run() -> None:
    state = cluster("a")
    posting_job(state, nodes=("nobody",))
    fire(state, SLOT)
    token = done(state, ReceiveItems(*Q, 1, owner="outside")).value
    assert isinstance(token, int)
    assert words(only_run(state, "mails").reason).endswith("of queue default/q was received by outside")
    done(state, NackItems(token, reason="later"))
    assert words(only_run(state, "mails").reason).endswith("again: later")
    token = done(state, ReceiveItems(*Q, 1, owner="outside")).value
    assert isinstance(token, int)
    done(state, ExpireLease(token))
    token = done(state, ReceiveItems(*Q, 1, owner="outside")).value
    assert isinstance(token, int)
    done(state, AckItems(token))
    entry = entries(state, "mails")[SLOT]
    assert (entry.outcome, words(entry.reason)) == (RunState.SUCCEEDED, "the run's item was processed by outside")
    assert violations(state) == []


def test_a_run_of_a_consuming_job_ends_the_run_of_the_slot() -> None:
    state = cluster("a")
    posting_job(state, nodes=("nobody",))
    done(state, PutJob(definition("w", trigger=ManualTrigger(), queue="default/q", concurrency=Concurrency(1))))
    fire(state, SLOT)
    waiting, working = apply_plans(state)
    assert (waiting.live_attempt, working.job_key) == (None, "default/w")
    done(state, finished(working))
    assert words(entries(state, "mails")[SLOT].reason) == f"the run's item was processed by run {working.id}"
    assert list(state.runs) == []


def test_items_of_other_producers_get_runs_of_their_own() -> None:
    state = cluster("a")
    posting_job(state)
    done(state, PutItem(*Q, b"1"))
    (foreign,) = apply_plans(state)
    fire(state, SLOT)
    assert len(state.runs) == 2, "overlap = forbid counts only runs for the job's own slots"
    done(state, finished(foreign))
    (own,) = apply_plans(state)
    assert own.slot_ms == SLOT


def test_the_overlap_policy_counts_unsettled_slots() -> None:
    state = cluster("a", "b")
    posting_job(state, concurrency=Concurrency(2))
    fire(state, SLOT)
    apply_plans(state)
    fire(state, SLOT + SECOND)
    assert entries(state, "mails")[SLOT + SECOND].outcome is RunState.SKIPPED
    posting_job(state, concurrency=Concurrency(2), overlap=Overlap.QUEUE_ONE)
    fire(state, SLOT + 2 * SECOND)
    assert len([each for each in apply_plans(state) if each.live_attempt]) == 1, (
        "the runs start one after another, although there is room"
    )
    posting_job(state, concurrency=Concurrency(2), overlap=Overlap.REPLACE)
    fire(state, SLOT + 3 * SECOND)
    first, last = apply_plans(state)
    assert (first.cancel_requested, last.live_attempt) == (True, None)
    done(state, finished(first, AttemptState.CANCELLED))
    (last,) = apply_plans(state)
    assert attempt_of(last).n == 1
    kept = {slot: entry.outcome.value for slot, entry in entries(state, "mails").items()}
    assert [kept[SLOT + n * SECOND] for n in range(3)] == ["cancelled", "skipped", "cancelled"]


def test_the_number_of_waiting_slots_is_limited() -> None:
    state = cluster("a")
    posting_job(state, overlap=Overlap.ALLOW, nodes=("nobody",))
    for _ in range(POSTED_RUNS_MAX):
        done(state, RunJob("default/mails"))
    assert apply(state, RunJob("default/mails"), NOW).code is Refusal.LIMIT
    fired(state, NOW + SECOND, name="mails")
    assert len(state.runs) == POSTED_RUNS_MAX


def test_the_item_is_returned_only_after_the_jobs_retries() -> None:
    state = cluster("a")
    posting_job(state, retry=Retry(1, base_ms=1_000, jitter=False))
    fire(state, SLOT)
    (run_,) = apply_plans(state)
    done(state, finished(run_, AttemptState.FAILED))
    assert only_run(state, "mails").delivery == run_.delivery
    (again,) = apply_plans(state, SLOT + 2_000)
    done(state, finished(again, AttemptState.FAILED))
    assert only_run(state, "mails").delivery == 0
    assert items(state)[0].attempts == 1


def test_the_attempts_of_a_run_are_limited_even_if_those_of_the_queue_are_not() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=0))
    posting_job(state)
    fire(state, SLOT)
    for _ in range(ATTEMPTS_MAX):
        (run_,) = apply_plans(state, max(SLOT, state.now_ms) + ITEM_PAUSES_MS[-1])
        done(state, finished(run_, AttemptState.FAILED, reason="no"))
    assert entries(state, "mails")[SLOT].outcome is RunState.FAILED
    assert [words(letter.reason) for letter in items(state, "default/q.dead")] == ["no"]


@pytest.mark.parametrize("received", [False, True])
def test_ending_the_run_removes_its_item(received: bool) -> None:
    for end in (lambda row: CancelRun(row.id), lambda row: DeleteJob("default/mails")):
        state = cluster("a")
        posting_job(state)
        fire(state, SLOT)
        token = done(state, ReceiveItems(*Q, 1)).value if received else 0
        done(state, end(only_run(state, "mails")))
        assert (state.items, state.deliveries, state.runs, state.item_count) == ({}, {}, {}, 0)
        if isinstance(token, int) and token:
            assert refused(state, AckItems(token)) is Refusal.STALE_TOKEN
        assert violations(state) == []


def test_cancelling_a_running_run_removes_its_item() -> None:
    state = cluster("a")
    posting_job(state)
    fire(state, SLOT)
    (run_,) = apply_plans(state)
    done(state, CancelRun(run_.id))
    done(state, finished(run_, AttemptState.CANCELLED))
    assert (outcomes(state, "mails"), state.items) == ({SLOT: "cancelled"}, {})


def test_a_purge_ends_waiting_runs_but_not_running_ones() -> None:
    state = cluster("a")
    posting_job(state, overlap=Overlap.ALLOW)
    fire(state, SLOT)
    fire(state, SLOT + SECOND)
    running, _ = apply_plans(state)
    done(state, PurgeQueue(*Q))
    assert outcomes(state, "mails") == {SLOT + SECOND: "cancelled"}
    done(state, finished(running))
    assert outcomes(state, "mails")[SLOT] == "succeeded"


def test_if_the_queue_refuses_the_item_the_run_fails_with_the_reason() -> None:
    state = cluster("a")
    posting_job(state)
    state.queues.clear()
    state.item_count = 10**9
    fire(state, SLOT)
    entry = entries(state, "mails")[SLOT]
    assert entry.outcome is RunState.FAILED
    assert words(entry.reason).startswith("queue default/q refused the item of this run: the queues hold")


def test_a_run_fails_if_an_earlier_item_had_the_same_key() -> None:
    state = cluster("a")
    row = posting_job(state)
    done(state, PutItem(*Q, b"1", key=f"{row.uid}/{SLOT}"))
    token = done(state, ReceiveItems(*Q, 1)).value
    assert isinstance(token, int)
    done(state, AckItems(token))
    fire(state, SLOT)
    assert "it was processed or became a dead letter" in words(entries(state, "mails")[SLOT].reason)


def test_waiting_runs_move_when_the_job_changes_its_queue_or_mode() -> None:
    state = cluster("a")
    posting_job(state, nodes=("nobody",), overlap=Overlap.ALLOW)
    fire(state, SLOT)
    posting_job(state, nodes=("nobody",), overlap=Overlap.ALLOW, queue="default/other")
    assert (items(state), len(items(state, "default/other"))) == ([], 1)
    done(state, PutJob(definition("mails", overlap=Overlap.ALLOW)))
    assert state.items == {}
    (run_,) = apply_plans(state)
    assert (run_.posted, run_.state) == ("", RunState.RUNNING)


def test_after_a_failure_the_run_moves_to_the_jobs_new_queue() -> None:
    state = cluster("a")
    posting_job(state)
    fire(state, SLOT)
    (run_,) = apply_plans(state)
    posting_job(state, queue="default/other")
    done(state, finished(run_, AttemptState.FAILED))
    assert [item.key for item in items(state, "default/other")] == [run_.id]
    done(state, finished(apply_plans(state)[0], AttemptState.FAILED))
    done(state, PutJob(definition("mails")))
    (plain,) = apply_plans(state)
    assert (plain.id, plain.posted, plain.delivery, attempt_of(plain).n) == (run_.id, "", 0, 3)


def test_a_paused_job_receives_nothing_and_jitter_delays_the_item() -> None:
    state = cluster("a")
    posting_job(state, jitter_ms=10_000)
    fire(state, SLOT)
    (item,) = items(state)
    assert item.not_before_ms >= SLOT
    assert apply_plans(state, SLOT + 10_000)[0].live_attempt
    posting_job(state)
    done(state, RunJob("default/mails"))
    done(state, PauseJob("default/mails"))
    assert all(each.manual is False for each in apply_plans(state, SLOT + 20_000) if each.live_attempt)


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"queue": ""}, "queue"),
        ({"queue": "default/" + "x" * 124}, "queue"),
        ({"guarantee": Guarantee.AT_MOST_ONCE}, "guarantee"),
        ({"trigger": QueueTrigger("default", "q")}, "on.queue"),
        ({"concurrency": Concurrency()}, "concurrency"),
    ],
    ids=str,
)
def test_a_refusal_names_the_invalid_field(changes: dict[str, Any], field: str) -> None:
    assert complaint(cluster("a"), PutJob(_posting(**changes))) == field


def test_explain_and_simulate_support_the_mode() -> None:
    state = cluster("a")
    row = posting_job(state)
    fire(state, SLOT)
    why = explain(state, row)["why"]
    assert "queue default/q: 1 ready, 0 delayed, 0 in flight" in why
    assert any(sentence.endswith("waits in queue default/q") for sentence in why)
    ahead = simulated_cluster((_posting(trigger=EveryTrigger(10_000)),), ("a", "b"), NOW)
    events = list(simulate(ahead, from_ms=NOW, through_ms=NOW + 30_000, run_ms=1_000))
    assert [(each.slot_ms - NOW, each.what) for each in events] == [(n * 10_000, "starts") for n in (1, 2, 3)]


def violation_in_random_play(dice: Random) -> str:
    """Simulate random slots, receivers, failures and lost nodes. Returns the first violation, or an empty text."""
    state, history, now_ms = cluster("a", "b"), History(), NOW
    done(state, PutQueue(*Q, 1_000, max_attempts=3))
    overlap, per_node = dice.choice(tuple(Overlap)), dice.choice((1, 2))
    row = posting_job(state, overlap=overlap, concurrency=Concurrency(per_node), retry=Retry(base_ms=200))
    planner, held = Planner(state), list[int]()
    for _ in range(150):
        now_ms += dice.choice((0, 100, 1_000))
        for command in planner.plan(now_ms):
            planner.settle(command, apply(state, command, now_ms))
        verdict = apply(state, random_command(dice, state, held), now_ms)
        if isinstance(verdict, Done) and isinstance(verdict.value, int) and verdict.value in state.leases:
            held.append(verdict.value)
        problems = history.violations(state)
        if problems:
            return str(problems)
    named = {entry.run_id for entry in entries_of(state, row.uid)} | set(state.runs)
    due = range(NOW + SECOND, state.cursors[row.uid].after_ms + 1, SECOND)
    lost = [slot for slot in due if f"{row.uid}/{slot}" not in named]
    return f"slots {lost} were lost" if lost or not due else ""


def random_command(dice: Random, state: ClusterState, held: list[int]) -> Command:
    live = [each for each in state.runs.values() if each.live_attempt]
    name = dice.choice("ab")
    session = state.members[f"id-{name}"].session
    if live and dice.random() < 0.4:
        outcome = dice.choice((AttemptState.SUCCEEDED, AttemptState.FAILED, AttemptState.LOST))
        return finished(dice.choice(live), outcome)
    if held and dice.random() < 0.5:
        return dice.choice((AckItems, NackItems, ExpireLease))(held.pop())
    if dice.random() < 0.3:
        return dice.choice((ExpireSession(f"id-{name}", session), OpenSession(info(name), session + 1)))
    return dice.choice((ReceiveItems(*Q, dice.choice((1, 2)), owner="x"), PutItem(*Q, b"1"), ReplayItems(*Q, 1)))


@pytest.mark.parametrize("seed", range(8))
def test_every_slot_has_one_item_and_one_outcome(seed: int) -> None:
    assert violation_in_random_play(Random(seed)) == ""


@pytest.mark.parametrize(
    ("place", "name", "broken"),
    [
        (admission, "waits_in_queue", lambda run: False),
        (queue_deliveries, "remove_item_of_run", lambda state, run: None),
        (queue_item_runs, "posted_run", lambda state, key, item: None),
        (queue_mode, "payload_of", lambda run: b"x" * 10**7),
    ],
    ids=["runs start without items", "items outlive runs", "items get second runs", "queues refuse items"],
)
def test_a_broken_rule_is_noticed(monkeypatch: pytest.MonkeyPatch, place: Any, name: str, broken: Any) -> None:
    monkeypatch.setattr(place, name, broken)
    with pytest.raises((AssertionError, KeyError, ValueError)):
        _check_rules()


def _check_rules() -> None:
    test_ending_the_run_removes_its_item(received=False)
    test_a_slot_becomes_an_item_that_a_node_with_room_receives()
    for seed in range(8):
        assert violation_in_random_play(Random(seed)) == ""


def test_only_the_end_of_a_run_ends_its_delivery() -> None:
    state = cluster("a")
    posting_job(state)
    fire(state, SLOT)
    (run_,) = apply_plans(state)
    assert refused(state, ExtendDelivery(run_.delivery, 5_000)) is Refusal.STALE_TOKEN
    assert (list(state.deliveries), state.leases) == ([run_.delivery], {})


def test_a_run_fails_if_the_new_queue_of_its_job_refuses_the_item(monkeypatch: pytest.MonkeyPatch) -> None:
    state = cluster("a")
    posting_job(state)
    fire(state, SLOT)
    monkeypatch.setattr("peercron.core.apply.queues.message_queues.QUEUES_MAX", 1)
    posting_job(state, queue="default/other")
    assert (state.runs, state.items, outcomes(state, "mails")) == ({}, {}, {SLOT: "failed"})


def test_the_waiting_runs_of_a_deleted_job_leave_a_long_queue_without_a_new_index(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A new index reads all items of the queue. A new index for each removed run would block every node for seconds."""
    state = cluster("a")
    posting_job(state, overlap=Overlap.ALLOW, trigger=ManualTrigger())
    for n in range(60):
        done(state, PutItem(*Q, b"1", priority=n % 3) if n % 2 else RunJob("default/mails"))
    monkeypatch.delattr(queue_rules, "QueueIndex")
    done(state, DeleteJob("default/mails"))
    assert queue_index(state, "default/q").ready == len(state.items["default/q"]) == 30
