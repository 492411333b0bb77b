"""Steps reach other processes as data."""

from __future__ import annotations

import json

import pytest
from aiohttp.test_utils import make_mocked_request

from peercron.client.errors import error_of
from peercron.core.command_result import Refusal, Refused
from peercron.core.reasons import coded
from peercron.core.reasons.texts import TEXTS
from peercron.errors import NoLeader
from peercron.formats.service_steps import received, step_views
from peercron.formats.wire import worker_messages as wire
from peercron.http_api.responses.errors import BadRequest, response_to
from peercron.node.workers.admission import rejection
from peercron.system.service_steps import (
    JOIN_ANEW,
    ServiceStep,
    advised,
    change_setting,
    remove,
    steps_of,
)

WORDS = "see its log, and restart it"
STATED = [(), (ServiceStep("force_new_cluster", ("--role", "voter"), "member", "the voter b"), ServiceStep("later"))]


@pytest.mark.parametrize("steps", STATED)
def test_a_text_gets_exactly_the_stated_steps(steps):
    assert steps_of(received(WORDS, json.loads(json.dumps(step_views(*steps))))) == steps


@pytest.mark.parametrize("steps", STATED)
@pytest.mark.parametrize("error", [NoLeader, lambda text: BadRequest("body", text)], ids=["plain", "with problems"])
def test_an_error_of_the_api_brings_exactly_its_stated_steps(steps, error):
    response = response_to(error(advised(WORDS, *steps)), make_mocked_request("GET", "/v1/x"))
    assert steps_of(error_of(response.status, response.body, "a")) == steps


def steps_for_worker(message):
    return steps_of(wire.unpack_from_voter(wire.pack(message)).reason)


@pytest.mark.parametrize("steps", STATED)
def test_a_worker_gets_exactly_the_stated_steps_of_its_rejection(steps):
    assert steps_for_worker(wire.Rejected("any", advised(WORDS, *steps), retry=False)) == steps


@pytest.mark.parametrize(
    ("code", "step"),
    [
        *((code, JOIN_ANEW) for code in ("worker_key_differs", "worker_was_removed", "worker_of_other_group")),
        *(
            (code, change_setting("--name"))
            for code in ("name_of_member", "name_in_other_group", "name_of_online_worker")
        ),
    ],
)
def test_a_reworded_reason_keeps_the_step_of_its_code(monkeypatch, code, step):
    assert code in TEXTS
    monkeypatch.setitem(TEXTS, code, "other words")
    rejected = rejection(Refused(1, Refusal.REMOVED, coded(code, "w")), term=1)
    first = [remove("w").of("worker")] * (code == "worker_of_other_group")  # its old row would keep the name
    assert (rejected.reason, steps_for_worker(rejected)) == ("other words", (*first, step.of("worker")))
