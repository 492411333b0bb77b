"""Routes of alerts: open problems, and the channels that send alerts about them."""

from __future__ import annotations

from collections.abc import Container

from aiohttp import web

from peercron import errors
from peercron.access.rights import need_of_silence
from peercron.access.sight import sight_of
from peercron.alerts.message import example
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.alerts import DeleteChannel, RouteAlerts, SetChannel, SilenceAlerts
from peercron.core.model.alerts import Channel, ChannelKind, NoticeKind, OpenAlert, ProblemKind
from peercron.core.model.tokens import Scope
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.core.queries.namespaces import teams_of_group
from peercron.core.queries.nodes.late_founders import real_problems
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.reasons import words
from peercron.core.row_copies import replace
from peercron.formats.api import alerts as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.field_types import millis
from peercron.formats.jobspec.hidden_values import with_hidden_passwords
from peercron.formats.jobspec.references import render_reference
from peercron.formats.jobspec.resources import ChannelEntry, read_channel
from peercron.http_api.auth.rights import lacks, own_namespace, rights_of
from peercron.http_api.auth.visible_node import fresh_visible_state, visible_node
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import BACKGROUND, CLOCK, node_of
from peercron.http_api.parsing.preconditions import expected_existence
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.responses.polled_results import current_problems
from peercron.http_api.responses.response import encoded_list
from peercron.http_api.writes.commit import commit
from peercron.node.outgoing.errands import Alert, Result
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively
from peercron.views.json_rows import instant
from peercron.views.problems.advice import advice_for
from peercron.views.problems.problem import ListedProblem, error_of, wording_of
from peercron.views.problems.repairs import repair_view


@serves(api.LIST_ALERTS)
async def list_alerts(request: web.Request, _: NoQuery) -> api.AlertList:
    """List the open problems, the oldest first, and the silences."""
    await fresh_state(request)
    found = await current_problems(request)
    by_alert = {
        (each.kind, each.subject): each
        async for each in iterate_cooperatively(found.problems)
        if each.alert is not None
    }
    others = await filter_cooperatively(lambda each: each.alert is None and each.is_shown, found.problems)
    state, now_ms = visible_node(request).state, request.app[CLOCK].wall_ms()
    rows = sorted([each for each in real_problems(state) if not each.is_past], key=lambda problem: problem.since_ms)
    untold = {
        (name, notice.problem.kind, notice.problem.subject)
        for name, waiting in sight_of(state).state.notices.items()
        for notice in waiting.values()
        if notice.kind is NoticeKind.OPENED
    }
    silences: list[api.SilenceView] = [
        {"pattern": pattern, "until": instant(silence.until_ms), "why": silence.why}
        for pattern, silence in state.silences.items()
        if silence.until_ms > now_ms
    ]
    return {
        "alerts": await encoded_list(
            _alert_view(state, row, by_alert.get((row.kind, row.subject)), untold, found.since_ms) for row in rows
        ),
        "without_alert": await encoded_list(_problem_view(state, each, found.since_ms) for each in others),
        "cluster": list(state.cluster_alerts),
        "silences": silences,
        "outage_told": bool(request.app[BACKGROUND].outage_alerts.told),
    }


@serves(api.SILENCE)
async def silence_alerts(request: web.Request, body: api.SilenceBody) -> api.SilenceSet:
    """Send no alerts about some jobs, nodes and queues for a while.

    `pattern` selects them by name; * stands for any text. A `duration` of 0s ends the silence. A pattern that does not
    begin with a namespace, as shop/* does, needs the scope jobs. A team can also name its group of workers, which
    silences that only for the team's channels.
    """
    pattern = await _pattern_of(request, body.pattern)
    if not rights_of(request).has((need := need_of_silence(pattern)).scope, need.namespace):
        raise lacks(request, need.scope, need.namespace, what=need.what, instead=need.instead)
    node = node_of(request)
    earlier, read_index = node.state.silences.get(pattern), node.state.index
    done = await commit(request, SilenceAlerts(pattern, millis(body.duration), body.why))
    answer: api.SilenceSet = {"pattern": pattern, "until": instant(int(done.value or 0) or None)}
    is_repeated = done.index <= read_index
    if earlier is not None and not is_repeated and earlier.until_ms > node.state.now_ms:
        answer["earlier_until"] = instant(earlier.until_ms)
    return answer


async def _pattern_of(request: web.Request, given: str) -> str:
    """Return the pattern of a silence. A team's group or worker gets the namespace of that team.

    If the sender has only one namespace, every pattern without a namespace gets the sender's namespace.
    """
    own = rights_of(request).namespaces(Scope.RUN)
    if "/" in given or not own:
        return given
    if given and (namespace := own_namespace(request)) != DEFAULT_NAMESPACE:
        return f"{namespace}/{given}"
    state = await fresh_state(request)
    worker = worker_named(state, given)
    teams = [*teams_of_group(state, given), *(teams_of_group(state, worker.group) if worker is not None else ())]
    return next((f"{team}/{given}" for team in teams if team in own), given)


@serves(api.ROUTE)
async def route_alerts(request: web.Request, body: api.ChannelNamesBody) -> api.ChannelNames:
    """Choose the channels that get alerts about the cluster itself, such as lost nodes."""
    await commit(request, RouteAlerts(tuple(body.channels)))
    return {"channels": list(node_of(request).state.cluster_alerts)}


