"""The routes that name an object: each has a valid request, which callers with and without the right send."""

from __future__ import annotations

import re
from collections.abc import Callable

from tests.core.worker_builders import opening
from tests.teams.plays import promise
from tests.teams.requests import ENDPOINTS, Request, request
from tests.teams.team import ADMIN, GIVES, HIDDEN, Team

YESTERDAY = {"from": "2027-01-13T00:00:00Z", "to": "2027-01-14T12:00:00Z"}
UNKNOWN = "a foreign id is answered like an unknown one"
DAILY = "0 2 * * *"

#: Route -> a function that creates what a valid request needs, and returns that request.
VALID: dict[str, Callable[[Team], Request]] = {}
#: Route -> its class in the design.
CLASSES: dict[str, str] = {}


def _add(kind: str, routes: str, prepare: Callable[[Team], dict], body=None, **query) -> None:
    """`prepare` returns the parameters of the request, and under "body" further fields of its body."""
    for route in routes.split():

        def valid(team, route=route):
            parameters = prepare(team) | query
            own = parameters.pop("body", None)
            return Request(route, parameters, body if own is None else own | (body or {}))

        VALID[route], CLASSES[route] = valid, kind


def named(t: Team) -> dict:
    return {"namespace": t.home, "name": t.name}


def client(t: Team) -> int:
    return t.ok("openClient", {"label": "app"})["client"]


def _key(t):
    t.ok("putKey", 1, namespace=t.home, key=t.name)
    return {"namespace": t.home, "key": t.name}


def grant(t: Team) -> dict:
    return {"token": t.ok("acquireLock", {"owner": "app"}, **named(t))["token"]}


def item(t: Team) -> dict:
    return {"id": t.ok("putItem", {"payload": {}}, **named(t))["id"]}


def _queue(t):
    return item(t) and named(t)


def _delivery(t):
    return {"body": {"token": t.ok("receiveItems", {}, **named(t))["token"]}}


def _consumer(t, suffix=""):
    return t.job(suffix, shell=None, queue=t.key + suffix, **{"class": "shop:send"})


def _edited_job(t):
    t.run(t.job(schedule=DAILY, pool=t.pool, notify=[t.channel]), "failed")
    return {"name": t.job(schedule=DAILY, pool=t.pool, notify=[t.channel], timeout="1h")}


def _new_job(**keys):
    return lambda t: {"name": t.job(**keys)}


def _failed_over(t):
    preferred = f"{t.tag}-{t.name}"
    t.run(t.job(mode="standby", nodes=[preferred, t.worker], failback="manual"), "succeeded")
    t.command(opening(preferred, group=t.group))
    return {"name": t.key}


def backfill(t: Team) -> dict:
    t.ok("backfillJob", YESTERDAY, name=t.job(schedule=DAILY))
    return {"id": t.ok("listBackfills", job=t.key)["backfills"][0]["id"]}


def _scheduler(t):
    return {"scheduler": t.ok("openScheduler", {"label": "app:1", "namespace": t.home})["scheduler"]}


def _declaration(t):
    return {"job": t.key, "function": "f", "schedule": "daily", "next_ms": t.plays.both.now_ms} | _scheduler(t)


def _claim(t):
    t.ok("declareApplicationJob", declared := _declaration(t))
    return {"job": t.key, "scheduler": declared["scheduler"]} | dict.fromkeys(
        ("due_ms", "slot_ms"), declared["next_ms"]
    )


def _claimed(t):
    claim = _claim(t)
    return {"body": {"run": t.ok("claimRun", claim)["run"], "scheduler": claim["scheduler"], "outcome": "failed"}}


def _resource(route, body):
    return lambda t: t.ok(route, body, name=f"{t.home}.{t.name}") and {"name": f"{t.home}.{t.name}"}


def _file(t):
    name = f"{t.home}.{t.name}"
    resources = {"pools": [{"name": name, "size": 1}], "calendars": [{"name": name, "days": ["sun"]}]}
    return {"body": {"version": 1, "owner": "git", "jobs": [t.table()], **resources}}


def secret(t: Team) -> dict:
    return t.ok("putSecret", {"value": HIDDEN}, **named(t)) and named(t)


