"""The route that reads the result of a call."""

import asyncio
import json
from base64 import b64encode

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import TakeItem
from peercron.core.commands.runs import AttemptFinished
from peercron.core.limits import CALL_HEADERS_BYTES_MAX
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.http_api.requests import calls
from tests.http_api.conftest import NOW_MS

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


async def test_an_unknown_id_and_a_bad_wait_are_refused(site):
    id_ = (await site.ask("POST", f"{MAIL}/items", {"payload": 1})).json["id"]
    assert (await site.ask("GET", f"{MAIL}/items/{id_ + 1}/result")).status == 404
    assert (await site.ask("GET", f"{MAIL}/items/{id_}/result?wait=soon")).status == 400


async def test_a_call_has_a_lasting_id_and_is_moved_and_cancelled(site):
    body, headers = {"payload": 1, "key": "k"}, {"Peercron-Call": "1"}
    first, second = [await site.ask("POST", f"{MAIL}/items", body, headers=headers) for _ in range(2)]
    id_ = first.json["id"]
    assert NOW_MS * 1_000 <= id_ == second.json["id"] < 2**53
    assert [(each.status, each.json["added"]) for each in (first, second)] == [(201, True), (200, False)]
    assert (await site.ask("POST", f"{MAIL}:reschedule", {"id": id_, "delay": "1h"})).json["id"] == id_
    assert (await site.ask("GET", MAIL)).json["delayed"] == 1
    assert [(await site.ask("POST", f"{MAIL}:cancel", {"key": "k"})).json["id"] for _ in range(2)] == [id_, None]
    assert (await site.ask("GET", f"{MAIL}/items/{id_}/result")).json["status"] == "cancelled"


async def test_headers_give_a_call_its_function_its_one_run_and_its_instant(site):
    headers = {"Peercron-Call": "1", "Peercron-Callee": "shop:%C3%A4", "Peercron-One-Run": "1"}
    at = {"Peercron-At": str(NOW_MS + 7_000)}
    id_ = (await site.ask("POST", f"{MAIL}/items", {"payload": 1, "delay": "1h"}, headers=headers | at)).json["id"]
    item = site.node.state.items["default/mail"][id_]
    assert (item.callee, item.has_one_run, item.not_before_ms) == ("shop:ä", True, NOW_MS + 7_000)
    await site.ask("POST", f"{MAIL}:reschedule", {"id": id_}, headers={"Peercron-At": str(NOW_MS + 9_000)})
    assert site.node.state.items["default/mail"][id_].not_before_ms == NOW_MS + 9_000
    for bad in ({"Peercron-At": "noon"}, {"Peercron-Callee": "a b"}):
        assert (await site.ask("POST", f"{MAIL}/items", {"payload": 1}, headers=bad)).status == 400


def with_headers(text):
    return {"Peercron-Call": "1", "Peercron-Call-Headers": b64encode(text.encode()).decode()}


async def test_a_call_keeps_the_headers_of_its_hooks(site):
    id_ = (await site.ask("POST", f"{MAIL}/items", {"payload": 1}, headers=with_headers('{"a": "ä"}'))).json["id"]
    assert site.node.state.items["default/mail"][id_].headers == '{"a":"\\u00e4"}'
    for bad in ("[]", '{"a": 1}', "{", json.dumps({"a": "x" * CALL_HEADERS_BYTES_MAX})):
        assert (await site.ask("POST", f"{MAIL}/items", {"payload": 1}, headers=with_headers(bad))).status >= 400
    assert site.node.state.item_count == 1
