"""Payloads of webhook calls: they are uploaded in parts, and kept with their runs while there is room."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.external_triggers import CallHook, StagePayload
from peercron.core.limits import (
    EVENT_TEXT_LENGTH_MAX,
    LEFT_OUT_NAMED_MAX,
    PAYLOAD_BYTES_MAX,
    PAYLOAD_PART_BYTES_MAX,
    PAYLOAD_ROW_BYTES,
    PAYLOAD_UPLOAD_MS_MAX,
    PAYLOADS_BYTES_MAX,
)
from peercron.core.model.incoming_payloads import Payload, PayloadUpload
from peercron.core.portable_text import is_printable
from peercron.core.queries.runs.packed_runs import id_of_packed
from peercron.core.row_copies import replace


@applies(StagePayload)
def stage_payload(state: ClusterState, command: StagePayload) -> Verdict:
    """Store a part of a payload. Returns the id of the upload."""
    upload_id, size = command.upload or state.index, len(command.data)
    upload = state.payload_uploads.get(command.upload, PayloadUpload((), state.now_ms))
    if command.upload and command.upload not in state.payload_uploads:
        return _no_upload(state, command.upload)
    if not 0 < size <= PAYLOAD_PART_BYTES_MAX:
        return refuse(state.index, Refusal.INVALID, "payload_part_size", PAYLOAD_PART_BYTES_MAX, size)
    if 0 <= command.part == len(upload.parts) - 1 and upload.parts[-1] == command.data:
        return Done(state.index, upload_id)
    if command.part != len(upload.parts):
        return refuse(state.index, Refusal.CONFLICT, "payload_part_order", len(upload.parts), command.part)
    if sum(map(len, upload.parts)) + size > PAYLOAD_BYTES_MAX:
        return _too_large(state, sum(map(len, upload.parts)) + size)
    refused = _make_room(state, size + PAYLOAD_ROW_BYTES, keep_upload=command.upload)
    if refused is not None:
        return refused
    drop_upload(state, command.upload)
    upload = PayloadUpload((*upload.parts, command.data), state.now_ms)
    state.payload_uploads[upload_id] = upload
    state.payload_weight += upload.weight
    return Done(state.index, upload_id)


def take_payload(state: ClusterState, command: CallHook) -> Payload | Refused | None:
    """Return the whole payload of a webhook call, including the parts that were uploaded before.

    Drops abandoned uploads and old payloads if the state has too little room for the new one.
    Returns None if the call has no payload, and a refusal if the payload is invalid or does not fit.
    """
    payload, upload = command.payload, state.payload_uploads.get(command.upload)
    if payload is None:
        return None
    if command.upload and upload is None:
        return _no_upload(state, command.upload)
    if upload is not None:
        payload = replace(payload, parts=(*upload.parts, *payload.parts))
    texts = (payload.content_type, payload.event, payload.event_id)
    if any(len(text) > EVENT_TEXT_LENGTH_MAX or not is_printable(text, state.level) for text in texts):
        return refuse(state.index, Refusal.INVALID, "payload_texts", EVENT_TEXT_LENGTH_MAX)
    if len(payload.left_out) > LEFT_OUT_NAMED_MAX or sum(map(len, payload.left_out)) > PAYLOAD_PART_BYTES_MAX:
        return refuse(state.index, Refusal.INVALID, "payload_left_out", LEFT_OUT_NAMED_MAX)
    if payload.size > PAYLOAD_BYTES_MAX:
        return _too_large(state, payload.size)
    uploaded = upload.weight if upload is not None else 0
    return _make_room(state, payload.weight - uploaded, keep_upload=command.upload) or payload


def keep_payload(state: ClusterState, run_id: str, payload: Payload) -> None:
    """Keep the payload of a new run. If the run was skipped, nothing is kept."""
    run = state.runs.get(run_id)
    if run is None:
        return
    state.runs[run_id] = replace(run, payload_bytes=payload.size)
    state.payloads[run_id] = payload
    state.payload_weight += payload.weight


def drop_upload(state: ClusterState, upload_id: int) -> None:
    """Drop an upload, if there is one with this id."""
    upload = state.payload_uploads.pop(upload_id, None)
    if upload is not None:
        state.payload_weight -= upload.weight


def payload_to_repeat(state: ClusterState, run_id: str) -> Payload | Refused | None:
    """Return the payload of an ended run, so that a rerun can use it, and make room for the rerun's copy.

    Returns None if no payload is stored for the run, and a refusal if there is no room.
    """
    payload = state.payloads.get(run_id)
    return None if payload is None else _make_room(state, payload.weight, keep_upload=0) or payload


def drop_payloads(state: ClusterState, job_uid: str, ended: Iterable[bytes]) -> None:
    """Drop the payloads of these packed runs, because the runs are dropped. An unrepaired flow keeps its own."""
    if state.payloads:
        for run_id in [id_of_packed(job_uid, packed) for packed in ended]:
            if not _is_unrepaired(state, run_id):
                _drop(state, run_id)


def _is_unrepaired(state: ClusterState, run_id: str) -> bool:
    return run_id in state.unrepaired_runs.get(run_id.partition("/")[0], ())


def _make_room(state: ClusterState, weight: int, *, keep_upload: int) -> Refused | None:
    """Make room for `weight` more bytes: drop abandoned uploads, then payloads of ended runs, the oldest first.

    If there would still be too little room, drop nothing and return a refusal. Payloads of live runs always stay, and
    those of unrepaired flows go last.
    """
    late = [
        upload_id
        for upload_id, upload in state.payload_uploads.items()
        if upload_id != keep_upload and upload.touched_ms < state.now_ms - PAYLOAD_UPLOAD_MS_MAX
    ]
    excess = state.payload_weight + weight - PAYLOADS_BYTES_MAX
    excess -= sum(state.payload_uploads[upload_id].weight for upload_id in late)
    ended: list[str] = []
    if excess > 0:
        in_order = (
            sorted(state.payloads, key=partial(_is_unrepaired, state)) if state.unrepaired_runs else state.payloads
        )
        for run_id in in_order:
            if run_id not in state.runs:
                ended.append(run_id)
                excess -= state.payloads[run_id].weight
                if excess <= 0:
                    break
    if excess > 0:
        return refuse(state.index, Refusal.LIMIT, "too_many_payload_bytes", PAYLOADS_BYTES_MAX)
    for upload_id in late:
        drop_upload(state, upload_id)
    for run_id in ended:
        _drop(state, run_id)
    return None


def _drop(state: ClusterState, run_id: str) -> None:
    payload = state.payloads.pop(run_id, None)
    if payload is not None:
        state.payload_weight -= payload.weight


def _no_upload(state: ClusterState, upload_id: int) -> Refused:
    return refuse(state.index, Refusal.NOT_FOUND, "no_payload_upload", upload_id, PAYLOAD_UPLOAD_MS_MAX // 1_000)


def _too_large(state: ClusterState, size: int) -> Refused:
    return refuse(state.index, Refusal.INVALID, "payload_too_large", size, PAYLOAD_BYTES_MAX)
