"""Numbers and dates reach a run as the file spells them."""

from __future__ import annotations

import json
from typing import Any

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.jobs_toml import parse_jobs
from peercron.formats.jobspec.parse import read_document

JOB = '[[jobs]]\nname = "a"\nshell = "x"\n'
CALL = '[[jobs]]\nname = "a"\n[jobs.http]\nurl = "http://localhost/"\n'
SPELLINGS = [
    "1.10",
    "1e3",
    "1_000",
    "0x10",
    "+5",
    "-0",
    "7",
    "inf",
    "2026-01-02 03:04:05Z",
    "03:04:05.10",
    "2026-01-02",
]


def job_in(text: str) -> Any:
    """Return the only job of a text, after the way from the command line to a node."""
    (definition,) = read_document(json.loads(json.dumps(parse_jobs(text)))).definitions
    return definition


@pytest.mark.parametrize("value", SPELLINGS)
@pytest.mark.parametrize(
    "form",
    [
        JOB + "params = {v = %s}",
        JOB + "[jobs.params]\nv = %s # 2.50",
        JOB + "params.v = {default = %s, choices = [\n%s,\n'x']}",
        "[defaults]\nparams = {v = %s}\n" + JOB,
        '[jobs]\nname = "a"\nshell = "x"\nparams.v = %s',
        '[jobs.env]\nshell = "x"\ntimeout = 1.50\nparams.v = %s',
    ],
)
def test_a_param_arrives_as_it_is_written(form: str, value: str) -> None:
    assert job_in(form.replace("%s", value)).params == (("v", value),)


@pytest.mark.parametrize("value", ["1.10", "1E3", "0.12345678901234567890"])
def test_a_param_in_json_arrives_as_it_is_written(value: str) -> None:
    job = job_in(f'[{{"name": "a", "shell": "x", "timeout": 1.50, "params": {{"v": {value}}}}}]')
    assert (job.params, job.timeout_ms) == ((("v", value),), 1_500)


@pytest.mark.parametrize("value", SPELLINGS)
def test_a_variable_and_a_header_arrive_as_they_are_written(value: str) -> None:
    assert job_in(JOB + f"env = {{V = {value}}}").task.env[0].value == value
    assert job_in(CALL + f"headers = {{V = {value}}}").task.headers == (("V", value),)


def test_a_date_in_the_place_of_a_text_is_that_text() -> None:
    job = job_in('[[jobs]]\nname = "a"\nat = 2030-01-02 03:04:05Z\ncommand = ["date", 2026-01-02 03:04:05]')
    assert (job.task.argv[1], job.trigger.at_ms) == ("2026-01-02 03:04:05", 1_893_553_445_000)


def test_a_json_body_keeps_each_spelling_that_json_has() -> None:
    task = job_in(CALL + "json = {params = {v = [1.10, 1e3, 1_000, 0x10, '1.10']}, at = 2026-01-02 03:04:05Z}").task
    assert task.body == b'{"params":{"v":[1.10,1e3,1000,16,"1.10"]},"at":"2026-01-02 03:04:05Z"}'
    assert (task.method, task.headers) == ("POST", (("Content-Type", "application/json"),))


@pytest.mark.parametrize("keys", ["json = [1.10]\nbody = 'x'", "json = [1.10]\nheaders = 5", "json = [inf]"])
def test_a_json_body_that_cannot_be_sent_is_refused(keys: str) -> None:
    with pytest.raises(ConfigError, match=r"http\.(json|headers)"):
        read_document(parse_jobs(CALL + keys))


def test_texts_and_keys_that_look_like_numbers_stay_as_they_are() -> None:
    text = 'a = \'\'\'\n1.10,\n\'\'\'\nb = """\\""" 1.10]"""\n[1.10]\nc = 1.50\n[[2e3]]\n[d.0x10]\n[e . 1.5]\n1.10 = 1'
    assert parse_jobs(text) == {
        "a": "1.10,\n",
        "b": '""" 1.10]',
        "1": {"10": {"c": 1.5}},
        "2e3": [{}],
        "d": {"0x10": {}},
        "e": {"1": {"5": {"1": {"10": 1}}}},
    }


def test_a_list_in_a_line_of_its_own_is_no_header() -> None:
    assert job_in(CALL + "json = [\n[1.10]\n]").task.body == b"[[1.10]]"
