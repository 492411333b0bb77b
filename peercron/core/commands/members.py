"""Commands for members: sessions, invitations and draining."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Bound, Command, command
from peercron.core.limits import ADDRESS_LENGTH_MAX
from peercron.core.model.members import MemberInfo, Role
from peercron.core.stored_format import since


@command("open", since=1)
class OpenSession(Command):
    """Open a new session of a node. It takes over the attempts in `adopt`, and nothing else of earlier sessions."""

    info: MemberInfo
    #: Number of the session, larger than the numbers of all earlier sessions of the node.
    session: int
    #: (run id, token) of every attempt that the node holds: running, being ended, or ended and not reported yet.
    adopt: tuple[tuple[str, int], ...] = since(4, default=())


@command("expire", since=1)
class ExpireSession(Command):
    """End a session, because the member has not renewed it in time, or because the member stops.

    Its attempts with a `lost_after` are disconnected. The others are lost, and their runs are retried if the policies
    of the jobs allow this.
    """

    member: str  # the `MemberInfo.id` of the member
    session: int


@command("stop_session", since=4)
class StopSession(Command):
    """Mark an open session as stopping, so that it gets no new runs. The mark lasts until the session ends."""

    member: str  # the `MemberInfo.id` of the member
    session: int


@command("suspect_session", since=4)
class SuspectSession(Command):
    """Mark an open session as suspect, because the leader cannot reach its node. New runs prefer other members."""

    member: str  # the `MemberInfo.id` of the member
    session: int
    #: False: the node answers again.
    suspect: bool = True


@command("set_processes", since=4)
class SetProcesses(Command):
    """Store how many processes of an application are attached to a node. The number lasts until the session ends."""

    member: str  # the `MemberInfo.id` of the member or worker
    session: int
    processes: int


@command("report_code", since=8)
class ReportCode(Command):
    """Store which versions of its modules a node has imported. It no longer counts as lacking any class."""

    member: str  # the `MemberInfo.id` of the member or worker
    #: Pairs of (owner of the module's jobs, digest of the module).
    modules: tuple[tuple[str, str], ...]
    #: The owners whose version now counts as the newest one.
    deployed: tuple[str, ...]


@command("confirm_down", since=4)
class ConfirmDown(Command):
    """Lose the member's disconnected attempts at once, because a person knows that their host is off."""

    member: str  # the `MemberInfo.id` of the member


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
