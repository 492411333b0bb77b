"""Saving and restoring snapshots over HTTP."""

from __future__ import annotations

import asyncio
import copy
import logging
import random
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from unittest.mock import ANY

import aiohttp
import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import ConfirmDown
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import AdoptSnapshot, BeginRestore, EndRuns, StageSnapshot
from peercron.core.model.idempotency import Once
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger
from peercron.errors import NoLeader, OutcomeUnknown, PeercronError, Refused
from peercron.formats.wire.snapshot import read_snapshot
from peercron.formats.wire.snapshot_file import Header, SnapshotFileReader, SnapshotFileWriter, decompress_chunk
from peercron.http_api.routes.administration import snapshots
from peercron.node.restores import snapshot_restore
from tests.core.apply.restores.test_snapshot_restore import running
from tests.core.apply.workers.test_sessions_of_workers import long_run
from tests.core.state_digest import digest
from tests.formats.wire.test_snapshot import some_state
from tests.formats.wire.test_snapshot_file import file_of, sealed
from tests.http_api.conftest import NOW_MS, RESTORED_GENERATION, Site

pytestmark = pytest.mark.usefixtures("idle_time")

HEADER = Header("other", 9, 1, 2, 3, "0.1.0", 4, 5, 6, 7, 8)


def old_state() -> ClusterState:
    """Return the state of another cluster. The state is so large that a restore sends it in several parts."""
    dice, state = random.Random(5), some_state(11, 300)
    for n in range(3):
        apply(state, PutKey("large", f"k{n}", dice.randbytes(100_000)), state.now_ms)
    return state


OLD = old_state()
FILE = file_of(OLD, HEADER)


async def test_a_snapshot_contains_the_whole_state(site: Site) -> None:
    await site.put_job()
    await site.run_job()
    await site.ask("PUT", "/v1/state/default/k", b"v")
    barriers = site.node.barriers
    answer = await site.get("/v1/snapshot")
    assert (answer.status, answer.headers["Content-Type"]) == (200, "application/octet-stream")
    assert site.node.barriers == barriers + 1
    reader = SnapshotFileReader()
    state = read_snapshot([decompress_chunk(chunk) for chunk in reader.feed(answer.body)])
    header = reader.finish()
    assert repr(state) == repr(site.node.state)
    assert (header.cluster, header.index, header.generation, header.term) == ("peercron", state.index, 1, 7)
    assert (header.created_ms, header.jobs, header.runs, header.keys, header.members) == (NOW_MS, 1, 1, 1, 1)
    assert answer.headers["Peercron-Index"] == str(state.index)
    assert f"peercron-{state.index}.snapshot" in answer.headers["Content-Disposition"]


async def test_without_a_leader_only_a_stale_snapshot_can_be_saved(site: Site) -> None:
    site.node.has_leader = False
    assert (await site.get("/v1/snapshot")).status == 503
    assert (await site.get("/v1/snapshot?consistency=stale")).status == 200
    assert (await site.get("/v1/snapshot?consistency=maybe")).status == 400


