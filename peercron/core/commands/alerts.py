"""Commands for alerts."""

from __future__ import annotations

from peercron.core.commands.declaration import KEY, NAME, Bound, Command, command
from peercron.core.limits import CHANNEL_TARGET_LENGTH_MAX, CHANNELS_MAX, NAME_LENGTH_MAX, REASON_LENGTH_MAX
from peercron.core.model.alerts import ChannelKind, PingSignal, ProblemReport
from peercron.core.model.task_kinds import Reference
from peercron.core.stored_format import since


@command(
    "set_channel",
    since=3,
    bounds={
        "name": NAME,
        "target": Bound(CHANNEL_TARGET_LENGTH_MAX),
        "file": Bound(CHANNEL_TARGET_LENGTH_MAX),
        "digest": NAME,
        "quiet": NAME,
        "timezone": NAME,
    },
)
class SetChannel(Command):
    """Create or change a channel; see `model.alerts.Channel`."""

    name: str
    kind: ChannelKind
    target: str = ""
    file: str = ""
    digest: str = ""
    quiet: str = ""
    timezone: str = ""
    token: Reference | None = since(4, default=None)
    #: Refuse the command (conflict) unless the channel exists (True) or is new (False). None: do not check.
    if_exists: bool | None = since(4, default=None)


@command("delete_channel", since=3)
class DeleteChannel(Command):
    """Delete a channel. Refused (conflict) if a job uses it, or if `RouteAlerts` routes alerts to it."""

    name: str


@command("route_alerts", since=3, bounds={"channels": Bound(CHANNELS_MAX * NAME_LENGTH_MAX)})
class RouteAlerts(Command):
    """Choose the channels that get notices about nodes, queues and the cluster. Each job names its own channels."""

    channels: tuple[str, ...]


@command("begin_message", since=3)
class BeginMessage(Command):
    """Mark the next message to a channel as being sent. Does nothing while an earlier message is being sent."""

    name: str
    #: Number of the last notice in the message. The message has all waiting notices up to this one.
    through: int


@command("record_delivery", since=3)
class RecordDelivery(Command):
    """Record whether a message was sent to a channel."""

    name: str
    #: Number of the last notice in the message.
    through: int
    #: Why the message could not be sent. Empty: the message was sent.
    error: str = ""
    #: When the daily digest in the message was due. 0: the message has no daily digest.
    digest_ms: int = 0
    #: The answer with which the receiver has refused the message, or parts of it, for good. `error` is then empty.
    rejection: str = since(4, default="")
    #: Numbers of the notices in these parts.
    rejected: tuple[int, ...] = since(4, default=())


@command("problems", since=3)
class ReportProblems(Command):
    """Report problems that are new, problems that are over, and open problems for which another notice is due."""

    reports: tuple[ProblemReport, ...]


@command("silence", since=3, bounds={"pattern": KEY, "why": Bound(REASON_LENGTH_MAX)})
class SilenceAlerts(Command):
    """For some time, send no notices about jobs, nodes and queues whose names match a pattern."""

    pattern: str
    #: Duration of the silence. 0: end the silence now.
    for_ms: int
    why: str = ""


@command("record_ping", since=3)
class RecordPing(Command):
    """Record that the leader has sent an HTTP request to the job's `ping` URL for this run."""

    job_uid: str
    run_id: str
    #: None: the request has reported a success.
    signal: PingSignal | None = since(4, default=None)
