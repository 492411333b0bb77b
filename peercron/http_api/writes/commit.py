"""Proposes the command of a request, once per Idempotency-Key, and waits until this node has applied it."""

from __future__ import annotations

import hashlib
from contextlib import suppress

from aiohttp import web

from peercron.core.command_result import Done, Verdict
from peercron.core.commands import Command
from peercron.core.commands.audit import RecordChange
from peercron.core.model.idempotency import Once
from peercron.core.queries.leftovers import purged_index
from peercron.core.queries.namespaces import namespace_of_uid
from peercron.errors import ProposalError
from peercron.http_api.auth.auth import caller_of
from peercron.http_api.auth.caller_limits import CALLER_LIMITS
from peercron.http_api.auth.definition_access import JobEdit, authorize_edit
from peercron.http_api.auth.rights import REQUIRED_SCOPE, namespace_in_path
from peercron.http_api.auth.route_access import is_of_team, label_of_namespaces
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.requests.idempotency import (
    IDEMPOTENCY_KEY_MAX,
    digest_of_request,
    idempotency_key,
    idempotency_since,
)
from peercron.node.replication.commit import TIMEOUT_S, log_change, propose, wait_applied

#: How many commands a request with an Idempotency-Key has proposed so far.
COMMITS: web.RequestKey[int] = web.RequestKey("commits", int)
#: Whether the last command of the request was carried out. Missing: the request has not proposed one.
_IS_DONE: web.RequestKey[bool] = web.RequestKey("is_done", bool)


async def record_change(request: web.Request, what: str, name: str) -> None:
    """Log a change that was made without a command, and record it in the audit log if the caller is known."""
    if caller := caller_of(request):
        with suppress(ProposalError):  # if this fails, the change is logged on this node only
            await propose(node_of(request), RecordChange(what, name), by=caller)
            return
    log_change(what, name, caller)


async def commit(request: web.Request, command: Command) -> Done:
    """Propose a command and wait until this node has applied it, so that the response can show the new state.

    With an `Idempotency-Key`, a request is carried out only once, even if the client sends it again to another node.
    The cluster stores the result of the first try, and answers a retry with it. If a request commits several commands,
    a number after the key tells them apart.

    Old results are dropped. So a retry has the header `Idempotency-Since`: the Peercron-Index that the client knew
    before its first try. If results after that index were dropped, the first try's result may have been among them.
    The cluster then refuses a retry for which it has no result.
    """
    node = node_of(request)
    if isinstance(command, JobEdit) and is_of_team(request):
        state = await fresh_state(request)
        # An earlier try of this request may have changed the job, so that the check below could now refuse it.
        if (earlier := await earlier_result(request)) is not None:
            return earlier
        command = authorize_edit(request, state, command)
    request[_IS_DONE] = False
    done = await propose(node, command, await once_of(request), caller_of(request))
    request[_IS_DONE] = True
    await wait_applied(node, done)
    return done


async def was_carried_out(request: web.Request) -> bool:
    """Return whether this try of the request or an earlier one has carried out its command."""
    return request[_IS_DONE] if _IS_DONE in request else await earlier_result(request) is not None


async def was_committed_before(request: web.Request) -> bool:
    """Return True if the next command of this request was already committed by an earlier try of the request."""
    node = node_of(request)
    if "Idempotency-Since" in request.headers:  # a retry: catch up first, to see what the first try has done
        await node.read_barrier(TIMEOUT_S)
    key = await stored_key(request)
    return key is not None and _numbered(key, request.get(COMMITS, 0) + 1) in node.state.answers


async def earlier_result(request: web.Request) -> Done | None:
    """Return the stored result of the request's first command, if an earlier try of the request has carried it out."""
    key = await stored_key(request)
    answer = await _answer_under(request, key) if key is not None else None
    return answer if isinstance(answer, Done) else None


async def _answer_under(request: web.Request, key: str) -> Verdict | None:
    known = node_of(request).state.answers.get(key)
    if known is None or known.request != digest_of_request(request.method, request.path_qs, await request.read()):
        return None
    return known.answer


async def stored_key(request: web.Request) -> str | None:
    """Return the key under which the cluster stores the result of the request. Each team has keys of its own."""
    key = idempotency_key(request.headers)
    if key is None or not (label := _team_of(request)):
        return key
    if (CALLER_LIMITS in request or REQUIRED_SCOPE not in request) and await _answer_under(request, key) is not None:
        return key  # the first try came before the namespace had its row
    index = purged_index(node_of(request).state, label)  # an earlier team of this name may have used the key
    own = f"{key}@{label}" + f"/{index}" * bool(index)
    return own if len(own) <= IDEMPOTENCY_KEY_MAX else hashlib.blake2b(own.encode(), digest_size=32).hexdigest()


def _team_of(request: web.Request) -> str:
    """Return the label of the sender's team, or "". A signed webhook and a checkpoint belong to that of their job."""
    if REQUIRED_SCOPE in request:
        return label_of_namespaces(request) if is_of_team(request) else ""
    state, run_id = node_of(request).state, request.match_info.get("id")
    namespace = namespace_of_uid(state, run_id) if run_id else namespace_in_path(request)
    return namespace if namespace in state.namespaces else ""


async def once_of(request: web.Request) -> Once | None:
    """Return a `Once` for the next command of this request, or None if the request has no Idempotency-Key.

    The `Once` keeps the cluster from applying the command twice if the client retries. Call this function exactly one
    time before each command of the request.
    """
    key = await stored_key(request)
    if key is None:
        return None
    request[COMMITS] = number = request.get(COMMITS, 0) + 1
    digest = digest_of_request(request.method, request.path_qs, await request.read())
    return Once(_numbered(key, number), digest, idempotency_since(request.headers))


def check_idempotency_headers(request: web.Request) -> None:
    """Reject invalid idempotency headers, even if the request commits nothing."""
    idempotency_key(request.headers)
    idempotency_since(request.headers)


def _numbered(key: str, number: int) -> str:
    return key if number == 1 else f"{key}#{number}"
