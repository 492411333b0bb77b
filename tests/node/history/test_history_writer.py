from __future__ import annotations

import asyncio
import os
import sqlite3
import threading
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.rewinds import RewindTime
from peercron.core.limits import GENERATION_SHIFT, RUNS_KEPT_PER_JOB
from peercron.core.model.event_log import EventLog
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.policies import Keep
from peercron.core.model.runs import AttemptState
from peercron.errors import Refused
from peercron.node.history import audit_backlog
from peercron.node.history import history_writer as history
from peercron.node.history.audit_table import audit_gaps
from peercron.node.history.forks import Author
from peercron.node.history.history_file import Gap, HistoryFile, Retention
from peercron.node.history.history_writer import History
from peercron.node.history.limits import FREE_BYTES_MIN, FREE_SHARE_MIN, QUESTIONS_MAX
from peercron.node.history.queries import Window, gaps, newest_runs
from tests.core.builders import HOUR, NOW, cluster, done, finished, fired, only_run, put
from tests.node.history.rows import open_file, row
from tests.polling import until
from tests.system.host.retention_mutant import ageing_by_the_wall_clock

pytestmark = pytest.mark.usefixtures("idle_time")

#: Timeout of a query. Only a query that would never end takes so long.
ANSWER_S = 20.0
#: The further fields of `statvfs`, for a file system that counts no inodes.
NO_INODES = {"f_files": 0, "f_favail": 0, "f_flag": 0}


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "BATCH_S", 0)
    monkeypatch.setattr(history, "RETRY_S", 0.01)
    monkeypatch.setattr(history, "SETTLE_S", 2 * ANSWER_S)


class Member:
    """The history of a node whose state the test changes."""

    def __init__(self, state: ClusterState, file: HistoryFile | None, author: Author | None = None) -> None:
        self.machine = SimpleNamespace(state=state, generation=0)
        self.history = History(self.machine, file, author=author)
        self.history.start()

    @property
    def state(self) -> ClusterState:
        state: ClusterState = self.machine.state
        return state

    def run(self, nth: int, outcome: AttemptState = AttemptState.SUCCEEDED) -> None:
        """Let one slot of the job run and end."""
        run_slots(self.state, [nth], outcome)
        self.history.after_turn()

    async def rows(self) -> list[HistoryRow]:
        async with asyncio.timeout(ANSWER_S):
            return await self.history.ask(all_runs)

    async def gaps(self) -> list[Gap]:
        return await self.history.ask(lambda connection: gaps(connection, 0, 1 << 60))

    async def close(self) -> None:
        async with asyncio.timeout(ANSWER_S):
            await self.history.close()


def all_runs(connection: sqlite3.Connection) -> list[HistoryRow]:
    return newest_runs(connection, Window(0, 1 << 60), 5_000).rows


def run_slots(state: ClusterState, numbers: range | list[int], outcome: AttemptState = AttemptState.SUCCEEDED) -> None:
    for nth in numbers:
        at_ms = NOW + nth * 1_000
        fired(state, at_ms)
        done(state, finished(only_run(state), outcome, output_tail="one\nlast words\n\n"), at_ms)


def closed_file(folder: Path) -> HistoryFile:
    file = open_file(folder)
    file.close()
    return file


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Member]:
    state = cluster("n1")
    put(state)
    started = Member(state, closed_file(tmp_path))
    yield started
    await started.close()


async def test_a_run_is_in_the_history_as_soon_as_it_has_ended(member: Member) -> None:
    member.run(1, AttemptState.FAILED)
    (row,) = await member.rows()
    assert (row.job_key, row.slot_ms, row.outcome, row.nodes) == ("default/job", NOW + 1_000, "failed", "n1")
    assert row.last_line == "last words"


async def test_a_node_that_stops_and_applies_its_log_again_has_each_run_once(member: Member, tmp_path: Path) -> None:
    member.run(1)
    before = await member.rows()
    member.run(2)
    await member.close()
    replayed = cluster("n1")
    put(replayed)
    again = Member(replayed, closed_file(tmp_path))
    again.run(1)
    again.run(2)
    assert (await again.rows())[1:] == before
    await again.close()


