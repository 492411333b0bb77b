"""A module has each job that it makes, whatever name the job has there."""

import importlib
import sys
from unittest.mock import AsyncMock

import pytest

import peercron
from peercron.embedded.job_modules import JobModules
from peercron.embedded.late_jobs import follow_late_jobs
from peercron.errors import ConfigError
from peercron.jobs import class_loader, registry
from peercron.jobs.class_loader import uncovered_jobs
from peercron.testing import LocalCluster

HEAD = "import functools, peercron\n"
LOOP = """
JOBS = []
for shop in "ab":
    @peercron.job(name=f"sync-{shop}")
    def sync(shop=shop):
        return shop
    JOBS.append(sync)
"""
FACTORY = """
def create_app(**keys):
    @peercron.job(**keys)
    def clean():
        return "clean"
    return clean
"""
JOB = "@peercron.job\ndef {}(): ...\n"


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Return a function that writes modules, with `__` for a slash. Only their jobs are registered."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setattr(registry, "_tables", {})
    monkeypatch.setattr(registry, "COVERED", {})
    monkeypatch.setattr(class_loader, "uncovered_jobs", uncovered_jobs)

    def write(**modules):
        for name, text in modules.items():
            (path := tmp_path / f"{name.replace('__', '/').replace('init', '__init__')}.py").parent.mkdir(exist_ok=True)
            path.write_text(HEAD + text)
        importlib.invalidate_caches()

    yield write
    forget()


def forget():
    """Continue like a new process."""
    for name in [name for name in sys.modules if name.partition(".")[0] in ("store", "store_wsgi", "store_tools")]:
        del sys.modules[name]


def listed(module):
    return {job["name"]: job["class"] for job in class_loader.document(module)["jobs"]}


def results_in_a_new_process(targets):
    forget()
    return {name: class_loader.load(target)() for name, target in targets.items()}


def test_each_job_of_a_loop_runs_its_own_function(write):
    write(store=LOOP)
    assert results_in_a_new_process(listed("store")) == {"sync-a": "a", "sync-b": "b"}
    with LocalCluster("store"):
        assert [job.enqueue_sync().result_sync() for job in sys.modules["store"].JOBS] == ["a", "b"]


def test_a_job_of_a_loop_keeps_its_target_when_the_loop_changes(write):
    write(store=LOOP)
    before = listed("store")
    forget()
    write(store=LOOP.replace('"ab"', '"cba"'))
    assert listed("store").items() > before.items()


@pytest.mark.parametrize(
    ("modules", "named"),
    [
        ({"store": f"{FACTORY}create_app()"}, "store"),
        ({"store": FACTORY, "store_wsgi": "import store\nstore.create_app()"}, "store_wsgi"),
        (
            {"store_tools": "def clean(): return 'clean'", "store": "import store_tools as t\npeercron.job(t.clean)"},
            "store",
        ),
    ],
)
def test_a_new_process_finds_a_job_that_an_import_makes(write, modules, named):
    write(**modules)
    assert results_in_a_new_process(listed(named)) == {"clean": "clean"}


@pytest.mark.parametrize("keys", [{}, {"timeout": "1m"}])
def test_a_job_that_no_import_makes_runs_only_in_the_application(write, keys):
    write(store=FACTORY)
    clean = importlib.import_module("store").create_app(**keys)
    if keys:
        with pytest.raises(ConfigError, match="a process of its own cannot find it"):
            JobModules(["store"], main="", in_process=True)
        return
    modules = JobModules(["store"], main="", in_process=True)
    declared = modules.load()["jobs"]
    (table,) = modules.describe("store")["document"]["jobs"]
    assert (list(declared), modules.find(table["class"]), "refused" in table) == ([table["class"]], clean, False)


async def test_a_late_job_that_no_process_could_find_is_refused_when_it_is_defined(write):
    write(store=FACTORY)
    store, modules = importlib.import_module("store"), JobModules(["store"], main="", in_process=False)
    with follow_late_jobs(modules, AsyncMock()), pytest.raises(ConfigError, match="cannot find it"):
        store.create_app()


