"""Commands for alerts."""

from __future__ import annotations

from dataclasses import dataclass

from peercron.core.model.alerts import ChannelKind, ProblemReport


@dataclass(frozen=True, slots=True)
class SetChannel:
    """Create or change a channel; see `model.alerts.Channel`."""

    name: str
    kind: ChannelKind
    target: str = ""
    file: str = ""
    digest: str = ""
    quiet: str = ""
    timezone: str = ""


@dataclass(frozen=True, slots=True)
class DeleteChannel:
    """Delete a channel. Refused (conflict) if a job uses it, or if `RouteAlerts` routes alerts to it."""

    name: str


@dataclass(frozen=True, slots=True)
class RouteAlerts:
    """Choose the channels that get notices about nodes, queues and the cluster. Each job names its own channels."""

    channels: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class BeginMessage:
    """Mark the next message to a channel as being sent. Does nothing while an earlier message is being sent."""

    name: str
    #: Number of the last notice in the message. The message has all waiting notices up to this one.
    through: int


@dataclass(frozen=True, slots=True)
class RecordDelivery:
    """Record whether a message was sent to a channel."""

    name: str
    #: Number of the last notice in the message.
    through: int
    #: Why the message could not be sent. Empty: the message was sent.
    error: str = ""
    #: When the daily digest in the message was due. 0: the message has no daily digest.
    digest_ms: int = 0


@dataclass(frozen=True, slots=True)
class ReportProblems:
    """Report problems that are new, problems that are over, and open problems for which another notice is due."""

    reports: tuple[ProblemReport, ...]


@dataclass(frozen=True, slots=True)
class SilenceAlerts:
    """For some time, send no notices about jobs, nodes and queues whose names match a pattern."""

    pattern: str
    #: Duration of the silence. 0: end the silence now.
    for_ms: int
    why: str = ""


@dataclass(frozen=True, slots=True)
class RecordPing:
    """Record that the leader has sent an HTTP request to the job's `ping` URL after this run."""

    job_uid: str
    run_id: str
