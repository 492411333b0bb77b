"""A voter takes only a worker's own outputs, limits what a worker can cost, and sends it only its own checks."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from peercron.core.command_result import Done, Refusal
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import DrainMember
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, CommandProbe, FileProbe, HealthReport
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.queries.runs import run_finder
from peercron.core.queries.runs.lookups import find_run
from peercron.formats.outputs.packing import PACKED_BYTES_MAX
from peercron.formats.wire.worker_messages import OUTPUT_PIECE_BYTES_MAX, Checks, OutputPiece, UploadOutput
from peercron.node.workers.connections import ServedWorker
from peercron.node.workers.outputs import UPLOAD_S, UPLOADS_MAX, OutputReads, OutputUploads
from tests.core.builders import cluster, done, finished, started
from tests.core.fleet import add_fleet, end_patch, start_patch
from tests.core.worker_builders import hosts, run_on_workers, with_workers
from tests.node.workers.scripted_workers import DB_TOKEN, Line, hello_of, job_of
from tests.worker.stage import in_manual_time


def served(worker_id):
    return ServedWorker(worker_id, 1, Line(), 15_000, 0.0)


class Uploads(OutputUploads):
    def __init__(self, state):
        super().__init__(SimpleNamespace(state=state))
        self.kept, self.keeper, self.works = [], self._keep, True

    async def _keep(self, *upload):
        self.kept.append(upload)
        return self.works

    async def verdict(self, worker, run, offset=0, data=b"x", *, is_last=True):
        self.on_upload(worker, UploadOutput(1, run.id, run.attempts[-1].token, offset, data, is_last))
        await asyncio.sleep(0.01)
        verdict = worker.connection.got.pop().verdict
        return "done" if isinstance(verdict, Done) else verdict and verdict.code


def ended_run(state, node):
    run = state.runs[run_on_workers(state, node, nodes=(node,))]
    done(state, started(run))
    done(state, finished(run))
    return run


@in_manual_time
async def test_an_upload_must_be_the_workers_own_ended_in_order_and_small():
    state = with_workers("v", "w")
    uploads, worker, run = Uploads(state), served("w.1"), ended_run(state, "w")
    assert await uploads.verdict(served("v.1"), run) is Refusal.STALE_TOKEN
    assert await uploads.verdict(worker, state.runs[run_on_workers(state, nodes=("w",))]) is None
    assert await uploads.verdict(worker, run, 1) is None
    piece = b"x" * OUTPUT_PIECE_BYTES_MAX
    fitting = PACKED_BYTES_MAX // len(piece)
    verdicts = [await uploads.verdict(worker, run, n * len(piece), piece, is_last=False) for n in range(fitting + 1)]
    assert (verdicts, uploads.kept) == (["done"] * fitting + [Refusal.LIMIT], [])
    assert await uploads.verdict(worker, run, 0, b"a", is_last=False) == "done"
    assert await uploads.verdict(worker, run, 1, b"b") == "done"
    assert uploads.kept == [("w.1", run.id, run.attempts[0].token, b"ab")]
    uploads.works = False
    assert await uploads.verdict(worker, run) is None


@in_manual_time
async def test_stalled_uploads_are_limited_in_number_and_in_time():
    names = hosts(UPLOADS_MAX + 1)
    state = with_workers(*names)
    uploads, (last, *others) = Uploads(state), [(served(f"{name}.1"), ended_run(state, name)) for name in names]
    assert {await uploads.verdict(*each, is_last=False) for each in others} == {"done"}
    assert await uploads.verdict(*last) is None
    await asyncio.sleep(UPLOAD_S)
    assert await uploads.verdict(*last) == "done"


@in_manual_time
async def test_a_large_run_is_unpacked_once_and_only_its_failures_are_copied(monkeypatch):
    state, unpacked = cluster("a"), []
    add_fleet(state, 40)
    run_id = start_patch(state, 40)
    end_patch(state, run_id, 40)
    assert run_id not in state.runs
    monkeypatch.setattr(run_finder, "find_run", lambda *given: unpacked.append(given[1]) or find_run(*given))
    uploads, shards = Uploads(state), [find_run(state, f"{run_id}#{n}") for n in range(37)]
    assert [each.shard for each in shards if await uploads.verdict(served(each.member), each) == "done"] == [1, 7, 8]
    assert unpacked == [run_id]
    finder = run_finder.RunFinder()
    for each in (run_id, f"{run_id}#3", f"{run_id}#03", f"{run_id}#99", "none/1#0"):
        assert finder.find(state, each) == find_run(state, each)


@in_manual_time
async def test_a_read_ignores_silence_other_workers_and_too_many_bytes():
    reads, worker = OutputReads(), served("w.1")

    async def read(answering, data, offset=0):
        reading = asyncio.ensure_future(reads.read(worker, "run", 1, offset))
        await asyncio.sleep(0.1)
        reads.on_piece(answering, OutputPiece(worker.connection.got[-1].number, data, 2**40))
        return (piece := await reading) and piece.data

    assert await read(worker, b"text") == b"text"
    assert await read(served("v.1"), b"text") is None
    assert await read(worker, b"x" * (OUTPUT_PIECE_BYTES_MAX + 1)) is None


def test_checks_go_to_the_workers_of_the_job_with_the_results_that_the_state_has(voters):
    web, db = voters.join("w"), voters.join("d", token=DB_TOKEN)
    voters.put_job(job_of(checks=(Check("up", CommandProbe(("true",))),)))
    voters.until(lambda: web.all(Checks)[-1].checks)
    (check,) = web.all(Checks)[-1].checks
    assert check.well is None
    voters.verdict(web, ReportHealth("w.01", 1, (HealthReport(check.job_uid, "up", "w.01", True, ""),)))
    assert web.all(Checks)[-1].checks[0].well is True
    voters.do(DrainMember("w.01", drained=True))
    voters.until(lambda: not web.all(Checks)[-1].checks)
    assert [each.checks for each in db.all(Checks)] == [()]


@pytest.mark.parametrize(("level", "well", "awaits"), [(8, True, True), (8, False, False), (7, True, False)])
def test_a_worker_that_can_wait_for_a_whole_file_is_asked_to(voters, level, well, awaits):
    web = voters.join("w", info=replace(hello_of("w").info, level=level))
    voters.put_job(job_of(trigger=ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/in")), well)))
    voters.until(lambda: web.all(Checks)[-1].checks)
    assert [each.awaits_file for each in web.all(Checks)[-1].checks] == [awaits]
