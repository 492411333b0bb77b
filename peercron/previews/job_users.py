"""Says whether a job needs a user that `peercron service install --job-users` must name."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.formats.api.cluster import Status
from peercron.system.host.job_users import SERVICE_USER, calls_sudo, install_command, is_named


def notes_on_user(definition: Definition, node: Status, *, only_known: bool = False) -> Iterator[str]:
    """Yield a note if the job would fail for lack of its user, or of sudo. A node knows only its own host.

    `only_known`: say nothing about other hosts.
    """
    task, runs_as = definition.task, node.get("runs_as", "root")
    if not isinstance(task, CommandTask) or task.container is not None:
        return
    needs_sudo = "job_users" in node and calls_sudo(task.shell or task.script or " ".join(task.argv))
    if not (user := task.user or SERVICE_USER * needs_sudo):
        return
    what = f"take the user {user}" if task.user else "call sudo"
    named = node.get("job_users", [])
    if definition.workers or (definition.nodes and node["node"] not in definition.nodes):
        if not only_known and (user != SERVICE_USER or needs_sudo):
            yield f"user: jobs can {what} only on hosts whose `peercron service install --job-users` names {user}"
    elif runs_as != "root" and not is_named(user, named) and (user != runs_as or needs_sudo):
        advice = f"on each host that may run the job: {install_command([*named, user])}"
        yield f"user: jobs cannot {what} on {node['node']}; {advice}"
