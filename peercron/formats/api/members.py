"""Members of the cluster: list, invite, remove and drain them, and transfer leadership."""

from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict, final

from msgspec import Meta

from peercron.core.model.members import Role
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Content, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import NAME, Count, Instant, JsonObject, ValueOf, must_be, parsed_by
from peercron.formats.api.parameters import text
from peercron.system.net.address import NAME_PATTERN, is_unspecified, join_address, split_address

MemberState = Literal["leader", "follower", "learner", "connected", "up", "unreachable", "halted", "removed", "invited"]


@final
class MemberView(TypedDict):
    """A member or an invited node. Unknown values are null or missing.

    id: null if the node has not joined yet
    http: address of its HTTP server
    dc: its data centre
    state: `connected` means reachable, but of unknown health; `up` is the state of the answering node while there is no
        leader; `removed` means that the node is no longer a member, but may still run attempts
    drained: true if it gets no new work
    stopping: true if it is about to stop, and gets no new work
    suspect: true if the leader cannot reach it although its session is open; new runs prefer other members
    diverged: true if its state differs from that of the majority; only in the status, and missing otherwise
    session: number of the member's session; each new session has a larger number
    applied: index of the last log entry that the member has confirmed
    behind: number of committed log entries that the member has not confirmed yet
    silent_ms: time since the last message of an unreachable member; null: it is reachable
    rtt_ms: round-trip time
    clock_ms: its wall clock minus the leader's
    running: number of its live attempts
    disconnected: how many of them are disconnected: their session has ended, but they may still run
    runs_max: maximum number of its live attempts
    level: the newest feature level that its version supports
    disk_used_bytes: used space on the disk of its data directory, as `df` counts it
    disk_free_bytes: the space that it may still use there
    open: true if its session is open
    since: when its session was opened
    expired_at: when its session expired
    """

    name: str
    id: str | None
    address: str
    role: ValueOf[Role]
    state: NotRequired[MemberState]
    http: NotRequired[str | None]
    dc: NotRequired[str]
    tags: NotRequired[dict[str, str]]
    drained: NotRequired[bool]
    stopping: NotRequired[bool]
    suspect: NotRequired[bool]
    diverged: NotRequired[bool]
    session: NotRequired[Count | None]
    session_open: NotRequired[bool]
    applied: NotRequired[Count | None]
    behind: NotRequired[Count | None]
    silent_ms: NotRequired[Count | None]
    rtt_ms: NotRequired[float | None]
    clock_ms: NotRequired[int | None]
    running: NotRequired[Count]
    disconnected: NotRequired[Count]
    runs_max: NotRequired[Count]
    version: NotRequired[str | None]
    level: NotRequired[Count | None]
    disk_used_bytes: NotRequired[Count]
    disk_free_bytes: NotRequired[Count]
    open: NotRequired[bool]
    since: NotRequired[Instant]
    expired_at: NotRequired[Instant | None]


class MemberList(TypedDict):
    """The members of the cluster."""

    members: list[MemberView]


_PORT: Final = "([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])"


def _address(given: Any) -> str:
    if not isinstance(given, str):
        raise ValueError("must be HOST:PORT")  # noqa: TRY004 - the message is for the user
    host, port = split_address(given)
    if is_unspecified(host):
        raise ValueError(f"{join_address(host, port)} is not reachable; must be the address that the other nodes use")
    return join_address(host, port)


_Role = Annotated[
    Literal["voter", "witness"], must_be("one of voter, witness", lambda role: role in ("voter", "witness"))
]


def _name(given: Any) -> str:
    if not isinstance(given, str) or (given and not NAME_PATTERN.fullmatch(given)):
        raise ValueError(
            "must have at most 128 ASCII letters, digits, '.', '-' or '_', and start with a letter or digit"
        )
    return given


#: The name, id or address of a member in a request.
MemberName = Annotated[str, must_be("the name of a member", lambda given: isinstance(given, str))]


