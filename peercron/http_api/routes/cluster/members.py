"""Routes of members: list, invite, remove and drain them, and transfer leadership."""

from __future__ import annotations

import shlex

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import ConfirmDown, DrainMember, Invite, Uninvite
from peercron.core.model.members import Role
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import worker_named
from peercron.errors import Refused
from peercron.formats.api import members as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.writes.commit import commit, record_change
from peercron.http_api.writes.handover import hand_over
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S
from peercron.system.config.settings import Settings
from peercron.views import json_rows

#: Maximum number of addresses after --join in the command that starts a new node. One reachable address is enough.
JOIN_ADDRESSES_MAX = 3
#: How long a member may take to say what only it has. A removal waits less, because it must also be committed in time.
HANDOVER_S = 6.0
HANDOVER_AT_REMOVAL_S = 1.0
ROLES = (Role.VOTER, Role.WITNESS)


@serves(api.LIST)
async def list_members(request: web.Request, _: NoQuery) -> api.MemberList:
    """List the members, the invited nodes, and removed members that may still run attempts."""
    return {"members": _member_views(node_of(request))}


@serves(api.ADD)
async def add_member(request: web.Request, body: api.InviteBody) -> Reply[api.MemberView | api.Invited]:
    """Invite a node by its address. `command` in the response starts that node.

    The status is 201, or 200 if the same invitation exists already. If the address belongs to a member, the response
    describes this member and has status 200.
    """
    invite = Invite(body.address, Role(body.role or Role.VOTER), body.name or "")
    node, state = node_of(request), await fresh_state(request)
    member = next((id_ for id_, seat in state.seats.items() if seat.address == invite.address), None)
    if member is not None:
        return Reply(_member_view(node, member))
    before = state.invitations.get(invite.address)
    await commit(request, invite)
    changed = before is None or (before.role, before.name) != (invite.role, invite.name)
    view: api.Invited = {
        "name": invite.name,
        "id": None,
        "address": invite.address,
        "role": str(invite.role),
        "state": "invited",
        "command": _start_command(node.settings, node.state, invite),
    }
    return Reply(view, status=201 if changed else 200)


@serves(api.REMOVE)
async def remove_member(request: web.Request, _: NoQuery) -> api.MemberRemoved | api.Uninvited:
    """Remove a member or withdraw an invitation. The response comes when the change is committed.

    The removal does not wait for the member's handover. To lose nothing, repeat `:hand-over` until it is done.
    """
    word, node, state = request.match_info["name"], node_of(request), await fresh_state(request)
    member = find_member(state, word)
    if member is not None:
        name, seat = name_of(state, member), state.seats.get(member)
        handover = await hand_over(request, member, HANDOVER_AT_REMOVAL_S)
        await node.remove_member(member, TIMEOUT_S)
        await record_change(request, "remove_member", name)
        return {"removed": name, "id": member, "address": seat.address if seat else None, "handover": handover}
    for invitation in state.invitations.values():
        if word in (invitation.address, invitation.name):
            await commit(request, Uninvite(invitation.address))
            return {"uninvited": invitation.address}
    raise _unknown_member(state, word)


@serves(api.DRAIN)
async def drain_member(request: web.Request, _: NoQuery) -> api.MemberView:
    """Drain a member: it gets no new work. Its live attempts continue."""
    return await _set_drained(request, is_drained=True)


@serves(api.UNDRAIN)
async def undrain_member(request: web.Request, _: NoQuery) -> api.MemberView:
    """End the drain of a member: it gets work again."""
    return await _set_drained(request, is_drained=False)


async def _set_drained(request: web.Request, *, is_drained: bool) -> api.MemberView:
    state = await fresh_state(request)
    member = require_member(state, request.match_info["name"])
    await commit(request, DrainMember(member, is_drained))
    return _member_view(node_of(request), member)


@serves(api.HAND_OVER)
async def hand_over_member(request: web.Request, _: NoQuery) -> api.Handover:
    """Let a member copy the outputs, runs and audit entries that only it has to other members, and say what is left.

    Repeat the request while the state is `copying`. Drain the member first, because its new runs add outputs.
    """
    return await hand_over(request, require_member(node_of(request).state, request.match_info["name"]), HANDOVER_S)


