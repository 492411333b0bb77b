"""An attempt runs a pair of task and hosts that one revision of its job had, whatever the run has waited for."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import RollBackJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import RunJob
from peercron.core.model.health_checks import Check, CommandProbe, HealthReport
from peercron.core.model.policies import Concurrency, Mode, Overlap, Retry, RetryOn
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.queries.jobs.revisions import waiting_on_own_revision
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.reasons import words
from tests.core.builders import NOW, SECOND, cluster, definition, done, finished, fired, info, job, place, put, run_row
from tests.core.invariants import violations
from tests.core.worker_builders import by_worker, opening, with_workers

WIPE, CHECK = CommandTask(("wipe",)), CommandTask(("check",))
RETRY = Retry(max=3)
KEY = "default/job"
ON_STAGING = {"task": WIPE, "nodes": ("staging",), "retry": RETRY}
ON_PROD = {"task": CHECK, "nodes": ("prod",), "retry": RETRY}


def attempts(state: ClusterState) -> list[Run]:
    """Let all pauses end, and return the runs and shards of the job that then have an attempt."""
    state.now_ms += 600 * SECOND
    place(state)
    return [run for run in state.runs.values() if run.live_attempt is not None and run.job_key == KEY]


def pairs(state: ClusterState) -> list[tuple[str, str]]:
    found = [(run.definition.task.argv[0], name_of(state, run.live_attempt.member)) for run in attempts(state)]
    assert violations(state) == []
    return found


def start(state: ClusterState, **keys: Any) -> str:
    put(state, **keys)
    return str(done(state, RunJob(KEY)).value)


def end(state: ClusterState, outcome: AttemptState = AttemptState.FAILED) -> None:
    run = attempts(state)[0]
    report = finished(run, outcome)
    done(state, by_worker(run, report) if run.live_attempt.member in state.workers else report)


@pytest.fixture
def state() -> ClusterState:
    state = cluster("other")
    for name in ("staging", "prod"):
        done(state, OpenSession(info(name, tags=(("env", name),)), 1))
    return state


def test_a_retry_does_not_run_the_old_command_on_the_new_hosts(state) -> None:
    start(state, **ON_STAGING)
    end(state)
    put(state, **ON_PROD)
    assert pairs(state) == [("wipe", "staging")]


def test_a_retry_follows_an_edit_of_the_hosts_alone(state) -> None:
    start(state, **ON_STAGING)
    end(state)
    put(state, **ON_STAGING | {"nodes": ("prod",)})
    assert pairs(state) == [("wipe", "prod")]


@pytest.mark.parametrize(
    "change",
    [
        {"task": CommandTask(("wipe",), user="root")},
        {"task": CommandTask(("wipe",), cwd="/")},
        {"params": (("db", "p"),)},
    ],
    ids=["user", "cwd", "params"],
)
def test_each_part_of_the_task_counts(state, change) -> None:
    start(state, **ON_STAGING)
    end(state)
    put(state, **ON_STAGING | {"nodes": ("prod",)} | change)
    assert pairs(state) == [("wipe", "staging")]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"where": 'tag.env == "staging"'}, {"where": 'tag.env == "prod"'}),
        ({"nodes": ("staging",)}, {"workers": ("web",)}),
        ({"nodes": ("staging",)}, {"mode": Mode.PARALLEL, "order": ("prod",)}),
        ({"nodes": ("staging", "prod"), "mode": Mode.STANDBY}, {"nodes": ("prod", "staging")}),
        *[
            ({"nodes": ("staging",), "mode": old}, {"nodes": ("prod",), "mode": new})
            for old in (Mode.SINGLE, Mode.STANDBY, Mode.TURNS, Mode.PARALLEL)
            for new in (Mode.STANDBY, Mode.TURNS, Mode.CONTEND)
        ],
    ],
)
def test_each_key_that_chooses_hosts_stays_with_the_task(state, old, new) -> None:
    retry = Retry(max=3, on=RetryOn.ANY)
    start(state, task=WIPE, retry=retry, **old)
    end(state)
    put(state, task=CHECK, retry=retry, **new)
    assert pairs(state) == [("wipe", "staging")]
    assert state.incumbents.get(job(state).uid) is None or old.get("mode") is new.get("mode")


def test_a_retry_without_shards_follows_the_hosts_of_a_new_order(state) -> None:
    start(state, **ON_STAGING)
    end(state)
    put(state, task=WIPE, mode=Mode.PARALLEL, order=("staging",))
    assert pairs(state) == [("wipe", "staging")]


def test_the_successor_of_a_lost_attempt_waits_for_the_hosts_of_its_revision(state) -> None:
    start(state, **ON_STAGING)
    put(state, **ON_PROD)
    done(state, ExpireSession("id-staging", 1))
    assert pairs(state) == []
    done(state, OpenSession(info("staging"), 2))
    assert pairs(state) == [("wipe", "staging")]


def test_a_retry_on_workers_stays_in_its_group() -> None:
    state = with_workers("staging")
    done(state, opening("prod", group="db"))
    start(state, task=WIPE, workers=("web",), retry=RETRY)
    end(state)
    put(state, task=CHECK, workers=("db",))
    assert pairs(state) == [("wipe", "staging")]


def held_by(state: ClusterState, **keys: Any) -> Callable[[], object]:
    """Let another job take a lock or a pool. Return a function that frees it."""
    put(state, "holder", **keys)
    run_id = str(done(state, RunJob("default/holder")).value)
    return lambda: done(state, finished(state.runs[run_id]))


@pytest.mark.parametrize("keys", [{"lock": "default/db"}, {"pool": "db"}], ids=["lock", "pool"])
@pytest.mark.parametrize(("has_begun", "expected"), [(True, ("wipe", "staging")), (False, ("check", "prod"))])
def test_a_run_that_waits_for_a_lock_or_a_pool(state, keys, has_begun, expected) -> None:
    done(state, SetPool("db", 1))
    if has_begun:
        start(state, **ON_STAGING, **keys)
        end(state)
    free = held_by(state, **keys)
    if not has_begun:
        start(state, **ON_STAGING, **keys)
    assert pairs(state) == []
    assert waiting_on_own_revision(state, job(state), definition(**ON_PROD)) == has_begun
    put(state, **ON_PROD, **keys)
    free()
    assert pairs(state) == [expected]


def test_a_queued_slot_takes_task_hosts_and_default_params_from_the_new_revision(state) -> None:
    put(state, **ON_STAGING, overlap=Overlap.QUEUE_ALL, params=(("db", "staging"),))
    fired(state, NOW + SECOND)
    fired(state, NOW + 2 * SECOND)
    asked = str(done(state, RunJob(KEY, (("db", "staging"),))).value)
    put(state, **ON_PROD, overlap=Overlap.QUEUE_ALL, params=(("db", "prod"),))
    assert [run.params for run in attempts(state)] == [(("db", "staging"),)]
    end(state, AttemptState.SUCCEEDED)
    assert pairs(state) == [("check", "prod")]
    assert [run.params for run in attempts(state)] == [(("db", "prod"),)]
    assert state.runs[asked].params == (("db", "staging"),)


@pytest.mark.parametrize(
    "keys",
    [{"order": ("staging", "other")}, {"shards": 2, "concurrency": Concurrency(per_job=1)}],
    ids=["order", "shards"],
)
def test_shards_that_have_not_started_keep_their_revision(state, keys) -> None:
    start(state, task=WIPE, mode=Mode.PARALLEL, nodes=("staging", "other"), **keys)
    assert waiting_on_own_revision(state, job(state), definition(**ON_PROD)) == 1
    put(state, **ON_PROD, mode=Mode.PARALLEL)
    end(state, AttemptState.SUCCEEDED)
    assert pairs(state) in ([("wipe", "staging")], [("wipe", "other")])


def test_after_a_rollback_of_the_task_a_retry_follows_the_hosts_again(state) -> None:
    put(state, **ON_STAGING | {"nodes": ("other",)})
    start(state, **ON_STAGING)
    end(state)
    put(state, **ON_PROD)
    done(state, RollBackJob(KEY, 1))
    assert pairs(state) == [("wipe", "other")]


def test_the_rule_begins_with_feature_level_5_also_for_a_run_that_already_waits(state) -> None:
    state.level = 4
    for name in ("staging", "prod"):
        start(state, **ON_STAGING)
        end(state)
        assert waiting_on_own_revision(state, job(state), definition(**ON_PROD)) == 0
        put(state, **ON_PROD)
        state.level = 5 if name == "staging" else 4
        assert pairs(state) == [("wipe", name)]
        end(state, AttemptState.SUCCEEDED)
        state.level = 4


def passes(state: ClusterState, name: str) -> None:
    report = HealthReport(job(state).uid, "role", f"id-{name}", well=True)
    done(state, ReportHealth(f"id-{name}", 1, (report,)))


def role(name: str) -> tuple[Check, ...]:
    return (Check("role", CommandProbe(("is", name))),)


@pytest.mark.parametrize("keys", [{}, {"mode": Mode.PARALLEL, "shards": 1}], ids=["run", "shard"])
@pytest.mark.parametrize(
    "new", [{"checks": role("prod")}, {"checks": role("staging"), "nodes": ("prod",)}], ids=["check", "nodes"]
)
def test_a_retry_fails_if_the_checks_that_chose_its_hosts_no_longer_run(state, keys, new) -> None:
    run_id = start(state, task=WIPE, retry=RETRY, checks=role("staging"), **keys)
    passes(state, "staging")
    end(state)
    put(state, task=CHECK, **new, **keys)
    passes(state, "prod")
    assert pairs(state) == []
    assert run_row(state, run_id).state is RunState.FAILED
    assert "health checks of revision 1" in words(run_row(state, run_id + "#0" * bool(keys)).reason)


def test_a_retry_goes_on_while_its_checks_still_run(state) -> None:
    start(state, **ON_STAGING, checks=role("staging"))
    passes(state, "staging")
    end(state)
    put(state, task=CHECK, nodes=("prod", "staging"), checks=role("staging"))
    passes(state, "prod")
    assert pairs(state) == [("wipe", "staging")]
