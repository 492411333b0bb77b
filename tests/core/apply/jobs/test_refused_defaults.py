"""A step runs without an inherited default that it would refuse."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import RetryFlow, RunJob
from peercron.core.expressions.patterns import Matcher
from peercron.core.limits import PARAMS_MAX
from peercron.core.model.params import DeclaredParam
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import HttpTask
from peercron.core.row_copies import replace
from peercron.core.validation.params import is_refused
from tests.core.apply.flows.nightly_cluster import NightlyCluster, scheduled, step

DAY, CSV = ("day", "mon"), ("format", "csv")
FIRST = scheduled("a", "0 1 * * *", params=(CSV, DAY))


def declaring(*declared, **keys):
    return step("b", "a", declared_params=(*declared, DeclaredParam("day")), **keys)


CHOOSY = declaring(DeclaredParam("format", choices=("pdf", "html")))
REFUSING = [CHOOSY, declaring(DeclaredParam("format", pattern="pdf|html")), declaring(DeclaredParam("FORMAT"))]


class Cluster(NightlyCluster):
    """`got` has the name and the params of each later step that has run."""

    def __init__(self, *definitions, **options):
        super().__init__(None, *definitions, **options)
        self.got, self.outcome = [], self._outcome

    def _outcome(self, run):
        if run.live_attempt is not None and run.job_key != FIRST.key:
            self.got.append((run.definition.name, run.params))
        return run.live_attempt and AttemptState.SUCCEEDED

    def after(self, command):
        self.must(command)
        self.settle()
        return self.got


@pytest.mark.parametrize("later", REFUSING)
def test_only_the_step_that_refuses_a_default_lacks_it(later):
    assert Cluster(FIRST, later, step("c", "b")).after(RunJob(FIRST.key)) == [("b", (DAY,)), ("c", (CSV, DAY))]


@pytest.mark.parametrize("later", REFUSING)
def test_at_level_6_the_step_fails_and_its_retry_succeeds_after_the_upgrade(later):
    cluster = Cluster(FIRST, later, level=6)
    flow_id = cluster.must(RunJob(FIRST.key))
    cluster.settle()
    assert cluster.got == []
    cluster.state.level = 7
    assert cluster.after(RetryFlow(flow_id)) == [("b", (DAY,))]


def test_a_given_param_that_the_step_refuses_still_fails_it():
    assert Cluster(FIRST, CHOOSY).after(RunJob(FIRST.key, (CSV,))) == []


def test_an_allowed_default_is_inherited():
    first = replace(FIRST, params=(("format", "pdf"),))
    assert Cluster(first, CHOOSY).after(RunJob(FIRST.key)) == [("b", first.params)]


def test_a_waiting_step_loses_the_default_that_an_edit_refuses():
    cluster = Cluster(FIRST, declaring(DeclaredParam("format"), pool="missing"))
    assert cluster.after(RunJob(FIRST.key)) == []
    assert cluster.after(PutJob(CHOOSY)) == [("b", (DAY,))]


def test_an_http_step_runs_without_a_default_that_no_header_can_carry():
    first, later = (
        replace(FIRST, params=(("text", "a\nb"), DAY)),
        step("b", "a", task=HttpTask("POST", "http://localhost/")),
    )
    assert Cluster(first, later).after(RunJob(FIRST.key)) == [("b", (DAY,))]


def test_a_step_runs_without_the_defaults_for_which_it_has_no_room():
    own = tuple((f"p{n}", "") for n in range(PARAMS_MAX - 1))
    assert Cluster(FIRST, step("b", "a", params=own)).after(RunJob(FIRST.key)) == [("b", (*own, CSV))]


def test_a_default_is_not_left_out_because_the_matcher_has_no_steps_left():
    matcher = Matcher()
    assert None in [matcher.matches("x{1000}", str(n)) for n in range(20)]
    assert not is_refused(REFUSING[1], *CSV, matcher)
