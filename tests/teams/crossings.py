"""The crossings between namespaces that are more than one key or one request."""

from __future__ import annotations

from peercron.core.commands.namespaces import DeleteNamespace, SetNamespace
from peercron.views.json_rows import instant
from tests.teams import lists, objects
from tests.teams.definitions import OWNED, URL, file_of
from tests.teams.plays import OF_ADMIN, promise
from tests.teams.requests import request
from tests.teams.team import ADMIN, Team, bearer


def play_flow_in_two_namespaces(t: Team) -> None:
    flow = t.flow(namespace=t.annex)
    for route in ("getFlow", "compareFlow"):
        t.is_refused(request(route, id=flow))
        t.succeeds(request(route, id=flow), t.caller("read", "read"))
    promise(flow not in t.succeeds(request("listFlows")).text, "a flow needs the scope in all its namespaces")
    for route in ("cancelFlow", "retryFlow"):
        t.is_refused(request(route, id=flow), t.caller("run", "read"))
        t.is_refused(request(route, id=flow), t.caller("read", "run"))
        t.succeeds(request(route, id=flow), t.caller("run", "run"))


def play_unrepaired_flow_in_two_namespaces(t: Team) -> None:
    """The step of a request with params fails in the other namespace."""
    step = t.job("-next", after=[t.job()], namespace=t.annex)
    t.finish(t.succeeds(request("runJob", {"params": {"order": "1"}}, name=t.key), t.owner()).json["id"], "succeeded")
    state = t.plays.both.state
    t.finish(state.live_runs[state.job_uids[step]][0], "failed")
    for caller, is_seen in ((t.caller("read", "read"), True), (t.caller("read"), False)):
        names = [row["name"] for row in t.succeeds(request("getReport"), caller).json["troubles"]]
        promise((step in names) == is_seen, "a step's problem is for those who may read its job", names)


def play_labels_of_a_job_with_hidden_resources(t: Team) -> None:
    """The team edits a job whose pool, channel and group it does not see. No note names another team's group."""
    hidden = f"{t.tag}-of-admins"
    t.succeeds(request("putPool", {"size": 1}, name=hidden), ADMIN)
    t.succeeds(request("setChannel", {"kind": "mail", "target": "ops@example.org"}, name=hidden), ADMIN)
    keys = {"pool": hidden, "notify": [hidden], "workers": [hidden]}
    t.job(by=ADMIN, **keys)
    table = t.table(description="nightly", **keys)
    t.succeeds(request("planJobs", file_of(table), draft=1, replaces=t.key), t.owner())
    t.succeeds(request("putJob", table, name=t.key), t.owner())
    t.succeeds(request("rollBackJob", {"dry_run": True}, name=t.key), t.owner())


def play_moves(t: Team) -> None:
    """A move needs `jobs` on both sides, and the history follows the job."""
    foreign = file_of(t.table(moved_from=t.other.job()))
    t.tries(request("planJobs", foreign))
    t.tries(request("planJobs", file_of(t.table()), draft=1, replaces=t.other.key))
    t.is_refused(request("applyJobs", foreign, take_over=1))
    for way in t.some(("-move", "-file")):
        run_id = t.run(key := t.job(way), "failed")
        sent = request("moveJob", {"namespace": t.annex, "name": t.name + way}, name=key)
        if way == "-file":
            sent = request("applyJobs", file_of(t.table(way, namespace=t.annex, moved_from=key)))
        t.is_refused(sent, t.caller("jobs", "run data"))
        t.is_refused(sent, t.caller("run data", "jobs"))
        t.succeeds(sent, t.caller("jobs", "jobs"))
        reads = [request("listRuns"), request("listHistory"), request("searchLogs", text="disk")]
        for read in t.some([*reads, request("getRun", id=run_id)]):
            old, new = t.tries(read, t.caller("read")), t.succeeds(read, t.caller("", "read"))
            promise(f'"{run_id}"' not in old.text and run_id in new.text, "the history follows the job", old, new)


