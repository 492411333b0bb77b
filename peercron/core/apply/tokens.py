"""Access tokens. The first token must have scope admin. The last valid token with this scope cannot be revoked while
there are other tokens.
"""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.limits import CONFINED_SCOPES_MAX, NAME_LENGTH_MAX, TOKEN_MS_MAX, TOKENS_MAX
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
    digest = _digest_of(state, command.name)
    if command.digest in state.tokens or (digest is not None and state.tokens[digest].alive(state.now_ms)):
        return Refused(state.index, Refusal.CONFLICT, coded("token_exists", command.name))
    if Scope.ADMIN not in command.scopes and not _admins(state, but=command.name):
        return refuse(state.index, Refusal.INVALID, "first_token_admin")
    if digest is None and len(state.tokens) >= TOKENS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_tokens", TOKENS_MAX)
    if digest is not None:
        del state.tokens[digest]
    scopes = tuple([scope for scope in Scope if scope in command.scopes])
    expires_ms = state.now_ms + command.ttl_ms if command.ttl_ms else 0
    state.tokens[command.digest] = token = Token(
        command.name, scopes, state.now_ms, expires_ms, command.group, command.namespace, command.confined
    )
    state.record_event("token", "created", command.name, scopes=",".join(token.scope_texts))
    return Done(state.index, command.name)


@applies(RevokeToken)
def revoke_token(state: ClusterState, command: RevokeToken) -> Verdict:
    """Revoke an access token."""
    digest = _digest_of(state, command.name)
    if digest is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_token", command.name[:128])
    if len(state.tokens) == 1 and not command.open:
        return refuse(state.index, Refusal.CONFLICT, "last_token", command.name)
    if len(state.tokens) > 1 and Scope.ADMIN in state.tokens[digest].scopes and not _admins(state, but=command.name):
        return refuse(state.index, Refusal.CONFLICT, "last_admin_token", command.name)
    del state.tokens[digest]
    state.record_event("token", "revoked", command.name)
    return Done(state.index, command.name)


def _flaw(command: CreateToken) -> str:
    """Return the first problem with the token, or an empty text."""
    if not is_valid_name(command.name):
        return coded("invalid_resource_name", command.name)
    if len(command.digest) != DIGEST_BYTES:
        return coded("token_digest", DIGEST_BYTES)
    if not command.scopes and not command.confined:
        return coded("token_scopes", ", ".join([scope for scope in Scope if scope is not Scope.WORKER]))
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
    if len(command.confined) > CONFINED_SCOPES_MAX:
        return coded("confined_scopes_max", CONFINED_SCOPES_MAX)
    return flaw_of_confined_scopes(command.confined)


def _digest_of(state: ClusterState, name: str) -> bytes | None:
    return next((digest for digest, token in state.tokens.items() if token.name == name), None)


def _admins(state: ClusterState, *, but: str) -> bool:
    """Return whether a valid token other than `but` has scope admin."""
    rows = (token for token in state.tokens.values() if token.name != but)
    return any(Scope.ADMIN in token.scopes and token.alive(state.now_ms) for token in rows)
