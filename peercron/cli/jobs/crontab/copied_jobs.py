"""Finds the jobs that the files of another owner have copied from a crontab. They stay with that owner.

Otherwise each import would take such a job back, and would delete it when its line is removed. A node applies this rule
only to a request without `take_over`, which an import needs for its other jobs.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from peercron.cli.jobs.crontab.cluster_facts import ClusterFacts
from peercron.cli.jobs.crontab.reimport import Adoption, Row, Source, key_of, twins
from peercron.cli.output import print_line, short_name
from peercron.core.names import CRONTAB_OWNER

if TYPE_CHECKING:
    from peercron.formats.api.jobs_toml import Change


def with_copied_names(
    facts: ClusterFacts, adoption: Adoption, others: Sequence[Row], source: Source, owner: str
) -> Adoption:
    """Give a line the name of its job, if that was copied after an edit of the line. Warn of each other twin.

    `others` are the jobs of the cluster that the import neither keeps nor deletes.
    """
    found: dict[str, Row] = {}
    for job, row in twins(adoption, others, source):
        is_copy = _is_of_files(row.get("owner", "")) and row.get("schedule") == job["schedule"]
        if is_copy and _has_had(facts, row["key"], source, owner):
            found[key_of(job)] = row
        else:
            what = f"the new job {short_name(key_of(job))} has the command of job {short_name(row['key'])}"
            print_line(f"warning: {what}, and both run; if one is enough, remove the line or that job", err=True)
    jobs = tuple(job | {"name": found.get(key_of(job), job)["name"]} for job in adoption.jobs)
    taken_over = {**adoption.taken_over, **{row["key"]: row["owner"] for row in found.values()}}
    return replace(adoption, jobs=jobs, taken_over=taken_over)


def copied_jobs(facts: ClusterFacts, adoption: Adoption, source: Source, owner: str) -> list[Change]:
    """Return an unchanged row with a note for each job that has gone from `owner` to the files of another owner."""
    holders = {holder for holder in adoption.taken_over.values() if _is_of_files(holder)}
    holders -= {holder for holder in holders if _is_renamed(adoption, facts.jobs, owner, holder)}
    return [
        {"job": key, "action": "unchanged", "notes": [_note(key, owner, holder)]}
        for key, holder in adoption.taken_over.items()
        if holder in holders and _has_had(facts, key, source, owner)
    ]


def _is_of_files(holder: str) -> bool:
    return bool(holder) and not holder.startswith(CRONTAB_OWNER)


def _is_renamed(adoption: Adoption, existing: Sequence[Row], owner: str, holder: str) -> bool:
    """Return whether `holder` has exactly the jobs of an import with --owner, as after one with another --owner."""
    keys = {row["key"] for row in existing if row.get("owner") == holder}
    has_jobs = any(row.get("owner") == owner for row in existing)
    return not owner.startswith(CRONTAB_OWNER) and not has_jobs and keys == set(map(key_of, adoption.jobs))


def _has_had(facts: ClusterFacts, key: str, source: Source, owner: str) -> bool:
    """Return whether this crontab has had the job, as far as the job's revisions are kept."""
    return any(each["source"] == owner or source.may_have_had(each["source"]) for each in facts.revisions(key))


def _note(key: str, owner: str, holder: str) -> str:
    return (
        f"it stays with the owner {holder}, whose files have taken it from this crontab; remove its line, "
        f'or take it back: set owner = "{owner}" in `peercron job edit {shlex.quote(short_name(key))}`'
    )
