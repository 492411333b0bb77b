"""The teams shop and billing on one node, each with a worker and a chat. The channel ops hears of the cluster."""

from __future__ import annotations

import json
from hashlib import sha1

import pytest

from peercron.alerts.mail import MailSettings
from peercron.alerts.senders import Outbox
from peercron.background.alerts import problem_watcher
from peercron.background.alerts.alert_sender import PAUSE_MS, AlertSender
from peercron.background.alerts.problem_watcher import ProblemWatcher
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from peercron.formats.api import credentials
from tests.core.worker_builders import digest_of, opening
from tests.http_api.test_alerts import send_due

ADMIN = "pcr_" + "0" * 40


class Teams:
    def __init__(self, site, receiver):
        self.site, self.node, self.receiver = site, site.node, receiver
        self._sender = AlertSender(site.node, site.clock, Outbox(site.session, MailSettings("", "")))
        self._watcher = ProblemWatcher(site.node, site.clock, None)

    async def tries(self, method, path, body=None, token=ADMIN, **headers):
        return await self.site.ask(method, path, body, headers={"Authorization": f"Bearer {token}", **headers})

    async def ask(self, method, path, body=None, token=ADMIN, **headers):
        answer = await self.tries(method, path, body, token, **headers)
        assert answer.status < 300, answer.text
        return answer.json

    async def token(self, *scopes):
        name = "-".join(scopes).replace("@", "_")
        token = f"pcr_{sha1(name.encode()).hexdigest()}"
        await self.ask(
            "POST", "/v1/tokens", {"name": name, "digest": credentials.digest_of(token).hex(), "scopes": scopes}
        )
        return token

    async def channel(self, name, **more):
        await self.ask(
            "PUT", f"/v1/channels/{name}", {"kind": "webhook", "target": f"{self.receiver.url}/{name}"} | more
        )

    async def route(self, *channels):
        await self.ask("PUT", "/v1/alerts/cluster", {"channels": channels})

    async def allow(self, namespace, **lists):
        await self.ask("PUT", f"/v1/namespaces/{namespace}", lists)

    async def job(self, key, **table):
        table |= {"notify": {"to": table["notify"]}} if "notify" in table else {}
        await self.ask("PUT", f"/v1/jobs/{key.replace('/', '%2F')}", {"shell": "true"} | table)

    async def start(self, key):
        run_id = (await self.ask("POST", f"/v1/jobs/{key.replace('/', '%2F')}:run"))["id"]
        await self.node.start_attempt(run_id)
        return run_id

    async def fail(self, key, **table):
        await self.job(key, **table)
        await self.node.finish_attempt(await self.start(key), f"Error: the password of {key} is wrong\n", exit_code=1)

    async def lose(self, worker):
        await self.node.do(ExpireSession(f"{worker}.1", 1))

    async def dead_letter(self, namespace):
        path = f"/v1/queues/{namespace}/mail"
        await self.ask("PUT", path, {"max_attempts": 1})
        await self.ask("POST", f"{path}/items", {"payload": 1})
        await self.ask("POST", f"{path}:nack", {"token": (await self.ask("POST", f"{path}:receive", {}))["token"]})

    async def heard(self, seconds=PAUSE_MS / 1_000):
        """Let time pass, and return the messages of each channel since the last call."""
        for step in (0, seconds, PAUSE_MS / 1_000):
            self.site.clock.advance(step)
            await self._watcher.look()
            await send_due(self._sender)
        found = {}
        for path, _, body in self.receiver.got:
            found.setdefault(path[1:], []).append(json.loads(body))
        self.receiver.got.clear()
        return found

    async def titles(self):
        heard = await self.heard()
        return {name: [each["title"] for one in heard[name] for each in one["notices"]] for name in heard}

    async def findings(self, check):
        return [row for row in (await self.ask("GET", "/v1/doctor"))["findings"] if row["check"] == check]


@pytest.fixture
async def teams(site, receiver, monkeypatch):
    monkeypatch.setattr(problem_watcher, "disk_findings", lambda *_: iter(()))
    await site.node.do(CreateToken("admin", credentials.digest_of(ADMIN), (Scope.ADMIN,)))
    found = Teams(site, receiver)
    await found.channel("ops")
    await found.route("ops")
    for name in ("shop", "billing"):
        group = f"{name}-hosts"
        await site.node.do(CreateToken(group, digest_of(group), (Scope.WORKER,), 0, group))
        await site.node.do(opening(f"{name}-1", group=group))
        await found.channel(f"{name}-chat")
        await found.allow(name, workers=[group], channels=[f"{name}-chat"])
    return found
