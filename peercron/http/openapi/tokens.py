"""Access tokens, and what each of them allows."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import UNSET, Meta, UnsetType

from peercron.api.credentials import TOKEN_PATTERN
from peercron.api.field_types import DURATION, NAME, Instant, JsonObject
from peercron.core.model.tokens import DIGEST_BYTES, Scope
from peercron.http.openapi.operation import Operation
from peercron.http.openapi.parameters import flag

_Scopes = Annotated[list[Scope], Meta(min_length=1)]
_Digest = Annotated[str, Meta(pattern=f"^[0-9a-f]{{{2 * DIGEST_BYTES}}}$")]


class TokenBody(JsonObject):
    """A new access token. The first token of a cluster needs scope admin.

    expires: lifetime; null: the token is valid until it is revoked
    digest: SHA-256 of the token, if the client has created the token itself
    """

    name: Annotated[str, Meta(pattern=f"^{NAME}$")]
    scopes: _Scopes
    expires: Annotated[str, Meta(pattern=DURATION)] | None = None
    digest: _Digest | None = None


class TokenView(JsonObject):
    """The name, scopes and dates of an access token, without its secret text."""

    name: str
    scopes: _Scopes
    created_at: Instant
    expires_at: Instant | None
    expired: bool


class TokenMade(TokenView):
    """A token that was created.

    token: the token itself, which no later response contains; missing if the client created the token and sent only
        its digest
    """

    token: Annotated[str, Meta(pattern=f"^{TOKEN_PATTERN}$")] | UnsetType = UNSET


class TokenList(JsonObject):
    """Access tokens in order of name."""

    tokens: list[TokenView]


class TokenRevoked(JsonObject):
    """The name of the token that was revoked.

    open: true if it was the last token, so that anyone who can reach a node can use the whole API
    """

    revoked: str
    open: bool


OPERATIONS: Final = {
    "GET /v1/tokens": Operation("listTokens", {200: TokenList}),
    "POST /v1/tokens": Operation("createToken", {201: TokenMade}, body=TokenBody),
    "DELETE /v1/tokens/{name}": Operation(
        "revokeToken", {200: TokenRevoked}, parameters={"open": flag("allow revoking the last token")}
    ),
}