@serves(api.CONFIRM_DOWN)
async def confirm_down(request: web.Request, _: NoQuery) -> api.ConfirmedDown:
    """Confirm that a member's host is off, so that its disconnected attempts are lost at once.

    If they still run, their runs are then alive twice, and their locks have two holders. Refused while the member's
    session is open, unless it has moved to another host and left attempts on the earlier one.
    """
    word, state = request.match_info["name"], await fresh_state(request)
    removed = (id_ for id_, row in state.members.items() if word in (id_, row.info.name, row.info.address))
    member = find_member(state, word)
    if member not in state.members:  # for example, a successor that has not opened its first session yet
        member = next(removed, member)
    if member is None:
        raise _unknown_member(state, word)
    name = name_of(state, member)
    done = await commit(request, ConfirmDown(member))
    assert isinstance(done.value, int), "ConfirmDown returns a number"
    return {"name": name, "lost": done.value}


@serves(api.TRANSFER)
async def transfer_leadership(request: web.Request, body: api.TransferBody) -> api.Leader:
    """Transfer leadership to the member named in `to`. Without `to`, any other voter that has the whole log gets it."""
    node = node_of(request)
    await node.transfer_leadership(body.to)
    await record_change(request, "transfer_leadership", body.to or "")
    return {"leader": node.leader()}


def find_member(state: ClusterState, word: str) -> str | None:
    """Return the id of the member with this name, id or address, or None."""
    for id_ in state.seats or state.members:
        seat = state.seats.get(id_)
        if word in (id_, name_of(state, id_)) or (seat is not None and word in (seat.name, seat.address)):
            return id_
    return None


def require_member(state: ClusterState, word: str) -> str:
    """Return the id of the member with this name, id or address. Raises Refused if there is none."""
    if (member := find_member(state, word)) is None:
        raise _unknown_member(state, word)
    return member


def _unknown_member(state: ClusterState, word: str) -> Refused:
    if (worker := state.workers.get(word) or worker_named(state, word)) is not None:
        commands = f"peercron worker drain|undrain|remove|confirm-down {worker.info.name}"
        return Refused("not_found", f"{word} is a worker, not a member; use /v1/workers, or: {commands}")
    names = sorted(name_of(state, id_) for id_ in state.seats or state.members)
    return Refused("not_found", f"member {word} does not exist; the members are {', '.join(names)}")


def _member_views(node: NodePort) -> list[api.MemberView]:
    """Return the JSON of all members: their rows in the replicated state, merged with this node's live status."""
    state = node.state
    known: dict[str | None, api.MemberView] = {
        id_: json_rows.member_view(state, row) for id_, row in joined_members(state).items()
    }
    measured = node.status()["members"]
    ids = {row["id"] for row in measured}
    others = (row for id_, row in known.items() if id_ not in ids)
    return [*(known.get(row["id"], row) | row for row in measured), *others]


def _member_view(node: NodePort, member: str) -> api.MemberView:
    """Raises Refused if the member has been removed meanwhile."""
    found = next((row for row in _member_views(node) if row["id"] == member), None)
    if found is None:
        raise _unknown_member(node.state, member)
    return found


def _start_command(settings: Settings, state: ClusterState, invite: Invite) -> str:
    """Return the command that starts the invited node on its host."""
    voters = [seat.address for seat in state.seats.values() if seat.role in ROLES]
    words = ["peercron", "--join", ",".join(voters[:JOIN_ADDRESSES_MAX] or [settings.self_address])]
    words += ["--self", invite.address]
    words += ["--name", invite.name] if invite.name else []
    words += ["--role", str(invite.role)] if invite.role is not Role.VOTER else []
    words += ["--secret-file", "FILE"] if settings.secret else ["--insecure"] if settings.insecure else []
    words += ["--cluster", settings.cluster] if settings.cluster != "peercron" else []
    words += ["--profile", settings.profile] if settings.profile != "lan" else []
    words += ["--tls", settings.tls] if settings.secret and not settings.tls_cert else []
    words += ["--tls-cert", "FILE", "--tls-key", "FILE", "--tls-ca", "FILE"] if settings.tls_cert else []
    return shlex.join(words)