async def test_runs_whose_log_entries_a_snapshot_replaced_come_from_the_ledger(member: Member) -> None:
    """The snapshot has only the newest runs in full. Of older runs, it has only the ledger entries."""
    member.run(1)
    await member.rows()
    ahead = cluster("n1")
    put(ahead)
    run_slots(ahead, range(1, RUNS_KEPT_PER_JOB + 6))
    ahead.unwritten = member.state.unwritten
    member.machine.state, member.machine.generation = ahead, 1
    member.history.after_turn()
    rows = await member.rows()
    assert [row.slot_ms for row in rows] == [NOW + nth * 1_000 for nth in range(RUNS_KEPT_PER_JOB + 5, 0, -1)]
    (gap,) = await member.gaps()
    assert gap.through_ms == ahead.now_ms, "a gap is recorded, because the ledger has no durations"
    member.history.after_turn()
    assert not member.history.is_behind, "the ledger is read once for each snapshot"


async def test_a_new_leader_before_the_snapshot_hides_no_runs(member: Member) -> None:
    """A node that was away records the election of the new leader before it gets the snapshot. The history must still
    get the runs in the snapshot, although they ended before the election.
    """
    member.run(1)
    member.state.unwritten = [Incident(NOW + 3_600_000, "leader", "elected", "n2")]
    member.history.after_turn()
    assert len(await member.rows()) == 1
    ahead = cluster("n1")
    put(ahead)
    run_slots(ahead, range(1, 6))
    ahead.unwritten = member.state.unwritten
    member.machine.state, member.machine.generation = ahead, 1
    member.history.after_turn()
    assert len(await member.rows()) == 5


async def test_a_restart_leaves_no_gap(member: Member) -> None:
    for nth in range(1, RUNS_KEPT_PER_JOB + 6):
        member.run(nth)
    await member.rows()
    member.machine.generation += 1
    member.history.after_turn()
    assert len(await member.rows()) == RUNS_KEPT_PER_JOB + 5
    assert await member.gaps() == []


async def test_the_ledger_of_a_restored_snapshot_is_added_to_the_history(member: Member) -> None:
    """The restored runs must be added, although they are older than the newest run in the history."""
    member.run(2_000)
    await member.rows()
    restored = cluster("n1")
    put(restored, "other")
    put(restored)
    run_slots(restored, range(1, 4))
    restored.now_ms, restored.generation, restored.unwritten = member.state.now_ms, 2, member.state.unwritten
    member.machine.state, member.machine.generation = restored, 1
    member.history.after_turn()
    assert [row.slot_ms for row in await member.rows()] == [NOW + nth * 1_000 for nth in (2_000, 3, 2, 1)]


async def test_the_gap_before_a_restored_snapshot_ends_at_the_first_known_run(member: Member) -> None:
    member.run(2_000)
    (known,) = await member.rows()
    restored = cluster("n1")
    put(restored)
    run_slots(restored, range(1, RUNS_KEPT_PER_JOB + 6))
    restored.now_ms, restored.generation, restored.unwritten = member.state.now_ms, 2, member.state.unwritten
    member.machine.state, member.machine.generation = restored, 1
    member.history.after_turn()
    assert len(await member.rows()) == RUNS_KEPT_PER_JOB + 6
    assert await member.gaps() == [Gap(0, known.ended_ms)]


async def test_the_gap_before_a_restored_snapshot_ends_with_it_if_no_run_is_known(member: Member) -> None:
    assert await member.rows() == []
    restored = cluster("n1")
    put(restored)
    run_slots(restored, range(1, RUNS_KEPT_PER_JOB + 6))
    restored.generation, restored.unwritten = 2, member.state.unwritten
    member.machine.state, member.machine.generation = restored, 1
    member.history.after_turn()
    assert len(await member.rows()) == RUNS_KEPT_PER_JOB + 5
    assert await member.gaps() == [Gap(0, restored.now_ms)]


