"""A history file that is damaged or deleted is replaced, and the new one says what it lacks."""

from __future__ import annotations

import asyncio
import os
import shutil
import sqlite3
import threading
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from peercron.doctor.node.node import REPAIRED_MS, history_findings
from peercron.node.history import history_writer
from peercron.node.history.damage import Damaged, aside_path
from peercron.node.history.history_file import Gap, HistoryFile, Retention
from peercron.node.history.limits import FREE_BYTES_MIN
from tests.core.builders import NOW, cluster, put
from tests.node.history.rows import open_file, row
from tests.node.history.test_history_writer import NO_INODES, Member, _no_pauses  # noqa: F401
from tests.polling import until

PAGE = 4_096


def flush(path: Path) -> None:
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def zero_page(path: Path, table: str = "runs") -> None:
    with closing(sqlite3.connect(path)) as connection:
        (number,) = connection.execute("SELECT rootpage FROM sqlite_schema WHERE name = ?", (table,)).fetchone()
    with path.open("r+b") as file:
        file.seek((number - 1) * PAGE)
        file.write(bytes(PAGE))


HARMS = {
    "zeroed page": zero_page,
    "zeroed page of the settings": lambda path: zero_page(path, "about"),
    "zeroed page that no query reads": lambda path: zero_page(path, "troubles_by_end"),
    "overwritten": lambda path: path.write_bytes(b"no database" * 5_000),
    "truncated": lambda path: os.truncate(path, 2 * PAGE),
    "emptied": lambda path: os.truncate(path, 0),
    "deleted": Path.unlink,
    "deleted folder": lambda path: shutil.rmtree(path.parent),
}


async def with_runs(folder: Path) -> tuple[Member, HistoryFile]:
    """Return a node with two runs in its ledger, and one more that only its file has."""
    state, file = cluster("n1"), open_file(folder)
    file.add([row(NOW)])
    file.close()
    put(state)
    member = Member(state, file)
    member.run(1)
    member.run(2)
    assert len(await member.rows()) == 3
    flush(file.path)
    return member, file


async def assert_replaced(member: Member, lost_ms: int) -> None:
    await until(lambda: member.history.loss)
    member.run(4)
    assert [each.slot_ms for each in await member.rows()][-2:] == [NOW + 2_000, NOW + 1_000], "they are in the ledger"
    assert (await member.rows())[0].slot_ms == NOW + 4_000
    assert await member.gaps() == member.history.gaps == [Gap(0, lost_ms)]
    assert not member.history.problem
    await member.close()


@pytest.mark.parametrize("harm", HARMS)
async def test_a_file_that_is_lost_while_the_node_is_stopped_is_replaced(tmp_path: Path, harm: str) -> None:
    member, file = await with_runs(tmp_path)
    await member.close()
    HARMS[harm](file.path)
    again = Member(member.state, HistoryFile(file.path, "c-1", file.retention, lambda: 0.0, durable=False))
    await assert_replaced(again, NOW + 2_000)


@pytest.mark.parametrize("harm", ["zeroed page", "overwritten", "truncated", "emptied", "deleted", "deleted folder"])
async def test_the_query_that_meets_a_lost_file_is_answered(tmp_path: Path, harm: str) -> None:
    member, file = await with_runs(tmp_path)
    HARMS[harm](file.path)
    assert len(await member.rows()) == 2
    await assert_replaced(member, NOW + 2_000)


@pytest.mark.parametrize("harm", ["zeroed page", "deleted", "deleted folder"])
async def test_a_write_finds_a_lost_file(tmp_path: Path, harm: str) -> None:
    member, file = await with_runs(tmp_path)
    HARMS[harm](file.path)
    member.run(3)
    await assert_replaced(member, NOW + 3_000)


async def test_the_daily_check_finds_damage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_writer, "CHECK_EVERY_S", 0.01)
    member, file = await with_runs(tmp_path)
    zero_page(file.path, "incidents")
    await assert_replaced(member, NOW + 2_000)


