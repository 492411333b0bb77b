"""The default pauses between the deliveries of a queue item whose work fails, in a job's run or in a client."""

from __future__ import annotations

#: The last one repeats. With the five deliveries that a queue allows by default, an item outlasts an outage of 18
#: minutes.
ITEM_PAUSES_MS = (5_000, 30_000, 180_000, 900_000)


def default_item_pause_ms(deliveries: int) -> int:
    """Return how long an item waits after a failure. `deliveries`: how often it was delivered."""
    return ITEM_PAUSES_MS[min(max(1, deliveries), len(ITEM_PAUSES_MS)) - 1]