_add("PATH", "getNamespace listKeys", lambda t: {"namespace": _key(t)["namespace"]})
_add("PATH", "getKey deleteKey incrKey", _key)
_add("PATH", "putKey", _key, 2)
_add("PATH", "casKey", lambda t: {"namespace": t.home, "key": t.name}, {"if_revision": 0, "value": 1})
_add("PATH", "getLock", lambda t: grant(t) and named(t))
_add("PATH", "acquireLock", lambda t: named(t) | {"body": {"owner": "app", "client": client(t)}})
_add("PATH", "renewLock releaseLock", lambda t: named(t) | {"body": grant(t)})
_add("PATH", "checkFence", lambda t: {"name": t.key} | grant(t))
_add("PATH", "getQueue peekItems purgeItems replayItems", _queue)
_add("PATH", "putQueue", lambda t: named(t) | {"body": {"max_attempts": 1}})
_add("PATH", "deleteQueue", lambda t: t.ok("putQueue", {}, **named(t)) and named(t))
_add("PATH", "putItem", _queue, {"payload": 1, "key": "once"})
_add("PATH", "getItem", lambda t: named(t) | item(t))
_add("PATH", "getCall", lambda t: _consumer(t) and named(t) | item(t))
_add("PATH", "cancelItem rescheduleItem", lambda t: named(t) | {"body": item(t)})
_add("PATH", "receiveItems", lambda t: _queue(t) | {"body": {"client": client(t)}})
_add("PATH", "ackItem nackItem extendItem", lambda t: named(t) | item(t) | _delivery(t))
_add("PATH", "ackItems nackItems extendItems", lambda t: _queue(t) | _delivery(t))
_add("PATH", "moveCalls", lambda t: _queue(t) | {"body": {"job": _consumer(t, "-new")}})
_add("PATH", "getJob deleteJob explainJob getJobDurations getJobHistory readLedger listNextSlots", _edited_job)
_add("PATH", "listRevisions compareRevisions listRunsOfJob rollBackJob", _edited_job)
_add("PATH", "getRevision", _edited_job, number=1)
_add("PATH", "explainSlot", _edited_job, at="2027-01-15T02:00:00Z")
_add("PATH", "pauseJob resumeJob runJob", _new_job(schedule=DAILY))
_add("PATH", "backfillJob", _new_job(schedule=DAILY), YESTERDAY)
_add("PATH", "failBackJob", _failed_over)
_add("PATH", "putJob", lambda t: {"name": t.job(), "body": t.table(timeout="1h")})
_add("PATH", "patchJob", _new_job(), {"timeout": "1h"})
_add("PATH", "moveJob", lambda t: _edited_job(t) | {"body": {"namespace": t.home, "name": f"{t.name}-new"}})
_add("PATH", "callHook", _new_job(webhook=True), {"ref": "main"})
_add("PATH", "emitEvent", lambda t: {"name": t.job(on={"event": t.key})})
_add("PATH", "putSecret", secret, {"value": HIDDEN})
_add("PATH", "deleteSecret", secret)

_add("ID", "getRun readRunLog retryRun", lambda t: {"id": t.run(outcome="failed")})
_add("ID", "cancelRun readRunLogLines", lambda t: {"id": t.run()})
_add("ID", "findRunLogMatches", lambda t: {"id": t.run(outcome="failed")}, text="disk")
_add("ID", "getRunHosts listShards", lambda t: {"id": t.run(t.job(mode="parallel"))})
_add("ID", "readRunPayload", lambda t: {"id": t.ok("callHook", {"ref": ["main"]}, name=t.job(webhook=True))["id"]})
_add("ID", "getFlow cancelFlow", lambda t: {"id": t.flow()})
_add("ID", "compareFlow retryFlow dismissFlow", lambda t: {"id": t.flow("failed")})
_add("ID", "getBackfill cancelBackfill", backfill)
_add("ID", "renewClient closeClient", lambda t: {"id": client(t)})

