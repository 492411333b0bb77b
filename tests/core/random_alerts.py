"""Random commands about alerts: channels, notices, silences, and problems that nodes report."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.alerts import (
    BeginMessage,
    DeleteChannel,
    RecordDelivery,
    RecordPing,
    ReportProblems,
    RouteAlerts,
    SetChannel,
    SilenceAlerts,
)
from peercron.core.commands.jobs import PutJob
from peercron.core.feature_level import level_of
from peercron.core.model.alerts import ChannelKind, PingSignal, ProblemKind, ProblemReport
from peercron.core.model.policies import Notify
from peercron.core.queries.alerts.pings import pending_pings
from tests.core.builders import HOUR

CHANNELS = ("ops", "chat", "x")
SUBJECTS = ("default/x", "default/y", "a", "b", "default/q", "nobody")


def some_alert_command(dice: Random, state: ClusterState) -> Command:
    name = dice.choice(CHANNELS)
    waiting = [0, *state.notices.get(name, ()), 9_999]
    # These come from the index, not from the dice, so that the commands of older levels stay the same.
    is_new = state.level >= 4 and state.index % 2 == 0
    rejection = ("HTTP 400", tuple(waiting[::2])) if is_new else ()
    signal = (None, *PingSignal)[state.index % 3] if is_new else None
    return dice.choice(
        (
            *[_some_channel(dice, name)] * 2,
            dice.choice((DeleteChannel(name), RouteAlerts(tuple(dice.choices(CHANNELS, k=dice.randrange(3)))))),
            *[BeginMessage(name, dice.choice(waiting))] * 2,
            RecordDelivery(
                name, dice.choice(waiting), dice.choice(("", "", "timeout")), dice.choice((0, state.now_ms)), *rejection
            ),
            *[ReportProblems(tuple(_some_report(dice, state) for _ in range(dice.randrange(3))))] * 3,
            SilenceAlerts(dice.choice(("default/*", "a", "x", "")), dice.choice((0, 0, 5_000, HOUR, -1)), "why"),
            RecordPing(*dice.choice([*pending_pings(state, signal).items(), ("gone", "gone/1")]), signal),
            *[_some_subscription(dice, state)] * 4,
        )
    )


def _some_channel(dice: Random, name: str) -> Command:
    return SetChannel(
        name,
        dice.choice((ChannelKind.MAIL, ChannelKind.SLACK)),
        target=dice.choice(("ops@example.org", "ops@example.org", "")),
        file=dice.choice(("", "/run/secret")),
        digest=dice.choice(("", "07:00", "08:00", "7")),
        quiet=dice.choice(("", "", "22:00-07:00", "22")),
    )


def _some_report(dice: Random, state: ClusterState) -> ProblemReport:
    stored = [kind for kind in ProblemKind if kind not in (ProblemKind.NOT_PLANNING, ProblemKind.TIME_AHEAD)]
    kinds = [kind for kind in stored if level_of(kind) <= max(3, state.level)]
    return ProblemReport(dice.choice(kinds), dice.choice(SUBJECTS), dice.random() < 0.7, reason="why")


def _some_subscription(dice: Random, state: ClusterState) -> Command:
    jobs = [job.definition for job in state.jobs.values()]
    if not jobs:
        return RouteAlerts(())
    notify = Notify(tuple(dice.sample(CHANNELS, dice.randrange(3))), dice.choice((1, 1, 2)), dice.choice((0, HOUR)))
    job, ping = dice.choice(jobs), dice.choice(("", "https://example.org/1"))
    also = tuple(PingSignal) if ping and state.level >= 4 and state.index % 2 else ()
    return PutJob(replace(job, notify=notify, ping=ping, ping_also=also))
