"""A worker runs what its voters assign, survives their loss, and stops without losing a run."""

import asyncio
import json
from collections import Counter
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from peercron.core.commands.members import ExpireSession, SetProcesses, StopSession
from peercron.core.commands.runs import AttemptFinished, AttemptStarted
from peercron.core.model.policies import Guarantee
from peercron.errors import ConfigError, DataDirError, Expelled, Refused, TooOld
from peercron.formats.wire import worker_messages as wire
from peercron.system.host.locked_directory import LockedDirectory
from peercron.worker.connections import ConnectFailed
from tests.worker.stage import URLS, A, B, C, Stage, in_manual_time, now, until

IN_USE = wire.Rejected(wire.SESSION_IN_USE, "in use", retry=True, term=1)
PROXY = "https://proxy"


@pytest.fixture(autouse=True)
def _no_sync(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)


@in_manual_time
async def test_an_attempt_runs_once_and_calls_the_voter_that_works(tmp_path):
    stage = await Stage(tmp_path).started()
    key = await stage.assign()
    stage.processes.finish(key)
    await asyncio.sleep(5)
    (spec,) = stage.processes.launched
    addresses = spec.env["PEERCRON_ADDR"].split(",")
    assert (spec.env["PEERCRON_URL"], addresses[0], sorted(addresses)) == (stage.link.url, stage.link.url, [*URLS])
    assert [type(each) for each in stage.reports] == [AttemptStarted, AttemptFinished]


@in_manual_time
async def test_an_attempt_starts_only_with_its_assignment_its_spec_and_a_lease(tmp_path):
    stage = await Stage(tmp_path).started()
    stage.link.tell(stage.spec(("run", 11)), stage.spec(("other", 12)))
    await asyncio.sleep(1)
    stage.ignored.add(wire.Heartbeat)
    await asyncio.sleep(15)
    key = await stage.assign()
    assert not stage.processes.launched
    stage.ignored.clear()
    await asyncio.sleep(5)
    assert list(stage.processes.running) == [key]


@in_manual_time
async def test_with_at_most_once_the_start_is_committed_first(tmp_path):
    stage = await Stage(tmp_path).started()
    stage.ignored.add(wire.Report)
    await stage.assign(guarantee=Guarantee.AT_MOST_ONCE)
    await asyncio.sleep(20)
    assert not stage.processes.launched
    stage.ignored.clear()
    await until(lambda: stage.processes.launched)


@in_manual_time
async def test_the_lease_counts_from_the_sending_of_the_confirmed_heartbeat(tmp_path):
    stage = Stage(tmp_path)
    stage.ignored.add(wire.Heartbeat)
    await stage.worker.start()
    await asyncio.sleep(2.01)
    assert stage.processes.lease is None, "a welcome is no confirmation"
    stage.link.tell(wire.Confirmed(3), wire.Confirmed(1))
    await asyncio.sleep(0.01)
    assert stage.processes.lease == pytest.approx((10, 13))


@in_manual_time
async def test_an_idle_worker_sends_only_heartbeats_and_writes_nothing(tmp_path, monkeypatch):
    stage = await Stage(tmp_path).started()
    stage.processes.finish(await stage.assign())
    await asyncio.sleep(1)
    stage.link.sent.clear()
    work = []
    monkeypatch.setattr(LockedDirectory, "_store", lambda *_: work.append("write"))
    monkeypatch.setattr(stage.worker._reconciler, "after_turn", lambda *_, **__: work.append("turn"))
    await asyncio.sleep(60)
    assert (Counter(map(type, stage.link.sent)), work) == ({wire.Heartbeat: 30, wire.HostReport: 1}, [])
    stage.link.close()
    await until(lambda: len(stage.hellos) == 2)
    assert "write" not in work


@pytest.mark.parametrize("fault", ["hangs", "dies"])
@pytest.mark.parametrize("seed", range(5))
@in_manual_time
async def test_the_loss_of_a_voter_never_lets_the_lease_end(tmp_path, seed, fault):
    stage = await Stage(tmp_path, seed).started()
    key, old = await stage.assign(), stage.link
    stage.silent.add(old.url)
    if fault == "dies":
        old.close()
    while stage.link is old:
        assert old.closed == (fault == "dies"), "the old connection is kept until the new one is welcomed"
        await asyncio.sleep(0.05)
    await asyncio.sleep(0.1)
    assert (now() < 8, old.closed, stage.processes.lease[0] > now() + 9) == (True, True, True)
    first, second = stage.hellos
    assert (second.session, second.state_index, second.held) == (first.session, stage.index, (key,))


