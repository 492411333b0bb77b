"""A worker's lease ends for the worker before it ends for the cluster, and a living worker keeps it for free."""

from __future__ import annotations

import pytest

from peercron.core.commands.runs import AttemptStarted
from peercron.core.commands.workers import RemoveWorker
from peercron.formats.wire.worker_messages import REMOVED, Confirmed, Expired, Welcome
from peercron.node.workers import leases
from peercron.node.workers.heartbeats import BATCH_CONFIRMED, HeartbeatRelay
from peercron.node.workers.leases import WorkerLeases
from tests.node.workers.scripted_workers import LEASE_S, hello_of, job_of

# The end of a simulation leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def is_open(voters, name="w"):
    return voters.state.workers[f"{name}.01"].open


def test_idle_workers_of_leader_and_followers_keep_their_sessions_without_a_log_entry(voters) -> None:
    lines = [voters.join(f"w{n}", host) for n, host in enumerate(voters.cluster.up)]
    entries = voters.entries
    voters.beat(lines, 36)
    assert [line.confirmed for line in lines] == [set(range(1, 10))] * 3
    assert voters.entries == entries
    assert all(worker.open for worker in voters.state.workers.values())


def test_a_silent_worker_expires_after_its_lease_and_not_before(single) -> None:
    line = single.join("w")
    assert line.got[0].lease_ms == LEASE_S * 1000
    line.beat()
    single.run(LEASE_S * 1.02)
    assert is_open(single)
    single.until(lambda: not is_open(single), 3)
    assert line.is_closed
    assert single.answer_to(hello_of("w", state_index=1)) == Expired(1)


def confirms_while_cut_off(voters) -> bool:
    line = voters.join("w", voters.leader)
    voters.cut_off(voters.leader)
    line.beat()
    voters.run(8)
    return bool(line.confirmed)


def test_a_leader_that_is_cut_off_confirms_nothing(voters) -> None:
    assert not confirms_while_cut_off(voters)


def test_the_mutant_that_confirms_without_a_barrier_is_noticed(voters, monkeypatch) -> None:
    async def confirm_at_once(self, sessions) -> list[int]:
        return [at for at, session in enumerate(sessions) if not self._may_renew(session)]

    monkeypatch.setattr(WorkerLeases, "confirm", confirm_at_once)
    assert confirms_while_cut_off(voters)


def confirms_a_heartbeat_that_the_leader_never_got(voters) -> bool:
    host = voters.followers[0]
    line, delayed, relay = voters.join("w", host), [], host.node.workers._heartbeats
    relay.on_mail = lambda *mail: delayed.append(mail)
    first = line.beat()
    voters.until(lambda: delayed)
    voters.cut_off(host)
    later = line.beat()
    voters.run(0.01)
    host.process.loop.call_soon(HeartbeatRelay.on_mail, relay, *delayed[0])
    voters.run(0.01)
    assert line.confirmed & {first, later}
    return later in line.confirmed


def test_a_confirmation_covers_only_the_heartbeats_of_its_batch(voters) -> None:
    assert not confirms_a_heartbeat_that_the_leader_never_got(voters)


def test_the_mutant_that_confirms_a_later_heartbeat_is_noticed(voters, monkeypatch) -> None:
    tell = HeartbeatRelay._tell_workers
    monkeypatch.setattr(
        HeartbeatRelay, "_tell_workers", lambda self, _, left_out: tell(self, list(self._unconfirmed.items()), left_out)
    )
    assert confirms_a_heartbeat_that_the_leader_never_got(voters)


def test_an_answer_to_an_earlier_process_of_the_voter_confirms_nothing(voters) -> None:
    host = voters.followers[0]
    line, relay = voters.join("w", host), host.node.workers._heartbeats
    voters.cut_off(host)
    line.beat()
    voters.until(lambda: relay._batches)
    process, count = next(iter(relay._batches))
    host.process.loop.call_soon(relay.on_mail, "leader", BATCH_CONFIRMED, ((process - 1, count), ()))
    voters.run(0.1)
    assert not line.confirmed


