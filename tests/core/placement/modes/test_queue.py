"""Jobs that take items from a queue: their limits, nodes and live runs decide how many more items they can take."""

from __future__ import annotations

from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Concurrency, Mode, Overlap
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.triggers import ManualTrigger
from peercron.core.placement.modes import queue
from peercron.core.placement.modes.queue import free_capacity
from peercron.core.planner.constants import REST_MS
from peercron.core.planner.planner import Planner
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.reasons import words
from tests.core.builders import NOW, attempt_of, cluster, definition, done, finished, info, job, node_of, refused

Q = ("default", "q")
#: The limit of live runs per job in the test with random operations.
FEW = 4


def worker(state: ClusterState, mode: Mode = Mode.SINGLE, **limits: int) -> Job:
    concurrency = Concurrency(**{"per_node": 2} | limits)
    more: dict[str, Any] = {"overlap": Overlap.ALLOW} if mode is Mode.QUEUE else {}
    made = definition("job", trigger=ManualTrigger(), queue="default/q", mode=mode, concurrency=concurrency, **more)
    done(state, PutJob(made))
    return job(state)


def put(state: ClusterState, **more: Any) -> None:
    done(state, PutItem(*Q, b"1", **more))


def take(state: ClusterState) -> Run:
    return state.runs[str(done(state, TakeItem(job(state).uid)).value)]


def test_per_node_limits_the_room_of_each_node() -> None:
    state = cluster("a", "b")
    made = worker(state, per_node=2)
    assert free_capacity(state, made) == 4
    for left in (3, 2, 1, 0):
        put(state)
        run = take(state)
        assert free_capacity(state, made) == left
    put(state)
    assert refused(state, TakeItem(made.uid)) is Refusal.NOT_READY
    done(state, finished(run))
    assert free_capacity(state, made) == 1


def test_a_delayed_item_is_not_taken_before_it_is_due() -> None:
    state = cluster("a")
    made = worker(state, per_node=2)
    put(state)
    put(state, delay_ms=5_000)
    planner = Planner(state)
    assert planner.plan(NOW).count(TakeItem(made.uid)) == 1


@pytest.mark.parametrize(("code", "rests"), [(Refusal.NOT_READY, False), (Refusal.INVALID, True)])
def test_only_an_unexpected_refusal_delays_the_next_item(code: Refusal, rests: bool) -> None:
    """The planner expects NOT_READY, because another consumer may have taken the item."""
    state = cluster("a")
    made = worker(state)
    put(state)
    planner = Planner(state)
    assert planner.plan(NOW).count(TakeItem(made.uid)) == 1
    planner.settle(TakeItem(made.uid), Refused(9, code, "why"))
    assert (TakeItem(made.uid) not in planner.plan(NOW)) is rests
    assert not rests or TakeItem(made.uid) in planner.plan(NOW + REST_MS)


def test_an_offline_or_drained_node_has_no_room() -> None:
    state = cluster("a", "b", "c")
    made = worker(state, per_node=2)
    done(state, DrainMember("id-a"))
    done(state, ExpireSession("id-b", 1))
    assert free_capacity(state, made) == 2


def test_the_node_with_the_fewest_attempts_of_the_job_gets_the_next_item() -> None:
    state = cluster("a", "b", "c")
    worker(state, Mode.QUEUE, per_node=2)
    for n, node in enumerate("aaabbc"):
        done(state, PutJob(definition(f"other-{n}", trigger=ManualTrigger(), nodes=(node,))))
        done(state, RunJob(f"default/other-{n}"))
    taken = []
    for _ in range(4):
        put(state)
        taken.append(take(state))
    assert [node_of(state, run) for run in taken] == ["c", "b", "a", "c"]
    item = state.deliveries[taken[3].delivery].items[0]
    assert words(attempt_of(taken[3]).why) == (
        f"item {item} of queue default/q was next; the node was running 1 attempt of the job (concurrency.per_node = 2)"
    )


def test_per_job_limits_the_room_of_a_job() -> None:
    state = cluster("a", "b")
    assert free_capacity(state, worker(state, per_node=2, per_job=3)) == 3


def test_a_run_that_lost_its_node_gets_a_free_place_before_a_new_item_does() -> None:
    state = cluster("a", "b")
    made = worker(state, per_node=1)
    for _ in range(2):
        put(state)
        run = take(state)
    done(state, ExpireSession(f"id-{node_of(state, run)}", 1))
    assert free_capacity(state, made) == 0
    other = next(each for each in state.runs.values() if each.id != run.id)
    done(state, finished(other))
    assert free_capacity(state, made) == 0, "the free place is for the run that lost its node"
    done(state, PlaceRun(run.id))
    assert (node_of(state, state.runs[run.id]), free_capacity(state, made)) == (node_of(state, other), 0)


