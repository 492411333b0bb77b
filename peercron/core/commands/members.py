"""Commands for members: sessions, invitations and draining."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Bound, Command, command
from peercron.core.limits import ADDRESS_LENGTH_MAX
from peercron.core.model.members import MemberInfo, Role


@command("open", since=1)
class OpenSession(Command):
    """Open a new session of a node. Everything that the node held in earlier sessions is released."""

    info: MemberInfo
    #: Number of the session, larger than the numbers of all earlier sessions of the node.
    session: int


@command("expire", since=1)
class ExpireSession(Command):
    """End a session, because the member has not renewed it in time, or because the member stops.

    The member's live attempts are lost. Their runs are retried if the policies of the jobs allow this.
    """

    member: str  # the `MemberInfo.id` of the member
    session: int


@command("invite", since=1, bounds={"address": Bound(ADDRESS_LENGTH_MAX), "name": NAME})
class Invite(Command):
    """Let the node at this address join. A second invitation for the same address replaces the first."""

    address: str
    role: Role = Role.VOTER
    #: Name that the node must have. Empty: any name.
    name: str = ""


@command("uninvite", since=1)
class Uninvite(Command):
    """Withdraw an invitation."""

    address: str


@command("drain", since=1)
class DrainMember(Command):
    """Give a member no new work. Its running attempts continue."""

    member: str  # the `Seat.id` of the member
    #: False: undrain the member, so that it gets work again.
    drained: bool = True
