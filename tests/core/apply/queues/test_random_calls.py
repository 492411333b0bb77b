"""Random calls behind locks, pools and flows keep all invariants, and the cluster comes to rest."""

from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import CancelItem, PurgeQueue, PutItem, RescheduleItem
from peercron.core.commands.runs import AttemptFinished, Checkpoint, RunJob
from peercron.core.model.policies import Concurrency, FlowPolicy, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from tests.core.builders import NOW, definition
from tests.core.invariants import violations
from tests.core.planner.test_progress import Leader
from tests.core.random_pools import some_pool_command
from tests.core.random_waits import first_commands

QUEUE = ("default", "q")
ENDS = (AttemptState.SUCCEEDED, AttemptState.FAILED, AttemptState.FAILED, AttemptState.LOST)
#: Seed 125 grants a lock in the command that adds a waiter.
SEEDS = (0, 125)


def consumer(dice):
    return PutJob(
        definition(
            "w",
            trigger=ManualTrigger(),
            queue="default/q",
            concurrency=Concurrency(dice.choice((1, 3, 8))),
            task=ClassTask("s:f"),
            lock=dice.choice(("", "default/m", "default/m")),
            pool=dice.choice(("", "", "db")),
            retry=Retry(dice.choice((0, 2)), base_ms=300),
            mode=dice.choice((Mode.SINGLE,) * 4 + (Mode.QUEUE,)),
            flow=dice.choice((FlowPolicy(), FlowPolicy(), FlowPolicy(Overlap.QUEUE_ALL))),
        )
    )


def some_command(dice, state, now_ms, step):
    held = [pair for tokens in state.live_attempts.values() for pair in tokens.items()] or [("x", 1)]
    item = dice.choice([0, *state.items.get("default/q", ())])
    of_pool = some_pool_command(dice, state)
    priority, group, callee = dice.randrange(4), dice.choice(("", "", "g")), dice.choice(("s:f", "s:f", ""))
    commands = [of_pool] * 8 + [PutItem(*QUEUE, b"1", priority=priority, group=group, callee=callee)] * 5
    commands += [AttemptFinished(*dice.choice(held), dice.choice(ENDS), now_ms, 1, "x")] * 5
    commands += [Checkpoint(*dice.choice(held), b"[%d]" % step)] * 2
    rare = dice.choice((consumer(dice), RunJob("default/w")) * 4 + (PurgeQueue(*QUEUE),))
    return dice.choice([*commands, CancelItem(*QUEUE, item), RescheduleItem(*QUEUE, item, delay_ms=300), rare])


@pytest.mark.parametrize(
    "seed", [n if n in SEEDS else pytest.param(n, marks=pytest.mark.exhaustive) for n in range(300)]
)
def test_random_calls_keep_the_invariants(seed):
    dice = Random(seed)
    leader = Leader(dice)
    state = leader.state
    for command in [*first_commands(dice), consumer(dice)]:
        apply(state, command, NOW)
    for step in range(200):
        leader.now_ms += dice.choice((0, 0, 400))
        apply(state, command := some_command(dice, state, leader.now_ms, step), leader.now_ms)
        leader.plan()
        leader.commit(dice.randrange(6))
        assert (violations(state), state.internal_error) == ([], None), command
        if step % 25 == 24:
            assert not leader.come_to_rest()
