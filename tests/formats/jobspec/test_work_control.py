"""The keys `lock_per`, `priority` and `for_each`, and the `rate` of a pool."""

import pytest

from peercron.core.model.policies import ForEach, Mode
from peercron.core.model.pools import Rate
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.render import render_job
from peercron.formats.jobspec.resources import render_resource

JOB = {"name": "convert", "namespace": "shop", "shell": "true"}
EACH = {"after": ["list"], "for_each": {"step": "list", "result": "files", "param": "file"}}


def refused_keys(**document):
    with pytest.raises(ConfigError) as caught:
        read_document(document)
    return [problem.path for problem in caught.value.problems]


def test_the_keys_are_rendered_as_they_were_written():
    table = JOB | EACH | {"pool": "api", "priority": -3, "lock": "shop/file", "lock_per": "file"}
    definition = read_job(table).definition
    assert (definition.mode, definition.for_each) == (Mode.PARALLEL, ForEach("shop/list", "files", "file"))
    assert render_job(definition) == table


def test_for_each_overrides_the_default_mode():
    document = read_document({"defaults": {"mode": "turns"}, "jobs": [JOB | EACH]})
    assert document.definitions[0].mode is Mode.PARALLEL


def test_only_jobs_with_a_pool_get_the_default_priority():
    document = read_document({"defaults": {"priority": 4}, "jobs": [JOB, JOB | {"name": "b", "pool": "api"}]})
    assert [definition.priority for definition in document.definitions] == [0, 4]


@pytest.mark.parametrize(
    ("keys", "path"),
    [
        ({"priority": 1}, "priority"),
        ({"priority": "high", "pool": "api"}, "priority"),
        ({"priority": 1 << 70, "pool": "api"}, "priority"),
        ({"lock_per": "site"}, "lock_per"),
        ({"lock_per": "site", "lock": "deploy"}, "lock_per"),
        (EACH | {"mode": "single"}, "for_each"),
        (EACH | {"for_each": "files"}, "for_each"),
        (EACH | {"for_each": {"step": "list", "result": "files"}}, "for_each.param"),
    ],
)
def test_a_bad_value_is_refused_at_its_key(keys, path):
    assert refused_keys(jobs=[JOB | keys]) == [f"jobs[0].{path}"]


def test_a_rate_is_read_and_rendered():
    pools = [{"name": "a", "size": 1, "rate": "100/15m"}, {"name": "b", "size": 1, "rate": "none"}]
    limited, free = read_document({"pools": pools}).resources
    assert (limited.rate, free.rate) == (Rate(100, 900_000), None)
    assert render_resource(limited) == pools[0]


@pytest.mark.parametrize("rate", [14, "14", "", "0/s", "10001/s", "1/0s", "1/25h", "1.5/s", "-1/s"])
def test_a_bad_rate_is_refused(rate):
    assert refused_keys(pools=[{"name": "a", "size": 1, "rate": rate}]) == ["pools[0].rate"]
