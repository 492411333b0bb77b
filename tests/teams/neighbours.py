"""Two namespaces that do share a lock, a pool, a flow or a worker. They affect each other, but learn no names."""

from __future__ import annotations

import re
from unittest.mock import patch

from peercron.core.apply.alerts import problems
from tests.teams import lists, objects
from tests.teams.definitions import file_of
from tests.teams.plays import promise
from tests.teams.requests import Request, request
from tests.teams.team import ADMIN, Team


def _neighbour(t: Team, suffix: str = "", **keys) -> str:
    return t.job(f"-unseen{suffix}", ADMIN, namespace=t.annex, **keys)


def _names_no_neighbour(t: Team, *requests: Request) -> None:
    prefix = f"{t.annex}/{t.name}-unseen"
    names = [
        prefix.replace("/", "[/.]"),
        *(f"{uid}/m" for key, uid in t.plays.both.state.job_uids.items() if key.startswith(prefix)),
    ]
    for sent in requests:
        text = t.tries(sent).text
        found = re.search(rf".{{0,200}}\b({'|'.join(names)}).{{0,99}}", text)
        promise(not found, "no answer names a job or a run of another namespace", found and found[0])


def _look(t: Team) -> None:
    _names_no_neighbour(t, *t.some([*lists.reads_of_job(t), *map(lists.plain_list, lists.LISTS)], 8))


def play_shared_lock(t: Team) -> None:
    failed = t.run(t.job(lock=t.key, overlap="allow"), "failed")
    host = lists.new_worker(t)
    t.run(_neighbour(t, lock=t.key, nodes=[host], lost_after="5m"))
    _names_no_neighbour(t, request("retryRun", id=failed), request("runJob", name=t.job("-late", lock=t.key)))
    t.run(_neighbour(t, "-waiting", lock=t.key))
    _names_no_neighbour(t, request("getLock", **objects.named(t)))
    _names_no_neighbour(t, request("acquireLock", {"owner": "app", "wait": "0s"}, **objects.named(t)))
    _names_no_neighbour(t, request("checkFence", name=t.key, token=1), request("checkFence", name=t.key))
    t.job("-second", after=[t.job("-first", lock=t.key)])
    flow = t.run(f"{t.key}-first")
    _names_no_neighbour(t, *(request(each, id=flow) for each in ("getFlow", "compareFlow", "cancelFlow", "retryFlow")))
    _look(t)
    t.run(t.job("-beside", nodes=[host], lost_after="5m"))
    lists.lose_worker(t, host)
    _look(t)
    text = t.succeeds(request("explainJob", name=f"{t.key}-beside")).text
    promise("administrator" in text, "an advice says what only an administrator can do", text)
    t.succeeds(request("confirmWorkerDown", name=host), ADMIN)
    _names_no_neighbour(t, lists.plain_list("followEvents"))


def play_shared_pool(t: Team) -> None:
    pool = objects.VALID["getPool"](t).parameters["name"]
    t.run(t.job("-beside"))
    for suffix in ("", "-waiting"):
        t.run(_neighbour(t, suffix, pool=pool))
    t.job(pool=pool, webhook=True)
    _names_no_neighbour(t, request("callHook", {}, name=t.key), request("deletePool", name=pool))
    _look(t)


def play_shared_flow(t: Team) -> None:
    _neighbour(t, after=[t.job()], paused=True)
    flow = t.run(t.key, "failed")
    _look(t)
    text = t.succeeds(request("listProblems")).text
    promise(f'"flow":"{flow}"' not in text, "no problem offers a flow that its reader may not see", text)
    _names_no_neighbour(t, request("deleteJob", name=t.key))


def play_shared_backfill(t: Team) -> None:
    _neighbour(t, after=[t.job(schedule=objects.DAILY)])
    t.is_refused(request("cancelBackfill", **objects.backfill(t)))


def play_foreign_upstream(t: Team) -> None:
    """The team's job names the one before it. No answer has a run of that job."""
    t.job(after=[upstream := t.job("-up", namespace=t.annex)])
    before = t.ok("explainJob", name=t.key)
    run_id = t.run(upstream)
    promise(t.ok("explainJob", name=t.key) == before, "no answer tells of a run of another namespace")
    t.finish(run_id, "failed")
    text = t.succeeds(request("listProblems")).text
    promise(f'"{run_id}"' not in text, "no answer tells of a run of another namespace", text)


def play_shared_join(t: Team) -> None:
    """A join in each namespace waits for a backfill of the annex."""
    upstream = [t.job(schedule=objects.DAILY), t.job("-up", namespace=t.annex, schedule=objects.DAILY)]
    t.job("-join", after=upstream)
    _neighbour(t, after=upstream)
    t.succeeds(request("backfillJob", objects.YESTERDAY, name=t.key), t.owner())
    t.finish(t.live_runs()[0], "succeeded")
    _names_no_neighbour(t, request("listProblems"))
    text = t.succeeds(request("listProblems")).text
    promise(f"backfill {t.annex}/" not in text, "no problem offers a repair in another namespace", text)