class InviteBody(JsonObject):
    """The node to invite.

    address: HOST:PORT, as the other nodes reach it
    name: empty if the node chooses its name
    """

    address: Annotated[str, Meta(pattern=rf"^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9_.-]+):{_PORT}$"), parsed_by(_address)]
    role: _Role | None = "voter"
    name: Annotated[str, Meta(pattern=f"^({NAME})?$"), parsed_by(_name)] | None = ""


@final
class Invited(TypedDict):
    """An invited node.

    command: the command that starts the node on its host
    """

    name: str
    id: None
    address: str
    role: ValueOf[Role]
    state: Literal["invited"]
    command: str


class Handover(TypedDict):
    """How far a member has handed over what only it has. The numbers are null if the state is `unknown`.

    state: `done`: other members have everything; `copying`: ask again; `blocked`: no other member can take the rest;
        `unknown`: the member cannot be asked
    outputs: number of outputs of ended attempts that no other undrained member has yet
    runs: the same for the runs of the history
    audit_entries: the same for the entries of the audit log
    detail: the same as a sentence; empty if the state is `done`
    """

    name: str
    state: Literal["done", "copying", "blocked", "unknown"]
    outputs: Count | None
    runs: Count | None
    audit_entries: Count | None
    detail: str


@final
class MemberRemoved(TypedDict):
    """The member that was removed.

    handover: what only this member had just before its removal
    """

    removed: str
    id: str
    address: str | None
    handover: NotRequired[Handover]


@final
class Uninvited(TypedDict):
    """The address whose invitation was withdrawn."""

    uninvited: str


class ConfirmedDown(TypedDict):
    """A member whose host is confirmed to be off.

    lost: number of disconnected attempts that now count as lost
    """

    name: str
    lost: Count


class TransferBody(JsonObject):
    """The new leader.

    to: name of a member; null: another voter that has the whole log
    """

    to: MemberName | None = None


class Leader(TypedDict):
    """The current leader, as far as the answering node knows."""

    leader: str | None


_MEMBER: Final = {"name": text("name, id or address of a member", minLength=1)}
#: Path of one member. `name` can be an address, so it may contain a colon. The pattern excludes the endings of actions,
#: because those paths belong to other routes.
_PATH: Final = "/v1/members/{name:[^/]+(?<!:drain)(?<!:undrain)(?<!:confirm-down)(?<!:hand-over)}"
LIST: Final = Endpoint[NoQuery, MemberList](
    "listMembers", "GET", "/v1/members", Scope.READ, Access.CLUSTER, reads=Reads.BLOCKING
)
ADD: Final = Endpoint[InviteBody, MemberView | Invited](
    "addMember",
    "POST",
    "/v1/members",
    Scope.ADMIN,
    Access.CLUSTER,
    responses={200: Content(MemberView | Invited), 201: Content(Invited)},
)
REMOVE: Final = Endpoint[NoQuery, MemberRemoved | Uninvited](
    "removeMember", "DELETE", _PATH, Scope.ADMIN, Access.CLUSTER, path_parameters=_MEMBER
)
DRAIN: Final = Endpoint[NoQuery, MemberView](
    "drainMember", "POST", "/v1/members/{name}:drain", Scope.ADMIN, Access.CLUSTER, path_parameters=_MEMBER
)
UNDRAIN: Final = Endpoint[NoQuery, MemberView](
    "undrainMember", "POST", "/v1/members/{name}:undrain", Scope.ADMIN, Access.CLUSTER, path_parameters=_MEMBER
)
HAND_OVER: Final = Endpoint[NoQuery, Handover](
    "handOverMember", "POST", "/v1/members/{name}:hand-over", Scope.ADMIN, Access.CLUSTER, path_parameters=_MEMBER
)
CONFIRM_DOWN: Final = Endpoint[NoQuery, ConfirmedDown](
    "confirmMemberDown", "POST", "/v1/members/{name}:confirm-down", Scope.ADMIN, Access.CLUSTER, path_parameters=_MEMBER
)
TRANSFER: Final = Endpoint[TransferBody, Leader](
    "transferLeadership", "POST", "/v1/leader:transfer", Scope.ADMIN, Access.CLUSTER, extra_errors=(404,)
)
