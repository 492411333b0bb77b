"""Flows, problems and silences know a job by its uid: after a move, a deletion, and a new job under an old name."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from peercron.alerts.services.pagerduty import event_of
from peercron.core.apply.jobs import deleted_jobs
from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, MoveJob, PutJob
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import RetryFlow, RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Require
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.flows.step_results import earlier_results
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.reasons import words
from peercron.views.runs.flows import flow_view
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, OPS, SUCCEEDED, WatchedCluster
from tests.core.builders import NOW, definition, done, finished, job
from tests.core.invariants import violations

DAY = (("day", "monday"),)


class Cluster(WatchedCluster):
    def must(self, command: Any) -> Any:
        value = done(self.state, command, self.now_ms).value
        self.plan()
        assert violations(self.state) == []
        return value

    def apply(self, *, prune: bool = True, **after: str) -> None:
        """Apply a file with these jobs. A value lists the job's `after`, or is "timed"."""
        self.must(ApplyJobs(tuple([_job(*each) for each in after.items()]), "file" if prune else None))

    def move(self, old: str, new: str) -> None:
        self.must(MoveJob(f"default/{old}", "default", new))

    def begin(self, name: str = "extract") -> str:
        return self.must(RunJob(f"default/{name}", DAY))

    def succeed(self, *names: str) -> None:
        """Let these jobs succeed, each with its name as its result."""
        for name in names:
            self.must(finished(self.running(name)[0], result=json.dumps({"by": name}), finished_ms=self.now_ms))

    def seen_by(self, name: str) -> tuple[Any, list[str]]:
        """Return the params of the job's running run, and the steps whose results it has."""
        (run,) = self.running(name)
        return run.params, sorted(json.loads(earlier_results(self.state, run).as_json))

    def ledger(self, name: str) -> list[tuple[str, str]]:
        return [(each.outcome.value, words(each.reason)) for each in entries_of(self.state, job(self.state, name).uid)]

    def steps(self, flow_id: str) -> dict[str, str]:
        view = flow_view(self.state, find_flow(self.state, flow_id))
        return {step["job"].removeprefix("default/"): step["state"] for step in view["steps"]}

    def incidents(self) -> list[tuple[str, str]]:
        message = self.send()
        events = [event_of("key", message, entry) for entry in message.entries] if message else []
        return [(event["event_action"], event["dedup_key"]) for event in events]


