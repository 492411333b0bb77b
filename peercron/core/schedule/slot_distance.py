"""The shortest distance between two slots of a job. It needs no time zone data, so `apply` may use it."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from peercron.core.model.triggers import CronTrigger, EveryTrigger, Trigger
from peercron.core.schedule.cron import FIELDS, ExpressionError, parse, pick_for, picks_by_uid

MINUTE_MS: Final = 60_000
DAY_S: Final = 86_400
#: Maximum number of cached results for expressions with seconds.
DISTANCES_KEPT: Final = 4_096


def slot_distance_ms(trigger: Trigger, uid: str) -> int:
    """Return the shortest distance between two slots, or one minute if no slots are closer than that.

    >>> slot_distance_ms(CronTrigger("10,55 * * * * *"), "uid")
    15000
    """
    if isinstance(trigger, EveryTrigger):
        return min(trigger.every_ms, MINUTE_MS)
    if isinstance(trigger, CronTrigger) and any(len(each.split()) == len(FIELDS) for each in trigger.expressions):
        return _distance_ms(trigger.expressions, uid if any(map(picks_by_uid, trigger.expressions)) else "")
    return MINUTE_MS


@lru_cache(maxsize=DISTANCES_KEPT)
def _distance_ms(expressions: tuple[str, ...], uid: str) -> int:
    seconds = 0
    for text in expressions:
        try:
            seconds |= parse(text, pick_for(uid)).times.as_bits()
        except ExpressionError:  # such a job has no slots
            return MINUTE_MS
    seconds |= seconds << DAY_S
    return next((apart_s * 1_000 for apart_s in range(1, 60) if seconds & seconds >> apart_s), MINUTE_MS)
