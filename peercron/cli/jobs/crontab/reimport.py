"""Compares the jobs of a crontab with those of earlier imports, so that a re-import does not duplicate them.

The `owner` field of an imported job names the host, the user and the file. In release 0.2.0 the owner was only the path
from the command line. So two hosts with the same path had the same owner, and each import deleted the jobs of the other
host.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from itertools import count
from pathlib import PurePath
from typing import Any

from peercron.cli.jobs.crontab.disabling_command import path_before_disabling
from peercron.cli.jobs.crontab.entries import FLAGS
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.task_kinds import WAIT_OF_OLD_IMPORTS
from peercron.core.names import CRONTAB_OWNER

Row = Mapping[str, Any]
_OLD_SCHEME = CRONTAB_OWNER
_SCHEME = f"{CRONTAB_OWNER}//"
_ALL = "all:"
#: A character that Kubernetes may use in a random name. It is never a vowel, so that the names contain no words.
_RANDOM = "[bcdfghjklmnpqrstvwxz2456789]"
#: Host names that Docker and Kubernetes make up. The next container of the same service has another name.
_OF_CONTAINER = re.compile(rf"[0-9a-f]{{12}}|.+-{_RANDOM}{{8,10}}-{_RANDOM}{{5}}")
#: Release 0.6.0 kept the flags of a line in its command: at the start of the line for the shell, or after its input.
_FLAGS_IN_TASK = re.compile(rf"(?:^|(?<=\0)|(?<=\| \{{ )){FLAGS.pattern}")


def host_for_all(groups: Sequence[str]) -> str:
    """Return what stands for the host of a crontab that all workers of these groups have, or else all members.

    An import from any of these hosts then changes the same jobs. No real host has such a name.

    >>> host_for_all(["web", "db"]), host_for_all([])
    ('all:db,web', 'all:')
    """
    return _ALL + ",".join(sorted(set(groups)))


def hosts_in_words(host: str) -> str:
    """Name the host or the hosts of a `Source` in a sentence.

    >>> hosts_in_words("web1"), hosts_in_words("all:db,web"), hosts_in_words("all:")
    ('web1', 'each worker of db, web', 'each member')
    """
    if not host.startswith(_ALL):
        return host
    groups = host.removeprefix(_ALL).replace(",", ", ")
    return f"each worker of {groups}" if groups else "each member"


@dataclass(frozen=True, slots=True)
class Source:
    """Where a crontab comes from."""

    host: str
    #: Empty for a crontab of the system, and if the user is not known.
    user: str
    #: An absolute path, or "-" for standard input.
    path: str

    @property
    def is_of_all(self) -> bool:
        """Whether many hosts have this crontab; see `host_for_all`."""
        return self.host.startswith(_ALL)

    @property
    def before_disabling(self) -> Source:
        """This crontab when cron still read it."""
        return replace(self, path=path_before_disabling(self.path))

    @property
    def owner(self) -> str:
        """Return the value of the `owner` field for the jobs that are imported from this crontab.

        >>> Source("web1", "ann", "/root/ann.crontab").owner
        'crontab://ann@web1/root/ann.crontab'
        """
        head = f"{_SCHEME}{self.user}{'@' * bool(self.user)}{self.host}/"
        path = self.path.removeprefix("/")
        if len(head + path) > NAME_LENGTH_MAX:
            digest = blake2b(self.path.encode("utf-8", "surrogatepass"), digest_size=8).hexdigest()
            path = f"{digest}/{path[-max(0, NAME_LENGTH_MAX - len(head) - len(digest) - 1) :]}"
        return (head + path)[:NAME_LENGTH_MAX]

    def may_have_had(self, owner: str) -> bool:
        """Return whether `owner` may be a former value of `self.owner`, written by an earlier import of this file.

        The value differs if that import used release 0.2.0, or ran in a container with another host name. It also
        differs if the file has been disabled since, or if only one of the two imports knew its user.
        """
        if owner.startswith(_SCHEME):
            user = owner.removeprefix(_SCHEME).partition("/")[0].rpartition("@")[0]
            formerly = (self.before_disabling, replace(self, user="" if self.user else user))
            if owner != self.owner and any(each.owner == owner for each in formerly):
                return True
            host = self.other_host(owner)
            return bool(host and _OF_CONTAINER.fullmatch(host) and _OF_CONTAINER.fullmatch(self.host))
        if not owner.startswith(_OLD_SCHEME):
            return False
        typed = PurePath(owner.removeprefix(_OLD_SCHEME))
        own = PurePath(self.path)
        return typed == own if typed.is_absolute() else typed.name == own.name

    def other_host(self, owner: str) -> str:
        """If `owner` names the same user and path as this source but another host, return that host. Else return ""."""
        host = _host_of(owner)
        return host if host != self.host and replace(self, host=host).owner == owner else ""


@dataclass(frozen=True, slots=True)
class Adoption:
    """The jobs of a crontab, ready for the import. A job from an earlier import keeps its name."""

    jobs: tuple[dict[str, Any], ...]
    #: Job key -> previous owner, for the jobs whose owner this import changes.
    taken_over: Mapping[str, str]
    #: Keys of existing jobs whose lines are no longer in the file.
    gone: tuple[str, ...]
    #: Keys of jobs that match no line of the file, but may come from an earlier import of it. The import does not
    #: change them, because they may also come from the crontab of another host or user.
    left_alone: tuple[str, ...]
    #: Other hosts from which a crontab with the same path and user was imported.
    other_hosts: tuple[str, ...] = ()
    #: Keys of the jobs that an earlier import of the same file has created.
    kept: frozenset[str] = frozenset()


def adopt(jobs: Sequence[dict[str, Any]], existing: Sequence[Row], source: Source, owner: str) -> Adoption:
    """Match the jobs of a crontab with the jobs of earlier imports, and give each matched job its existing name.

    The import finds the existing job by its unchanged line, or else by the same user and command. It searches only jobs
    that may come from an earlier import of the same file. With its old name, a job keeps its history and its paused
    state, even if its schedule or a setting changes.
    """
    nodes = next((job.get("nodes") for job in jobs), None)
    earlier = {
        row["key"]: row
        for row in existing
        if row.get("owner") == owner or (source.may_have_had(row.get("owner", "")) and _may_run_on(row, nodes))
    }
    # First match by name. An unchanged line yields the same job name as before, even if a setting such as SHELL has
    # changed. `pop` removes each matched job from `earlier`, so that a changed line cannot match it too.
    found = {n: earlier.pop(key_of(job)) for n, job in enumerate(jobs) if key_of(job) in earlier}
    by_work: dict[_Work, list[Row]] = {}
    for row in earlier.values():
        by_work.setdefault(_work(row), []).append(row)
    for key in ("schedule", None):
        for n, job in enumerate(jobs):
            rows = by_work.get(_work(job), []) if n not in found else []
            same = [row for row in rows if key is None or row.get(key) == job.get(key)]
            if same:
                found[n] = same[0]
                rows.remove(same[0])
    named = tuple(job | {"name": found[n]["name"]} if n in found else job for n, job in enumerate(jobs))
    # If a job of this crontab has the name of an existing job from another file, this import takes that job over.
    owners = {row["key"]: row.get("owner", "") for row in existing}
    left = [row for rows in by_work.values() for row in rows]
    hosts = {source.other_host(row.get("owner", "")) for row in existing}
    return Adoption(
        named,
        {key: owners[key] for key in map(key_of, named) if owners.get(key, owner) != owner},
        gone=tuple(row["key"] for row in left if row.get("owner") == owner),
        left_alone=tuple(row["key"] for row in left if row.get("owner") != owner),
        other_hosts=tuple(sorted(hosts - {""})),
        kept=frozenset(row["key"] for row in found.values()),
    )


def without_clashes(adoptions: Sequence[Adoption], existing: Sequence[Row]) -> list[Adoption]:
    """Settle the names between the crontabs of one import.

    A new line whose name another crontab keeps gets a suffix, because cron runs both lines. The job of a line that has
    moved to another of the crontabs is not gone.
    """
    kept = {key for adoption in adoptions for key in adoption.kept}
    used = {row["key"] for row in existing} | {key_of(job) for adoption in adoptions for job in adoption.jobs}
    settled = []
    for adoption in adoptions:
        jobs, clashing = [], kept - adoption.kept
        for job in adoption.jobs:
            suffix = next(f"-{n}" for n in count(2) if f"{key_of(job)}-{n}" not in used) * (key_of(job) in clashing)
            jobs.append(job | {"name": job["name"] + suffix})
            used.add(key_of(jobs[-1]))
        taken_over = {key: owner for key, owner in adoption.taken_over.items() if key not in clashing}
        settled.append(replace(adoption, jobs=tuple(jobs), taken_over=taken_over))
    present = {key_of(job) for adoption in settled for job in adoption.jobs}
    return [replace(each, gone=tuple(key for key in each.gone if key not in present)) for each in settled]


def twins(adoption: Adoption, others: Sequence[Row], source: Source) -> Iterator[tuple[Row, Row]]:
    """Yield each new job with one of `others` that has its user and command, and is from no other host.

    That job may be the line's own: a job keeps its name when its line is edited, so the name no longer follows from it.
    """
    by_work: dict[_Work, list[Row]] = {}
    for row in others:
        if not (owner := row.get("owner", "")).startswith(_SCHEME) or _host_of(owner) == source.host:
            by_work.setdefault(_work(row), []).append(row)
    present = adoption.kept | adoption.taken_over.keys()
    new = [job for job in adoption.jobs if key_of(job) not in present and _work(job) in by_work]
    for key in ("schedule", None):
        for job in list(new):
            rows = by_work[_work(job)]
            same = (row for row in rows if key is None or row.get(key) == job.get(key))
            if found := next((row for row in same if _may_run_on(row, job.get("nodes"))), None):
                rows.remove(found)
                new.remove(job)
                yield job, found


def _host_of(owner: str) -> str:
    return owner.removeprefix(_SCHEME).partition("/")[0].rpartition("@")[2]


def key_of(job: Row) -> str:
    return f"{job.get('namespace', 'default')}/{job['name']}"


def _may_run_on(row: Row, nodes: list[str] | None) -> bool:
    """Return whether the existing job has the same list of nodes as the import, or one of the two has no such list.

    A job with a different list comes from another host's crontab.
    """
    return not nodes or row.get("nodes", nodes) == nodes


#: Namespace, user and command of a job. A re-import uses these values to find the existing job of a changed line.
_Work = tuple[str, str, str]


def _work(job: Row) -> _Work:
    command = job["shell"] if "shell" in job else "\0".join(job.get("command", ()))
    command = _FLAGS_IN_TASK.sub("", command)
    # Older releases wrote backslashes, blanks and a wait differently. Ignore that, so that their jobs are found again.
    command = " ".join(command.replace(WAIT_OF_OLD_IMPORTS, "").replace("\\\\", "\\").split())
    return job.get("namespace", "default"), job.get("user", ""), command