def test_at_the_limit_of_live_runs_a_job_takes_only_its_own_items(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A run that waits in the queue has its own item there. The job can receive this item without a new run.

    Any other item needs a new run, so it must wait until a run of the job has ended.
    """
    monkeypatch.setattr(queue, "LIVE_RUNS_PER_JOB_MAX", 2)
    state = cluster("a")
    made = worker(state, Mode.QUEUE, per_node=5)
    for _ in range(2):
        done(state, RunJob("default/job"))
    assert len(state.live_runs[made.uid]) == 2
    assert free_capacity(state, made) == 2, "runs that wait in the queue take no room"
    put(state, priority=9)
    assert free_capacity(state, made) == 0
    assert refused(state, TakeItem(made.uid)) is Refusal.NOT_READY
    head = queue_index(state, "default/q").next
    assert head is not None
    assert head.key == "", "the next item belongs to no run of the job"


def test_at_the_limit_of_live_runs_an_empty_queue_leaves_no_capacity(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queue, "LIVE_RUNS_PER_JOB_MAX", 1)
    state = cluster("a")
    made = worker(state, Mode.QUEUE, per_node=5)
    done(state, RunJob("default/job"))
    take(state)
    assert queue_index(state, "default/q").next is None
    assert free_capacity(state, made) == 0


# Random operations.


class Play:
    """A job that processes items while nodes, runs and items come and go."""

    def __init__(self, dice: Random) -> None:
        self.dice, self.nodes = dice, [f"n{n}" for n in range(dice.randint(1, 4))]
        self.state, self.boots = cluster(*self.nodes), dict.fromkeys(self.nodes, 1)
        self.per_node, self.per_job = dice.randint(1, 3), dice.choice((0, 0, 1, 3, 7))
        mode = dice.choice((Mode.SINGLE, Mode.QUEUE))
        self.job = worker(self.state, mode, per_node=self.per_node, per_job=self.per_job)

    def step(self) -> None:
        node, live = self.dice.choice(self.nodes), self._live()
        commands: list[Command] = [PutItem(*Q, b"1", priority=self.dice.randint(0, 2)), TakeItem(self.job.uid)] * 3
        commands += [RunJob("default/job"), DrainMember(f"id-{node}", drained=self.dice.random() < 0.4)]
        commands += [finished(run, self._outcome()) for run in live if run.live_attempt is not None]
        commands += [PlaceRun(run.id) for run in live if run.live_attempt is None]
        commands.append(self._session(node))
        apply(self.state, self.dice.choice(commands), NOW)

    def _outcome(self) -> AttemptState:
        return self.dice.choice((AttemptState.SUCCEEDED, AttemptState.FAILED))

    def _session(self, node: str) -> Command:
        if self.state.members[f"id-{node}"].open:
            return ExpireSession(f"id-{node}", self.boots[node])
        self.boots[node] += 1
        return OpenSession(info(node), self.boots[node])

    def _live(self) -> list[Run]:
        return [self.state.runs[run_id] for run_id in self.state.live_runs.get(self.job.uid, ())]

    def room(self) -> int:
        """Compute `free_capacity` from the rows alone, without the counts that the state keeps."""
        working = [run for run in self._live() if not run.posted or run.delivery]
        working = [run for run in working if run.delivery or run.attempts or run.id in self.state.unplaced]
        online = [m for m in self.state.members.values() if m.open and m.info.id not in self.state.drained]
        held = [attempt.member for run in working if (attempt := run.live_attempt) is not None]
        free = sum(max(0, self.per_node - held.count(member.info.id)) for member in online)
        most = min(self.per_job or FEW, FEW) - len(working)
        head = queue_index(self.state, "default/q").next
        own = head is not None and head.key in self.state.live_runs.get(self.job.uid, ())
        full = len(self._live()) >= FEW and not own
        return 0 if full else max(0, min(most, free - (len(working) - len(held))))


@settings(max_examples=40)
@given(st.randoms(use_true_random=False))
def test_room_matches_a_count_of_all_rows_and_every_taken_item_finds_a_node(dice: Random) -> None:
    with patch.object(queue, "LIVE_RUNS_PER_JOB_MAX", FEW):
        play = Play(dice)
        for _ in range(40):
            play.step()
            left = free_capacity(play.state, play.job)
            assert left == play.room()
        while play.room():
            before = play.room()
            put(play.state, priority=9)
            if not play.room():
                break  # the next item needs a new run, and the job already has as many runs as it may have
            assert take(play.state).live_attempt is not None
            assert play.room() < before
        assert max((len(held) for held in play.state.live_attempts.values()), default=0) <= play.per_node
