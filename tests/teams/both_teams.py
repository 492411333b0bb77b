"""Callers with both teams. Only the cluster of both can serve them, so their requests must leave it as it is."""

from __future__ import annotations

from tests.proxy_secret import FROM_PROXY
from tests.teams import lists
from tests.teams.definitions import file_of
from tests.teams.plays import promise
from tests.teams.requests import Answer, Request, request
from tests.teams.team import HIDDEN, Caller, Team


def of_both(t: Team, scope: str = "jobs") -> Caller:
    """Return a token or a proxy's user with this scope in the homes of both teams."""
    scopes = sorted(f"{scope}@{each.home}" for each in (t, t.other))
    if t.dice.random() < 0.5:
        return t.token(f"{t.tag}-{scope}-in-both", scopes=scopes)
    return Caller(f"user with {scopes}", {"User": "kim-of-both", "Groups": ",".join(scopes)} | FROM_PROXY)


def ask(t: Team, sent: Request, caller: Caller) -> Answer:
    plays, node = t.plays, t.dice.choice(("n1", "n2"))
    plays.log.append(f"both: {sent} ({caller.name}, to {node})")
    plays.both.changes.clear()
    answer = plays.both.run(plays.both.http(node, sent, caller.headers))
    promise(not plays.both.changes, "a refusal or a read changes nothing", plays.both.changes)
    promise(answer.status != 500 and HIDDEN not in answer.text, "targets and secrets stay hidden", answer.text)
    return answer


def play_prune_by_both(t: Team) -> None:
    """Both teams have chosen the same owner. The files of one delete no job of the other."""
    theirs = t.other.job(owner=t.name)
    for route in t.some(("planJobs", "applyJobs")):
        answer = ask(t, request(route, file_of(t.table(), owner=t.name), prune=1), of_both(t))
        promise(answer.status == 409 and theirs in answer.text, "a prune spares a team without a file", answer.text)


def play_twins_for_both(t: Team) -> None:
    """The files of one team have not lost the jobs of the other, whether they have an owner or not."""
    for each in (t, t.other):
        each.succeeds(request("applyJobs", file_of(each.table(), each.table("-left"))))
    for owner in t.some(({}, {"owner": t.name})):
        sent = request("planJobs", file_of(t.table(), t.table("-new"), **owner), keep=0)
        answer = ask(t, sent, of_both(t, t.dice.choice(("read", "jobs"))))
        is_own = f"task of job {t.home}/" in answer.text and f"{t.other.home}/" not in answer.text
        promise(is_own, "a refusal stays in the team of its file", answer.text)


def play_hosts_for_both(t: Team) -> None:
    """No job of one team gets the workers of the other, by a move or by an edit."""
    move = request("moveJob", {"namespace": t.other.home, "name": t.name}, name=t.job())
    for sent in t.some((move, request("patchJob", {"workers": [t.other.group]}, name=t.key))):
        answer = ask(t, sent, of_both(t))
        promise(answer.status == 403 and "is not one of namespace" in answer.text, "workers stay apart", answer.text)


def play_lists_of_both(t: Team) -> None:
    """A caller with both homes sees these, and neither annex."""
    own = [each.run(outcome="failed") for each in (t, t.other)]
    hidden = t.run(t.job(namespace=t.annex), "failed")
    for route in t.some(("listRuns", "listHistory")):
        text = ask(t, request(route), of_both(t, "read")).text
        promise(all(each in text for each in own) and hidden not in text, "scopes add up, and no more", text)
    for route in t.some(("listJobs", "getReport", "exportJobs")):
        text = ask(t, lists.plain_list(route), of_both(t, "read")).text
        # An own job of an earlier case may name a job of the annex in its definition.
        rows = (f'"{t.annex}/{t.name}"', f'"namespace":"{t.annex}"', f'"name":"{t.annex}/')
        promise(not any(each in text for each in rows), "scopes add up, and no more", text)
