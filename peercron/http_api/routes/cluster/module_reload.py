"""Route that lets nodes import their Python modules again, so that they run new code without a restart."""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import Final

import aiohttp
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member, Role
from peercron.core.model.task_kinds import ClassTask
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.core.queries.nodes.workers import worker_named
from peercron.errors import Refused
from peercron.formats.api import module_reload as api
from peercron.http_api.auth.auth import forwarded_credentials
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import CERTIFICATES, PEERS, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.routes.cluster.members import require_member
from peercron.http_api.writes.commit import record_change
from peercron.node.outgoing.outgoing_session import url_of
from peercron.node.port import NodePort
from peercron.outputs.reading.stored import FORWARDED
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.views.name_lists import first_names

#: How long a node may take to import its modules and to apply their jobs.
RELOAD_S: Final = 90.0
#: Extra time, on top of RELOAD_S, that this node waits for another node's response. It lets the other node report that
#: its import timed out.
ANSWER_S: Final = 5.0


@serves(api.RELOAD)
async def reload_modules(request: web.Request, body: api.ReloadBody) -> api.Reloaded:
    """Import the Python modules of all nodes again, or only those of `node`. Running attempts keep the old code.

    The response lists the modules of each node, and how many jobs each module defines. If the reload of a module or of
    a whole node failed, `problem` says why.
    """
    wanted, node, state = body.node, node_of(request), await fresh_state(request)
    if wanted and all(each.info.name != wanted for each in state.members.values()) and worker_named(state, wanted):
        advice = "send it SIGHUP on its host, for example with: systemctl reload peercron-worker"
        raise Refused("not_found", f"{wanted} is a worker, and only members reload on request; {advice}")
    members = _members(state) if wanted is None else [state.members[require_member(state, wanted)]]
    if FORWARDED in request.headers:
        return {"nodes": [await _reload_here(node)]}
    results = [
        _reload_here(node) if member.info.name == node.name else _reload_there(request, member) for member in members
    ]
    answers = await asyncio.gather(*results)
    await record_change(request, "reload_modules", wanted or "")
    notes = [] if wanted else await _notes_on_workers(state)
    return {"nodes": answers, "notes": notes} if notes else {"nodes": answers}


async def _notes_on_workers(state: ClusterState) -> list[str]:
    """Return a note if Python jobs run on workers, which the request does not reach."""
    groups: set[str] = set()
    async for job in iterate_cooperatively(list(state.jobs.values())):
        if isinstance(job.definition.task, ClassTask):
            groups.update(job.definition.workers)
    advice = "on their hosts, run `systemctl reload peercron-worker`, or restart their application"
    return (
        [f"the workers of {first_names(sorted(groups))} keep the code that they have imported; {advice}"]
        if groups
        else []
    )


def _members(state: ClusterState) -> list[Member]:
    """Return the members that run jobs, sorted by name."""
    members = [member for member in joined_members(state).values() if member.info.role is not Role.WITNESS]
    return sorted(members, key=lambda member: member.info.name)


async def _reload_here(node: NodePort) -> api.ReloadedNode:
    try:
        async with asyncio.timeout(RELOAD_S):
            found = await node.reload_modules()
    except TimeoutError:
        return _failure(node.name, f"the import has not ended within {RELOAD_S:.0f} s; try again")
    return {
        "node": node.name,
        "modules": [{"module": each.module, "jobs": each.jobs, "problem": each.problem} for each in found],
        "problem": "",
    }


async def _reload_there(request: web.Request, member: Member) -> api.ReloadedNode:
    """Ask another node to import its modules again, and return its result."""
    node, name, certificates = node_of(request), member.info.name, request.app[CERTIFICATES]
    if not member.open:
        return _failure(name, "the node is offline; it imports its modules when it starts")
    credentials = forwarded_credentials(request)
    try:
        async with (
            asyncio.timeout(RELOAD_S + ANSWER_S),
            request.app[PEERS].post(
                url_of(node, member, api.RELOAD.path),
                headers={FORWARDED: node.name, **credentials},
                ssl=certificates.current.http_client if certificates else True,
            ) as response,
        ):
            if response.status == HTTPStatus.OK:
                answer: api.ReloadedNode = (await response.json())["nodes"][0]
                return answer
            if response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
                return _failure(name, f"release {member.info.version} cannot reload modules; restart the node")
            return _failure(name, str((await response.json())["detail"]))
    except (TimeoutError, aiohttp.ClientError, OSError, ValueError, LookupError, TypeError) as error:
        return _failure(name, f"the node does not answer: {str(error) or type(error).__name__}")


def _failure(name: str, problem: str) -> api.ReloadedNode:
    return {"node": name, "modules": [], "problem": problem}
