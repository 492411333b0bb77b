"""When a worker reports the start of a shard. In a large run, the reports would hold up the starts on other workers."""

from __future__ import annotations

from typing import Final

from peercron.core.limits import WORKERS_MAX
from peercron.core.reconciler.attempt_specs import AttemptSpec

#: About the time in which the voters grant one shard and send it to its worker.
DELAY_PER_SHARD_S: Final = 0.0003


def start_report_delay_s(spec: AttemptSpec) -> float:
    """Return how much longer than usual the report of this attempt's start waits. It is less than a second."""
    shards = spec.env.get("PEERCRON_SHARD_COUNT", "")
    return min(int(shards), WORKERS_MAX) * DELAY_PER_SHARD_S if shards.isdecimal() else 0.0
