"""A rewind leaves no instant of the false future in any table, and keeps all invariants."""

from __future__ import annotations

from dataclasses import fields, is_dataclass
from random import Random
from typing import get_args, get_type_hints

import pytest

from peercron.alerts.message import message_of
from peercron.alerts.services.pagerduty import event_of
from peercron.core.apply import apply
from peercron.core.apply.alerts.problems import close_problem
from peercron.core.apply.rewinds.timestamps import TIMESTAMPS
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.rewinds import RewindTime
from peercron.core.model.alerts import Channel, ChannelKind, OpenAlert, ProblemKind, problem_id
from peercron.core.model.jobs import Definition
from tests.core.builders import HOUR, NOW, cluster, done, internal_error, refused
from tests.core.invariants import History
from tests.core.random_commands import some_command
from tests.core.random_long_runs import some_command_with_long_runs
from tests.core.random_schedules import some_command_with_schedules

DURATIONS = {
    "period_ms",
    "ttl_ms",
    "delay_ms",
    "lease_ms",
    "cpu_ms",
    "lost_after_ms",
    "slice_ms",
    "visibility_ms",
    "every_ms",
}
DURATIONS |= {"awaited_grace_ms", "token_offset_ms", "lost_after_max_ms", "retry_after_ms"}
#: The modules `deadlines` and `slots` handle these.
MOVED = {
    "ClusterState.pause_end_ms",
    "Job.pause_end_ms",
    "Token.expires_ms",
    "CallResult.expires_ms",
    "Grant.free_ms",
    "Silence.until_ms",
    "Run.barrier_by_ms",
    "Run.not_before_ms",
    "Item.not_before_ms",
    "Share.since_ms",
    "Cursor.next_ms",
    "Cursor.last_slot_ms",
    "Cursor.last_origin_ms",
}
DATES = {"Run.slot_ms", "Flow.slot_ms", "JoinSlot.slot_ms", "UpstreamEnd.slot_ms", "Rewind.from_ms", "Rewind.to_ms"}
DATES |= {"Pause.end_ms", "OpenAlert.first_since_ms"}


def unhandled(kind, *, is_reached=True):
    """Yield the instants in a type that `TIMESTAMPS` does not lead to."""
    for inner in get_args(kind):
        yield from unhandled(inner, is_reached=is_reached)
    if is_dataclass(kind) and kind is not Definition:
        hints = get_type_hints(kind)
        for name in [
            each.name for each in fields(kind) if not each.metadata.get("transient") and each.name != "trigger"
        ]:
            is_listed = is_reached and name in TIMESTAMPS.get(kind, ())
            if name.endswith("_ms") and not is_listed and name not in DURATIONS:
                yield f"{kind.__name__}.{name}"
            yield from unhandled(hints[name], is_reached=is_listed)


def test_each_stored_instant_has_a_rule():
    assert set(unhandled(ClusterState)) == MOVED | DATES


@pytest.mark.parametrize(("from_ms", "to_ms"), [(NOW - 1, NOW - HOUR), (NOW, NOW), (NOW, 0)])
def test_an_outdated_or_senseless_rewind_is_refused(from_ms, to_ms):
    state = cluster("a")
    assert (refused(state, RewindTime(from_ms, to_ms)), state.now_ms) == (Refusal.CONFLICT, NOW)


@pytest.mark.parametrize("some", [some_command, some_command_with_long_runs, some_command_with_schedules])
@pytest.mark.parametrize("seed", range(3))
def test_random_commands_around_rewinds_keep_the_invariants(seed, some):
    dice, state, now_ms = Random(seed), cluster("a"), NOW
    for ahead_ms in (0, 30_000, 0, 9_000 * HOUR, 0):
        history = History()
        history.violations(state)
        for _ in range(90):
            now_ms += dice.choice((0, 1, 400, 2_000))
            command = some(dice, state)
            assert internal_error(state, apply(state, command, now_ms + ahead_ms)) is None
            assert history.violations(state, command) == []
        if ahead_ms:
            kept = state.last_token, set(state.runs), dict(state.leases)
            done(state, RewindTime(state.now_ms, now_ms), now_ms)
            assert (state.last_token, set(state.runs), state.leases) == kept
            assert max([now_ms, *[cursor.after_ms for cursor in state.cursors.values()]]) == state.now_ms == now_ms


@pytest.mark.parametrize("level", [6, 7])
@pytest.mark.parametrize("kind", [ProblemKind.FAILED, ProblemKind.NO_SUCCESS])
def test_an_incident_keeps_its_key_through_rewinds_from_level_7_on(kind, level):
    state = cluster("a")
    state.level, state.now_ms, state.channels["ops"] = level, HOUR, Channel(ChannelKind.PAGERDUTY, file="/key")
    problem = state.problems[problem_id(kind, "default/a")] = OpenAlert(kind, "default/a", HOUR, HOUR, 1, told=("ops",))
    for to_ms in (2 * NOW, NOW):
        done(state, RewindTime(state.now_ms, to_ms), to_ms)
    close_problem(state, kind, "default/a")
    message = message_of(state, "peercron", "ops", state.notices["ops"])
    (event,) = [event_of("key", message, entry) for entry in message.entries]
    assert event["dedup_key"] == f"{kind} default/a {problem.since_ms if level == 7 else state.now_ms}"
