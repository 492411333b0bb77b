"""Routes of external triggers: webhooks and events start jobs."""

from __future__ import annotations

import asyncio
import codecs
import os
from collections.abc import Mapping
from http import HTTPStatus
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from aiohttp import web

from peercron.core.apply.jobs.jobs import find
from peercron.core.apply.slots.ledger import run_id_of_event
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.external_triggers import CallHook, EmitEvent, StagePayload
from peercron.core.limits import PAYLOAD_BYTES_MAX, PAYLOAD_PART_BYTES_MAX
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.jobs import Job
from peercron.core.model.params import flaw
from peercron.core.model.secrets import is_stored
from peercron.core.model.task_kinds import CommandTask, EnvEntry
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import HookTrigger
from peercron.core.queries.jobs.jobs_by_topic import event_topic
from peercron.core.queries.namespaces import namespace_of_uid
from peercron.core.queries.runs.known_params import named_params
from peercron.core.queries.runs.lookups import skip_reason
from peercron.core.queries.secrets import ciphertext_of
from peercron.core.reasons import split_flaw, words
from peercron.errors import ConfigError, NoLeader, OutcomeUnknown, Problem, Refused
from peercron.execution.shepherd.environment import resolve
from peercron.formats.api import external_triggers as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.jobs import RunBody
from peercron.formats.api.runs import StartedRun
from peercron.formats.jobspec.params import read_params
from peercron.formats.wire.secret_keys import decrypt
from peercron.http_api.auth.auth import authorize, caller_of
from peercron.http_api.auth.origin_and_host_checks import check_host
from peercron.http_api.auth.rights import CALLER, rights_of
from peercron.http_api.auth.route_access import is_of_team
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.json_bodies import check_json_type
from peercron.http_api.parsing.request_parameters import fresh_state, own_key, with_namespace
from peercron.http_api.parsing.webhook_bodies import (
    EVENT_HEADERS,
    FORM,
    json_in_form,
    params_of_call,
    read_event,
    read_form,
)
from peercron.http_api.parsing.webhook_signatures import NOT_SIGNED, SIGNATURE_HEADERS, flaw_of_signature
from peercron.http_api.requests.body_fields import parse_json
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.routes.jobs.jobs import find_job, job_key
from peercron.http_api.routes.jobs.runs import started_run
from peercron.http_api.writes.commit import commit, was_committed_before
from peercron.node.replication.commit import propose
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.system.host.references import Unresolved

#: GitHub sends this event when the webhook is created. It only tests the connection, so it starts no run.
PING: Final = "ping"
#: A form may be three times as long as the payload in it, because of its escapes.
FORM_BYTES_MAX: Final = 3 * PAYLOAD_BYTES_MAX + 1_024


class TooManyCalls(Refused):
    """A limit that passes by itself. Senders of webhooks try again after this status."""

    status = HTTPStatus.TOO_MANY_REQUESTS


class HookCall(NamedTuple):
    """The body of an authorized webhook call."""

    #: The JSON or the HTML form that was sent.
    payload: bytes = b""
    content_type: str = ""
    fields: Mapping[str, Any] = MappingProxyType({})


