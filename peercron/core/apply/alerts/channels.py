"""Alert channels: stores their settings, and records whether their messages were sent."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.notices import (
    drop_notice,
    forget_rejections,
    forget_told,
    note_drop,
    note_rejection,
    revoke_all_clears,
    settle_aliases,
)
from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.alerts import (
    BeginMessage,
    DeleteChannel,
    RecordDelivery,
    RouteAlerts,
    SetChannel,
)
from peercron.core.limits import CHANNELS_MAX, NOTICE_AGE_MS_MAX, REASON_LENGTH_MAX
from peercron.core.model.alerts import Channel
from peercron.core.model.resources import DeclaredChannel, resource_key
from peercron.core.names import is_valid_name
from peercron.core.preconditions import refusal_of_existence
from peercron.core.reasons import coded, free_text
from peercron.core.row_copies import replace
from peercron.core.validation.resources import flaw_of_address, flaw_of_delivery


@applies(SetChannel)
def set_channel(state: ClusterState, command: SetChannel) -> Verdict:
    """Create a channel or replace its settings. Notices that still wait are sent to the new target."""
    name = command.name
    if not is_valid_name(name):
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", name)
    exists = name in state.channels
    if refused := refusal_of_existence(state, "channel", name, if_exists=command.if_exists, exists=exists):
        return refused
    settings = (command.target, command.file, command.digest, command.quiet, command.timezone, command.token)
    wanted = DeclaredChannel(name, command.kind, *settings)
    if problem := flaw_of_address(wanted, state.level):
        return Refused(state.index, Refusal.INVALID, problem)
    if name not in state.channels and len(state.channels) >= CHANNELS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_channels", CHANNELS_MAX)
    if problem := flaw_of_delivery(wanted, state.level):
        return Refused(state.index, Refusal.INVALID, problem)
    store_channel(state, wanted)
    return Done(state.index, name)


def store_channel(state: ClusterState, wanted: DeclaredChannel) -> None:
    """Give a channel valid settings. It is created if it does not exist."""
    name = wanted.name
    if name in state.channels and state.channels[name].dropped_ms:
        forget_rejections(state, name)
    known = state.channels.get(name, Channel(wanted.kind, told=state.index))
    # If the daily digest gets another time or time zone, skip any digest that is already due.
    is_same = (known.digest, known.timezone) == (wanted.digest, wanted.timezone)
    state.channels[name] = replace(
        known,
        digest_ms=known.digest_ms if is_same else state.now_ms,
        kind=wanted.kind,
        target=wanted.target,
        file=wanted.file,
        digest=wanted.digest,
        quiet=wanted.quiet,
        timezone=wanted.timezone,
        token=wanted.token,
        dropped_ms=0,
        drop_reason="",
    )
    if wanted.cluster is not None and wanted.cluster != (name in state.cluster_alerts):
        others = tuple([each for each in state.cluster_alerts if each != name])
        state.cluster_alerts = (*others, name) if wanted.cluster else others


@applies(DeleteChannel)
def delete_channel(state: ClusterState, command: DeleteChannel) -> Verdict:
    """Delete a channel. Refuse if a job uses the channel, or if alerts about the cluster are routed to it."""
    name = command.name
    if name not in state.channels:
        return refuse(state.index, Refusal.NOT_FOUND, "no_channel", name)
    user = next((job.key for job in state.jobs.values() if name in job.definition.notify.to), "")
    if user or name in state.cluster_alerts:
        return refuse(state.index, Refusal.CONFLICT, "channel_in_use", user or "the cluster", name)
    del state.channels[name]
    state.resource_owners.pop(resource_key(DeclaredChannel, name), None)
    state.notices.pop(name, None)
    return Done(state.index, name)


@applies(RouteAlerts)
def route_alerts(state: ClusterState, command: RouteAlerts) -> Verdict:
    """Choose the channels that get notices about problems of the cluster itself, such as lost nodes."""
    missing = next((name for name in command.channels if name not in state.channels), "")
    if missing:
        return refuse(state.index, Refusal.NOT_FOUND, "no_channel", missing)
    state.cluster_alerts = tuple(dict.fromkeys(command.channels))
    return Done(state.index)


@applies(BeginMessage)
def begin_message(state: ClusterState, command: BeginMessage) -> Verdict:
    """Mark the channel's waiting notices, up to number `through`, as one message that is being sent.

    If the channel is already sending a message, that message keeps its notices.

    Returns the sequence number of the last notice in the message that is being sent.
    """
    channel = state.channels.get(command.name)
    if channel is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_channel", command.name)
    if state.level in rules.ALERT_OUTCOMES:
        revoke_all_clears(state, command.name)
    if not channel.sending:
        last = min(command.through, next(reversed(state.notices.get(command.name, {})), 0))
        channel = state.channels[command.name] = replace(channel, sending=last)
        if state.level in rules.TEAM_ALERTS:
            settle_aliases(state, command.name)
    return Done(state.index, channel.sending)


@applies(RecordDelivery)
def record_delivery(state: ClusterState, command: RecordDelivery) -> Verdict:
    """Record whether a message was sent, and return how many notices were removed from the channel's queue.

    If the message was sent, remove its notices: those up to number `through`. If sending failed, remove the notices
    that have waited longer than NOTICE_AGE_MS_MAX.
    """
    channel, waiting = state.channels.get(command.name), state.notices.get(command.name, {})
    if channel is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_channel", command.name)
    if command.error:
        error = free_text(state.level, command.error)[:REASON_LENGTH_MAX]
        since_ms = channel.failing_since_ms or state.now_ms
        old = [number for number, notice in waiting.items() if state.now_ms - notice.at_ms > NOTICE_AGE_MS_MAX]
        is_given_up = bool(old) and old[-1] >= channel.sending
        state.channels[command.name] = replace(
            channel,
            error=error,
            failing_since_ms=since_ms,
            sending=0 if is_given_up else channel.sending,
        )
        if old:
            note_drop(state, command.name, len(old), coded("dropped_too_old", error))
    else:
        old = [number for number in waiting if number <= command.through]
        digest_ms = max(channel.digest_ms, command.digest_ms)
        state.channels[command.name] = replace(
            channel, sent_ms=state.now_ms, failing_since_ms=0, error="", sending=0, digest_ms=digest_ms
        )
        if command.rejection:
            rejected = sorted(set(old).intersection(command.rejected))
            why = free_text(state.level, command.rejection)[:REASON_LENGTH_MAX]
            note_drop(state, command.name, len(rejected), coded("dropped_rejected", why))
            for number in rejected:
                note_rejection(state, command.name, waiting[number])
    for number in old:
        if command.error:
            forget_told(state, command.name, waiting[number])
        drop_notice(state, command.name, number)
    return Done(state.index, len(old))