@pytest.fixture
def _no_returns(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a job with the name of a deleted one be a new job."""
    monkeypatch.setattr(deleted_jobs, "RETURNABLE_JOBS_MAX", 0)


def _job(name: str, after: str) -> Definition:
    if after == "timed":
        return definition(name, trigger=EveryTrigger(MINUTE, NOW), owner="file", notify=OPS)
    upstreams = tuple([f"default/{each}" for each in after.split()])
    return definition(name, trigger=ManualTrigger(), after=upstreams, owner="file", notify=OPS)


@pytest.fixture(params=[4, 5], ids=["raised from level 4", "level 5"])
def c(request) -> Cluster:
    """Return a cluster. `upgrade` raises it to level 5."""
    cluster = Cluster()
    cluster.state.level = min(request.param, cluster.state.level)
    return cluster


def upgrade(c: Cluster) -> None:
    c.state.level = max(member.info.level for member in c.state.members.values())


def test_a_move_keeps_the_problem_and_its_incident(c) -> None:
    c.put()
    c.slot(FAILED)
    ((_, incident),) = c.incidents()
    upgrade(c)
    c.move("job", "renamed")
    assert (c.told(), c.open()) == ([], ["failed renamed"])
    c.move("renamed", "again")
    c.wait()
    c.end(SUCCEEDED, "again")
    assert c.incidents() == [("resolve", incident)]


def test_a_notice_that_waits_gets_the_new_name_unless_it_is_of_a_deleted_job(c) -> None:
    c.put()
    c.slot(FAILED)
    c.told()
    c.must(DeleteJob("default/job"))
    c.wait()
    c.put()
    c.slot(FAILED)
    upgrade(c)
    c.move("job", "renamed")
    assert c.told() == ["gone failed job", "opened failed renamed"]


def test_a_silence_of_a_name_moves_with_its_job_and_ends_with_it(c) -> None:
    c.put()
    for pattern in ("job", "default/job", "etl-*"):
        c.must(SilenceAlerts(pattern, len(pattern) * 60 * MINUTE))
    until_ms = c.state.silences["default/job"].until_ms
    c.slot(FAILED)
    upgrade(c)
    c.move("job", "renamed")
    c.look()
    assert (c.told(), sorted(c.state.silences)) == ([], ["etl-*", "renamed"])
    assert c.state.silences["renamed"].until_ms == until_ms
    c.must(DeleteJob("default/renamed"))
    assert list(c.state.silences) == ["etl-*"]


def test_a_silence_stays_for_a_node_or_a_queue_of_the_same_name(c) -> None:
    upgrade(c)
    c.must(PutItem("default", "mails", b""))
    for name in ("a", "mails"):
        c.put(name)
        c.must(SilenceAlerts(name, MINUTE))
        c.move(name, f"{name}2")
    assert sorted(c.state.silences) == ["a", "a2", "mails", "mails2"]


def failed_flow(c: Cluster) -> str:
    c.apply(extract="", bill="extract", load="extract")
    flow_id = c.begin()
    c.succeed("extract", "bill")
    c.end(FAILED, "load")
    upgrade(c)
    return flow_id


def test_a_retry_runs_a_failed_step_that_was_moved(c) -> None:
    flow_id = failed_flow(c)
    c.move("load", "store")
    assert c.must(RetryFlow(flow_id)) == 1
    assert c.state.problems["flow default/extract"].step == "default/store"
    assert c.seen_by("store") == (DAY, ["bill", "extract"])
    c.succeed("store")
    assert (c.open(), c.steps(flow_id)) == ([], dict.fromkeys(("extract", "bill", "store"), "succeeded"))


def test_a_retry_does_not_repeat_a_moved_step_that_had_succeeded(c) -> None:
    c.apply(extract="", bill="extract", clean="extract", load="bill clean")
    flow_id = c.begin()
    c.succeed("extract", "bill")
    c.end(FAILED, "clean")
    upgrade(c)
    c.apply(prune=False, load="clean")
    c.move("bill", "invoice")
    c.apply(prune=False, load="invoice clean")
    c.must(RetryFlow(flow_id))
    assert c.running("invoice") == []
    c.succeed("clean")
    assert c.seen_by("load") == (DAY, ["clean", "extract", "invoice"])


def test_a_run_retry_of_a_moved_step_counts_for_its_flow(c) -> None:
    flow_id = failed_flow(c)
    run_id = c.state.problems["flow default/extract"].run_id
    c.move("load", "store")
    del c.state.ended_runs[job(c.state, "store").uid]  # only the flow still knows the run
    c.must(RunJob("default/store", again=run_id, alone=True))
    c.succeed("store")
    assert (c.open(), c.steps(flow_id)["store"]) == ([], "succeeded")


def test_a_moved_first_job_keeps_its_flows(c) -> None:
    flow_id = failed_flow(c)
    c.apply(extract="", bill="", load="")
    c.move("extract", "fetch")
    c.apply(fetch="", bill="fetch", load="fetch")
    assert c.open() == ["failed load", "flow fetch"]
    assert c.must(RetryFlow(flow_id)) == 1
    c.succeed("load")
    assert (c.open(), len(c.state.ended_flows[job(c.state, "fetch").uid])) == ([], 1)


def test_the_problem_of_a_flow_ends_when_its_only_failed_step_is_deleted(c) -> None:
    failed_flow(c)
    c.must(DeleteJob("default/load"))
    assert c.open() == []


def test_the_problem_of_a_flow_stays_while_steps_after_the_deleted_one_are_undone(c) -> None:
    c.apply(extract="", clean="extract", load="clean")
    flow_id = c.begin()
    c.succeed("extract")
    c.end(FAILED, "clean")
    upgrade(c)
    c.apply(extract="", tidy="extract", load="tidy")
    assert c.state.problems["flow default/extract"].step == "default/clean (deleted)"
    c.must(RetryFlow(flow_id))
    c.succeed("tidy", "load")
    assert c.open() == []


def test_a_step_that_fails_and_is_deleted_before_its_flow_ends_leaves_no_problem(c) -> None:
    c.apply(extract="", bill="extract", load="extract")
    c.begin()
    c.succeed("extract")
    c.end(FAILED, "load")
    upgrade(c)
    c.must(DeleteJob("default/load"))
    c.succeed("bill")
    assert c.open() == []


def test_the_problem_of_a_flow_ends_when_a_step_that_has_left_it_is_repaired(c) -> None:
    failed_flow(c)
    run_id = c.state.problems["flow default/extract"].run_id
    c.apply(prune=False, load="")
    del c.state.ended_runs[job(c.state, "load").uid]
    c.must(RunJob("default/load", again=run_id))
    c.succeed("load")
    assert c.open() == []


def test_a_new_job_does_not_inherit_the_success_of_a_deleted_step(c) -> None:
    c.apply(extract="", bill="extract", clean="extract", load="bill clean")
    flow_id = c.begin()
    c.succeed("extract", "bill")
    c.end(FAILED, "clean")
    old = job(c.state, "bill").uid
    c.apply(extract="", clean="extract", load="clean")
    c.apply(extract="", bill="extract", clean="extract", load="bill clean")
    upgrade(c)
    assert c.steps(flow_id)[f"bill (deleted, {old})"] == "succeeded"
    assert c.must(RetryFlow(flow_id)) == 3


def test_the_success_of_a_step_that_has_returned_is_not_repeated(c) -> None:
    c.apply(extract="", clean="extract")
    c.begin()
    c.succeed("extract")
    (old,) = c.running("clean")
    upgrade(c)
    c.apply(extract="")
    c.apply(extract="", clean="extract", load="clean")
    c.must(finished(old))
    assert (c.running("clean"), len(c.running("load"))) == ([], 1)


@pytest.mark.usefixtures("_no_returns")
def test_the_end_of_a_deleted_step_is_not_that_of_the_new_job_with_its_name(c) -> None:
    c.apply(extract="", clean="extract")
    flow_id = c.begin()
    c.succeed("extract")
    (old,) = c.running("clean")
    upgrade(c)
    c.apply(extract="")
    c.apply(extract="", clean="extract", load="clean")
    c.must(finished(old))
    assert (c.running("load"), c.steps(flow_id)["clean"]) == ([], "running")
    c.succeed("clean")
    assert c.seen_by("load") == (DAY, ["clean", "extract"])


@pytest.mark.parametrize("prune", [True, False], ids=["pruned", "kept"])
@pytest.mark.parametrize("after", ["clean", "clean {}"])
def test_the_last_step_keeps_params_and_results_when_the_first_job_is_renamed(c, prune, after) -> None:
    c.apply(extract="", clean="extract", load=after.format("extract"))
    flow_id = c.begin()
    c.succeed("extract")
    upgrade(c)
    c.now_ms += MINUTE
    c.apply(prune=prune, fetch="", clean="fetch", load=after.format("fetch"))
    c.succeed("clean")
    assert c.seen_by("load") == (DAY, ["clean", "extract"])
    assert (c.running("load")[0].slot_ms, c.steps(flow_id)["load"]) == (NOW, "running")
    c.succeed("load")
    assert (c.state.flows, c.open(), c.running("fetch")) == ({}, [], [])


@pytest.mark.usefixtures("_no_returns")
def test_a_new_first_job_under_the_old_name_does_not_adopt_the_live_flow(c) -> None:
    c.apply(extract="", clean="extract", load="clean")
    flow_id = c.begin()
    c.succeed("extract")
    upgrade(c)
    c.apply(clean="", load="clean")
    c.apply(extract="", mail="extract", clean="", load="clean")
    assert c.running("mail") == []
    assert c.steps(flow_id)["load"] == "waiting"
    c.succeed("clean")
    assert c.seen_by("load") == (DAY, ["clean", "extract"])


@pytest.mark.parametrize("is_running", [True, False], ids=["first job runs", "next step runs"])
def test_steps_that_a_deletion_cuts_off_are_skipped_with_the_reason(c, is_running) -> None:
    c.apply(extract="", clean="extract", load="clean", mail="load")
    c.begin()
    c.succeed(*["extract"] * (not is_running))
    upgrade(c)
    c.apply(fetch="", tidy="fetch", load="tidy", mail="load")
    (run,) = c.state.runs.values()
    c.must(finished(run))
    assert c.ledger("load") == c.ledger("mail") == [("skipped", "job default/extract was deleted")]
    assert (c.state.flows, c.state.runs, c.open()) == ({}, {}, [])


def test_a_step_does_not_run_without_the_work_of_an_upstream_job_that_was_replaced(c) -> None:
    c.apply(extract="", a="extract", b="extract", load="a b")
    c.begin()
    c.succeed("extract")
    upgrade(c)
    c.apply(fetch="", a="fetch", b2="fetch", load="a b2")
    c.succeed("a")
    assert c.ledger("load") == [("skipped", "`after` was edited while the flow ran, and b2 is not part of this flow")]


def test_a_step_of_a_flow_without_its_first_job_waits_for_all_steps_before_it(c) -> None:
    c.apply(extract="", a="extract", b="extract", b2="b", load="a b2")
    c.begin()
    c.succeed("extract")
    upgrade(c)
    c.apply(fetch="", a="fetch", b="fetch", b2="b", load="a b2")
    c.succeed("a", "b")
    assert c.ledger("load") == c.running("load") == []
    c.succeed("b2")
    assert c.seen_by("load") == (DAY, ["a", "b", "b2", "extract"])


def joined(c: Cluster, **more: str) -> None:
    c.apply(a="timed", b="timed", join="a b", **more)
    c.wait()
    c.succeed("a", "b")


def test_the_steps_after_a_deleted_join_keep_the_results_of_its_slot(c) -> None:
    joined(c, clean="join", load="clean")
    c.succeed("join")
    upgrade(c)
    c.apply(a="timed", b="timed", merge="a b", clean="merge", load="clean")
    c.succeed("clean")
    assert c.seen_by("load")[1] == ["a", "b", "clean", "join"]
    c.succeed("load")
    assert c.state.nights == {}


def test_a_slot_knows_a_moved_upstream_job(c) -> None:
    joined(c)
    run_id = c.end(FAILED, "join")
    upgrade(c)
    c.apply(prune=False, join="b")
    c.move("a", "a2")
    c.apply(prune=False, join="a2 b")
    c.must(RunJob("default/join", again=run_id))
    assert c.seen_by("join")[1] == ["a2", "b"]


@pytest.mark.usefixtures("_no_returns")
def test_a_slot_does_not_take_the_end_of_a_deleted_job_for_that_of_a_new_one(c) -> None:
    c.apply(a="timed", b="timed", join="a b")
    c.wait()
    c.succeed("a")
    run_id = c.end(FAILED, "b")
    upgrade(c)
    c.apply(b="timed", join="b")
    c.apply(a="timed", b="timed", join="a b")
    c.must(RunJob("default/b", again=run_id))
    c.succeed("b")
    assert c.running("join") == []


def test_a_waiting_end_has_the_result_of_a_moved_job_under_its_new_name(c) -> None:
    c.apply(a="timed", clean="a", b="timed", join="clean b")
    c.wait()
    c.succeed("a", "clean")
    upgrade(c)
    c.apply(prune=False, fetch="timed", clean="fetch")
    c.move("a", "a2")
    c.succeed("b")
    assert c.seen_by("join")[1] == ["a2", "b", "clean"]


def test_a_step_that_needs_any_success_ignores_upstream_jobs_outside_its_flow(c) -> None:
    c.apply(extract="", a="extract", load="a")
    c.begin()
    c.succeed("extract")
    upgrade(c)
    c.apply(prune=False, fetch="", a="fetch", b="fetch")
    c.must(PutJob(replace(_job("load", "a b"), require=Require.ANY_SUCCEEDED)))
    c.succeed("a")
    assert c.seen_by("load") == (DAY, ["a", "extract"])
