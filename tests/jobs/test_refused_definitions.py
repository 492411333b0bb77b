"""A job that would not run as it is written is refused, as early as that can be known."""

import importlib
import runpy
import sys
from unittest import mock

import pytest

import peercron
from peercron.embedded.job_modules import JobModules
from peercron.errors import ConfigError
from peercron.jobs import class_loader, registry
from peercron.testing import InlineCalls, LocalCluster

HEAD = """
import dataclasses, functools, peercron

def wrapped(function):
    return functools.wraps(function)(lambda *args: function(*args))

def plain(function):
    return lambda *args: function(*args)

class Counted:
    def __init__(self, function): self.function = function
    def __call__(self): return self.function()

def make(shop="a"):
    @peercron.job
    def made(): return shop
    return made
"""
SYNC = "@peercron.job\ndef sync(): ...\n"
CLASS = "class {}(peercron.Job):\n    name = 'sync'\n    def run(self, ctx): ...\n"
LOOP = "def create_app():\n    for _ in 'ab':\n        @peercron.job\n        def sync(): ...\n"


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that writes a module and imports it."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(registry, "_tables", {})
    monkeypatch.setattr(registry, "COVERED", {})

    def load(text, name="depot"):
        (tmp_path / f"{name}.py").write_text(HEAD + text)
        importlib.invalidate_caches()
        return importlib.import_module(name)

    yield load
    for name in ("depot", "depot_two"):
        sys.modules.pop(name, None)


def start(*modules, in_process=True):
    return JobModules(modules, main="", in_process=in_process)


@pytest.mark.parametrize(
    "text",
    [
        SYNC + SYNC,
        SYNC + "@peercron.every('1h', name='sync')\ndef other(): ...",
        SYNC + CLASS.format("Other"),
        CLASS.format("Sync") * 2,
        "make('a'), make('b')",
    ],
)
def test_an_import_that_defines_two_jobs_with_one_name_fails(load, text):
    with pytest.raises(ConfigError, match=r"is the job \w+ too.* own name"):
        load(text)


def test_a_script_that_defines_two_jobs_with_one_name_fails(tmp_path):
    (path := tmp_path / "script.py").write_text(f"{HEAD}make('a'), make('b')")
    with pytest.raises(ConfigError, match="is the job made too"):
        runpy.run_path(str(path), run_name="__main__")


def test_an_application_does_not_start_with_two_jobs_of_one_name(load):
    load(SYNC), load(SYNC, "depot_two")
    with pytest.raises(ConfigError, match="depot_two:sync: depot:sync is the job sync too"):
        start("depot", "depot_two")


def test_one_function_with_the_same_keys_is_one_job_however_often_it_is_given(load):
    twice = "def sync(): ...\nfirst, second = peercron.job(timeout='1m')(sync), peercron.job(timeout={!r})(sync)"
    assert len(class_loader.document(load(twice.format("1m")).__name__)["jobs"]) == 1
    with pytest.raises(ConfigError, match="only one could run"):
        load(twice.format("2m"), "depot_two")


def test_an_application_does_not_start_if_a_loop_in_its_factory_has_lost_a_job(load):
    load(LOOP).create_app()
    with pytest.raises(ConfigError, match="is the job sync too"):
        start("depot")


def test_code_that_runs_again_defines_no_second_job(load):
    slots = f"@dataclasses.dataclass(slots=True)\n{CLASS.format('Slots').replace('sync', 'slots')}"
    depot = load(f"{SYNC}{slots}make()\n@peercron.job(namespace='ops', name='sync')\ndef other(): ...")
    importlib.reload(depot)
    depot.make(), depot.make()
    runpy.run_module("depot", run_name="__main__")
    assert len(start("depot").load()["jobs"]) == 4


@pytest.mark.parametrize("above", ["@wrapped", "@plain", "@Counted", "@functools.cache", "@plain\n@Counted"])
def test_a_job_below_another_decorator_is_refused(load, above):
    load(f"{above}\n{SYNC}")
    for use in (start, LocalCluster):
        with pytest.raises(ConfigError, match="would skip the decorator above"):
            use("depot")
    assert "would skip the decorator above" in class_loader.document("depot")["jobs"][0]["refused"]


def test_the_wrapper_of_a_job_is_no_job(load):
    wrapper = load(f"@wrapped\n{SYNC}").sync
    with pytest.raises(ConfigError, match="would skip the decorator above"):
        peercron.Node(jobs=[wrapper], enabled=False)
    with InlineCalls(), pytest.raises(ConfigError, match="would skip the decorator above"):
        wrapper.enqueue_sync()


def test_a_mock_or_a_wrapper_with_a_name_of_its_own_is_no_decorator_above(load):
    load(f"{SYNC}cached = functools.cache(sync)")
    with mock.patch("depot.sync"), LocalCluster("depot") as cluster:
        assert cluster.run("sync").state == "succeeded"


def test_a_mock_that_calls_the_job_is_no_decorator_above(load):
    job = load(SYNC).sync
    with mock.patch("depot.sync", wraps=job) as spy, InlineCalls():
        spy.enqueue_sync()


def test_an_application_does_not_start_with_a_job_that_no_process_could_find(load):
    load("").make()
    with pytest.raises(ConfigError, match="a process of its own cannot find it"):
        start("depot", in_process=False)


def test_the_process_of_a_run_keeps_stored_jobs_running_and_refuses_each_job_alone(load, monkeypatch):
    monkeypatch.setattr("peercron.jobs.definition_checks.RAISES", False)
    load(f"{SYNC}{SYNC}@peercron.job(retries=3)\ndef old(): return 7\n@peercron.job\ndef good(): ...")
    assert class_loader.load("depot:old")() == 7
    refused = {table["name"]: "refused" in table for table in class_loader.document("depot")["jobs"]}
    assert refused == {"sync": True, "old": True, "good": False}
