"""Routes of the shared state: a key-value store."""

from __future__ import annotations

from itertools import chain, takewhile
from typing import Any

import msgspec
from aiohttp import web

from peercron.core.apply.shared_state_history import LEVEL
from peercron.core.command_result import Done
from peercron.core.commands import DeleteKey, IncrKey, PutKey
from peercron.core.limits import LEASE_FORM, LEASE_MS_MAX, LEASE_MS_MIN, NUMBER_MAX
from peercron.core.model.shared_state import Key
from peercron.core.model.tokens import Scope
from peercron.core.views.name_pagination import page_of_sorted
from peercron.core.views.sorted_key_names import names_after, sort_keys
from peercron.errors import ConfigError, Problem, Refused
from peercron.http.body_fields import json_body, read_fields
from peercron.http.commit import commit
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import (
    BLOCKING_PARAMETERS,
    READ_PARAMETERS,
    Route,
    expected_revision,
    fresh_state,
    query_flag,
    query_integer,
)
from peercron.http.response import blocking_response, json_response, revision_etag
from peercron.http.shared_state_watch import is_watch, next_changes, watch
from peercron.node.cooperative_iteration import iterate_cooperatively
from peercron.node.shared_state_feed import is_json, value_view
from peercron.units import parse_duration_ms


async def list_namespaces(request: web.Request) -> web.Response:
    """List the namespaces that have keys, in order of name, and how many keys each one has."""
    state = await fresh_state(request)
    rows = [{"namespace": name, "keys": len(keys)} for name, keys in sorted(state.keys.items()) if keys]
    return json_response({"namespaces": rows})


async def list_keys(request: web.Request) -> web.StreamResponse:
    """List the keys of a namespace in order of name. ?prefix= and ?after= select among them; ?values=1 adds the values.

    If there are more keys than `limit`, the response has `next`. Give it as `after` to get the next page.

    With ?index=N, wait for changes after index N and return them in `changes`. With ?watch=1, the response is a stream
    of changes.
    """
    if is_watch(request):
        return await watch(request)
    namespace, with_values = request.match_info["namespace"], query_flag(request, "values")
    prefix, after = request.query.get("prefix", ""), request.query.get("after", "")
    limit = query_integer(request, "limit", 1_000, high=10_000)

    async for _ in iterate_cooperatively(sort_keys(node_of(request).state, namespace)):
        pass

    def listing() -> dict[str, Any]:
        state = node_of(request).state
        entries = state.keys.get(namespace, {})
        # The keys are sorted, so all keys with this prefix are adjacent. `names_after` leaves out `start` itself, so a
        # key that equals the prefix is added separately.
        start = max(after, prefix)
        first = [prefix] if start == prefix > after and prefix in entries else []
        following = takewhile(lambda name: name.startswith(prefix), names_after(state, namespace, start))
        names, more = page_of_sorted(chain(first, following), limit)
        keys = [_key_view(name, entries[name], with_value=with_values) for name in names]
        return {"namespace": namespace, "keys": keys} | more

    if "index" in request.query and node_of(request).state.level >= LEVEL:
        return await next_changes(request, listing)
    return await blocking_response(request, listing)


def _key_view(name: str, entry: Key, *, with_value: bool) -> dict[str, Any]:
    view = {"key": name, "size": len(entry.value), "revision": entry.revision, "created": entry.created}
    return view | value_view(entry.value) if with_value else view


async def get_key(request: web.Request) -> web.Response:
    """Read the value of a key: the bytes that were put. The ETag is the revision of the key."""
    namespace, name = _namespace_and_key(request)
    entry = (await fresh_state(request)).keys.get(namespace, {}).get(name)
    if entry is None:
        raise Refused("not_found", f"key {namespace}/{name} does not exist")
    content_type = "application/json" if is_json(entry.value) else "application/octet-stream"
    return web.Response(body=entry.value, content_type=content_type, headers=revision_etag(entry.revision))


