"""Routes of alerts: open problems, and the channels that send alerts about them."""

from __future__ import annotations

import re
from collections.abc import Container
from typing import Any, Final

from aiohttp import web

from peercron.alerts.mail import invalid_address
from peercron.alerts.message import example
from peercron.alerts.senders import NotSent, send
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import DeleteChannel, RouteAlerts, SetChannel, SilenceAlerts
from peercron.core.model.alerts import Channel, ChannelKind, NoticeKind, Problem, ProblemKind
from peercron.core.model.tokens import Scope
from peercron.core.reasons import words
from peercron.core.schedule.zones import similar_zone, zone_named
from peercron.core.views.json_rows import instant
from peercron.errors import Refused
from peercron.http.body_fields import read_fields
from peercron.http.commit import commit
from peercron.http.interfaces import BACKGROUND, CLOCK, node_of
from peercron.http.request_parameters import READ_PARAMETERS, Route, fresh_state
from peercron.http.response import json_response

#: Kinds of channels whose address is a secret. The address must stay in a file on the nodes.
SECRET_KINDS: Final = frozenset({ChannelKind.SLACK, ChannelKind.TEAMS, ChannelKind.DISCORD})
#: Kinds of channels that need a target in the request. Other kinds read their target from a file or use a default.
TARGET_KINDS: Final = frozenset({ChannelKind.MAIL, ChannelKind.WEBHOOK, ChannelKind.COMMAND})

#: Duration of a silence if the request does not give one.
SILENCE_MS: Final = 3_600_000
#: The beginning of a URL with a password.
_PASSWORD: Final = re.compile(r"https?://[^/@]*:[^/@]*@", re.IGNORECASE)
_URL: Final = re.compile(r"https?://[^/\s]+\S*$", re.IGNORECASE)


async def list_alerts(request: web.Request) -> web.Response:
    """List the open problems, the oldest first, and the silences."""
    state, now_ms = await fresh_state(request), request.app[CLOCK].wall_ms()
    rows = sorted(state.problems.values(), key=lambda problem: problem.since_ms)
    untold = {
        (name, notice.problem.kind, notice.problem.subject)
        for name, waiting in state.notices.items()
        for notice in waiting.values()
        if notice.kind is NoticeKind.OPENED
    }
    silences = [
        {"pattern": pattern, "until": instant(silence.until_ms), "why": silence.why}
        for pattern, silence in state.silences.items()
        if silence.until_ms > now_ms
    ]
    return json_response(
        {
            "alerts": [_problem_view(row, untold) for row in rows],
            "cluster": list(state.cluster_alerts),
            "silences": silences,
            "outage_told": bool(request.app[BACKGROUND].outage_alerts.told),
        }
    )


async def silence_alerts(request: web.Request) -> web.Response:
    """Send no alerts about some jobs, nodes and queues for a while.

    `pattern` selects them by name; * stands for any text. A `duration` of 0s ends the silence.
    """
    fields = await read_fields(request, "pattern", "duration", "why")
    pattern, why = fields.text("pattern"), fields.text("why", "")
    for_ms = fields.duration_ms("duration", SILENCE_MS)
    fields.check()
    done = await commit(request, SilenceAlerts(pattern, for_ms, why))
    return json_response({"pattern": pattern, "until": instant(int(done.value or 0) or None)})


async def route_alerts(request: web.Request) -> web.Response:
    """Choose the channels that get alerts about the cluster itself, such as lost nodes."""
    fields = await read_fields(request, "channels")
    names = fields.values.get("channels")
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        fields.reject("channels", "must be a list of names of channels", None)
    fields.check()
    await commit(request, RouteAlerts(tuple(names or ())))
    return json_response({"channels": list(node_of(request).state.cluster_alerts)})


async def list_channels(request: web.Request) -> web.Response:
    """List the channels, and whether they work."""
    state = await fresh_state(request)
    return json_response({"channels": [_channel_view(state, name) for name in sorted(state.channels)]})


