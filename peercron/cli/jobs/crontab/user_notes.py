"""Says what imported jobs lack: a user that the service does not name, or the settings of another host."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Any

from peercron.system.host.job_users import FILE, install_command, is_named


def notes_on_users(
    jobs: Sequence[dict[str, Any]], named: Collection[str], *, of_this_host: bool, runs_as: str = ""
) -> Iterator[str]:
    """Yield the notes, and last the one command that names all users.

    Args:
        jobs: the converted jobs.
        named: the users that the service names already.
        of_this_host: whether the crontabs come from this host, so that the jobs have its settings.
        runs_as: the user of the node, if that is known. Its own jobs need no permission.
    """
    if jobs and not of_this_host:
        yield "the jobs lack the /etc/environment, language, umask and limits of their old host; import the file there"
    others = sorted(
        {user for job in jobs if (user := job.get("user", runs_as)) != runs_as and not is_named(user, named)}
    )
    if others and runs_as != "root":
        yield f"jobs with the user {' or '.join(others)} fail, unless the service names the user or runs as root"
        command = install_command([*named, *others])  # it replaces the list, and hosts have different ones
        yield f"on each host that may run these jobs, with the users in its {FILE} added: {command}"
