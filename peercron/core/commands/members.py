"""Commands for members: sessions, invitations and draining."""

from __future__ import annotations

from dataclasses import dataclass

from peercron.core.model.members import MemberInfo, Role


@dataclass(frozen=True, slots=True)
class OpenSession:
    """Open a new session of a node. Everything that the node held in earlier sessions is released."""

    info: MemberInfo
    #: Number of the session, larger than the numbers of all earlier sessions of the node.
    session: int


@dataclass(frozen=True, slots=True)
class ExpireSession:
    """End a session, because the member has not renewed it in time, or because the member stops.

    The member's live attempts are lost. Their runs are retried if the policies of the jobs allow this.
    """

    member: str  # the `MemberInfo.id` of the member
    session: int


@dataclass(frozen=True, slots=True)
class Invite:
    """Let the node at this address join. A second invitation for the same address replaces the first."""

    address: str
    role: Role = Role.VOTER
    #: Name that the node must have. Empty: any name.
    name: str = ""


@dataclass(frozen=True, slots=True)
class Uninvite:
    """Withdraw an invitation."""

    address: str


@dataclass(frozen=True, slots=True)
class DrainMember:
    """Give a member no new work. Its running attempts continue."""

    member: str  # the `Seat.id` of the member
    #: False: undrain the member, so that it gets work again.
    drained: bool = True
