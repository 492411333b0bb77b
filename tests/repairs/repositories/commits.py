"""The commits of two teams. Both may have a job `backup` or `tidy`, and a calendar `closed`."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import count
from random import Random
from typing import NamedTuple

CLOSED = {"calendar": {"exclude": ["closed"]}}
#: Name -> the keys that no commit changes. `invoice` is a join.
TRIGGERS = {
    "pay": {"schedule": "0 3 * * *"} | CLOSED,
    "extract": {"schedule": "0 2 * * *"} | CLOSED,
    "clean": {"after": ["extract"]},
    "load": {"after": ["clean"]},
    "orders": {"schedule": "0 2 * * *"},
    "rates": {"schedule": "30 1 * * *"},
    "invoice": {"after": ["orders", "rates"]},
    "remind": {"after": ["invoice"]},
    "mailer": {"queue": "mail"},
    "parcels": {"schedule": "0 6 * * *", "mode": "queue", "queue": "parcels"} | CLOSED,
    "backup": {"schedule": "0 4 * * *"},
    "tidy": {"schedule": "0 5 * * *"},
    "sweep": {"schedule": "0 5 * * *"},
}
#: Repository -> the jobs that it can have. `sweep` is the new name of the shop's `tidy`.
NAMES = {
    "shop": ("pay", "extract", "clean", "load", "backup", "tidy"),
    "crm": ("orders", "rates", "invoice", "remind", "mailer", "parcels", "backup", "tidy"),
}
#: A story has two of these groups. With fewer jobs, more happens to each.
GROUPS = (
    ("pay", "mailer", "parcels"),
    ("extract", "clean", "load"),
    ("orders", "rates", "invoice", "remind"),
    ("backup", "tidy"),
)


class Commit(NamedTuple):
    #: A repository may rename its owner, as from `shop` to `shop-2`. That of the shop may also be "".
    owner: str
    jobs: dict[str, dict]
    #: The days of the calendar `closed`. Empty: the repository has no calendar.
    closed: tuple[str, ...] = ()
    #: True: the calendar has `if_missing`.
    if_missing: bool = False

    @property
    def repository(self) -> str:
        return repository_of(self.owner)

    def with_job(self, table: dict) -> Commit:
        return self._replace(jobs=self.jobs | {table["name"]: table})

    def only(self, names: Iterable[str]) -> Commit:
        """Return the commit with these jobs, as far as the jobs before them are there too."""
        wanted, jobs = set(names) & self.jobs.keys(), {}
        for name, trigger in TRIGGERS.items():
            if name in wanted and jobs.keys() >= set(trigger.get("after", ())):
                jobs[name] = self.jobs[name]
        return self._replace(jobs=jobs)

    def document(self) -> dict:
        calendars = [{"name": "closed", "days": [*self.closed]}] if self.closed else []
        return ({"owner": self.owner} if self.owner else {}) | {"jobs": [*self.jobs.values()], "calendars": calendars}


def repository_of(owner: str) -> str:
    return owner.partition("-")[0] or "shop"


def without(table: dict, *keys: str) -> dict:
    return {key: value for key, value in table.items() if key not in keys}


def definition(table: dict) -> dict:
    return without(table, "paused", "moved_from", "owner")


class Author:
    """Writes jobs. Each task and each default is new, so that an attempt shows which revision it has."""

    def __init__(self, random: Random) -> None:
        self._random, self._numbers = random, count(1)

    def job(self, name: str) -> dict:
        table = {"name": name} | TRIGGERS[name]
        if "queue" not in table:
            table["overlap"] = self._random.choice(["queue_all", "forbid"])
            if self._random.random() < 0.3:
                table["retry"] = {"max": 1, "base": "9h", "cap": "9h", "backoff": "fixed"}
        return self.edited(table | {"command": ["echo", self.word("task")]})

    def edited(self, table: dict) -> dict:
        """Return the job with another default, or without one, and mostly with another task."""
        table = without(table, "params")
        table |= {"command": ["echo", self.word("task")]} if self._random.random() < 0.8 else {}
        has_default = self._random.random() < (0.4 if "after" in table else 0.85)
        return table | ({"params": {"db": self.word("default")}} if has_default else {})

    def word(self, kind: str) -> str:
        return f"{kind}-{next(self._numbers)}"