@in_manual_time
async def test_a_voter_that_recovers_in_time_keeps_its_worker(tmp_path):
    stage = await Stage(tmp_path).started()
    stage.silent.update(URLS)
    await asyncio.sleep(5)
    stage.silent.remove(stage.link.url)
    await asyncio.sleep(60)
    assert (len(stage.hellos), stage.links[0].closed, stage.worker.session.problem) == (1, False, "")


@in_manual_time
async def test_a_worker_remembers_the_other_voters_over_a_restart_and_needs_no_token(tmp_path):
    first = await Stage(tmp_path, addresses=(A,)).started()
    await first.worker.stop()
    second = Stage(tmp_path, addresses=(A,), token="", name="renamed")
    second.answers[A] = ConnectFailed("refused")
    await second.started()
    before, after = first.hellos[0], second.hellos[0]
    assert second.link.url in (B, C)
    assert (after.info.id, after.key, after.cluster) == (before.info.id, before.key, "main-1")
    assert after.session > before.session
    assert (tmp_path / "worker.json").stat().st_mode & 0o777 == 0o600


@in_manual_time
async def test_a_proxy_stays_the_first_choice(tmp_path):
    stage = await Stage(tmp_path, addresses=(PROXY,)).started()
    stage.link.close()
    await until(lambda: len(stage.hellos) == 2)
    assert stage.link.url == PROXY


@in_manual_time
async def test_an_older_list_stops_no_run_and_repeats_none(tmp_path):
    stage = await Stage(tmp_path).started()
    empty = stage.assigned()
    ended = await stage.assign("ended")
    old = stage.assigned()
    stage.processes.finish(ended)
    await asyncio.sleep(1)
    key = await stage.assign("running")
    stage.link.tell(empty, old, stage.spec(ended))
    await asyncio.sleep(1)
    stage.answers = dict.fromkeys(URLS, (replace(stage.welcome(), state_index=old.state_index), old, stage.spec(ended)))
    stage.link.close()
    await until(lambda: len(stage.hellos) > 4)
    assert (list(stage.processes.running), len(stage.processes.launched)) == ([key], 2)
    stage.answers.clear()
    await until(lambda: not stage.worker.session.problem)


@in_manual_time
async def test_after_a_recovery_a_new_session_accepts_lower_indexes(tmp_path):
    stage = await Stage(tmp_path).started()
    await stage.assign("forgotten", lost_after_ms=60_000)
    stage.index, stage.attempts, stage.recoveries = 5, {}, 1
    stage.link.close()
    await until(lambda: len(stage.hellos) == 3)
    key = await stage.assign("new")
    assert stage.hellos[-1].session > stage.hellos[0].session
    assert list(stage.processes.running) == [key]


@in_manual_time
async def test_another_cluster_at_the_same_address_ends_nothing(tmp_path):
    stage = await Stage(tmp_path).started()
    key = await stage.assign(lost_after_ms=600_000)
    stage.answers = {
        A: (wire.Rejected(wire.OTHER_CLUSTER, "", retry=False),),
        B: (wire.Rejected(wire.UNAUTHORIZED, "no secret", retry=False),),
        C: ConnectFailed("certificate", needs_operator=True),
    }
    stage.link.close()
    await asyncio.sleep(60)
    stage.answers.clear()
    await until(lambda: not stage.worker.session.problem)
    assert (list(stage.processes.running), stage.hellos[-1].session) == ([key], stage.hellos[0].session)


@in_manual_time
async def test_an_end_is_reported_through_any_voter_until_it_has_a_verdict(tmp_path):
    stage = await Stage(tmp_path).started()
    keys = [await stage.assign(f"run-{n}") for n in range(20)]
    stage.ignored.add(wire.Report)
    old = stage.link
    old.sent.clear()
    for key in keys:
        stage.processes.finish(key)
    await asyncio.sleep(12)
    assert sum(isinstance(each, wire.Report) for each in old.sent) == wire.REPORTS_IN_FLIGHT_MAX
    old.close()
    stage.ignored.clear()
    await asyncio.sleep(10)
    assert sorted(stage.ends()) == sorted((run_id, "succeeded") for run_id, _ in keys)
    assert len(stage.processes.launched) == 20


