"""Calls that no job takes, and calls that keep losing their process: all views name them, and their repairs work."""

import pytest

from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.message_queues import PutItem
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from tests.cli.monitoring.test_problems import get, home
from tests.cli.monitoring.troubled_cluster import TroubledCluster, step
from tests.core.builders import finished, started


@pytest.fixture
def cluster(shell):
    return TroubledCluster(shell)


def function(name, module="shop"):
    return step(name, task=ClassTask(f"{module}:{name}"), queue=f"default/{name}", concurrency=Concurrency(1))


def call(cluster, number, **more):
    return cluster.do(PutItem("default", "send_mail", str(number).encode(), callee="shop:send_mail", **more)).value


def rename(cluster, *new):
    cluster.add(function("send_mail"), function("send_sms"))
    calls = [call(cluster, 1), call(cluster, 2, delay_ms=2 * 3_600_000)]
    cluster.do(DeleteJob("default/send_mail"))
    cluster.add(*new)
    cluster.next_hour()
    return calls


@pytest.mark.parametrize("others", [(), (function("resize"), function("send_mails", "blog"))])
def test_the_calls_of_a_renamed_function_are_a_problem_whose_repair_hands_them_over(cluster, others):
    calls = rename(cluster, function("send_email"), *others)
    doctor = cluster.run("peercron doctor")
    assert (doctor.exit_code, "no job takes 2 calls of shop:send_mail" in " ".join(doctor.output.split())) == (5, True)
    assert get(cluster, "/v1/problems")["verdict"] == "attention"
    ((subject, command),) = home(cluster)
    assert (subject, command) == ("default/send_mail", "peercron queue move send_mail send_email")
    assert "2 calls moved" in cluster.run(command).output
    for statuses in (["succeeded", "queued"], ["succeeded", "succeeded"]):
        cluster.settle()
        for queue in ("send_mail", "send_email"):
            assert [
                get(cluster, f"/v1/queues/default/{queue}/items/{id_}/result")["status"] for id_ in calls
            ] == statuses
        cluster.run(f"peercron queue reschedule send_email {calls[1]} --delay 0s")
    assert (list(cluster.successes.values()), home(cluster)) == ([1, 1], set())


def test_no_job_is_suggested_for_a_function_that_was_removed(cluster):
    rename(cluster)
    (group,) = get(cluster, "/v1/problems")["problems"]
    assert group["command"] == "peercron queue peek send_mail"
    assert "peercron queue move send_mail JOB" in group["repair"]["note"]


def test_calls_are_not_taken_from_a_job_nor_given_to_one_without_a_queue(cluster):
    cluster.add(function("send_mail"), function("send_sms"), step("backup"))
    call(cluster, 1)
    for job, why in (("send_sms", "still takes the items"), ("backup", "has no queue"), ("none", "no job")):
        answer = cluster.run(f"peercron queue move send_mail {job}")
        assert (answer.exit_code > 0, why in answer.output) == (True, True)
    assert list(cluster.state.items) == ["default/send_mail"]


def test_a_call_that_keeps_losing_its_process_is_a_problem_although_others_succeed(cluster):
    cluster.add(function("send_mail"))
    id_ = call(cluster, 1)
    cluster.fails = lambda work: None if work[1] == 1 else False
    for _ in range(3):
        assert home(cluster) == set()
        cluster.shell.clock.step_wall(10_000)
        cluster.settle()
        (run,) = cluster.state.runs.values()
        cluster.do(started(run))
        cluster.do(finished(run, AttemptState.LOST, reason="the application's process has ended"))
    call(cluster, 2)
    cluster.settle()
    assert list(cluster.successes.values()) == [1]
    assert f"call {id_} has lost its process 3 times" in " ".join(cluster.run("peercron doctor").output.split())
    (group,) = get(cluster, "/v1/problems")["problems"]
    assert cluster.run(group["repair"]["note"].partition("to give it up: ")[2]).exit_code == 0
    assert home(cluster) == set()
