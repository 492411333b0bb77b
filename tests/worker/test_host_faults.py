"""A worker reports the faults of its disk, clock, mail and tasks, and their ends."""

from __future__ import annotations

import asyncio
import errno
import os
from pathlib import Path

import pytest

from peercron.formats.wire import worker_messages as wire
from peercron.worker import host_faults
from peercron.worker.outputs import output_files, unsent_outputs
from tests.worker.stage import Stage, in_manual_time, now, until


@pytest.fixture(autouse=True)
def _no_sync(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)


def reports(stage):
    return [each for each in stage.link.sent if isinstance(each, wire.HostReport)]


async def faults(stage, after_s=25):
    await asyncio.sleep(after_s)
    return dict(reports(stage)[-1].faults)


def test_a_fault_names_the_whole_path_of_a_relative_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert host_faults.disk_fault(Path("gone"), tries_writing=False).startswith(f"{tmp_path}/gone ")


def no_room(*_, **__):
    raise OSError(errno.EDQUOT, "Disk quota exceeded")


@in_manual_time
async def test_a_failed_write_is_a_fault_until_the_disk_takes_a_file_again(tmp_path, monkeypatch):
    stage = await Stage(tmp_path).started()
    with monkeypatch.context() as patch:
        for module in (host_faults, unsent_outputs):
            patch.setattr(module, "write_atomically", no_room)
        assert await faults(stage) == {}, "an idle worker writes nothing"
        await stage.assign()
        assert await faults(stage) == {"disk": f"{tmp_path} cannot be written: Disk quota exceeded"}
    assert await faults(stage) == {}


@in_manual_time
async def test_a_new_session_opens_although_its_number_cannot_be_saved(tmp_path, monkeypatch):
    stage = await Stage(tmp_path).started()
    monkeypatch.setattr("peercron.system.host.locked_directory.write_atomically", no_room)
    stage.expire()
    await until(lambda: len(stage.hellos) == 2)
    assert stage.hellos[1].session > stage.hellos[0].session


@pytest.mark.parametrize(
    ("ahead_s", "there_s", "back_s", "fault"),
    [(600, 0, 0, "ahead of"), (-7, 0, 0, "behind"), (4, 0, 0, ""), (0, 8, 0, ""), (0, 0, 8, "")],
)
@in_manual_time
async def test_a_wrong_clock_is_a_fault_and_a_slow_voter_is_none(tmp_path, ahead_s, there_s, back_s, fault):
    stage, loop = Stage(tmp_path), asyncio.get_running_loop()
    hear = stage.hear

    def answer(link, report):
        loop.call_later(back_s, link.tell, wire.ClusterTime(report.number, round((now() - ahead_s) * 1000)))

    stage.hear = lambda link, each: (
        loop.call_later(there_s, answer, link, each) if isinstance(each, wire.HostReport) else hear(link, each)
    )
    await stage.started()
    found = await faults(stage)
    assert (bool(found), fault in found.get("clock", "")) == (bool(fault), True)
    ahead_s = 0
    assert await faults(stage) == {}


@in_manual_time
async def test_a_dead_task_is_a_fault_that_each_new_voter_hears_of(tmp_path, monkeypatch):
    async def fail(*_):
        raise KeyError("a secret")

    monkeypatch.setattr(output_files, "keep_removing", fail)
    stage = await Stage(tmp_path).started()
    expected = {"task": "the background task Worker._remove_old_outputs has died of KeyError"}
    assert await faults(stage) == expected
    stage.link.close()
    assert (await faults(stage, 15), len(stage.links)) == (expected, 2)


@in_manual_time
async def test_a_failed_mail_is_a_fault_until_the_next_mail_of_its_job_is_sent(tmp_path, monkeypatch):
    from peercron.alerts import output_mail

    class Tried:
        reason, is_done, deferred, is_postponed = "450 greylisted", False, (), True

    async def try_mail(*_):
        return Tried

    async def read(_unsent, _form):
        return b"text"

    monkeypatch.setattr(output_mail, "try_mail", try_mail)
    stage = await Stage(tmp_path).started()
    monkeypatch.setattr(stage.worker._deliveries, "_read", read)
    spec = stage.spec
    stage.spec = lambda key: wire.Spec(spec(key).spec, mailto="ops@example.org", upload=False)
    key = await stage.assign()
    stage.processes.outputs[key] = tmp_path
    stage.processes.finish(key)
    assert await faults(stage) == {}, "a temporary refusal is no fault"
    Tried.reason, Tried.is_postponed = "no sendmail", False
    assert await faults(stage, 60) == {"mail": "mail fails: no sendmail"}
    Tried.reason, Tried.is_postponed = "450 greylisted", True
    assert await faults(stage, 120) == {"mail": "mail fails: no sendmail"}, "nor does it end one"
    Tried.reason, Tried.is_done, Tried.is_postponed = "", True, False
    assert await faults(stage, 300) == {}


@pytest.mark.parametrize("has_written", [True, False])
@in_manual_time
async def test_an_output_that_is_removed_before_its_mail_is_a_fault(tmp_path, has_written):
    stage = await Stage(tmp_path).started()
    spec = stage.spec
    stage.spec = lambda key: wire.Spec(spec(key).spec, mailto="ops@example.org", upload=False)
    key = await stage.assign()
    if has_written:
        stage.processes.outputs[key] = tmp_path / "removed.log"
    stage.processes.finish(key)
    assert ("removed before it was mailed" in (await faults(stage)).get("mail", "")) == has_written
