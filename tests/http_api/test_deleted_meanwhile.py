"""Each write answers truly if it is repeated, also when its object was deleted between its command and its answer."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from random import Random

import pytest

from peercron.core.commands.alerts import DeleteChannel
from peercron.core.commands.calendars import DeleteCalendar
from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.message_queues import DeleteQueue, PurgeQueue
from peercron.core.commands.namespaces import DeleteNamespace
from peercron.core.commands.pools import DeletePool
from peercron.core.commands.workers import RemoveWorker
from peercron.views import json_rows
from tests.core.worker_builders import expiry, opening
from tests.http_api.conftest import Site
from tests.http_api.openapi_check import check_exchange
from tests.teams.cluster import Cluster
from tests.teams.objects import VALID
from tests.teams.plays import Plays
from tests.teams.requests import ENDPOINTS, Answer, Request, request
from tests.teams.story import admit
from tests.teams.team import ADMIN, Team


def _worker(team: Team) -> str:
    """Add a worker that is offline, so its removal deletes its row at once."""
    team.command(opened := opening(team.name, group=team.group))
    team.command(expiry(team.plays.both.state, opened.info.id))
    return team.name


KEY = {"Idempotency-Key": "abc"}
WRITES = {route: valid for route, valid in VALID.items() if ENDPOINTS[route].method != "GET"} | {
    "putJob new": lambda t: request("putJob", t.table(), name=t.key),
    "putPool rate": lambda t: request("putPool", {"size": 2, "rate": "5/1m"}, name=t.name),
    "putPool only rate": lambda t: replace(VALID["putPool"](t), body={"rate": "5/1m"}),
    "setChannel": lambda t: request("setChannel", {"kind": "command", "target": "true"}, name=t.name),
    "putNamespace": lambda t: request("putNamespace", {"workers": [t.name]}, namespace=t.name),
    "drainWorker": lambda t: request("drainWorker", name=_worker(t)),
    "removeWorker": lambda t: request("removeWorker", name=_worker(t)),
}
#: The request alone says what these answer.
ANSWERED_AS_BEFORE = (
    "putPool",
    "putPool rate",
    "putPool only rate",
    "setChannel",
    "putQueue",
    "putCalendar",
    "putNamespace",
    "removeWorker",
)


@pytest.fixture(scope="module")
def shared_team() -> Iterator[Team]:
    with ExitStack() as stack:
        plays = Plays(stack)
        team = Team("us", plays, Random(0), tries_all=False)
        admit(team)
        yield team


@pytest.fixture
def team(shared_team: Team) -> Iterator[Team]:
    team = shared_team
    team.name = f"o{team.plays.step_count}x"
    yield team
    team.plays.step(team.tag, lambda cluster: delete_objects(cluster, team.name))


def delete_objects(cluster: Cluster, name: str) -> None:
    """Delete all that has this word in its name."""
    state = cluster.state
    commands = [DeleteJob(key) for key in reversed(state.job_uids)]
    commands += [kind(*key.split("/")) for key in state.queues for kind in (PurgeQueue, DeleteQueue)]
    commands += [*map(DeletePool, state.pools), *map(DeleteCalendar, state.calendars)]
    commands += [*map(DeleteChannel, state.channels), *map(DeleteNamespace, state.namespaces)]
    for command in (*commands, *map(RemoveWorker, state.workers)):
        if name in repr(command):
            cluster.do(command)
    cluster.settle()


def send(team: Team, sent: Request, *, has_key: bool = True) -> Answer:
    answer = team.plays.step(team.tag, lambda cluster: [_ask(cluster, sent, team.name * has_key)])[0]
    headers = answer.headers | {"ETag": answer.headers.get("Etag", "")}
    check_exchange(sent.method, sent.target, answer.status, headers, answer.text.encode(), None)
    return answer


def _ask(cluster: Cluster, sent: Request, key: str) -> Answer:
    return cluster.run(cluster.http("n1", sent, ADMIN.headers | ({"Idempotency-Key": key} if key else {})))


def assert_is_true(write: str, answer: Answer) -> None:
    if write in ("extendItem", "extendItems") and answer.status == 409:
        assert answer.json["code"] == "stale_token"  # a renewal must never promise time that is gone
    elif answer.status >= 300:
        assert write not in ANSWERED_AS_BEFORE, answer.text
        assert (answer.status, "was carried out" in answer.text) == (404, True), answer.text


@pytest.mark.parametrize("write", WRITES)
def test_a_repeated_write_is_reported_as_carried_out(team: Team, write: str) -> None:
    sent = WRITES[write](team)
    first, second = send(team, sent), send(team, sent)
    assert first.status == second.status < 300, second.text
    team.plays.step(team.tag, lambda cluster: delete_objects(cluster, team.name))
    third = send(team, sent)
    if write != "acquireLock":  # its command itself recognizes the request
        assert [each for each in team.plays.both.changes if "renewal" not in str(each)] == []
    assert_is_true(write, third)
    assert write not in ANSWERED_AS_BEFORE or third.json == first.json


@pytest.mark.parametrize("write", WRITES)
def test_a_write_whose_object_is_deleted_before_the_answer_is_reported_as_carried_out(
    team: Team, write: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent, member = WRITES[write](team), type(team.plays.both.members["n1"])

    async def do_and_delete(self, *arguments, do=member.do):
        verdict = await do(self, *arguments)
        delete_objects(self.cluster, team.name)
        return verdict

    monkeypatch.setattr(member, "do", do_and_delete)
    assert_is_true(write, send(team, sent, has_key=False))


async def test_a_repeated_patch_succeeds_although_it_no_longer_fits_the_job(site: Site) -> None:
    await site.put_job()
    await site.ask("PATCH", "/v1/jobs/hello", {"every": "5s"}, headers=KEY)
    await site.put_job(every=None, schedule="0 2 * * *")
    again = await site.ask("PATCH", "/v1/jobs/hello", {"every": "5s"}, headers=KEY)
    assert (again.status, again.json["schedule"]) == (200, "0 2 * * *")


async def test_a_repeated_receive_gets_nothing_if_its_items_leave_during_the_renewal(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def renew(token, timeout_s):
        await site.ask("POST", "/v1/queues/default/mail:ack", {"token": token})
        return 1_000

    await site.ask("POST", "/v1/queues/default/mail/items", {"payload": 1})
    await site.ask("POST", "/v1/queues/default/mail:receive", headers=KEY)
    monkeypatch.setattr(site.node, "renew", renew)
    assert (await site.ask("POST", "/v1/queues/default/mail:receive", headers=KEY)).json["items"] == []


async def test_a_repeated_cancel_of_a_dropped_run_says_that_it_was_carried_out(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.put_job()
    path = f"/v1/runs/{(await site.run_job())['id'].replace('/', '%2F')}:cancel"
    await site.ask("POST", path, headers=KEY)
    monkeypatch.setattr(json_rows, "find_run_view", lambda state, run_id: None)
    assert "was carried out" in (await site.ask("POST", path, headers=KEY)).json["detail"]


async def test_a_refused_write_is_never_reported_as_carried_out(site: Site) -> None:
    for method, path in [("POST", "/v1/jobs/hello:pause"), ("PATCH", "/v1/jobs/hello")] * 2:
        answer = await site.ask(method, path, {}, headers=KEY)
        assert (answer.status, "carried out" in answer.text) == (404, False)
