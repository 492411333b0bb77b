"""The messages that the channel of a team receives, and the workers that a team manages."""

from __future__ import annotations

from datetime import UTC, datetime

from peercron.core.commands.members import ConfirmDown, ExpireSession, OpenSession
from peercron.core.commands.runs import ExtendAttempt
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from tests.core.builders import info
from tests.core.worker_builders import digest_of, opening
from tests.teams import definitions, lists, objects
from tests.teams.plays import OF_ADMIN, promise
from tests.teams.requests import Answer, Request, request
from tests.teams.team import ADMIN, HIDDEN, Team

#: Route -> its request for a worker of a group.
OF_WORKERS = {
    **{route: lambda name, _, route=route: request(route, name=name) for route in ("drainWorker", "undrainWorker")},
    "removeWorker": lambda name, _: request("removeWorker", name=name),
    "removeOfflineWorkers": lambda _, group: request("removeOfflineWorkers", {"group": group}),
}
#: A part of each name of a third team, which shares something with the team.
THIRD = "third-team"


def received(t: Team) -> str:
    """Send all that waits for the team's channel. It must be the same without the other team."""
    t.plays.log.append(f"{t.tag}: its channel receives its messages")
    text = t.plays.step(t.tag, lambda cluster: Answer(200, {}, cluster.send_messages(t.channel))).text
    promise(THIRD not in text and HIDDEN not in text, "a message names nothing of another team", text)
    return text


def _hears(t: Team, *texts: str) -> str:
    text = received(t)
    promise(all(each in text for each in texts), f"a team hears of its own troubles: {texts}", text)
    return text


def _third_team(t: Team, **row) -> str:
    t.succeeds(request("putNamespace", row, namespace=(name := f"{t.home}-{THIRD}")), ADMIN)
    return name


def _step_after(t: Team, first: str, second: str) -> str:
    """Let the first job succeed, and the second one fail. Returns the run of the second."""
    t.finish(_started(t, first), "succeeded")
    state = t.plays.both.state
    t.finish(run_id := state.live_runs[state.job_uids[second]][0], "failed")
    return run_id


def _started(t: Team, key: str) -> str:
    return t.succeeds(request("runJob", name=key), ADMIN).json["id"]


def _silence(t: Team, duration: str) -> None:
    """Silence the group in both namespaces, which have the same channel."""
    for caller in (t.caller("run"), t.caller("", "run")):
        t.succeeds(request("silenceAlerts", {"pattern": t.group, "duration": duration}), caller)


def play_failures(team: Team) -> None:
    for t in (team, team.other):
        t.run(t.job(notify=[t.channel]), "failed")
        t.job("-next", notify=[], after=[t.job("-first", notify=[t.channel])])
        _step_after(t, f"{t.key}-first", f"{t.key}-next")
    for t in (team, team.other):
        _hears(t, f"job {t.key} failed", "the disk is full", f"at step {t.key}-next", f"in a flow of {t.key}-first")
        t.run(t.key, "succeeded")
        _hears(t, f"job {t.key} is well again")


def play_digests(team: Team) -> None:
    at = f"{datetime.fromtimestamp(team.plays.both.now_ms / 1000 + 60, UTC):%H:%M}"
    for t in (team, team.other):
        channel = {"kind": "webhook", "target": definitions.URL + HIDDEN, "digest": at}
        t.succeeds(request("setChannel", channel, name=t.channel), ADMIN)
        t.run(outcome="failed")
        lists.lose_worker(t, lists.new_worker(t))
    team.plays.wait(120)
    for t in (team, team.other):
        _hears(t, "attention", f"failed {t.key}", f"workers lost {t.group}")


def play_lost_workers(team: Team) -> None:
    for t in (team, team.other):
        t.succeeds(request("removeOfflineWorkers", {"group": t.group}), t.owner())
        received(t)
        _silence(t, "1h")
        lists.lose_worker(t, lists.new_worker(t))
        promise(not received(t), "a team can silence its workers")
    team.succeeds(request("silenceAlerts", {"pattern": team.group, "duration": "0s"}), team.caller("run"))
    team.plays.wait(1)
    _hears(team, f"group {team.group} has lost workers", f"{team.tag}-{team.name}")
    promise(team.other.group not in received(team.other), "a silence lasts until its team ends it")
    for t in (team, team.other):
        _silence(t, "0s")


def play_dead_letters(team: Team) -> None:
    for t in (team, team.other):
        for route in ("putQueue", "nackItems"):
            t.succeeds(objects.VALID[route](t))
    for _ in range(2):
        team.plays.wait(30)
    for t in (team, team.other):
        text = _hears(t, f"queue {t.key} has dead letters", f"queue replay {t.key}")
        promise("peercron doctor" not in text, "a message names no command that its team may not use", text)


def play_flow_into_third_team(t: Team) -> None:
    step = t.job(by=ADMIN, namespace=_third_team(t), after=[t.job(notify=[t.channel])])
    run_id = _step_after(t, t.key, step)
    text = _hears(t, f"job {t.key} has a flow that failed")
    promise(f'"{run_id}"' not in text and "disk" not in text, "a message has no run of another team", text)