def test_a_slow_leader_gets_no_flood_of_batches_and_a_heartbeat_is_confirmed_once(voters) -> None:
    host = voters.followers[0]
    lines, delayed, relay = [voters.join(f"w{n}", host) for n in range(10)], [], host.node.workers._heartbeats
    relay.on_mail = lambda *mail: delayed.append(mail)
    for line in lines:
        line.beat()
        voters.run(0.025)
    assert len(delayed) == 1
    voters.until(lambda: len(delayed) == 2)
    lines[0].beat()
    voters.run(0.01)
    for mail in delayed:
        host.process.loop.call_soon(HeartbeatRelay.on_mail, relay, *mail)
    voters.run(0.01)
    assert lines[0].all(Confirmed) == [Confirmed(1)]


def test_a_doomed_session_is_not_confirmed_although_it_is_still_open(single) -> None:
    single.join("w")
    leading = single.leader.node.workers._leases
    leading._submit = lambda *_: single.leader.process.loop.create_future()  # the expiry is on its way for ever
    single.until(lambda: leading._sessions.is_doomed(("w.01", 1)), 2 * LEASE_S)
    line = single.join("w")
    single.beat([line], 4)
    assert is_open(single)
    assert not line.confirmed


def test_a_heartbeat_that_the_old_leader_took_with_it_is_confirmed_by_the_next(voters) -> None:
    line = voters.join("w")
    number = line.beat()
    voters.leader.kill()
    voters.until(lambda: number in line.confirmed)
    assert not line.is_closed


@pytest.mark.parametrize("fault", ["cut off", "killed", "paused"])
def test_the_next_leader_waits_for_a_whole_lease(voters, fault) -> None:
    voters.join("w")
    voters.run(LEASE_S - 5)
    old = voters.leader
    {"killed": old.kill, "cut off": lambda: voters.cut_off(old), "paused": lambda: old.pause(15)}[fault]()
    voters.until(lambda: voters.cluster.leader() not in (None, old))
    voters.run(15)
    voters.cluster.network.heal()
    voters.run(LEASE_S - 15)
    assert is_open(voters)
    voters.until(lambda: not is_open(voters), 5)


def test_a_leader_does_not_count_the_time_in_which_it_was_paused(single) -> None:
    line = single.join("w")
    single.beat([line], 4)
    single.leader.pause(3 * LEASE_S)
    single.run(3 * LEASE_S + LEASE_S / 2)
    assert is_open(single)


def test_many_silent_workers_expire_together_but_only_a_few_at_a_time(single, monkeypatch) -> None:
    monkeypatch.setattr(leases, "EXPIRING_MAX", 4)
    lines = [single.dial(hello_of(f"w{n}")) for n in range(50)]
    single.until(lambda: all(line.all(Welcome) for line in lines))
    node, pending = single.leader.node, []
    submit = node.workers._leases._submit
    node.workers._leases._submit = lambda *arguments: (submit(*arguments), pending.append(len(node.proposals)))[0]
    single.run(LEASE_S + 6)
    assert not any(worker.open for worker in single.state.workers.values())
    assert (len(pending), max(pending)) == (50, 4)


def test_a_disconnected_attempt_is_lost_after_the_workers_lease_and_its_lost_after(single) -> None:
    line = single.join("w")
    run_id, token = single.assign(line, job_of(lost_after_ms=10_000))
    single.verdict(line, AttemptStarted(run_id, token, single.state.now_ms, 10_000))
    single.until(lambda: not is_open(single), LEASE_S + 5)
    single.run((LEASE_S + 10) * 1.02 - 0.2)
    assert single.state.live_attempts == {"w.01": {run_id: token}}
    single.until(lambda: not single.state.live_attempts, 5)


def test_a_removed_worker_is_told_and_its_session_runs_out(single) -> None:
    line = single.join("w")
    single.do(RemoveWorker("w.01"))
    single.until(lambda: line.is_closed)
    assert (line.got[-1].code, line.got[-1].retry) == (REMOVED, False)
    assert single.answer_to(hello_of("w")).code == REMOVED
    assert single.leader.node.workers._leases._may_renew(("w.01", 1)) is False
    single.until(lambda: not single.state.workers, LEASE_S + 5)
