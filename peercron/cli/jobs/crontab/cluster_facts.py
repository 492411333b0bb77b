"""Asks the cluster what an import must know: its jobs, their revisions, and the nodes that may run the lines."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from peercron.cli.jobs.commands import all_jobs
from peercron.cli.jobs.crontab.reimport import Row
from peercron.cli.options import Options
from peercron.cli.pagination import pages
from peercron.errors import PeercronError, Refused
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.revisions import RevisionView

#: A command that only prints needs no cluster, so it waits at most this long for one.
ASK_S = 2.0


@dataclass(slots=True)
class ClusterFacts:
    options: Options
    jobs: Sequence[Row] = ()
    status: Row = field(default_factory=dict)
    #: The workers of the import's groups, or else the members. None: no cluster has answered.
    nodes: Sequence[Row] | None = None
    _revisions: dict[str, list[RevisionView]] = field(default_factory=dict)

    @property
    def owners(self) -> set[str]:
        return {row.get("owner", "") for row in self.jobs}

    def revisions(self, key: str) -> list[RevisionView]:
        """Return the kept revisions of a job, or none if the job is gone."""
        if key not in self._revisions:
            try:
                self._revisions[key] = self.options.get(routes.LIST_REVISIONS.of(key))["revisions"]
            except Refused as error:
                if error.code != "not_found":
                    raise
                return []
        return self._revisions[key]

    def changed_keys(self, key: str) -> set[str]:
        return {changed for each in self.revisions(key) if each["number"] > 1 for changed in each["keys"]}

    def former_tasks(self, key: str) -> Iterator[Row]:
        for each in self.revisions(key):
            if each["number"] > 1 and {"shell", "command", "user"}.intersection(each["keys"]):
                before = routes.GET_REVISION.at({"name": key, "number": str(each["number"] - 1)})
                yield self.options.get(before)["definition"]


def ask_cluster(options: Options, groups: Sequence[str]) -> ClusterFacts:
    """Return the facts for an import to these groups of workers, or to the members. Raises PeercronError."""
    jobs, status = all_jobs(options), options.get(routes.GET_STATUS)
    workers = (pages(options, routes.LIST_WORKERS, "workers", {"group": group}) for group in groups)
    nodes = [row for each in workers for page in each for row in page] if groups else status["members"]
    return ClusterFacts(options, jobs, status, [row for row in nodes if row.get("state") != "removed"])


def ask_cluster_if_any(options: Options, groups: Sequence[str]) -> ClusterFacts:
    """Return the facts, or empty ones if no cluster answers."""
    try:
        return ask_cluster(replace(options, timeout_s=min(options.timeout_s, ASK_S)), groups)
    except PeercronError:
        return ClusterFacts(options)
