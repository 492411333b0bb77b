"""A watched file starts its job when it has stopped changing, and each new file does."""

from __future__ import annotations

import asyncio
import os
from functools import wraps

import pytest

from peercron.core.apply import apply
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.members import OpenSession
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, FileProbe
from peercron.core.model.triggers import ProbeTrigger
from peercron.errors import NoLeader
from peercron.execution.probes import single_probe
from peercron.node.assignments.health_checks import HealthReporter
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import NOW, done, info, put
from tests.manual_time_loop import run_in_manual_time

#: Seconds after which a file has counted, and after which it has not.
CALM, BRIEF = 7, 4


class Watcher:
    """A member that watches a real file in manual time. Its runs never end."""

    def __init__(self, file, level=8) -> None:
        self.file, self.machine, self.level, self.session, self.has_leader = file, StateMachine("id-a"), level, 0, True
        self.state, self.health = self.machine.state, None

    async def start(self, *, well=True, rise=1):
        """Start or restart the node."""
        if self.health is not None:
            await self.health.close()
        self.session += 1
        done(self.state, OpenSession(info("a", level=self.level), self.session))
        put(
            self.state,
            trigger=ProbeTrigger(Check(TRIGGER_CHECK, FileProbe(str(self.file)), 1_000, rise=rise, fall=1), well),
        )
        self.health = HealthReporter("id-a", self.machine, self.submit, self)
        self.health.after_turn(self.session)
        await asyncio.sleep(0.5)

    async def look(self, probe, _host, _timeout_s):
        return single_probe._file(probe.path)

    async def close(self):
        pass

    def submit(self, command, _timeout_s):
        if not self.has_leader:
            raise NoLeader
        future = asyncio.get_running_loop().create_future()
        future.set_result(apply(self.state, command, NOW))
        return future

    async def runs_after(self, seconds):
        await asyncio.sleep(seconds)
        return len(self.state.runs)

    def append(self, text="row\n"):
        with self.file.open("a") as opened:
            opened.write(text)


def watching(test):
    @wraps(test)
    def run(watcher, **arguments):
        async def main():
            try:
                await test(watcher, **arguments)
            finally:
                await watcher.health.close()

        run_in_manual_time(main())

    return run


@pytest.fixture
def watcher(tmp_path):
    return Watcher(tmp_path / "orders.csv")


@pytest.mark.parametrize("has_begun", [False, True])
@watching
async def test_an_upload_of_60_rows_starts_one_run_when_it_is_whole(watcher, has_begun):
    if has_begun:
        watcher.append()
    await watcher.start()
    for _ in range(60):
        watcher.append()
        assert await watcher.runs_after(BRIEF) == 0
    assert [await watcher.runs_after(CALM) for _ in range(2)] == [1, 1]


def overwrite(file, text):
    file.write_text(text)


def rename(file, text):
    (new := file.with_suffix(".part")).write_text(text)
    new.replace(file)


def link(file, text):
    (target := file.with_suffix(f".{len(text)}")).write_text(text)
    file.unlink(missing_ok=True)
    file.symlink_to(target)


@pytest.mark.parametrize("write", [overwrite, rename, link])
@watching
async def test_each_file_that_replaces_the_former_during_its_run_gets_a_run(watcher, write):
    await watcher.start()
    for count in (1, 2, 3):
        write(watcher.file, "row\n" * count)
        assert await watcher.runs_after(CALM) == count


@watching
async def test_a_file_gets_its_run_after_a_pause_and_after_a_time_without_a_leader(watcher):
    await watcher.start()
    done(watcher.state, PauseCluster())
    watcher.append()
    assert await watcher.runs_after(CALM) == 1
    done(watcher.state, ResumeCluster())
    watcher.has_leader = False
    watcher.append()
    assert await watcher.runs_after(CALM) == 1
    watcher.has_leader = True
    assert await watcher.runs_after(CALM) == 2
    assert not any(run.is_held for run in watcher.state.runs.values())


@watching
async def test_a_restart_starts_the_job_only_if_the_file_has_changed(watcher):
    watcher.append()
    await watcher.start()
    assert await watcher.runs_after(CALM) == 0
    await watcher.start()
    assert await watcher.runs_after(CALM) == 0
    await watcher.health.close()
    watcher.append()
    await watcher.start()
    assert await watcher.runs_after(CALM) == 1


@pytest.mark.parametrize("change", [lambda file: os.truncate(file, 0), lambda file: file.chmod(0o400)])
@watching
async def test_a_file_that_is_emptied_or_gets_other_rights_is_not_new(watcher, change):
    await watcher.start()
    watcher.append()
    assert await watcher.runs_after(CALM) == 1
    change(watcher.file)
    assert await watcher.runs_after(CALM) == 1


@watching
async def test_a_folder_counts_once_whatever_happens_in_it(watcher):
    await watcher.start()
    watcher.file.mkdir()
    for number in range(3):
        (watcher.file / str(number)).touch()
        assert await watcher.runs_after(CALM) == 1


@watching
async def test_rise_lengthens_the_wait(watcher):
    await watcher.start(rise=60)
    watcher.append()
    assert [await watcher.runs_after(seconds) for seconds in (55, CALM)] == [0, 1]


@watching
async def test_a_file_that_is_replaced_does_not_disappear(watcher):
    await watcher.start(well=False)
    for count in (1, 2):
        rename(watcher.file, "row\n" * count)
        assert await watcher.runs_after(CALM) == 0
    watcher.file.unlink()
    assert await watcher.runs_after(2) == 1
