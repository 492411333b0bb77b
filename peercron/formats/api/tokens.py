"""Access tokens, and what each of them allows."""

import re
from typing import Annotated, Any, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.limits import TOKEN_MS_MAX
from peercron.core.model.tokens import DIGEST_BYTES, NAMESPACE_SCOPES, SCOPES_FORM, Scope, parse_scopes
from peercron.formats.api.credentials import PIN_PATTERN, TOKEN_PATTERN
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import DURATION, NAME, Instant, JsonObject, Query, must_be, parsed_by
from peercron.units import parse_duration_ms

_DIGEST: Final = f"[0-9a-f]{{{2 * DIGEST_BYTES}}}"


def _name(given: Any) -> str:
    if not isinstance(given, str) or not given:
        raise ValueError("required: a name for the token")
    return given


def _scopes(given: Any) -> list[str]:
    try:
        if isinstance(given, list) and any(parse_scopes(map(str, given))):
            return given
    except ValueError:
        pass
    raise ValueError(f"must be a list of one or more of {SCOPES_FORM}")


def _is_lifetime(given: Any) -> bool:
    try:
        return isinstance(given, str) and 0 < parse_duration_ms(given) <= TOKEN_MS_MAX
    except ValueError:
        return False


_ScopeText = Annotated[str, Meta(pattern=f"^({'|'.join(Scope)}|({'|'.join(NAMESPACE_SCOPES)})@{NAME})$")]
_Lifetime = Annotated[
    str, Meta(pattern=DURATION), must_be(f'like "90d", and at most {TOKEN_MS_MAX // 86_400_000} days', _is_lifetime)
]
_Digest = Annotated[
    str,
    Meta(pattern=f"^{_DIGEST}$"),
    must_be(
        f"a SHA-256: {2 * DIGEST_BYTES} hexadecimal digits in lower case",
        lambda given: isinstance(given, str) and re.fullmatch(_DIGEST, given),
    ),
]


class AddTokenBody(JsonObject):
    """A new access token. The first token of a cluster needs scope admin.

    scopes: like read in the whole cluster, or like jobs@shop in one namespace
    expires: lifetime; null: the token is valid until it is revoked
    digest: SHA-256 of the token, if the client has created the token itself
    group: with scope worker, the group that the workers join
    namespace: with scope worker, the namespace in which the token may use data, and define Python jobs for its group
    """

    name: Annotated[str, Meta(pattern=f"^{NAME}$"), parsed_by(_name)]
    scopes: Annotated[list[_ScopeText], Meta(min_length=1), parsed_by(_scopes)]
    expires: _Lifetime | None = None
    digest: _Digest | None = None
    group: str | None = None
    namespace: str | None = None


class TokenView(TypedDict):
    """The name, scopes and dates of an access token, without its secret text.

    group: with scope worker, the group that the workers join
    namespace: with scope worker, the namespace in which the token may use data, and define Python jobs for its group
    user: the person whose personal token this is; its scopes in namespaces follow their `allow`, and can all be gone
    """

    name: str
    scopes: list[_ScopeText]
    created_at: Instant
    expires_at: Instant | None
    expired: bool
    group: NotRequired[str]
    namespace: NotRequired[str]
    user: NotRequired[str]


class TokenMade(TokenView):
    """A token that was created.

    token: the token itself, which no later response contains; missing if the client created the token and sent only
        its digest
    """

    token: NotRequired[Annotated[str, Meta(pattern=f"^{TOKEN_PATTERN}({PIN_PATTERN})?$")]]


class PersonalTokenMade(TokenMade):
    """A personal token that was created.

    urls: the members, at which the token works; a proxy may replace the header that has it
    """

    urls: list[str]


class TokenList(TypedDict):
    """Access tokens in order of name."""

    tokens: list[TokenView]


class TokenRevoked(TypedDict):
    """The name of the token that was revoked.

    open: true if it was the last token, so that a node's own user and root need none on its host
    """

    revoked: str
    open: bool


class RevokeQuery(Query):
    """How a token is revoked.

    open: allow revoking the last token
    """

    open: bool = False


LIST: Final = Endpoint[NoQuery, TokenList](
    "listTokens", "GET", "/v1/tokens", Scope.READ, Access.CLUSTER, reads=Reads.ONCE
)
CREATE: Final = Endpoint[AddTokenBody, TokenMade](
    "createToken", "POST", "/v1/tokens", Scope.ADMIN, Access.CLUSTER, status=201
)
CREATE_PERSONAL: Final = Endpoint[NoQuery, PersonalTokenMade](
    "createPersonalToken", "POST", "/v1/tokens:personal", Scope.READ, Access.BODY, status=201
)
REVOKE: Final = Endpoint[RevokeQuery, TokenRevoked](
    "revokeToken", "DELETE", "/v1/tokens/{name}", Scope.ADMIN, Access.CLUSTER
)
