"""Commands for access tokens."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Bound, Command, command
from peercron.core.limits import CONFINED_SCOPES_MAX, GROUPS_BYTES_MAX, NAME_LENGTH_MAX
from peercron.core.model.tokens import DIGEST_BYTES, Scope
from peercron.core.stored_format import since


@command(
    "create_token",
    since=2,
    bounds={
        "name": NAME,
        "digest": Bound(DIGEST_BYTES, "bytes"),
        "group": NAME,
        "namespace": NAME,
        "user": NAME,
        "confined": Bound(2 * CONFINED_SCOPES_MAX * NAME_LENGTH_MAX),
        "user_groups": Bound(GROUPS_BYTES_MAX),
    },
)
class CreateToken(Command):
    """Create an access token. Once a token exists, a node's own user and root need a credential too.

    Refused (conflict) if a valid token has the same name, or if any token has the same digest. Refused (invalid) if
    neither the new token nor any valid token has scope admin, which is needed to create further tokens.

    A personal token replaces the earlier one of its user. It is refused (conflict) while the cluster has no tokens.
    """

    name: str
    #: SHA-256 hash of the token's secret.
    digest: bytes
    scopes: tuple[Scope, ...]
    #: Lifetime of the token. 0: the token is valid until it is revoked.
    ttl_ms: int = 0
    #: See `Token`.
    group: str = since(4, default="")
    namespace: str = since(4, default="")
    confined: tuple[tuple[Scope, str], ...] = since(6, default=())
    user: str = since(6, default="")
    user_groups: tuple[str, ...] = since(6, default=())


@command("revoke_token", since=2)
class RevokeToken(Command):
    """Revoke an access token.

    Revoking an admin token is refused (conflict) if it would leave a cluster that has tokens, but no valid admin token.
    """

    name: str
    #: Must be True to revoke the last remaining token. A node's own user and root then need no credential.
    open: bool = False
