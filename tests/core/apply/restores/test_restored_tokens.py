"""A new cluster gets the tokens of a snapshot, and no token that was revoked works again."""

from __future__ import annotations

import copy
from dataclasses import replace

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.feature_level import LEVEL
from peercron.core.limits import TOKENS_MAX
from peercron.core.model.tokens import Scope, Token
from peercron.views.restores import token_notes
from tests.core.apply.restores.test_snapshot_restore import restored
from tests.core.builders import done, info


def cluster(member, tokens, level=LEVEL):
    """`tokens` has words like `name` or `name=secret`."""
    state = ClusterState()
    done(state, OpenSession(replace(info(member, level=level), incarnation=f"of-{member}"), 1))
    for name, _, secret in (word.partition("=") for word in tokens.split()):
        done(state, CreateToken(name, (secret or name).encode().ljust(32), (Scope.ADMIN,)))
    return state


def valid(state):
    return {token.name: digest.decode().strip() for digest, token in state.tokens.items()}


@pytest.mark.parametrize(
    ("here", "saved", "after"),
    [
        ("first", "first ops", "first ops"),
        ("first", "ops ci", "ops ci"),
        ("first=new", "ops ci", "ops ci"),
        ("first=new", "first=old ops", "first=new first-restored=old ops"),
        ("first mine", "ops", "mine ops"),
        ("mine", "first ops", "mine ops"),
        ("ops=new", "ops=old ops-restored", "ops=new ops-restored-2=old ops-restored"),
        ("first", "", "first"),
        ("", "first ops", "first ops"),
    ],
)
def test_a_new_cluster_gets_the_tokens_of_the_snapshot(here, saved, after):
    assert valid(restored(cluster("old", saved), cluster("new", here))) == valid(cluster("any", after))


def test_a_new_cluster_at_level_5_keeps_to_its_own_tokens():
    assert set(valid(restored(cluster("old", "ops", 5), cluster("new", "first", 5)))) == {"first"}


def test_a_new_service_that_has_data_gets_the_tokens_unless_it_has_made_its_own():
    for here, after in (("first", {"first", "ops"}), ("first mine", {"first", "mine"})):
        state = cluster("new", here)
        done(state, PutKey("default", "k", b""))
        assert set(valid(restored(cluster("old", "first ops"), state, force=True))) == after


@pytest.mark.parametrize("is_replaced", [False, True])
def test_the_own_snapshot_revives_no_token(is_replaced):
    saved = cluster("a", "first ci")
    state = cluster("b", "first ci") if is_replaced else copy.deepcopy(saved)
    state.removed = dict.fromkeys(saved.members, 1) if is_replaced else {}
    done(state, RevokeToken("ci"))
    assert set(valid(restored(saved, state, force=True))) == {"first"}


def test_the_own_snapshot_revives_no_token_in_a_cluster_that_was_opened():
    state = cluster("a", "first")
    saved = copy.deepcopy(state)
    done(state, RevokeToken("first", open=True))
    assert not restored(saved, state, force=True).tokens


def test_a_second_restore_revives_no_token():
    saved = cluster("old", "first ci")
    state = restored(saved, cluster("new", "first"))
    done(state, RevokeToken("ci"))
    assert set(valid(restored(saved, state, force=True))) == {"first"}


def test_the_tokens_stay_within_their_limit():
    saved = cluster("old", "")
    saved.tokens = {b"%32d" % n: Token(f"t{n}", (Scope.ADMIN,), 0) for n in range(TOKENS_MAX)}
    after = valid(restored(saved, cluster("new", "mine")))
    assert (len(after), "mine" in after) == (TOKENS_MAX, True)


def test_each_token_that_is_dropped_renamed_or_left_out_is_named():
    before, after = cluster("a", "first mine").tokens, cluster("a", "mine mine-restored=old").tokens
    dropped, renamed, left_out = token_notes(before, {b"old".ljust(32): "mine", b"x": "ci"}, after)
    assert ("token first " in dropped, "mine-restored" in renamed, left_out.endswith(": ci")) == (True, True, True)


def test_a_restore_gives_nobody_a_second_personal_token():
    old, new = cluster("old", "ops"), cluster("new", "first")
    for state, secret in ((old, b"old"), (new, b"new")):
        done(state, CreateToken("user-ada", secret.ljust(32), (Scope.READ,), 60_000, user="ada"))
    assert valid(restored(old, new)) == {"ops": "ops", "user-ada": "new"}
