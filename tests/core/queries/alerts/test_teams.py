"""The channels of teams hear of their queues and workers, unless they have silenced them."""

from __future__ import annotations

import pytest

from peercron.core.commands.alerts import RouteAlerts, SetChannel, SilenceAlerts
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.model.alerts import ChannelKind, OpenAlert, ProblemKind
from peercron.core.queries.alerts.recipients import notify_of, teams_that_silence
from peercron.core.queries.alerts.teams import alias_for
from tests.core.builders import HOUR, NOW, done
from tests.core.two_teams import two_teams
from tests.core.worker_builders import with_workers


@pytest.fixture
def state():
    state = with_workers("h1")
    for name in ("ops", "shop", "lab", "both"):
        done(state, SetChannel(name, ChannelKind.MAIL, "a@b.example"))
    done(state, RouteAlerts(("ops",)))
    done(state, SetNamespace("shop", workers=("web",), channels=("shop", "both", "ops")))
    done(state, SetNamespace("lab", workers=("web",), channels=("lab", "both")))
    return state


@pytest.mark.parametrize(
    ("kind", "subject", "channels"),
    [
        (ProblemKind.DEAD_LETTERS, "lab/mail", "ops lab both"),
        (ProblemKind.DEAD_LETTERS, "default/mail", "ops"),
        (ProblemKind.WORKERS_LOST, "web", "ops lab both shop"),
        (ProblemKind.WORKERS_FAULTY, "db", "ops"),
        (ProblemKind.REPEATS, "h1", "ops lab both shop"),
        (ProblemKind.REPEATS, "a", "ops"),
        (ProblemKind.NO_SPARE, "web", "ops"),
    ],
)
def test_a_problem_goes_to_the_cluster_and_to_its_teams(state, kind, subject, channels):
    assert notify_of(state, kind, subject).to == tuple(channels.split())


@pytest.mark.parametrize("is_early", [True, False])
@pytest.mark.parametrize(
    ("patterns", "told"),
    [
        ("shop/*", "both lab ops"),
        ("shop/web lab/w*", "ops"),
        ("*/*", "both lab ops shop"),
        ("shop/db", "both lab ops shop"),
    ],
)
def test_a_silence_of_a_team_covers_the_channels_that_nobody_else_needs(state, patterns, told, is_early):
    commands = [SilenceAlerts(pattern, HOUR, "") for pattern in patterns.split()]
    commands.insert(len(commands) if is_early else 0, ExpireSession("h1.1", 1))
    for command in commands:
        done(state, command)
    assert sorted(state.problems["workers_lost web"].told) == sorted(state.notices) == told.split()


def test_a_team_is_silent_until_its_longest_silence_ends(state):
    done(state, SilenceAlerts("shop/*", HOUR, ""))
    done(state, SilenceAlerts("shop/web", 2 * HOUR, ""))
    assert teams_that_silence(state, ProblemKind.WORKERS_LOST, "web", NOW) == {"shop": NOW + 2 * HOUR}
    assert teams_that_silence(state, ProblemKind.WORKERS_LOST, "web", NOW + 2 * HOUR) == {}


def test_a_team_gets_an_alias_for_a_name_of_another_team():
    state = two_teams()

    def alias(channel, subject, first_subject=""):
        problem = OpenAlert(ProblemKind.FAILED, subject, 1, 1, 1, first_subject=first_subject)
        return alias_for(state, channel, problem)

    assert [alias("ops", "bank/pay"), alias("bank-chat", "bank/pay"), alias("shop-chat", "default/pay")] == [""] * 3
    assert alias("shop-chat", "shop/pay", first_subject="bank/pay") == "shop/pay"
    hidden = alias("shop-chat", "bank/pay")
    assert (len(hidden), "bank" in hidden) == (16, False)
    assert alias("shop-chat", "bank/renamed", first_subject="bank/pay") == hidden != alias("shop-chat", "bank/other")
