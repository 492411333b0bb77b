"""A run has the task and the defaults of one revision, and keeps the params that somebody gave."""

from __future__ import annotations

import json

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.message_queues import ReplayItems
from peercron.core.commands.runs import RunJob
from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import Concurrency, Mode, Overlap
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.runs.params import inherited_names
from peercron.core.reasons import code_of
from peercron.core.row_copies import replace
from tests.core.apply.flows.nightly_cluster import DAY, MONDAY, NightlyCluster, name_of, scheduled, step
from tests.core.builders import HOUR, info, job

PROD, STAGING, TYPED, OWN = [(("db", value),) for value in ("prod", "staging", "typed", "own")]
CHECK = scheduled("a", "0 1 * * *", task=CommandTask(("check",)), params=PROD, overlap=Overlap.QUEUE_ALL)
QUEUE = {"mode": Mode.QUEUE, "queue": "default/q", "concurrency": Concurrency(per_node=1)}
GIVEN = pytest.mark.parametrize(("given", "expected"), [((), "staging"), (PROD, "prod"), (TYPED, "typed")])


class Cluster(NightlyCluster):
    def __init__(self, *definitions, failing="", folder=None, **options):
        super().__init__(folder, *definitions, **options)
        #: Job -> the command and the value of `db` of its last attempt.
        self.last, self.failing, self.outcome = {}, failing, self._outcome

    def _outcome(self, run):
        self.last[name_of(run.job_key)] = f"{run.definition.task.argv[0]} {dict(run.params).get('db')}"
        if run.live_attempt is None:
            return None
        return AttemptState.FAILED if name_of(run.job_key) == self.failing else AttemptState.SUCCEEDED

    def run(self, name="a", params=(), **options):
        run_id = self.must(RunJob(f"default/{name}", params, **options))
        self.settle()
        return run_id

    def edit(self, name="a", **changes):
        self.failing, changes = "", {"task": CommandTask(("wipe",)), "params": STAGING} | changes
        self.must(PutJob(replace(job(self.state, name).definition, **changes)))


def test_the_retry_that_the_report_advises_has_the_new_task_with_the_new_default(tmp_path):
    cluster = Cluster(CHECK, failing="a", folder=tmp_path)
    cluster.run_until(MONDAY + 2 * HOUR)
    cluster.edit()
    cluster.repair()
    cluster.close()
    assert cluster.last == {"a": "wipe staging"}


@GIVEN
@pytest.mark.parametrize("has_shards", [False, True])
def test_a_retry_of_a_retry_keeps_only_given_params(given, expected, has_shards):
    cluster = Cluster(replace(CHECK, mode=Mode.PARALLEL, shards=2) if has_shards else CHECK, failing="a")
    second = cluster.run(again=cluster.run(params=given))
    cluster.edit()
    cluster.run(again=second, failed_only=has_shards)
    assert cluster.last == {"a": f"wipe {expected}"}


@GIVEN
@pytest.mark.parametrize("mode", [{}, QUEUE])
def test_a_waiting_run_keeps_only_given_params(given, expected, mode):
    cluster = Cluster(replace(CHECK, **mode))
    for _ in range(2):
        cluster.must(RunJob("default/a", given))
    cluster.must(PutJob(step("b", "a", overlap=Overlap.QUEUE_ALL)))
    cluster.edit()
    items = cluster.state.items.get("default/q", {}).values()
    assert [json.loads(item.payload)["params"] for item in items] == [{"db": expected}] * (2 if mode else 0)
    assert cluster.state.item_bytes == sum(item.size for item in items)
    cluster.settle()
    assert cluster.last == {"a": f"wipe {expected}", "b": f"true {expected}"}


@GIVEN
def test_a_replayed_dead_letter_keeps_only_given_params(given, expected):
    cluster = Cluster(replace(CHECK, **QUEUE), failing="a")
    cluster.run(params=given)
    cluster.run_until(MONDAY)
    cluster.edit()
    cluster.must(ReplayItems("default", "q", 1))
    cluster.settle()
    assert cluster.last == {"a": f"wipe {expected}"}


def test_a_waiting_run_fails_if_its_default_becomes_a_required_param():
    cluster = Cluster(step("a", params=PROD, overlap=Overlap.QUEUE_ALL))
    runs = [cluster.must(RunJob("default/a", given)) for given in ((), (), TYPED)]
    cluster.edit(params=(), declared_params=(DeclaredParam("db", required=True),))
    cluster.settle()
    assert [find_run(cluster.state, each).state for each in runs] == ["succeeded", "failed", "succeeded"]


