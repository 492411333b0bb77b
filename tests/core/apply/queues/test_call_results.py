"""The table of results: which command writes a row, and when a row goes."""

import json

import pytest

from peercron.core.apply import apply
from peercron.core.apply.queues import call_results
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refused
from peercron.core.commands.jobs import Fire, PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import PurgeQueue, PutItem, PutQueue, ReplayItems, TakeItem
from peercron.core.commands.runs import AttemptFinished, AttemptStarted
from peercron.core.model.jobs import Definition
from peercron.core.model.members import MemberInfo, Role
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.runs.lookups import find_run
from peercron.formats.wire.snapshot import blocks, digest, freeze, read_snapshot
from peercron.views.runs.calls import call_view
from tests.core.queue_invariants import queue_violations

HOUR = 3_600_000
TASK = ClassTask("shop:mail")


class Cluster:
    def __init__(self, level=4, nodes=("n1",)):
        self.state, self.now_ms = ClusterState(), 1_000
        for name in nodes:
            self.do(OpenSession(MemberInfo(name, name, f"{name}:1", f"http://{name}", role=Role.VOTER, level=level), 1))
        self.add("q")

    def do(self, command):
        verdict = apply(self.state, command, self.now_ms)
        assert isinstance(verdict, Done), verdict
        assert not list(queue_violations(self.state))
        return verdict.value

    def add(self, name, task=TASK, **keys):
        queue, limit = f"default/{name}", Concurrency(1)
        self.do(PutJob(Definition(name, ManualTrigger(), task, queue=queue, concurrency=limit, **keys)))

    def take(self, name="q"):
        run_id = self.do(TakeItem(self.state.job_uids[f"default/{name}"]))
        self.do(AttemptStarted(run_id, self.state.runs[run_id].live_attempt.token, self.now_ms))
        return run_id

    def finish(self, run_id, result="1", outcome=AttemptState.SUCCEEDED, reason=""):
        token = self.state.runs[run_id].live_attempt.token
        self.do(AttemptFinished(run_id, token, outcome, self.now_ms, reason=reason, result=result))

    def call(self, name="q", result="1"):
        id_ = self.do(PutItem("default", name, b'{"to":"ann"}'))
        self.finish(self.take(name), result)
        return id_

    def view(self, id_, name="q"):
        return call_view(self.state, f"default/{name}", id_, self.now_ms)


@pytest.mark.parametrize("value", [None, 0, "", "é", [1], {"a": 1}])
def test_the_report_of_a_success_writes_the_row(value):
    cluster = Cluster()
    view = cluster.view(cluster.call(result=json.dumps(value)))
    assert (view["status"], view["value"], view["error"]) == ("succeeded", value, "")
    assert (view["arguments"], view["nodes"]) == ({"to": "ann"}, ["n1"])
    assert find_run(cluster.state, view["run"]).attempts[-1].result == ""


def test_only_the_last_failure_is_final_and_a_replay_can_replace_it():
    cluster = Cluster()
    cluster.do(PutQueue("default", "q", 30_000, 2))
    id_, raised = cluster.do(PutItem("default", "q", b"{}")), '{"exception":"builtins.KeyError","traceback":"t"}'
    cluster.finish(cluster.take(), raised, AttemptState.FAILED, "KeyError: 1")
    assert (cluster.view(id_)["status"], cluster.view(id_)["error"]) == ("queued", "KeyError: 1")
    assert not cluster.state.call_results
    cluster.now_ms += 60_000
    cluster.finish(cluster.take(), raised, AttemptState.FAILED, "KeyError: 2")
    view = cluster.view(id_)
    assert (view["status"], view["error"], view["exception"]) == ("failed", "KeyError: 2", "builtins.KeyError")
    assert (view["nodes"], view["started_at"]) == (["n1", "n1"], "1970-01-01T00:00:01.000Z")

    cluster.do(ReplayItems("default", "q", 1))
    assert cluster.view(id_)["status"] == "queued"
    cluster.finish(cluster.take(), "7")
    assert cluster.view(id_)["value"] == 7


