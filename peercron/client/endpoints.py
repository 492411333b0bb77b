"""Calls an `Endpoint`: makes the request from its declaration, and gives the response its type."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Any

import msgspec

from peercron.formats.api.endpoint import Endpoint, In, Out
from peercron.formats.api.field_types import JsonObject, Query
from peercron.formats.api.routes import filled

if TYPE_CHECKING:
    from peercron.client.blocking_connection import Connection
    from peercron.client.connection import AsyncConnection


def call_blocking(
    connection: Connection, endpoint: Endpoint[In, Out], given: In, path: Mapping[str, str] | None = None, **more: Any
) -> Out:
    """Return the response. `path` has the parameters of the path, and `more` has further arguments of `request`."""
    answer: Out = connection.request(endpoint.method, path_of(endpoint, path), **arguments_of(given) | more).json
    return answer


async def call(
    connection: AsyncConnection,
    endpoint: Endpoint[In, Out],
    given: In,
    path: Mapping[str, str] | None = None,
    **more: Any,
) -> Out:
    """Like `call_blocking`."""
    answer: Out = (
        await connection.request(endpoint.method, path_of(endpoint, path), **arguments_of(given) | more)
    ).json
    return answer


def path_of(endpoint: Endpoint[Any, Any], parameters: Mapping[str, str] | None = None) -> str:
    """Return the path of an endpoint with these parameters.

    >>> from peercron.formats.api import tokens
    >>> path_of(tokens.REVOKE, {"name": "a/b"})
    '/v1/tokens/a%2Fb'
    """
    return filled(endpoint.template, parameters or {})


def arguments_of(given: JsonObject | Query) -> dict[str, Any]:
    """Return `body` or `params` for `request`.

    Fields that have their default are left out, so that a node of an older release accepts a request that needs no
    newer field.

    >>> from peercron.formats.api import tokens
    >>> arguments_of(tokens.RevokeQuery(open=True)), arguments_of(tokens.RevokeQuery())
    ({'params': {'open': '1'}}, {})
    """
    values = zip(_fields_of(type(given)), msgspec.structs.astuple(given), strict=True)
    # True equals 1 in Python, but the node must see the wrong type to refuse it.
    fields = {name: value for (name, default), value in values if type(value) is not type(default) or value != default}
    if isinstance(given, JsonObject):
        return {"body": fields}
    params = {name: str(int(value) if isinstance(value, bool) else value) for name, value in fields.items()}
    return {"params": params} if params else {}


@cache
def _fields_of(kind: Any) -> tuple[tuple[str, object], ...]:
    """Return the name and the default of each field. No value equals the default of a required field."""
    names = kind.__struct_encode_fields__
    defaults = [each.factory() if hasattr(each, "factory") else each for each in kind.__struct_defaults__]
    return tuple(zip(names, [msgspec.NODEFAULT] * (len(names) - len(defaults)) + defaults, strict=True))
