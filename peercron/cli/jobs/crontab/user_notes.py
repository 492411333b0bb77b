"""Says what imported jobs lack until the service names their users: the user itself, variables and limits."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any

from peercron.cli.jobs.crontab import pam_settings
from peercron.system.host.job_users import FILE, SERVICE_USER, install_command, is_named


def notes_on_users(
    jobs: Sequence[dict[str, Any]], named: Collection[str], *, of_this_host: bool, runs_as: str = ""
) -> Iterator[str]:
    """Yield the notes, and last the one command that settles them all.

    Args:
        jobs: the converted jobs.
        named: the users that the service names already.
        of_this_host: whether the crontabs come from this host, whose settings of PAM are then theirs.
        runs_as: the user of the node, if that is known. Its own jobs need no permission.
    """
    lacking = [job for job in jobs if not is_named(job.get("user", SERVICE_USER), named)]
    wanted: set[str] = set()
    others = sorted({job["user"] for job in lacking if job.get("user", runs_as) != runs_as})
    if others and runs_as != "root":
        yield f"jobs with the user {' or '.join(others)} fail, unless the service names the user or runs as root"
        wanted.update(others)
    if not of_this_host and wanted:
        yield "only jobs of named users get /etc/environment and the limits of PAM, from the host that runs them"
    for user in sorted({job.get("user", "") for job in lacking}) if of_this_host else ():
        if lacks := _lacks([job for job in lacking if job.get("user", "") == user], user):
            whose = f"of {user}" if user else "without a user"
            yield f"unless the service names {user or SERVICE_USER}, jobs {whose} lack what cron gives them: {lacks}"
            wanted.add(user or SERVICE_USER)
    if wanted:
        command = install_command([*named, *sorted(wanted)])  # it replaces the list, and hosts have different ones
        yield f"on each host that may run these jobs, with the users in its {FILE} added: {command}"


def _lacks(jobs: Sequence[dict[str, Any]], user: str) -> str:
    """Return a text like "LANG, PROXY of /etc/environment; nofile of /etc/security/limits.conf"."""
    variables = pam_settings.variables().items()
    unset = [(name, path) for name, path in variables if any(name not in job.get("env", {}) for job in jobs)]
    by_file: dict[Path, list[str]] = {}
    for name, path in (*unset, *pam_settings.limits(user or SERVICE_USER).items()):
        by_file.setdefault(path, []).append(name)
    return "; ".join(f"{', '.join(names)} of {path}" for path, names in by_file.items())
