"""A team: its callers, what it expects of an answer, and the ordinary requests by which it gets its objects."""

from __future__ import annotations

import re
from hashlib import sha1
from random import Random
from typing import NamedTuple

from peercron.formats.api.credentials import digest_of, run_credential
from tests.proxy_secret import FROM_PROXY
from tests.teams.cluster import ADMIN_TOKEN, SECRET
from tests.teams.plays import TEAMS, Plays, promise
from tests.teams.requests import Answer, Request, request

#: Scope -> the scopes that it gives.
GIVES = {"read": {"read"}, "data": {"read", "data"}, "run": {"read", "run"}, "jobs": {"read", "run", "jobs"}}
#: A part of each channel's target, and the value of each stored secret. No team may see it.
HIDDEN = "open-sesame"


class Caller(NamedTuple):
    name: str
    headers: dict[str, str]
    #: True: it may read the whole cluster, so its answers depend on the other team.
    sees_all: bool = False


def bearer(name: str, token: str, *, sees_all: bool = False) -> Caller:
    return Caller(name, {"Authorization": f"Bearer {token}"}, sees_all)


ADMIN = bearer("admin", ADMIN_TOKEN, sees_all=True)


class Team:
    """Works in the namespace `home`. It also owns `annex`, so that it can have rights on both sides of a crossing."""

    other: Team

    def __init__(self, tag: str, plays: Plays, dice: Random, *, tries_all: bool) -> None:
        self.tag, self.plays, self.dice, self._tries_all = tag, plays, dice, tries_all
        self.home, self.annex = f"shop{TEAMS[tag]}", f"depot{TEAMS[tag]}"
        self.group, self.worker, self.pool, self.channel = (f"{tag}-{each}" for each in ("web", "host", "db", "chat"))
        #: The name for new objects. Both teams have the same.
        self.name = ""
        #: The requests that have succeeded.
        self.sent: list[Request] = []
        self._tokens: set[str] = set()

    @property
    def key(self) -> str:
        return f"{self.home}/{self.name}"

    def some(self, choices, count: int = 1) -> list:
        """Return some of the choices at random. A fixed scene gets all."""
        choices = list(choices)
        return choices if self._tries_all else self.dice.sample(choices, min(count, len(choices)))

    # Callers.

    def caller(self, home: str = "jobs data", annex: str = "", *, sees_all: bool = False, kind: str = "") -> Caller:
        """Return a token or a proxy's user with these scopes in the two namespaces."""
        scopes = [f"{each}@{self.home}" for each in home.split()] + [f"{each}@{self.annex}" for each in annex.split()]
        scopes += ["read"] * sees_all
        if (kind or self.dice.choice(("token", "user"))) == "token":
            return self.token("-".join(scopes).replace("@", "_"), scopes=scopes)._replace(sees_all=sees_all)
        return Caller(
            f"user with {scopes}", {"User": f"kim-{self.tag}", "Groups": ",".join(scopes)} | FROM_PROXY, sees_all
        )

    def owner(self) -> Caller:
        return self.caller(annex="jobs data")

    def application(self) -> Caller:
        return self.token(f"{self.tag}-app", scopes=["worker"], group=self.group, namespace=self.home)

    def token(self, name: str, **fields) -> Caller:
        token = f"pcr_{sha1(name.encode()).hexdigest()}"
        if name not in self._tokens:
            self._tokens.add(name)
            self.succeeds(request("createToken", {"name": name, "digest": digest_of(token).hex(), **fields}), ADMIN)
        return bearer(f"token {name}", token)

    def fencing_token(self, run_id: str) -> int:
        return self.plays.both.state.runs[run_id].live_attempt.token

    def attempt(self, run_id: str) -> Caller:
        return bearer(f"run {run_id}", run_credential(SECRET, "peercron", run_id, self.fencing_token(run_id)))

    # Requests.

    def tries(self, sent: Request, caller: Caller | None = None, *, via="http", node="", once="") -> Answer:
        """Send a request, and check what holds for every answer. `once` is its idempotency key."""
        caller, plays = caller or self.caller(), self.plays
        node = node or ("n1" if plays.lags else self.dice.choice(("n1", "n2")))
        headers = caller.headers | ({"Idempotency-Key": once} if once else {})
        plays.log.append(f"{self.tag}: {sent} ({caller.name}, {via} to {node}{', n2 lags' * plays.lags}) {once}")
        answers = []

        def send(cluster):
            answers.append(cluster.run(getattr(cluster, via)(node, sent, headers)))
            return None if caller.sees_all else answers[-1]

        plays.step(self.tag, send, sent.route)
        answer = answers[0]
        plays.log[-1] += f" -> {answer.status}"
        promise(answer.status != 500, "no request crashes its handler")
        # These two are carried out, and then report a conflict: a wait that is over, and a run that was skipped.
        is_carried_out = answer.status < 400 or (answer.status == 409 and sent.route in ("acquireLock", "callHook"))
        promise(is_carried_out or not plays.both.changes, "a refusal changes nothing", plays.both.changes)
        promise(caller.sees_all or HIDDEN not in answer.text, "targets and secrets stay hidden", answer.text)
        return answer

    def succeeds(self, sent: Request, caller: Caller | None = None, **how) -> Answer:
        answer = self.tries(sent, caller, **how)
        promise(answer.status < 400, "a valid request succeeds", answer.text)
        self.sent += [sent] * (caller is not ADMIN)
        return answer

    def is_refused(self, sent: Request, caller: Caller | None = None, *, says: str = "", **how) -> Answer:
        """`says`: the refusal must have status 403, and match this pattern."""
        answer = self.tries(sent, caller, **how)
        promise(400 <= answer.status < 500, "a request beyond the caller's rights is refused", answer.text)
        promise(not says or (answer.status == 403 and re.search(says, answer.text)), f"403 says {says}", answer.text)
        return answer

    def ok(self, route: str, body=None, /, **parameters):
        return self.succeeds(request(route, body, **parameters)).json

    def command(self, command) -> None:
        """Apply a command of the team's worker."""
        self.plays.step(self.tag, lambda cluster: (cluster.do(command), cluster.settle()))

    # Objects.

    def table(self, suffix: str = "", **keys) -> dict:
        """Return a valid definition with these keys. None removes a key."""
        table = {"name": self.name + suffix, "namespace": self.home, "shell": "true", "workers": [self.group]} | keys
        return {key: value for key, value in table.items() if value is not None}

    def job(self, suffix: str = "", by: Caller | None = None, **keys) -> str:
        table = self.table(suffix, **keys)
        key = f"{table['namespace']}/{table['name']}"
        self.succeeds(request("putJob", table, name=key), by or self.owner())
        return key

    def run(self, key: str = "", outcome: str = "") -> str:
        """Start a job, or a new one, and return the id of its run. Without an outcome, the run stays live."""
        run_id = self.succeeds(request("runJob", name=key or self.job()), self.owner()).json["id"]
        if outcome:
            self.finish(run_id, outcome)
        return run_id

    def live_runs(self) -> tuple[str, ...]:
        state = self.plays.both.state
        return state.live_runs.get(state.job_uids.get(self.key), ())

    def finish(self, run_id: str, outcome: str) -> None:
        self.plays.log.append(f"{self.tag}: run {run_id} has {outcome}")
        self.plays.step(self.tag, lambda cluster: (cluster.finish(run_id, outcome), cluster.settle()))

    def flow(self, outcome: str = "", **second_step) -> str:
        self.job("-next", after=[self.job()], **second_step)
        return self.run(self.key, outcome)