def play_prune(t: Team) -> None:
    """All jobs have one owner. A prune deletes only where its caller has `jobs`."""
    t.other.job(owner=t.name)
    kept, pruned = t.job(owner=t.name, namespace=t.annex), t.job(owner=t.name)
    file = file_of(t.table("-stays"), owner=t.name)
    t.succeeds(request("planJobs", file, prune=1))
    t.succeeds(request("applyJobs", file, prune=1), t.caller("jobs", "run"))
    t.succeeds(request("applyJobs", file_of(owner="nobody", more_owners=[t.name]), prune=1), t.caller(sees_all=True))
    large = [t.table(f"-{n}", shell=None, script="#" * 60_000) for n in range(10)]  # it enters the log in parts
    for jobs in (large, file["jobs"]):
        t.succeeds(request("applyJobs", file_of(*jobs, owner=t.name), prune=1), once=f"{t.name}-{len(jobs)}")
    t.succeeds(request("getJob", name=kept), t.owner())
    promise(t.tries(request("getJob", name=pruned)).status == 404, "a prune deletes the team's own jobs")


def play_absent_jobs(t: Team) -> None:
    """All jobs have the same owner. A refusal names only the jobs that its reader may define."""
    owner, caller = f"{t.name}-git", t.caller("jobs", "run")
    theirs, annexed = t.other.job(owner=owner), t.job(owner=owner, namespace=t.annex)
    left = t.job("-left", owner=owner)
    for route in ("planJobs", "applyJobs"):
        for table in (t.table("-twin"), t.table("-new", shell="date")):
            text = t.is_refused(request(route, file_of(table, owner=owner), keep=0), caller).text
            promise(left in text and theirs not in text and annexed not in text, "a refusal names the own jobs", text)
    large = [t.table(f"-{n}", shell=None, script="#" * 60_000) for n in range(10)]  # it enters the log in parts
    t.succeeds(request("applyJobs", file_of(*large, owner=owner)), caller, once=t.name)


def play_files(t: Team) -> None:
    """A file changes nothing that its sender could not change by a request of its own."""
    parts = [{"namespaces": [{"name": name, "workers": [t.other.group]}]} for name in (t.home, t.other.home)]
    parts += [{"channels": [{"name": each.channel, "kind": "webhook", "target": URL}]} for each in (t, t.other)]
    parts += [{"pools": [{"name": each.pool, "size": 1}]} for each in (t, t.other)]
    parts += [{"pools": [{"name": t.other.pool, "size": 50}]}, {"calendars": [{"name": "holidays", "days": ["mon"]}]}]
    for part in t.some(parts, 2):
        t.tries(request("planJobs", file_of(**part), take_over=1))
        t.is_refused(request("applyJobs", file_of(t.table(), **part), take_over=1))
    unchanged = t.other.job() and file_of(t.other.table())
    t.tries(request("planJobs", unchanged))
    t.is_refused(request("applyJobs", unchanged))


def play_shared_resources(t: Team) -> None:
    for each in (t, t.other):
        each.job(schedule=objects.DAILY, calendar={"exclude": ["holidays"]}, pool=each.pool)
    for sent in (request("getCalendar", name="holidays"), request("listCalendars"), request("getPool", name=t.pool)):
        t.succeeds(sent, t.caller("read"))
    t.is_refused(request("getPool", name=t.other.pool))
    t.is_refused(request("putPool", {"size": 1}, name=t.pool))
    t.is_refused(request("putCalendar", {"days": ["mon"], "dry_run": True}, name="holidays"))


