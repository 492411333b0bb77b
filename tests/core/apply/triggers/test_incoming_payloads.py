"""A run keeps the payload of its webhook call. If a new payload has no room, payloads of ended runs are dropped."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.apply.slots import ledger
from peercron.core.apply.triggers import incoming_payloads
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.external_triggers import CallHook, StagePayload
from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.runs import RunJob
from peercron.core.limits import PAYLOAD_BYTES_MAX, PAYLOAD_PART_BYTES_MAX, PAYLOAD_UPLOAD_MS_MAX, RUNS_KEPT_PER_JOB
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.policies import Overlap
from peercron.core.model.triggers import HookTrigger
from peercron.core.reasons import words
from tests.core.builders import NOW, cluster, done, finished, put, refused
from tests.core.invariants import violations

PART = b"x" * PAYLOAD_PART_BYTES_MAX


def hooked(**changes: Any) -> ClusterState:
    """Return a cluster with a job that has a webhook."""
    state = cluster("a")
    put(state, trigger=HookTrigger(), **{"overlap": Overlap.ALLOW} | changes)
    return state


def call(state: ClusterState, body: bytes = b"{}", upload: int = 0, event: str = "push") -> str:
    """Call the webhook, and return the id of the run."""
    return str(done(state, CallHook("default/job", payload=Payload((body,), event=event), upload=upload)).value)


def end(state: ClusterState, run_id: str) -> None:
    done(state, finished(state.runs[run_id]))


def detail(state: ClusterState, command: Any) -> str:
    verdict = apply(state, command, NOW)
    assert isinstance(verdict, Refused), verdict
    return words(verdict.detail)


def test_a_run_has_the_payload_of_its_call() -> None:
    state = hooked()
    run_id = call(state, b'{"ref":"main"}')
    assert state.payloads[run_id] == Payload((b'{"ref":"main"}',), event="push")
    assert state.runs[run_id].payload_bytes == 14
    assert violations(state) == []


def test_a_long_payload_arrives_in_parts() -> None:
    state = hooked()
    upload = int(done(state, StagePayload(0, 0, PART)).value or 0)
    for _ in range(2):  # a repeated part changes nothing
        assert done(state, StagePayload(upload, 1, b"y")).value == upload
    assert refused(state, StagePayload(upload, 3, b"z")) is Refusal.CONFLICT
    assert refused(state, StagePayload(0, -1, b"z")) is Refusal.CONFLICT
    run_id = call(state, b"z", upload)
    assert state.payloads[run_id].parts == (PART, b"y", b"z")
    assert not state.payload_uploads
    assert violations(state) == []
    assert refused(state, CallHook("default/job", payload=Payload(), upload=upload)) is Refusal.NOT_FOUND


def test_the_size_of_a_payload_is_limited() -> None:
    state = hooked()
    upload = 0
    for part in range(PAYLOAD_BYTES_MAX // len(PART)):
        upload = int(done(state, StagePayload(upload, part, PART)).value or 0)
    assert refused(state, StagePayload(upload, part + 1, b"x")) is Refusal.INVALID
    assert refused(state, CallHook("default/job", payload=Payload((b"x",)), upload=upload)) is Refusal.INVALID
    assert state.payloads[call(state, b"", upload)].size == PAYLOAD_BYTES_MAX


def test_an_abandoned_upload_makes_room_for_the_next() -> None:
    state = hooked()
    upload = int(done(state, StagePayload(0, 0, PART)).value or 0)
    done(state, StagePayload(0, 0, b"x"), NOW + PAYLOAD_UPLOAD_MS_MAX)
    assert upload in state.payload_uploads
    done(state, StagePayload(0, 0, b"x"), NOW + PAYLOAD_UPLOAD_MS_MAX + 1)
    assert upload not in state.payload_uploads
    assert violations(state) == []


def test_a_skipped_call_keeps_no_payload() -> None:
    state = hooked()
    upload = int(done(state, StagePayload(0, 0, PART)).value or 0)
    done(state, PauseJob("default/job"))
    call(state, b"x", upload)
    assert (len(state.payloads), len(state.payload_uploads), state.payload_weight) == (0, 0, 0)


def test_a_payload_is_dropped_with_its_run() -> None:
    state = hooked()
    first = call(state)
    end(state, first)
    for _ in range(RUNS_KEPT_PER_JOB - 1):
        end(state, call(state))
    assert first in state.payloads
    end(state, call(state))
    assert first not in state.payloads
    assert len(state.payloads) == RUNS_KEPT_PER_JOB
    assert violations(state) == []


def test_a_run_that_is_repeated_gets_the_same_payload() -> None:
    state = hooked()
    first = call(state, b"data")
    end(state, first)
    again = str(done(state, RunJob("default/job", again=first)).value)
    assert state.payloads[again] == state.payloads[first]
    assert violations(state) == []


def test_payloads_of_ended_runs_make_room_and_those_of_live_runs_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    state = hooked()
    live, first, second = (call(state, PART) for _ in range(3))
    end(state, first)
    end(state, second)
    monkeypatch.setattr(incoming_payloads, "PAYLOADS_BYTES_MAX", state.payload_weight)
    third = call(state, PART)
    assert list(state.payloads) == [live, second, third]
    assert "payload of run" in detail(state, RunJob("default/job", again=first))
    call(state, PART)
    before = dict(state.payloads)
    assert "leave no room for another payload" in detail(state, CallHook("default/job", payload=Payload((PART,))))
    assert state.payloads == before
    assert violations(state) == []


def test_a_repeated_run_makes_room_for_its_payload(monkeypatch: pytest.MonkeyPatch) -> None:
    state = hooked()
    first, second = call(state, PART), call(state, PART)
    end(state, first)
    end(state, second)
    monkeypatch.setattr(incoming_payloads, "PAYLOADS_BYTES_MAX", state.payload_weight)
    again = str(done(state, RunJob("default/job", again=second)).value)
    assert list(state.payloads) == [second, again]


@pytest.mark.parametrize("payload", [Payload(event="a\0"), Payload(event="x" * 200), Payload(left_out=("x",) * 65)])
def test_an_invalid_payload_is_refused(payload: Payload) -> None:
    assert refused(hooked(), CallHook("default/job", payload=payload)) is Refusal.INVALID


def test_a_payload_that_fits_exactly_drops_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    for missing, kept in ((0, 2), (1, 1)):
        state = hooked()
        end(state, call(state))
        monkeypatch.setattr(incoming_payloads, "PAYLOADS_BYTES_MAX", 2 * state.payload_weight - missing)
        call(state)
        assert len(state.payloads) == kept


def test_runs_without_a_payload_are_dropped_beside_those_with_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger, "RUNS_KEPT_PER_JOB", 1)
    state = hooked()
    live = call(state)
    for _ in range(2):
        end(state, str(done(state, RunJob("default/job")).value))
    assert list(state.payloads) == [live]
