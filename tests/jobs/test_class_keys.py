"""Each keyword of a decorator has an effect or gets a warning, and a class may have attributes of its own."""

import pytest

import peercron
from peercron.errors import ConfigError
from peercron.jobs.class_keys import job_keys, key_warnings
from peercron.jobs.foreign_keys import ADVICE
from peercron.jobs.job_class import runs_in_application
from peercron.jobs.keys import LATER_KEYS, JobKeys
from peercron.testing import LocalCluster


def job_with(**keys):
    def work(ctx): ...

    return peercron.job(**keys)(work)


@pytest.mark.parametrize(
    ("key", "value", "advice"),
    [
        ("max_retries", 3, 'write retry={"max": 3}'),
        ("retries", 3, 'write retry={"max": 3}'),
        ("time_limit", 60, "write timeout="),
        ("autoretry_for", (OSError,), "each exception is retried"),
        ("notfy", ["ops"], "did you mean notify?"),
        ("env_file", ".env", 'it must be like {"file": "/srv/shop/.env"}, with an absolute path'),
        ("keep_result", 90 * 86400, 'it must be a duration like "1d", at most 30 days'),
        ("ping", "example.org", "it must be a URL"),
        ("workers", 4, "it must be a list of groups"),
        ("shards", 4, 'it needs mode="parallel"'),
        ("in_process", "yes", "it must be True or False"),
        ("command", "ls", "a Python job has no such key"),
        ("colour", object(), "a Python job has no such key"),
    ],
)
def test_a_keyword_without_effect_gets_a_warning_and_its_job_runs(caplog, key, value, advice):
    with LocalCluster(job_with(**{key: value})) as cluster:
        assert cluster.run("work").state == "succeeded"
    assert f"work: {key} has no effect: {advice}" in caplog.text


@pytest.mark.parametrize("value", [4, "text", ["text"], {"other": 1}, True])
def test_no_keyword_is_dropped_in_silence(value):
    for key in {*JobKeys.__annotations__, *ADVICE} - {"name", "in_process"}:
        job = job_with(**{key: value})
        assert (key in job_keys(job)) != any(text.startswith(f"{key} has no") for text in key_warnings(job)), key


def test_each_later_key_has_a_form_and_no_foreign_key_is_ours():
    assert all(later.form for later in LATER_KEYS.values())
    assert ADVICE.keys().isdisjoint(JobKeys.__annotations__)


def test_a_decorator_takes_seconds_and_the_absolute_path_of_an_env_file():
    job = job_with(keep_result=60, env_file="/srv/shop/.env")
    assert job_keys(job) == {"name": "work", "queue": "work", "keep_result": 60, "env_file": "/srv/shop/.env"}
    assert not runs_in_application(job, by_default=True)
    LocalCluster(job).close()


def test_a_key_that_needs_a_process_gets_a_warning_in_the_application():
    assert [text.partition(":")[0] for text in key_warnings(job_with(in_process=True, cwd="/"))] == [
        "cwd has no effect"
    ]


def test_a_clear_typo_of_a_keyword_is_refused():
    with pytest.raises(ConfigError, match="unknown key shedule; did you mean schedule"):
        job_keys(job_with(shedule="* * * * *"))


class Export(peercron.Job):
    path, sender, query = "/srv/out", "shop@example.org", "select 1"
    model, users, timeouts, env_file, max_retries = "large", ("ann",), 3, ".env", 5

    def run(self, ctx):
        return {"seen": [self.model, self.env_file, *(self.max_retries for _ in self.users), self.sync()]}

    def sync(self):
        return self.timeouts


def test_a_class_has_attributes_and_methods_of_its_own(caplog):
    assert job_keys(Export) == {"name": "export"}
    with LocalCluster(Export) as cluster:
        assert cluster.run("export").state == "succeeded"
    assert caplog.messages == []


def test_an_attribute_that_looks_like_a_key_and_that_nothing_reads_gets_a_warning():
    limited = type("Limited", (Export,), {"time_limit": 60, "notfy": "ops", "page_size": 7})
    assert [text.split()[0] for text in key_warnings(limited)] == ["time_limit", "notfy"]


@pytest.mark.parametrize("own", [{"priority": 3}, {"priority": "high", "pool": "mail"}, {"for_each": ["a"]}])
def test_an_attribute_with_the_name_of_a_later_key_stays_that_of_the_class(own):
    kind = type("Mail", (peercron.Job,), {"run": lambda self, ctx: None, **own})
    assert job_keys(kind).keys() <= {"name", "pool"}


def test_a_priority_is_a_key_unless_a_method_reads_it():
    class Urgent(peercron.Job):
        pool, priority = "mail", 3

        def run(self, ctx): ...

    class Older(Urgent):
        def run(self, ctx):
            return {"X-Priority": self.priority}

    assert job_keys(Urgent)["priority"] == 3
    assert "priority" not in job_keys(Older)


def test_a_priority_without_a_pool_names_both_ways():
    [warning] = key_warnings(job_with(priority=3))
    assert "pool=" in warning
    assert "using(priority=5)" in warning


def test_for_each_allows_the_keys_of_mode_parallel():
    keys = {"for_each": {"step": "a", "result": "b", "param": "c"}, "max_failures": 2}
    assert job_keys(job_with(**keys)).items() >= keys.items()


def test_a_node_that_does_not_know_lock_per_gets_it_to_refuse():
    kind = job_with(lock="deploy", lock_per="site", params={"site": "test"})
    assert job_keys(kind, ["lock", "params"])["lock_per"] == "site"