def play_silences(t: Team) -> None:
    for pattern in t.some(("*", f"{t.home}*", f"{t.home}*/*", "*/load", "load", "n1", "sho?/*"), 2):
        caller = t.caller() if "/" in pattern else t.owner()
        t.is_refused(request("silenceAlerts", {"pattern": pattern, "duration": "1h"}), caller)
    for own, caller in t.some([(t.worker, t.owner()), (t.group, t.owner()), ("*", t.caller()), ("n1", t.caller())]):
        answer = t.succeeds(request("silenceAlerts", {"pattern": own, "duration": "0s"}), caller).json
        wanted = (f"{t.home}/{own}", f"{t.annex}/{own}")
        promise(answer["pattern"] in wanted, "a team's silence stays in its namespace", answer)


def play_exec(t: Team) -> None:
    """`peercron exec` is refused, even if the team has the namespace of its jobs."""
    t.plays.step("", lambda cluster: cluster.do(SetNamespace("exec", workers=(t.group,))))  # both teams use this name
    for caller in (t.caller(), t.token(f"{t.tag}-exec", scopes=["jobs@exec"])):
        t.is_refused(request("createJob", t.table(namespace="exec", owner="peercron exec")), caller)
    t.plays.step("", lambda cluster: cluster.do(DeleteNamespace("exec")))


def play_signed_webhook(t: Team) -> None:
    objects.secret(t.other)
    t.is_refused(request("callHook", {}, name=t.other.job(webhook=True, webhook_secret={"secret": t.name})))


def play_moved_calls(t: Team) -> None:
    """The calls would enter a queue of the annex."""
    objects.item(t)
    job = t.job(shell=None, queue=f"{t.annex}/{t.name}", **{"class": "shop:send"})
    t.is_refused(request("moveCalls", {"job": job}, **objects.named(t)))


def play_sessions(t: Team) -> None:
    """A session of two namespaces serves its opener. An application without a team gets at no session of one."""
    opened = t.succeeds(request("openClient", {}), t.owner()).json["client"]
    t.is_refused(request("closeClient", id=opened))
    t.is_refused(request("openClient", {}), t.caller("jobs"), says="scope data")
    t.succeeds(request("renewClient", id=opened), t.owner())
    outside = f"{t.home}-outside"
    stranger = t.token(outside, scopes=["worker"], group=t.group, namespace=outside)
    finish = objects.VALID["finishClaimedRun"](t)
    changes = request("listApplicationJobs", namespace=outside, scheduler=finish.body["scheduler"])
    for sent in (request("closeClient", id=opened), finish, changes):
        t.is_refused(sent, stranger)
    t.succeeds(request("openClient", {}), ADMIN, once=outside + t.name)
    t.is_refused(request("openClient", {}), stranger, once=outside + t.name)


def play_own_lease_at_lagging_member(t: Team) -> None:
    caller = t.caller()
    t.plays.lags = True
    t.succeeds(request("renewClient", id=objects.client(t)), caller, node="n2")


def play_move_during_a_read(t: Team) -> None:
    """A read that waits for a run ends like that of an unknown run when the job leaves."""
    read = request("getRun", id=t.run(outcome="failed"))
    unknown = read.but(id="f/m1")
    promise(t.tries(unknown).text == t.tries(unknown, ADMIN).text, objects.UNKNOWN)
    index = t.succeeds(read, node="n2").headers["Peercron-Index"]
    move = request("moveJob", {"namespace": t.annex, "name": t.name}, name=t.key)
    text = lists.heard(t, read.but(index=index), lambda: t.succeeds(move, t.owner()))
    promise('"status":404' in text, objects.UNKNOWN, text)


def play_incidents(t: Team) -> None:
    """The other team loses a worker while a run fails."""
    t.run(outcome="failed")
    lists.lose_worker(t.other, lists.new_worker(t.other))
    t.ok("explainSlot", name=t.key, at=instant(t.plays.both.now_ms))


