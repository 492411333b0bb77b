"""The tests of a project of Django. `test_inline_calls_in_django` runs them."""

from dataclasses import dataclass
from datetime import timedelta
from importlib import import_module
from unittest.mock import AsyncMock

from django.apps import apps
from django.db import transaction
from django.test import TestCase, override_settings
from django.utils import timezone, translation
from django.utils.functional import lazy

import peercron
from peercron.client.loop_thread import LoopThread
from peercron.client.shared_state import State
from peercron.client.sync import SyncState
from peercron.contrib.django.framework import PACKAGE
from peercron.testing import InlineCalls, LocalCluster

task = import_module(PACKAGE).task
users = apps.get_model("auth.User").objects


@peercron.job
def count_users() -> int:
    return users.count()


@peercron.job
async def acount_users() -> int:
    return await users.acount()


@task(takes_context=True)
def rename(context, old, new="bob"):
    return users.filter(username=old).update(username=new)


@task
async def find(name):
    return (await users.aget(username=name)).username


class Inline(TestCase):
    def setUp(self):
        self.calls = self.enterContext(InlineCalls())
        users.create(username="ann")

    def test_jobs_see_the_transaction(self):
        assert [each.enqueue_sync().result_sync() for each in (count_users, acount_users)] == [1, 1]

    async def test_jobs_see_the_transaction_of_an_async_test(self):
        for each in (count_users, acount_users):
            assert (await (await each.enqueue()).result(), each.enqueue_sync().result_sync()) == (1, 1)
        for result in (await find.aenqueue("ann"), find.enqueue("ann")):
            assert (await find.aget_result(result.id)).return_value == "ann"

    def test_a_task_runs_at_the_commit(self):
        with self.captureOnCommitCallbacks(execute=True):
            transaction.on_commit(lambda: rename.enqueue("ann", new="eve"))
            assert self.calls.all == []
        assert [call.arguments for call in self.calls.of(rename)] == [{"old": "ann", "new": "eve"}]
        assert users.get().username == "eve"

    def test_the_result_of_a_task_has_its_failure(self):
        with self.assertLogs(level="ERROR"):
            result = find.enqueue("nobody")
        result.refresh()
        assert (result.status, result.errors[0].exception_class_path[-12:]) == ("FAILED", "DoesNotExist")

    def test_a_later_task_waits(self):
        rename.using(run_after=(at := timezone.now() + timedelta(hours=1)), priority=5).enqueue("ann")
        (call,) = self.calls.of(rename)
        assert (call.at, call.priority, users.get().username) == (at, 5, "ann")
        self.calls.run_waiting_sync()
        assert users.get().username == "bob"

    @override_settings(TASKS={"default": {"BACKEND": "peercron.contrib.django.Backend", "QUEUES": ["default", "mail"]}})
    def test_a_test_may_change_the_queues(self):
        result = find.using(queue_name="mail").enqueue("ann")
        assert find.get_result(result.id).return_value == "ann"


MONDAY = translation.gettext_lazy("Monday")


@dataclass
class Mail:
    subject: str


@peercron.job
def echo(subject: str, more=None):
    return [subject, more]


@peercron.job
def translate():
    translation.activate("de")
    return {"mail": Mail(MONDAY)}


@peercron.job
async def atranslate():
    translation.activate("de")
    return MONDAY


@peercron.job(retry=1)
def stores(ctx):
    translation.activate("de")
    ctx.checkpoint(MONDAY)
    ctx.state.put("mail", [Mail(MONDAY), ctx.last_checkpoint])
    assert ctx.attempt == 2


@task
def echo_task(subject, more):
    return [subject, more, MONDAY]


class LazyTranslations(TestCase):
    def test_an_argument_has_the_language_of_its_caller(self):
        for cluster in (InlineCalls, lambda: LocalCluster(echo)):
            with cluster():
                with translation.override("de"):
                    call = echo.enqueue_sync(MONDAY, {MONDAY: [Mail(MONDAY), lazy(lambda: 5, int)()]})
                assert call.result_sync() == ["Montag", {"Montag": [{"subject": "Montag"}, 5]}]

    def test_a_result_has_the_language_of_its_run(self):
        with LocalCluster(translate, atranslate):
            results = [each.enqueue_sync().result_sync() for each in (translate, atranslate)]
        assert results == [{"mail": {"subject": "Montag"}}, "Montag"]

    def test_params_and_results_of_steps_take_them(self):
        later = peercron.job(name="later", after="echo")(lambda subject="": {"got": [subject, MONDAY]})
        with LocalCluster(echo, later) as cluster:
            assert cluster.flow("echo", subject=MONDAY).steps["later"].result == {"got": ["Monday", "Monday"]}

    def test_a_task_takes_and_returns_them(self):
        with InlineCalls():
            result = echo_task.enqueue(MONDAY, more={"days": (MONDAY,)})
            assert echo_task.get_result(result.id).return_value == ["Monday", {"days": ["Monday"]}, "Monday"]

    def test_the_language_of_the_caller_counts_although_another_thread_sends_the_value(self):
        with LocalCluster(stores) as cluster:
            cluster.run("stores")
            assert cluster.value("mail") == [{"subject": "Montag"}, "Montag"]
        with translation.override("de"):
            assert echo.using()._arguments(("", [Mail(MONDAY)]), {})["more"] == [{"subject": "Montag"}]
            state = SyncState(thread := LoopThread(), State(connection := AsyncMock()))
            self.addCleanup(thread.close)
            state.put("mail", value=[MONDAY])
        assert connection.request.call_args.args[2] == b'["Montag"]'
