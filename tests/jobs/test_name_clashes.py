"""A call never runs another function than the one that was called."""

import asyncio
import importlib
import sys

import pytest

from peercron.client import own_cluster
from peercron.errors import CallFailed, ConfigError, Refused
from peercron.testing import LocalCluster

SOURCE = "import peercron\n\n@peercron.job({keys})\n{kind} {name}(days: int):\n    return __name__\n"


@pytest.fixture
def define(tmp_path, monkeypatch):
    """Return a function that writes PACKAGE/jobs.py, and returns its job if it is to be loaded."""
    monkeypatch.syspath_prepend(tmp_path)

    def write(package, name="cleanup", keys="", kind="def", *, load=True):
        (tmp_path / package).mkdir()
        (tmp_path / package / "jobs.py").write_text(SOURCE.format(keys=keys, kind=kind, name=name))
        importlib.invalidate_caches()
        return getattr(importlib.import_module(f"{package}.jobs"), name) if load else None

    yield write
    for name in ("shop", "shop.jobs", "blog", "blog.jobs"):
        sys.modules.pop(name, None)


@pytest.mark.parametrize("kind", ["def", "async def"])
@pytest.mark.parametrize(("name", "keys"), [("cleanup", ""), ("sweep", "name='cleanup'"), ("sweep", "queue='cleanup'")])
def test_a_call_that_another_function_would_get_is_an_error_that_names_both(define, name, keys, kind):
    shop, blog = define("shop"), define("blog", name, keys, kind)
    with LocalCluster(shop):
        with pytest.raises(ConfigError, match=f"blog.jobs:{name}.*shop.jobs:cleanup"):
            blog.enqueue_sync(2)
        with pytest.raises(ConfigError):
            asyncio.run(blog.enqueue(2))
        assert shop.enqueue_sync(2).result_sync() == "shop.jobs"


def test_a_local_cluster_refuses_two_jobs_of_one_name(define):
    with pytest.raises(ValueError, match=r"shop\.jobs:cleanup and blog\.jobs:cleanup"):
        LocalCluster(define("shop"), define("blog")).__enter__()


def serve(monkeypatch, job):
    """Let the cluster answer each request for a job with `job`. Returns the methods of the requests."""
    sent = []

    def request(method, *args, **keys):
        sent.append(method)
        if method == "GET" and isinstance(job, Exception):
            raise job
        return job if method == "GET" else {"id": 7, "added": True}

    monkeypatch.setattr(own_cluster, "request", request)
    monkeypatch.setattr(own_cluster, "request_under", lambda _, write: request(write.method))
    return sent


def test_the_other_function_need_not_be_imported(define, monkeypatch):
    define("shop", load=False)
    sent = serve(monkeypatch, {"class": "shop.jobs:cleanup", "queue": "cleanup"})
    with pytest.raises(ConfigError, match=r"shop\.jobs:cleanup"):
        define("blog").enqueue_sync(2)
    assert (sent, "shop" in sys.modules) == (["GET"], False)


def test_the_clash_is_found_before_the_cluster_has_either_job(define, monkeypatch):
    serve(monkeypatch, Refused("not_found"))
    define("shop")
    with pytest.raises(ConfigError, match=r"shop\.jobs:cleanup"):
        define("blog").enqueue_sync(2)


@pytest.mark.parametrize("job", [{"class": "blog.jobs:cleanup"}, {"class": "blog.old:cleanup"}, Refused("forbidden")])
def test_the_own_or_a_moved_function_is_asked_for_once(define, monkeypatch, job):
    sent, blog = serve(monkeypatch, job), define("blog")
    assert blog.enqueue_sync(2) == blog.enqueue_sync(3) == 7
    assert sent == ["GET", "POST", "POST"]


def test_a_rival_that_the_caller_cannot_see_does_not_run_the_call(define, tmp_path):
    shop, blog = define("shop"), define("blog")
    with LocalCluster(shop):
        (tmp_path / "shop" / "jobs.py").unlink()
        del sys.modules["shop.jobs"]
        with pytest.raises(CallFailed, match=r"blog\.jobs:cleanup.*shop\.jobs:cleanup"):
            blog.enqueue_sync(2).result_sync()
