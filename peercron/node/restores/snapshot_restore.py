"""Restores a snapshot file: reads and verifies it, copies it into the log in parts, and then replaces the state.

A restore consists of several commands, and only the last one replaces the state. To continue an interrupted restore,
send the same file again, to any node. The file's content identifies the restore, and each command can be repeated.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Final, NamedTuple

from peercron.core.apply.administration.audit import change_of
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.snapshot_restore import (
    AbandonRestore,
    AdoptSnapshot,
    BeginRestore,
    EndRuns,
    StageSnapshot,
    StageSuccesses,
)
from peercron.core.limits import OLD_SUCCESSES_MAX
from peercron.core.queries.attempts.uncertain_attempts import attempts_before_restore, inherited_tokens
from peercron.core.struct_rows import as_struct
from peercron.errors import Busy, NoLeader, OutcomeUnknown, ProposalError, Refused, SnapshotDamaged
from peercron.formats.wire.snapshot import SnapshotChecker, SnapshotReader, TablesReader
from peercron.formats.wire.snapshot_file import DIGEST_BYTES, Header, SnapshotFileReader
from peercron.formats.wire.snapshot_parts_reader import PartsReader, snapshot_check
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S, log_change
from peercron.node.restores.lost_successes import TABLES, OtherRows, Search, find_successes
from peercron.system.cooperative_iteration import in_parts
from peercron.units import counted
from peercron.views.runs.disconnected_attempts import confirm_down_advice, member_disconnection

log = logging.getLogger(__name__)

#: How many runs one command cancels. Each command blocks the event loop of every member until it is applied.
RUNS_ENDED_AT_ONCE: Final = 200
#: How long a command is retried if the cluster does not answer.
RETRY_S: Final = 30.0
#: Pause between two tries of a command.
RETRY_PAUSE_S: Final = 0.1
#: How long a forced restore waits for live attempts to end.
END_RUNS_S: Final = 60.0
#: Its refusal names at most this many unreachable nodes.
NODES_NAMED_MAX: Final = 10


@as_struct
class SnapshotUpload:
    """A complete and valid snapshot file that this version can read."""

    header: Header
    parts: tuple[bytes, ...]
    #: Digest of all parts in their order.
    digest: bytes
    #: Feature level of the cluster that wrote the snapshot.
    level: int
    #: Digest of each of its access tokens -> name.
    tokens: dict[bytes, str]
    #: The run id and the fencing token of each of its live attempts.
    attempts: frozenset[tuple[str, int]]
    #: See `SnapshotChecker.jobs`.
    jobs: frozenset[tuple[str, int]]

    @property
    def restore_id(self) -> str:
        return self.digest.hex()


class Restore(NamedTuple):
    #: The result of AdoptSnapshot.
    done: Done
    search: Search


async def receive_snapshot(pieces: AsyncIterable[bytes]) -> SnapshotUpload:
    """Read a snapshot file to its end, and verify it.

    Raises:
        SnapshotDamaged: the file is damaged, or is not a snapshot.
        SnapshotTooNew: a newer release has written the file.
    """
    checker = SnapshotChecker()
    reader, content, flaw = SnapshotFileReader(), snapshot_check(checker), None
    parts: list[bytes] = []
    digest = hashlib.blake2b(digest_size=DIGEST_BYTES)
    async for piece in pieces:
        try:
            # Keep reading after an error, because the client reads the response only after sending the whole file.
            new_parts = reader.feed(piece) if flaw is None else []
        except SnapshotDamaged as error:
            flaw = error
            continue
        for part in new_parts:
            digest.update(part)
            parts.append(part)
            content.feed(part)
            await asyncio.sleep(0)
    if flaw is not None:
        raise flaw
    header = reader.finish()  # check the checksum first, because errors in the content of a damaged file mean nothing
    state = content.finish()
    tokens = {token_digest: token.name for token_digest, token in state.tokens.items()}
    attempts = frozenset(each for held in state.live_attempts.values() for each in held.items())
    return SnapshotUpload(header, tuple(parts), digest.digest(), state.level, tokens, attempts, frozenset(checker.jobs))


async def read_upload(upload: SnapshotUpload, reader: SnapshotReader) -> ClusterState:
    """Return the state in the file, as far as this reader keeps it."""
    content = PartsReader(reader)
    for part in upload.parts:
        content.feed(part)
        await asyncio.sleep(0)
    return content.finish()


async def await_fresh_state(node: NodePort) -> None:
    """Wait until the state has all acknowledged writes, as long as a restore waits for a leader. Raises NoLeader."""
    with suppress(TimeoutError):
        async with asyncio.timeout(RETRY_S):
            while True:
                with suppress(NoLeader):
                    return await node.read_barrier(TIMEOUT_S)
                await asyncio.sleep(RETRY_PAUSE_S)
    raise NoLeader(f"the cluster has had no leader for {RETRY_S:g} s")


async def restore_snapshot(
    node: NodePort,
    upload: SnapshotUpload,
    *,
    force: bool,
    by: str = "",
    paused: bool = False,
    others: OtherRows | None = None,
) -> Restore:
    """Copy the file into the log and replace the state with it.

    The successes that the file lacks are looked up once no run can succeed any more, and before the state is replaced.
    So no planner sees the snapshot without them.

    Args:
        node: any member.
        upload: the file.
        force: replace the data of a cluster that has any.
        by: who asked for the restore, for the audit log.
        paused: leave all schedules paused.
        others: reads the histories of the other members.

    Raises:
        Refused: the cluster is not empty and `force` is off, live runs did not end, or another restore came first.
        NoLeader: a command had no result for too long. The state was not replaced.
        OutcomeUnknown: the state may have been replaced.
    """
    restore_id, parts = upload.restore_id, upload.parts
    size = sum(map(len, parts))
    await _propose_with_retries(node, BeginRestore(restore_id, len(parts), size, force, upload.level))
    log.info("restore_begun", extra={"restore": restore_id[:12], "parts": len(parts), "bytes": size})
    try:
        for number, part in enumerate(parts):  # one at a time, so that a member reads only one part in a turn
            await _propose_with_retries(node, StageSnapshot(restore_id, number, part))
        await node.outlast_member_leases()  # the cluster of the snapshot may have ended just now
        older = await read_upload(upload, TablesReader(TABLES, node.state))
        if force:
            await _end_runs(node, upload)
        search = await find_successes(node, older, node.state.now_ms, others)
        done = await _adopt(node, AdoptSnapshot(restore_id, len(parts), upload.digest, force, paused), search, by)
    except Refused:
        await _abandon(node, restore_id)
        raise
    log.info("restore_done", extra={"restore": restore_id[:12], "generation": done.value})
    return Restore(done, search)


async def _end_runs(node: NodePort, upload: SnapshotUpload) -> None:
    """End all live attempts, and wait until they have ended.

    The snapshot may contain a run that is live now. Unless its attempt ends first, the work would be done twice.
    """
    restore_id = upload.restore_id
    for _ in range(len(node.state.runs) // RUNS_ENDED_AT_ONCE):
        await _propose_with_retries(node, EndRuns(restore_id, RUNS_ENDED_AT_ONCE))
    await _propose_with_retries(node, EndRuns(restore_id))
    try:
        async with asyncio.timeout(END_RUNS_S):
            while _attempts_left(node.state, upload):
                await node.wait_changed(node.state.index, END_RUNS_S)
    except TimeoutError:
        left = _attempts_left(node.state, upload)
        notes = islice(_notes_on_unreachable(node.state), NODES_NAMED_MAX)
        advice = "; ".join(notes) or "see `peercron doctor`, and try again when they have ended"
        detail = f"still running after {END_RUNS_S:g} s: {counted(left, 'attempt')}; {advice}"
        raise Refused("not_ready", detail) from None


def _attempts_left(state: ClusterState, upload: SnapshotUpload) -> int:
    """Return how many attempts must still end before the snapshot can replace the state.

    An attempt that was inherited from an earlier restore counts if this snapshot does not have it. It does not count if
    the snapshot has none of the present jobs, and so cannot repeat their runs. So a user who has restored the wrong
    file can restore the right one at once.
    """
    left = attempts_before_restore(state)
    inherited = inherited_tokens(state)
    if inherited and any((job.uid, job.created_ms) in upload.jobs for job in state.jobs.values()):
        live = {each for held in state.live_attempts.values() for each in held.items()}
        left += sum(token in inherited for _, token in live - upload.attempts)
    return left


def _notes_on_unreachable(state: ClusterState) -> Iterator[str]:
    for node_id in state.live_attempts:
        if what := member_disconnection(state, node_id):
            yield f"{what}; {confirm_down_advice(state, node_id)}"


async def _adopt(node: NodePort, command: AdoptSnapshot, search: Search, by: str) -> Done:
    """Stage the successes that the snapshot lacks, and replace the state."""
    for part in in_parts(search.successes.items(), OLD_SUCCESSES_MAX):
        await _propose_with_retries(node, StageSuccesses(command.restore_id, tuple(part)))
    try:
        done = await _propose_with_retries(node, command, by)
    except NoLeader:
        # A leader may have committed one of the tries and failed before it could answer.
        raise OutcomeUnknown from None
    log_change(*change_of(node.state, command), by)
    return done


async def _propose_with_retries(node: NodePort, command: Command, by: str = "") -> Done:
    """Propose a command, and retry until it has a result. Raises NoLeader if there is none after RETRY_S.

    The command must be idempotent, because the cluster may apply it twice.
    """
    last_error: ProposalError = NoLeader()
    try:
        async with asyncio.timeout(RETRY_S):
            while True:
                try:
                    return await node.propose(command, TIMEOUT_S, None, by)
                except (NoLeader, Busy, OutcomeUnknown) as error:
                    last_error = error
                await asyncio.sleep(RETRY_PAUSE_S)
    except TimeoutError:
        raise NoLeader(f"the restore made no progress for {RETRY_S:g} s: {last_error}") from None


async def _abandon(node: NodePort, restore_id: str) -> None:
    """Drop the staged parts now. If this fails, the cluster drops them later."""
    try:
        await node.propose(AbandonRestore(restore_id), TIMEOUT_S)
    except ProposalError as error:
        log.info("restore_not_abandoned", extra={"restore": restore_id[:12], "reason": str(error)})
