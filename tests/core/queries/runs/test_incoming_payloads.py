"""A run gets the payload of its webhook call: an HTTP task sends it, and variables name the event."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.runs import Run, RunState
from peercron.core.model.task_kinds import CommandTask, HttpTask
from peercron.core.queries.runs.incoming_payloads import event_variables, payload_of, with_payload

PAYLOAD = Payload((b'{"a"', b":1}"), "application/json")
URL = "http://127.0.0.1/"


def test_an_http_task_without_a_body_forwards_the_payload() -> None:
    typed = (("Content-Type", "application/json"),)
    assert with_payload(HttpTask("POST", URL), PAYLOAD) == HttpTask("POST", URL, typed, b'{"a":1}')
    own = (("content-type", "text/x"),)
    assert with_payload(HttpTask("PUT", URL, own), PAYLOAD) == HttpTask("PUT", URL, own, b'{"a":1}')


def test_a_payload_without_a_media_type_adds_no_header() -> None:
    assert with_payload(HttpTask("POST", URL), Payload((b"1",))) == HttpTask("POST", URL, (), b"1")


def test_the_shards_of_a_run_share_its_payload() -> None:
    state = ClusterState(payloads={"1/1": PAYLOAD})
    run = Run("1/1", "1", "default/job", 1, False, RunState.QUEUED, 1)
    shard, other = replace(run, id="1/1#0", parent="1/1"), replace(run, id="1/2")
    assert [payload_of(state, each) for each in (run, shard, other)] == [PAYLOAD, PAYLOAD, None]


@pytest.mark.parametrize("task", [HttpTask("GET", URL), HttpTask("POST", URL, (), b"own"), CommandTask(("true",))])
def test_other_tasks_stay_as_they_are(task: HttpTask | CommandTask) -> None:
    assert with_payload(task, PAYLOAD) == task


def test_variables_name_the_event_if_its_sender_did() -> None:
    assert event_variables(Payload(event="push", event_id="72d3")) == {
        "PEERCRON_EVENT": "push",
        "PEERCRON_EVENT_ID": "72d3",
    }
    assert event_variables(Payload()) == {}
