"""Routes of snapshots: save the whole state as a file, and restore it from such a file."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager, suppress
from heapq import nsmallest
from typing import Final

import aiohttp
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LOST_SUCCESSES_MAX, RESTORE_BYTES_MAX
from peercron.errors import Busy
from peercron.formats.api import snapshots as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.wire.secret_keys import has_scrypt
from peercron.formats.wire.snapshot import SnapshotReader
from peercron.formats.wire.snapshot_file import Header
from peercron.http_api.auth.auth import caller_of
from peercron.http_api.endpoints import serves, serves_response
from peercron.http_api.interfaces import BACKGROUND, CERTIFICATES, CLOCK, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.routes.administration.tokens import token_view
from peercron.http_api.writes.commit import record_change
from peercron.node.assignments.secrets import unreadable_secrets
from peercron.node.history.copies.history_pages import OtherHistories
from peercron.node.replication.commit import log_change
from peercron.node.restores.lost_successes import OtherRows, Search, find_successes
from peercron.node.restores.restore_preview import Slot, preview_restore
from peercron.node.restores.snapshot_content import file_pieces, header_of
from peercron.node.restores.snapshot_restore import (
    await_fresh_state,
    read_upload,
    receive_snapshot,
    restore_snapshot,
)
from peercron.units import counted
from peercron.views.json_rows import instant
from peercron.views.problems.unreadable_secrets import note_on_secrets
from peercron.views.restores import secret_changes, token_notes
from peercron.views.runs.disconnected_attempts import WORKERS_AWAITED, member_notes
from peercron.views.teams.namespace_notes import notes_on_restore

#: How many snapshots a node may save, and how many it may restore, at the same time. Both need much memory: a save
#: keeps a copy of the state's tables, and a restore keeps the whole file.
AT_ONCE: Final = {"save": 4, "restore": 1}
#: An upload that sends nothing for this long is aborted.
READ_TIMEOUT_S: Final = 60.0
#: A download is aborted if its client reads nothing for this long.
WRITE_TIMEOUT_S: Final = 60.0
#: How long a download waits for its entry in the audit log.
AUDIT_S: Final = 1.0
#: A preview lists this many slots of each kind.
SLOTS_LISTED_MAX: Final = 1_000

#: Counts the saves and the restores that are in progress. It has the same keys as AT_ONCE.
IN_PROGRESS: web.AppKey[Counter[str]] = web.AppKey("in_progress", Counter)


@serves_response(api.SAVE)
async def save(request: web.Request, _: NoQuery) -> web.StreamResponse:
    """Save a snapshot: the whole state of the cluster as one file.

    Without ?consistency=stale, it contains every write that was acknowledged before the request.
    """
    node = node_of(request)
    with limited(request, "save"):
        await fresh_state(request)
        header, blocks = header_of(node, request.app[CLOCK].wall_ms()), node.snapshot_blocks()
        await record_save(request, "")
        name = f"{header.cluster}-{header.index}.snapshot"
        return await send_file(request, name, _file(header, blocks))


async def _file(header: Header, blocks: Iterator[bytes]) -> AsyncIterator[bytes]:
    for piece in file_pieces(header, blocks):
        yield piece


async def record_save(request: web.Request, name: str) -> None:
    """Put a download of the whole state into the audit log. Without a majority, only this node's log has it."""
    if request.method != "GET":
        return
    with suppress(TimeoutError):
        if node_of(request).leader() is not None:
            async with asyncio.timeout(AUDIT_S):
                await record_change(request, "save_snapshot", name)
                return
    log_change("save_snapshot", name, caller_of(request))


async def send_file(request: web.Request, name: str, pieces: AsyncIterator[bytes]) -> web.StreamResponse:
    """Answer with a snapshot file."""
    headers = {"Content-Type": "application/octet-stream", "Content-Disposition": f'attachment; filename="{name}"'}
    response = web.StreamResponse(headers=headers)
    await response.prepare(request)
    if request.method == "GET":
        await _send(request, response, pieces)
    return response


async def _send(request: web.Request, response: web.StreamResponse, pieces: AsyncIterator[bytes]) -> None:
    try:
        async for piece in pieces:
            if piece:
                async with asyncio.timeout(WRITE_TIMEOUT_S):
                    await response.write(piece)
            await asyncio.sleep(0)
    except (aiohttp.ClientError, OSError, TimeoutError):
        # The checksum is at the end of the file, so the reader of an aborted download sees that it is incomplete.
        if request.transport is not None:
            request.transport.abort()
        return
    await response.write_eof()


