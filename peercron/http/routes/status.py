"""Routes of the cluster as a whole: status, pause, resume and state digest; and the health checks of the node."""

from __future__ import annotations

from hashlib import blake2b

from aiohttp import web

from peercron.core.commands import PauseCluster, ResumeCluster
from peercron.core.model.tokens import Scope
from peercron.http.auth import scopes_of
from peercron.http.body_fields import read_fields
from peercron.http.commit import commit
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import READ_PARAMETERS, Route, query_flag
from peercron.http.response import json_response
from peercron.node.cooperative_iteration import iterate_cooperatively
from peercron.wire.snapshot import DIGEST_BYTES, content, freeze


async def status(request: web.Request) -> web.Response:
    """Read the status of the cluster as this node sees it. Works without a leader."""
    return json_response(node_of(request).status() | {"scopes": scopes_of(request)})


async def pause(request: web.Request) -> web.Response:
    """Pause the schedules of all jobs. Live and queued runs continue."""
    await read_fields(request)
    await commit(request, PauseCluster())
    return json_response(node_of(request).status())


async def resume(request: web.Request) -> web.Response:
    """Resume the schedules of all jobs, except the jobs that were paused individually."""
    await read_fields(request)
    await commit(request, ResumeCluster())
    return json_response(node_of(request).status())


async def digest(request: web.Request) -> web.Response:
    """Read a digest of the state that this node has applied. At the same index it is equal on all nodes."""
    state = node_of(request).state
    index, state_digest = state.index, blake2b(digest_size=DIGEST_BYTES)
    async for piece in iterate_cooperatively(content(freeze(state))):
        state_digest.update(piece)
    return json_response({"index": index, "digest": state_digest.hexdigest()})


async def livez(request: web.Request) -> web.Response:
    """Check whether the node process works. Status 503 means that you should restart it.

    The result does not depend on the quorum or the leader.
    """
    is_alive = node_of(request).alive()
    # ?verbose has no effect here, because there is only one check. This call only rejects an invalid value.
    query_flag(request, "verbose")
    text = "ok\n" if is_alive else "the consensus has stopped; see /readyz for the reason\n"
    return web.Response(text=text, status=200 if is_alive else 503)


async def readyz(request: web.Request) -> web.Response:
    """Check whether the node can serve requests. ?verbose lists each check."""
    checks = node_of(request).ready()
    is_ready = all(passed for _, passed, _ in checks)
    lines = [f"[{'+' if passed else '-'}]{name} {detail}".rstrip() for name, passed, detail in checks]
    verbose = query_flag(request, "verbose") or not is_ready
    text = "\n".join([*(lines if verbose else ()), "ready" if is_ready else "not ready"])
    return web.Response(text=text + "\n", status=200 if is_ready else 503)


ROUTES = (
    Route("GET", "/v1/status", status, Scope.READ, READ_PARAMETERS),
    Route("POST", "/v1/cluster:pause", pause, Scope.ADMIN),
    Route("POST", "/v1/cluster:resume", resume, Scope.ADMIN),
    Route("GET", "/v1/digest", digest, Scope.READ, READ_PARAMETERS),
    Route("GET", "/livez", livez, None, frozenset({"verbose"})),
    Route("GET", "/readyz", readyz, None, frozenset({"verbose"})),
)
