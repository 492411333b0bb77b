"""The keys of the job schema, and what a confined caller needs for each, in every way of defining a job."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from functools import cache

import msgspec

from peercron.formats.jobspec.schema import DEFAULT_KEYS, TASK_KEYS, fields_of, table_types
from tests.style.project_tools import ROOT
from tests.teams import lists, objects
from tests.teams.plays import promise
from tests.teams.requests import Request, request
from tests.teams.team import ADMIN, GIVES, Team

URL = "http://127.0.0.1:9/"
#: Table of the schema -> its keys that stay within the team, or that its workers carry out.
HARMLESS = {
    table.__name__: " ".join(name for name, field in fields_of(table).items() if field.key.within_team)
    for table in table_types()
}
#: The other keys. The cases below try each.
CROSSING = {
    "JobTable": """
        namespace moved_from workers nodes where order ping ping_reference webhook_secret after lock queue when pool
        priority notify calendar""",
    "OnTable": "tcp http event queue",
    "CalendarTable": "include exclude",
    "NotifyTable": "to",
}
#: Crossing -> the scope that it needs in the namespace that it names, and its keys for a namespace and a name.
NAMING = {
    "after": ("jobs", lambda namespace, name: {"after": [f"{namespace}/{name}"]}),
    "lock": ("data", lambda namespace, name: {"lock": f"{namespace}/{name}"}),
    "queue": ("data", lambda namespace, name: {"queue": f"{namespace}/{name}"}),
    "when": ("read", lambda namespace, name: {"when": f'exists("{namespace}/{name}")'}),
    "on.event": ("read", lambda namespace, name: {"on": {"event": f"{namespace}/{name}"}}),
    "on.queue": ("read", lambda namespace, name: {"on": {"queue": f"{namespace}/{name}"}}),
}
#: Crossing -> keys that use something of this team. Only this team may write them.
OWNED = {
    "workers": lambda t: {"workers": [t.group]},
    "listed pool": lambda t: {"pool": t.pool},
    "own pool": lambda t: {"pool": objects.VALID["getPool"](t).parameters["name"]},
    "notify": lambda t: {"notify": {"to": [t.channel]}},
    "calendar.include": lambda t: _calendar(t, "include"),
    "calendar.exclude": lambda t: _calendar(t, "exclude"),
}
#: Keys with which a member would carry something out.
OF_MEMBERS = {
    "no workers": {"workers": None},
    "empty workers": {"workers": []},
    "http without workers": {"workers": None, "shell": None, "http": {"url": URL}},
    "tcp without workers": {"workers": None, "shell": None, "tcp": {"host": "127.0.0.1", "port": 9}},
    "class without workers": {"workers": None, "shell": None, "class": "shop:send"},
    "ping": {"ping": URL},
    "ping from a file": {"ping": {"file": "/absent"}},
    "ping_reference": {"ping_reference": {"env": "ABSENT"}},
    "on.http": {"on": {"http": {"url": URL}}},
    "on.tcp": {"on": {"tcp": "127.0.0.1:9"}},
    "webhook_secret": {"webhook": True, "webhook_secret": {"file": "/absent"}},
}
WAYS = ("putJob", "createJob", "applyJobs", "defaults", "patchJob", "moveJob")


def _calendar(t: Team, key: str) -> dict:
    return {"schedule": objects.DAILY, "calendar": {key: [objects.VALID["getCalendar"](t).parameters["name"]]}}


def file_of(*jobs: dict, **more) -> dict:
    return {"version": 1, "jobs": list(jobs), **more}


def definitions(t: Team, keys: dict, ways=WAYS) -> Iterator[Request]:
    """Yield requests that each give a job of its own these keys, in different ways."""
    for way in t.some(ways):
        suffix = f"-{len(t.plays.log)}"
        table = t.table(suffix, **keys)
        if way == "patchJob":
            yield request(way, keys, name=t.job(suffix))
        elif way == "moveJob":
            yield request(way, table, name=t.job(f"{suffix}-old"))
        elif way in ("applyJobs", "defaults"):
            shared = {key: table.pop(key) for key in DEFAULT_KEYS if way == "defaults" and key in table}
            first = [] if shared else [t.table(f"{suffix}-first")]
            yield request("applyJobs", file_of(*first, table, defaults=shared))
        else:
            yield request(way, table, **({"name": t.key + suffix} if way == "putJob" else {}))


def _is_always_refused(team: Team, keys: dict, says: str) -> None:
    for sent in definitions(team, keys):
        team.is_refused(sent, team.owner(), says=says)
    for draft in team.some((0, 1)):
        team.is_refused(request("planJobs", file_of(team.table(**keys)), draft=draft))


def play_naming(crossing: str, team: Team) -> None:
    scope, keys_for = NAMING[crossing]
    for t, namespace in ((team, team.home), (team, team.annex), (team.other, team.other.home)):
        t.job("-up", namespace=namespace)
    name = f"{team.name}-up"
    _is_always_refused(team, keys_for(team.other.home, name), objects.names_scope(scope, team.other.home))
    team.job(by=team.caller("jobs"), **keys_for(team.home, name))
    for given in team.some(["", *GIVES], 2):
        (sent,) = definitions(team, keys_for(team.annex, name), [team.dice.choice(WAYS)])
        expects = team.succeeds if scope in GIVES.get(given, ()) else team.is_refused
        expects(sent, team.caller("jobs", given))


def play_owned(crossing: str, team: Team) -> None:
    _is_always_refused(team, OWNED[crossing](team.other), "administrator")
    for sent in definitions(team, OWNED[crossing](team)):
        team.succeeds(sent, team.caller("jobs"))


def play_of_members(crossing: str, team: Team) -> None:
    """No new job gets such keys. The team can keep them, but neither change what a member does, nor bring them back."""
    _is_always_refused(team, OF_MEMBERS[crossing], "administrator")
    key = team.job(by=ADMIN, **OF_MEMBERS[crossing])
    team.succeeds(request("patchJob", {"description": "ours"}, name=key))
    expects = team.is_refused if "workers" in OF_MEMBERS[crossing] else team.succeeds
    expects(request("patchJob", {"timeout": "1h"}, name=key))
    team.is_refused(request("moveJob", {"namespace": team.annex, "name": team.name}, name=key), team.owner())
    team.job(by=ADMIN)
    for dry_run in (True, False):
        team.is_refused(request("rollBackJob", {"dry_run": dry_run}, name=key))


def _use_and_delete(team: Team) -> None:
    team.tries(request("runJob", name=team.key))
    team.tries(request("explainJob", name=team.key))
    team.tries(team.dice.choice(lists.reads_of_job(team)))
    team.tries(lists.plain_list(team.dice.choice(list(lists.LISTS))))
    team.tries(request("deleteJob", name=team.key))


def play_priority(team: Team) -> None:
    _is_always_refused(team, {"pool": team.pool, "priority": 1}, "administrator")
    team.job(priority=1, **OWNED["own pool"](team))


def play_hosts(team: Team) -> None:
    """Keys that choose hosts reach neither a member nor a foreign worker."""
    _is_always_refused(team, {"workers": [team.group, team.other.group]}, "administrator")
    hosts = ("n1", team.other.worker)
    choices = [{"nodes": [host]} for host in hosts] + [{"where": f'name == "{host}"'} for host in hosts]
    choices += [{"mode": "parallel", "order": [host]} for host in hosts] + [{"workers": ["*"]}]
    choices += [{"mode": "slice", "slice": "2d", "every": "1d", "workers": each} for each in (None, [team.group])]
    for keys in team.some(choices, 2):
        team.tries(request("planJobs", file_of(team.table(**keys))))
        team.tries(request("putJob", team.table(**keys), name=team.key))
        _use_and_delete(team)


def play_values(team: Team) -> None:
    team.job(env={"KEY": "value"})
    for caller, value in ((team.caller("jobs"), "value"), (team.caller("run data", "jobs"), "<hidden>")):
        shown = team.succeeds(request("getJob", name=team.key), caller).json["env"]
        promise(shown == {"KEY": value}, "only a caller that may edit a job sees its values", shown)


def play_short_names(team: Team) -> None:
    for keys in ({"lock": "db"}, {"when": 'exists("db")'}):
        team.is_refused(request("createJob", team.table(**keys)), team.owner(), says=f"{team.home}/db")
        saved = team.ok("putJob", team.table("-short", namespace=None, **keys), name=f"{team.name}-short")
        promise(f"{team.home}/db" in saved[min(keys)], "a short name means the caller's only namespace", saved)


@cache
def harmless_examples() -> list[dict]:
    """Return the manual's examples of keys that have no crossing."""
    rows = re.findall(
        r"^\| `[^|]*\|[^|]*\|[^|]*\|([^|]*)\|", (ROOT / "docs/reference/job-keys.md").read_text(), re.MULTILINE
    )
    examples = [tomllib.loads("\n".join(re.findall(r"`(\w+ = [^`]*)`", row))) for row in rows]
    return [
        msgspec.to_builtins(each)
        for each in examples
        if each.keys() <= set(HARMLESS["JobTable"].split()) - {"name"}
        and set(each.get("on", ())) <= set(HARMLESS["OnTable"].split())
    ]


def examples_with_names(own: str) -> list[dict]:
    """Return examples of the harmless keys that come only with a crossing. `own` is the key of an own job."""
    return [
        {"after": [own], "require": "all_succeeded", "for_each": {"step": own, "result": "ids", "param": "id"}},
        {"lock": own, "lock_per": "site", "params": {"site": "test"}},
        {"queue": own, "class": "shop:send", "keep_result": "1d"},
        {"ping_also": ["start"]},
    ]


def play_harmless(team: Team) -> None:
    """The team may define whatever an administrator could define for its workers."""
    for keys in team.some([*harmless_examples(), *examples_with_names(team.job("-up"))], 2):
        table = team.table(**({"shell": None} if keys.keys() & TASK_KEYS else {}) | keys)
        sent = request("putJob", table, name=team.key)
        if team.tries(sent, team.caller("jobs")).status >= 400:
            team.is_refused(sent, ADMIN)
        _use_and_delete(team)