@serves(api.RESTORE)
async def restore(request: web.Request, query: api.RestoreQuery) -> api.Restored:
    """Restore a snapshot: replace the data of the cluster with the file in the body.

    If the cluster already has data, such as jobs or keys, the request is refused unless it has ?force=1. A forced
    restore first ends all live runs. The cluster always keeps its members. A new cluster gets the snapshot's access
    tokens, and one that is in use keeps its own.

    No slot runs again whose success a member knows. A slot with the guarantee at_most_once is not started.
    """
    with limited(request, "restore"):
        upload = await receive_snapshot(_uploaded_pieces(request))
        before = dict(node_of(request).state.tokens)
        by, others = caller_of(request), _other_rows(request)
        done, search = await restore_snapshot(
            node_of(request), upload, force=query.force, by=by, paused=query.paused, others=others
        )
    header, state = upload.header, node_of(request).state
    restored: api.Restored = {
        "restored": {"cluster": header.cluster, "index": header.index, "generation": header.generation},
        "index": done.index,
        "generation": int(done.value or 0),
        "jobs": header.jobs,
        "runs": header.runs,
        "ledger": header.ledger,
        "keys": header.keys,
    }
    tokens = [token_view(request, token) for token in sorted(state.tokens.values(), key=lambda token: token.name)]
    restored["tokens"] = [token for token in tokens if not token["expired"]]
    notes = [*token_notes(before, upload.tokens, state.tokens), *member_notes(state), *_repeat_notes(state, search)]
    if unreadable := await unreadable_secrets(state, node_of(request).settings.secrets):
        notes.append(note_on_secrets(unreadable, has_scrypt=has_scrypt()))
    if notes := notes + [WORKERS_AWAITED] * bool(state.awaited_grace_ms):
        restored["notes"] = notes
    return restored


@serves(api.PREVIEW_RESTORE)
async def preview(request: web.Request, query: api.PreviewQuery) -> api.RestorePreview:
    """Show which slots a restore of the file in the body would run, and which stored secrets it would change.

    This changes nothing.
    """
    node = node_of(request)
    with limited(request, "restore"):
        upload = await receive_snapshot(_uploaded_pieces(request))
        await await_fresh_state(node)
        older = await read_upload(upload, SnapshotReader(node.state))
        secrets, of_purges = secret_changes(node.state, older), notes_on_restore(node.state, older)
        now_ms = max(request.app[CLOCK].wall_ms(), node.state.now_ms)
        search = await find_successes(node, older, now_ms, _other_rows(request))
        slots = await preview_restore(search, max(node.state.level, upload.level), paused=query.paused)
    return {
        "starting": _slots_view(slots.starting),
        "not_started": _slots_view(slots.not_started),
        "succeeded": _slots_view(slots.succeeded),
        "secrets_going_back": secrets.going_back,
        "secrets_vanishing": secrets.vanishing,
        "notes": [*of_purges, *_repeat_notes(node.state, search)],
    }


def _slots_view(slots: list[Slot]) -> api.LostSlots:
    listed = nsmallest(SLOTS_LISTED_MAX, slots)
    rows = [api.LostSlot(job=key, scheduled_for=instant(at_ms), run=id_ or None) for key, at_ms, id_ in listed]
    return {"count": len(slots), "slots": rows}


def _other_rows(request: web.Request) -> OtherRows:
    app = request.app
    return OtherHistories(node_of(request), app[CLOCK], app[BACKGROUND].session, app[CERTIFICATES]).rows_of


def _repeat_notes(state: ClusterState, search: Search) -> Iterator[str]:
    """Yield the reasons why the restore may repeat a success."""
    if search.unknown:
        period = f"from {instant(search.unknown[0][0])} to {instant(search.unknown[-1][1])}"
        yield f"no member has answered with all runs {period}, so slots that have succeeded then may run again"
    if search.is_cut:
        yield f"a restore remembers {LOST_SUCCESSES_MAX} successes, so the slots of further ones may run again"


async def _uploaded_pieces(request: web.Request) -> AsyncIterator[bytes]:
    """Yield the bytes of the body. Raises BadRequest if the file is too large, or if the upload stops."""
    size = 0
    while piece := await _next_piece(request):
        size += len(piece)
        if size > RESTORE_BYTES_MAX:
            raise BadRequest("body", f"must be at most {RESTORE_BYTES_MAX} bytes", code="too_large", status=413)
        yield piece


async def _next_piece(request: web.Request) -> bytes:
    """Return the next bytes of the body, or b"" at its end."""
    try:
        async with asyncio.timeout(READ_TIMEOUT_S):
            return await request.content.readany()
    except TimeoutError:
        message = f"the upload stopped: no data for {READ_TIMEOUT_S:g} s; send it again"
        raise BadRequest("body", message, status=408) from None


@contextmanager
def limited(request: web.Request, action: str) -> Iterator[None]:
    """Count a save or restore while it is in progress. Raises Busy if the limit in AT_ONCE is already reached."""
    in_progress = request.app[IN_PROGRESS]
    if in_progress[action] >= AT_ONCE[action]:
        running = counted(in_progress[action], action)
        detail = f"cannot {action} a snapshot: this node already has {running} in progress; try again later"
        raise Busy(detail)
    in_progress[action] += 1
    try:
        yield
    finally:
        in_progress[action] -= 1