_add("BODY", "createJob", lambda t: {"body": t.table()})
_add("BODY", "planJobs applyJobs", _file)
_add("BODY", "silenceAlerts", lambda t: {"body": {"pattern": f"{t.key}*", "duration": "1h"}})
_add("BODY", "openScheduler", lambda t: {"body": {"label": "app:1", "namespace": t.home}})
_add("BODY", "listApplicationJobs", lambda t: {"namespace": t.home, "scheduler": _claimed(t)["body"]["scheduler"]})
_add("BODY", "declareApplicationJob", lambda t: {"body": _declaration(t) | {"notify": [t.channel]}})
_add("BODY", "withdrawApplicationJob", lambda t: {"body": {"job": _claim(t)["job"]}})
_add("BODY", "claimRun", lambda t: {"body": _claim(t)})
_add("BODY", "finishClaimedRun", _claimed)

_add("RESOURCE", "getPool deletePool", _resource("putPool", {"size": 1}))
_add("RESOURCE", "putPool", _resource("putPool", {"size": 1}), {"size": 2})
_add("RESOURCE", "getCalendar deleteCalendar", _resource("putCalendar", {"days": ["sun"]}))
_add("RESOURCE", "putCalendar", _resource("putCalendar", {"days": ["sun"]}), {"days": ["sat"]})

_add("LIST", "getWorker", lambda t: {"name": t.worker})


def scope_of(route: str) -> str:
    return "run" if route in ("callHook", "silenceAlerts") else str(ENDPOINTS[route].scope)


def names_scope(scope: str, namespace: str = "") -> str:
    """Return the pattern of a refusal that names a missing scope, and who can give it."""
    return rf"scope {scope}{re.escape(f'@{namespace}') if namespace else ''}[^.@].*administrator"


def ways_of(route: str) -> tuple[str, ...]:
    return ("http", "batch", "frame") if scope_of(route) == "data" else ("http",)


def play_route(route: str, team: Team) -> None:
    """Both teams prepare the same request. Each sends the other's, its own with too few rights, and then its own."""
    scope, teams = scope_of(route), (team, team.other)
    valid = {t: VALID[route](t) for t in teams}
    for t in team.some(teams):
        says = names_scope(scope, t.other.home) if CLASSES[route] in ("PATH", "RESOURCE") else ""
        for via in t.some(ways_of(route)):
            t.is_refused(valid[t.other], via=via, says=says)
        if CLASSES[route] == "ID" and "Client" not in route:
            promise(
                t.tries(valid[t.other]).json["code"] == t.tries(valid[t].but(id="f/m1"), ADMIN).json["code"], UNKNOWN
            )
        if scope != "read":
            t.is_refused(valid[t.other], t.caller(sees_all=True), says=says)
        too_weak = ["", *(each for each in GIVES if scope not in GIVES[each])]
        for weaker in t.some(too_weak if route != "getWorker" else ()):  # the annex has the same workers
            t.is_refused(valid[t], t.caller(weaker, "jobs data"), via=t.dice.choice(ways_of(route)))
    for t in teams:
        enough = t.dice.choice([each for each in GIVES if scope in GIVES[each]])
        t.succeeds(valid[t], t.caller(enough), via=t.dice.choice(ways_of(route)), once=t.name)


def play_mixed(route: str, team: Team) -> None:
    """The team puts the other's names and ids into its request. It also asks a member that lacks the other's object."""
    own, caller = VALID[route](team), team.caller()
    team.plays.lags = True
    foreign = VALID[route](team.other)
    for mixed in [*reversed(list(own.mixed_with(foreign))), foreign]:
        for via in team.some(ways_of(route)):
            team.tries(mixed, caller, via=via, node="n2")
    team.plays.rest()
    team.other.succeeds(foreign)


def play_programs(route: str, team: Team) -> None:
    """A run and an application of the team send the other team's request."""
    foreign, run_id = VALID[route](team.other), team.run(team.job("-caller"))
    for caller in (team.attempt(run_id), team.application()):
        for via in team.some(ways_of(route)):
            team.is_refused(foreign, caller, via=via)
    team.finish(run_id, "succeeded")


def play_gone(route: str, team: Team) -> None:
    """The other team moves or deletes its job. Its old names and ids must not become everybody's."""
    other = team.other
    foreign = VALID[route](other)
    other.tries(request("deleteJob", name=f"{other.key}-next"))
    move = request("moveJob", {"namespace": other.annex, "name": other.name}, name=other.key)
    other.tries(team.dice.choice((move, request("deleteJob", name=other.key))), other.owner())
    team.is_refused(foreign)
    other.tries(foreign, other.owner())