@pytest.mark.parametrize(
    ("keys", "by_default", "by_hand"),
    [
        ({}, "prod", "prod"),
        ({"params": OWN}, "own", "prod"),
        ({"declared_params": (DeclaredParam("db"),)}, "prod", "prod"),
        ({"declared_params": (DeclaredParam("other"),)}, None, None),
    ],
)
def test_a_step_gets_the_default_of_the_first_job_unless_it_has_its_own(keys, by_default, by_hand):
    cluster = Cluster(CHECK, step("b", "a", **keys), step("c", "b"))
    for given, expected in (((), by_default), (PROD, by_hand)):
        cluster.run(params=given)
        assert cluster.last == {"a": "check prod", "b": f"true {expected}", "c": "true prod"}


@GIVEN
@pytest.mark.parametrize("how", ["flow", "run", "alone"])
def test_the_steps_follow_a_retry_of_the_first_job(given, expected, how):
    cluster = Cluster(CHECK, step("b", "a"), failing="a")
    first = cluster.run(params=given)
    cluster.edit()
    if how != "flow":
        cluster.run(again=first, alone=how == "alone")
    cluster.type(f"peercron flow retry {first}")
    assert cluster.last == {"a": f"wipe {expected}", "b": f"true {expected}"}


@pytest.mark.parametrize("is_flow_kept", [True, False])
def test_a_retried_step_has_its_new_default_and_passes_on_the_one_that_the_first_job_had(is_flow_kept):
    cluster = Cluster(CHECK, step("b", "a", params=OWN), step("c", "b"), failing="b")
    cluster.run()
    cluster.edit()
    cluster.edit("b")
    if not is_flow_kept:
        cluster.state.ended_flows.clear()
    cluster.run("b", again=cluster.rows("b")[0].run_id)
    assert cluster.last == {"a": "check prod", "b": "wipe staging", "c": "true prod"}


def test_a_join_passes_on_only_its_own_defaults():
    cluster = Cluster(CHECK, replace(CHECK, name="b"), step("j", "a b", params=OWN), step("k", "j"), step("l", "a b"))
    cluster.run_until(MONDAY + 2 * HOUR)
    assert (cluster.last["k"], cluster.last["l"]) == ("true own", "true None")


def test_a_dropped_run_is_retried_only_if_it_was_given_no_params():
    cluster = Cluster(CHECK, failing="a")
    plain, typed = cluster.run(), cluster.run(params=TYPED)
    cluster.state.ended_runs.clear()
    cluster.edit()
    assert code_of(cluster.do(RunJob("default/a", again=typed)).detail) == "given_params_dropped"
    cluster.run(again=plain)
    assert cluster.last == {"a": "wipe staging"}


@pytest.mark.parametrize(("given", "expected"), [((), "staging"), (TYPED, "typed")])
def test_a_run_from_before_the_upgrade_loses_the_defaults_of_its_revision(given, expected):
    cluster = Cluster(CHECK, failing="a", level=5)
    first = cluster.run(params=given)
    cluster.must(OpenSession(info("a"), 2))
    cluster.edit()
    cluster.run(again=first)
    assert cluster.last == {"a": f"wipe {expected}"}


def test_level_5_keeps_old_defaults_in_a_retry_and_passes_none_on():
    cluster = Cluster(CHECK, step("b", "a"), failing="a", level=5)
    first = cluster.run()
    cluster.edit()
    cluster.run(again=first)
    assert cluster.last == {"a": "wipe prod", "b": "true None"}


@pytest.mark.parametrize("level", [5, 6])
def test_the_waiting_slots_of_a_backfill_get_the_new_default(level):
    cluster = Cluster(CHECK, level=level)
    cluster.backfill("a", MONDAY - 3 * DAY, cluster.now_ms)
    cluster.edit()
    cluster.settle()
    assert cluster.last == {"a": "wipe staging"}


@pytest.mark.parametrize(("own", "given", "names"), [((), (), ("db",)), (OWN, (), ()), ((), PROD, ())])
def test_a_param_is_inherited_unless_it_is_given_or_the_steps_own(own, given, names):
    later = step("b", "a", params=own)
    cluster = Cluster(CHECK, later)
    cluster.run(params=given)
    assert inherited_names(cluster.state, find_run(cluster.state, cluster.rows("b")[0].run_id), later) == names
