"""Where a run goes after an edit of its job: an attempt has a pair of task and hosts that one revision had.

A run keeps the task with which it began. It follows the job's hosts only while the job still has that task. A run that
has not begun has no revision yet, and takes both from the job.
"""

from __future__ import annotations

from operator import attrgetter
from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.runs import Run
from peercron.core.model.secrets import secrets_of_task
from peercron.core.queries.jobs.revisions import has_other_task
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

#: The keys that choose the hosts of an attempt. The user and the working directory are parts of the task.
_hosts: Final = attrgetter("nodes", "where", "workers", "checks", "mode", "order", "slice_ms")


def definition_for_placement(state: ClusterState, job: Job, run: Run) -> Definition:
    """Return the definition that decides which members can take the run's next attempt."""
    own, now = run.definition, job.definition
    if own is None or own is now:
        return now
    if run.parent:
        return own
    if keeps_own_hosts(state, job, run):
        # A colocation that all jobs have left has no node.
        stays = (own.namespace, own.together_on) == (now.namespace, now.together_on)
        return replace(own, concurrency=now.concurrency, together_on=own.together_on if stays else "")
    if now.workers and secrets_of_task(own.task):
        now = replace(now, task=own.task)  # an older worker may be able to run only the new task
    if now.order and state.level in rules.OWN_HOSTS:
        return replace(now, nodes=now.order)  # the run began without shards, and only shards look at `order`
    return now


def keeps_own_hosts(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the job has got both another task and other hosts since the run began."""
    own = run.definition
    return own is not None and has_other_task(state, run, job.definition) and _hosts(own) != _hosts(job.definition)


def lost_checks(state: ClusterState, job: Job, run: Run) -> str:
    """Return why nobody can tell any more which hosts the run's revision would choose, or "".

    Nodes run only the health checks of the current revision, and only on its hosts.
    """
    own, now = run.definition, job.definition
    if own is None or not own.checks or not keeps_own_hosts(state, job, run):
        return ""
    probes = [(check.name, check.probe) for check in now.checks]
    still_run = all((check.name, check.probe) in probes for check in own.checks) and _has_hosts_of(now, own)
    return "" if still_run else coded("checks_edited", run.revision_number)


def _has_hosts_of(now: Definition, own: Definition) -> bool:
    """Return whether each node that may run `own` may certainly run `now`."""
    has_nodes = not now.nodes or (bool(own.nodes) and set(own.nodes) <= set(now.nodes))
    has_groups = bool(own.workers) == bool(now.workers) and set(own.workers) <= set(now.workers)
    return has_nodes and has_groups and now.where in ("", own.where)