async def test_a_snapshot_does_not_contain_later_writes(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """All blocks show the state at the same log index, even those that are made after a later write."""
    await site.put_job()
    before = copy.deepcopy(site.node.state)
    frozen = site.node.snapshot_blocks

    def disturbed() -> Iterator[bytes]:
        blocks = frozen()  # freezes the state now, before the next command changes it
        return (block for block in blocks if apply(site.node.state, PutKey("n", f"{len(block)}", b"v"), NOW_MS))

    monkeypatch.setattr(site.node, "snapshot_blocks", disturbed)
    answer = await site.get("/v1/snapshot")
    assert site.node.state.keys
    assert read_snapshot([decompress_chunk(chunk) for chunk in SnapshotFileReader().feed(answer.body)]) == before


async def test_an_interrupted_snapshot_is_recognizable(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: object) -> Iterator[bytes]:
        yield b"x" * 10
        raise OSError

    monkeypatch.setattr(snapshots, "file_pieces", broken)
    with pytest.raises(aiohttp.ClientError):
        await site.get("/v1/snapshot")
    assert not site.node.state.jobs


async def test_a_head_request_reads_no_state(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "file_pieces", None)
    answer = await site.ask("HEAD", "/v1/snapshot")
    assert (answer.status, answer.body) == (200, b"")


async def test_the_number_of_parallel_saves_is_limited(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(snapshots.AT_ONCE, "save", 0)
    answer = await site.get("/v1/snapshot")
    assert (answer.status, answer.json["code"]) == (429, "busy")


def restored(state: ClusterState) -> bool:
    return repr(state.jobs) == repr(OLD.jobs) and repr(state.cursors) == repr(OLD.cursors)


async def test_a_snapshot_is_restored_into_an_empty_cluster(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert answer.status == 200, answer.text
    assert answer.json == {
        "tokens": [],
        "restored": {"cluster": "other", "index": 9, "generation": 1},
        "index": site.node.state.index,
        "generation": RESTORED_GENERATION,
        "jobs": 4,
        "runs": 5,
        "ledger": 6,
        "keys": 7,
        "notes": [ANY],
    }
    (holder,) = [OLD.members[node_id].info.name for node_id in OLD.live_attempts if node_id in OLD.members]
    assert f"peercron member confirm-down {holder}" in answer.json["notes"][0]
    state = site.node.state
    assert restored(state)
    assert [record.__dict__["what"] for record in caplog.records if record.message == "changed"] == ["adopt_snapshot"]
    assert repr(state.keys) == repr(OLD.keys)
    assert [member.info.name for member in state.members.values() if member.open] == ["n1"]
    assert (await site.get("/v1/jobs")).json["total"] == len(OLD.jobs)


async def test_a_saved_snapshot_can_be_restored(site: Site) -> None:
    await site.put_job()
    await site.ask("PUT", "/v1/state/default/k", b"v")
    file = (await site.get("/v1/snapshot")).body
    await site.ask("DELETE", "/v1/state/default/k")
    assert (await site.ask("PUT", "/v1/snapshot?force=1", file)).status == 200
    assert (await site.get("/v1/state/default/k")).body == b"v"


@pytest.mark.parametrize(
    "spoiled",
    [
        b"",
        b"hello",
        FILE[:-1],
        FILE[: len(FILE) // 2],
        FILE[:40],
        FILE + b"x",
        FILE[:5000] + bytes([FILE[5000] ^ 1]) + FILE[5001:],
        FILE[:-1] + bytes([FILE[-1] ^ 1]),
    ],
    ids=["nothing", "other", "a byte short", "half", "the head", "a byte more", "a changed byte", "its digest"],
)
async def test_a_damaged_file_changes_nothing(site: Site, spoiled: bytes) -> None:
    before, index = digest(site.node.state), site.node.state.index
    answer = await site.ask("PUT", "/v1/snapshot", spoiled)
    assert (answer.status, answer.json["code"], answer.json["retryable"]) == (422, "snapshot_damaged", False)
    assert answer.headers["Content-Type"] == "application/problem+json"
    assert (digest(site.node.state), site.node.state.index) == (before, index)


def sound_file(*contents: bytes) -> bytes:
    writer = SnapshotFileWriter()
    return b"".join([writer.begin(HEADER), *(chunk for c in contents for chunk in writer.write(c)), writer.end()])


async def test_a_valid_file_with_other_content_changes_nothing(site: Site) -> None:
    for content in (b"", b"\x00\x00\x00\x05hello", b"\x00\x00\x01\x00x"):
        answer = await site.ask("PUT", "/v1/snapshot", sound_file(content))
        assert (answer.status, answer.json["code"]) == (422, "snapshot_damaged"), content
    assert site.node.state.stage is None


async def test_a_snapshot_of_a_newer_version_is_rejected_with_its_own_code(site: Site) -> None:
    newer = sound_file(b"\x00\x00\x00\x0b\x92\xa8peercron\x09")
    for file in (newer, sealed(FILE[:8] + b"\0\0\0\2")):
        answer = await site.ask("PUT", "/v1/snapshot", file)
        assert (answer.status, answer.json["code"]) == (422, "snapshot_too_new")
    assert site.node.state.stage is None


async def test_restoring_into_a_used_cluster_needs_force(site: Site) -> None:
    await site.put_job()
    before = digest(site.node.state)
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (answer.status, answer.json["code"]) == (409, "conflict")
    assert "1 job" in answer.json["detail"]
    state = site.node.state
    state.index -= 1  # the refused command has only raised the index
    assert digest(state) == before
    state.index += 1
    assert (await site.ask("PUT", "/v1/snapshot?force=true", FILE)).status == 200
    assert restored(state)
    again = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (again.status, "restored here before" in again.json["detail"]) == (409, True)


async def test_a_forced_restore_ends_live_runs_first(site: Site) -> None:
    await site.put_job()
    run = await site.run_job()
    asked = asyncio.create_task(site.ask("PUT", "/v1/snapshot?force=1", FILE))
    await site.node.waiting.wait()
    assert site.node.state.runs[run["id"]].cancel_requested
    assert not restored(site.node.state)
    await site.node.finish_attempt(run["id"])
    assert (await asked).status == 200
    assert restored(site.node.state)


async def test_a_forced_restore_fails_if_a_run_does_not_end(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_restore, "END_RUNS_S", 0.01)
    await site.put_job()
    await site.run_job()
    answer = await site.ask("PUT", "/v1/snapshot?force=1", FILE)
    assert (answer.status, answer.json["code"]) == (409, "not_ready")
    assert not restored(site.node.state)
    assert (site.node.state.stage, site.node.state.staged) == (None, {})


async def test_a_node_does_one_restore_at_a_time(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(snapshots.AT_ONCE, "restore", 0)
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (answer.status, answer.json["code"]) == (429, "busy")


async def test_a_snapshot_that_is_too_large_is_rejected(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "RESTORE_BYTES_MAX", len(FILE) - 1)
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (answer.status, answer.json["code"]) == (413, "too_large")


async def test_an_upload_that_stops_is_aborted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "READ_TIMEOUT_S", 0.01)
    gone = asyncio.Event()

    async def half() -> AsyncIterator[bytes]:
        yield FILE[:1000]
        await gone.wait()

    answer = await site.ask("PUT", "/v1/snapshot", None, data=half())
    gone.set()
    assert answer.status == 408


class Stumbling:
    """Wraps the node's `propose`: the first command of each given kind fails."""

    def __init__(self, site: Site, error: PeercronError, kinds: tuple[type, ...], *, applied: bool) -> None:
        self.left = dict.fromkeys(kinds, 1)
        self.error, self.applied = error, applied
        self.propose, site.node.propose = site.node.propose, self  # type: ignore[method-assign]

    async def __call__(self, command: Command, timeout_s: float, once: Once | None = None, by: str = "") -> Done:
        if self.left.get(type(command), 0):
            self.left[type(command)] -= 1
            if self.applied:
                await self.propose(command, timeout_s)
            raise self.error
        return await self.propose(command, timeout_s)


@pytest.mark.parametrize("applied", [True, False], ids=["done", "not done"])
async def test_restore_commands_without_a_result_are_retried(site: Site, applied: bool) -> None:
    kinds = (BeginRestore, StageSnapshot, EndRuns, AdoptSnapshot)
    stumbling = Stumbling(site, OutcomeUnknown(), kinds, applied=applied)
    answer = await site.ask("PUT", "/v1/snapshot?force=1", FILE)
    assert (answer.status, answer.json["generation"]) == (200, RESTORED_GENERATION)
    assert restored(site.node.state)
    assert not any(stumbling.left.values())


async def test_a_forced_restore_ends_the_runs_in_steps(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in "abcde":
        await site.put_job(name, nodes=["elsewhere"])
        await site.run_job(name)
    propose, seen = site.node.propose, []

    async def recording(command: Command, *more: object) -> Done:
        seen.append(command)
        return await propose(command, *more)

    monkeypatch.setattr(snapshot_restore, "RUNS_ENDED_AT_ONCE", 2)
    monkeypatch.setattr(site.node, "propose", recording)
    assert (await site.ask("PUT", "/v1/snapshot?force=1", file_of(ClusterState(), HEADER))).status == 200
    assert [command.most for command in seen if isinstance(command, EndRuns)] == [2, 2, 0]


async def test_a_restore_without_a_leader_changes_nothing(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_restore, "RETRY_S", 0.05)
    monkeypatch.setattr(snapshot_restore, "RETRY_PAUSE_S", 0.001)
    site.node.fails = NoLeader()
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (answer.status, answer.json["code"]) == (503, "no_leader")
    site.node.fails = None
    assert (await site.ask("PUT", "/v1/snapshot", FILE)).status == 200


async def test_a_restore_whose_last_command_got_no_result_has_an_unknown_outcome(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_restore, "RETRY_S", 0.05)
    stumbling = Stumbling(site, OutcomeUnknown(), (AdoptSnapshot,), applied=False)
    stumbling.left[AdoptSnapshot] = 10**6
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (answer.status, answer.json["code"]) == (504, "unknown_outcome")
    stumbling.left.clear()
    assert (await site.ask("PUT", "/v1/snapshot", FILE)).status == 200


async def test_a_restore_is_refused_if_another_one_came_first(site: Site) -> None:
    class Other(Stumbling):
        async def __call__(self, command: Command, timeout_s: float, once: Once | None = None, by: str = "") -> Done:
            if isinstance(command, StageSnapshot) and command.part == 1:
                await self.propose(BeginRestore("other", 1, 1), timeout_s)
            return await self.propose(command, timeout_s)

    Other(site, Refused("x"), (), applied=False)
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (answer.status, answer.json["code"]) == (409, "conflict")
    assert site.node.state.stage is not None
    assert site.node.state.stage.restore_id == "other", "the data of the other restore must stay"


async def test_a_restore_does_not_replace_jobs_that_were_created_meanwhile(site: Site) -> None:
    class Meanwhile(Stumbling):
        async def __call__(self, command: Command, timeout_s: float, once: Once | None = None, by: str = "") -> Done:
            if isinstance(command, AdoptSnapshot):
                await self.propose(PutKey("default", "k", b"v"), timeout_s)
                await self.propose(PutJob(Definition("j", EveryTrigger(1000), CommandTask(("true",)))), timeout_s)
            return await self.propose(command, timeout_s)

    Meanwhile(site, Refused("x"), (), applied=False)
    answer = await site.ask("PUT", "/v1/snapshot", FILE)
    assert (answer.status, answer.json["code"]) == (409, "conflict")
    assert [job.key for job in site.node.state.jobs.values()] == ["default/j"]
    assert site.node.state.stage is None


@pytest.mark.parametrize("host", ["member", "worker"])
async def test_a_further_restore_waits_for_the_old_attempts_that_its_snapshot_lacks(
    site: Site, monkeypatch: pytest.MonkeyPatch, host: str
) -> None:
    monkeypatch.setattr(snapshot_restore, "END_RUNS_S", 0.01)
    old = running() if host == "member" else long_run("p")[0]
    earlier = file_of(ClusterState(jobs=old.jobs, job_uids=old.job_uids, cursors=old.cursors), HEADER)
    old.tokens = {}
    for _ in range(2):  # a snapshot that has the attempt need not wait
        old.index += 1
        assert (await site.ask("PUT", "/v1/snapshot?force=1", file_of(old, HEADER))).status == 200
    answer = await site.ask("PUT", "/v1/snapshot?force=1", earlier)
    assert (answer.status, "confirm-down" in answer.text) == (409, True)
    await site.node.do(ConfirmDown(*old.live_attempts))
    assert (await site.ask("PUT", "/v1/snapshot?force=1", earlier)).status == 200


async def test_the_snapshot_of_an_unrelated_cluster_replaces_a_restored_one_at_once(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_restore, "END_RUNS_S", 0.01)
    old = running()
    jobs = {uid: replace(job, created_ms=1) for uid, job in old.jobs.items()}
    for state in (old, ClusterState(jobs=jobs, job_uids=old.job_uids, cursors=old.cursors)):
        assert (await site.ask("PUT", "/v1/snapshot?force=1", file_of(state, HEADER))).status == 200
