"""Access control: access tokens with scopes, the root credential, and the credentials of running attempts.

Most routes require a scope. While the cluster has no access tokens, the node's own user and root have all scopes on
its host. All other requests need a credential, which the node checks against the tokens that it knows. This works
without a leader, unless the node has just started and may not know the tokens yet. A linearizable read is checked again
after the read barrier, against the newest tokens.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final
from weakref import WeakKeyDictionary

from aiohttp import web

from peercron.access.expiring_tokens import expires_soon
from peercron.access.rights import ALL_RIGHTS, Rights, rights_from
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import KnownTokens, Scope, Token
from peercron.core.placement.shard_actions import holder_of
from peercron.errors import NoLeader, OutcomeUnknown, Refused
from peercron.formats.api.credentials import (
    CREATE_A_TOKEN,
    attempt_of_credential,
    digest_of,
    is_root_credential,
    is_token,
    parse_run_credential,
    root_credential,
    split_pin,
)
from peercron.http_api.auth.caller_limits import CALLER_LIMITS, CallerLimits, check_route
from peercron.http_api.auth.callers import Caller, check_not_removed, running_attempt
from peercron.http_api.auth.reverse_proxies import PROXY_USER, ProxyUser
from peercron.http_api.auth.rights import CALLER, GET_A_TOKEN, REQUIRED_SCOPE, set_rights, visible_namespaces
from peercron.http_api.auth.route_access import check_access
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.requests.token_sync import TokenSync as TokenSync
from peercron.http_api.responses.errors import BadRequest
from peercron.node.port import NodePort
from peercron.system.net.local_users import Sender, sender_of, trusted_senders
from peercron.views.json_rows import instant

#: A node that asks another one for a confined user sends that user's namespaces in this header, separated by commas.
#: The root credential is then signed together with them, so a node that ignores the header refuses the request.
NAMESPACES_HEADER: Final = "Peercron-Namespaces"
#: Set if the sender is to be warned that its token expires.
TOKEN_EXPIRES_MS: web.RequestKey[int] = web.RequestKey("token_expires_ms", int)
SAFE_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS"})
ONLY_OWN_USER: Final = (
    f"access token required: without one, this node serves only its own user and root, on its host; {CREATE_A_TOKEN}"
)
#: A request with one of these headers has come through a proxy, whose user says nothing about the sender.
PROXY_HEADERS: Final = ("Forwarded", "X-Forwarded-For", "X-Real-IP", "Via")
#: Connection -> who has opened it.
_SENDERS: Final[WeakKeyDictionary[asyncio.BaseProtocol, Sender]] = WeakKeyDictionary()


TOKEN_SYNC: web.AppKey[TokenSync] = web.AppKey("token_sync", TokenSync)


async def authorize(request: web.Request, scope: Scope) -> None:
    """Check that the request may use `scope`.

    Raises:
        Refused: unauthenticated, forbidden, or stale_token (the credential of an ended attempt).
        NoLeader: this node has just started, and could not learn the newest tokens.
    """
    node = node_of(request)
    request[REQUIRED_SCOPE] = scope
    if not request.app[TOKEN_SYNC].caught_up and request.method not in SAFE_METHODS and not node.access().required:
        # Catch up only for a write. A linearizable read catches up anyway, in its read barrier, and its token is
        # checked again after that.
        await _catch_up(request)
    await catch_up_for_attempt(request)
    await _catch_up_for_person(request, scope)
    try:
        authorize_again(request)
    except Refused as refused:
        if refused.code != "unauthenticated" or (node.access().tokens and not is_token(bearer_token(request))):
            raise
        # This node may have refused a valid request, because its list of tokens can be out of date in two ways:
        # - Another node has created the token just now.
        # - This node has just started and is still applying its log. If the unapplied entries restore a snapshot or
        #   revoke the last token, the node may know no valid token, and refuse every request until it has caught up.
        await request.app[TOKEN_SYNC].look_up(node)
        if node.access().required and not node.access().tokens:
            raise NoLeader("this node has just started and does not know the access tokens yet") from None
        authorize_again(request)


async def _catch_up_for_person(request: web.Request, scope: Scope) -> None:
    """Let a node that has just started learn what the namespaces allow a person's groups. Raises NoLeader."""
    if request.app[TOKEN_SYNC].caught_up:
        return
    person = proxy_user(request) or personal_token(request)
    if person is None or rights_from(person.scopes).has(scope):
        return
    try:
        await _catch_up(request)
    except (NoLeader, OutcomeUnknown):
        # The dashboard must work without a leader. A stale read then gets the rights of the state that it reads.
        if request.method not in SAFE_METHODS or not node_of(request).state.namespaces:
            raise