def test_a_late_job_makes_its_process_hardly_newer(write):
    write(store=FACTORY)
    modules = JobModules(["store"], main="", in_process=True)
    first = modules.load()
    assert not modules.take_late_jobs()
    sys.modules["store"].create_app()
    assert modules.take_late_jobs()
    second = modules.load()
    assert (len(first["jobs"]), len(second["jobs"])) == (0, 1)
    assert 0 < second["loaded_s"] - first["loaded_s"] < 1e-5


def test_a_package_has_the_jobs_of_its_modules_and_runs_no_script(write):
    script = "raise SystemExit('must not be imported')"
    write(store__init="", store__billing=JOB.format("bill"), store__mail__out=JOB.format("send"), store__reset=script)
    write(store__tests=JOB.format("fake"), store__broken=f"import nothing\n{JOB.format('lost')}")
    assert listed("store") == {"bill": "store.billing:bill", "send": "store.mail.out:send"}
    failed = class_loader.document("store")["failed"]
    assert failed == {"store.broken": "ModuleNotFoundError: No module named 'nothing'"}
    with pytest.raises(ImportError, match=r"cannot import store\.broken"):
        LocalCluster("store")


def test_a_package_has_the_jobs_of_its_own_decorators_and_bases_but_runs_no_other_tasks(write, tmp_path):
    write(store__init="", store__tasks__init="", store__speed_test=JOB.format("measure"))
    write(store__tools="nightly = peercron.cron('0 2 * * *')\nclass Base(peercron.Job):\n    abstract = True")
    write(store__late="import peercron as pc\ndef g(): ...\ng = pc.every('1h')(g)")
    texts = {
        "reports": "from store.tools import nightly\n@nightly\ndef report(): ...",
        "sweeps": "from . import tools\nclass Sweep(tools.Base):\n    def run(self, ctx): ...",
        "more": "from .sweeps import Sweep\nclass Deep(Sweep): ...",
        "tasks/backfill": "raise SystemExit('must not be imported')",
        "fabfile": "from fabric import task\nfrom store import tools\n@task\ndef deploy(): ...",
    }
    for name, text in texts.items():
        (tmp_path / f"store/{name}.py").write_text(text)
    assert set(listed("store")) == {"measure", "g", "report", "sweep", "deep"}
    assert "failed" not in class_loader.document("store")


def test_a_name_may_begin_with_an_underscore(write):
    write(store=JOB.format("_clean_up") + JOB.format("clean_up"))
    store = importlib.import_module("store")
    with LocalCluster(store._clean_up, store.clean_up) as cluster:
        store._clean_up.enqueue_sync().result_sync()
        assert (len(cluster.runs("_clean-up")), len(cluster.runs("clean-up"))) == (1, 0)


def test_the_node_hears_of_a_function_outside_the_named_modules(write):
    write(store="import store_tools", store_tools=JOB.format("sweep"))
    modules = JobModules(["store"], main="", in_process=True)
    modules.load()
    assert modules.describe("store")["document"]["outside"] == {"default/sweep": "store_tools:sweep"}


def test_a_class_in_a_function_runs_if_the_node_gets_it(write):
    write(store="def make():\n    class Sweep(peercron.Job):\n        def run(self, ctx): ...\n    return Sweep")
    sweep = importlib.import_module("store").make()
    peercron.Node(jobs=[sweep], enabled=False)
    assert class_loader.job_classes(sys.modules["store"]) == [sweep]


def test_a_refused_job_is_listed_beside_the_others(write):
    write(store=JOB.format("good") + "@peercron.job(timeout=object())\ndef bad(): ...")
    good, bad = class_loader.document("store")["jobs"]
    assert ("refused" in good, bad["name"], bad["refused"].startswith("timeout: ")) == (False, "bad", True)
