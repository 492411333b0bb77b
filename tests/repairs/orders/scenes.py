"""Fixed stories with the real limits. In each, a part of the first order fails."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

from tests.repairs.orders.model import Order
from tests.repairs.orders.story import Story, story_from


@contextmanager
def shop(beginning: str = "a call", *failing: str, **keys) -> Iterator[Story]:
    """Yield a story in which these parts or steps fail. At its end, `report` must repair all orders."""
    with story_from(Random(0), beginning) as story:
        story.add_jobs(beginning, **keys)
        story.cluster.fate = lambda spec: (0, story.model.work_of(spec) in (failing or ("1-1",)))
        yield story
        story.repair_everything()


def orders(story: Story, count: int, *, apart_ms: int = 1) -> list[Order]:
    taken = []
    for _ in range(count):
        taken.append(story.order())
        story.cluster.wait(apart_ms)
    return taken


def a_later_order_succeeds() -> None:
    with shop() as story:
        orders(story, 3)
        story.check()


def many_later_orders_succeed() -> None:
    with shop() as story:
        orders(story, 60)