@serves(api.CALL_HOOK)
async def call_hook(request: web.Request, _: NoQuery) -> api.Pong | Reply[StartedRun]:
    """Run a job by its webhook. The request's body, JSON or an HTML form, becomes the run's payload. The fields of the
    body become its params. A field that exceeds the limits of params is only in the payload, unless the job may need
    it as a param: then the call is refused.

    If the job has a `webhook_secret`, the request needs a valid signature and no token. Otherwise it needs a token with
    scope run. GitHub's `ping` event starts no run.

    A call that comes during a run waits. If too many wait, the answer is 429 with the code `limit`. If the job or the
    cluster is paused, or the job's `overlap` skips the run, it is 409 with the code `not_ready`. In both cases the same
    call can be sent again, also with the same Idempotency-Key.
    """
    state = await fresh_state(request)
    # A signed call needs no token, so no token says what its name means.
    if _secret_of(find(state, with_namespace(request.match_info["name"]))) is None:
        check_host(request)
        await authorize(request, Scope.RUN)
    job = find_job(state, key := job_key(request))
    secret = _secret_of(job)
    if request.content_type == FORM:
        request = request.clone(client_max_size=FORM_BYTES_MAX)
    try:
        call = await _read_call(request, secret)
    except (BadRequest, Refused):
        await _refuse_other_team(request)
        raise
    if secret is not None:
        request[CALLER] = f"webhook {key}"
    event = read_event(request.headers, call.fields)
    if event.name == PING and "X-GitHub-Event" in request.headers:
        return api.Pong(event=PING)
    params, left_out = params_of_call(
        call.fields, job.definition, named_params(state, job), of_service=bool(event.name), is_signed=secret is not None
    )
    upload, rest = await _upload(request, call.payload)
    payload = Payload((rest,) if rest else (), call.content_type, event.name, event.id, left_out)
    try:
        done = await commit(request, CallHook(key, params, payload if payload != Payload() else None, upload))
    except Refused as refused:
        if refused.code == "limit":
            raise TooManyCalls(refused.code, refused.detail, refused.index) from None
        raise
    _refuse_if_skipped(node_of(request).state, str(done.value), done.index)
    return Reply(started_run(node_of(request).state, str(done.value)), status=202)


def _secret_of(job: Job | None) -> EnvEntry | None:
    trigger = job.definition.trigger if job is not None else None
    return trigger.secret if isinstance(trigger, HookTrigger) else None


async def _refuse_other_team(request: web.Request) -> None:
    """Give a caller that is confined to other namespaces the refusal that it would get for an unknown job."""
    try:
        await authorize(request, Scope.RUN)
    except (Refused, NoLeader):
        if rights_of(request).confined and is_of_team(request):
            raise


def _refuse_if_skipped(state: ClusterState, run_id: str, index: int) -> None:
    """Raise Refused if the call has started no run. Senders of webhooks look only at the status of the answer."""
    reason = skip_reason(state, run_id)
    if reason is None:
        return
    raise Refused("not_ready", f"run {run_id} was skipped: {words(reason)}; send the call again later", index)


@serves(api.EMIT_EVENT)
async def emit_event(request: web.Request, body: RunBody) -> api.Emitted:
    """Emit an event. It starts the jobs that wait for it, with the `params` of the body.

    A run waits for earlier runs of its job, and for the end of a pause. `skipped` lists the jobs whose `overlap` has
    skipped the event. If too many runs of one job wait, the event reaches no job, and is refused with the code `limit`.
    """
    key = own_key(request, request.match_info["name"])
    params = read_params(body.params)
    if problem := flaw(params, CommandTask()):  # check the params even if no job waits for the event
        raise ConfigError([Problem(*split_flaw(problem))])
    namespace, _, name = key.partition("/")
    done = await commit(request, EmitEvent(namespace, name, params))
    emitted: api.Emitted = {"event": key, "jobs": int(done.value or 0)}
    state = node_of(request).state
    async for uid in iterate_cooperatively(tuple(state.listening.get(event_topic(namespace, name), ()))):
        reason = skip_reason(state, run_id_of_event(uid, done.index))
        if is_of_team(request) and not rights_of(request).has(Scope.READ, namespace_of_uid(state, uid)):
            emitted["jobs"] = max(0, emitted["jobs"] - 1)
        elif reason is not None and uid in state.jobs:
            emitted.setdefault("skipped", []).append({"job": state.jobs[uid].key, "reason": words(reason)})
    return emitted


