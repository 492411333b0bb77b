"""Routes of the cluster as a whole: status, pause, resume and state digest; and the health checks of the node."""

from __future__ import annotations

from hashlib import blake2b

from aiohttp import web

from peercron.access.group_scopes import group_scopes
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import cluster as api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.formats.api.field_types import DurationOrSeconds, millis
from peercron.formats.wire.snapshot import DIGEST_BYTES, content, freeze
from peercron.http_api.auth.auth import caller_of
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.auth.visible_node import visible_node
from peercron.http_api.endpoints import serves, serves_response
from peercron.http_api.interfaces import CERTIFICATES, node_of
from peercron.http_api.writes.commit import commit
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.units import parse_instant_ms
from peercron.views.json_rows import instant
from peercron.views.problems.advice import advice_for
from peercron.views.problems.paused_slots import paused_slots
from peercron.views.workers.workers import worker_summary


@serves(api.STATUS)
async def status(request: web.Request, _: NoQuery) -> api.Status:
    """Read the status of the cluster as this node sees it. Works without a leader."""
    return status_for(request)


def status_for(request: web.Request) -> api.Status:
    """Return the status with the sender's rights and its workers. The node's own periodic checks do not need them."""
    node, rights = visible_node(request), rights_of(request)
    found = node.status() | {"scopes": sorted(rights.everywhere), "caller": caller_of(request)}
    for scope, namespace in sorted(rights.confined):
        found.setdefault("namespace_scopes", {}).setdefault(namespace, []).append(scope)
    if groups := group_scopes(node_of(request).state, rights):
        found["group_scopes"] = {group: list(scopes) for group, scopes in groups.items()}
    if len(node.state.workers) > 0:
        found["workers"] = worker_summary(node.state)
    return found


@serves(api.PAUSE)
async def pause(request: web.Request, body: api.ClusterPauseBody) -> api.Status:
    """Pause the schedules of all jobs. Live and queued runs continue.

    With `duration` or `until`, the pause ends by itself.
    """
    await commit(request, PauseCluster(*end_of_pause(body.duration, body.until)))
    return node_of(request).status()


def end_of_pause(duration: DurationOrSeconds | None, until: str | None) -> tuple[int, int]:
    """Return the duration of a pause and the instant of its end, in ms. 0: not given. Raises ConfigError."""
    if duration is not None and until is not None:
        raise ConfigError([Problem("until", "give only one of `duration` (--for) and `until`")])
    for_ms = millis(duration, 0)
    if duration is not None and not for_ms:
        raise ConfigError([Problem("duration", "must be longer than 0s; leave out `duration` to pause without an end")])
    try:
        return for_ms, 0 if until is None else max(1, parse_instant_ms(until))
    except ValueError as error:
        raise ConfigError([Problem("until", str(error))]) from None


@serves(api.RESUME)
async def resume(request: web.Request, _: NoFields) -> api.Resumed:
    """Resume the schedules of all jobs, except the jobs that were paused individually.

    The work that has waited for the end of the pause begins. The answer names the jobs whose last slot was skipped.
    """
    await commit(request, ResumeCluster())
    node, skipped = node_of(request), list[api.PausedSlot]()
    async for problem in iterate_cooperatively(paused_slots(node.state, with_missed=True)):
        if problem is not None and (repair := advice_for(node.state, problem, problem.since_ms).repair) is not None:
            skipped.append({"job": problem.subject, "slot": instant(problem.since_ms), "command": repair.command})
    return {**node.status(), "skipped": skipped}


@serves(api.DIGEST)
async def digest(request: web.Request, _: NoQuery) -> api.Digest:
    """Read a digest of the state that this node has applied. At the same index it is equal on all nodes."""
    state = node_of(request).state
    index, state_digest = state.index, blake2b(digest_size=DIGEST_BYTES)
    async for piece in iterate_cooperatively(content(freeze(state))):
        state_digest.update(piece)
    return {"index": index, "digest": state_digest.hexdigest()}


@serves_response(api.AUTHORITY)
async def authority(request: web.Request, _: NoQuery) -> web.Response:
    """Read the certificate (PEM) of the authority of `--tls auto`. Compare its pin before you trust it.

    While the secret is being changed, the certificate of the second authority follows.
    """
    if (certificates := request.app[CERTIFICATES]) is None or not certificates.authorities:
        raise Refused("not_found", "this node has no authority of its own, because it runs without --tls auto")
    return web.Response(text=certificates.authorities)


@serves_response(api.LIVE)
async def livez(request: web.Request, _: api.CheckQuery) -> web.Response:
    """Check whether the node process works. Status 503 means that you should restart it.

    The result does not depend on the quorum or the leader.
    """
    is_alive = node_of(request).alive()
    text = "ok\n" if is_alive else "the consensus has stopped; see /readyz for the reason\n"
    return web.Response(text=text, status=200 if is_alive else 503)


@serves_response(api.READY)
async def readyz(request: web.Request, query: api.CheckQuery) -> web.Response:
    """Check whether the node can serve requests. ?verbose lists each check."""
    checks = node_of(request).ready()
    is_ready = all(passed for _, passed, _ in checks)
    lines = [f"[{'+' if passed else '-'}]{name} {detail}".rstrip() for name, passed, detail in checks]
    verbose = query.verbose or not is_ready
    text = "\n".join([*(lines if verbose else ()), "ready" if is_ready else "not ready"])
    return web.Response(text=text + "\n", status=200 if is_ready else 503)
