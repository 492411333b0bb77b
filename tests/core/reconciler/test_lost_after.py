"""The `lost_after` that an attempt gets with its grant, and that its node asks for."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Contend, RunJob
from peercron.core.model.policies import Guarantee, Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.reconciler.lost_after import lost_after_range
from tests.core.builders import HOUR, NOW, done, info, only_run, put
from tests.core.worker_builders import opening, run_on_workers, with_workers

ONCE = {"guarantee": Guarantee.AT_MOST_ONCE}
PINNED = {"nodes": ("a",)}


def running(machine: str = "iron", most_ms: int | None = 48 * HOUR, **keys: object) -> ClusterState:
    state = ClusterState()
    done(state, OpenSession(info("a"), 1))
    done(state, OpenSession(info("a", machine=machine, lost_after_max_ms=most_ms), 1))
    done(state, SetPool("db", 1))
    put(state, **keys)
    done(state, RunJob("default/job"))
    return state


def wanted_s(state: ClusterState, age_s: float = 0, *, restarts: bool = False) -> float:
    return lost_after_range(state, only_run(state)).wanted_ms(round(age_s * 1000), restarts=restarts) / 1000


def test_the_value_of_a_frequent_job_grows_with_its_age() -> None:
    ages_s = (-5, 0, 9.999, 10, 29.999, 30, 119, 120, 300, 1e6)
    assert [wanted_s(running(), age_s) for age_s in ages_s] == [0, 0, 0, 10, 10, 30, 30, 120, 300, 300]


@pytest.mark.parametrize(
    ("keys", "young_s", "old_s", "restarting_s"),
    [
        ({}, 0, 300, 60),
        ({"lost_after_ms": 0, **PINNED}, 0, 0, 0),
        ({"lost_after_ms": 7_000, "mode": Mode.STANDBY}, 7, 7, 7),
        ({"mode": Mode.STANDBY, **ONCE}, 0, 0, 0),
        (PINNED | ONCE, 86_400, 86_400, 86_400),
        (PINNED | {"lock": "default/db"}, 0, 300, 60),
        (PINNED | {"pool": "db"}, 0, 300, 60),
        (PINNED | {"machine": ""}, 0, 300, 60),
        ({"nodes": ("a", "b")}, 0, 300, 60),
        (ONCE, 300, 300, 300),
        (ONCE | {"timeout_ms": 20_000, "kill_grace_ms": 5_000}, 25, 25, 25),
    ],
    ids=str,
)
def test_the_first_rule_that_fits_counts(keys: dict, young_s: int, old_s: int, restarting_s: int) -> None:
    state = running(**keys)
    assert (wanted_s(state), wanted_s(state, 3_600), wanted_s(state, restarts=True)) == (young_s, old_s, restarting_s)


def test_mode_slice_and_older_levels_have_no_value() -> None:
    state = running(lost_after_ms=HOUR)
    run = only_run(state)
    assert (
        lost_after_range(state, replace(run, definition=replace(run.definition, mode=Mode.SLICE))).wanted_ms(HOUR) == 0
    )
    state.level = 3
    assert wanted_s(state, 3_600) == 0


def test_a_job_that_has_got_another_node_is_no_longer_pinned() -> None:
    state = running(**PINNED)
    put(state, nodes=("a", "b"))
    assert wanted_s(state) == 0


@pytest.mark.parametrize(("losses", "started_ms", "value_ms"), [(1, NOW, 0), (2, NOW, 30_000), (2, None, 0)])
def test_a_run_that_has_lost_two_started_attempts_begins_higher(losses: int, started_ms: int, value_ms: int) -> None:
    state = running()
    run = only_run(state)
    lost = replace(run.attempts[0], state=AttemptState.LOST, started_ms=started_ms)
    assert lost_after_range(state, replace(run, attempts=(*[lost] * losses, *run.attempts))).wanted_ms(0) == value_ms


@pytest.mark.parametrize(
    ("keys", "value_s"),
    [
        ({}, 86_400),
        ({"order": ("a",)}, 86_400),
        (PINNED | {"count": 1}, 86_400),
        ({"count": 1}, 0),
        ({"shards": 1}, 0),
        (PINNED | {"shards": 1}, 86_400),
        ({"pool": "db"}, 0),
        ({"machine": ""}, 0),
        (PINNED | {"mode": Mode.CONTEND}, 86_400),
        ({"mode": Mode.CONTEND}, 0),
    ],
    ids=str,
)
def test_a_part_that_no_other_node_can_take_lasts_like_a_pinned_run(keys: dict, value_s: int) -> None:
    state = running(**{"mode": Mode.PARALLEL} | keys)
    if keys.get("mode") is Mode.CONTEND:
        done(state, Contend(only_run(state).id, info("a").id, state.members[info("a").id].session))
    (part,) = (run for run in state.runs.values() if run.parent)
    assert lost_after_range(state, part).wanted_ms(0) == value_s * 1_000


@pytest.mark.parametrize(("ephemeral", "value_s"), [(False, 86_400), (True, 30)])
def test_nobody_waits_a_day_for_the_part_of_a_worker_that_will_not_return(ephemeral: bool, value_s: int) -> None:
    state = with_workers()
    done(state, opening("w", ephemeral=ephemeral, machine="iron"))
    part = state.runs[run_on_workers(state, mode=Mode.PARALLEL) + "#0"]
    assert lost_after_range(state, part).wanted_ms(0) == value_s * 1_000


NIGHTLY = {"trigger": CronTrigger("0 2 * * *")}


@pytest.mark.parametrize(
    ("keys", "granted_s"),
    [
        (NIGHTLY, 30),
        ({"trigger": ManualTrigger()}, 30),
        ({"trigger": EveryTrigger(31_000)}, 30),
        ({"trigger": EveryTrigger(5_000)}, 5),
        ({"trigger": EveryTrigger(4_999)}, 0),
        ({"trigger": CronTrigger("*/2 * * * * *")}, 0),
        ({"trigger": CronTrigger("H/20 * * * * *")}, 20),
        ({"trigger": CronTrigger("5,55 0 * * * *")}, 30),
        ({"trigger": CronTrigger("@daily", more=("53 59 23 * * *",))}, 7),
        ({"trigger": CronTrigger("six words that are no schedule")}, 30),
        (NIGHTLY | {"timeout_ms": 1_000, "kill_grace_ms": 1_000}, 30),
        (NIGHTLY | PINNED, 30),
        (NIGHTLY | {"lost_after_ms": HOUR}, 3_600),
        (NIGHTLY | {"lost_after_ms": 0}, 0),
        (NIGHTLY | {"mode": Mode.STANDBY}, 0),
        (NIGHTLY | {"most_ms": 4_000}, 4),
        (NIGHTLY | {"most_ms": 0}, 0),
        (NIGHTLY | {"most_ms": None}, 0),
    ],
    ids=str,
)
def test_the_grant_has_the_first_value(keys: dict, granted_s: int) -> None:
    assert only_run(running(**keys)).attempts[0].lost_after_ms == granted_s * 1_000


def test_the_default_begins_at_30_s_once_all_members_know_it() -> None:
    state = running(**NIGHTLY)
    assert [wanted_s(state, age_s) for age_s in (0, 119, 120, 300)] == [30, 30, 120, 300]
    state.level = 5
    assert wanted_s(state) == 0
