"""Each mutant lets peercron drop work, or start it without its input. Its scene has the real limits."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from peercron.core.apply.flows import results
from peercron.core.model.policies import Overlap
from peercron.core.queries.queues import item_runs
from peercron.core.queries.slots import waiting_work
from peercron.http_api.parsing import webhook_bodies
from tests.accepted_work.model import DONE_OR_PROBLEM, EXACT_INPUT
from tests.accepted_work.story import story_from
from tests.repairs.manual_slots import MINUTE
from tests.repairs.mutants import Mutant


def scene(source: str, *, steps: int = 0, count: int = 1, **sizes: int) -> Callable[[], None]:
    def play() -> None:
        with story_from(Random(0), source) as story:
            story.cluster.fate = lambda spec: (MINUTE, False)
            story.add_jobs(source, steps=steps)
            for _ in range(count):
                story.send(source, **sizes)
            story.finish()

    return play


MUTANTS = {
    "the default overlap skips an event": Mutant(
        waiting_work._policy, lambda real, job, begins_flow: Overlap.FORBID, DONE_OR_PROBLEM, scene("event", count=3)
    ),
    "a step succeeds without its result": Mutant(
        results.checked_end, lambda real, state, run, end: end, EXACT_INPUT, scene("event", steps=1, result_beyond=1)
    ),
    "a long item is accepted": Mutant(
        item_runs.flaw_of_item, lambda real, *args, **more: "", EXACT_INPUT, scene("item", beyond=40_000)
    ),
    "a long field of a webhook gives way to the default": Mutant(
        webhook_bodies._refuse_unless_taken, lambda real, *args: None, EXACT_INPUT, scene("webhook", beyond=1)
    ),
}