def personal_token(request: web.Request) -> Token | None:
    """Return the token of the request, if it is a personal one."""
    token = node_of(request).access().tokens.get(digest_of(bearer_token(request)))
    return token if token is not None and token.user else None


async def catch_up_for_attempt(request: web.Request) -> None:
    """Let a node that has just started or lags behind catch up before it judges a run's credential. Raises NoLeader.

    The attempt may have outlived the node's last process, or run on a worker of another node, and be missing from the
    state so far. A refusal would make its job fail. A read of an attempt that runs here needs no state, so that slices
    can read without a leader.
    """
    if (attempt := parse_run_credential(bearer_token(request))) is None:
        return
    node = node_of(request)
    if not request.app[TOKEN_SYNC].caught_up:
        if request.method not in SAFE_METHODS or not node.runs_here(*attempt):
            await _catch_up(request)
    elif attempt[1] > node.state.index and not node.runs_here(*attempt) and _run_of(request) is not None:
        await _catch_up(request)


async def _catch_up(request: web.Request) -> None:
    await request.app[TOKEN_SYNC].catch_up(node_of(request))


def authorize_again(request: web.Request) -> None:
    """Check the request against the tokens that this node knows now. Raises Refused like `authorize`.

    A request that takes long is checked several times, because its token may be revoked meanwhile.
    """
    scope, known = request.get(REQUIRED_SCOPE), node_of(request).access()
    if scope is None:
        return
    if (user := proxy_user(request)) is not None:
        caller = Caller(f"user {user.name}", group_rights(request).rights(user.scopes, user.groups))
    elif known.required or _is_stranger(request) or NAMESPACES_HEADER in request.headers:
        caller = _caller(request, known)
    elif (limited := _limited_run(request)) is not None:
        caller = limited
    else:
        set_rights(request, ALL_RIGHTS)
        if (run_id := _run_of(request)) is not None:
            request[CALLER] = f"run {run_id}"
        return
    request[CALLER] = caller.name
    set_rights(request, caller.rights)
    if caller.limits is not None:
        request[CALLER_LIMITS] = caller.limits
        check_route(request, caller.limits)
    elif scope not in caller.rights.everywhere:
        check_access(request, scope)


def _limited_run(request: web.Request) -> Caller | None:
    """Return the running attempt whose credential the request has, if it has limits.

    They hold for the node's own user too, so that a job gets the same answers with and without access tokens.
    """
    node, shown = node_of(request), bearer_token(request)
    if shown and (attempt := _attempt_of(node, shown)) is not None:
        with suppress(Refused, NoLeader):
            return caller if (caller := running_attempt(node, *attempt)).limits is not None else None
    return None


def _is_stranger(request: web.Request) -> bool:
    """Return whether the sender needs a credential even while the cluster has no tokens."""
    if (sender := _SENDERS.get(request.protocol)) is None:
        sender = _SENDERS[request.protocol] = sender_of(request.protocol.transport)
    if sender is Sender.OWN_USER and any(name in request.headers for name in PROXY_HEADERS):
        sender = _SENDERS[request.protocol] = Sender.OTHER_HOST  # the requests inside this one lack the header
    return sender not in trusted_senders(with_other_hosts=node_of(request).settings.trusts_network)


def refuse_strangers(request: web.Request) -> None:
    """Raise Refused unless the request is from this node's own user or root, or has any valid credential."""
    if proxy_user(request) is None and _is_stranger(request):
        _caller(request, node_of(request).access())


def proxy_user(request: web.Request) -> ProxyUser | None:
    """Return the user whom a trusted proxy has named. Such a request has the proxy's secret instead of a token."""
    return request.get(PROXY_USER)


