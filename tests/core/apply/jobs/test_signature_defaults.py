"""Later steps inherit the defaults that the function of the flow's first job has reported."""

from __future__ import annotations

import pytest

from peercron.core.command_result import Refusal
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import Backfill, ReportDefaults, RunJob
from peercron.core.limits import FLOWS_KEPT_PER_JOB
from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import Concurrency, Mode, Overlap, Require
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.param_digests import KNOWN_DEFAULTS, digest_of
from peercron.core.queries.flows.signature_defaults import variables_for_report
from peercron.core.queries.runs.lookups import find_run
from peercron.core.row_copies import replace
from peercron.views.json_rows import run_view
from tests.core.apply.flows.nightly_cluster import MONDAY, NightlyCluster, scheduled, step
from tests.core.builders import HOUR, job

PROD, STAGING, OWN = [(("db", value),) for value in ("prod", "staging", "own")]
FIRST = scheduled("a", "0 1 * * *", task=ClassTask("app:export"), overlap=Overlap.ALLOW)
LATER = step("b", "a", require=Require.ALL_DONE, overlap=Overlap.ALLOW)
QUEUE = {"queue": "default/q", "concurrency": Concurrency(per_node=1)}


class Cluster(NightlyCluster):
    """The function of `a` has the defaults `signature`. `dbs` has the `db` of each run of `b`."""

    def __init__(self, *definitions, **options):
        super().__init__(None, *definitions, **options)
        self.signature, self.reports, self.dbs = PROD, 0, {}
        self.ending, self.outcome = AttemptState.SUCCEEDED, self._outcome

    def _outcome(self, run):
        if run.live_attempt is None:
            return None
        if run.job_key == LATER.key:
            self.dbs[run.id] = dict(run.params).get("db")
            return AttemptState.SUCCEEDED
        known = variables_for_report(self.state, run, run.definition).get(KNOWN_DEFAULTS)
        if self.signature is not None and known not in (None, digest_of(self.signature)):
            self.must(ReportDefaults(run.id, run.live_attempt.token, self.signature))
            self.reports += 1
        return self.ending

    def after(self, command):
        self.must(command)
        self.settle()
        return list(self.dbs.values())


@pytest.mark.parametrize("keys", [{}, {"mode": Mode.PARALLEL, "shards": 2}, QUEUE | {"mode": Mode.QUEUE}])
@pytest.mark.parametrize("ending", [AttemptState.SUCCEEDED, AttemptState.TIMED_OUT])
def test_one_report_serves_all_later_flows(keys, ending):
    cluster = Cluster(replace(FIRST, overlap=Overlap.FORBID, **keys), LATER)
    cluster.ending = AttemptState.SUCCEEDED if "queue" in keys else ending
    cluster.run_until(MONDAY + 2 * HOUR)
    cluster.after(RunJob(FIRST.key, OWN))
    assert cluster.after(RunJob(FIRST.key, (("day", "mon"),))) == ["prod", "own", "prod"]
    assert (cluster.reports, job(cluster.state, "a").revision_number) == (1, 1)


@pytest.mark.parametrize("jobs", [(replace(FIRST, params=OWN), LATER), (FIRST, replace(LATER, params=OWN))])
def test_the_defaults_of_definitions_go_first(jobs):
    assert Cluster(*jobs).after(RunJob(FIRST.key)) == ["own"]


def test_the_backfill_of_a_new_step_gets_the_defaults_without_a_run_of_the_function():
    cluster = Cluster(FIRST)
    cluster.run_until(MONDAY + 2 * HOUR)
    cluster.must(PutJob(LATER))
    cluster.signature = None
    assert cluster.after(Backfill(FIRST.key, (MONDAY + HOUR,), judged_index=cluster.state.index)) == ["prod"]


@pytest.mark.parametrize("alone", [False, True])
def test_the_retry_of_a_step_keeps_the_defaults_of_its_flow(alone):
    cluster = Cluster(FIRST, LATER)
    for signature in (PROD, STAGING, ()):
        cluster.signature = signature
        cluster.after(RunJob(FIRST.key))
    retry = RunJob(LATER.key, again=next(iter(cluster.dbs)), alone=alone)
    assert cluster.after(retry) == ["prod", "staging", None, "prod"]


def test_a_running_function_keeps_its_defaults_when_newer_code_reports_others():
    cluster = Cluster(FIRST, LATER)
    cluster.after(RunJob(FIRST.key))
    cluster.signature = None
    cluster.must(RunJob(FIRST.key))
    newer = cluster.state.runs[cluster.must(RunJob(FIRST.key))]
    assert cluster.after(ReportDefaults(newer.id, newer.live_attempt.token, STAGING)) == ["prod", "prod", "staging"]


