"""A key of a Python job has its effect or is refused, and a class may have attributes of its own."""

from dataclasses import field
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

import peercron
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job
from peercron.jobs.class_keys import job_keys
from peercron.jobs.foreign_keys import ADVICE
from peercron.jobs.job_class import runs_in_application
from peercron.jobs.keys import NOT_ATTRIBUTES, JobKeys
from peercron.testing import LocalCluster


def decorated(**keys):
    def work(ctx): ...

    return peercron.job(**keys)(work)


def subclass(**keys):
    return type("Work", (peercron.Job,), {"run": lambda self, ctx: None, **keys})


in_both_forms = pytest.mark.parametrize("define", [decorated, subclass])


@in_both_forms
@pytest.mark.parametrize("keys", [{"tz": "Europe/Berlin"}, {"timezone": ZoneInfo("Europe/Berlin")}], ids=str)
def test_a_job_is_due_in_its_zone(define, keys):
    with LocalCluster(define(schedule="0 3 * * *", **keys), start=datetime(2026, 12, 1, tzinfo=UTC)) as cluster:
        cluster.advance("2h30m")
        assert len(cluster.runs("work")) == 1


def test_the_zone_of_a_subclass_replaces_that_of_its_base_in_either_spelling():
    berlin = type("Berlin", (subclass(timezone="Asia/Tokyo"),), {"tz": "Europe/Berlin"})
    lima = type("Lima", (berlin,), {"timezone": "America/Lima"})
    assert [job_keys(each)["timezone"] for each in (berlin, lima)] == ["Europe/Berlin", "America/Lima"]


@in_both_forms
@pytest.mark.parametrize(
    ("keys", "mend"),
    [
        ({"time_limit": 60}, 'time_limit: .* write timeout="60s"'),
        ({"time_limit": 5, "soft_time_limit": 2}, 'kill_grace="3s".*\n.*timeout="2s"'),
        ({"rate_limit": "100/m"}, 'rate_limit: .* rate="100/m"'),
        ({"retries": 3}, 'retries: .* write retry={"max": 3}'),
        ({"autoretry_for": (OSError,)}, "each exception is retried"),
        ({"notfy": ["ops"]}, "did you mean notify"),
        ({"shedule": "* * * * *"}, "did you mean schedule"),
        ({"in_process": "yes"}, "must be True or False"),
        ({"tz": "Asia/Tokyo", "timezone": "UTC"}, "write only one"),
        *[({key: "x"}, f"{key}: a Python job has no such key") for key in sorted(NOT_ATTRIBUTES)],
    ],
)
def test_a_key_without_effect_is_refused_when_the_job_is_defined(define, keys, mend):
    with pytest.raises(ConfigError, match=mend):
        define(**keys)


@pytest.mark.parametrize("keyword", ["colour", "group", "run", "_hidden"])
def test_a_decorator_refuses_each_unknown_keyword(keyword):
    with pytest.raises(ConfigError, match=f"{keyword}: a Python job has no such key"):
        decorated(**{keyword: "x"})


@in_both_forms
@pytest.mark.parametrize(
    "keys",
    [
        {"env": {"STAGE": "staging"}},
        {"env": {"DB": {"env": "STAGING_DB"}}},
        {"env_file": "/srv/.env"},
        {"cwd": "/srv"},
        {"memory_max": "1GiB"},
        {"processes_max": 9},
        {"kill_grace": 0},
    ],
    ids=str,
)
def test_a_key_that_needs_a_process_gets_one_or_is_refused(define, keys):
    assert not runs_in_application(define(**keys), by_default=True)
    with pytest.raises(ConfigError, match=f"{next(iter(keys))}: needs a process .* leave out in_process=True"):
        define(in_process=True, **keys)


def test_a_job_in_the_application_may_name_its_variables_to_mask_them():
    assert "env" in job_keys(decorated(in_process=True, env={"TOKEN": {"env": "TOKEN"}}))


@in_both_forms
@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("env_file", ".env"),
        ("ping", "example.org"),
        ("workers", 4),
        ("shards", 4),
        ("priority", 3),
        ("flow", "down"),
        ("user", "nobody"),
    ],
)
def test_a_value_that_does_not_fit_its_key_is_refused(define, key, value):
    with pytest.raises(ConfigError, match=key):
        LocalCluster(define(**{key: value})).close()


@in_both_forms
def test_a_job_has_the_definition_that_a_file_gives_for_its_keys(define):
    keys = {"queue": "work", "keep_result": 60, "env_file": "/srv/.env", "pool": "db", "priority": 3, "retry": 2}
    stored = read_job(job_keys(define(**keys)) | {"class": "shop:work"})
    assert stored == read_job(keys | {"name": "work", "class": "shop:work"})


@in_both_forms
@pytest.mark.parametrize("retry", [False, 0, {"max": 0, "base": "1s"}], ids=str)
def test_without_retries_an_exception_is_final_for_any_item(define, retry):
    definition = read_job(job_keys(define(queue="work", retry=retry)) | {"class": "shop:work"}).definition
    assert definition.exit_codes.is_final(1)


def test_a_job_without_retries_may_count_an_exception_as_a_success():
    assert job_keys(decorated(retry=False, exit_codes={"success": [1]}))["exit_codes"] == {"success": [1]}


def test_no_foreign_key_is_ours():
    assert ADVICE.keys().isdisjoint(JobKeys.__annotations__)


def test_a_class_has_attributes_and_methods_of_its_own():
    own = {"path": "/srv", "model": "large", "users": ("ann",), "timeouts": 3, "group": "ops", "_max_retries": 5}
    assert job_keys(subclass(**own, sync=lambda self: None)) == {"name": "work"}


@pytest.mark.parametrize("value", [property(lambda self: "@daily"), field(default_factory=lambda: "@daily")])
def test_a_key_that_only_an_instance_would_have_is_refused(value):
    with pytest.raises(ConfigError, match="schedule: is a key of the job, so the class must have its value"):
        subclass(schedule=value)


def test_for_each_allows_the_keys_of_mode_parallel():
    keys = {"for_each": {"step": "a", "result": "b", "param": "c"}, "max_failures": 2}
    assert job_keys(decorated(**keys)).items() >= keys.items()
