"""Routes of access tokens: list, create and revoke them. Once there is a token, most requests need one."""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from peercron.api.credentials import digest_of, fresh_token, is_token
from peercron.core.commands import CreateToken, RevokeToken
from peercron.core.limits import TOKEN_MS_MAX
from peercron.core.model.tokens import DIGEST_BYTES, Scope, Token
from peercron.core.views import json_rows as views
from peercron.errors import ConfigError, Problem, Refused
from peercron.http.auth import bearer_token, is_root
from peercron.http.body_fields import BodyFields, read_fields
from peercron.http.commit import commit
from peercron.http.interfaces import CLOCK, node_of
from peercron.http.request_parameters import READ_PARAMETERS, Route, fresh_state, query_flag
from peercron.http.response import json_response
from peercron.units import parse_duration_ms

FIRST_TOKEN: Final = (
    "the first token of a cluster is created by the client: send its SHA-256 here, and the token itself in the header "
    "`Authorization: Bearer pcr_…`; `peercron token create` does this for you"
)


async def list_tokens(request: web.Request) -> web.Response:
    """List the access tokens: name, scopes and expiry. The tokens themselves are not stored."""
    tokens = sorted((await fresh_state(request)).tokens.values(), key=lambda token: token.name)
    return json_response({"tokens": [_token_view(request, token) for token in tokens]})


async def create_token(request: web.Request) -> web.Response:
    """Create an access token. The cluster stores only the token's digest, so no later response has the token.

    To keep the token out of this response too, create it yourself (pcr_ and 40 random hexadecimal digits) and send its
    SHA-256 as `digest`.

    For the first token of a cluster, you must send both `digest` and, in the header `Authorization`, the token itself.
    This proves that you have the token and will not be locked out once the cluster requires one. The rule does not
    apply if you use a root credential, which is made from the cluster's secret.
    """
    command, token = _create_command(await read_fields(request, "name", "scopes", "expires", "digest"))
    if not node_of(request).access().required and not _is_shown(request, command.digest) and not is_root(request):
        raise ConfigError([Problem("digest", FIRST_TOKEN)])
    await commit(request, command)
    row = node_of(request).state.tokens.get(command.digest)
    if row is None:  # a retry: the first try created a token, but its response was lost
        detail = f"token {command.name} was created by an earlier try, whose response was lost; revoke it and try again"
        raise Refused("conflict", detail)
    return json_response(_token_view(request, row) | ({"token": token} if token else {}), status=201)


async def revoke_token(request: web.Request) -> web.Response:
    """Revoke an access token. Revoking the last one needs ?open=1: after that, anyone can use the whole API."""
    name = request.match_info["name"]
    await commit(request, RevokeToken(name, query_flag(request, "open")))
    return json_response({"revoked": name, "open": not node_of(request).state.tokens})


def _is_shown(request: web.Request, digest: bytes) -> bool:
    """Return whether the request was sent with the token that has this digest."""
    shown = bearer_token(request)
    return is_token(shown) and digest_of(shown) == digest


def _create_command(fields: BodyFields) -> tuple[CreateToken, str]:
    """Return the command and the new token. The token is "" if the client has made its own and sent the digest."""
    name, scopes, digest, token = *map(fields.values.get, ("name", "scopes", "digest")), ""
    if not isinstance(name, str) or not name:
        fields.reject("name", "required: a name for the token", None)
    if not isinstance(scopes, list) or not scopes or not all(scope in tuple(Scope) for scope in scopes):
        fields.reject("scopes", f"must be a list of one or more of {', '.join(Scope)}", None)
    ttl_ms = _ttl_ms(fields)
    if digest is None:
        token = fresh_token()
        digest = digest_of(token).hex()
    elif not (isinstance(digest, str) and _is_digest(digest)):
        fields.reject("digest", f"must be a SHA-256: {2 * DIGEST_BYTES} hexadecimal digits in lower case", None)
    fields.check()
    return CreateToken(str(name), bytes.fromhex(str(digest)), tuple(map(Scope, scopes or ())), ttl_ms), token


def _ttl_ms(fields: BodyFields) -> int:
    """Return the lifetime of the new token. 0: it never expires."""
    expires = fields.values.get("expires")
    if expires is None:
        return 0
    try:
        ttl_ms = parse_duration_ms(expires) if isinstance(expires, str) else 0
    except ValueError:
        ttl_ms = 0
    if not 0 < ttl_ms <= TOKEN_MS_MAX:
        return fields.reject("expires", f'must be like "90d", and at most {TOKEN_MS_MAX // 86_400_000} days', 0)
    return ttl_ms


def _is_digest(text: str) -> bool:
    return len(text) == 2 * DIGEST_BYTES and set(text) <= set("0123456789abcdef")


def _token_view(request: web.Request, token: Token) -> dict[str, Any]:
    now_ms = max(node_of(request).state.now_ms, request.app[CLOCK].wall_ms())
    return {
        "name": token.name,
        "scopes": list(token.scopes),
        "created_at": views.instant(token.created_ms),
        "expires_at": views.instant(token.expires_ms or None),
        "expired": not token.alive(now_ms),
    }


ROUTES = (
    Route("GET", "/v1/tokens", list_tokens, Scope.READ, READ_PARAMETERS),
    Route("POST", "/v1/tokens", create_token, Scope.ADMIN),
    Route("DELETE", "/v1/tokens/{name}", revoke_token, Scope.ADMIN, frozenset({"open"})),
)
