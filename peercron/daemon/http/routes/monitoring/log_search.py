"""Route that finds text in the outputs of runs, on all nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain, islice
from typing import Final

import aiohttp
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member, Role
from peercron.core.model.runs import Run
from peercron.core.queries.member_names_and_sessions import name_of
from peercron.core.queries.run_finder import RunFinder
from peercron.core.queries.runs import find_entry
from peercron.daemon.background.outgoing_session import url_of
from peercron.daemon.http.auth import forwarded_credentials
from peercron.daemon.http.endpoints import serves
from peercron.daemon.http.errors import BadRequest
from peercron.daemon.http.history_periods import start_ms
from peercron.daemon.http.interfaces import BACKGROUND, CERTIFICATES, CLOCK, PEERS, node_of
from peercron.daemon.http.outputs.found_lines import without_duplicates
from peercron.daemon.http.outputs.stored import FORWARDED
from peercron.daemon.http.request_parameters import fresh_state
from peercron.execution.outputs.search import Match, find_text
from peercron.formats.api import history as api
from peercron.node.history_queries import former_job_keys
from peercron.node.port import NodePort
from peercron.views.json_rows import instant

#: How long another node may take to search its outputs.
NODE_S: Final = 10.0
#: For a node of release 0.5, a member compares its lines with those of the others until this long after the request.
COMPARISON_S: Final = 0.8 * NODE_S
#: Header of a forwarded search: its sender drops duplicates itself. Release 0.5 does not.
DROPS_DUPLICATES: Final = "Peercron-Drops-Duplicates"


@serves(api.SEARCH_LOGS)
async def search_logs(request: web.Request, query: api.SearchQuery) -> api.FoundLines:
    """Find the lines that contain ?text= in the outputs that the nodes have kept. The text is not a pattern.

    ?job= selects jobs, such as `etl-*`. For a lost node, the copies of its outputs on other nodes are searched.
    `unsearched` lists the online nodes whose outputs could not all be searched. `more` is true if there are more lines
    than `limit`.
    """
    try:
        api.searched_text(query.text)
    except ValueError as error:
        raise BadRequest("query.text", str(error)) from None
    limit, since_ms = query.limit, start_ms(request, query.since)
    began_s = request.app[CLOCK].monotonic()
    node, state = node_of(request), await fresh_state(request)
    others = [] if FORWARDED in request.headers else _others(node, state)
    asked = [asyncio.ensure_future(_ask(request, node, member, NODE_S)) for member in others]
    damaged: list[str] = []
    job_of = partial(_job_of, state, await former_job_keys(node))
    search = partial(_search, node, job_of, (query.text, since_ms / 1_000, query.job), limit + 1, damaged.append)
    own = await asyncio.to_thread(search)
    more = len(own) > limit
    if FORWARDED in request.headers and DROPS_DUPLICATES not in request.headers:
        left_s = began_s + COMPARISON_S - request.app[CLOCK].monotonic()
        own = await _share_of(request, _others(node, state), own, left_s)
    answers, unsearched = [own], [node.name] if damaged else []
    for name in damaged:
        request.app[BACKGROUND].output_sender.replicator.note_damage(name)
    for member, answer in zip(others, await asyncio.gather(*asked), strict=True):
        if answer is None:
            unsearched.append(member.info.name)
        else:
            answers.append(answer["lines"])
            unsearched += answer["unsearched"]
            more = more or answer["more"]
    lines = list(chain.from_iterable(without_duplicates(answers)))
    lines.sort(key=lambda line: line["scheduled_for"], reverse=True)
    return {"lines": lines[:limit], "unsearched": unsearched, "more": more or len(lines) > limit}


async def _share_of(
    request: web.Request, others: list[Member], own: list[api.FoundLine], left_s: float
) -> list[api.FoundLine]:
    """Return those of this node's lines that no other member gives to a node of release 0.5, which would show both.

    A member of that release gives all that it has. Among the others, the first by name gives a line. If a member does
    not answer within `left_s`, a line may come twice, but none is lost.
    """
    node = node_of(request)
    if all(line["node"] == node.name for line in own):  # none is from a copy
        return own
    answers = await asyncio.gather(*(_ask(request, node, member, left_s) for member in others))
    earlier = [
        [line for line in answer["lines"] if "token" not in line or member.info.name < node.name]
        for member, answer in zip(others, answers, strict=True)
        if answer is not None
    ]
    return without_duplicates([*earlier, own])[-1]


def _others(node: NodePort, state: ClusterState) -> list[Member]:
    """Return the other nodes that are online and run jobs."""
    members = [member for member in state.members.values() if member.info.name != node.name and member.open]
    return [member for member in members if member.info.role is not Role.WITNESS]


def _search(
    node: NodePort,
    job_of: Callable[[str], str],
    sought: tuple[str, float, str],
    most: int,
    damaged: Callable[[str], None],
) -> list[api.FoundLine]:
    """Search the outputs of this node's attempts, and the copies that it keeps of other nodes' outputs.

    A copy is searched only if the node that ran the attempt is offline, unknown or a worker. `sought` is the text, the
    earliest time, and the pattern of the jobs. `damaged` gets the name of each output that is.
    """
    text, since_s, jobs = sought
    state, folder, runs = node.state, node.settings.data_dir, RunFinder()

    def is_wanted(run_id: str, _: int) -> bool:
        key = job_of(run_id)
        return fnmatchcase(key, jobs) or fnmatchcase(key.partition("/")[2], jobs)

    def is_lost(run_id: str, token: int) -> bool:
        if not is_wanted(run_id, token):
            return False
        member = state.members.get(_member_of(state, runs.find(state, run_id), run_id, token))
        return member is None or not member.open

    found: Iterator[tuple[Match, str]] = chain(
        ((match, node.name) for match in find_text(folder / "output", text, since_s, is_wanted, damaged)),
        ((match, "") for match in find_text(folder / "output-copies", text, since_s, is_lost, damaged)),
    )
    return [
        _view(state, runs.find(state, match.run_id), match, job=job_of(match.run_id), ran_on=ran_on)
        for match, ran_on in islice(found, most)
    ]


def _job_of(state: ClusterState, former_keys: Mapping[str, str], run_id: str) -> str:
    uid = run_id.partition("/")[0]
    job = state.jobs.get(uid)
    return job.key if job is not None else state.deleted_jobs.get(uid) or former_keys.get(uid, "")


def _member_of(state: ClusterState, run: Run | None, run_id: str, token: int) -> str:
    """Return the id of the member that ran an attempt, or "" if the state no longer records it."""
    if run is not None:
        return next((attempt.member for attempt in run.tries if attempt.token == token), "")
    entry = find_entry(state, run_id)
    return entry.member if entry is not None and entry.token == token else ""


def _view(state: ClusterState, run: Run | None, match: Match, *, job: str, ran_on: str) -> api.FoundLine:
    """Return a found line as JSON. Its `node` is `ran_on` if the state does not know which node ran the attempt."""
    member = _member_of(state, run, match.run_id, match.token)
    slot = match.run_id.rpartition("/")[2].partition("#")[0]
    slot_ms = run.slot_ms if run is not None else int(slot) if slot.isdecimal() else None
    return {
        "job": job,
        "run": match.run_id,
        "scheduled_for": instant(slot_ms) or "",
        "node": name_of(state, member) if member else ran_on,
        "line": match.line,
        "token": match.token,
    }


async def _ask(request: web.Request, node: NodePort, member: Member, timeout_s: float) -> api.FoundLines | None:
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
            found: api.FoundLines = await response.json()
            return found
    except (aiohttp.ClientError, OSError, ValueError):
        return None
