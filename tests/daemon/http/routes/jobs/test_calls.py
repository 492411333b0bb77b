"""The route that reads the result of a call."""

import asyncio

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import TakeItem
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.daemon.http.routes.jobs import calls
from tests.daemon.http.conftest import NOW_MS

MAIL = "/v1/queues/default/mail"
JOB = Definition("mail", ManualTrigger(), ClassTask("shop:mail"), queue="default/mail", concurrency=Concurrency(1))


async def test_a_waiting_request_gets_the_result_when_it_is_written(site, monkeypatch):
    monkeypatch.setattr(calls, "LOOK_AGAIN_S", 600)
    node, waits = site.node, asyncio.Event()
    await node.propose(PutJob(JOB), 1)
    id_ = (await site.ask("POST", f"{MAIL}/items", {"payload": {"to": "ann"}})).json["id"]
    assert (await site.ask("GET", f"{MAIL}/items/{id_}/result")).json["status"] == "queued"

    wait_for = node.wait_for
    monkeypatch.setattr(node, "wait_for", lambda *args: waits.set() or wait_for(*args))
    waiting = asyncio.create_task(site.ask("GET", f"{MAIL}/items/{id_}/result?wait=5m"))
    await waits.wait()
    run_id = (await node.propose(TakeItem(node.state.job_uids["default/mail"]), 1)).value
    token = node.state.runs[run_id].live_attempt.token
    await node.propose(AttemptFinished(run_id, token, AttemptState.SUCCEEDED, NOW_MS, result="[1]"), 1)
    view = (await asyncio.wait_for(waiting, 10)).json
    assert (view["status"], view["value"], view["arguments"]) == ("succeeded", [1], {"to": "ann"})


async def test_an_unknown_id_a_bad_wait_and_an_old_cluster_are_refused(site):
    id_ = (await site.ask("POST", f"{MAIL}/items", {"payload": 1})).json["id"]
    assert (await site.ask("GET", f"{MAIL}/items/{id_ + 1}/result")).status == 404
    assert (await site.ask("GET", f"{MAIL}/items/{id_}/result?wait=soon")).status == 400
    site.node.state.level = 3
    assert (await site.ask("GET", f"{MAIL}/items/{id_}/result")).json["code"] == "unsupported"