async def put_channel(request: web.Request) -> web.Response:
    """Create a channel or replace its settings.

    Do not send a secret URL or key: put it into a file on each node, and send the path of this file as `file`.
    """
    fields = await read_fields(request, "kind", "target", "file", "digest", "quiet", "timezone")
    kind = fields.choice("kind", ChannelKind, ChannelKind.MAIL)
    target, file = fields.text("target", ""), fields.text("file", "")
    if kind in SECRET_KINDS and target:
        fields.reject(
            "target",
            f"must be empty with {kind}: the URL is a secret, so put it into a file on each node, and set `file`",
            None,
        )
    elif kind in TARGET_KINDS and not target:
        fields.reject("target", "required: mail addresses, a URL or a command", None)
    elif target and (flaw := _flaw_of_target(kind, target)):
        fields.reject("target", flaw, None)
    if kind is ChannelKind.PAGERDUTY and not file:
        fields.reject("file", "required: the path of a file with the integration key", None)
    elif file and not file.startswith("/"):
        fields.reject("file", f"{file!r:.80}: must be an absolute path, because each node reads the file", None)
    digest, quiet, timezone = fields.text("digest", ""), fields.text("quiet", ""), fields.text("timezone", "")
    if timezone and zone_named(timezone) is None:
        similar = similar_zone(timezone)
        hint = f"; did you mean {similar}?" if similar else ""
        fields.reject("timezone", f"there is no time zone {timezone!r:.80}{hint}", None)
    fields.check()
    name = request.match_info["name"]
    await commit(request, SetChannel(name, kind, target, file, digest, quiet, timezone))
    return json_response(_channel_view(node_of(request).state, name))


async def delete_channel(request: web.Request) -> web.Response:
    """Delete a channel. Refused while a job or the cluster uses it."""
    name = request.match_info["name"]
    await commit(request, DeleteChannel(name))
    return json_response({"deleted": name})


async def test_channel(request: web.Request) -> web.Response:
    """Send a test message from this node, and return the answer of the mail server, web service or command."""
    node, name = node_of(request), request.match_info["name"]
    channel = (await fresh_state(request)).channels.get(name)
    if channel is None:
        raise Refused("not_found", f"there is no channel {name}")
    message = example(node.settings.cluster, name, request.app[CLOCK].wall_ms())
    try:
        answer, sent = await send(request.app[BACKGROUND].outbox, channel, message), True
    except NotSent as error:
        answer, sent = str(error), False
    return json_response({"channel": name, "node": node.name, "sent": sent, "answer": answer})


def _flaw_of_target(kind: ChannelKind, target: str) -> str:
    """Return what is wrong with a channel's target (mail addresses or a URL), or "" if the target is valid."""
    if kind is ChannelKind.MAIL:
        wrong = invalid_address(target)
        return f"{wrong!r:.80} is not an address like ops@example.org" if wrong is not None else ""
    if kind is not ChannelKind.COMMAND:
        if not _URL.match(target):
            return f"must be a URL that begins with http:// or https://, not {target!r:.80}"
        if _PASSWORD.match(target):
            return "must not have a password, because everyone with read access can see it"
    return ""


def _problem_view(problem: Problem, untold: Container[tuple[str, ProblemKind, str]]) -> dict[str, Any]:
    waiting = [name for name in problem.told if (name, problem.kind, problem.subject) in untold]
    return {
        "problem": problem.kind.value,
        "subject": problem.subject,
        "since": instant(problem.since_ms),
        "last": instant(problem.last_ms),
        "count": problem.count,
        "run": problem.run_id,
        "reason": words(problem.reason),
        "told": [name for name in problem.told if name not in waiting],
        "waiting": waiting,
    }


def _channel_view(state: ClusterState, name: str) -> dict[str, Any]:
    channel: Channel = state.channels[name]
    return {
        "name": name,
        "kind": channel.kind.value,
        "target": channel.target,
        "file": channel.file,
        "digest": channel.digest,
        "quiet": channel.quiet,
        "timezone": channel.timezone,
        "waiting": len(state.notices.get(name, {})),
        "sent_at": instant(channel.sent_ms or None),
        "failing_since": instant(channel.failing_since_ms or None),
        "error": channel.error,
        "dropped": channel.dropped,
    }


ROUTES = (
    Route("GET", "/v1/alerts", list_alerts, Scope.READ, READ_PARAMETERS),
    Route("POST", "/v1/alerts:silence", silence_alerts, Scope.JOBS),
    Route("PUT", "/v1/alerts/cluster", route_alerts, Scope.ADMIN),
    Route("GET", "/v1/channels", list_channels, Scope.READ, READ_PARAMETERS),
    Route("PUT", "/v1/channels/{name}", put_channel, Scope.ADMIN),
    Route("DELETE", "/v1/channels/{name}", delete_channel, Scope.ADMIN),
    Route("POST", "/v1/channels/{name}:test", test_channel, Scope.ADMIN),
)
