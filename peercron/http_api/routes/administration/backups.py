"""Routes of backups: list the snapshots that the members have saved by themselves, and fetch one. Need no leader."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from http import HTTPStatus
from pathlib import Path
from typing import Final

import aiohttp
import msgspec
from aiohttp import web

from peercron.client.backup_files import (
    Backup,
    backup_view,
    is_backup_name,
    newest_first,
    origin_of,
    read_backup,
    read_folder,
)
from peercron.core.model.members import Member
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.errors import Busy, Refused
from peercron.formats.api import snapshots as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.auth.auth import forwarded_credentials
from peercron.http_api.endpoints import serves, serves_response
from peercron.http_api.interfaces import BACKGROUND, CERTIFICATES, PEERS, node_of
from peercron.http_api.routes.administration.snapshots import limited, record_save, send_file
from peercron.http_api.routes.cluster.members import require_member
from peercron.node.outgoing.outgoing_session import url_of
from peercron.node.restores.backup_store import BACKUPS_MAX
from peercron.outputs.reading.stored import FORWARDED

#: How long a member may take to list its folder, and how long this node waits for its answer.
LIST_S: Final = 2.0
ANSWER_S: Final = 3.0
#: How long a disk or a member may take for the next piece of a file.
PIECE_S: Final = 30.0
PIECE_BYTES: Final = 1 << 20
#: A member lists at most this many backups. A shared folder also has those of other clusters.
LISTED_MAX: Final = 1_000
_NO_ANSWER: Final = (aiohttp.ClientError, OSError, ValueError, LookupError, TypeError, msgspec.ValidationError)


@serves(api.LIST_BACKUPS)
async def list_of_members(request: web.Request, _: NoQuery) -> api.BackupList:
    """List the backups in the folder of each member, newest first.

    A member that does not answer, or cannot read its folder, has a `problem`.
    """
    node = node_of(request)
    members = {} if FORWARDED in request.headers else joined_members(node.state)
    seated = [member for member_id, member in members.items() if member_id in (node.state.seats or members)]
    others = [member for member in seated if member.info.name != node.name]
    nodes = await asyncio.gather(_list_here(request), *(_list_there(request, member) for member in others))
    return {"nodes": sorted(nodes, key=lambda each: each["node"])}


async def _list_here(request: web.Request) -> api.NodeBackups:
    node, backups = node_of(request), request.app[BACKGROUND].backups
    origins = {each.info.name: origin_of(each.info.incarnation) for each in node.state.members.values()}
    found: list[Backup] = []
    problems = [node.counters.backup_problem]
    for folder in backups.folders:
        try:
            listed, unreadable = await backups.in_thread(LIST_S, read_folder, folder, origins.get(node.name, ""))
        except OSError as error:
            listed, unreadable = [], [f"cannot read {folder}: {error.strerror or error}"]
        found += listed
        problems += unreadable[:BACKUPS_MAX]
    found = newest_first(list({each.path.name: each for each in found}.values()))
    if len(found) > LISTED_MAX:
        problems.append(f"only the newest {LISTED_MAX} of the {len(found)} backups in {backups.folder} are listed")
    views: list[api.BackupView] = [
        {**backup_view(each), "by_member": each.origin in origins.values()} for each in found[:LISTED_MAX]
    ]
    return {"node": node.name, "backups": views, "problem": "; ".join(filter(None, problems))}


async def _list_there(request: web.Request, member: Member) -> api.NodeBackups:
    name = member.info.name
    try:
        async with asyncio.timeout(ANSWER_S), _asking(request, member, api.LIST_BACKUPS.path) as response:
            if response.status != HTTPStatus.OK:
                return _failure(name, str((await response.json())["detail"]))
            answer = msgspec.convert(await response.json(), api.BackupList)["nodes"][0]
    except _NO_ANSWER as error:
        return _failure(name, _silence(error))
    return answer if answer["node"] == name else _failure(name, f"node {answer['node']} answers at its address")


def _failure(name: str, problem: str) -> api.NodeBackups:
    return {"node": name, "backups": [], "problem": problem}


def _silence(error: Exception) -> str:
    return "the node does not answer, so its backups are unknown" + (f": {error}" if str(error) else "")


@asynccontextmanager
async def _asking(request: web.Request, member: Member, path: str) -> AsyncIterator[aiohttp.ClientResponse]:
    node, certificates = node_of(request), request.app[CERTIFICATES]
    async with request.app[PEERS].get(
        url_of(node, member, path),
        headers={FORWARDED: node.name, **forwarded_credentials(request)},
        ssl=certificates.current.http_client if certificates else True,
        timeout=aiohttp.ClientTimeout(sock_connect=ANSWER_S, sock_read=PIECE_S),
    ) as response:
        yield response


@serves_response(api.GET_BACKUP)
async def get_backup(request: web.Request, query: api.BackupQuery) -> web.StreamResponse:
    """Fetch a backup as a snapshot file."""
    node, name = node_of(request), request.match_info["name"]
    if not is_backup_name(name):
        raise _not_found(name, query.node or node.name)
    is_forwarded = FORWARDED in request.headers
    if is_forwarded or query.node in (None, node.name):
        pieces = _pieces_here(request, name)
    else:
        pieces = _pieces_there(request, node.state.members[require_member(node.state, query.node or "")], name)
    with limited(request, "save"):
        async with aclosing(pieces):
            await anext(pieces)
            if not is_forwarded:
                await record_save(request, name)
            return await send_file(request, name, pieces)


async def _pieces_here(request: web.Request, name: str) -> AsyncGenerator[bytes]:
    """Yield an empty piece once the file is found, and then its bytes."""
    backups = request.app[BACKGROUND].backups
    failure: Exception = _not_found(name, node_of(request).name)
    for folder in backups.folders:
        try:
            if (backup := await backups.in_thread(PIECE_S, read_backup, folder / name)) is not None:
                break
        except OSError as error:
            failure = Busy(f"cannot read {folder / name}: {error.strerror or error}")
    else:
        raise failure
    yield b""
    for offset in range(0, backup.size, PIECE_BYTES):
        yield await backups.in_thread(PIECE_S, _read_piece, backup.path, offset)


def _read_piece(path: Path, offset: int) -> bytes:
    with path.open("rb") as file:
        file.seek(offset)
        return file.read(PIECE_BYTES)


async def _pieces_there(request: web.Request, member: Member, name: str) -> AsyncGenerator[bytes]:
    """Yield an empty piece once the member has found the file, and then its bytes."""
    has_begun = False
    try:
        async with _asking(request, member, f"{api.LIST_BACKUPS.path}/{name}") as response:
            if response.status == HTTPStatus.NOT_FOUND:
                raise _not_found(name, member.info.name)
            if response.status != HTTPStatus.OK:
                raise Busy(f"{member.info.name}: {(await response.json())['detail']}")
            has_begun = True
            yield b""
            async for piece in response.content.iter_any():
                yield piece
    except _NO_ANSWER as error:
        if has_begun:
            raise
        raise Busy(f"{member.info.name}: {_silence(error)}") from None


def _not_found(name: str, node: str) -> Refused:
    return Refused("not_found", f"node {node} has no backup {name[:200]!r}; see `peercron snapshot list`")