def forwarded_credentials(request: web.Request) -> dict[str, str]:
    """Return the header with which this node asks another node on behalf of an authorized request.

    That is the client's own token, so that the other node checks the permissions itself. The user of a proxy has no
    token, and the other node need not trust that proxy. So this node asks with the root credential. It does the same
    for its own user, whom only this host's kernel knows. For a confined user, that credential only reads the user's
    namespaces.
    """
    node, now_ms = node_of(request), request.app[CLOCK].wall_ms()
    if proxy_user(request) is None and node.access().required:
        return {name: request.headers[name] for name in ("Authorization",) if name in request.headers}
    visible = visible_namespaces(request)
    headers = {} if visible is None else {NAMESPACES_HEADER: ",".join(sorted(visible))}
    credential = root_credential(node.credential_key, _signed_name(node, headers), now_ms)
    return headers | {"Authorization": f"Bearer {credential}"}


def _signed_name(node: NodePort, headers: Mapping[str, str]) -> str:
    """Return the name for which a root credential with these headers is signed."""
    namespaces = headers.get(NAMESPACES_HEADER)
    return node.settings.cluster if namespaces is None else f"{node.settings.cluster}\0{namespaces!a}"


def caller_of(request: web.Request) -> str:
    """Return the sender of the request for the audit log, or "" if the sender did not have to identify itself."""
    caller: str = request.get(CALLER, "")
    return caller


def bearer_token(request: web.Request) -> str:
    """Return the bearer token of the request without its pin, or "" if it has none."""
    scheme, _, token = request.headers.get("Authorization", "").partition(" ")
    return split_pin(token.strip())[0] if scheme.lower() == "bearer" else ""


def is_root(request: web.Request) -> bool:
    """Return whether the request has a valid root credential for the whole cluster."""
    return NAMESPACES_HEADER not in request.headers and _is_signed_by_node(request)


def _is_signed_by_node(request: web.Request) -> bool:
    node, shown, now_ms = node_of(request), bearer_token(request), request.app[CLOCK].wall_ms()
    name = _signed_name(node, request.headers)
    return any(is_root_credential(shown, key, name, now_ms) for key in _accepted_keys(node))


def _accepted_keys(node: NodePort) -> tuple[bytes, ...]:
    return (node.credential_key, *node.settings.secrets[1:])


def _attempt_of(node: NodePort, shown: str) -> tuple[str, int] | None:
    """Return the run id and the fencing token in the credential of a run, or None if it is no valid one."""
    found = (attempt_of_credential(shown, key, node.settings.cluster) for key in _accepted_keys(node))
    return next(filter(None, found), None)


def _caller(request: web.Request, known: KnownTokens) -> Caller:
    shown, node = bearer_token(request), node_of(request)
    if not shown and not known.required:
        raise Refused("unauthenticated", ONLY_OWN_USER)
    if not shown:
        detail = f"access token required: send `Authorization: Bearer pcr_…`; {CREATE_A_TOKEN}"
        raise Refused("unauthenticated", detail)
    wall_ms = request.app[CLOCK].wall_ms()
    # The lookup is not constant-time. Its timing can only reveal digests, and no token can be derived from a digest.
    if (token := known.tokens.get(digest_of(shown))) is not None:
        # The cluster's time stands still while nothing is committed. So the token also expires by this node's clock.
        if not token.alive(max(node.state.now_ms, wall_ms)):
            advice = "get a new one in the dashboard, under Settings and Tokens" if token.user else GET_A_TOKEN
            raise Refused("unauthenticated", f"token {token.name} expired at {instant(token.expires_ms)}; {advice}")
        if expires_soon(token, wall_ms):
            request[TOKEN_EXPIRES_MS] = token.expires_ms
        if token.user:
            return Caller(f"user {token.user}", group_rights(request).rights(token.scopes, token.user_groups))
        if token.namespace:
            rights = rights_from([], [(Scope.DATA, token.namespace), (Scope.JOBS, token.namespace)])
            return Caller(f"token {token.name}", rights, CallerLimits(token.namespace, (), token.group))
        return Caller(f"token {token.name}", rights_from(token.scopes, token.confined))
    if is_root(request):
        return Caller("root", ALL_RIGHTS)
    if NAMESPACES_HEADER in request.headers and _is_signed_by_node(request):
        namespaces = filter(None, request.headers[NAMESPACES_HEADER].split(","))
        return Caller("user of another node", rights_from([], [(Scope.READ, name) for name in namespaces]))
    if (attempt := _attempt_of(node, shown)) is not None:
        return running_attempt(node, *attempt)
    reason = "it is mistyped or revoked, or was made for another cluster or with another secret"
    detail = f"unknown access token: {reason}; {GET_A_TOKEN}"
    raise Refused("unauthenticated", detail)


