"""Routes of the shared state: a key-value store."""

from __future__ import annotations

from itertools import chain, takewhile

import msgspec
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.model.shared_state import Key
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import shared_state as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.auth.visible_node import fresh_visible_state
from peercron.http_api.endpoints import Reply, serves, serves_response
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.json_bodies import json_body
from peercron.http_api.parsing.preconditions import expected_revision, revision_to_delete
from peercron.http_api.parsing.request_parameters import (
    fresh_state,
)
from peercron.http_api.responses.response import blocking_response, encoded_list, revision_etag
from peercron.http_api.responses.shared_state_watch import is_watch, next_changes, watch
from peercron.http_api.writes.commit import commit
from peercron.node.coordination.shared_state_feed import is_json, value_view
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.units import format_duration
from peercron.views.pagination import names_after, page_of_sorted, sort_keys


@serves(api.LIST_NAMESPACES)
async def list_namespaces(request: web.Request, _: NoQuery) -> api.NamespaceList:
    """List the namespaces that have keys, in order of name, and how many keys each one has."""
    state = await fresh_visible_state(request)
    return {"namespaces": [{"namespace": name, "keys": len(keys)} for name, keys in sorted(state.keys.items()) if keys]}


@serves_response(api.LIST)
async def list_keys(request: web.Request, query: api.KeysQuery) -> web.StreamResponse:
    """List the keys of a namespace in order of name. ?prefix= and ?after= select among them; ?values=1 adds the values.

    If there are more keys than `limit`, the response has `next`. Give it as `after` to get the next page.

    With ?index=N, wait for changes after index N and return them in `changes`. With ?watch=1, the response is a stream
    of changes.
    """
    if is_watch(request, query):
        return await watch(request, query)
    namespace, prefix, after = request.match_info["namespace"], query.prefix, query.after

    async for _ in iterate_cooperatively(sort_keys(node_of(request).state, namespace)):
        pass

    async def listing() -> api.KeyList:
        state = node_of(request).state
        entries = state.keys.get(namespace, {})
        # The keys are sorted, so all keys with this prefix are adjacent. `names_after` leaves out `start` itself, so a
        # key that equals the prefix is added separately.
        start = max(after, prefix)
        first = [prefix] if start == prefix > after and prefix in entries else []
        following = takewhile(lambda name: name.startswith(prefix), names_after(state, namespace, start))
        names, more = page_of_sorted(chain(first, following), query.limit)
        rows = zip(names, [entries[name] for name in names], strict=True)  # the state may change from here on
        keys = await encoded_list(_key_view(state, name, row, with_value=query.values) for name, row in rows)
        page: api.KeyList = {"namespace": namespace, "keys": keys}
        if more:
            page["next"] = more["next"]
        return page

    if query.index is not None:
        return await next_changes(request, query.index, listing)
    return await blocking_response(request, listing)


def _key_view(state: ClusterState, name: str, entry: Key, *, with_value: bool) -> api.KeyEntry:
    view: api.KeyEntry = {"key": name, "size": len(entry.value), "revision": entry.revision, "created": entry.created}
    if lease := state.leases.get(entry.lease):
        view["ttl"] = format_duration(lease.ttl_ms)
    return {**view, **value_view(entry.value)} if with_value else view


@serves_response(api.GET)
async def get_key(request: web.Request, _: NoQuery) -> web.Response:
    """Read the value of a key: the bytes that were put. The ETag is the revision of the key."""
    namespace, name = _namespace_and_key(request)
    entry = (await fresh_state(request)).keys.get(namespace, {}).get(name)
    if entry is None:
        raise Refused("not_found", f"key {namespace}/{name} does not exist")
    content_type = "application/json" if is_json(entry.value) else "application/octet-stream"
    return web.Response(body=entry.value, content_type=content_type, headers=revision_etag(entry.revision))


@serves(api.PUT)
async def put_key(request: web.Request, query: api.PutQuery) -> Reply[api.Written]:
    """Write the body as the value of a key. A body that is sent as application/json must be valid JSON.

    With If-Match, the key must still have that revision. With If-None-Match: *, it must not exist. With ?ttl=30s, it
    expires after that time, unless it is written again.
    """
    namespace, name = _namespace_and_key(request)
    try:
        ttl_ms = api.ttl_ms(query.ttl)
    except ValueError as error:  # the same error as for the field `ttl` of a body
        raise ConfigError([Problem("ttl", str(error))]) from None
    value = await request.read()
    if request.content_type == "application/json" and not is_json(value):
        await json_body(request)  # raises an error that says what is wrong with the JSON
    done = await commit(request, PutKey(namespace, name, value, expected_revision(request), ttl_ms))
    return _written_response(request, done)


@serves(api.CAS)
async def cas_key(request: web.Request, body: api.CasBody) -> Reply[api.Written]:
    """Compare and set: write the value only if the key has revision `if_revision`.

    With `if_revision` 0, the key must not exist.
    """
    namespace, name = _namespace_and_key(request)
    command = PutKey(namespace, name, msgspec.json.encode(body.value), body.if_revision, api.ttl_ms(body.ttl))
    return _written_response(request, await commit(request, command))


@serves(api.INCR)
async def incr_key(request: web.Request, body: api.IncrBody) -> Reply[api.Counted]:
    """Add `by` (default 1) to a key whose value is a whole number.

    A missing key is created and starts at 0. `ttl` applies only in this case.
    """
    namespace, name = _namespace_and_key(request)
    done = await commit(request, IncrKey(namespace, name, body.by, api.ttl_ms(body.ttl)))
    counted: api.Counted = {"namespace": namespace, "key": name, "value": int(done.value or 0), "revision": done.index}
    return Reply(counted, headers=revision_etag(done.index))


@serves(api.DELETE)
async def delete_key(request: web.Request, _: NoQuery) -> api.KeyDeleted:
    """Delete a key. With If-Match, the key must still have that revision."""
    namespace, name = _namespace_and_key(request)
    await commit(request, DeleteKey(namespace, name, revision_to_delete(request)))
    return {"deleted": f"{namespace}/{name}"}


def _namespace_and_key(request: web.Request) -> tuple[str, str]:
    return request.match_info["namespace"], request.match_info["key"]


def _written_response(request: web.Request, done: Done) -> Reply[api.Written]:
    """Return the response to a write. The revision comes from `done`, because the key may have changed again since."""
    namespace, name = _namespace_and_key(request)
    return Reply({"namespace": namespace, "key": name, "revision": done.index}, headers=revision_etag(done.index))