@serves(api.LIST_CHANNELS)
async def list_channels(request: web.Request, _: NoQuery) -> api.ChannelList:
    """List the channels, and whether they work."""
    state = await fresh_visible_state(request)
    return {"channels": [_channel_view(request, state, name, state.channels[name]) for name in sorted(state.channels)]}


@serves(api.PUT_CHANNEL)
async def put_channel(request: web.Request, body: api.ChannelBody) -> api.ChannelView:
    """Create a channel or replace its settings.

    Do not send a secret URL or key: put it into a file on each node, and send the path of this file as `file`.
    """
    name, kind = request.match_info["name"], body.kind or ChannelKind.MAIL
    texts = {key: getattr(body, key) for key in ("target", "file", "digest", "quiet", "timezone", "token")}
    entry, flaws = ChannelEntry(name=name, kind=kind, **texts), list[errors.Problem]()
    token = read_channel(entry, lambda key, message: flaws.append(errors.Problem(key, message))).token
    if flaws:
        raise errors.ConfigError(flaws)
    settings = (body.target, body.file, body.digest, body.quiet, body.timezone, token)
    await commit(request, SetChannel(name, kind, *settings, expected_existence(request, "channel")))
    state = node_of(request).state
    channel = state.channels.get(name) or Channel(  # it may be deleted
        kind, body.target, body.file, digest=body.digest, quiet=body.quiet, timezone=body.timezone, token=token
    )
    return _channel_view(request, state, name, channel)


@serves(api.DELETE_CHANNEL)
async def delete_channel(request: web.Request, _: NoQuery) -> api.ChannelDeleted:
    """Delete a channel. Refused while a job or the cluster uses it."""
    name = request.match_info["name"]
    await commit(request, DeleteChannel(name))
    return {"deleted": name}


@serves(api.TEST_CHANNEL)
async def send_test_message(request: web.Request, _: NoQuery) -> api.ChannelTested:
    """Send a test message as an alert is sent, and return the answer of the mail server, web service or command."""
    node, name = node_of(request), request.match_info["name"]
    channel = (await fresh_state(request)).channels.get(name)
    if channel is None:
        raise errors.Refused("not_found", f"there is no channel {name}")
    message = example(node.settings.cluster, name, request.app[CLOCK].wall_ms(), node.settings.dashboard_url)
    outcome = await request.app[BACKGROUND].relay.carry_out(Alert(channel, message, is_test=True))
    is_sent = outcome.result is Result.SENT
    return {"channel": name, "node": outcome.through or node.name, "sent": is_sent, "answer": str(outcome.text)}


def _alert_view(
    state: ClusterState,
    alert: OpenAlert,
    found: ListedProblem | None,
    untold: Container[tuple[str, ProblemKind, str]],
    since_ms: int,
) -> api.Alert:
    """Return an alert as JSON. `found`: its entry in the list of problems; None: its cause has just ended."""
    shown = sight_of(state).channel_names
    waiting = [name for name in alert.told if (name, alert.kind, alert.subject) in untold]
    view: api.Alert = {
        "problem": alert.kind.value,
        "wording": wording_of(alert.kind),
        "subject": alert.subject,
        "since": instant(alert.since_ms),
        "last": instant(alert.last_ms),
        "count": alert.count,
        "run": alert.run_id,
        "reason": words(alert.reason),
        "last_line": error_of(state, found).text if found is not None else "",
        "told": shown(name for name in alert.told if name not in waiting and name not in alert.rejected_by),
        "waiting": shown(waiting),
    }
    if found is not None and (repair := advice_for(state, found, since_ms).repair) is not None:
        view["repair"] = repair_view(repair)
    if found is not None and found.covered_by is not None:
        view["covered_by"] = found.covered_by.subject
    if found is not None and found.is_mild:
        view["mild"] = True
    return view


def _problem_view(state: ClusterState, problem: ListedProblem, since_ms: int) -> api.ProblemWithoutAlert:
    view: api.ProblemWithoutAlert = {
        "problem": problem.kind,
        "wording": wording_of(problem.kind),
        "subject": problem.subject,
        "since": instant(problem.since_ms),
        "last": instant(problem.last_ms),
        "count": problem.times,
        "run": problem.run_id,
        "reason": problem.with_notes(problem.reason),
        "last_line": error_of(state, problem).text,
        "recovered": not problem.is_open,
    }
    if (repair := advice_for(state, problem, since_ms).repair) is not None:
        view["repair"] = repair_view(repair)
    return view


def _channel_view(request: web.Request, state: ClusterState, name: str, channel: Channel) -> api.ChannelView:
    waiting, sight = state.notices.get(name, {}).values(), sight_of(state)
    if not sight.is_whole:  # an error may quote the target
        why = "an administrator sees why in `peercron channel list`"
        error, drop_reason = channel.error and why, channel.drop_reason and why
        channel = replace(channel, target="", file="", token=None, error=error, drop_reason=drop_reason)
    return {
        "name": name,
        "kind": channel.kind.value,
        "target": with_hidden_passwords(channel.target) if rights_of(request).hides_values() else channel.target,
        "file": channel.file,
        "digest": channel.digest,
        "quiet": channel.quiet,
        "timezone": channel.timezone,
        "waiting": sum(sight.alert(notice.problem) for notice in waiting),
        "sent_at": instant(channel.sent_ms or None),
        "failing_since": instant(channel.failing_since_ms or None),
        "error": channel.error,
        "dropped": channel.dropped,
        "drop_reason": words(channel.drop_reason),
        "token": render_reference(channel.token) if channel.token is not None else None,
    }
