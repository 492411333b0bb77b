"""Alerts: open problems, and the channels that send alerts about them."""

from typing import Annotated, Final, NotRequired, TypedDict

from peercron.core.model.alerts import ChannelKind, ProblemKind
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import Count, DurationOrSeconds, Instant, JsonObject, ValueOf, must_be, parsed_by
from peercron.formats.api.repairs import RepairView, Wording


class Alert(TypedDict):
    """An open problem.

    subject: key of the job or queue, or name of the node or cluster
    count: number of failures since the problem opened
    run: id of the last run, slot or flow that had the problem; empty if no run, slot or flow is involved
    last_line: the error line of that run; empty: there is none
    repair: missing: there is none
    covered_by: the subject of another problem that says it all; missing: there is none
    mild: this is error output that names no error, so it changes no verdict or exit code; missing: false
    told: channels that have been notified
    waiting: channels that will be notified soon
    """

    problem: ValueOf[ProblemKind]
    wording: NotRequired[Wording]
    subject: str
    since: Instant
    last: Instant
    count: Count
    run: str
    reason: str
    last_line: str
    repair: NotRequired[RepairView]
    covered_by: NotRequired[str]
    mild: NotRequired[bool]
    told: list[str]
    waiting: list[str]


class ProblemWithoutAlert(TypedDict):
    """A problem of /v1/problems that has no open alert, for example a slot of a flow that a later slot has passed.

    last_line: the error line of its run; empty: there is none
    recovered: true if a later slot has succeeded, but the work of these slots is undone
    repair: missing: there is none
    """

    problem: str
    wording: NotRequired[Wording]
    subject: str
    since: Instant
    last: Instant
    count: Count
    run: str
    reason: str
    last_line: str
    recovered: bool
    repair: NotRequired[RepairView]


class SilenceView(TypedDict):
    """A silence: until it ends, no alerts are sent about the jobs, nodes and queues that match its pattern.

    pattern: name of a job, node or queue; * stands for any text
    """

    pattern: str
    until: Instant
    why: str


class SilenceBody(JsonObject):
    """A silence to begin or to end.

    duration: how long the silence lasts; 0s ends it now; a longer silence of the same pattern stays as it is
    """

    pattern: str
    duration: DurationOrSeconds | None = "1h"
    why: str = ""


class SilenceSet(TypedDict):
    """A silence that has begun or ended.

    until: end of the silence; null: it has ended
    earlier_until: end of the silence that the pattern had before; missing: it had none
    """

    pattern: str
    until: Instant | None
    earlier_until: NotRequired[Instant]


class AlertList(TypedDict):
    """Open problems, the oldest first.

    without_alert: the other problems of the last day
    cluster: channels for problems of the cluster, its nodes and its queues
    outage_told: true if the cluster has no leader, and this node has sent an alert about that
    """

    alerts: list[Alert]
    without_alert: NotRequired[list[ProblemWithoutAlert]]
    cluster: list[str]
    silences: list[SilenceView]
    outage_told: bool


class ChannelNames(TypedDict):
    """Names of channels."""

    channels: list[str]


def _is_list_of_names(given: object) -> bool:
    return isinstance(given, list) and all(isinstance(name, str) for name in given)


class ChannelNamesBody(JsonObject):
    """Names of channels."""

    channels: Annotated[list[str], must_be("a list of names of channels", _is_list_of_names)]


class ChannelBody(JsonObject):
    """The settings of a channel.

    target: mail addresses separated by commas, a URL or a shell command
    file: absolute path of a file that contains the channel's secret (its URL, or a key); every node needs this file
    digest: time of day, like 07:00, at which a summary of the last day is sent
    quiet: quiet hours like 22:00-07:00; messages are held back until these hours end
    timezone: time zone of `digest` and `quiet`; empty: UTC
    token: {"file": …}, {"env": …} or {"credential": …} with ntfy's access token, or a robot's signing secret
    """

    kind: ChannelKind | None = ChannelKind.MAIL
    target: str = ""
    file: str = ""
    digest: str = ""
    quiet: str = ""
    timezone: str = ""
    token: Annotated[dict[str, str] | None, parsed_by(lambda given: given)] = None  # the route checks it


class ChannelView(TypedDict):
    """A channel.

    waiting: number of notices that are still to be sent
    failing_since: when sending began to fail; null if the last try succeeded, or nothing was sent yet
    dropped: number of notices that were dropped, because there were too many, or the channel failed or rejected them
    drop_reason: why an alert was last dropped; empty if none was since the channel was last set
    token: where each node reads the access token of ntfy, or the signing secret of a robot; null if there is none
    """

    name: str
    kind: ValueOf[ChannelKind]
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
    drop_reason: str
    token: dict[str, str] | None


class ChannelList(TypedDict):
    """Channels in order of name."""

    channels: list[ChannelView]


class ChannelDeleted(TypedDict):
    """The name of the channel that was deleted."""

    deleted: str


class ChannelTested(TypedDict):
    """The result of a test message.

    node: the node that tried to send the message
    answer: the receiver's response
    """

    channel: str
    node: str
    sent: bool
    answer: str


_CHANNEL: Final = "/v1/channels/{name}"
LIST_ALERTS: Final = Endpoint[NoQuery, AlertList](
    "listAlerts", "GET", "/v1/alerts", Scope.READ, Access.LIST, reads=Reads.ONCE
)
SILENCE: Final = Endpoint[SilenceBody, SilenceSet](
    "silenceAlerts", "POST", "/v1/alerts:silence", Scope.RUN, Access.BODY
)
ROUTE: Final = Endpoint[ChannelNamesBody, ChannelNames](
    "routeAlerts", "PUT", "/v1/alerts/cluster", Scope.ADMIN, Access.CLUSTER
)
LIST_CHANNELS: Final = Endpoint[NoQuery, ChannelList](
    "listChannels", "GET", "/v1/channels", Scope.READ, Access.LIST, reads=Reads.ONCE
)
PUT_CHANNEL: Final = Endpoint[ChannelBody, ChannelView](
    "setChannel", "PUT", _CHANNEL, Scope.ADMIN, Access.CLUSTER, headers=("If-Match", "If-None-Match")
)
DELETE_CHANNEL: Final = Endpoint[NoQuery, ChannelDeleted](
    "deleteChannel", "DELETE", _CHANNEL, Scope.ADMIN, Access.CLUSTER
)
TEST_CHANNEL: Final = Endpoint[NoQuery, ChannelTested](
    "testChannel", "POST", f"{_CHANNEL}:test", Scope.ADMIN, Access.CLUSTER
)
