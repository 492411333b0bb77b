"""Routes of namespaces: an administrator says what the jobs of a team may use, and which groups belong to it."""

from __future__ import annotations

from typing import cast

from aiohttp import web

from peercron.core.apply.namespaces import changed_namespace
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.namespaces import DeleteNamespace, SetNamespace
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import Scope
from peercron.core.reasons import coded, words
from peercron.core.validation.namespaces import flaw_of_namespace
from peercron.daemon.http.commit import commit
from peercron.daemon.http.endpoints import serves
from peercron.daemon.http.interfaces import node_of
from peercron.daemon.http.newer_keys import refuse_newer_keys
from peercron.daemon.http.request_parameters import fresh_state
from peercron.daemon.http.rights import visible_namespaces
from peercron.errors import Refused
from peercron.formats.api import namespaces as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.jobspec.resources import render_namespace
from peercron.views.name_lists import first_names


@serves(api.LIST)
async def list_namespaces(request: web.Request, _: NoQuery) -> api.NamespaceSettingsList:
    """List the namespaces that have settings, in order of name."""
    rows = (await fresh_state(request)).namespaces
    visible = visible_namespaces(request)
    return {"namespaces": [_view(rows[name]) for name in sorted(rows) if visible is None or name in visible]}


@serves(api.GET)
async def get_namespace(request: web.Request, _: NoQuery) -> api.NamespaceSettings:
    """Read the settings of a namespace."""
    state, name = await fresh_state(request), request.match_info["namespace"]
    if name not in state.namespaces:
        raise Refused("not_found", words(coded("no_namespace", name)), state.index)
    return _view(state.namespaces[name])


@serves(api.PUT)
async def put_namespace(request: web.Request, body: api.NamespaceBody) -> api.NamespaceSettings:
    """Create or change the settings of a namespace. Its present jobs stay as they are.

    From then on, the token of each run there covers only that run and the data of the namespace.
    """
    pairs = ((group, tuple(map(Scope, dict.fromkeys(scopes)))) for group, scopes in (body.allow or {}).items())
    command = SetNamespace(
        request.match_info["namespace"],
        workers=_names(body.workers),
        pools=_names(body.pools),
        channels=_names(body.channels),
        allow=None if body.allow is None else tuple(sorted(pairs)),
    )
    if flaw := flaw_of_namespace(changed_namespace(node_of(request).state, command)):  # keeps long lists out of the log
        raise Refused("invalid", words(flaw))
    refuse_newer_keys(await fresh_state(request), command)
    await commit(request, command)
    state = node_of(request).state
    row = changed_namespace(state, command)
    return _view(row) | {"notes": notes} if (notes := notes_on_namespace(state, row)) else _view(row)


def notes_on_namespace(state: ClusterState, row: Namespace) -> list[str]:
    """Return notes on the pools and channels that the settings name, and the cluster lacks."""
    notes = []
    if pools := [name for name in row.pools if name not in state.pools]:
        notes.append(f"there is no pool {first_names(pools)}; create it: peercron pool set {pools[0]} SIZE")
    if names := [name for name in row.channels if name not in state.channels]:
        notes.append(f"there is no channel {first_names(names)}; create it: peercron channel set {names[0]} …")
    return notes


@serves(api.DELETE)
async def delete_namespace(request: web.Request, _: NoQuery) -> api.NamespaceDeleted:
    """Delete the settings of a namespace. Refused while it has jobs. Its data, secrets and tokens stay."""
    name = request.match_info["namespace"]
    await commit(request, DeleteNamespace(name))
    return {"deleted": name}


def _names(given: list[str] | None) -> tuple[str, ...] | None:
    return None if given is None else tuple(dict.fromkeys(given))


def _view(row: Namespace) -> api.NamespaceSettings:
    return cast("api.NamespaceSettings", render_namespace(row))
