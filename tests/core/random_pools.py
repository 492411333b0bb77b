"""The commands of `random_waits`, with most jobs in one pool, and with rates, priorities and `lock_per`."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import CancelItem, PutItem, RescheduleItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptStarted, RunJob
from peercron.core.model.policies import Concurrency, Mode, Overlap
from peercron.core.model.pools import NO_RATE, Rate
from peercron.core.model.triggers import ManualTrigger
from tests.core import random_waits
from tests.core.builders import definition
from tests.core.random_commands import JOBS

_RATES = (None, NO_RATE, Rate(1, 500), Rate(2, 1_000), Rate(3, 5_000))


def some_pool_command(dice: Random, state: ClusterState) -> Command:
    held = [pair for tokens in state.live_attempts.values() for pair in tokens.items()] or [("none", 1)]
    item = dice.choice([0, *state.items.get("default/q", ())])
    consumer = definition("w", trigger=ManualTrigger(), queue="default/q", concurrency=Concurrency(dice.choice((1, 8))))
    command = dice.choice(
        (
            *[random_waits.some_waiting_command(dice, state)] * 14,
            *[AttemptStarted(*dice.choice(held), state.now_ms)] * 3,
            *[RunJob(f"default/{dice.choice(JOBS)}", dice.choice(((), (("site", "a"),), (("SITE", "ü"),))))] * 4,
            *[PutItem("default", "q", b"1", priority=dice.randrange(4), delay_ms=dice.choice((0, 0, 900)))] * 2,
            *[random_waits._job(dice, dice.choice(JOBS))] * 2,
            dice.choice((CancelItem("default", "q", item), RescheduleItem("default", "q", item, delay_ms=400))),
            dice.choice((PutJob(consumer), SetPool("other", 1, rate=dice.choice(_RATES)))),
            SetPool("db", dice.choice((1, 2, 5)), rate=dice.choice(_RATES)),
        )
    )
    if not isinstance(command, PutJob):
        return command
    job = replace(command.definition, pool=dice.choice(("db",) * 6 + ("other",)), priority=dice.randint(-1, 2))
    if job.lock and dice.random() < 0.7:
        job = replace(job, lock_per="site", params=(("site", dice.choice("ab")),), overlap=Overlap.ALLOW)
    elif job.mode is Mode.PARALLEL and dice.random() < 0.5:
        job = replace(job, shards=4, sync=False, count=0, order=(), overlap=Overlap.QUEUE_ALL)
    return PutJob(job)