async def test_only_the_last_damaged_file_is_kept_and_only_while_there_is_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    member, file = await with_runs(tmp_path)
    for garbage in (b"first", b"second"):
        flush(file.path)
        file.path.write_bytes(garbage * 5_000)
        await member.rows()
    aside = aside_path(file.path)
    assert [path.read_bytes()[:6] for path in file.path.parent.glob("*.damaged*.db")] == [b"second"]

    def disk(_: Path) -> SimpleNamespace:
        return SimpleNamespace(
            f_frsize=1, f_blocks=1 << 40, f_bavail=FREE_BYTES_MIN - aside.exists(), f_bfree=0, **NO_INODES
        )

    monkeypatch.setattr(os, "statvfs", disk)
    member.run(3)
    assert len(await member.rows()) == 3
    assert not aside.exists()
    await member.close()


@pytest.mark.parametrize("text", ["database is locked", "database or disk is full", "unable to open database file"])
async def test_another_error_does_not_cost_the_file(tmp_path: Path, text: str) -> None:
    member, _ = await with_runs(tmp_path)

    def fail(_: sqlite3.Connection) -> None:
        raise sqlite3.OperationalError(text)

    with pytest.raises(Exception, match=text):
        await member.history.ask(fail)
    assert (len(await member.rows()), member.history.loss) == (3, None)
    await member.close()


async def test_an_error_of_the_old_file_does_not_cost_the_new_one(tmp_path: Path) -> None:
    member, file = await with_runs(tmp_path)
    with pytest.raises(Damaged), member.history._noting_damage(file):  # noqa: PT012 - a query that ends late
        file.path.unlink()
        await member.rows()
        raise Damaged("was damaged")
    assert not member.history.is_behind
    await member.close()


async def test_the_first_file_of_a_node_is_no_loss(tmp_path: Path) -> None:
    state = cluster("n1")
    state.level = 2  # as a release without a history left it
    member = Member(state, HistoryFile(tmp_path / "runs.db", "c-1", Retention(), float))
    assert (await member.gaps(), member.history.loss) == ([], None)
    await member.close()


@pytest.mark.parametrize(("left", "check"), [((), "history_repaired"), ((Gap(0, NOW, final=True),), "history_lost")])
async def test_the_doctor_follows_the_repair(tmp_path: Path, left: tuple[Gap, ...], check: str) -> None:
    member, file = await with_runs(tmp_path)

    def findings(later_ms: int = 0) -> list[tuple[str, str]]:
        now_ms = member.history.loss.at_ms + later_ms if member.history.loss else 0
        return [(each.check, each.severity) for each in history_findings("n1", member.history, tmp_path, now_ms)]

    assert findings() == []
    zero_page(file.path)
    await member.rows()
    (gap,) = await member.gaps()
    assert findings() == [("history_incomplete", "warning")]
    await member.history.fill(lambda file: file.settle_gap(gap, left))
    assert findings() == [(check, "note")]
    await member.close()
    member = Member(member.state, HistoryFile(file.path, "c-1", file.retention, float))
    await member.rows()
    assert findings() == [(check, "note")], "a restart forgets nothing"
    assert findings(REPAIRED_MS) == [(check, "note")] * len(left)
    await member.close()


async def test_a_query_waits_for_a_write_that_is_tried_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    member, file = await with_runs(tmp_path)
    add, tries, may_write = file.add, [], threading.Event()

    def fail_once(*arguments) -> None:
        tries.append(arguments)
        if len(tries) == 1:
            raise OSError("a passing error")
        may_write.wait(60)
        add(*arguments)

    monkeypatch.setattr(file, "add", fail_once)
    monkeypatch.setattr(history_writer, "SETTLE_S", 60)
    member.run(3)
    await until(lambda: len(tries) == 2)
    read = Mock(wraps=file.read)
    monkeypatch.setattr(file, "read", read)
    rows = asyncio.create_task(member.rows())
    await asyncio.sleep(0)
    await asyncio.to_thread(int)  # a query that did not wait has reached its thread by now
    has_read = read.called
    may_write.set()
    assert (has_read, len(await rows)) == (False, 4)
    await member.close()