async def _read_call(request: web.Request, secret: EnvEntry | None) -> HookCall:
    """Read the body of a call. If the job has a secret, check the signature before any JSON is parsed."""
    if secret is not None and not any(name in request.headers for name in SIGNATURE_HEADERS):
        raise _forbidden(request, NOT_SIGNED)  # an unsigned body is not even read
    body, is_form = await request.read(), request.content_type == FORM
    inner = await asyncio.to_thread(json_in_form, body) if is_form else b""
    if secret is not None:
        await _check_signature(request, secret, [body, inner] if inner else [body])
    if not body:
        return HookCall()
    if is_form and secret is None and not any(name in request.headers for name in ("Authorization", *EVENT_HEADERS)):
        message = "must be application/json; a form needs a signature, an access token or an event header"
        raise BadRequest("header.Content-Type", message, code="media_type", status=415)
    if is_form and not inner:
        return HookCall(body, FORM, await asyncio.to_thread(read_form, body))
    if not inner:
        check_json_type(request)
    fields = parse_json(inner or body, str.encode)  # see `written_values`
    if not isinstance(fields, dict):
        raise ConfigError([Problem("", "must be an object; its keys are the params of the run")])
    return HookCall(inner or body, "application/json" if inner else request.content_type, fields)


async def _read_secret(request: web.Request, secret: EnvEntry) -> bytes:
    """Return the `webhook_secret` of the request's job. Raises Unresolved."""
    stored, name = {}, secret.value
    if is_stored(secret):
        node, namespace = node_of(request), job_key(request).partition("/")[0]
        found = ciphertext_of(node.state, namespace, name)
        stored[name] = await asyncio.to_thread(decrypt, node.settings.secrets, found, namespace=namespace, name=name)
    entries = [[secret.name, secret.source.value, name]]
    return os.fsencode((await asyncio.to_thread(resolve, entries, os.environ, stored))[secret.name])


async def _check_signature(request: web.Request, secret: EnvEntry, bodies: list[bytes]) -> None:
    try:
        key = await _read_secret(request, secret)
    except Unresolved as error:
        raise Refused("not_ready", f"cannot read webhook_secret on node {node_of(request).name}: {error}") from None
    if not key:
        detail = f"webhook_secret is empty on node {node_of(request).name}, so no signature can be checked"
        raise Refused("not_ready", detail)
    now_s = request.app[CLOCK].wall_ms() / 1_000
    problem = flaw_of_signature(request.headers, bodies, key, now_s)
    if problem == NOT_SIGNED:  # a sender that reads a copy of the secret's file may keep its byte-order mark
        problem = flaw_of_signature(request.headers, bodies, codecs.BOM_UTF8 + key, now_s)
    if problem:
        raise _forbidden(request, problem)


def _forbidden(request: web.Request, problem: str) -> BadRequest:
    sent = next((name for name in SIGNATURE_HEADERS if name in request.headers), SIGNATURE_HEADERS[0])
    return BadRequest(f"header.{sent}", problem, code="forbidden", status=403)


async def _upload(request: web.Request, payload: bytes) -> tuple[int, bytes]:
    """Commit all parts of a payload except the last one. Return the upload's id and the last part.

    The id is 0 if no upload is needed: the payload has only one part, or an earlier try of this request was committed.

    If no earlier try has started the run, a retry commits all parts again, because an upload expires after a minute.
    The parts therefore do not use the request's Idempotency-Key: the cluster would skip them as duplicates.
    """
    if len(payload) > PAYLOAD_BYTES_MAX:
        raise Refused("too_large", f"body: must have at most {PAYLOAD_BYTES_MAX} bytes, not {len(payload)}")
    if len(payload) <= PAYLOAD_PART_BYTES_MAX or await was_committed_before(request):
        return 0, payload[:PAYLOAD_PART_BYTES_MAX]
    upload, starts = 0, range(0, len(payload), PAYLOAD_PART_BYTES_MAX)
    for part, start in enumerate(starts[:-1]):
        data = payload[start : start + PAYLOAD_PART_BYTES_MAX]
        try:
            upload = int(
                (await propose(node_of(request), StagePayload(upload, part, data), by=caller_of(request))).value or 0
            )
        except OutcomeUnknown:
            raise NoLeader from None  # no run was started, so the client can safely send the whole request again
    return upload, payload[starts[-1] :]