async def test_a_snapshot_that_arrives_while_the_last_one_is_copied_is_copied_too(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, may_continue, begin = threading.Event(), threading.Event(), HistoryFile.begin_generation

    def slow_begin(file: HistoryFile, generation: int) -> None:
        begun.set()
        may_continue.wait(ANSWER_S)
        begin(file, generation)

    monkeypatch.setattr(HistoryFile, "begin_generation", slow_begin)
    await until(begun.is_set)
    ahead = cluster("n1")
    put(ahead)
    run_slots(ahead, range(1, 4))
    ahead.unwritten = member.state.unwritten
    member.machine.state, member.machine.generation = ahead, 1
    member.history.after_turn()
    may_continue.set()
    assert len(await member.rows()) == 3


async def test_a_first_copy_of_the_ledger_that_was_interrupted_is_completed(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    file.add([row(NOW + 3_000)])  # the node stopped before it had written the rest
    file.close()
    state = cluster("n1")
    put(state)
    run_slots(state, range(1, RUNS_KEPT_PER_JOB + 6))
    state.generation = 2
    member = Member(state, file)
    assert len(await member.rows()) == RUNS_KEPT_PER_JOB + 6
    assert await member.gaps() == [Gap(0, state.now_ms)]
    await member.close()


async def test_rows_beyond_the_buffer_are_read_from_the_ledger(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    await member.rows()
    monkeypatch.setattr(history, "WAITING_MAX", 3)
    behind = []
    for nth in range(1, 6):  # without a pause in which the file could be written
        member.run(nth)
        behind.append(member.history.is_behind)
    assert behind == [False] * 3 + [True] * 2
    assert len(await member.rows()) == 5


async def test_a_full_disk_stops_the_history_and_not_the_node(
    member: Member, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await member.rows()

    def add(*_: object) -> None:
        raise sqlite3.OperationalError("database or disk is full")

    with monkeypatch.context() as full_disk:
        full_disk.setattr(HistoryFile, "add", add)
        member.run(1)
        assert await member.rows() == [], "a query does not wait until the disk has room"
        assert member.history.problem == "database or disk is full"
    assert "history_not_written" in caplog.text
    await until(lambda: not member.history.problem)
    assert len(await member.rows()) == 1


async def test_the_last_free_space_on_the_disk_is_left_for_the_log(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    await member.rows()
    with monkeypatch.context() as nearly_full:
        values = SimpleNamespace(f_frsize=4_096, f_bavail=10_000, f_blocks=10_000_000, f_bfree=0, **NO_INODES)
        nearly_full.setattr(os, "statvfs", lambda _: values)
        member.run(1)
        await until(lambda: member.history.problem)
        assert "no room for the history" in member.history.problem
    assert len(await until(member.rows)) == 1


@pytest.mark.parametrize(
    ("disk_bytes", "free_bytes_min"),
    [(1 << 40, FREE_BYTES_MIN), (1_000_000, int(1_000_000 * FREE_SHARE_MIN))],
)
def test_the_history_needs_some_free_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, disk_bytes: int, free_bytes_min: int
) -> None:
    disk = SimpleNamespace(f_frsize=1, f_blocks=disk_bytes, f_bavail=free_bytes_min, f_bfree=0, **NO_INODES)
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    history._check_room(tmp_path)
    disk.f_bavail -= 1
    with pytest.raises(OSError, match="no room for the history"):
        history._check_room(tmp_path)


async def test_a_node_without_a_history_says_so() -> None:
    without = History(SimpleNamespace(state=ClusterState(), generation=0), None)
    without.start()
    without._machine.generation = 1  # a snapshot has replaced the state
    without.after_turn()
    assert not without.is_behind
    with pytest.raises(Refused, match="keeps no history") as refused:
        await without.ask(lambda _: None)
    assert (refused.value.code, refused.value.index) == ("not_found", 0)
    await without.close()


async def test_the_history_of_a_job_is_kept_as_long_as_the_job_says(tmp_path: Path) -> None:
    state = cluster("n1")
    put(state, keep=Keep(history_ms=HOUR))
    put(state, "other")
    put(state, "deleted")
    member = Member(state, closed_file(tmp_path))
    for nth in (1, 2 * HOUR // 1_000):  # the node writes all these runs together, and then deletes old rows
        at_ms = NOW + nth * 1_000
        for name in ("job", "other", "deleted"):
            fired(state, at_ms, name=name)
            done(state, finished(only_run(state, name)), at_ms)
    done(state, DeleteJob("default/deleted"), state.now_ms)
    member.history.after_turn()

    async def kept() -> bool:
        return len(await member.rows()) < 6

    await until(kept)
    keys = sorted(row.job_key.removeprefix("default/") for row in await member.rows())
    assert keys == ["deleted", "deleted", "job", "other", "other"]
    await member.close()


async def test_a_query_waits_for_the_rows_of_runs_that_have_ended(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    member.run(1)
    await member.rows()
    monkeypatch.setattr(history, "BATCH_S", 0.03)
    member.run(2)
    assert len(await member.rows()) == 2


async def test_a_snapshot_is_noticed_although_no_run_ends(member: Member) -> None:
    for nth in (1, 2):  # `rows` returns when the run is in the file
        member.run(nth)
        await member.rows()
    ahead = cluster("n1")
    put(ahead)
    run_slots(ahead, range(1, 6))
    ahead.unwritten = member.state.unwritten
    member.machine.state, member.machine.generation = ahead, 1
    member.history.after_turn()
    assert len(await member.rows()) == 5


async def test_a_gap_ends_where_the_log_continues_after_a_snapshot(member: Member) -> None:
    member.run(1)
    await member.rows()
    ahead = cluster("n1")
    put(ahead)
    run_slots(ahead, range(1, RUNS_KEPT_PER_JOB + 6))
    ahead.unwritten = member.state.unwritten
    run_slots(ahead, range(1_001, 1_003))  # two runs end before the history notices the snapshot
    member.machine.state, member.machine.generation = ahead, 1
    member.history.after_turn()
    last, first_after = (await member.rows())[:2]
    assert last.ended_ms > first_after.ended_ms
    assert [gap.through_ms for gap in await member.gaps()] == [first_after.ended_ms]


async def test_a_query_does_not_wait_for_runs_that_end_later(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    await member.rows()
    monkeypatch.setattr(history, "ROWS_PER_WRITE_MAX", 1)
    may_continue, add = threading.Event(), HistoryFile.add

    def slow_add(file: HistoryFile, rows: Iterable[Any], *more: Any) -> None:
        if any(row.slot_ms == NOW + 2_000 for row in rows):
            may_continue.wait(2 * ANSWER_S)
        add(file, rows, *more)

    monkeypatch.setattr(HistoryFile, "add", slow_add)
    member.run(1)
    asked = asyncio.create_task(member.rows())
    await asyncio.sleep(0)
    member.run(2)
    try:
        assert len(await asked) == 1
        monkeypatch.setattr(history, "SETTLE_S", 0.01)
        assert len(await member.rows()) == 1, "a query does not wait forever"
    finally:
        may_continue.set()
    monkeypatch.setattr(history, "SETTLE_S", 2 * ANSWER_S)
    assert len(await member.rows()) == 2


async def test_a_question_that_fails_or_takes_too_long_is_refused(member: Member) -> None:
    def ask(error: Exception) -> Any:
        def question(_: sqlite3.Connection) -> None:
            raise error

        return member.history.ask(question)

    for error, code, message in (
        (TimeoutError(), "limit", "the query took longer than 10 s; choose a shorter period"),
        (sqlite3.OperationalError("disk I/O error"), "not_ready", "the history file cannot be read: disk I/O error"),
    ):
        with pytest.raises(Refused) as refused:
            await ask(error)
        assert (refused.value.code, str(refused.value), refused.value.index) == (code, message, 0)


async def test_a_limited_number_of_queries_run_at_a_time(member: Member) -> None:
    may_continue, running = threading.Event(), []

    def question(_: sqlite3.Connection) -> None:
        running.append(1)
        may_continue.wait(ANSWER_S)

    asked = [asyncio.create_task(member.history.ask(question)) for _ in range(QUESTIONS_MAX + 1)]
    await until(lambda: len(running) >= QUESTIONS_MAX)
    await asyncio.to_thread(lambda: None)
    assert len(running) == QUESTIONS_MAX
    may_continue.set()
    await asyncio.gather(*asked)
    assert len(running) == QUESTIONS_MAX + 1


async def test_rows_from_another_node_fill_a_part_of_a_gap(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    ahead = cluster("n1")
    put(ahead)
    run_slots(ahead, range(1, RUNS_KEPT_PER_JOB + 6))
    ahead.unwritten = member.state.unwritten
    member.machine.state, member.machine.generation = ahead, 1
    member.history.after_turn()
    known = len(await member.rows())
    (gap,) = await member.gaps()
    left = [Gap(gap.from_ms, gap.from_ms + 5)]
    with monkeypatch.context() as full:
        values = SimpleNamespace(f_frsize=4_096, f_bavail=10_000, f_blocks=10_000_000, f_bfree=0, **NO_INODES)
        full.setattr(os, "statvfs", lambda _: values)
        with pytest.raises(OSError, match="no room for the history"):
            await member.history.fill(lambda file: file.fill_gap([row(NOW)], gap, left))
    assert (len(await member.rows()), await member.gaps()) == (known, [gap])
    await member.history.fill(lambda file: file.fill_gap([row(NOW)], gap, left))
    assert (len(await member.rows()), await member.gaps()) == (known + 1, left)


async def test_a_node_that_stops_writes_its_last_rows_and_closes_the_file(tmp_path: Path) -> None:
    state = cluster("n1")
    put(state)
    threads, file = set(threading.enumerate()), closed_file(tmp_path)
    member = Member(state, file)
    member.run(1)
    await member.rows()
    member.run(2)
    await member.close()
    assert len(file.read(all_runs)) == 2
    assert not file.is_open
    await until(lambda: not [thread for thread in set(threading.enumerate()) - threads if "history" in thread.name])


def with_many_jobs(jobs: int) -> ClusterState:
    """Return a state with one ended run of each job."""
    state = cluster("n1")
    names = [f"job{number}" for number in range(jobs)]
    for name in names:
        put(state, name)
    for name in names:
        fired(state, NOW + 1_000, name=name)
        done(state, finished(only_run(state, name)), NOW + 1_000)
    return state


async def test_the_ledgers_of_many_jobs_are_written_with_pauses(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses = []

    class Closing(threading.Event):
        def wait(self, timeout: float | None = None) -> bool:
            pauses.append(timeout)
            return False

    monkeypatch.setattr(history, "threading", SimpleNamespace(Event=Closing))
    monkeypatch.setattr(history, "ROWS_PER_WRITE_MAX", 2)
    monkeypatch.setattr(history, "ROWS_PER_REST", 3)
    member = Member(with_many_jobs(8), closed_file(tmp_path))
    assert len(await member.rows()) == 8
    assert pauses == [history.REST_S] * 2, "after three and after six rows"
    await member.close()


async def test_a_node_that_stops_does_not_wait_until_all_ledgers_are_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in (("ROWS_PER_WRITE_MAX", 1), ("ROWS_PER_REST", 1), ("REST_S", 1.0), ("SETTLE_S", 0.0)):
        monkeypatch.setattr(history, name, value)
    file = closed_file(tmp_path)
    member = Member(with_many_jobs(3), file)
    await until(lambda: file.read(all_runs))
    await member.close()
    assert len(file.read(all_runs)) < 3


async def test_without_new_runs_the_history_uses_the_disk_only_to_delete_old_rows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = cluster("n1")
    put(state, keep=Keep(history_ms=HOUR))
    member = Member(state, closed_file(tmp_path))
    for nth in (1, 2):  # `rows` returns when the run is in the file
        member.run(nth)
        await member.rows()
    checks: list[Path] = []
    check_room = history._check_room
    monkeypatch.setattr(history, "_check_room", lambda folder: (checks.append(folder), check_room(folder)))
    for _ in range(3):
        assert len(await member.rows()) == 2
    assert checks == []
    await member.close()
    monkeypatch.setattr(history, "TRIM_EVERY_S", 0.02)
    again = Member(state, closed_file(tmp_path))
    assert len(await again.rows()) == 2
    state.now_ms += 2 * HOUR

    async def deleted() -> bool:
        return not await again.rows()

    await until(deleted)
    await again.close()


async def test_a_file_that_cannot_be_written_is_tried_again_after_a_pause(
    member: Member, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await member.rows()
    monkeypatch.setattr(history, "RETRY_S", 60.0)

    def add(*_: object) -> None:
        raise RuntimeError("a defect")

    monkeypatch.setattr(HistoryFile, "add", add)
    member.run(1)
    for _ in range(5):
        await member.rows()
    (record,) = [record for record in caplog.records if record.message == "history_not_written"]
    assert record.reason == "RuntimeError: a defect"  # type: ignore[attr-defined]


async def test_the_history_is_complete_up_to_the_last_row_from_the_log(tmp_path: Path) -> None:
    """A row about a new leader does not come from the log. The node may still lack log entries that are older."""
    file = closed_file(tmp_path)
    member = Member(cluster("n1"), file)
    incidents = [Incident(NOW + 1_000 * nth, kind, "", "n1") for nth, kind in enumerate(("node", "node", "leader"))]
    member.state.unwritten = [*incidents]
    member.history.after_turn()
    await member.rows()
    assert file.through_ms == incidents[1].at_ms
    await member.close()


async def test_a_jump_of_the_clock_trims_nothing_even_at_a_start(tmp_path: Path) -> None:
    state = cluster("n1")
    put(state, keep=Keep(history_ms=HOUR))
    for nth in (1, 10**8):
        run_slots(state, [nth])
        writer = History(SimpleNamespace(state=state, generation=0), closed_file(tmp_path), lambda: state.now_ms)
        writer.start()
        rows = await writer.ask(all_runs)
        await writer.close()
    assert len(rows) == 2


async def test_a_history_that_ages_by_the_wall_clock_is_found(tmp_path: Path) -> None:
    with ageing_by_the_wall_clock(), pytest.raises(AssertionError):
        await test_a_jump_of_the_clock_trims_nothing_even_at_a_start(tmp_path)


@pytest.mark.parametrize("way", ["log", "log twice", "snapshot"])
async def test_a_slot_that_was_missed_in_a_false_future_gets_its_real_outcome(member: Member, way: str) -> None:
    state, log = member.state, []

    async def written(*, is_seen: bool = True) -> list[tuple[int, str, int]]:
        log.extend(state.unwritten)
        if not is_seen:
            state.unwritten.clear()
        member.history.after_turn()
        return sorted((each.slot_ms - NOW, each.outcome, each.ended_ms - NOW) for each in await member.rows())

    fired(state, NOW + 1_000, NOW + 2_000, NOW + HOUR)
    done(state, finished(only_run(state)))
    await written()
    done(state, RewindTime(NOW + HOUR, NOW + 500))
    member.machine.generation += 1
    await written(is_seen=way != "snapshot")
    run_slots(state, [1])
    await written()
    state.unwritten.extend(log if way == "log twice" else ())
    assert await written() == [(1_000, "succeeded", 1_000), (HOUR, "succeeded", 500)]


def change(state: ClusterState) -> int:
    """Make an entry in the audit log, and return its index."""
    state.index += 1
    state.record_change("set_pool", "db", "", "token ops")
    return state.index


def from_snapshot(index: int) -> ClusterState:
    state = cluster("n1")
    state.index, state.event_log = index, EventLog(index)
    return state


async def audit_of(member: Member) -> tuple[list[int], list[tuple[int, int]]]:
    """Return the indexes of the entries, and the gaps."""
    member.history.after_turn()
    indexes = await member.history.ask(lambda found: [index for (index,) in found.execute("SELECT idx FROM audit")])
    return indexes, [gap[:2] for gap in await member.history.ask(audit_gaps)]


async def test_the_audit_log_has_a_gap_exactly_where_the_node_has_not_written_it(tmp_path: Path) -> None:
    member = Member(from_snapshot(0), closed_file(tmp_path))
    change(member.state)
    member.state.index = 10  # changes of data
    await member.close()
    member = Member(from_snapshot(10), closed_file(tmp_path))
    assert await audit_of(member) == ([1], [])
    await member.close()
    member = Member(from_snapshot(20), closed_file(tmp_path))  # release 0.5.0 has used the file meanwhile
    change(member.state)
    assert await audit_of(member) == ([1, 21], [(11, 20)])
    installed = from_snapshot(30)
    installed.unwritten, installed.now_ms = member.state.unwritten, NOW + HOUR
    member.machine.state, member.machine.generation = installed, 1
    change(installed)
    assert await audit_of(member) == ([1, 21, 31], [(11, 20), (22, 30)])
    assert [gap.through_ms for gap in await member.gaps()] == [NOW + HOUR], "a ledger lacks the runs of deleted jobs"
    await member.close()


async def test_entries_that_the_file_lacks_come_from_the_event_log(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(audit_backlog, "AUDIT_WAITING_MAX", 2)
    state = from_snapshot(0)
    change(state)  # release 0.5.0 has saved it beside its snapshot
    member = Member(state, closed_file(tmp_path))
    assert await audit_of(member) == ([1], [])
    for _ in range(4):
        change(state)
    assert await audit_of(member) == ([1, 2, 3, 4, 5], [])
    await member.close()


@pytest.mark.parametrize("name", ["runs.db", "runs.db-wal", "runs.db-shm", "time"])
@pytest.mark.parametrize("content", [b"", bytes(32_768)], ids=["empty", "zeros"])
async def test_a_file_that_a_power_cut_has_emptied_does_not_stop_the_history(tmp_path: Path, name, content) -> None:
    file = closed_file(tmp_path)
    file.path.with_name(name).write_bytes(content)
    member = Member(from_snapshot(0), file)
    change(member.state)
    assert (await audit_of(member), member.history.problem) == (([1], []), "")
    await member.close()


async def test_a_sync_follows_the_pending_rows_and_does_not_wait_for_a_broken_disk(member: Member, monkeypatch) -> None:
    synced, sync = [], HistoryFile.sync
    monkeypatch.setattr(HistoryFile, "sync", lambda file: (sync(file), synced.append(len(file.read(all_runs)))))
    run_slots(member.state, [1])
    await member.history.sync()
    assert synced == [1]
    monkeypatch.setattr(history, "RETRY_S", 60.0)
    monkeypatch.setattr(HistoryFile, "sync", lambda _: 1 / 0)
    async with asyncio.timeout(ANSWER_S):
        await member.history.sync()
    assert member.history.problem


async def test_a_lower_limit_frees_a_disk_that_has_no_room_for_new_rows(tmp_path: Path, monkeypatch) -> None:
    file = open_file(tmp_path)
    file.add([row(NOW + n) for n in range(10_000)])
    file.close()
    file.retention = Retention(bytes_max=200_000)

    def disk(_: object) -> SimpleNamespace:
        free = 0 if file.is_too_large() else 1 << 30
        return SimpleNamespace(f_frsize=1, f_bavail=free, f_blocks=1 << 40, f_bfree=0, **NO_INODES)

    monkeypatch.setattr(os, "statvfs", disk)
    member = Member(cluster("n1"), file)
    await until(lambda: not file.is_too_large() and not member.history.is_behind)
    await member.close()


async def test_a_copy_that_arrives_while_the_node_stops_is_refused(tmp_path: Path) -> None:
    member = Member(cluster("n1"), open_file(tmp_path))
    await member.close()
    with pytest.raises(Refused, match="closed"):
        await member.history.fill(lambda _: None)


async def test_the_time_that_a_damaged_log_has_lost_becomes_a_gap_once(member: Member, tmp_path: Path) -> None:
    member.run(1)
    await member.close()
    written, first = member.state.index, 2 << GENERATION_SHIFT
    recovered = from_snapshot(first)
    recovered.generation, recovered.now_ms = 3, NOW + HOUR
    for expected in ([Gap(NOW + 1_000, NOW + HOUR)], []):
        again = Member(recovered, closed_file(tmp_path))
        try:
            assert await again.gaps() == expected
            assert (await audit_of(again))[1][-1] == (written + 1, first)
            await again.history.fill(lambda file: file.settle_gap(Gap(NOW + 1_000, NOW + HOUR), []))
        finally:
            await again.close()