def test_another_task_has_none_of_the_defaults():
    cluster = Cluster(FIRST, LATER)
    cluster.after(RunJob(FIRST.key))
    cluster.signature = STAGING
    cluster.must(RunJob(FIRST.key))
    cluster.after(PutJob(replace(FIRST, task=CommandTask(("true",)))))
    assert cluster.after(RunJob(FIRST.key)) == ["prod", "staging", None]


def test_a_call_passes_on_its_argument_instead_of_the_default():
    cluster = Cluster(replace(FIRST, trigger=ManualTrigger(), **QUEUE), LATER)
    cluster.after(RunJob(FIRST.key))
    assert cluster.after(PutItem("default", "q", b'{"db":"test"}')) == ["prod", "test"]


def test_the_retry_of_a_step_whose_flow_is_gone_gets_the_defaults():
    cluster = Cluster(replace(FIRST, trigger=ManualTrigger(), **QUEUE), LATER)
    cluster.after(RunJob(FIRST.key))
    cluster.run_until(MONDAY + HOUR)
    for _ in range(FLOWS_KEPT_PER_JOB + 1):
        cluster.after(RunJob(FIRST.key))
    assert cluster.after(RunJob(LATER.key, again=next(iter(cluster.dbs))))[-1] == "prod"


def test_a_step_is_not_repeated_with_a_default_in_place_of_the_argument_of_its_call():
    cluster = Cluster(replace(FIRST, trigger=ManualTrigger(), params=(("db", "live"),), **QUEUE), LATER)
    assert cluster.after(PutItem(*QUEUE["queue"].split("/"), b'{"db": "test"}')) == ["test"]
    cluster.run_until(MONDAY + HOUR)
    for _ in range(FLOWS_KEPT_PER_JOB + 1):
        assert cluster.after(RunJob(FIRST.key))[-1] == "live"
    with pytest.raises(AssertionError, match="given_params_dropped"):
        cluster.must(RunJob(LATER.key, again=next(iter(cluster.dbs))))


def test_a_stale_or_invalid_report_is_refused():
    cluster = Cluster(FIRST)
    run = cluster.state.runs[cluster.must(RunJob(FIRST.key))]
    assert cluster.do(ReportDefaults(run.id, 1, PROD)).code is Refusal.STALE_TOKEN
    assert cluster.do(ReportDefaults(run.id, run.live_attempt.token, PROD * 2)).code is Refusal.INVALID


@pytest.mark.parametrize(("typed", "dbs"), [((), [None]), (OWN, [None]), ((("bd", "own"),), [])])
def test_a_step_that_declares_other_params_runs_without_those_of_the_signature(typed, dbs):
    cluster = Cluster(FIRST, replace(LATER, declared_params=(DeclaredParam("day"),)))
    assert cluster.after(RunJob(FIRST.key, typed)) == dbs


DSN = (("db", "postgres://ann:tiger@db/shop"),)


@pytest.mark.parametrize(("level", "db"), [(6, DSN[0][1]), (7, None)])
def test_a_reported_secret_is_not_inherited_from_level_7_on(level, db):
    cluster = Cluster(FIRST, LATER, level=level)
    cluster.signature = DSN
    assert (cluster.after(RunJob(FIRST.key)), cluster.reports) == ([db], 1)


def with_stored_secret(first=FIRST):
    """Return a cluster at level 7 in which a step has inherited a password at level 6."""
    cluster = Cluster(first, LATER, level=6)
    cluster.signature = (*DSN, ("day", "mon"))
    cluster.run_until(MONDAY + 2 * HOUR)
    assert cluster.after(RunJob(FIRST.key)) == [DSN[0][1]] * 2
    cluster.state.level, cluster.signature = 7, None
    return cluster


@pytest.mark.parametrize("alone", [False, True])
@pytest.mark.parametrize("later_flows", [0, 1, FLOWS_KEPT_PER_JOB + 1])
def test_the_retry_of_a_step_loses_a_secret_that_level_6_has_stored(alone, later_flows):
    cluster = with_stored_secret()
    for _ in range(later_flows):
        run = cluster.state.runs[cluster.must(RunJob(FIRST.key))]
        cluster.after(ReportDefaults(run.id, run.live_attempt.token, (("day", "mon"),), ("db",)))
    cluster.after(RunJob(LATER.key, again=next(iter(cluster.dbs)), alone=alone))
    assert find_run(cluster.state, list(cluster.dbs)[-1]).params == (("day", "mon"),)


def test_readers_do_not_see_a_secret_that_a_step_has_inherited_at_level_6():
    cluster = with_stored_secret()
    assert run_view(cluster.state, find_run(cluster.state, next(iter(cluster.dbs))))["params"] == {"day": "mon"}


def test_a_secret_in_the_params_of_the_first_job_is_inherited_even_after_an_edit():
    cluster = with_stored_secret(replace(FIRST, params=DSN))
    cluster.must(PutJob(FIRST))
    assert cluster.after(RunJob(LATER.key, again=next(iter(cluster.dbs)))) == [DSN[0][1]] * 3
