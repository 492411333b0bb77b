"""A node that returns with the history file of its old member."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.members import Configuration, Recovery, Seat
from peercron.core.model.rewinds import Rewind
from peercron.errors import DataDirError
from peercron.node.history import forks as forks_module
from peercron.node.history import history_writer
from peercron.node.history.audit_table import AuditBatch
from peercron.node.history.forks import Author, Fork, forks, old_author
from peercron.node.history.history_file import Gap, HistoryFile, note_old_author
from tests.core.builders import HOUR, NOW, put
from tests.node.history.rows import MINUTE, entry, open_file, row
from tests.node.history.test_history_writer import Member, audit_of, from_snapshot
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

#: The first index after a recovery.
NEW = 1 << GENERATION_SHIFT
OLD, RETURNED = Author("old cluster", "old member"), Author("new cluster", "new member")
#: When the survivor has left the old cluster, and when that has stopped.
LEFT_MS, STOPPED_MS = NOW - 9 * MINUTE, NOW - MINUTE


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_writer, "BATCH_S", 0)


@pytest.fixture
async def members() -> AsyncIterator[list[Member]]:
    started: list[Member] = []
    yield started
    for member in started:
        await member.close()


def old_file(folder: Path, *rows, last_index: int = 70) -> HistoryFile:
    file = open_file(folder)
    file.add(rows, STOPPED_MS)
    file.add_audit(AuditBatch([entry(last_index)], 0, last_index))
    file.begin_generation(1)
    file.close()
    note_old_author(file.path, OLD)
    return file


def recovered() -> ClusterState:
    state = from_snapshot(NEW + 20)
    state.generation, state.now_ms, state.last_recoveries = 2, NOW, (Recovery(10, NEW, LEFT_MS),)
    state.seats = {RETURNED.member: Seat(RETURNED.member, "n1", "n1:1")}
    return state


async def test_the_file_lacks_what_the_new_cluster_did_while_the_old_one_went_on(tmp_path: Path, members) -> None:
    members.append(member := Member(recovered(), old_file(tmp_path), RETURNED))
    assert await member.history.ask(forks) == [Fork(RETURNED.member, LEFT_MS, STOPPED_MS, 10, 70)]
    assert await member.gaps() == [Gap(LEFT_MS + 1, NOW)]
    assert await audit_of(member) == ([70], [(10, NEW + 20)])


async def test_a_fork_lacks_what_its_file_has_lacked(tmp_path: Path, members) -> None:
    file = old_file(tmp_path)
    file.open()
    file.add_gap(0, LEFT_MS + MINUTE)
    file.add_audit(AuditBatch([], 80, 90, LEFT_MS + 2 * MINUTE))
    file.close()
    members.append(member := Member(recovered(), file, RETURNED))
    (fork,) = await member.history.ask(forks)
    assert (fork.lacks_runs_ms, fork.lacks_entries_ms) == (LEFT_MS + MINUTE, LEFT_MS + 2 * MINUTE)


async def test_a_member_that_outlasted_the_lost_time_has_all_its_entries(tmp_path: Path, members) -> None:
    """A survivor with a damaged log has skipped indexes, and named them as a gap."""
    state = recovered()
    state.last_recoveries = (Recovery(NEW - 5, NEW, LEFT_MS),)
    members.append(member := Member(state, old_file(tmp_path), RETURNED))
    assert await audit_of(member) == ([70], [(NEW - 5, NEW + 20)])


async def test_the_whole_file_is_a_fork_if_no_recovery_has_left_its_cluster(tmp_path: Path, members) -> None:
    """The old majority was recovered too, so both clusters have used the same indexes."""
    members.append(member := Member(recovered(), old_file(tmp_path, last_index=NEW + 99), RETURNED))
    assert await member.history.ask(forks) == [Fork(RETURNED.member, 0, STOPPED_MS, 1, NEW + 99)]
    assert await member.gaps() == [Gap(0, NOW)]
    assert await audit_of(member) == ([NEW + 99], [(1, NEW + 20)])


@pytest.mark.parametrize("author", [RETURNED._replace(cluster=OLD.cluster), RETURNED._replace(member=OLD.member)])
async def test_a_file_that_follows_the_same_log_has_no_fork(tmp_path: Path, members, author: Author) -> None:
    members.append(member := Member(recovered(), old_file(tmp_path), author))
    assert (await member.history.ask(forks), await member.history.ask(old_author)) == ([], None)


async def test_the_file_is_behind_until_the_state_has_the_new_member(tmp_path: Path, members) -> None:
    state = recovered()
    known, state.seats, state.last_recoveries = (state.seats, state.last_recoveries), {}, ()
    members.append(member := Member(state, old_file(tmp_path), RETURNED))
    assert not await member.history.flush()
    await member.close()  # a restart changes nothing
    members[0] = member = Member(state, member.history._file, RETURNED)
    assert not await member.history.flush()
    seats, state.last_recoveries = known
    configure(state, Configuration(tuple(seats.values())))
    member.history.after_turn()
    await until(lambda: not member.history.is_behind)
    assert [fork.period for fork in await member.history.ask(forks)] == [(LEFT_MS, STOPPED_MS)]


@pytest.mark.parametrize(("index", "key"), [(5, "default/job"), (NEW + 5, "default/renamed")])
async def test_the_rows_of_a_job_get_the_key_that_it_has_in_the_new_cluster(
    tmp_path: Path, members, index: int, key: str
) -> None:
    """A job of the new generation is another one, even if it has the same uid."""
    state = recovered()
    state.index = index
    put(state)
    state.index, (uid,) = NEW + 20, state.jobs
    file = old_file(tmp_path, row(LEFT_MS + MINUTE, "renamed", job_uid=uid, run_id=f"{uid}/m1"))
    members.append(member := Member(state, file, RETURNED))
    assert [each.job_key for each in await member.rows()] == [key]


def test_the_first_of_two_members_that_have_given_up_is_the_author(tmp_path: Path) -> None:
    file = old_file(tmp_path)
    note_old_author(file.path, RETURNED)
    file.open()
    assert file.old_author == OLD


def test_a_missing_or_damaged_file_gets_no_note(tmp_path: Path) -> None:
    note_old_author(path := tmp_path / "runs.db", OLD)
    assert not path.exists()
    path.write_bytes(b"no database" * 100)
    note_old_author(path, OLD)
    assert path.read_bytes() == b"no database" * 100


def test_a_file_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    with pytest.raises(DataDirError, match=f"{tmp_path} cannot be written"):
        note_old_author(tmp_path, OLD)


def test_a_file_remembers_the_newest_forks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forks_module, "FORKS_MAX", 2)
    file = open_file(tmp_path)
    for member, through_ms in (("a", 3), ("b", 1), ("c", 2)):
        file.note_fork(Fork(member, 0, through_ms, 1, 9))
    assert [fork.member for fork in file.read(forks)] == ["c", "a"]


def test_a_fork_follows_its_rows_through_a_rewind(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    file.note_fork(Fork("a", NOW + HOUR, NOW + 2 * HOUR, 1, 9))
    file.add([Rewind(index=20, from_ms=NOW + 3 * HOUR, to_ms=NOW)])
    assert [fork.period for fork in file.read(forks)] == [(NOW, NOW)]