def _run_of(request: web.Request) -> str | None:
    """Return the id of the run whose credential the request carries, or None if it carries no run credential."""
    node, shown = node_of(request), bearer_token(request)
    named = _attempt_of(node, shown) if shown else None
    return named[0] if named is not None else None


def authenticate_attempt(request: web.Request, run_id: str, token: int) -> str:
    """Check that the request has the PEERCRON_TOKEN of this attempt, so that no run can act for another one.

    Returns:
        The id of the shard if the attempt belongs to a shard of the run, otherwise `run_id`.
    """
    node, shown = node_of(request), bearer_token(request)
    run_id = holder_of(node.state, run_id, token)
    if "Authorization" not in request.headers:
        message = "required: `Bearer` and the PEERCRON_TOKEN of the attempt"
        raise BadRequest("header.Authorization", message, code="unauthenticated", status=401)
    # Without a cluster secret, each node signs with its own key, so this node cannot check a credential from another
    # node. If there are no access tokens either, the node's own user has full access. Then it is enough that the
    # credential names this attempt.
    is_open = node.settings.secret is None and not node.access().required and not _is_stranger(request)
    is_signed = _attempt_of(node, shown) == (run_id, token)
    if not is_signed and not (is_open and parse_run_credential(shown) == (run_id, token)):
        message = f"must be `Bearer` and the PEERCRON_TOKEN of this attempt of run {run_id}"
        raise BadRequest("header.Authorization", message, code="forbidden", status=403)
    check_not_removed(node, run_id)
    request[CALLER] = f"run {run_id}"
    return run_id


# The rights that the groups of a signed-in person have, by the `allow` of the namespaces.

#: The rights of at most this many combinations of groups are kept.
RIGHTS_KEPT: Final = 256


class GroupRights:
    """An index of the namespaces by group, so that a request does not walk through all of them."""

    def __init__(self) -> None:
        self._namespaces: Mapping[str, Namespace] = {}
        self._allowed: dict[str, list[tuple[tuple[Scope, ...], str]]] = {}
        self._rights: dict[tuple[tuple[Scope, ...], frozenset[str]], Rights] = {}

    def follow(self, namespaces: Mapping[str, Namespace]) -> None:
        """Build the index again if the namespaces have changed. The state replaces their table at each change."""
        if namespaces is self._namespaces:
            return
        self._namespaces, self._allowed, self._rights = namespaces, {}, {}
        for row in namespaces.values():
            for group, scopes in row.allow:
                self._allowed.setdefault(group, []).append((scopes, row.name))

    def named(self, groups: Iterable[str]) -> frozenset[str]:
        """Return those of the groups that a namespace names."""
        return frozenset(filter(self._allowed.__contains__, groups))

    def rights(self, everywhere: tuple[Scope, ...], groups: Iterable[str]) -> Rights:
        """Return the rights of a person with these scopes in the whole cluster, and these groups."""
        named = self.named(groups)
        if (rights := self._rights.get((everywhere, named))) is None:
            if len(self._rights) >= RIGHTS_KEPT:
                self._rights.clear()
            pairs = {(scope, name) for group in named for scopes, name in self._allowed[group] for scope in scopes}
            rights = self._rights[everywhere, named] = rights_from(everywhere, pairs)
        return rights


GROUP_RIGHTS: web.AppKey[GroupRights] = web.AppKey("group_rights", GroupRights)


def group_rights(request: web.Request) -> GroupRights:
    """Return the index of the namespaces that this node knows now."""
    index = request.app[GROUP_RIGHTS]
    index.follow(node_of(request).state.namespaces)
    return index
