"""Access tokens: their scopes and limits. The last token with scope admin cannot be revoked while other
tokens exist.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.limits import PERSONAL_TOKEN_MS, TOKEN_MS_MAX
from peercron.core.model.event_log import EventLog
from peercron.core.model.tokens import INCLUDED_SCOPES, SCOPE_DESCRIPTIONS, Scope, allowed
from tests.core.apply.restores import test_snapshot_restore
from tests.core.builders import NOW, SECOND, cluster, complaint, done, refused

OPS = CreateToken("ops", b"o" * 32, (Scope.ADMIN,))
CI = CreateToken("ci", b"c" * 32, (Scope.JOBS, Scope.DATA))


def guarded(*more: CreateToken) -> ClusterState:
    state = cluster("a")
    for command in (OPS, *more):
        done(state, command)
    return state


def names(state: ClusterState) -> list[str]:
    return [token.name for token in state.tokens.values()]


def test_a_token_has_a_name_scopes_and_a_lifetime() -> None:
    state = guarded(replace(CI, ttl_ms=SECOND))
    token = state.tokens[CI.digest]
    assert (token.name, token.scopes, token.created_ms) == ("ci", (Scope.DATA, Scope.JOBS), NOW)
    assert [token.alive(now) for now in (NOW, NOW + SECOND - 1, NOW + SECOND)] == [True, True, False]
    assert state.tokens[OPS.digest].alive(NOW + TOKEN_MS_MAX)


def test_the_scope_metrics_waits_until_all_members_know_it() -> None:
    state, scraper = guarded(), replace(CI, scopes=(Scope.METRICS,))
    state.level = 7
    assert refused(state, scraper) is Refusal.UNSUPPORTED
    state.level = 8
    done(state, scraper)
    assert allowed(state.tokens[CI.digest].scopes) == {Scope.METRICS}


def test_a_scope_includes_smaller_ones() -> None:
    assert allowed((Scope.ADMIN,)) == set(Scope) - {Scope.WORKER}
    assert allowed((Scope.WORKER,)) == {Scope.WORKER}
    assert allowed((Scope.JOBS,)) == {Scope.METRICS, Scope.READ, Scope.RUN, Scope.JOBS}
    assert allowed((Scope.DATA, Scope.RUN)) == {Scope.METRICS, Scope.READ, Scope.DATA, Scope.RUN}
    assert allowed(()) == frozenset()
    assert all(
        scope in INCLUDED_SCOPES[scope] and Scope.READ in INCLUDED_SCOPES[scope] and SCOPE_DESCRIPTIONS[scope]
        for scope in set(Scope) - {Scope.WORKER, Scope.METRICS}
    )


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"name": "no good"}, "name"),
        ({"name": "pcr_" + "0" * 200}, "name"),
        ({"digest": b"short"}, "digest"),
        ({"scopes": ()}, "scopes"),
        ({"ttl_ms": -1}, "expires"),
        ({"ttl_ms": TOKEN_MS_MAX + 1}, "expires"),
    ],
)
def test_an_invalid_token_is_refused(changes: dict[str, Any], field: str) -> None:
    state = guarded()
    assert complaint(state, replace(CI, **changes)) == field
    assert names(state) == ["ops"]


def test_the_first_token_must_have_scope_admin() -> None:
    state = cluster("a")
    assert complaint(state, CI) == "scopes"
    done(state, OPS)
    done(state, CI)
    assert names(state) == ["ops", "ci"]


def test_if_all_admin_tokens_have_expired_the_next_must_have_scope_admin() -> None:
    state = cluster("a")
    done(state, replace(OPS, ttl_ms=SECOND))
    done(state, CI)
    done(state, PutKey("default", "k", b""), NOW + SECOND)
    assert complaint(state, replace(CI, name="more", digest=b"m" * 32)) == "scopes"
    assert complaint(state, replace(OPS, digest=b"m" * 32, scopes=(Scope.RUN,))) == "scopes"
    done(state, replace(OPS, digest=b"p" * 32))
    assert names(state) == ["ci", "ops"], "the new token replaces the expired one"
    assert b"p" * 32 in state.tokens


def test_names_and_secrets_are_unique() -> None:
    state = guarded(CI)
    assert refused(state, replace(CI, digest=b"d" * 32)) is Refusal.CONFLICT
    assert refused(state, replace(CI, name="other")) is Refusal.CONFLICT


def test_the_number_of_tokens_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.administration.tokens.TOKENS_MAX", 2)
    state = guarded(replace(CI, ttl_ms=SECOND))
    done(state, PutKey("default", "k", b""), NOW + SECOND)
    assert refused(state, replace(CI, name="more", digest=b"m" * 32)) is Refusal.LIMIT
    done(state, replace(CI, digest=b"m" * 32))


def test_a_revoked_token_is_gone() -> None:
    state = guarded(CI)
    done(state, RevokeToken("ci"))
    assert names(state) == ["ops"]
    assert refused(state, RevokeToken("ci")) is Refusal.NOT_FOUND


def test_the_last_admin_token_cannot_be_revoked_while_others_exist() -> None:
    state = guarded(CI)
    assert refused(state, RevokeToken("ops")) is Refusal.CONFLICT
    assert refused(state, RevokeToken("ops", open=True)) is Refusal.CONFLICT
    done(state, CreateToken("ann", b"a" * 32, (Scope.ADMIN,), SECOND))
    done(state, PutKey("default", "k", b""), NOW + SECOND)
    assert refused(state, RevokeToken("ops")) is Refusal.CONFLICT, "the other token with scope admin has expired"
    done(state, RevokeToken("ann"))
    done(state, CreateToken("bob", b"b" * 32, (Scope.ADMIN,)))
    done(state, RevokeToken("ops"))


def test_revoking_the_last_token_must_be_confirmed() -> None:
    state = guarded()
    assert refused(state, RevokeToken("ops")) is Refusal.CONFLICT
    done(state, RevokeToken("ops", open=True))
    assert state.tokens == {}


def test_events_about_tokens_do_not_show_their_digests() -> None:
    state = cluster("a")
    state.event_log = EventLog(state.index)
    for command in (OPS, CI, RevokeToken("ci")):
        done(state, command)
    events = state.event_log.after(state.event_log.floor, 9) or []
    assert [(event.kind, event.what, event.name, dict(event.facts)) for event in events] == [
        ("token", "created", "ops", {"scopes": "admin"}),
        ("token", "created", "ci", {"scopes": "data,jobs"}),
        ("token", "revoked", "ci", {}),
    ]


def test_a_restore_takes_over_tokens_if_the_cluster_has_none() -> None:
    new = cluster("p")
    test_snapshot_restore.restored(guarded(CI), new)
    assert names(new) == ["ops", "ci"]


def test_a_restore_does_not_bring_back_a_revoked_token() -> None:
    old, new = guarded(CI), guarded()
    test_snapshot_restore.restored(old, new)
    assert names(new) == ["ops"]


def personal(user: str, secret: str = "", ttl_ms: int = SECOND) -> CreateToken:
    return CreateToken(f"user-{user}", (secret or user).encode().ljust(32), (Scope.ADMIN,), ttl_ms, user=user)


def test_a_person_has_one_token_which_expires_and_takes_no_other_name() -> None:
    state = guarded(personal("ada"), personal("bob"), newer := personal("ada", "new"))
    assert list(state.tokens) == [OPS.digest, personal("bob").digest, newer.digest]
    for ttl_ms in (0, PERSONAL_TOKEN_MS + 1):
        assert refused(state, personal("eve", ttl_ms=ttl_ms)) is Refusal.INVALID
    for taken in ({"name": "ops"}, {"digest": OPS.digest}):
        assert refused(state, replace(personal("ada"), **taken)) is Refusal.CONFLICT


def test_a_personal_token_is_never_the_first_or_the_last_admin_token() -> None:
    assert refused(cluster("a"), personal("ada")) is Refusal.CONFLICT
    state = guarded(CI, personal("ada"))
    assert refused(state, RevokeToken("ops", open=True)) is Refusal.CONFLICT
    done(state, RevokeToken("ci"))
    assert refused(state, RevokeToken("ops")) is Refusal.CONFLICT
    done(state, RevokeToken("ops", open=True))
    assert not state.tokens


def test_personal_tokens_have_their_own_limit_which_expired_ones_leave(monkeypatch: pytest.MonkeyPatch) -> None:
    for limit in ("TOKENS_MAX", "PERSONAL_TOKENS_MAX"):
        monkeypatch.setattr(f"peercron.core.apply.administration.tokens.{limit}", 2)
    state = guarded(personal("ada"), personal("bob"), CI, personal("ada", "new"))
    assert refused(state, personal("eve")) is Refusal.LIMIT
    done(state, personal("eve"), NOW + SECOND)
    assert names(state) == ["ops", "ci", "user-eve"]
