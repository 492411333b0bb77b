"""Findings on alert channels that fail, do not exist, or may not see what they are told."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.names import short_name
from peercron.core.queries.alerts.teams import teams_of_channel
from peercron.core.reasons import words
from peercron.units import counted, span
from peercron.views.findings import Finding, warning
from peercron.views.name_lists import first_names

#: A dropped alert is reported for this long, so that it is still seen after a weekend.
DROP_SHOWN_MS: Final = 3 * 86_400_000


def of_channels(state: ClusterState, now_ms: int) -> Iterator[Finding]:
    """Yield a finding for each channel whose last message could not be sent, or that has lately dropped one."""
    for name, channel in tuple(state.channels.items()):
        advice = f"peercron channel test {name} sends a test message and shows the answer"
        if channel.failing_since_ms:
            waiting, failing = len(state.notices.get(name, {})), span(now_ms - channel.failing_since_ms)
            dropped = f", {channel.dropped} dropped" if channel.dropped else ""
            what = f"not reached for {failing}, {counted(waiting, 'notice')} waiting{dropped}: {channel.error}"
            yield warning("channel_failing", f"channel {name}", what, advice)
        elif channel.dropped_ms and now_ms - channel.dropped_ms < DROP_SHOWN_MS:
            ago, in_all = span(now_ms - channel.dropped_ms), f" ({counted(channel.dropped, 'notice')} in all)"
            what = f"an alert was dropped {ago} ago{in_all * bool(channel.dropped)}: {words(channel.drop_reason)}"
            advice = f"peercron alert list shows the open problems; after `peercron channel set {name} …` it gets them"
            yield warning("alerts_dropped", f"channel {name}", what, advice)


def of_missing_channels(state: ClusterState) -> Iterator[Finding | None]:
    """Yield a finding for each channel that jobs use although it does not exist.

    Also yields None once per job, so that the caller can let other work run during a long search.
    """
    jobs: dict[str, list[str]] = {}
    for job in tuple(state.jobs.values()):
        yield None
        for name in job.definition.notify.to:
            if name not in state.channels:
                jobs.setdefault(name, []).append(short_name(job.key))
    for name, users in jobs.items():
        more = f" and {counted(len(users) - 1, 'more job')}" if len(users) > 1 else ""
        what = f"this channel does not exist, so alerts about {users[0]}{more} are not sent there"
        yield warning("channel_missing", f"channel {name}", what, f"peercron channel set {name} creates it")


def of_channels_of_teams(state: ClusterState) -> Iterator[Finding | None]:
    """Yield a finding for the jobs, and for the cluster, whose alerts lose their details on a channel of teams.

    Also yields None once per job, as `of_missing_channels` does.
    """
    teams = {name: teams_of_channel(state, name) for name in state.cluster_alerts}
    if teams and all(teams.values()):
        name = state.cluster_alerts[0]
        what = (
            f"it belongs to namespace {first_names(sorted(teams[name]))}, so its digest has nothing else, and its "
            "alerts name no queue or worker of another team; no channel hears of the whole cluster"
        )
        advice = "create a channel that no namespace lists, and add it with `peercron alert route cluster …`"
        yield warning("cluster_channel_of_team", f"channel {name}", what, advice)
    for job in tuple(state.jobs.values()):
        yield None
        yield from _of_foreign_channels(state, job.definition)


def notes_on_channels(state: ClusterState, definition: Definition) -> Iterator[str]:
    """Yield for a new or changed definition what `doctor` would say about the teams of its channels."""
    return (f"notify: {each.what}; {each.advice}" for each in _of_foreign_channels(state, definition))


def _of_foreign_channels(state: ClusterState, definition: Definition) -> Iterator[Finding]:
    if (row := state.namespaces.get(definition.namespace)) is None:
        return
    for name in definition.notify.to:
        if name not in row.channels and (teams := sorted(teams_of_channel(state, name))):
            what = (
                f"its channel {name} belongs to namespace {first_names(teams)}, so alerts arrive there without the "
                "job's name and error"
            )
            options = " ".join(f"--channel {each}" for each in (*row.channels, name))
            advice = f"change its `notify`, or share the channel: peercron namespace set {row.name} {options}"
            yield warning("channel_of_other_team", f"job {definition.key}", what, advice)
