"""Renames the jobs that imports up to release 0.7.0 have named after their whole command, which may hold a password."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from peercron.cli.jobs.crontab.cluster_facts import ClusterFacts
from peercron.cli.jobs.crontab.job_names import digits_of_old_name
from peercron.cli.jobs.crontab.reimport import Row, key_of, with_free_name
from peercron.cli.output import print_line, short_name


def with_new_names(
    jobs: Sequence[dict[str, Any]], names: Mapping[str, str], facts: ClusterFacts
) -> list[dict[str, Any]]:
    """Give each job with an old name a new one and `moved_from`. `names` has the new ones by the key of the job.

    A job that somebody has renamed keeps its name, even if that looks like an old one.
    """
    rows, renamed = {row["key"]: row for row in facts.jobs}, []
    used = {*rows, *map(key_of, jobs)}
    followed = {
        name if "/" in name else f"{key.partition('/')[0]}/{name}"
        for key, row in rows.items()
        for name in row.get("after", ())
    }
    for job in jobs:
        key = key_of(job)
        if key not in names or not digits_of_old_name(job["name"]) or "name" in facts.changed_keys(key):
            renamed.append(job)
        elif obstacle := _obstacle(rows[key], is_followed=key in followed):
            print_line(f"warning: {short_name(key)} keeps this name, which may show a password: {obstacle}", err=True)
            renamed.append(job)
        else:
            name = with_free_name(job | {"name": names[key]}, used)["name"]
            renamed.append({"name": name, "moved_from": job["name"]} | job | {"name": name})
    return renamed


def _obstacle(row: Row, *, is_followed: bool) -> str:
    """Return why the cluster would refuse the rename, and with it the whole import, or ""."""
    if is_followed:
        return "another job has it in `after`; rename it in the same change as that job, with `moved_from`"
    return "it has a live run; import the file again when that has ended" if row["running"] or row["queued"] else ""
