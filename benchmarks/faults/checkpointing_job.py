"""The job of job_failover.py. It appends each step to a file, then saves the next step as its checkpoint."""

from __future__ import annotations

import json
import time
from pathlib import Path

from peercron import Job, PlainRunContext

STEP_S = 0.05


class Steps(Job):
    name = "steps"
    lost_after = "0s"

    def run(self, ctx: PlainRunContext) -> None:
        last = ctx.last_checkpoint_as(int)
        step = last or 0
        with Path(ctx.params["file"]).open("a", encoding="utf-8") as file:
            while not ctx.cancelled.wait(STEP_S):
                line = {"attempt": ctx.attempt, "node": ctx.node, "step": step, "last": last, "ns": time.monotonic_ns()}
                file.write(json.dumps(line) + "\n")
                file.flush()
                step += 1
                ctx.checkpoint(step)
