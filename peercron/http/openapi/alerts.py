"""Alerts: open problems, and the channels that send alerts about them."""

from __future__ import annotations

from typing import Final

from peercron.api.field_types import Count, DurationOrSeconds, Instant, JsonObject
from peercron.core.model.alerts import ChannelKind, ProblemKind
from peercron.http.openapi.operation import Operation


class Alert(JsonObject):
    """An open problem.

    subject: key of the job or queue, or name of the node or cluster
    count: number of failures since the problem opened
    run: id of the last run, slot or flow that had the problem; empty if no run, slot or flow is involved
    told: channels that have been notified
    waiting: channels that will be notified soon
    """

    problem: ProblemKind
    subject: str
    since: Instant
    last: Instant
    count: Count
    run: str
    reason: str
    told: list[str]
    waiting: list[str]


class SilenceView(JsonObject):
    """A silence: until it ends, no alerts are sent about the jobs, nodes and queues that match its pattern.

    pattern: name of a job, node or queue; * stands for any text
    """

    pattern: str
    until: Instant
    why: str


class SilenceBody(JsonObject):
    """A silence to begin or to end.

    duration: how long the silence lasts; 0s ends it now
    """

    pattern: str
    duration: DurationOrSeconds | None = "1h"
    why: str = ""


class SilenceSet(JsonObject):
    """A silence that has begun or ended.

    until: end of the silence; null: it has ended
    """

    pattern: str
    until: Instant | None


class AlertList(JsonObject):
    """Open problems, the oldest first.

    cluster: channels for problems of the cluster, its nodes and its queues
    outage_told: true if the cluster has no leader, and this node has sent an alert about that
    """

    alerts: list[Alert]
    cluster: list[str]
    silences: list[SilenceView]
    outage_told: bool


class ChannelNames(JsonObject):
    """Names of channels."""

    channels: list[str]


class ChannelBody(JsonObject):
    """The settings of a channel.

    target: mail addresses separated by commas, a URL or a shell command
    file: absolute path of a file that contains the channel's secret (its URL, or a key); every node needs this file
    digest: time of day, like 07:00, at which a summary of the last day is sent
    quiet: quiet hours like 22:00-07:00; messages are held back until these hours end
    timezone: time zone of `digest` and `quiet`; empty: UTC
    """

    kind: ChannelKind
    target: str = ""
    file: str = ""
    digest: str = ""
    quiet: str = ""
    timezone: str = ""


class ChannelView(JsonObject):
    """A channel.

    waiting: number of notices that are still to be sent
    failing_since: when sending began to fail; null if the last try succeeded, or nothing was sent yet
    dropped: number of notices that were dropped, because there were too many or the channel failed for too long
    """

    name: str
    kind: ChannelKind
    target: str
    file: str
    digest: str
    quiet: str
    timezone: str
    waiting: Count
    sent_at: Instant | None
    failing_since: Instant | None
    error: str
    dropped: Count


class ChannelList(JsonObject):
    """Channels in order of name."""

    channels: list[ChannelView]


class ChannelDeleted(JsonObject):
    """The name of the channel that was deleted."""

    deleted: str


class ChannelTested(JsonObject):
    """The result of a test message.

    node: the node that tried to send the message
    answer: the receiver's response
    """

    channel: str
    node: str
    sent: bool
    answer: str


OPERATIONS: Final = {
    "GET /v1/alerts": Operation("listAlerts", {200: AlertList}),
    "POST /v1/alerts:silence": Operation("silenceAlerts", {200: SilenceSet}, body=SilenceBody),
    "PUT /v1/alerts/cluster": Operation("routeAlerts", {200: ChannelNames}, body=ChannelNames),
    "GET /v1/channels": Operation("listChannels", {200: ChannelList}),
    "PUT /v1/channels/{name}": Operation("setChannel", {200: ChannelView}, body=ChannelBody),
    "DELETE /v1/channels/{name}": Operation("deleteChannel", {200: ChannelDeleted}),
    "POST /v1/channels/{name}:test": Operation("testChannel", {200: ChannelTested}),
}
