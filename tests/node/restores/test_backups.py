"""A member saves a backup when one is due and the state has changed, and says so if it cannot."""

from __future__ import annotations

import asyncio
import json
import threading
from dataclasses import replace

import pytest

from peercron.background.alerts.problem_watcher import STEADY_S, ProblemWatcher
from peercron.client.backup_files import list_backups
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.members import Recovery
from peercron.core.model.tokens import Scope
from peercron.node.restores import backups
from peercron.node.restores.backup_store import BackupStore
from peercron.node.restores.backups import LOOK_EVERY_S, PAUSE_S_MAX, PAUSE_S_MIN, Backups


class Member:
    def __init__(self, site, folder):
        (folder / "identity.json").write_text(json.dumps({"incarnation": "one"}))
        self.site, self.node, self.folder = site, site.node, folder / "backups"
        self.node.settings = replace(self.node.settings, data_dir=folder)
        self.restart()

    def restart(self):
        self.backups = Backups(self.node, self.site.clock)

    async def change(self):
        await self.node.do(PutKey("default", "k", b"%d" % self.node.state.index))

    async def saves_after(self, seconds):
        before = set(list_backups(self.folder))
        self.site.clock.advance(seconds)
        await self.backups.look()
        return bool(set(list_backups(self.folder)) - before)

    async def metric(self, name):
        lines = (await self.site.get("/metrics")).text.splitlines()
        return next((float(line.split()[1]) for line in lines if line.startswith(f"peercron_backup_{name} ")), None)


@pytest.fixture
def member(site, tmp_path):
    return Member(site, tmp_path)


async def test_the_first_backup_comes_once_there_is_something_to_lose_and_needs_no_leader(member):
    await member.node.do(CreateToken("first", b"f" * 32, (Scope.ADMIN,)))
    assert not await member.saves_after(PAUSE_S_MAX)
    await member.change()
    member.node.has_leader, index = False, member.node.state.index
    assert await member.saves_after(1)
    assert member.node.state.index == index


async def test_the_pauses_of_a_new_member_grow_to_an_hour(member):
    minutes = []
    for minute in range(185):
        await member.change()
        minutes += [minute] * await member.saves_after(60)
    assert minutes == [0, 1, 3, 7, 15, 31, 63, 123, 183]


async def test_a_restart_and_an_idle_cluster_are_no_change(member):
    await member.change()
    assert await member.saves_after(1)
    assert not await member.saves_after(86_400)
    await member.node.do(OpenSession(member.node.state.members["id-n1"].info, 2))
    member.restart()
    assert not await member.saves_after(86_400)
    assert (await member.metric("age_seconds"), await member.metric("failing")) == (2 * 86_400, 0)
    await member.node.do(CreateToken("ops", b"o" * 32, (Scope.ADMIN,)))
    assert await member.saves_after(PAUSE_S_MIN)


async def test_the_schedule_outlives_restarts(member):
    await member.change()
    assert await member.saves_after(1)
    saved = []
    for _ in range(7):
        await member.change()
        member.restart()
        saved.append(await member.saves_after(600))
    assert saved == [False] * 5 + [True, False]


async def test_a_recovered_cluster_saves_one_backup_at_once(member):
    await member.change()
    assert await member.saves_after(1)
    state = member.node.state
    state.last_recoveries = (Recovery(1, state.index + 1, 0),)
    await member.change()
    member.restart()
    assert [await member.saves_after(LOOK_EVERY_S) for _ in range(2)].count(True) == 1
    await member.change()
    assert not await member.saves_after(600)


async def test_a_backup_from_the_future_does_not_hold_up_the_next(member):
    await member.change()
    await member.saves_after(1)
    member.site.clock.step_wall(-365 * 86_400_000)
    await member.change()
    member.restart()
    assert await member.saves_after(1)


async def test_a_node_that_has_not_applied_its_log_saves_no_old_state(member):
    await member.change()
    await member.saves_after(1)
    await member.change()
    member.node.state.index, member.node.has_leader = 1, False
    member.restart()
    assert not await member.saves_after(2 * PAUSE_S_MAX)


@pytest.mark.parametrize("is_deleted", [True, False])
async def test_a_lost_backup_is_saved_again_without_a_change(member, is_deleted):
    await member.change()
    await member.saves_after(1)
    (path,) = member.folder.iterdir()
    path.unlink() if is_deleted else path.write_bytes(path.read_bytes()[:-1] + b"xx")
    assert await member.saves_after(PAUSE_S_MAX)


async def problems(member):
    watcher = ProblemWatcher(member.node, member.site.clock, None)
    for _ in range(2):
        await watcher.look()
        member.site.clock.advance(STEADY_S)
    return list(member.node.state.problems)


async def test_a_failing_backup_is_a_problem_until_one_is_saved(member):
    member.folder.write_text("in the way")
    await member.change()
    await member.backups.look()
    assert await problems(member) == ["backup n1"]
    (finding,) = [each for each in (await member.site.get("/v1/doctor")).json["findings"] if "backup" in each["check"]]
    assert (finding["check"], str(member.folder) in finding["what"]) == ("backup_failed", True)
    assert (await member.metric("age_seconds"), await member.metric("failing")) == (None, 1)
    member.folder.unlink()
    assert await member.saves_after(PAUSE_S_MIN)
    assert await problems(member) == []


async def test_a_disk_that_hangs_is_a_failure_and_takes_few_threads(member, monkeypatch):
    calls, answers = [], threading.Event()
    monkeypatch.setattr(backups, "DISK_S", 0.02)
    monkeypatch.setattr(BackupStore, "origin", lambda _: calls.append(1) or answers.wait(60))
    for _ in range(2 * backups.THREADS_MAX):
        assert not await member.saves_after(PAUSE_S_MIN)
    assert "has not answered" in member.node.counters.backup_problem
    assert len(calls) <= backups.THREADS_MAX
    await asyncio.wait_for(member.backups.close(), 60)
    answers.set()
