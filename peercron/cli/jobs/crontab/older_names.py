"""Keeps the names that an import of release 0.6.0 or older has given to jobs. A new name would make a second job."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from peercron.cli.jobs.commands import all_jobs
from peercron.cli.jobs.crontab.read import CrontabFile
from peercron.cli.jobs.crontab.reimport import key_of
from peercron.cli.options import Options
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.errors import PeercronError

#: An import that only prints its jobs needs no cluster, so it waits at most this long for one.
ASK_S = 2.0


def with_older_names(crontab: CrontabFile, present: Collection[str], own: str = DEFAULT_NAMESPACE) -> CrontabFile:
    """Give each job its older name, if that is among the keys of the cluster's jobs. `own`: the caller's namespace."""

    def named(job: dict[str, Any]) -> dict[str, Any]:
        older = job | {"name": crontab.report.older_names.get(job["name"], job["name"])}
        old_key, new_key = (key_of({"namespace": own} | each) for each in (older, job))
        return older if old_key in present and new_key not in present else job

    return replace(crontab, report=replace(crontab.report, jobs=tuple(map(named, crontab.report.jobs))))


def jobs_to_print(options: Options, crontabs: dict[str, CrontabFile]) -> dict[str, list[dict[str, Any]]]:
    """Return the jobs of each owner for a jobs.toml. Asks the cluster only if a line once had another name.

    If no node answers, such a job has its older name, and the newer one in `moved_from`. So `apply` finds either job.
    """
    if not any(each.report.older_names for each in crontabs.values()):
        return {owner: list(each.report.jobs) for owner, each in crontabs.items()}
    asking = replace(options, timeout_s=min(options.timeout_s, ASK_S))
    try:
        present = {row["key"] for row in all_jobs(asking)}
    except PeercronError:
        return {owner: [_with_moved_from(each, job) for job in each.report.jobs] for owner, each in crontabs.items()}
    own = asking.own_namespace
    return {owner: list(with_older_names(each, present, own).report.jobs) for owner, each in crontabs.items()}


def _with_moved_from(crontab: CrontabFile, job: dict[str, Any]) -> dict[str, Any]:
    older = crontab.report.older_names.get(job["name"])
    return job | {"name": older, "moved_from": job["name"]} if older else job
