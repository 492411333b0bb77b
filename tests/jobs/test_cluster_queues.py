"""How calls are sent, and results are waited for, while the cluster has trouble."""

import asyncio
import math
import threading
from datetime import UTC, datetime

import pytest

from peercron.client import own_cluster
from peercron.clock import ManualClock
from peercron.errors import NoLeader, OutcomeUnknown, Refused, Unreachable
from peercron.jobs import cluster_queues
from peercron.jobs.cluster_queues import ClusterQueues
from peercron.jobs.interfaces import Options


def scripted(monkeypatch, *answers):
    """Return queues whose requests get these answers, the last one for ever; also their requests and their clock."""
    clock, sent = ManualClock(), []

    def request(*args, **keys):
        sent.append(keys)
        answer = answers[min(len(sent), len(answers)) - 1]
        if isinstance(answer, Exception):
            raise answer
        clock.advance(keys.get("wait_s", 0))
        return answer

    monkeypatch.setattr(own_cluster, "request", request)
    monkeypatch.setattr(own_cluster, "request_under", lambda rule, write: request(headers=rule.headers | write.headers))
    return ClusterQueues(clock, clock.advance), sent, clock


def test_all_tries_of_a_put_have_one_idempotency_key(monkeypatch):
    queues, sent, _ = scripted(monkeypatch, Unreachable(), NoLeader(), OutcomeUnknown(), {"id": 7, "added": True})
    assert queues.put_sync("default/q", {}, Options()) == queues.put_sync("default/q", {}, Options()) == (7, True)
    keys = [each["headers"]["Idempotency-Key"] for each in sent]
    assert keys[:4] == [keys[0]] * 4
    assert keys[4] != keys[0]


def test_a_put_that_may_have_arrived_is_called_unknown(monkeypatch):
    queues, _, _ = scripted(monkeypatch, OutcomeUnknown(), Unreachable(), NoLeader())
    with pytest.raises(OutcomeUnknown):
        queues.put_sync("default/q", {}, Options())


def test_a_wait_outlasts_an_election_but_not_a_lasting_outage_or_a_refusal(monkeypatch):
    queues, _, _ = scripted(monkeypatch, {"status": "running"}, *[NoLeader()] * 200, {"status": "succeeded"})
    assert queues.read_sync("default/q", 7, math.inf)["status"] == "succeeded"
    queues, _, clock = scripted(monkeypatch, Unreachable())
    start_s = clock.monotonic()
    with pytest.raises(Unreachable):
        queues.read_sync("default/q", 7, math.inf)
    assert clock.monotonic() - start_s == pytest.approx(cluster_queues.OUTAGE_S_MAX, abs=1)
    queues, sent, _ = scripted(monkeypatch, Refused("forbidden"))
    with pytest.raises(Refused):
        queues.read_sync("default/q", 7, math.inf)
    assert len(sent) == 1


def test_a_wait_ends_at_its_timeout(monkeypatch):
    queues, sent, _ = scripted(monkeypatch, {"status": "queued"})
    assert queues.read_sync("default/q", 7, 12)["status"] == "queued"
    assert [each["wait_s"] for each in sent] == [5, 5, 2]


async def test_many_waiting_coroutines_leave_the_default_executor_free(monkeypatch):
    finished = threading.Event()

    def request(*args, wait_s, **keys):
        return {"status": "succeeded" if finished.wait(wait_s) else "queued"}

    monkeypatch.setattr(own_cluster, "request", request)
    monkeypatch.setattr(cluster_queues, "POLL_S", 0.01)
    waits = asyncio.gather(*[ClusterQueues().read("default/q", n, 3) for n in range(100)])
    await asyncio.sleep(0)
    await asyncio.to_thread(finished.set)
    assert {view["status"] for view in await waits} == {"succeeded"}


def test_an_instant_is_sent_as_such(monkeypatch):
    queues, sent, _ = scripted(monkeypatch, {"id": 7, "added": True})
    options = Options(at=datetime(2030, 1, 1, tzinfo=UTC))
    queues.put_sync("default/q", {}, options)
    queues.change_sync("default/q", 7, options)
    assert [each["headers"].get("Peercron-At") for each in sent] == ["1893456000000"] * 2
