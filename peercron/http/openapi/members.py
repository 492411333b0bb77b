"""Members of the cluster: list, invite, remove and drain them, and transfer leadership."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from msgspec import UNSET, Meta, UnsetType

from peercron.api.field_types import NAME, Count, Instant, JsonObject
from peercron.core.model.members import Role
from peercron.http.openapi.operation import Operation, optional
from peercron.http.openapi.parameters import text

MemberState = Literal["leader", "follower", "learner", "connected", "up", "unreachable", "halted", "removed", "invited"]


class MemberView(JsonObject):
    """A member or an invited node. Unknown values are null or missing.

    id: null if the node has not joined yet
    http: address of its HTTP server
    dc: its data centre
    state: `connected` means reachable, but of unknown health; `up` is the state of the answering node while there is no
        leader; `removed` means that the node is no longer a member, but may still run attempts
    drained: true if it gets no new work
    session: number of the member's session; each new session has a larger number
    applied: index of the last log entry that the member has confirmed
    behind: number of committed log entries that the member has not confirmed yet
    silent_ms: time since the last message of an unreachable member; null: it is reachable
    rtt_ms: round-trip time
    clock_ms: its wall clock minus the leader's
    running: number of its live attempts
    runs_max: maximum number of its live attempts
    level: the newest feature level that its version supports
    open: true if its session is open
    since: when its session was opened
    expired_at: when its session expired
    """

    name: str
    id: str | None
    address: str
    role: Role
    state: MemberState | UnsetType = UNSET
    http: str | UnsetType | None = UNSET
    dc: str | UnsetType = UNSET
    tags: dict[str, str] | UnsetType = UNSET
    drained: bool | UnsetType = UNSET
    session: Count | UnsetType | None = UNSET
    session_open: bool | UnsetType = UNSET
    applied: Count | UnsetType | None = UNSET
    behind: Count | UnsetType | None = UNSET
    silent_ms: Count | UnsetType | None = UNSET
    rtt_ms: float | UnsetType | None = UNSET
    clock_ms: int | UnsetType | None = UNSET
    running: Count | UnsetType = UNSET
    runs_max: Count | UnsetType = UNSET
    version: str | UnsetType | None = UNSET
    level: Count | UnsetType | None = UNSET
    open: bool | UnsetType = UNSET
    since: Instant | UnsetType = UNSET
    expired_at: Instant | UnsetType | None = UNSET


class MemberList(JsonObject):
    """The members of the cluster."""

    members: list[MemberView]


_PORT: Final = "([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])"


class InviteBody(JsonObject):
    """The node to invite.

    address: HOST:PORT, as the other nodes reach it
    name: empty if the node chooses its name
    """

    address: Annotated[str, Meta(pattern=rf"^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9_.-]+):{_PORT}$")]
    role: Literal["voter", "witness"] | None = "voter"
    name: Annotated[str, Meta(pattern=f"^({NAME})?$")] | None = ""


class Invited(JsonObject):
    """An invited node.

    command: the command that starts the node on its host
    """

    name: str
    id: None
    address: str
    role: Role
    state: Literal["invited"]
    command: str


class MemberRemoved(JsonObject):
    """The member that was removed."""

    removed: str
    id: str
    address: str | None


class Uninvited(JsonObject):
    """The address whose invitation was withdrawn."""

    uninvited: str


class TransferBody(JsonObject):
    """The new leader.

    to: name of a member; null: another voter that has the whole log
    """

    to: str | None = None


class Leader(JsonObject):
    """The current leader, as far as the answering node knows."""

    leader: str | None


_MEMBER: Final = {"name": text("name, id or address of a member", minLength=1)}
OPERATIONS: Final = {
    "GET /v1/members": Operation("listMembers", {200: MemberList}),
    "POST /v1/members": Operation("addMember", {200: (MemberView, Invited), 201: Invited}, body=InviteBody),
    "DELETE /v1/members/{name}": Operation("removeMember", {200: (MemberRemoved, Uninvited)}, parameters=_MEMBER),
    "POST /v1/members/{name}:drain": Operation("drainMember", {200: MemberView}, parameters=_MEMBER),
    "POST /v1/members/{name}:undrain": Operation("undrainMember", {200: MemberView}, parameters=_MEMBER),
    "POST /v1/leader:transfer": Operation(
        "transferLeadership", {200: Leader}, body=optional(TransferBody), extra_errors=frozenset({404})
    ),
}
