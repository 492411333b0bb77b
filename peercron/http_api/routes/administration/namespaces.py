"""Routes of namespaces: an administrator says what the jobs of a team may use, and which groups belong to it."""

from __future__ import annotations

import asyncio
from typing import Final, cast

from aiohttp import web

from peercron.core.apply.administration.namespaces import changed_namespace
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import Scope
from peercron.core.queries.jobs.namespace_jobs import uids_in
from peercron.core.queries.leftovers import live_runs_in
from peercron.core.reasons import coded, words
from peercron.core.validation.namespaces import flaw_of_namespace
from peercron.errors import Refused
from peercron.formats.api import namespaces as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.jobspec.resources import render_namespace
from peercron.http_api.auth.rights import visible_namespaces
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.writes.commit import commit, was_committed_before
from peercron.units import counted
from peercron.views.name_lists import first_names
from peercron.views.teams.namespace_notes import notes_on_namespace, notes_on_removal

#: A purge looks this often, at this interval, whether the cancelled runs have ended. The command line waits for 5 s.
PURGE_LOOKS_MAX: Final = 12
PURGE_LOOK_S: Final = 0.2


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
    state = await fresh_state(request)
    # For a repeated request, the state already has the new settings, so there is nothing to compare for the notes.
    is_repeated = await was_committed_before(request)
    notes = [] if is_repeated else notes_on_namespace(state, changed_namespace(state, command))
    await commit(request, command)
    view = _view(changed_namespace(node_of(request).state, command))
    return view | {"notes": notes} if notes else view


@serves(api.DELETE)
async def delete_namespace(request: web.Request, query: api.DeleteNamespaceQuery) -> api.NamespaceDeleted:
    """Delete the settings of a namespace. Refused while it has jobs. Its data, secrets and tokens stay.

    With ?purge=1, all that goes too, also after the settings are gone. If cancelled runs do not end within seconds, the
    request fails with `conflict`, and must be repeated. The jobs and the callers' tokens are then gone already.
    """
    state, name = await fresh_state(request), request.match_info["namespace"]
    notes = notes_on_removal(state, name, is_purge=query.purge)
    if query.purge:
        await _purge(request, name)
        return {"deleted": name, "purged": True, "notes": notes}
    try:
        await commit(request, DeleteNamespace(name))
    except Refused as refused:
        if refused.code != "conflict":
            raise
        raise Refused(refused.code, "; ".join([refused.detail, *notes]), refused.index) from None
    return {"deleted": name, "notes": notes}


async def _purge(request: web.Request, name: str) -> None:
    node, command = node_of(request), PurgeNamespace(name)
    jobs = sorted(node.state.jobs[uid].key for uid in uids_in(node.state, [name]))
    if not (await commit(request, command)).value:
        return
    for _ in range(PURGE_LOOKS_MAX):
        if not live_runs_in(node.state, name):
            break
        await asyncio.sleep(PURGE_LOOK_S)
    if live := (await commit(request, command)).value:
        named = f" ({first_names(jobs)})" if jobs else ""
        raise Refused(
            "conflict",
            f"namespace {name} is not purged yet: it has lost its jobs{named} and the tokens of its callers, but must "
            f"wait for {counted(int(live), 'cancelled run')}; repeat this command when no run is live",
        )


def _names(given: list[str] | None) -> tuple[str, ...] | None:
    return None if given is None else tuple(dict.fromkeys(given))


def _view(row: Namespace) -> api.NamespaceSettings:
    return cast("api.NamespaceSettings", render_namespace(row))
