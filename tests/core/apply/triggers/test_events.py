"""Events that start jobs: emitted events, webhooks, queues and probes."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.external_triggers import CallHook, EmitEvent
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import NackItems, PutItem, PutQueue, ReceiveItems, ReplayItems
from peercron.core.commands.runs import PlaceRun
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, CommandProbe, EndpointProbe, FileProbe, HealthReport
from peercron.core.model.members import Configuration, Seat
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.task_kinds import ClassTask, HttpTask
from peercron.core.model.triggers import EventTrigger, HookTrigger, ProbeTrigger, QueueTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.reasons import words
from peercron.core.reconciler.health_checks import assigned_checks
from tests.core.builders import (
    NOW,
    all_runs,
    cluster,
    complaint,
    definition,
    done,
    finished,
    info,
    job,
    node_of,
    only_run,
    put,
    refused,
)

DEPLOYED = EventTrigger("default", "deployed")
DOWN = ProbeTrigger(Check(TRIGGER_CHECK, EndpointProbe("db", 5432)), well=False)
FILE = ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/in"), rise=1, fall=1))


def test_an_event_starts_each_job_that_waits_for_it_once() -> None:
    state = cluster("a")
    for name in ("x", "y"):
        put(state, name, trigger=DEPLOYED)
    put(state, "z", trigger=EventTrigger("default", "other"))
    answer = done(state, EmitEvent("default", "deployed", (("tag", "v1"),)))
    assert answer.value == 2
    assert {(run.job_key, run.params, words(run.cause)) for run in all_runs(state)} == {
        (f"default/{name}", (("tag", "v1"),), "event default/deployed") for name in ("x", "y")
    }


def test_an_event_without_listeners_is_not_an_error() -> None:
    assert done(cluster("a"), EmitEvent("default", "deployed")).value == 0
    assert refused(cluster("a"), EmitEvent("default", "no good")) is Refusal.INVALID


def test_an_event_with_invalid_params_starts_no_job() -> None:
    state = cluster("a")
    put(state, "x", trigger=DEPLOYED)
    put(state, "y", trigger=DEPLOYED, task=HttpTask("GET", "http://127.0.0.1/"))
    assert refused(state, EmitEvent("default", "deployed", (("text", "two\nlines"),))) is Refusal.INVALID
    assert not state.runs


def test_an_event_for_a_paused_job_with_forbid_is_skipped_with_the_reason() -> None:
    state = cluster("a")
    put(state, trigger=DEPLOYED, is_forbid_explicit=True)
    done(state, PauseJob("default/job"))
    done(state, EmitEvent("default", "deployed"))
    (entry,) = entries_of(state, job(state).uid)
    assert (entry.outcome, words(entry.reason)) == (RunState.SKIPPED, "the job was paused; event default/deployed")


def test_a_deleted_or_edited_job_no_longer_waits_for_the_event() -> None:
    state = cluster("a")
    put(state, trigger=DEPLOYED)
    put(state)
    assert state.listening == {}
    put(state, trigger=DEPLOYED)
    done(state, DeleteJob("default/job"))
    assert state.listening == {}


def test_a_webhook_starts_a_run_with_its_params() -> None:
    state = cluster("a")
    put(state, trigger=HookTrigger(), overlap=Overlap.ALLOW)
    for day in ("mon", "tue"):
        run_id = done(state, CallHook("default/job", (("day", day),))).value
        assert state.runs[str(run_id)].params == (("day", day),)
    assert len(state.runs) == 2


def test_a_job_without_a_webhook_cannot_be_called() -> None:
    state = cluster("a")
    put(state)
    assert refused(state, CallHook("default/job")) is Refusal.CONFLICT
    assert refused(state, CallHook("default/nobody")) is Refusal.NOT_FOUND
    put(state, trigger=HookTrigger())
    assert refused(state, CallHook("default/job", (("no good", ""),))) is Refusal.INVALID


def test_a_queue_item_creates_a_run_that_a_later_command_places() -> None:
    state = cluster("a")
    planner = Planner(state)
    put(state, trigger=QueueTrigger("default", "mail"))
    done(state, PutItem("default", "mail", b"x"))
    run = only_run(state)
    assert (words(run.cause), run.state) == ("queue default/mail", RunState.QUEUED)
    done(state, PutItem("default", "other", b"x"))
    assert len(state.runs) == 1
    for command in planner.plan(NOW):
        apply(state, command, NOW)
    assert only_run(state).state is RunState.RUNNING


def report(state: ClusterState, name: str, *, well: bool, session: int = 1) -> None:
    result = HealthReport(job(state).uid, TRIGGER_CHECK, f"id-{name}", well)
    done(state, ReportHealth(f"id-{name}", session, (result,)))


def probed(trigger: ProbeTrigger, *names: str, **changes: Any) -> ClusterState:
    state = cluster(*names)
    put(state, trigger=trigger, overlap=Overlap.ALLOW, **changes)
    return state


def test_an_outage_that_several_nodes_report_is_one_event() -> None:
    state = probed(DOWN, "a", "b", "c")
    for name in "abc":
        report(state, name, well=True)
    report(state, "a", well=False)
    assert not state.runs  # only one of three nodes reports the outage
    report(state, "b", well=False)
    report(state, "c", well=False)
    assert [words(run.cause) for run in all_runs(state)] == ["probe: became bad"]
    for name in "abc":
        report(state, name, well=True)
    for name in "cab":
        report(state, name, well=False)
    assert len(all_runs(state)) == 2


def test_the_first_result_of_a_probe_starts_no_run() -> None:
    state = probed(DOWN, "a")
    report(state, "a", well=False)
    assert not state.runs
    put(state, trigger=ProbeTrigger(DOWN.check), overlap=Overlap.ALLOW)
    report(state, "a", well=False)
    report(state, "a", well=True)
    assert [words(run.cause) for run in all_runs(state)] == ["probe: became good"]


def test_members_that_join_or_leave_do_not_fire_a_probe_trigger() -> None:
    state = probed(DOWN, "a", "b", "c")
    for name in "abc":
        report(state, name, well=False)
    done(state, ExpireSession("id-a", 1))
    report(state, "b", well=True)
    done(state, OpenSession(info("a"), 2))
    report(state, "a", well=False, session=2)
    assert state.edges == {job(state).uid: {"": 0}}
    assert not state.runs


def test_a_change_while_no_node_was_probing_is_noticed_later() -> None:
    state = probed(FILE, "a")
    report(state, "a", well=False)
    done(state, OpenSession(info("a"), 2))
    report(state, "a", well=True, session=2)
    assert [words(run.cause) for run in all_runs(state)] == ["file /in appeared on a"]
    done(state, OpenSession(info("a"), 3))
    report(state, "a", well=True, session=3)
    assert len(all_runs(state)) == 1


def test_a_file_trigger_fires_separately_for_each_node() -> None:
    state = probed(FILE, "a", "b")
    for name in "ab":
        report(state, name, well=False)
    for name in "ab":
        report(state, name, well=True)
    assert [run.params for run in all_runs(state)] == [(("path", "/in"), ("node", name)) for name in "ab"]


def test_the_run_for_a_file_waits_for_the_node_that_has_the_file() -> None:
    state = probed(FILE, "a", "b", "c")
    report(state, "b", well=False)
    report(state, "b", well=True)
    (run,) = all_runs(state)
    assert node_of(state, run) == "b"
    done(state, ExpireSession("id-b", 1))
    run = state.runs[run.id]
    assert (run.state, words(run.reason)) == (
        RunState.QUEUED,
        "waits for node b, on which the job's trigger fired (the node is offline)",
    )
    planner = Planner(state)
    assert not [each for each in planner.plan(NOW) if isinstance(each, PlaceRun)]
    done(state, OpenSession(info("b"), 2))
    assert PlaceRun(run.id) in planner.plan(NOW)
    done(state, PlaceRun(run.id))
    assert node_of(state, state.runs[run.id]) == "b"


def test_if_the_node_with_the_file_was_removed_any_node_may_run() -> None:
    state = probed(FILE, "a", "b")
    configure(state, Configuration(tuple([Seat(f"id-{name}", name, f"{name}:7400") for name in "ab"])))
    report(state, "b", well=False)
    report(state, "b", well=True)
    (run,) = all_runs(state)
    done(state, ExpireSession("id-b", 1))
    configure(state, Configuration((Seat("id-a", "a", "a:7400"),)))
    done(state, PlaceRun(run.id))
    assert node_of(state, state.runs[run.id]) == "a"


def test_in_other_modes_than_single_a_run_may_go_to_a_node_without_the_file() -> None:
    state = probed(FILE, "a", "b", mode=Mode.STANDBY)
    report(state, "b", well=False)
    report(state, "b", well=True)
    (run,) = all_runs(state)
    assert node_of(state, run) == "a"
    assert dict(run.params)["node"] == "b"


def test_a_run_for_a_file_is_not_tried_elsewhere_if_its_node_lacks_the_class() -> None:
    state = probed(FILE, "a", "b", task=ClassTask("acme:Take"))
    report(state, "b", well=False)
    report(state, "b", well=True)
    (run,) = all_runs(state)
    done(state, finished(run, AttemptState.REFUSED, reason="not here"))
    ended = all_runs(state)[0]
    assert (ended.state, words(ended.reason)) == (RunState.FAILED, "no node has acme:Take (b: not here)")


def test_a_failing_trigger_probe_does_not_make_a_node_ineligible() -> None:
    state = probed(DOWN, "a")
    report(state, "a", well=True)
    report(state, "a", well=False)
    assert all_runs(state)[0].state is RunState.RUNNING


def test_every_eligible_node_runs_the_probe_of_a_trigger() -> None:
    state = cluster("a", "b")
    put(state, trigger=DOWN, nodes=("a",))
    assert [(duty.check, duty.subject) for duty in assigned_checks(state, "id-a")] == [(DOWN.check, "id-a")]
    assert assigned_checks(state, "id-b") == []


def test_probe_results_of_a_removed_node_are_dropped() -> None:
    state = probed(FILE, "a", "b")
    configure(state, Configuration(tuple(Seat(f"id-{name}", name, f"{name}:7400") for name in "ab")))
    report(state, "b", well=False)
    assert state.edges
    done(state, ExpireSession("id-b", 1))
    configure(state, Configuration((Seat("id-a", "a", "a:7400"),)))
    assert state.edges == {}


def test_editing_the_probe_drops_its_last_result() -> None:
    state = probed(FILE, "a")
    report(state, "a", well=False)
    put(state, trigger=ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/other"))))
    assert state.edges == {}
    report(state, "a", well=True)
    assert not state.runs


@pytest.mark.parametrize(
    "trigger",
    [
        ProbeTrigger(Check("mine", FileProbe("/in"))),
        ProbeTrigger(Check(TRIGGER_CHECK, CommandProbe(("true",)))),
        ProbeTrigger(Check(TRIGGER_CHECK, EndpointProbe("", 1))),
    ],
)
def test_an_invalid_probe_trigger_is_refused(trigger: ProbeTrigger) -> None:
    assert complaint(cluster("a"), PutJob(definition(trigger=trigger))) == "on"


@pytest.mark.parametrize("paused", [False, True])
def test_several_items_of_one_command_are_one_event(paused: bool) -> None:
    state = cluster("a")
    done(state, PutQueue("default", "q", 1_000, max_attempts=1))
    for _ in "ab":
        done(state, PutItem("default", "q", b"x"))
        done(state, NackItems(int(done(state, ReceiveItems("default", "q")).value or 0)))
    put(state, trigger=QueueTrigger("default", "q"))
    if paused:
        done(state, PauseJob("default/job"))
    assert done(state, ReplayItems("default", "q", 9)).value == 2
    assert [run.is_held for run in state.runs.values()] == [paused]
