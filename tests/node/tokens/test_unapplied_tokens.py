"""Directly after its start, a node accepts the tokens in its log, whether they are committed or not."""

from __future__ import annotations

import pytest

from peercron.consensus.log_entry import BATCH, NO_OP, Entry
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command, Proposal
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import AdoptSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.feature_level import LEVEL
from peercron.core.model.tokens import Scope, Token
from peercron.formats.wire.codec import pack_proposal
from peercron.formats.wire.untyped_msgpack import pack
from peercron.node.tokens.unapplied_tokens import AccessTokens

OPS = CreateToken("ops", b"o" * 32, (Scope.ADMIN,))
CI = CreateToken("ci", b"c" * 32, (Scope.RUN,), ttl_ms=1_000)
OPEN = RevokeToken("ops", open=True)


def logged(*commands: Command) -> list[Entry]:
    proposals = [Proposal("a", 1, seq, 1, command) for seq, command in enumerate(commands)]
    payloads = tuple(map(pack_proposal, (*proposals, *proposals[-1:])))  # the log has the last proposal twice
    return [(BATCH + pack((1, 5_000, payloads)), 7, 1), (BATCH + b"create_token", 8, 1), (NO_OP, 9, 1)]


@pytest.mark.parametrize(
    ("commands", "required", "names"),
    [
        ((PutKey("x", "create_token", b""),), False, ""),
        ((OPS, CI), True, "ops ci"),
        ((OPS, CI, RevokeToken("ci")), True, "ops"),
        ((OPS, OPEN), True, ""),
        ((AdoptSnapshot("r", 1, b""),), True, ""),
    ],
)
def test_the_tokens_in_the_log_count_until_it_is_applied(
    commands: tuple[Command, ...], required: bool, names: str
) -> None:
    state = ClusterState()
    tokens = AccessTokens(state, logged(*commands))
    found = tokens.current(state, is_behind=True)
    assert (found.required, " ".join(token.name for token in found.tokens.values())) == (required, names)
    assert not tokens.current(state, is_behind=False).required
    assert not tokens.current(state, is_behind=True).required, "a node that has caught up does not use its log again"


def test_a_token_of_the_snapshot_that_the_log_revokes_is_unknown() -> None:
    state = ClusterState(tokens={b"o" * 32: Token("ops", (Scope.ADMIN,), 0), b"c" * 32: Token("ci", (Scope.RUN,), 0)})
    found = AccessTokens(state, logged(RevokeToken("ci"))).current(state, is_behind=True)
    assert [token.name for token in found.tokens.values()] == ["ops"]


@pytest.mark.parametrize(("snapshot_ms", "expires_ms"), [(0, 6_000), (4_000, 6_000), (7_000, 8_000)])
def test_the_lifetime_of_a_token_begins_when_it_was_created(snapshot_ms: int, expires_ms: int) -> None:
    """The lifetime counts from the time of the log entry. If the leader's clock was slow, the snapshot before the entry
    may have a later time. Then the lifetime counts from the time of the snapshot.
    """
    state = ClusterState(now_ms=snapshot_ms)
    found = AccessTokens(state, logged(OPS, CI)).current(state, is_behind=True)
    assert found.tokens[b"c" * 32].expires_ms == expires_ms


def test_a_repeated_command_in_the_log_has_no_effect() -> None:
    """A sender repeats a command until it has the verdict, so the log may have the command twice."""
    dev = CreateToken("dev", b"d" * 32, (Scope.RUN,))
    sent = [("a", 1, OPS), ("a", 2, CI), ("b", 2, dev), ("a", 3, RevokeToken("ci")), ("a", 2, CI)]
    payloads = tuple(pack_proposal(Proposal(member, 1, seq, 1, command)) for member, seq, command in sent)
    found = AccessTokens(ClusterState(), [(BATCH + pack((1, 5_000, payloads)), 7, 1)])
    tokens = found.current(ClusterState(), is_behind=True).tokens
    assert [token.name for token in tokens.values()] == ["ops", "dev"]


def test_requests_need_a_token_as_soon_as_there_is_one() -> None:
    state = ClusterState(level=LEVEL)
    tokens = AccessTokens(state, [])
    assert not tokens.current(state, is_behind=False).required
    apply(state, OPS, 0)
    assert tokens.current(state, is_behind=False).required


def test_the_tokens_of_a_restored_state_replace_the_others() -> None:
    old, restored = (ClusterState(tokens={name * 32: Token("ci", (Scope.RUN,), 0)}) for name in (b"a", b"b"))
    tokens = AccessTokens(old, [])
    for state in (old, restored):
        assert tokens.current(state, is_behind=False).tokens == state.tokens


def test_the_first_token_is_unknown_until_a_restore_that_may_revoke_it_is_applied() -> None:
    log = logged(CreateToken("first", b"f" * 32, (Scope.ADMIN,)), OPS, AdoptSnapshot("r", 1, b""))
    found = AccessTokens(ClusterState(), log).current(ClusterState(), is_behind=True)
    assert (found.required, [token.name for token in found.tokens.values()]) == (True, ["ops"])
