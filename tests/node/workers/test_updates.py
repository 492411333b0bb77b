"""A worker gets its own attempts and nothing else, and large specs wait for room."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.command_result import Done
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, CancelRun
from peercron.core.model.policies import Guarantee, Keep, Retry
from peercron.core.model.pools import Rate
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.formats.api.credentials import ROOT, attempt_of_credential
from peercron.formats.wire.snapshot import SnapshotReader
from peercron.formats.wire.worker_messages import Answer, Assigned, Spec
from peercron.node.replication.state_machine import StateMachine
from peercron.node.workers import updates
from tests.node.workers.scripted_workers import ADMIN_TOKEN, DB_TOKEN, LEASE_S, SECRET, WEB_TOKEN, hello_of, job_of

# The end of a simulation leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def test_a_run_goes_from_its_spec_to_its_end_and_each_answer_follows_the_new_assignments(voters) -> None:
    host = voters.followers[0]
    line = voters.join("w", host)
    run_id, token = voters.assign(line)
    now_ms = voters.state.now_ms
    assert isinstance(voters.verdict(line, AttemptStarted(run_id, token, now_ms)), Done)
    assert [type(message) for message in line.got[-2:]] == [Assigned, Answer]
    voters.do(CancelRun(run_id))
    voters.until(lambda: line.all(Assigned)[-1].attempts[0][0].cancel_reason)
    assert isinstance(voters.verdict(line, AttemptFinished(run_id, token, AttemptState.CANCELLED, now_ms)), Done)
    assert line.attempts == []
    (sent,) = line.all(Spec)
    env = sent.spec.env
    assert (env["PEERCRON_NODE"], env["PEERCRON_URL"]) == ("w", host.process.settings.http_url)
    assert env["PEERCRON_ADDR"] == ",".join(line.got[0].voters)
    assert attempt_of_credential(env["PEERCRON_TOKEN"], SECRET, "peercron") == (run_id, token)


def test_no_message_has_a_secret_or_the_job_of_another_group(single) -> None:
    web, db = single.join("web-1"), single.join("db-1", token=DB_TOKEN)
    other_run, other_token = single.assign(db, job_of("backup", "db"))
    single.assign(web, job_of("rotate", "web"))
    single.beat([web, db], 4)
    held = single.join("web-1", held=((other_run, other_token),), session=2)
    assert single.verdict(held, AttemptStarted(other_run, other_token, 1)).code == "stale_token"
    received = b"".join(web.raw + held.raw)
    assert b"task-of-rotate" in received
    others_credential = db.all(Spec)[0].spec.env["PEERCRON_TOKEN"]
    for hidden in (SECRET.decode(), SECRET.hex(), ROOT, ADMIN_TOKEN, WEB_TOKEN, "backup", "db-1", others_credential):
        assert hidden.encode() not in received


def test_only_changed_workers_are_examined_and_all_after_a_snapshot(single) -> None:
    line, examined = single.join("w"), []
    single.join("other", token=DB_TOKEN)
    node = single.leader.node
    node.workers.updates.hooks.append(lambda _, worker: examined.append(worker.id))
    single.assign(line)
    assert set(examined) == {"w.01"}
    sent = len(line.got)
    reader = SnapshotReader(single.state)
    for block in node.machine.snapshot_blocks():
        reader.feed(block)
    StateMachine.take_over(node.machine, reader.finish())
    single.run(1)
    assert set(examined) == {"w.01", "other.01"}
    assert len(line.got) == sent, "nothing has changed for the worker"


def test_large_specs_wait_for_room_in_turn_and_small_ones_do_not(single, monkeypatch) -> None:
    monkeypatch.setattr(updates, "SPEC_BYTES_IN_FLIGHT_MAX", 100_000)
    lines = [single.join(f"w{n}") for n in range(6)]
    for n, line in enumerate(lines):
        line.reads = False
        task = CommandTask(("echo", "x" * (40_000 if n < 5 else 1)))
        single.assign(line, job_of(f"job{n}", nodes=(f"w{n}",), task=task))

    def have_specs() -> str:
        single.run(0.1)
        return "".join(str(len(line.all(Spec))) for line in lines)

    assert have_specs() == "110001"
    lines[0].read_again()
    assert have_specs() == "111001"
    lines[1].close()
    assert have_specs() == "111101"
    single.beat(lines, LEASE_S + 4)
    assert lines[2].is_closed, "it has held its room for a whole lease"
    assert have_specs() == "111111"


def test_a_worker_gets_all_of_many_large_specs(single, monkeypatch) -> None:
    monkeypatch.setattr(updates, "SPEC_BYTES_IN_FLIGHT_MAX", 30_000)
    line = single.join("w")
    for n, size in enumerate((10_000, 10_000, 40_000, 10, 40_000)):
        single.assign(line, job_of(f"job{n}", task=CommandTask(("echo", "x" * size))))
    again = single.join("w")
    single.run(0.1)
    assert [(each.spec.run_id, each.spec.token) for each in again.all(Spec)] == again.attempts
    assert len(again.attempts) == 5


def test_a_worker_gets_the_limit_of_the_output(single) -> None:
    line = single.join("w")
    single.assign(line, job_of(keep=Keep(output_bytes_max=5 << 20)))
    (message,) = line.all(Spec)
    assert message.spec.output_bytes_max == 5 << 20


def test_a_worker_learns_the_limits_of_a_jobs_outputs(single) -> None:
    line = single.join("w")
    single.assign(line, job_of(keep=Keep(output_ms=86_400_000, output_bytes_max=1 << 30)))
    assert [(each.keep_output_ms, each.keep_output_bytes) for each in line.all(Spec)] == [(86_400_000, 1 << 30)]


def test_the_retry_of_an_older_run_brings_the_limits_that_the_job_has_now(single) -> None:
    line, job = single.join("w"), job_of(keep=Keep(output_ms=3_600_000), retry=Retry(1, base_ms=1_000))
    key = single.assign(line, job)
    single.put_job(replace(job, keep=Keep(output_ms=86_400_000)))
    single.verdict(line, AttemptFinished(*key, AttemptState.FAILED, single.state.now_ms, 1))
    single.until(lambda: len(line.all(Spec)) == 2)
    assert line.all(Spec)[-1].keep_output_ms == 86_400_000


def test_a_worker_learns_that_a_rate_waits_for_the_real_start(single) -> None:
    line = single.join("w")
    single.do(SetPool("api", 1, rate=Rate(1, 1_000)))
    key = single.assign(line, job_of(pool="api", guarantee=Guarantee.AT_MOST_ONCE))
    assert [message.spec.has_rate for message in line.all(Spec)] == [True]
    for is_running in (False, True):
        single.verdict(line, AttemptStarted(*key, 1, is_running=is_running))
        assert bool(single.state.pool_starts) is is_running


def test_a_worker_gets_the_name_of_a_script(single) -> None:
    line = single.join("w")
    single.assign(line, replace(job_of(), task=CommandTask(script="date\n", script_name="a.sh")))
    (message,) = line.all(Spec)
    assert message.spec.task == CommandTask(script="date\n", script_name="a.sh")


def test_an_older_worker_runs_a_job_with_shared_data_and_gets_a_task_that_it_can_read(single) -> None:
    line, task = single.join("w", info=replace(hello_of("w").info, level=7)), CommandTask(shell="date", user="nobody")
    single.assign(line, replace(job_of(), task=replace(task, shares_data=True)))
    assert [message.spec.task for message in line.all(Spec)] == [task]


def test_a_worker_gets_the_defaults_that_a_step_inherits(single):
    line, first = single.join("w"), job_of(params=(("db", "prod"),))
    single.put_job(first)
    single.put_job(job_of("wipe", task=ClassTask("shop:wipe"), after=(first.key,), params=(("own", "1"),)))
    single.verdict(line, AttemptFinished(*single.assign(line, first), AttemptState.SUCCEEDED, 1, 0))
    single.until(lambda: len(line.all(Spec)) == 2)
    assert dict(line.all(Spec)[1].spec.params) == {"db": "prod", "own": "1"}