def play_flows_of_calls(t: Team) -> None:
    """The first flow fails at an own step. Before that is told, a second one fails at the step of a third team."""
    own = t.job("-next", notify=[], after=[t.job(webhook=True, notify=[t.channel])])
    foreign, state = t.job(by=ADMIN, namespace=_third_team(t), after=[own]), t.plays.both.state
    for outcomes in (("succeeded", "failed"), ("succeeded", "succeeded", "failed")):
        t.ok("callHook", {}, name=t.key)
        for key, outcome in zip((t.key, own, foreign), outcomes, strict=False):
            t.finish(run_id := state.live_runs[state.job_uids[key]][0], outcome)
    promise(run_id not in _hears(t, f"at step {own}"), "a message has no run of another team")


def play_flow_from_third_team(t: Team) -> None:
    first = t.job(by=ADMIN, namespace=_third_team(t))
    _step_after(t, first, t.job(by=ADMIN, after=[first], notify=[t.channel]))
    _hears(t, f"job {t.key} failed", "the disk is full")


def play_job_of_third_team(t: Team) -> None:
    """It names the team's channel, before and after it moves to the team and back."""
    third = _third_team(t)
    t.finish(_started(t, key := t.job(by=ADMIN, namespace=third, notify=[t.channel])), "failed")
    promise("disk" not in _hears(t, "job in another namespace failed"), "a message has no output of another team")
    t.succeeds(request("moveJob", {"namespace": third, "name": f"{t.name}-new"}, name=key), ADMIN)
    t.finish(_started(t, key := f"{key}-new"), "succeeded")
    _hears(t, "job in another namespace is well again")
    t.finish(_started(t, key), "failed")
    received(t)
    t.succeeds(request("moveJob", {"namespace": t.home, "name": t.name}, name=key), ADMIN)
    t.run(t.key, "succeeded")
    _hears(t, f"job {t.key} is well again")
    t.run(t.key, "failed")
    t.succeeds(request("moveJob", {"namespace": third, "name": t.name}, name=t.key), ADMIN)
    _hears(t, f"job {t.key} failed")


def play_channel_of_cluster(t: Team) -> None:
    """The team's channel also hears of the cluster, where a member and a worker of a third team are lost."""
    group, member = f"{t.tag}-{THIRD}-{t.name}", info(f"m-{t.name}")
    third, plays = _third_team(t, workers=[group]), t.plays
    t.command(CreateToken(group, digest_of(group), (Scope.WORKER,), 0, group))
    t.command(opening(group, group=group))
    plays.step("", lambda cluster: cluster.do(OpenSession(member, 1)))
    keys = [
        t.job(f"-{OF_ADMIN}{suffix}", ADMIN, namespace=namespace, workers=None, nodes=[member.name], lost_after=after)
        for namespace in (t.home, third)
        for suffix, after in (("", None), ("-long", "5m"))
    ]
    for key in keys:
        run_id = _started(t, key)
        if key.endswith("-long"):
            t.command(ExtendAttempt(run_id, t.fencing_token(run_id), 300_000))
    t.succeeds(request("routeAlerts", {"channels": [t.channel]}), ADMIN)
    t.command(ExpireSession(f"{group}.1", 1))
    plays.step("", lambda cluster: cluster.do(ExpireSession(member.id, 1)))
    t.succeeds(request("routeAlerts", {"channels": []}), ADMIN)
    _hears(
        t, "group in another namespace has lost workers", f"node {member.name} is lost", "2 runs were hit", *keys[:2]
    )
    plays.step("", lambda cluster: cluster.do(ConfirmDown(member.id)))
    for key in keys:
        t.succeeds(request("deleteJob", name=key), ADMIN)
    plays.step("", lambda cluster: cluster.remove_member(member.id))


def _of_workers(route: str, t: Team) -> Request:
    return OF_WORKERS[route](lists.new_worker(t), t.group)


def play_group_scopes(t: Team) -> None:
    for caller, scopes in ((t.owner(), ["jobs", "run"]), (t.caller("jobs"), ["run"])):
        found = t.succeeds(request("getStatus"), caller).json.get("group_scopes", {})
        promise(found.get(t.group) == scopes, "the status says what a team may do to its group", str(found))


def play_workers(team: Team) -> None:
    """The annex has the same group as the home, so a caller needs the scope in both."""
    for route in team.some(OF_WORKERS, 2):
        for t in (team, team.other):
            t.name += "w"
        own, foreign = _of_workers(route, team), _of_workers(route, team.other)
        answer = team.is_refused(foreign, team.owner())
        promise(answer.status == 404, "a foreign worker is answered like an unknown one", answer.text)
        team.is_refused(own, team.caller("run data", "run data"), says="scope admin")
        team.is_refused(own, team.caller("jobs"), says="another namespace")
        team.is_refused(own, team.caller("jobs", "read"), says=f"jobs@{team.annex}")
        team.is_refused(foreign, team.caller(annex="jobs", sees_all=True), says="jobs@")
        team.succeeds(own, team.owner(), once=team.name)
        team.other.succeeds(foreign, team.other.owner(), once=team.name)
    group = f"{team.tag}-{team.name}-of-nobody"
    team.command(CreateToken(group, digest_of(group), (Scope.WORKER,), 0, group))
    team.command(opening(group, group=group))
    team.is_refused(request("drainWorker", name=group), team.caller(annex="jobs", sees_all=True), says="scope admin")