def play_urgent_item(t: Team) -> None:
    """In a shared pool, the priority of an item does not pass the runs that wait."""
    pool = f"{t.tag}-{t.name}"
    t.succeeds(request("putPool", {"size": 1}, name=pool), ADMIN)
    holder, waiter = (t.run(t.job(suffix, ADMIN, pool=pool)) for suffix in ("-holder", "-waiter"))
    t.job(by=ADMIN, pool=pool, queue=t.key)
    t.ok("putItem", {"payload": {}, "priority": 9}, **objects.named(t))
    t.finish(holder, "succeeded")
    promise(t.ok("getRun", id=waiter)["state"] == "running", "a team has no priority in a shared pool")


def play_plans(t: Team) -> None:
    """The notes of a plan know nothing of the other team's jobs, which have the same owner, task and schedule."""
    keys = {"owner": t.name, "schedule": objects.DAILY, "shell": f"echo {t.name}"}
    keys["where"] = f'tag.{t.other.tag} != "yes"'
    t.other.job(**keys)
    for query in ({}, {"prune": 1}, {"draft": 1}):
        t.succeeds(request("planJobs", file_of(t.table(**keys), owner=t.name), **query))
    t.job(**keys)
    t.ok("rollBackJob", {"dry_run": True}, name=t.job(owner=t.name))
    t.ok("deleteJob", name=t.key)
    t.succeeds(request("planJobs", file_of(t.table())), t.caller("read", "jobs"))
    foreign = objects.VALID["getCalendar"](t.other).parameters
    t.tries(request("planJobs", file_of(calendars=[foreign | {"days": ["mon"]}])))
    unchanged = file_of(t.table(), pools=[{"name": t.pool, "size": 50}])
    t.succeeds(request("applyJobs", unchanged))
    text = t.succeeds(request("planJobs", file_of(pools=[{"name": t.pool, "size": 1}]))).text
    promise("scope jobs" in text, "a plan names the scope that its apply would lack", text)


def play_run_tokens(t: Team) -> None:
    """The token of a run covers its run and the data of its namespace, on a member as on a worker."""
    foreign = t.other.run()
    for key in t.some([t.job(), t.job(f"-{OF_ADMIN}", ADMIN, workers=None)]):
        own = t.succeeds(request("runJob", name=key), ADMIN).json["id"]
        caller = t.attempt(own)
        for expects, each, run_id in ((t.succeeds, t, own), (t.is_refused, t.other, foreign)):
            token = each.fencing_token(run_id)
            expects(request("putKey", 1, namespace=each.home, key=t.name), caller)
            expects(request("getRun", id=run_id), caller)
            expects(request("saveCheckpoint", {"token": token, "data": 1}, id=run_id), caller)
            expects(request("acquireLock", {"owner": "a", "run": run_id, "attempt": token}, **objects.named(t)), caller)
        t.is_refused(request("reportDefaults", {"token": token, "params": {}}, id=foreign), caller)
        for route in ("listJobs", "saveSnapshot"):
            t.is_refused(request(route), caller)
        t.is_refused(request("getJob", name=key), caller)
        t.finish(own, "succeeded")
    own = t.run(t.job("-apart", user="nobody"))
    t.is_refused(request("putKey", 1, namespace=t.home, key=t.name), t.attempt(own), says="shared_data")
    t.finish(own, "succeeded")


def play_personal_token(t: Team) -> None:
    """A person's token for the command line has that person's rights."""
    t.is_refused(request("createPersonalToken"), t.caller(kind="token"))
    made = t.succeeds(request("createPersonalToken"), t.caller("run", kind="user")).json
    caller = bearer("personal token", made["token"])
    t.succeeds(request("pauseJob", name=t.job()), caller)
    t.is_refused(request("deleteJob", name=t.key), caller)
    t.is_refused(request("getJob", name=t.other.job()), caller)


