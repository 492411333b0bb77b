"""Says which users of imported jobs the service must name."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Any

from peercron.system.host.job_users import FILE, install_command, is_named


def notes_on_users(jobs: Sequence[dict[str, Any]], named: Collection[str], *, runs_as: str = "") -> Iterator[str]:
    """Yield the notes, and last the one command that names all users.

    Args:
        jobs: the converted jobs.
        named: the users that the service names already.
        runs_as: the user of the node, if that is known. Its own jobs need no permission.
    """
    others = sorted(
        {user for job in jobs if (user := job.get("user", runs_as)) != runs_as and not is_named(user, named)}
    )
    if others and runs_as != "root":
        yield f"jobs with the user {' or '.join(others)} fail, unless the service names the user or runs as root"
        command = install_command([*named, *others])  # it replaces the list, and hosts have different ones
        yield f"on each host that may run these jobs, with the users in its {FILE} added: {command}"
