"""Routes of access tokens: list, create and revoke them. Once there is a token, most requests need one."""

from __future__ import annotations

import re
from hashlib import sha256
from typing import Final, cast

from aiohttp import web

from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.limits import PERSONAL_TOKEN_MS
from peercron.core.model.tokens import Token, parse_scopes
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import tokens as api
from peercron.formats.api.credentials import digest_of, fresh_token, is_token, with_pin
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.field_types import millis
from peercron.http_api.auth.auth import bearer_token, group_rights, is_root, personal_token, proxy_user
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import CERTIFICATES, CLOCK, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.writes.commit import commit
from peercron.views import json_rows as views

FIRST_TOKEN: Final = (
    "the first token of a cluster is created by the client: send its SHA-256 here, and the token itself in the header "
    "`Authorization: Bearer pcr_…`; `peercron token create` does this for you"
)


@serves(api.LIST)
async def list_tokens(request: web.Request, _: NoQuery) -> api.TokenList:
    """List the access tokens: name, scopes and expiry. The tokens themselves are not stored."""
    tokens = sorted((await fresh_state(request)).tokens.values(), key=lambda token: token.name)
    return {"tokens": [token_view(request, token) for token in tokens]}


@serves(api.CREATE)
async def create_token(request: web.Request, body: api.AddTokenBody) -> api.TokenMade:
    """Create an access token. The cluster stores only the token's digest, so no later response has the token.

    To keep the token out of this response too, create it yourself (pcr_ and 40 random hexadecimal digits) and send its
    SHA-256 as `digest`.

    For the first token of a cluster, you must send both `digest` and, in the header `Authorization`, the token itself.
    This proves that you have the token and will not be locked out once each caller needs one. The rule does not
    apply if you use a root credential, which is made from the cluster's secret.
    """
    if personal_token(request) is not None:
        advice = "create it in the dashboard, or with another token that has scope admin"
        raise Refused("forbidden", f"permission denied: a personal token cannot create a token; {advice}")
    token = fresh_token() if body.digest is None else ""
    digest = digest_of(token) if body.digest is None else bytes.fromhex(body.digest)
    scopes, confined = parse_scopes(body.scopes)
    command = CreateToken(
        body.name, digest, scopes, millis(body.expires), body.group or "", body.namespace or "", confined
    )
    if not node_of(request).access().required and not _is_shown(request, command.digest) and not is_root(request):
        raise ConfigError([Problem("digest", FIRST_TOKEN)])
    return await _create(request, command, token)


@serves(api.CREATE_PERSONAL)
async def create_personal_token(request: web.Request, _: NoQuery) -> api.PersonalTokenMade:
    """Create a token for the person who has signed in at a proxy, with their name and rights. It lasts 12 hours.

    It replaces that person's earlier token. A request with a token is refused, so that no token can prolong itself.
    """
    if (user := proxy_user(request)) is None:
        advice = "open the dashboard through the proxy, and go to Settings and Tokens"
        raise BadRequest("header.Authorization", f"only a sign-in at a proxy gives a personal token; {advice}")
    members = joined_members(await fresh_state(request)).values()
    scheme = node_of(request).settings.http_url.partition(":")[0]
    urls = sorted(f"{scheme}://{member.info.http}" for member in members if member.info.http)
    token, groups = fresh_token(), tuple(sorted(group_rights(request).named(user.groups)))
    command = CreateToken(
        _personal_name(user.name), digest_of(token), user.scopes, PERSONAL_TOKEN_MS, user=user.name, user_groups=groups
    )
    return {**await _create(request, command, token), "urls": urls}


def _personal_name(user: str) -> str:
    """Return a valid name for the token of a user. Its end tells apart users whose names lose characters here."""
    return "-".join(["user", *re.findall("[a-z0-9]+", user[:40].lower()), sha256(user.encode()).hexdigest()[:8]])


async def _create(request: web.Request, command: CreateToken, token: str) -> api.TokenMade:
    """Commit the command, and return its token. `token` is empty if only the client knows it."""
    await commit(request, command)
    row = node_of(request).state.tokens.get(command.digest)
    if row is None:  # a retry: the first try created a token, but its response was lost
        advice = "try again" if command.user else "revoke it and try again"
        detail = f"token {command.name} was created by an earlier try, whose response was lost; {advice}"
        raise Refused("conflict", detail)
    if (certificates := request.app[CERTIFICATES]) is not None:
        token = with_pin(token, certificates.pin)
    made = cast("api.TokenMade", token_view(request, row))
    return made | {"token": token} if token else made


@serves(api.REVOKE)
async def revoke_token(request: web.Request, query: api.RevokeQuery) -> api.TokenRevoked:
    """Revoke an access token. Revoking the last one needs ?open=1: then only a node's own user and root get in."""
    name = request.match_info["name"]
    await commit(request, RevokeToken(name, query.open))
    return {"revoked": name, "open": not node_of(request).state.tokens}


def _is_shown(request: web.Request, digest: bytes) -> bool:
    """Return whether the request was sent with the token that has this digest."""
    shown = bearer_token(request)
    return is_token(shown) and digest_of(shown) == digest


def token_view(request: web.Request, token: Token) -> api.TokenView:
    now_ms = max(node_of(request).state.now_ms, request.app[CLOCK].wall_ms())
    view: api.TokenView = {
        "name": token.name,
        "scopes": token.scope_texts,
        "created_at": views.instant(token.created_ms),
        "expires_at": views.instant(token.expires_ms or None),
        "expired": not token.alive(now_ms),
    }
    if token.group:
        view["group"] = token.group
    if token.namespace:
        view["namespace"] = token.namespace
    if token.user:
        view["user"] = token.user
        view["scopes"] = group_rights(request).rights(token.scopes, token.user_groups).texts()
    return view
