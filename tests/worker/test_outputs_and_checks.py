"""A worker answers reads, uploads and mails each ended output until that has worked, and reports its health."""

import asyncio
import gzip
import os
import random
import subprocess
import sys
from contextlib import nullcontext
from dataclasses import replace

import pytest

from peercron.alerts import output_mail
from peercron.alerts.smtp import Receipt
from peercron.core.command_result import Done
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import ExpireSession
from peercron.core.model.health_checks import Check, FileProbe
from peercron.core.model.runs import AttemptState
from peercron.execution.outputs.checksums import add_checksums
from peercron.execution.outputs.output import Output
from peercron.execution.probes.single_probe import Result
from peercron.execution.process_attempts import file_stem
from peercron.formats.outputs.packing import has_known_end
from peercron.formats.wire import worker_messages as wire
from peercron.worker.outputs.output_files import REMOVE_EVERY_S
from tests.manual_time_loop import call_at_once
from tests.system.host.retention_mutant import ageing_by_the_wall_clock
from tests.worker.stage import LoopClock, Stage, in_manual_time, until

OUTPUT = random.Random(1).randbytes(150_000)


@pytest.fixture(autouse=True)
def _no_threads(monkeypatch):
    monkeypatch.setattr(asyncio, "to_thread", call_at_once)
    monkeypatch.setattr(output_mail, "in_daemon_thread", call_at_once)


class Keeping(Stage):
    """Its voters store uploads while `is_storing`, and send the worker one health check."""

    def __init__(self, folder, keys=None, **changes):
        self.keys, self.is_storing, self.stored, self._data = keys or {}, True, {}, b""
        self.well, self.known = True, None
        super().__init__(folder, **changes)

    def prober(self):
        return self

    async def look(self, *_):
        return Result(self.well, "")

    def spec(self, key):
        return replace(super().spec(key), **self.keys)

    def checks(self):
        return wire.Checks(self.index, (wire.WorkerCheck("uid", Check("disk", FileProbe("/x")), self.known),))

    def hear(self, link, message):
        if isinstance(message, wire.UploadOutput):
            assert (message.run_id, message.token) not in self.attempts
            assert not self.ended_sessions
            self._data = self._data[: message.offset] + message.data
            if message.is_last and self.is_storing:
                self.stored[message.run_id] = gzip.decompress(self._data)
            link.tell(wire.Answer(message.number, Done(self.index) if self.is_storing else None))
        elif isinstance(message, wire.Report) and isinstance(message.command, ReportHealth):
            self.known = message.command.reports[0].well
            link.tell(self.checks())
        super().hear(link, message)

    async def write(self, run_id="run"):
        key = await self.assign(run_id)
        path = self.processes.outputs[key] = self.folder / f"{run_id}.log"
        path.write_bytes(OUTPUT)
        return key

    def health(self):
        return [(each.session, each.reports[0].well) for each in self.reports if isinstance(each, ReportHealth)]


@in_manual_time
async def test_a_read_gets_its_piece_or_learns_that_there_is_no_output(tmp_path):
    stage = await Keeping(tmp_path).started()
    key = await stage.write()
    stage.link.tell(wire.ReadOutput(1, *key, 0, 5, 10), wire.ReadOutput(2, "other", 1))
    await asyncio.sleep(0.1)
    pieces = [each for each in stage.link.sent if isinstance(each, wire.OutputPiece)]
    assert pieces == [wire.OutputPiece(1, OUTPUT[10:15], len(OUTPUT), 10), wire.OutputPiece(2, b"", None)]
    await stage.worker.stop()


@in_manual_time
async def test_an_upload_is_repeated_until_it_is_stored_also_after_a_restart(tmp_path):
    first = await Keeping(tmp_path).started()
    first.is_storing = False
    first.processes.finish(await first.write())
    await asyncio.sleep(30)
    assert 3 < sum(isinstance(each, wire.UploadOutput) for each in first.link.sent) < 15
    await first.worker.stop()
    second = Keeping(tmp_path)
    second.processes.outputs = first.processes.outputs
    await second.started()
    await until(lambda: second.stored == {"run": OUTPUT}, 5)
    await second.worker.stop()
    assert not os.listdir(tmp_path / "unsent-outputs")


def rewrite(path):
    """Write the output as an attempt does, with its times."""
    (output := Output(str(path))).write(OUTPUT)
    output.finish()