def test_a_job_that_consumes_dead_letters_leaves_the_failure():
    cluster = Cluster()
    cluster.add("q.dead")
    cluster.do(PutQueue("default", "q", 30_000, 1))
    id_ = cluster.do(PutItem("default", "q", b"{}"))
    cluster.finish(cluster.take(), "", AttemptState.TIMED_OUT)
    cluster.finish(cluster.take("q.dead"))
    assert (cluster.view(id_)["status"], cluster.view(id_)["error"]) == ("failed", "timed_out")


def test_the_late_result_of_a_lost_attempt_is_not_the_result():
    cluster = Cluster(nodes=("n1", "n2"))
    id_ = cluster.do(PutItem("default", "q", b"{}"))
    run_id = cluster.take()
    lost = cluster.state.runs[run_id].live_attempt
    cluster.do(ExpireSession(lost.member, 1))
    late = AttemptFinished(run_id, lost.token, AttemptState.SUCCEEDED, 1_000, result='"late"')
    assert isinstance(apply(cluster.state, late, 1_000), Refused)
    assert cluster.view(id_)["status"] == "running"
    assert sorted(cluster.view(id_)["nodes"]) == ["n1", "n2"]
    cluster.finish(run_id, '"second"')
    assert cluster.view(id_)["value"] == "second"


def test_a_result_expires_without_a_command_and_the_next_result_removes_it():
    cluster = Cluster()
    cluster.add("long", keep_result_ms=2 * HOUR)
    long, short = cluster.call("long"), cluster.call()
    cluster.now_ms += HOUR - 1
    assert cluster.view(short)["status"] == "succeeded"
    cluster.now_ms += 1
    assert cluster.view(short)["status"] == "expired"
    assert all(isinstance(each, Fire) for each in Planner(cluster.state).plan(cluster.now_ms))  # of the new jobs
    newest = cluster.call()
    assert list(cluster.state.call_results) == [long, newest]


def test_the_oldest_results_make_room_also_on_a_node_that_read_a_snapshot(monkeypatch):
    monkeypatch.setattr(call_results, "CALL_RESULTS_BYTES_MAX", 3_500)
    first = Cluster()
    first.add("long", keep_result_ms=9 * HOUR)
    ids = []
    for name in ("long", "q", "long"):
        first.now_ms += 1
        ids.append(first.call(name))
    second = Cluster()
    second.state, second.now_ms = read_snapshot(blocks(freeze(first.state))), first.now_ms
    newest = {first.call(), second.call()}
    assert list(first.state.call_results) == [*ids[1:], *newest]
    assert digest(first.state) == digest(second.state)


def test_a_restore_brings_the_results_of_its_snapshot():
    old, new = Cluster(), Cluster()
    kept = old.call(result='"old"')
    new.call(), new.call()
    adopt(new.state, read_snapshot(blocks(freeze(old.state))))
    assert new.view(kept)["value"] == "old"
    new.now_ms += HOUR
    assert [new.call()] == list(new.state.call_results)


def test_a_value_that_is_too_long_is_dropped_and_the_call_succeeds():
    cluster = Cluster()
    view = cluster.view(cluster.call(result=json.dumps("x" * 20_000)))
    assert (view["status"], view["error"]) == ("succeeded", "as JSON, it is longer than 16384 bytes")


def test_a_result_is_not_found_through_another_queue_or_after_a_purge():
    cluster = Cluster()
    assert cluster.view(cluster.call(), "other")["value"] is None
    id_ = cluster.do(PutItem("default", "q", b"{}"))
    run_id = cluster.take()
    cluster.do(PurgeQueue("default", "q"))
    cluster.finish(run_id)
    assert cluster.view(id_)["status"] == "expired"


def test_no_row_is_written_at_level_3_for_commands_or_without_keep_result():
    old, new = Cluster(level=3), Cluster()
    new.add("command", CommandTask(("true",)))
    new.add("none", keep_result_ms=0)
    old.call(result=""), new.call("command"), new.call("none")
    assert not old.state.call_results
    assert not new.state.call_results
