"""Route that finds text in the outputs of runs, on all nodes."""

from __future__ import annotations

import asyncio
from itertools import chain
from typing import Final, NotRequired

import aiohttp
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member, Role
from peercron.formats.api import history as api
from peercron.http_api.auth.auth import forwarded_credentials
from peercron.http_api.auth.rights import visible_namespaces
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import BACKGROUND, CERTIFICATES, PEERS, node_of
from peercron.http_api.parsing.output_readers import reader_of
from peercron.http_api.parsing.request_parameters import fresh_state, start_ms
from peercron.http_api.responses.errors import BadRequest
from peercron.node.history.history_queries import former_job_keys
from peercron.node.outgoing.outgoing_session import url_of
from peercron.node.port import NodePort
from peercron.outputs.reading.stored import FORWARDED
from peercron.outputs.search.files import Coverage, Sought, live_attempts, search_files
from peercron.outputs.search.found_lines import without_duplicates
from peercron.outputs.search.remainder import Remainder

#: How long another node may take to search its outputs.
NODE_S: Final = 10.0
#: Header of a forwarded search: without it, a member of 0.7.0 sends no `coverage`, and drops lines.
DROPS_DUPLICATES: Final = "Peercron-Drops-Duplicates"


class _Answer(api.FoundLines):
    """The answer to a search. Only a forwarded one gets `coverage`."""

    coverage: NotRequired[Coverage]


@serves(api.SEARCH_LOGS)
async def search_logs(request: web.Request, query: api.SearchQuery) -> api.FoundLines:
    """Find the lines that contain ?text= in the outputs of runs, live or ended. The text is not a pattern.

    ?job= selects jobs, such as `etl-*`. For a lost node, the copies of its outputs on other nodes are searched.
    No output of the period has the text only if both `lines` and `unsearched` are empty. `gaps` says what was left out.
    `more` is true if there are more lines than `limit`.
    """
    try:
        api.searched_text(query.text)
    except ValueError as error:
        raise BadRequest("query.text", str(error)) from None
    limit, since_ms = query.limit, start_ms(request, query.since)
    node, state = node_of(request), await fresh_state(request)
    former_keys = await former_job_keys(node)
    sought = Sought(query.text, since_ms, query.job, limit + 1, state, former_keys, visible_namespaces(request))
    remainder = None if FORWARDED in request.headers else Remainder(reader_of(request), sought)
    others = [] if remainder is None else _others(node, state)
    asked = [asyncio.ensure_future(_ask(request, node, member, NODE_S)) for member in others]
    damaged: list[str] = []
    own, coverage = await asyncio.to_thread(search_files, node, sought, live_attempts(node), damaged.append)
    more = len(own) > limit
    answers, unsearched = [own], [node.name] if damaged else []
    for name in damaged:
        request.app[BACKGROUND].output_sender.replicator.note_damage(name)
    coverages = {node.name: coverage}
    for member, answer in zip(others, await asyncio.gather(*asked), strict=True):
        if answer is None:
            unsearched.append(member.info.name)
        else:
            answers.append(answer["lines"])
            unsearched += answer["unsearched"]
            more = more or answer["more"]
            coverages[member.info.name] = answer["coverage"]
    gaps: list[api.SearchGap] = []
    if remainder is not None and not more:
        further, gaps = await remainder.search(coverages)
        answers.insert(0, further)  # an original may have a line more often than its copy
    if gaps:
        why = "the node does not answer, or has a damaged file"
        gaps[:0] = [api.SearchGap(job="", run="", node=name, outputs=0, why=why) for name in unsearched]
    lines = list(chain.from_iterable(without_duplicates(answers)))
    lines.sort(key=lambda line: (line["scheduled_for"], line.get("token", 0), line["run"]), reverse=True)
    if not lines:  # a client that does not know `gaps` must not take this for "not found"
        unsearched = list(dict.fromkeys([*unsearched, *(gap["node"] or node.name for gap in gaps)]))
    found = _Answer(lines=lines[:limit], unsearched=unsearched, more=more or len(lines) > limit, gaps=gaps)
    if FORWARDED in request.headers:
        found["coverage"] = coverage
    return found


def _others(node: NodePort, state: ClusterState) -> list[Member]:
    """Return the other nodes that are online and run jobs."""
    members = [member for member in state.members.values() if member.info.name != node.name and member.open]
    return [member for member in members if member.info.role is not Role.WITNESS]


async def _ask(request: web.Request, node: NodePort, member: Member, timeout_s: float) -> _Answer | None:
    """Ask another node to search its outputs. Return its response, or None if the request failed."""
    certificates = request.app[CERTIFICATES]
    credentials = forwarded_credentials(request)
    try:
        async with (
            asyncio.timeout(timeout_s),
            request.app[PEERS].get(
                url_of(node, member, api.SEARCH_LOGS.path),
                params=dict(request.query),
                headers={FORWARDED: node.name, DROPS_DUPLICATES: "1", **credentials},
                ssl=certificates.current.http_client if certificates else True,
            ) as response,
        ):
            if response.status != 200:
                return None
            found: _Answer = await response.json()
            return found
    except (aiohttp.ClientError, OSError, ValueError):
        return None
