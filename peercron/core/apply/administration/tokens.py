"""Access tokens. The first token must have scope admin. The last valid token with this scope cannot be revoked while
there are other tokens. Personal tokens count for neither rule, because they expire within hours.
"""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.limits import (
    CONFINED_SCOPES_MAX,
    GROUPS_BYTES_MAX,
    NAME_LENGTH_MAX,
    PERSONAL_TOKEN_MS,
    PERSONAL_TOKENS_MAX,
    TOKEN_MS_MAX,
    TOKENS_MAX,
)
from peercron.core.model.tokens import DIGEST_BYTES, Scope, Token
from peercron.core.names import is_valid_name
from peercron.core.reasons import coded
from peercron.core.validation.namespaces import flaw_of_confined_scopes


@applies(CreateToken)
def create_token(state: ClusterState, command: CreateToken) -> Verdict:
    """Create an access token. An expired token of the same name is replaced."""
    flaw = _flaw(command)
    if flaw:
        return Refused(state.index, Refusal.INVALID, flaw)
    if command.user:
        return _create_personal(state, command)
    digest = _digest_of(state, command.name)
    if command.digest in state.tokens or (digest is not None and state.tokens[digest].alive(state.now_ms)):
        return Refused(state.index, Refusal.CONFLICT, coded("token_exists", command.name))
    if Scope.ADMIN not in command.scopes and not _admins(state, but=command.name):
        return refuse(state.index, Refusal.INVALID, "first_token_admin")
    if len(_lasting(state, but=command.name)) >= TOKENS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_tokens", TOKENS_MAX)
    if digest is not None:
        del state.tokens[digest]
    return _store(state, command)


def _create_personal(state: ClusterState, command: CreateToken) -> Verdict:
    """Replace the user's token, and delete all personal tokens that have expired."""
    if not 0 < command.ttl_ms <= PERSONAL_TOKEN_MS:
        return refuse(state.index, Refusal.INVALID, "personal_token_lifetime", PERSONAL_TOKEN_MS // 3_600_000)
    if not state.tokens:
        return refuse(state.index, Refusal.CONFLICT, "personal_token_first")
    kept = {
        digest: token
        for digest, token in state.tokens.items()
        if not token.user or (token.user != command.user and token.alive(state.now_ms))
    }
    if command.digest in kept or any(token.name == command.name for token in kept.values()):
        return refuse(state.index, Refusal.CONFLICT, "token_exists", command.name)
    if sum(bool(token.user) for token in kept.values()) >= PERSONAL_TOKENS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_personal_tokens", PERSONAL_TOKENS_MAX)
    for digest in state.tokens.keys() - kept.keys():
        del state.tokens[digest]
    return _store(state, command)


def _store(state: ClusterState, command: CreateToken) -> Verdict:
    scopes = tuple([scope for scope in Scope if scope in command.scopes])
    expires_ms = state.now_ms + command.ttl_ms if command.ttl_ms else 0
    state.tokens[command.digest] = token = Token(
        command.name,
        scopes,
        state.now_ms,
        expires_ms,
        command.group,
        command.namespace,
        command.confined,
        user=command.user,
        user_groups=command.user_groups,
    )
    state.record_event("token", "created", command.name, scopes=",".join(token.scope_texts))
    return Done(state.index, command.name)


@applies(RevokeToken)
def revoke_token(state: ClusterState, command: RevokeToken) -> Verdict:
    """Revoke an access token. Revoking the last token that is not personal also deletes all personal tokens."""
    digest = _digest_of(state, command.name)
    if digest is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_token", command.name[:128])
    token, is_last = state.tokens[digest], not _lasting(state, but=command.name)
    if is_last and not command.open:
        return refuse(state.index, Refusal.CONFLICT, "last_token", command.name)
    if not is_last and not token.user and Scope.ADMIN in token.scopes and not _admins(state, but=command.name):
        return refuse(state.index, Refusal.CONFLICT, "last_admin_token", command.name)
    del state.tokens[digest]
    if is_last:
        state.tokens.clear()
    state.record_event("token", "revoked", command.name)
    return Done(state.index, command.name)


def _flaw(command: CreateToken) -> str:
    """Return the first problem with the token, or an empty text."""
    if not is_valid_name(command.name):
        return coded("invalid_resource_name", command.name)
    if len(command.digest) != DIGEST_BYTES:
        return coded("token_digest", DIGEST_BYTES)
    if not command.scopes and not command.confined and not command.user:
        return coded("token_scopes", "read, data, run, jobs, admin")  # stored, so the same at each level
    if Scope.WORKER in command.scopes and (set(command.scopes) != {Scope.WORKER} or command.confined):
        return coded("worker_scope_alone")
    if (Scope.WORKER in command.scopes) != bool(command.group):
        return coded("worker_scope_group")
    if command.group and not is_valid_name(command.group):
        return coded("invalid_name", "group", NAME_LENGTH_MAX, command.group[:NAME_LENGTH_MAX])
    if command.namespace and not is_valid_name(command.namespace):
        return coded("invalid_name", "namespace", NAME_LENGTH_MAX, command.namespace[:NAME_LENGTH_MAX])
    if command.namespace and not command.group:
        return coded("worker_scope_namespace")
    if not 0 <= command.ttl_ms <= TOKEN_MS_MAX:
        return coded("token_lifetime", TOKEN_MS_MAX // 86400000)
    if sum(map(len, command.user_groups)) > GROUPS_BYTES_MAX:
        return coded("chars_max", "groups", GROUPS_BYTES_MAX)
    if len(command.user) > NAME_LENGTH_MAX:
        return coded("chars_max", "user", NAME_LENGTH_MAX)
    if len(command.confined) > CONFINED_SCOPES_MAX:
        return coded("confined_scopes_max", CONFINED_SCOPES_MAX)
    return flaw_of_confined_scopes(command.confined)


def _digest_of(state: ClusterState, name: str) -> bytes | None:
    return next((digest for digest, token in state.tokens.items() if token.name == name), None)


def _lasting(state: ClusterState, *, but: str) -> list[Token]:
    """Return the tokens that are not personal, except the one named `but`."""
    return [token for token in state.tokens.values() if not token.user and token.name != but]


def _admins(state: ClusterState, *, but: str) -> bool:
    """Return whether a valid token other than `but` has scope admin."""
    return any(Scope.ADMIN in token.scopes and token.alive(state.now_ms) for token in _lasting(state, but=but))