def play_shared_queue(t: Team) -> None:
    """A neighbour takes the team's calls, and waits for a pool of its own."""
    pool = f"{t.annex}.{t.name}-unseen"
    t.succeeds(request("putPool", {"size": 1}, name=pool), ADMIN)
    t.run(_neighbour(t, "-holder", pool=pool))
    _neighbour(t, pool=pool, queue=t.key, shell=None, **{"class": "shop:send"})
    calls = [request("getCall", **objects.named(t), **objects.item(t)) for _ in range(2)]
    _names_no_neighbour(t, *calls, request("getQueue", **objects.named(t)))


def play_calls_that_have_left(t: Team) -> None:
    call = request("getCall", **objects.named(t), **objects.item(t))
    taker = _neighbour(t, queue=f"{t.annex}/{t.name}-unseen", shell=None, **{"class": "shop:send"})
    t.succeeds(request("moveCalls", {"job": taker}, **objects.named(t)), t.owner())
    _names_no_neighbour(t, call)
    promise(lists.heard(t, call.but(wait="1s"), lambda: None), "no read waits for a call in another namespace")


def play_shared_event(t: Team) -> None:
    _neighbour(t, on={"event": t.key}, paused=True, overlap="forbid")
    _names_no_neighbour(t, request("emitEvent", name=t.key))
    for listener, sender in ((t.home, f"{t.home}-outside"), (f"{t.home}-outside", t.home)):
        event, strict = f"{sender}/{t.name}", {"day": {"choices": ["mon"]}}
        t.job(by=ADMIN, namespace=listener, on={"event": event}, declared_params=strict)
        t.succeeds(request("emitEvent", {"params": {"day": "tue"}}, name=event), ADMIN)


def play_shared_calendar(t: Team) -> None:
    name = objects.VALID["getCalendar"](t).parameters["name"]
    _neighbour(t, schedule=objects.DAILY, calendar={"exclude": [name]})
    days = {"days": ["sat", "mon"]}
    file = file_of(calendars=[{"name": name} | days])
    edits = request("planJobs", file), request("putCalendar", days, name=name), request("deleteCalendar", name=name)
    _names_no_neighbour(t, request("getCalendar", name=name), *edits)


def play_shared_channel(t: Team) -> None:
    before = t.ok("listChannels")
    t.run(_neighbour(t, notify=[t.channel]), "failed")
    promise(t.ok("listChannels") == before, "a channel counts only the notices of the reader's jobs")


def play_shared_past(t: Team) -> None:
    """A job has left the namespace. Neither a plan nor the audit log says where to."""
    old, new = t.table("-filed"), t.table("-unseen-filed", namespace=t.annex, moved_from=f"{t.key}-filed")
    for table in (old, new):
        t.succeeds(request("applyJobs", file_of(table)), t.owner())
    _names_no_neighbour(t, request("planJobs", file_of(old)), request("applyJobs", file_of(old)))
    t.succeeds(request("moveJob", {"namespace": t.annex, "name": f"{t.name}-unseen"}, name=t.job()), t.owner())
    text = t.succeeds(request("followEvents", kind="audit", follow=0, last=1)).text
    promise(t.annex not in re.sub(r'"by":"[^"]*"', "", text), "no answer names another namespace", text)


def play_reader_of_report(t: Team) -> None:
    t.run(outcome="failed")
    for scopes in ("read", "run"):
        text = t.succeeds(request("getReport"), t.caller(scopes)).text
        is_noted = f"needs scope run@{t.home}" in text
        promise(is_noted == (scopes == "read"), "a report says which repairs its reader may not make", text)


def play_advice_on_shared_calendar(t: Team) -> None:
    table = t.table(schedule="0 3 1 1 *", calendar={"include": ["holidays"]})
    text = t.succeeds(request("planJobs", file_of(table))).text
    promise("holidays FILE (ask an administrator)" in text, "an advice says what only an administrator can do", text)


def play_shared_limit(t: Team) -> None:
    """Only the annex has a silence, and the cluster has no room for another."""
    t.succeeds(request("silenceAlerts", {"pattern": f"{t.annex}/{t.name}", "duration": "1h"}), ADMIN)
    with patch.object(problems, "SILENCES_MAX", 0):
        text = t.tries(request("silenceAlerts", {"pattern": t.key, "duration": "1h"})).text
    promise("others use it" in text and t.annex not in text, "a shared limit blames and names no team", text)


def play_lost_data_changes(t: Team) -> None:
    def lose(cluster, namespaces) -> None:
        for member in cluster.members.values():
            member.state.event_log.audit.data_changes.lost = dict.fromkeys(namespaces, ((1, 1), 1))

    t.plays.step("", lambda cluster: lose(cluster, (t.home, t.annex)))
    text = t.succeeds(request("followEvents", kind="audit", follow=0, limit=1)).text
    t.plays.step("", lambda cluster: lose(cluster, ()))
    is_own = f"in namespace {t.home};" in text and f"in namespace {t.annex};" not in text
    promise(is_own, "a team is told only of the entries that it has lost", text)
