"""The backend for `django.tasks`, on a LocalCluster. It runs with Django 6, or else with the backport."""

import asyncio
import importlib
import logging
import shutil
import sys
from datetime import timedelta
from importlib.util import find_spec
from types import SimpleNamespace

import pytest

if find_spec("django") is None or not (find_spec("django.tasks") or find_spec("django_tasks")):
    pytest.skip("needs Django 6 or django-tasks", allow_module_level=True)

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone
from django.utils.functional import empty

from peercron import Pool
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.message_queues import PutItem
from peercron.errors import Unreachable
from peercron.testing import LocalCluster
from peercron.testing.queues import LocalQueues

BACKEND = "peercron.contrib.django.Backend"
TASKS = {
    "default": {"BACKEND": BACKEND, "QUEUES": ["default", "Bulk Mail"]},
    "other": {"BACKEND": BACKEND, "QUEUES": [], "OPTIONS": {"namespace": "shop", "keep_result": "10s"}},
}
SOURCE = """
import sys
from {package} import task

seen = []

@task
def add(a, b=1):
    seen.append(a)
    return a + b

@task
async def double(text):
    return [text, text]

@task
def fail(kind):
    seen.append(kind)
    if kind == "exit":
        sys.exit(0)
    if kind == "raise":
        raise KeyError("page")
    return object() if kind == "object" else "x" * 20_000

@task(takes_context=True)
def describe(context):
    seen.pop()() if seen else None
    return [context.attempt, context.task_result.id, context.task_result.status]

def plain():
    seen.append("plain")
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    settings.configure(TASKS=TASKS, USE_TZ=True, USE_I18N=False)
    framework = importlib.import_module("peercron.contrib.django.framework")
    folder = tmp_path_factory.mktemp("django")
    (folder / "shop_tasks.py").write_text(SOURCE.format(package=framework.PACKAGE))
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        tasks, jobs = importlib.import_module("shop_tasks"), importlib.import_module("peercron.contrib.django.jobs")
        yield SimpleNamespace(**vars(framework), tasks=tasks, jobs=jobs)
    del sys.modules["shop_tasks"]
    settings._wrapped = empty


@pytest.fixture
def tasks(project):
    project.tasks.seen.clear()
    return project.tasks


@pytest.fixture
def cluster(project):
    with LocalCluster(*project.jobs.JOBS) as cluster:
        yield cluster


def finished(cluster, result):
    cluster.advance("1s")
    result.refresh()
    return result


def task_queue():
    """Return the module, which needs the settings of Django."""
    return importlib.import_module("peercron.contrib.django.task_queue")


def test_each_queue_is_one_job_that_a_node_can_load(project):
    from peercron.jobs.class_loader import document

    names = [job["name"] for job in document("peercron.contrib.django.jobs")["jobs"]]
    assert [name.partition(".")[0] for name in names] == ["django-bulk_mail", "django-default", "django-other-default"]


def test_a_result_has_value_arguments_times_and_workers(cluster, tasks):
    start, result = cluster.now, tasks.add.using(queue_name="Bulk Mail", priority=3).enqueue(2, b=3)
    assert (result.status, result.attempts, len(result.id) < 64) == ("READY", 0, True)
    cluster.advance("1s")
    found = tasks.add.get_result(result.id)
    assert (found.status, found.return_value, found.args, found.kwargs) == ("SUCCESSFUL", 5, [2], {"b": 3})
    assert (found.task.queue_name, found.task.priority, found.worker_ids) == ("Bulk Mail", 3, ["n1"])
    assert found.enqueued_at == found.started_at == found.last_attempted_at == found.finished_at == start


def test_the_async_twins_and_async_tasks(cluster, tasks):
    result = asyncio.run(tasks.double.aenqueue("a"))
    cluster.advance("1s")
    asyncio.run(result.arefresh())
    assert result.return_value == asyncio.run(tasks.double.aget_result(result.id)).return_value == ["a", "a"]


def test_a_task_that_comes_due_in_a_pause_is_not_lost(cluster, tasks):
    result = tasks.add.using(run_after=timezone.now() + timedelta(minutes=5)).enqueue(1)
    cluster.do(PauseCluster())
    cluster.advance("10m")
    cluster.do(ResumeCluster())
    assert (finished(cluster, result).status, tasks.seen) == ("SUCCESSFUL", [1])


def test_priority_and_run_after_decide_the_order(cluster, tasks):
    later = tasks.add.using(run_after=timezone.now() + timedelta(minutes=5), priority=100).enqueue(1)
    tasks.add.using(priority=-100, run_after=timezone.now() - timedelta(days=1)).enqueue(2)
    tasks.add.enqueue(3)
    cluster.advance("4m")
    assert tasks.seen == [3, 2]
    cluster.advance("1m")
    assert tasks.add.get_result(later.id).task.run_after == later.task.run_after
    assert tasks.seen == [3, 2, 1]


@pytest.mark.parametrize(("kind", "raised"), [("raise", KeyError), ("object", TypeError), ("exit", RuntimeError)])
def test_an_exception_is_final(cluster, tasks, kind, raised):
    result = finished(cluster, tasks.fail.enqueue(kind))
    (error,) = result.errors
    assert (result.status, error.exception_class) == ("FAILED", raised)
    assert raised.__name__ in error.traceback
    cluster.advance("1h")
    assert tasks.seen == [kind]


def test_a_long_value_fails_no_task(cluster, tasks):
    result = finished(cluster, tasks.fail.enqueue("long"))
    assert result.status == "SUCCESSFUL"
    with pytest.raises(ValueError, match="dropped: as JSON, it is longer than 16384 bytes"):
        _ = result.return_value


def test_a_task_whose_node_is_lost_runs_again_and_its_context_says_so(cluster, tasks):
    async def crash():
        cluster._crash("n1")

    tasks.seen.append(lambda: asyncio.run_coroutine_threadsafe(crash(), cluster._loop).result())
    result = finished(cluster, tasks.describe.enqueue())
    assert result.return_value == [2, result.id, "RUNNING"]
    assert result.worker_ids == ["n1", "n1"]


def test_a_task_reads_its_own_result_in_the_namespace_of_its_backend(cluster, tasks, monkeypatch):
    asked, read = [], LocalQueues.read_sync
    monkeypatch.setattr(LocalQueues, "read_sync", lambda *given: asked.append(given[1]) or read(*given))
    tasks.describe.using(backend="other").enqueue()
    tasks.describe.enqueue()
    cluster.advance("1s")
    assert sorted(asked) == ["default/django-default", "shop/django-other-default"]


def test_a_task_runs_although_it_cannot_read_its_own_result(cluster, tasks, monkeypatch):
    def refuse(*_):
        raise Unreachable

    result = tasks.describe.enqueue()
    with monkeypatch.context() as patch:
        patch.setattr(LocalQueues, "read_sync", refuse)
        cluster.advance("1s")
    assert finished(cluster, result).return_value == [1, result.id, "RUNNING"]


@pytest.mark.parametrize("path", ["shop_tasks.plain", "shop_tasks.gone", "shop_tasks.__main__.run"])
def test_only_tasks_are_run(cluster, tasks, path):
    tasks.add.enqueue(1)
    (item,) = cluster.state.items["default/django-default"].values()
    forged = item.payload.replace(b"shop_tasks.add", path.encode()).replace(b"[1]", b"[]")
    cluster.do(PutItem("default", "django-default", forged))
    cluster.advance("1s")
    assert tasks.seen == [1]
    assert "InvalidTask" in cluster.runs("django-default")[-1].reason


def test_the_three_signals_are_sent_and_a_broken_receiver_fails_no_task(project, cluster, tasks, monkeypatch):
    events = []

    def receive(sender, task_result, signal, **_):
        events.append((sender.__name__, task_result.status))
        if signal is not project.signals.task_enqueued:
            raise OSError("broken receiver")

    monkeypatch.setattr(task_queue(), "close_old_connections", lambda: events.append("close"))
    for name in ("task_enqueued", "task_started", "task_finished"):
        getattr(project.signals, name).connect(receive)  # a weak reference, which ends with this test
    assert finished(cluster, tasks.add.enqueue(1)).return_value == 2
    assert events == [("Backend", "READY"), "close", ("Backend", "RUNNING"), ("Backend", "SUCCESSFUL"), "close"]
    for name in ("task_enqueued", "task_started", "task_finished"):
        getattr(project.signals, name).disconnect(receive)


def test_a_failure_counts_as_logged_only_if_django_reaches_the_root_handlers(project, monkeypatch):
    logger = logging.getLogger("django.tasks")
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    assert not task_queue()._reaches_root_handlers(logger)
    logging.getLogger().handlers.append(logging.NullHandler())
    assert task_queue()._reaches_root_handlers(logger)
    monkeypatch.setattr(logger, "propagate", False)
    assert not task_queue()._reaches_root_handlers(logger)


def test_wrong_guessed_and_expired_ids_do_not_exist(project, cluster, tasks):
    task = tasks.add.using(backend="other", queue_name="any")
    result = finished(cluster, task.enqueue(1))
    assert (result.return_value, result.backend) == (2, "other")
    guessed = result.id[:8] + "0" * 24 + result.id[32:]
    for owner, wrong in ((task, ""), (task, "../x"), (task, guessed), (tasks.add, result.id)):
        with pytest.raises(project.exceptions.TaskResultDoesNotExist):
            owner.get_result(wrong)
    cluster.advance("10s")
    with pytest.raises(project.exceptions.TaskResultDoesNotExist, match="has expired"):
        result.refresh()


def test_bad_input_enqueues_nothing(project, cluster, tasks):
    with pytest.raises(TypeError):
        tasks.add.enqueue(timezone.now())
    with pytest.raises(ValueError, match="bytes of arguments"):
        tasks.add.enqueue("x" * 200_000)
    with pytest.raises(project.InvalidTask, match="is not a task"):
        project.base.task(tasks.plain).enqueue()
    with pytest.raises(ImproperlyConfigured, match="unknown option 'timout'"):
        project.jobs.Backend("x", {"OPTIONS": {"timout": "1m"}})
    assert not cluster.state.items


@pytest.fixture
def deploy(project, tmp_path, monkeypatch):
    """Return a function that replaces the package `site_code` by one whose modules each have a task `cleanup`."""
    from peercron.contrib.django import moved_tasks

    def replace_code(*modules):
        for name in [name for name in sys.modules if name.startswith("site_code")]:
            del sys.modules[name]
        shutil.rmtree(tmp_path / "site_code", ignore_errors=True)
        for module in modules:
            file = tmp_path / "site_code" / f"{module.replace('.', '/')}.py"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(f"from {project.PACKAGE} import task\n\n@task\nasync def cleanup():\n    return __name__\n")
        importlib.invalidate_caches()
        moved_tasks._functions_in.cache_clear()
        return importlib.import_module(f"site_code.{modules[0]}").cleanup if modules else None

    monkeypatch.syspath_prepend(tmp_path)
    yield replace_code
    replace_code()


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("shop.jobs", "shop.tasks"),
        ("shop.jobs blog.jobs", "store.jobs blog.jobs"),
        ("shop.jobs blog.jobs", "shop.tasks blog.tasks"),
    ],
)
def test_a_waiting_task_follows_its_function_into_another_module(cluster, deploy, before, after):
    result = deploy(*before.split()).enqueue()
    moved = deploy(*after.split())
    cluster.advance("1s")
    assert moved.get_result(result.id).return_value == f"site_code.{after.split()[0]}"


@pytest.mark.parametrize(
    ("before", "after"),
    [("shop.jobs shop.old", "shop.old"), ("shop.jobs blog.jobs", "blog.tasks"), ("shop.jobs", "shop.a shop.b")],
)
def test_a_waiting_task_never_runs_a_namesake(cluster, deploy, before, after):
    deploy(*before.split()).enqueue()
    deploy(*after.split())
    cluster.advance("1s")
    assert "site_code.shop.jobs.cleanup cannot be imported" in cluster.runs("django-default")[-1].reason


def test_options_declare_a_pool_whose_rate_holds_for_all_queues(project, tasks):
    backend = project.jobs.Backend("default", TASKS["default"] | {"OPTIONS": {"pool": Pool("mail", 4, rate="2/m")}})
    with LocalCluster(*[project.jobs.job_class(backend, name) for name in backend.job_names()]) as cluster:
        for queue_name in ("default", "default", "Bulk Mail"):
            tasks.add.using(queue_name=queue_name).enqueue(1)
        cluster.advance("59s")
        assert len(tasks.seen) == 2
        cluster.advance("2s")
        assert len(tasks.seen) == 3


def test_a_retry_in_the_options_holds_for_an_exception(project, tasks):
    backend = project.jobs.Backend("default", TASKS["default"] | {"OPTIONS": {"retry": {"max": 2}}})
    with LocalCluster(*[project.jobs.job_class(backend, name) for name in backend.job_names()]) as cluster:
        result = tasks.fail.enqueue("raise")
        cluster.advance("1h")
        assert (len(tasks.seen), finished(cluster, result).status) == (3, "FAILED")
