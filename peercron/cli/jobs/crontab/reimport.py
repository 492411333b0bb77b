"""Compares the jobs of a crontab with those of earlier imports, so that a re-import does not duplicate them.

The `owner` field of an imported job names the host, the user and the file. In release 0.2.0 the owner was only the path
from the command line. So two hosts with the same path had the same owner, and each import deleted the jobs of the other
host.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from itertools import count
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, Protocol

from peercron.cli.jobs.crontab.disabling_command import path_before_disabling
from peercron.cli.jobs.crontab.entries import FLAGS
from peercron.cli.jobs.crontab.job_names import digits_of_old_name, without_count
from peercron.cli.jobs.crontab.tasks import script_of
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.task_kinds import WAIT_OF_OLD_IMPORTS
from peercron.core.names import CRONTAB_OWNER, DEFAULT_NAMESPACE
from peercron.formats.jobspec.hidden_values import with_hidden_passwords
from peercron.system.net.address import is_ip_address

if TYPE_CHECKING:
    from peercron.cli.jobs.crontab.conversion import Report

Row = Mapping[str, Any]
_OLD_SCHEME = CRONTAB_OWNER
_SCHEME = f"{CRONTAB_OWNER}//"
_ALL = "all:"
#: A character that Kubernetes may use in a random name. It is never a vowel, so that the names contain no words.
_RANDOM = "[bcdfghjklmnpqrstvwxz2456789]"
#: Host names that Docker and Kubernetes make up. The next container of the same service has another name.
_OF_CONTAINER = re.compile(rf"[0-9a-f]{{12}}|.+-{_RANDOM}{{8,10}}-{_RANDOM}{{5}}")
#: Release 0.6.0 kept the flags of a line in its command: at the start of the line for the shell, or after its input.
_FLAGS_IN_TASK = re.compile(rf"(?:^|(?<=\| \{{ )){FLAGS.pattern}")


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


def is_same_host(one: str, other: str) -> bool:
    """Return whether two names are equal, or one is the other with a domain.

    >>> [is_same_host(*pair) for pair in (("a", "A.example.org"), ("a.east", "a.west"), ("10", "10.0.0.1"))]
    [True, False, False]
    """
    short, full = sorted((one.lower().rstrip("."), other.lower().rstrip(".")), key=len)
    return short == full or (short == full.partition(".")[0] and not is_ip_address(full))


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

    def has_host_of(self, owner: str) -> bool:
        """Return whether `owner` is that of a crontab from this host, or from an earlier container."""
        host = _host_of(owner) if owner.startswith(_SCHEME) else ""
        return is_same_host(host, self.host) or all(map(_OF_CONTAINER.fullmatch, (host, self.host)))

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
    other_hosts: tuple[str, ...]
    #: Key of an existing job that a line has -> the name that the line would get as a new one.
    kept: Mapping[str, str]


class Crontab(Protocol):
    """A converted crontab and its origin."""

    @property
    def report(self) -> Report: ...

    @property
    def source(self) -> Source: ...


class History(Protocol):
    """The kept revisions of the cluster's jobs."""

    def changed_keys(self, key: str) -> set[str]:
        """Return the keys of a job that have ever changed."""

    def former_tasks(self, key: str) -> Iterator[Row]:
        """Yield the definitions that a job had before each change of its command or its user."""


def adopt(crontabs: Mapping[str, Crontab], existing: Sequence[Row], history: History) -> dict[str, Adoption]:
    """Match the lines of crontabs with the jobs of earlier imports. Both the crontabs and the result are by owner.

    A line has the job with its user and command, and so keeps its name, history and pause. A name alone proves nothing,
    because it has no arguments: a new line gets a name that no job has, not even one that this import deletes.
    """
    free = {row["key"]: row for row in sorted(existing, key=lambda row: (-len(row.get("env", ())), row["key"]))}
    found = {owner: _own_jobs(each, owner, free, history) for owner, each in crontabs.items()}
    for owner, crontab in crontabs.items():
        _add_jobs_by_name(found[owner], crontab, free, history)
    used, adoptions = {row["key"] for row in existing}, {}
    for owner, crontab in crontabs.items():
        rows, jobs = found[owner], crontab.report.jobs
        left = [row for row in existing if row["key"] in free and _may_be_of(row, crontab, owner)]
        adoptions[owner] = Adoption(
            tuple(_as_job(job, rows[n]) if n in rows else with_free_name(job, used) for n, job in enumerate(jobs)),
            {row["key"]: row.get("owner", "") for row in rows.values() if row.get("owner") != owner},
            gone=tuple(row["key"] for row in left if row.get("owner") == owner),
            left_alone=tuple(row["key"] for row in left if row.get("owner") != owner),
            other_hosts=tuple(sorted({crontab.source.other_host(row.get("owner", "")) for row in existing} - {""})),
            kept={row["key"]: jobs[n]["name"] for n, row in rows.items()},
        )
    return adoptions


def with_free_name(job: dict[str, Any], used: set[str]) -> dict[str, Any]:
    """Return the job with the lowest count that makes its key free, and add that key to `used`."""
    stem = job | {"name": without_count(job["name"])}
    suffixes = (f"-{n}" * (n > 1) for n in count(1))
    named = job | {"name": stem["name"] + next(each for each in suffixes if key_of(stem) + each not in used)}
    used.add(key_of(named))
    return named


#: A line cannot say these. Without `background` or `timeout`, a run that needs the key would never end.
_KEPT_KEYS = ("name", "background", "timeout")


