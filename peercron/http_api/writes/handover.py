"""Asks a member, which may be this node, to hand over what only it has."""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from urllib.parse import quote

import aiohttp
import msgspec
from aiohttp import web

from peercron.background.handover import OnlyHere, has_taker
from peercron.core.model.members import Member
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.errors import Refused
from peercron.formats.api import members as api
from peercron.http_api.auth.auth import forwarded_credentials
from peercron.http_api.interfaces import BACKGROUND, CERTIFICATES, PEERS, node_of
from peercron.node.history.copies.history_pages import copy_problem
from peercron.node.outgoing.outgoing_session import url_of
from peercron.outputs.reading.stored import FORWARDED
from peercron.units import counted

_NOUNS = (("output", ""), ("run of the history", "runs of the history"), ("audit entry", "audit entries"))


async def hand_over(request: web.Request, member_id: str, timeout_s: float) -> api.Handover:
    """Hasten the handover of a member, and return how far it has come."""
    node = node_of(request)
    name, member = name_of(node.state, member_id), joined_members(node.state).get(member_id)
    if member is None:  # it has never started
        return _view(name, OnlyHere(), can_go_on=True)
    try:
        async with asyncio.timeout(timeout_s):
            if name == node.name:
                left = await request.app[BACKGROUND].handover.left()
                if any(left) and (problem := copy_problem(node)):  # the others cannot even say what they have
                    return _unknown(name, f"is refused by the other members ({problem})")
                return _view(name, left, can_go_on=has_taker(node.state, name))
            if not member.open or FORWARDED in request.headers:
                return _unknown(name, "is offline")
            return await _ask(request, member)
    except (TimeoutError, aiohttp.ClientError, OSError, msgspec.MsgspecError):
        return _unknown(name, "does not answer")
    except Refused:
        return _unknown(name, "cannot read its history now")


async def _ask(request: web.Request, member: Member) -> api.Handover:
    node, info, certificates = node_of(request), member.info, request.app[CERTIFICATES]
    async with request.app[PEERS].post(
        url_of(node, member, api.HAND_OVER.path.format(name=quote(info.id, safe=""))),
        headers={FORWARDED: node.name, **forwarded_credentials(request)},
        ssl=certificates.current.http_client if certificates else True,
    ) as response:
        if response.status == HTTPStatus.OK:
            return msgspec.json.decode(await response.read(), type=api.Handover)
        if response.status == HTTPStatus.METHOD_NOT_ALLOWED:
            return _unknown(info.name, f"runs release {info.version}")
        return _unknown(info.name, f"answers with HTTP status {response.status}")


def _view(name: str, left: OnlyHere, *, can_go_on: bool) -> api.Handover:
    parts = ", ".join(counted(count, *noun) for count, noun in zip(left, _NOUNS, strict=True) if count)
    detail = f"only {name} has {parts}" if parts else ""
    is_blocked = bool(parts) and not can_go_on
    return {
        "name": name,
        "state": "blocked" if is_blocked else "copying" if parts else "done",
        "outputs": left.outputs,
        "runs": left.runs,
        "audit_entries": left.audit_entries,
        "detail": detail + ", and no other member that runs jobs is online and undrained" * is_blocked,
    }


def _unknown(name: str, why: str) -> api.Handover:
    detail = f"{name} {why}, so it cannot hand over the outputs and the history that only it may have"
    return {"name": name, "state": "unknown", "outputs": None, "runs": None, "audit_entries": None, "detail": detail}
