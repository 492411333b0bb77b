"""A voter serves a worker only with a key or a worker token, and only from a state that is new enough."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.members import ExpireSession, StopSession
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.model.members import Role
from peercron.core.model.tokens import Scope
from peercron.formats.api.credentials import digest_of
from peercron.formats.wire import worker_messages as codes
from peercron.formats.wire.worker_messages import Answer, Expired, Heartbeat, Spec, Welcome
from peercron.node.workers import server
from tests.node.workers.scripted_workers import ADMIN_TOKEN, DB_TOKEN, LEASE_S, WEB_TOKEN, hello_of

# The end of a simulation leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


def test_the_token_gives_the_group_and_then_the_key_is_enough_without_a_log_entry(voters) -> None:
    welcome = voters.answer_to(hello_of("w"), token=DB_TOKEN)
    assert welcome.group == "db"
    assert welcome.voters == tuple(sorted(f"http://{name}:8400" for name in voters.cluster.hosts))
    voters.do(RevokeToken("db"))
    entries = voters.entries
    for host in voters.cluster.up:
        assert isinstance(voters.answer_to(hello_of("w", state_index=welcome.state_index), host, token=""), Welcome)
    assert voters.entries == entries


def test_a_hello_that_is_rejected_says_why_and_enters_no_log(single) -> None:
    single.join("known")
    expired, revoked = "pcr_" + "e" * 40, "pcr_" + "f" * 40
    single.do(CreateToken("short", digest_of(expired), (Scope.WORKER,), ttl_ms=2_000, group="web"))
    single.do(CreateToken("gone", digest_of(revoked), (Scope.WORKER,), group="web"))
    single.do(RevokeToken("gone"))
    single.run(3)
    entries, new = single.entries, hello_of("w")
    for hello, token, code, retry, words in (
        (new, "", codes.UNAUTHORIZED, False, "needs a worker token"),
        (new, ADMIN_TOKEN, codes.UNAUTHORIZED, False, "no worker token"),
        (new, expired, codes.UNAUTHORIZED, False, "expired"),
        (new, revoked, codes.UNAUTHORIZED, False, "revoked"),
        (hello_of("known", key="guess"), WEB_TOKEN, codes.UNAUTHORIZED, False, "another key"),
        (hello_of("w", cluster="other"), WEB_TOKEN, codes.OTHER_CLUSTER, False, "another cluster"),
        (replace(new, info=replace(new.info, level=6)), WEB_TOKEN, codes.UNSUPPORTED, True, "0.7.0 or newer"),
        (hello_of("w", key=""), WEB_TOKEN, "invalid", False, "needs a key"),
        (hello_of("w", session=0), WEB_TOKEN, "invalid", False, "session"),
        (replace(new, info=replace(new.info, version="1\nok  all is well")), WEB_TOKEN, "invalid", False, "control"),
        (replace(new, info=replace(new.info, tags=(("a", "\x1b"),))), WEB_TOKEN, "invalid", False, "control"),
        (hello_of("a b" * 100_000), WEB_TOKEN, "invalid", False, ""),
        (replace(new, info=replace(new.info, name="known")), WEB_TOKEN, "not_ready", True, "known"),
        (hello_of("known", 2, place="elsewhere"), "", codes.SESSION_IN_USE, True, "another host"),
        (Heartbeat(1), WEB_TOKEN, "invalid", True, "hello"),
        (b"\xc1", WEB_TOKEN, "invalid", True, "cannot read"),
    ):
        rejected = single.answer_to(hello, token=token)
        assert (rejected.code, rejected.retry) == (code, retry), words
        assert words in rejected.reason
        assert len(rejected.reason) < 2_000
    assert single.entries == entries


@pytest.mark.parametrize(
    ("settings", "is_private", "words"),
    [({"secret": None}, True, "secret"), ({"tokens": False}, True, "access tokens"), ({}, False, "TLS")],
)
def test_workers_need_a_secret_and_tokens_and_tls(start, settings, is_private, words) -> None:
    rejected = start(1, **settings).answer_to(hello_of("w"), is_private=is_private)
    assert words in rejected.reason
    assert not rejected.retry


def test_an_insecure_cluster_serves_workers_without_tls(start) -> None:
    assert isinstance(start(1, insecure=True).answer_to(hello_of("w"), is_private=False), Welcome)


def test_a_witness_serves_no_worker(single, monkeypatch) -> None:
    replica = single.leader.node.driver.replica
    witness = replace(replica.configuration.seat(replica.me), role=Role.WITNESS)
    monkeypatch.setattr(type(replica.configuration), "seat", lambda *_: witness)
    assert "witness" in single.leader.node.workers._objection().reason


def test_a_voter_with_an_old_state_serves_a_worker_only_after_it_has_caught_up(voters) -> None:
    behind, other = voters.followers
    line = voters.join("w", other)
    voters.run(1)
    behind.kill()
    attempt = voters.assign(line)
    seen = line.all(codes.Assigned)[-1].state_index
    voters.cut_off(behind)
    behind.start()
    voters.run(1)
    hello = hello_of("w", state_index=seen, held=(attempt,))
    rejected = voters.answer_to(hello, behind)
    assert (rejected.code, rejected.retry) == (codes.UNAVAILABLE, True)
    voters.cluster.network.heal()
    voters.until(lambda: behind.node.driver.connected)
    moved = voters.dial(hello, behind)
    voters.until(lambda: moved.got)
    assert all(message.state_index >= seen for message in moved.got)
    assert moved.attempts == [attempt]
    assert not moved.all(Spec), "the worker holds the attempt"


def test_a_worker_that_has_seen_more_than_the_cluster_has_loses_its_session(single) -> None:
    single.join("w")
    assert single.answer_to(hello_of("w", state_index=single.state.index + 1)) == Expired(1)


def test_a_restart_replaces_the_session_at_once_and_a_copy_only_after_its_expiry(single) -> None:
    first = single.join("w")
    second = single.join("w", session=2)
    assert (first.got[-1], first.is_closed) == (Expired(2), True)
    assert single.answer_to(hello_of("w", 1)) == Expired(2)
    single.beat([second], LEASE_S + 6)
    assert single.answer_to(hello_of("w", 3, place="copy")).code == codes.SESSION_IN_USE
    single.run(LEASE_S + 4)
    assert isinstance(single.answer_to(hello_of("w", 3, place="copy")), Welcome)


def test_of_two_copies_that_ask_two_voters_at_once_only_one_is_welcomed(voters) -> None:
    one, two = voters.followers
    lines = [voters.dial(hello_of("w", 1, place="one"), one), voters.dial(hello_of("w", 2, place="two"), two)]
    lines += [voters.dial(hello_of("x", 2, place="one"), one), voters.dial(hello_of("x", 1, place="two"), two)]
    voters.run(3)
    assert [len(a.all(Welcome) + b.all(Welcome)) for a, b in (lines[:2], lines[2:])] == [1, 1]


def test_a_replaced_worker_hears_that_a_new_one_may_have_its_name(single) -> None:
    single.join("w")
    single.run(2 * LEASE_S)
    single.join("new", info=replace(hello_of("new").info, name="w"))
    rejected = single.answer_to(hello_of("w", 2))
    assert (rejected.code, "a new one has taken its name" in rejected.reason) == (codes.REMOVED, True)


def test_an_ephemeral_worker_leaves_no_row(single) -> None:
    line = single.join("w", ephemeral=True)
    single.verdict(line, StopSession("w.01", 1))
    assert line.all(codes.Assigned)[-1].stopping
    single.verdict(line, ExpireSession("w.01", 1))
    assert [type(message) for message in line.got[-2:]] == [Answer, Expired]
    assert single.state.workers == {}


def test_many_hellos_share_a_few_barriers(voters) -> None:
    driver, barriers = voters.followers[0].node.driver, []
    barrier = driver.read_barrier
    driver.read_barrier = lambda deadline_s: (barriers.append(None), barrier(deadline_s))[1]
    lines = [voters.dial(hello_of(f"w{n}")) for n in range(40)]
    voters.until(lambda: all(line.all(Welcome) for line in lines))
    assert len(barriers) <= 2


def test_connections_without_a_hello_are_limited_in_number_and_time(single, monkeypatch) -> None:
    monkeypatch.setattr(server, "STRANGERS_MAX", 3)
    served = single.join("served")
    silent = [single.dial(None) for _ in range(5)]
    single.run(0.1)
    assert [line.is_closed for line in silent] == [True, True, False, False, False]
    single.join("w")
    single.run(server.HELLO_S)
    assert all(line.is_closed for line in silent)
    assert not served.is_closed


@pytest.mark.parametrize(("fault", "within_s"), [("stop", 0.1), ("cut_off", 12)])
def test_a_voter_that_stops_or_loses_its_leader_sends_its_workers_away(voters, fault, within_s) -> None:
    line = voters.join("w")
    getattr(voters, fault)(voters.followers[0])
    voters.until(lambda: line.is_closed, within_s)
    assert (line.got[-1].code, line.got[-1].retry) == (codes.UNAVAILABLE, True)
    assert voters.state.workers["w.01"].open


def test_workers_learn_that_the_voters_have_changed(voters) -> None:
    line, gone = voters.join("w"), voters.followers[1]
    gone.kill()
    voters.ask(voters.leader, lambda node: node.remove_member(gone.address, 10))
    voters.until(lambda: len(line.all(Welcome)) == 2)
    assert set(line.got[0].voters) - set(line.all(Welcome)[1].voters) == {f"http://{gone.name}:8400"}


def test_a_session_from_an_older_level_gets_its_missing_setting_when_the_worker_returns(single) -> None:
    state, plain = single.api(single.leader).state, hello_of("w")
    hello = replace(plain, info=replace(plain.info, lost_after_max_ms=7_000))
    assert isinstance(single.answer_to(plain), Welcome)
    before = state.workers[hello.info.id]
    assert before.info.lost_after_max_ms is None
    assert isinstance(single.answer_to(hello), Welcome)
    assert state.workers[hello.info.id] == replace(before, info=replace(before.info, lost_after_max_ms=7_000))