def _as_job(job: dict[str, Any], row: Row) -> dict[str, Any]:
    is_elsewhere = _namespace(row) != _namespace(job)
    kept = {key: row[key] for key in _KEPT_KEYS if key in row}
    return job | kept | ({"namespace": _namespace(row)} if is_elsewhere else {})


def _may_be_of(row: Row, crontab: Crontab, owner: str) -> bool:
    """Return whether a job may come from an earlier import of this file."""
    nodes = next((job.get("nodes") for job in crontab.report.jobs), None)
    return row.get("owner") == owner or (crontab.source.may_have_had(row.get("owner", "")) and _may_run_on(row, nodes))


def _own_jobs(crontab: Crontab, owner: str, free: dict[str, Row], history: History) -> dict[int, Row]:
    """Take from `free` the jobs of earlier imports of this file that have a line's command. Returns them by line."""
    by_work: dict[_Work, list[Row]] = {}
    for row in free.values():
        if _may_be_of(row, crontab, owner):
            by_work.setdefault(_work(row), []).append(row)
    found: dict[int, Row] = {}
    for tests in _CLOSEST_FIRST:
        for n, job in enumerate(crontab.report.jobs):
            rows = by_work.get(_work(job), []) if n not in found else []
            same = (row for row in rows if all(test(row, job) for test in tests))
            for row in same:
                if _namespace(row) == _namespace(job) or "namespace" in history.changed_keys(row["key"]):
                    found[n] = free.pop(row["key"])
                    rows.remove(row)
                    break
    return found


def _add_jobs_by_name(found: dict[int, Row], crontab: Crontab, free: dict[str, Row], history: History) -> None:
    """Take from `free` the jobs that have a line's name, and have or once had its command.

    Such a job comes from another file of the same host and user, or somebody has edited it or copied it into a file.
    """
    by_name: dict[tuple[str, str], list[Row]] = {}
    for row in free.values():
        name = digits_of_old_name(row["name"]) or without_count(row["name"])
        by_name.setdefault((_namespace(row), name), []).append(row)
    for n, job in enumerate(crontab.report.jobs):
        names = (without_count(job["name"]), crontab.report.old_digits[job["name"]]) if n not in found else ()
        for row in [row for name in names for row in by_name.get((_namespace(job), name), ()) if row["key"] in free]:
            if _work(job) == _work(row) or _work(job) in map(_work, history.former_tasks(row["key"])):
                found[n] = free.pop(row["key"])
                break


def twins(adoption: Adoption, others: Sequence[Row], source: Source) -> Iterator[tuple[Row, Row]]:
    """Yield each new job with one of `others` that has its user and command, and is from no other host.

    That job may be the line's own: a job keeps its name when its line is edited, so the name no longer follows from it.
    """
    by_work: dict[_Work, list[Row]] = {}
    for row in others:
        if not (owner := row.get("owner", "")).startswith(_SCHEME) or _host_of(owner) == source.host:
            by_work.setdefault(_work(row), []).append(row)
    new = [job for job in adoption.jobs if key_of(job) not in adoption.kept and _work(job) in by_work]
    for key in ("schedule", None):
        for job in list(new):
            rows = by_work[_work(job)]
            same = (row for row in rows if _namespace(row) == _namespace(job) and (not key or row.get(key) == job[key]))
            if found := next((row for row in same if _may_run_on(row, job.get("nodes"))), None):
                rows.remove(found)
                new.remove(job)
                yield job, found


def _host_of(owner: str) -> str:
    return owner.removeprefix(_SCHEME).partition("/")[0].rpartition("@")[2]


def key_of(job: Row) -> str:
    return f"{_namespace(job)}/{job['name']}"


def _namespace(job: Row) -> str:
    return str(job.get("namespace", DEFAULT_NAMESPACE))


def _may_run_on(row: Row, nodes: list[str] | None) -> bool:
    """Return whether the existing job has the same list of nodes as the import, or one of the two has no such list.

    A job with a different list comes from another host's crontab.
    """
    return not nodes or row.get("nodes", nodes) == nodes


#: User and command of a job, whichever shell reads it. A re-import finds the existing job of a line by these.
_Work = tuple[str, str]


def _work(job: Row) -> _Work:
    # A token that may only read gets no passwords of URLs.
    command = _FLAGS_IN_TASK.sub("", with_hidden_passwords(script_of(job)))
    # Older releases wrote backslashes, blanks and a wait differently. Ignore that, so that their jobs are found again.
    return job.get("user", ""), " ".join(command.replace(WAIT_OF_OLD_IMPORTS, "").replace("\\\\", "\\").split())


def _has_text(row: Row, job: Row) -> bool:
    return script_of(row) == script_of(job)


def _has_schedule(row: Row, job: Row) -> bool:
    return all(row.get(key) == job.get(key) for key in ("schedule", "timezone"))


def _has_variables(row: Row, job: Row) -> bool:
    """Return whether the line has all variables of the job. A later import may add some of the host."""
    return bool(row.get("env", {}).items() <= job.get("env", {}).items())


#: Tells which of several jobs with the same command belongs to a line.
_CLOSEST_FIRST: Collection[Collection[Callable[[Row, Row], bool]]] = (
    (_has_text, _has_schedule, _has_variables),
    (_has_text, _has_schedule),
    (_has_text, _has_variables),
    (_has_text,),
    (_has_schedule,),
    (),
)