async def put_key(request: web.Request) -> web.Response:
    """Write the body as the value of a key. A body that is sent as application/json must be valid JSON.

    With If-Match, the key must still have that revision. With If-None-Match: *, it must not exist. With ?ttl=30s, it
    expires after that time, unless it is written again.
    """
    namespace, name = _namespace_and_key(request)
    ttl_ms, value = _ttl_ms(request.query.get("ttl")), await request.read()
    if request.content_type == "application/json" and not is_json(value):
        await json_body(request)  # raises an error that says what is wrong with the JSON
    done = await commit(request, PutKey(namespace, name, value, expected_revision(request), ttl_ms))
    return _written_response(request, done)


async def cas_key(request: web.Request) -> web.Response:
    """Compare and set: write the value only if the key has revision `if_revision`.

    With `if_revision` 0, the key must not exist.
    """
    namespace, name = _namespace_and_key(request)
    fields = await read_fields(request, "if_revision", "value", "ttl")
    if "value" not in fields.values:
        raise ConfigError([Problem("value", "required: any JSON")])
    revision = fields.integer("if_revision", high=NUMBER_MAX)
    fields.check()
    value = msgspec.json.encode(fields.values["value"])
    done = await commit(request, PutKey(namespace, name, value, revision, _ttl_ms(fields.values.get("ttl"))))
    return _written_response(request, done)


async def incr_key(request: web.Request) -> web.Response:
    """Add `by` (default 1) to a key whose value is a whole number.

    A missing key is created and starts at 0. `ttl` applies only in this case.
    """
    namespace, name = _namespace_and_key(request)
    fields = await read_fields(request, "by", "ttl")
    by = fields.integer("by", 1, low=-NUMBER_MAX, high=NUMBER_MAX)
    fields.check()
    done = await commit(request, IncrKey(namespace, name, by, _ttl_ms(fields.values.get("ttl"))))
    body = {"namespace": namespace, "key": name, "value": done.value, "revision": done.index}
    return json_response(body, headers=revision_etag(done.index))


async def delete_key(request: web.Request) -> web.Response:
    """Delete a key. With If-Match, the key must still have that revision."""
    namespace, name = _namespace_and_key(request)
    await commit(request, DeleteKey(namespace, name, expected_revision(request)))
    return json_response({"deleted": f"{namespace}/{name}"})


def _namespace_and_key(request: web.Request) -> tuple[str, str]:
    return request.match_info["namespace"], request.match_info["key"]


def _written_response(request: web.Request, done: Done) -> web.Response:
    """Return the response to a write. The revision comes from `done`, because the key may have changed again since."""
    namespace, name = _namespace_and_key(request)
    return json_response(
        {"namespace": namespace, "key": name, "revision": done.index}, headers=revision_etag(done.index)
    )


def _ttl_ms(text: Any) -> int:
    """Return the time to live in ms. 0: no `ttl` was given, and the key does not expire."""
    if text is None:
        return 0
    try:
        ttl_ms = parse_duration_ms(text)
    except (ValueError, AttributeError) as error:
        raise ConfigError([Problem("ttl", str(error) if isinstance(text, str) else "must be text like 30s")]) from None
    if not LEASE_MS_MIN <= ttl_ms <= LEASE_MS_MAX:
        raise ConfigError(
            [Problem("ttl", f"must be {LEASE_FORM}, not {text}; leave out `ttl` if the key must not expire")]
        )
    return ttl_ms


#: The pattern has `[\s\S]` instead of `.`, because a key may contain any character, even a line break.
_KEY = r"/v1/state/{namespace}/{key:[\s\S]+}"
_LIST = BLOCKING_PARAMETERS | {"prefix", "after", "limit", "values", "watch", "from"}
ROUTES = (
    Route("GET", "/v1/state", list_namespaces, Scope.READ, READ_PARAMETERS),
    Route("GET", "/v1/state/{namespace}/", list_keys, Scope.READ, _LIST),
    Route("GET", _KEY, get_key, Scope.READ, READ_PARAMETERS),
    Route("PUT", _KEY, put_key, Scope.DATA, frozenset({"ttl"})),
    Route("POST", f"{_KEY}:cas", cas_key, Scope.DATA),
    Route("POST", f"{_KEY}:incr", incr_key, Scope.DATA),
    Route("DELETE", _KEY, delete_key, Scope.DATA),
)
