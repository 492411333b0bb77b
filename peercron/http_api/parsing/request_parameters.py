"""Parses the parts of a request that many routes share: consistency, names and parameters.

Also defines `Route`, a row of the route table.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.names import DEFAULT_NAMESPACE, is_valid_name
from peercron.core.struct_rows import as_struct
from peercron.errors import ConfigError
from peercron.formats.api.endpoint import Endpoint
from peercron.formats.api.parameters import instant_ms
from peercron.http_api.auth.auth import authorize_again
from peercron.http_api.auth.rights import own_namespace
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.invalid_names import name_problem
from peercron.http_api.requests.parameters import full_key
from peercron.http_api.responses.errors import BadRequest
from peercron.node.replication.commit import TIMEOUT_S
from peercron.units import parse_duration_ms, parse_instant_ms

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@as_struct
class Route:
    """One row of the route table; `serves` makes it. `parameters` are those of the query. Others are rejected."""

    endpoint: Endpoint[Any, Any]
    handler: Handler
    parameters: frozenset[str]


async def fresh_state(request: web.Request) -> ClusterState:
    """Return the state from which the response to a request is made.

    The state contains every write that was acknowledged before the request. With ?consistency=stale, this node's
    current state is returned at once, and it may lack recent writes.
    """
    node = node_of(request)
    if not allows_stale(request):
        await node.read_barrier(TIMEOUT_S)
        authorize_again(request)
    return node.state


def allows_stale(request: web.Request) -> bool:
    text = request.query.get("consistency", "linearizable")
    if text not in ("linearizable", "stale"):
        raise BadRequest("query.consistency", f"{text!r:.80}: must be linearizable or stale")
    return text == "stale"


def with_namespace(name: str) -> str:
    """Return "namespace/name". A name without a namespace gets `default`; see `own_key` for an authorized request.

    >>> with_namespace("backup"), with_namespace("ops/backup")
    ('default/backup', 'ops/backup')
    """
    return full_key(name, DEFAULT_NAMESPACE)


def path_key(request: web.Request) -> str:
    """Return "namespace/name" from the path parameters `namespace` and `name`."""
    return f"{request.match_info['namespace']}/{request.match_info['name']}"


def own_key(request: web.Request, name: str) -> str:
    """Return "namespace/name". A name without a namespace gets that of the sender."""
    # Call `own_namespace` only for a name without a namespace: before the authorization, the call would fix the
    # request's namespace as `default`.
    return full_key(name, "" if "/" in name else own_namespace(request))


def check_names(parts: Mapping[str, str]) -> None:
    """Raise ConfigError if the namespace or the name among these path parameters is invalid."""
    given = [(part, parts[part]) for part in ("namespace", "name") if part in parts]
    if problems := [name_problem(part, text) for part, text in given if not is_valid_name(text)]:
        raise ConfigError(problems)


# Parses the period that a request to the history asks for.

_YEAR_1_MS = parse_instant_ms("0001-01-01T00:00:00Z")


def now_ms(request: web.Request) -> int:
    """Return the current time in ms: the later of this node's wall clock and the time in the replicated state."""
    return max(node_of(request).state.now_ms, request.app[CLOCK].wall_ms())


def start_ms(request: web.Request, since: str) -> int:
    """Return the instant that a valid ?since names. A duration is subtracted from now."""
    try:
        return max(0, now_ms(request) - parse_duration_ms(since))
    except ValueError:
        return min(max(instant_ms(since), _YEAR_1_MS), INSTANT_MS_MAX)  # the response must be able to show it