@in_manual_time
async def test_a_damaged_output_is_neither_served_nor_uploaded(tmp_path):
    stage = await Keeping(tmp_path).started()
    key = await stage.write()
    rewrite(path := tmp_path / "run.log")
    add_checksums(path)
    path.write_bytes(b"x" + OUTPUT[1:])
    stage.processes.finish(key)
    stage.link.tell(wire.ReadOutput(1, *key, 0, 5, 0))
    await asyncio.sleep(5)
    assert [each.size for each in stage.link.sent if isinstance(each, wire.OutputPiece)] == [None]
    await stage.worker.stop()
    assert (stage.stored, os.listdir(tmp_path / "unsent-outputs")) == ({}, [])


@in_manual_time
async def test_after_a_cut_an_output_is_uploaded_with_an_unknown_end_even_if_its_note_is_zeros(tmp_path, monkeypatch):
    synced = set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    first = await Keeping(tmp_path).started()
    first.is_storing = False
    first.processes.finish(key := await first.write())
    await asyncio.sleep(1)
    (note,) = (tmp_path / "unsent-outputs").iterdir()
    assert {note.stat().st_ino, note.parent.stat().st_ino} <= synced
    await first.worker.stop()
    note.write_bytes(bytes(100))
    rewrite(tmp_path / "run.log")
    second = Keeping(tmp_path)
    second.processes.outputs = first.processes.outputs
    await second.started()
    await until(lambda: second.stored == {"run": OUTPUT}, 5)
    assert not has_known_end(second._data)
    second.link.tell(wire.ReadOutput(1, *key, 0, 5, len(OUTPUT)))
    await asyncio.sleep(0.1)
    (piece,) = [each for each in second.link.sent if isinstance(each, wire.OutputPiece)]
    assert (piece.data, piece.size) == (b"", len(OUTPUT) + 1)
    await second.worker.stop()


@in_manual_time
async def test_an_ephemeral_worker_uploads_before_it_leaves(tmp_path):
    stage = await Keeping(tmp_path, ephemeral=True).started()
    await stage.write()
    stage.is_storing = False
    asyncio.get_running_loop().call_later(2, setattr, stage, "is_storing", True)
    await stage.worker.stop()
    assert stage.stored == {"run": OUTPUT}
    assert isinstance(stage.reports[-1], ExpireSession)


@in_manual_time
async def test_of_many_shards_only_a_failure_is_uploaded(tmp_path):
    stage = await Keeping(tmp_path, {"upload": False}).started()
    stage.processes.finish(await stage.write("good"))
    stage.processes.finish(await stage.write("bad"), AttemptState.FAILED)
    await stage.worker.stop()
    assert list(stage.stored) == ["bad"]


@in_manual_time
async def test_a_deferred_address_gets_its_mail_later_and_the_others_only_once(tmp_path, monkeypatch):
    tries = []

    def send(settings, addresses, letter, only):
        tries.append((settings.sender, letter.id, only))
        if len(tries) == 1:
            raise ConnectionRefusedError("down")
        return Receipt("451", deferred={"b@x": "busy"}) if len(tries) == 2 else Receipt("250")

    monkeypatch.setattr(output_mail, "send_mail", send)
    stage = await Keeping(tmp_path, {"mailto": "a@x,b@x", "mailfrom": "cron@x"}).started()
    stage.processes.finish(await stage.assign("silent"))
    stage.processes.finish(key := await stage.write())
    await asyncio.sleep(100)
    assert tries == [("cron@x", f"web-run-{key[1]}", only) for only in (None, None, {"b@x"})]
    await stage.worker.stop()


@in_manual_time
async def test_the_end_of_an_output_that_the_disk_has_refused_is_mailed(tmp_path, monkeypatch):
    mailed = []
    monkeypatch.setattr(output_mail, "send_mail", lambda *given: mailed.append(given[2].text) or Receipt("250"))
    stage = await Keeping(tmp_path, {"mailto": "a@x"}).started()
    stage.processes.finish(await stage.assign("job/1"), tail="3 files", reason="output lost: No space left on device")
    await asyncio.sleep(100)
    assert mailed == ["... the host could not write the output; this is its end ...\n3 files"]
    await stage.worker.stop()


@pytest.mark.processes
def test_a_worker_imports_no_mail_code_until_it_needs_it():
    code = "import sys, peercron.daemon.run_worker; sys.exit('smtplib' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