def play_imports(t: Team) -> None:
    def imported(**keys):
        table = t.table(shell=None, workers=None, **{"class": "shop:send"}, **keys)
        return request("importWorkerJobs", {"module": t.name, "jobs": [table]})

    t.is_refused(imported())
    foreign = [{"namespace": t.other.home}, {"pool": t.other.pool}, {"after": [t.other.job()]}, {"lock": t.other.key}]
    foreign += [OWNED["notify"](t.other), OWNED["calendar.include"](t.other), {"env": {"DSN": {"secret": "load"}}}]
    for keys in t.some([*foreign, {"ping": URL}, {"on": {"event": t.other.key}}], 2):
        t.is_refused(imported(**keys), t.application())
    t.is_refused(imported(pool=t.pool, priority=1), t.application())
    t.is_refused(request("importWorkerJobs", {"module": t.name, "jobs": [t.table()]}), t.application())
    t.succeeds(imported(), t.application())


def play_idempotency(team: Team) -> None:
    """Both teams send the same request with the same key, and repeat it."""
    for via in team.some(("http", "batch", "frame")):
        sent, callers = request("openClient", {"label": "app"}), {t: t.caller() for t in (team, team.other)}
        texts = [t.succeeds(sent, callers[t], via=via, once=t.name + via).text for t in [*callers] * 2]
        promise(texts[:2] == texts[2:], "a repeated request is carried out once", texts)
        for t, caller in callers.items():
            t.succeeds(request("incrKey", namespace=t.home, key=t.name), caller, via=via, once=f"{t.name}{via}+")
    for t in (team, team.other):
        run_id = t.run()
        t.succeeds(request("incrKey", namespace=t.home, key=t.name), t.attempt(run_id), once=t.name)
        checkpoint = request("saveCheckpoint", {"token": t.fencing_token(run_id), "data": 1}, id=run_id)
        t.succeeds(checkpoint, t.attempt(run_id), once=f"{t.name}-checkpoint")
        t.finish(run_id, "succeeded")


def play_lock_owners(team: Team) -> None:
    """Owners with equal names hold and want locks crosswise. That is no deadlock, because they are of two teams."""
    for t, holder in ((team, "a"), (team.other, "b")):
        t.ok("acquireLock", {"owner": holder + t.name}, **objects.named(t))
    other, plays = team.other, team.plays
    waiting = request("acquireLock", {"owner": f"a{team.name}", "wait": "2s"}, **objects.named(other))
    headers = other.caller().headers
    plays.step(other.tag, lambda cluster: cluster.listen(other.tag, "n1", waiting, headers))
    team.tries(request("acquireLock", {"owner": f"b{team.name}", "wait": "100ms"}, **objects.named(team)))
    text = plays.step(other.tag, lambda cluster: cluster.hang_up(other.tag, after_s=3)).text
    promise("waited 2" in text, "a wait for a lock lasts until its time is over", text)


def play_stored_secrets(t: Team) -> None:
    """Only the other team has the secret at first, and uses it."""
    keys = {"env": {"DSN": {"secret": t.name}}, "webhook": True, "webhook_secret": {"secret": t.name}}
    objects.secret(t.other)
    t.other.job(**keys)
    t.succeeds(request("planJobs", file_of(t.table(**keys))))
    t.is_refused(request("createJob", t.table(env={"DSN": {"secret": t.other.key}})))
    t.succeeds(request("deleteSecret", **objects.secret(t)))


def play_anything(team: Team) -> None:
    """The teams repeat earlier requests of either, whatever has become of their objects. Runs end, and time passes."""
    dice, state = team.dice, team.plays.both.state
    for t in (team, team.other):
        t.run()
        earlier = [each for each in t.sent + t.other.sent if each.route != "deleteSecret"]
        for sent in dice.choices(earlier, k=4):
            t.tries(sent, t.owner(), once=dice.choice(("", t.name)))
        if live := list(state.live_attempts.get(f"{t.worker}.1", ())):
            t.finish(dice.choice(live), dice.choice(("succeeded", "failed")))
    team.plays.wait(dice.choice((1, 30, 700)))