@in_manual_time
async def test_an_answer_without_a_verdict_is_followed_by_the_same_report(tmp_path):
    stage = await Stage(tmp_path).started()
    key = await stage.assign()
    stage.ignored.add(wire.Report)
    stage.processes.finish(key)
    await asyncio.sleep(0.1)
    stage.ignored.clear()
    stage.link.tell(wire.Answer(stage.link.sent[-1].number, None))
    await until(stage.ends, seconds=1)


@in_manual_time
async def test_a_new_session_adopts_long_runs_after_the_others_are_dead(tmp_path):
    stage = await Stage(tmp_path).started()
    long, short = await stage.assign("long", lost_after_ms=60_000), await stage.assign("short")
    stage.expire()
    await until(lambda: len(stage.hellos) == 2)
    assert (list(stage.processes.running), ("short", "cancelled") in stage.ends()) == ([long], False)
    assert (stage.hellos[1].held, stage.hellos[1].state_index) == ((long, short), 0)
    await asyncio.sleep(5)
    stage.processes.finish(long)
    await until(lambda: ("long", "succeeded") in stage.ends())


@in_manual_time
async def test_the_executor_gets_only_a_committed_lost_after(tmp_path):
    stage = await Stage(tmp_path).started()
    key = await stage.assign(most_ms=10**6)
    await asyncio.sleep(11)
    assert stage.processes.extended == {key: 10}
    stage.ignored.add(wire.Report)
    await asyncio.sleep(25)
    assert stage.processes.extended == {key: 10}
    stage.ignored.clear()
    await until(lambda: stage.processes.extended == {key: 30})


@in_manual_time
async def test_a_copy_runs_nothing_and_exits_after_two_leases_of_one_leader(tmp_path):
    stage = Stage(tmp_path)
    stage.answers = dict.fromkeys(URLS, (IN_USE,))
    await stage.worker.start()
    await asyncio.sleep(25)
    stage.answers = dict.fromkeys(URLS, (replace(IN_USE, term=2),))
    await stage.worker.ended.wait()
    assert (type(stage.worker.error), 55 < now() < 62, stage.processes.lease) == (Expelled, True, None)


@in_manual_time
async def test_a_session_number_exceeds_the_last_one_of_the_cluster(tmp_path):
    stage = Stage(tmp_path)
    stage.answers = dict.fromkeys(URLS, (wire.Expired(10**9),))
    await stage.worker.start()
    await until(lambda: stage.hellos)
    stage.answers.clear()
    await until(stage.worker.ready.is_set)
    assert stage.hellos[-1].session == json.loads((tmp_path / "worker.json").read_text())["session"] > 10**9


@pytest.mark.parametrize(
    ("answer", "exits"),
    [
        ((wire.Rejected(wire.UNAUTHORIZED, "the cause", retry=False),), True),
        (ConnectFailed("the cause", needs_operator=True), True),
        ((wire.Rejected(wire.UNSUPPORTED, "the cause", retry=True),), False),
        (ConnectFailed("the cause"), False),
    ],
)
@in_manual_time
async def test_a_new_worker_gives_up_only_if_waiting_cannot_help(tmp_path, caplog, answer, exits):
    stage = Stage(tmp_path)
    stage.answers = dict.fromkeys(URLS, answer)
    await stage.worker.start()
    await asyncio.sleep(50)
    if exits:
        assert isinstance(stage.worker.error, Refused)
        assert "the cause" in str(stage.worker.error)
    else:
        assert [record.reason for record in caplog.records] == ["the cause"] * 3
        stage.answers.clear()
        await until(stage.worker.ready.is_set)
    await stage.worker.stop()


@in_manual_time
async def test_a_removed_worker_ends_its_long_runs_too(tmp_path):
    stage = await Stage(tmp_path).started()
    await stage.assign(lost_after_ms=60_000)
    stage.link.tell(wire.Rejected(wire.REMOVED, "removed", retry=False))
    await stage.worker.ended.wait()
    await stage.worker.stop(restart=True)
    assert (stage.worker.error.code, stage.processes.running) == (wire.REMOVED, {})


