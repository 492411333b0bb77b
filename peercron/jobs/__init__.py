"""Job classes: Python code that the cluster runs.

    from peercron import Job

    class Reindex(Job):
        name = "reindex"
        schedule = "*/10 * * * *"

        async def run(self, ctx):
            for page in range(ctx.last_checkpoint or 0, 100):
                index(page)
                await ctx.checkpoint(page + 1)

A node that is started with `--import MODULE` creates a job for each class in the module. By default, the jobs
run outside the node's process.
"""

from __future__ import annotations

from peercron.jobs.calls import Call
from peercron.jobs.context import Facts, PlainRunContext, Reach, RunContext
from peercron.jobs.definition_checks import check_definition
from peercron.jobs.function_types import AnyJob, JobFunction
from peercron.jobs.functions import cron, every, job, once
from peercron.jobs.job_class import CHECKS, Job, perform
from peercron.jobs.pools import Pool

CHECKS.append(check_definition)

__all__ = [
    "AnyJob",
    "Call",
    "Facts",
    "Job",
    "JobFunction",
    "PlainRunContext",
    "Pool",
    "Reach",
    "RunContext",
    "cron",
    "every",
    "job",
    "once",
    "perform",
]
