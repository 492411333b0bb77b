"""References in definitions: they are read and shown, and no message quotes a secret."""

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refused
from peercron.core.commands.jobs import PutJob
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document
from peercron.formats.jobspec.references import with_references_apart
from peercron.formats.jobspec.render import render_job
from peercron.overview.jobs.job_summaries import task_text

HTTP = {
    "method": "GET",
    "url": {"credential": "hook", "prefix": "https://shop/"},
    "headers": {"Accept": "text/plain", "Authorization": {"env": "TOKEN", "prefix": "Bearer ", "mask": False}},
}


def definition(job, **document):
    return read_document({"jobs": [{"name": "j"} | job], **document}).specs[0].definition


@pytest.mark.parametrize(
    "job",
    [
        {"http": HTTP},
        {"http": HTTP | {"url": {"secret": "hook"}, "send_token": False}},
        {"shell": "true", "env": {"A": {"file": "/a", "mask": False}}, "env_file": "/etc/.env"},
        {"class": "a:B", "env_file": {"credential": "env", "mask": False}},
        {"container": {"image": "app"}, "env_file": "/etc/.env"},
        {"shell": "true", "env_file": {"file": "/etc/.env", "mask_only": ["DB_PASSWORD", "API_KEY"]}},
    ],
)
def test_references_are_rendered_as_they_were_given(job):
    rendered = render_job(definition(job))
    assert {key: rendered[key] for key in job} == job
    assert definition(with_references_apart(rendered)) == definition(job)


@pytest.mark.parametrize(
    "job",
    [{"http": HTTP}, {"shell": "true", "env_file": "/a"}, {"shell": "true", "env": {"A": {"env": "A", "mask": False}}}],
)
def test_a_cluster_with_nodes_of_the_last_release_refuses_the_new_references(job):
    assert isinstance(apply(ClusterState(level=3), PutJob(definition(job)), 0), Refused)
    assert isinstance(apply(ClusterState(level=4), PutJob(definition(job)), 0), Done)


def test_the_api_shows_url_and_headers_as_text():
    shown = with_references_apart({"http": HTTP})["http"]
    assert (shown["url"], shown["headers"]) == ("", {"Accept": "text/plain"})


def test_the_env_file_of_defaults_goes_to_the_jobs_that_can_have_one():
    defaults = {"env_file": "/etc/.env"}
    assert definition({"shell": "true"}, defaults=defaults).task.env_file.value == "/etc/.env"
    assert definition({"shell": "true", "env_file": ""}, defaults=defaults).task.env_file is None
    assert definition({"http": "http://shop/"}, defaults=defaults).task.url == "http://shop/"


@pytest.mark.parametrize(
    ("job", "key"),
    [
        ({"http": {"url": "htp://ann:hunter2@shop/"}}, "http.url"),
        ({"http": {"url": "ann:hunter2@shop"}}, "http.url"),
        ({"http": {"url": {"file": "hunter2"}}}, "http.url.file"),
        ({"http": {"url": {"file": "/a", "env": "A"}}}, "http.url"),
        ({"http": {"url": "http://a/", "headers": {"A": {"value": "hunter2"}}}}, "http.headers.A"),
        ({"http": {"url": "http://a/", "headers": {"A": True}}}, "http.headers.A"),
        ({"http": {"url": "http://a/", "headers": {"A": {"env": "A", "prefix": "a\n"}}}}, "http.headers.A.prefix"),
        ({"http": {"url": "http://a/", "references": {"url": {"env": "A"}}}}, "http.references"),
        ({"shell": "true", "env": {"A": {"env": "A", "mask": "no"}}}, "env.A.mask"),
        ({"shell": "true", "env_file": ".env"}, "env_file"),
        ({"shell": "true", "env_file": {"file": "/.env", "mask_only": []}}, "env_file.mask_only"),
        ({"shell": "true", "env_file": {"file": "/.env", "mask": False, "mask_only": ["A"]}}, "env_file.mask_only"),
        ({"shell": "true", "env_file": {"file": "/.env", "mask": ["A"]}}, "env_file.mask"),
        ({"shell": "true", "env_file": {"file": "/.env", "mask": "DB"}}, "env_file.mask"),
        ({"http": "http://a/", "env_file": "/.env"}, "env_file"),
    ],
)
def test_an_invalid_reference_is_refused_at_its_key(job, key):
    with pytest.raises(ConfigError) as error:
        definition(job)
    assert [problem.path for problem in error.value.problems] == [f"jobs[0].{key}"]
    assert "hunter2" not in str(error.value)


def test_the_summary_of_a_job_has_no_password():
    assert task_text(definition({"http": "http://ann:hunter2@a/"}).task) == "GET http://ann:***@a/"
    assert task_text(definition({"http": HTTP}).task) == "GET (URL from credential hook)"


def test_mask_must_be_a_boolean():
    with pytest.raises(ConfigError, match=r"env\.A\.mask: must be true or false"):
        definition({"shell": "true", "env": {"A": {"file": "/a", "mask": "no"}}})


@pytest.mark.parametrize(
    ("job", "apart"),
    [
        ({"ping": {"env": "PING"}}, {"ping_reference": {"env": "PING"}}),
        ({"http": {"url": "https://shop/"}}, {"http": {"url": "https://shop/"}}),
        ({"http": {"url": {"env": "URL"}}}, {"http": {"url": "", "references": {"url": {"env": "URL"}}}}),
    ],
)
def test_only_references_are_moved_out_of_the_keys_that_are_text(job, apart):
    assert with_references_apart(job) == apart


@pytest.mark.parametrize("references", [{"body": {"env": "A"}}, {"headers": "A"}, {"url": 1}])
def test_references_apart_must_be_a_url_or_headers(references):
    with pytest.raises(ConfigError, match=r"http\.references: must be a table with `url` or `headers`"):
        definition({"http": {"url": "https://shop/", "references": references}})


def test_the_mask_of_a_header_must_be_a_boolean():
    with pytest.raises(ConfigError, match=r"\.mask: must be true or false"):
        definition({"http": {"url": "https://shop/", "headers": {"Token": {"env": "A", "mask": "no"}}}})


def test_text_that_a_later_unicode_has_added_is_accepted_on_every_python():
    text = "a\U0001faff"
    headers = {"X-Plain": text, "X-Secret": {"env": "KEY", "prefix": text}}
    job = {"http": {"url": f"https://shop.example/{text}", "headers": headers}}
    assert isinstance(apply(ClusterState(level=5), PutJob(definition(job)), 0), Done)


@pytest.mark.parametrize("key", ["env", "env_file", "ping", "webhook_secret"])
def test_a_stored_secret_of_another_namespace_cannot_be_named(key):
    reference = {"secret": "mail/hunter2"}
    with pytest.raises(ConfigError, match="without a namespace") as raised:
        definition({"shell": "true", "webhook": True, key: {"A": reference} if key == "env" else reference})
    assert "hunter2" not in str(raised.value)