@in_manual_time
async def test_an_ephemeral_worker_drains_gives_back_and_leaves_nothing(tmp_path):
    stage = await Stage(tmp_path, ephemeral=True, stop_wait_ms=20_000).started()
    quick, _ = await stage.assign("quick"), await stage.assign("slow", lost_after_ms=60_000)
    stopping = asyncio.create_task(stage.worker.stop(restart=True))
    await until(lambda: stage.stopping)
    await stage.assign("late")
    stage.link.close()
    await asyncio.sleep(10)
    stage.processes.finish(quick)
    await stopping
    assert stage.ends() == [("late", "lost"), ("quick", "succeeded"), ("slow", "lost")]
    assert (len(stage.processes.launched), type(stage.reports[-1]), 20 < now() < 23) == (2, ExpireSession, True)
    assert (stage.hellos[0].ephemeral, stage.folder.parent, stage.folder.exists()) == (True, tmp_path, False)


@in_manual_time
async def test_a_restart_extends_the_runs_and_leaves_them_to_the_guardian(tmp_path):
    stage = await Stage(tmp_path).started()
    key = await stage.assign(most_ms=10**6)
    await stage.worker.stop(restart=True)
    assert (stage.processes.detached, stage.processes.extended, stage.ends()) == (True, {key: 60}, [])
    assert [type(each) for each in (stage.reports[1], stage.reports[-1])] == [StopSession, ExpireSession]


@pytest.mark.parametrize(("away_s", "longest_s"), [(0, 13), (30, 1.1)])
@in_manual_time
async def test_a_worker_without_its_cluster_stops_in_time(tmp_path, away_s, longest_s):
    stage = await Stage(tmp_path, stop_wait_ms=1_000).started()
    await stage.assign(lost_after_ms=60_000)
    stage.silent.update(URLS)
    await asyncio.sleep(away_s)
    begun_s = now()
    await stage.worker.stop()
    assert (now() - begun_s < longest_s, stage.processes.running) == (True, {})


@pytest.mark.parametrize(
    ("name", "text", "error", "words"),
    [
        ("worker.json", "{", DataDirError, "is unreadable"),
        ("worker.json", '{"id": 1}', DataDirError, "is unreadable"),
        ("worker.json", '{"format": 2}', TooOld, "format 2"),
        ("identity.json", "{}", DataDirError, "belongs to a member"),
        ("other", "", ConfigError, "--scope worker"),
    ],
)
def test_a_directory_that_cannot_be_used_is_left_unchanged_and_unlocked(tmp_path, name, text, error, words):
    (tmp_path / name).write_text(text)
    with pytest.raises(error, match=words):
        Stage(tmp_path, token="")
    assert {path.name for path in tmp_path.iterdir()} == {name, "lock"}
    LockedDirectory(tmp_path).close()


@pytest.mark.parametrize(("delays_s", "stays"), [((1, 3, 4.5, 5.5), True), ((1, 3, 4.5, 6, 7.5, 9, 10.5, 12), False)])
@in_manual_time
async def test_a_worker_stays_with_a_slow_voter_while_its_confirmations_still_give_a_lease(tmp_path, delays_s, stays):
    stage = await Stage(tmp_path).started()
    link, delays = stage.link, iter(delays_s)
    tell, loop = link.tell, asyncio.get_running_loop()

    def tell_late(*messages):
        tell(wire.Waiting())
        loop.call_later(next(delays, delays_s[-1]), tell, *messages)

    link.tell = tell_late
    await asyncio.sleep(60)
    assert (len(stage.hellos) == 1) == stays


@in_manual_time
async def test_a_reload_tells_the_cluster_that_the_worker_may_have_new_classes(tmp_path, monkeypatch):
    stage = await Stage(tmp_path).started()
    monkeypatch.setattr(stage.worker.supervisor, "scan", AsyncMock(return_value=[]), raising=False)
    monkeypatch.setattr(stage.worker.session.reports, "submit", submit := AsyncMock())
    await stage.worker.import_modules()
    await stage.worker.import_modules(again=True)
    assert [type(call.args[0]) for call in submit.call_args_list] == [SetProcesses]
