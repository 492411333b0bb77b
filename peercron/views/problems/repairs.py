"""Repairs as data. A terminal prints the command of a repair, and a page draws a button from its fields."""

from __future__ import annotations

from dataclasses import asdict, field
from shlex import quote
from typing import TYPE_CHECKING, ClassVar, Self, cast

from peercron.core.cluster_state import ClusterState
from peercron.core.names import short_name
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.first_use import dataclass
from peercron.system.service_steps import RESTART, ServiceStep, steps_of

if TYPE_CHECKING:
    from peercron.formats.api.repairs import RepairKind, RepairView


def _command(*words: str) -> str:
    return " ".join(["peercron", *(quote(word) for word in words if word)])


@dataclass(frozen=True, slots=True)
class _Noted:
    #: What a person must know before the request. See `with_note`.
    note: str = field(default="", kw_only=True)


@dataclass(frozen=True, slots=True)
class RetryRun(_Noted):
    """Run one slot again. `alone`: without the jobs after it, because the failed run was started so."""

    kind: ClassVar[RepairKind] = "retry_run"
    job: str
    run: str
    alone: bool = False

    @property
    def command(self) -> str:
        return _command("run", "retry", self.run, "--alone" * self.alone)


@dataclass(frozen=True, slots=True)
class RetryFailedParts(_Noted):
    """Run only those shards again that have not succeeded."""

    kind: ClassVar[RepairKind] = "retry_failed_parts"
    job: str
    run: str
    alone: bool = False

    @property
    def command(self) -> str:
        return _command("run", "retry", self.run, "--failed", "--alone" * self.alone)


@dataclass(frozen=True, slots=True)
class RetryFlow(_Noted):
    """Run the steps of a flow again that have not succeeded. `job` has begun the flow."""

    kind: ClassVar[RepairKind] = "retry_flow"
    job: str
    flow: str
    other_namespaces: tuple[str, ...] = ()
    #: True: the job has further unrepaired flows, and the command retries them too.
    all: bool = False

    @property
    def command(self) -> str:
        return _command("flow", "retry", *([short_name(self.job), "--all"] if self.all else [self.flow]))


@dataclass(frozen=True, slots=True)
class Backfill(_Noted):
    """Run the slots of a range that have not succeeded. Both ends are RFC 3339."""

    kind: ClassVar[RepairKind] = "backfill"
    job: str
    first_slot: str
    last_slot: str

    @property
    def command(self) -> str:
        return _command("job", "backfill", short_name(self.job), "--from", self.first_slot, "--to", self.last_slot)


@dataclass(frozen=True, slots=True)
class RunJob(_Noted):
    """Start a new run, because the cluster has forgotten the slot that failed."""

    kind: ClassVar[RepairKind] = "run_job"
    job: str

    @property
    def command(self) -> str:
        return _command("job", "run", short_name(self.job))


@dataclass(frozen=True, slots=True)
class ReplayQueue(_Noted):
    """Move the dead letters of a queue back into it."""

    kind: ClassVar[RepairKind] = "replay_queue"
    queue: str
    job: str = ""

    @property
    def command(self) -> str:
        return _command("queue", "replay", short_name(self.queue))


@dataclass(frozen=True, slots=True)
class MoveCalls(_Noted):
    """Hand the calls of a queue without a job to another job."""

    kind: ClassVar[RepairKind] = "move_calls"
    queue: str
    job: str

    @property
    def command(self) -> str:
        return _command("queue", "move", short_name(self.queue), short_name(self.job))


@dataclass(frozen=True, slots=True)
class ConfirmDown(_Noted):
    """Give up the disconnected attempts of a host that is off, so that their runs go on."""

    kind: ClassVar[RepairKind] = "confirm_down"
    node: str
    node_kind: str

    @classmethod
    def of(cls, state: ClusterState, node_id: str) -> Self:
        return cls(name_of(state, node_id), "worker" if node_id in state.workers else "member")

    @property
    def command(self) -> str:
        return _command(self.node_kind, "confirm-down", self.node)


@dataclass(frozen=True, slots=True)
class RestoreRevision(_Noted):
    """Undo an edit of a job. This removes a cause; another repair then does the work."""

    kind: ClassVar[RepairKind] = "restore_revision"
    job: str
    revision_number: int

    @property
    def command(self) -> str:
        return _command("job", "rollback", short_name(self.job), str(self.revision_number))


@dataclass(frozen=True, slots=True)
class Rewind(_Noted):
    """Take the cluster's time back to that of the clocks."""

    kind: ClassVar[RepairKind] = "rewind"

    @property
    def command(self) -> str:
        return _command("rewind")


@dataclass(frozen=True, slots=True)
class ReplaceMember(_Noted):
    """Remove a member, so that it can join again without its data. That needs work on its host, so it has no button."""

    kind: ClassVar[RepairKind] = "replace_member"
    node: str

    @property
    def command(self) -> str:
        return _command("member", "remove", self.node)


@dataclass(frozen=True, slots=True)
class Look(_Noted):
    """No request repairs the problem, so a person must look. The first field that is set says where."""

    kind: ClassVar[RepairKind] = "look"
    run: str = ""
    flow: str = ""
    queue: str = ""
    job: str = ""
    group: str = ""
    #: A member that is offline.
    node: str = ""
    #: True: look at the faulty workers of the group, and not at the lost ones.
    faulty: bool = False

    @property
    def command(self) -> str:
        if self.run or self.flow:
            return _command("run" if self.run else "flow", "show", self.run or self.flow)
        if self.queue:
            return _command("queue", "peek", short_name(self.queue))
        if self.job:
            return _command("job", "explain", short_name(self.job))
        if self.group:
            return _command("worker", "list", "--group", self.group, "--state", "faulty" if self.faulty else "lost")
        if self.node:
            remove = _command("member", "remove", self.node)
            # The cluster does not know what starts a node: systemd, a container, an application or a person.
            return f"{_command('member', 'list')}    # start {self.node} again; if it is gone for good: {remove}"
        return _command("doctor")


@dataclass(frozen=True, slots=True)
class AskAdministrator(_Noted):
    """The reader sees only some namespaces, and can neither repair the cluster nor ask its doctor."""

    kind: ClassVar[RepairKind] = "look"

    @property
    def command(self) -> str:
        return _command("status")


SuggestedRepair = (
    RetryRun
    | RetryFailedParts
    | RetryFlow
    | Backfill
    | RunJob
    | ReplayQueue
    | MoveCalls
    | ConfirmDown
    | RestoreRevision
    | Rewind
    | ReplaceMember
    | Look
    | AskAdministrator
)


def repair_view(repair: SuggestedRepair) -> RepairView:
    """Return a repair as JSON.

    >>> repair_view(RetryFailedParts("default/patch", "7/m9"))["command"]
    'peercron run retry 7/m9 --failed'
    """
    fields = {name: list(each) if isinstance(each, tuple) else each for name, each in asdict(repair).items() if each}
    note = {"note": str(repair.note)} if repair.note else {}
    return cast("RepairView", {"kind": repair.kind, "command": repair.command, **fields, **note})


def steps_of_repair(repair: SuggestedRepair | None) -> tuple[ServiceStep, ...]:
    """Return what the command and the note of a repair ask of a service."""
    if repair is None:
        return ()
    return steps_of(RESTART if isinstance(repair, Look) and repair.node else None, repair.note)