@in_manual_time
async def test_outputs_beyond_the_limit_are_removed(tmp_path):
    stage = await Keeping(tmp_path, output_bytes_max=250).started()
    (tmp_path / "output").mkdir()
    for token in range(4):
        (tmp_path / "output" / f"{token}-job.log").write_bytes(b"x" * 100)
    await asyncio.sleep(REMOVE_EVERY_S + 1)
    assert sorted(os.listdir(tmp_path / "output")) == ["2-job.log", "3-job.log"]
    await stage.worker.stop()


@pytest.mark.parametrize("limit", [{"keep_output_ms": 60_000}, {"keep_output_bytes": 150}])
@pytest.mark.parametrize("then", ["nothing", "restart", "no limit"])
@in_manual_time
async def test_the_limits_of_a_job_hold_as_its_last_attempt_had_them(tmp_path, limit, then):
    stage = await Keeping(tmp_path, limit).started()
    run_id, _ = key = await stage.write()
    stage.processes.finish(key)
    await asyncio.sleep(10)
    if then == "no limit":
        stage.worker._attempt_launching(Stage.spec(stage, key))
    elif then == "restart":
        await stage.worker.stop()
        stage = await Keeping(tmp_path).started()
    (folder := tmp_path / "output").mkdir(exist_ok=True)
    files = [folder / f"{file_stem(run + '/1', token)}.log" for token, run in enumerate(["other", run_id, run_id], 900)]
    for file in files:
        file.write_bytes(b"x" * 100)
        os.utime(file, (LoopClock().wall_ms() / 1000,) * 2)
    await asyncio.sleep(REMOVE_EVERY_S + 1)
    assert [file.exists() for file in files[:2]] == [True, then == "no limit"]
    for file in folder.iterdir():
        file.unlink()
    await asyncio.sleep(REMOVE_EVERY_S)
    assert os.listdir(tmp_path / "output-limits") == []
    await stage.worker.stop()


@pytest.mark.parametrize("mailto", ["a@x", ""], ids=["mail", "upload"])
@in_manual_time
async def test_the_limits_of_a_job_spare_an_output_until_it_is_sent(tmp_path, monkeypatch, mailto):
    def refuse(*_):
        raise ConnectionRefusedError("down")

    monkeypatch.setattr(output_mail, "send_mail", refuse)
    stage = await Keeping(tmp_path, {"mailto": mailto, "keep_output_bytes": 150}).started()
    stage.is_storing = bool(mailto)
    (folder := tmp_path / "output").mkdir(exist_ok=True)
    for run_id in ("job/1", "job/2"):
        key = await stage.assign(run_id)
        file = stage.processes.outputs[key] = folder / f"{file_stem(*key)}.log"
        file.write_bytes(b"x" * 100)
        os.utime(file, (LoopClock().wall_ms() / 1000,) * 2)
        stage.processes.finish(key)
    await asyncio.sleep(REMOVE_EVERY_S + 1)
    assert len(os.listdir(folder)) == 2
    stage.is_storing = True
    monkeypatch.setattr(output_mail, "send_mail", lambda *_: Receipt("250"))
    await asyncio.sleep(2 * REMOVE_EVERY_S)
    assert os.listdir(folder) == [file.name]
    await stage.worker.stop()


@pytest.mark.parametrize("is_broken", [False, True])
@in_manual_time
async def test_a_jump_of_the_clock_removes_no_output(tmp_path, monkeypatch, is_broken):
    stage, now_ms = await Keeping(tmp_path, keep_output_ms=3_600_000).started(), LoopClock().wall_ms()
    (output := tmp_path / "output" / "1-job.log").parent.mkdir()
    output.write_bytes(b"x")
    os.utime(output, (now_ms / 1000, now_ms / 1000))
    monkeypatch.setattr(LoopClock, "wall_ms", lambda _: now_ms + 365 * 86_400_000)
    with ageing_by_the_wall_clock() if is_broken else nullcontext():
        await asyncio.sleep(REMOVE_EVERY_S + 1)
    assert output.exists() is not is_broken
    await stage.worker.stop()


@in_manual_time
async def test_health_is_reported_when_it_changes_and_again_in_the_next_session(tmp_path):
    stage = await Keeping(tmp_path).started()
    stage.link.tell(stage.checks())
    await asyncio.sleep(30)
    stage.well = False
    await asyncio.sleep(30)
    first = stage.hellos[-1].session
    assert stage.health() == [(first, True), (first, False)]
    stage.expire()
    await until(lambda: stage.hellos[-1].session > first)
    stage.known = None
    stage.link.tell(stage.checks())
    await asyncio.sleep(1)
    assert stage.health()[2:] == [(stage.hellos[-1].session, False)]
    await stage.worker.stop()
