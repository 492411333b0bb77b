"""A job's line becomes one line of the log, in which the job controls only its own field."""

import json

import pytest

from peercron.system.telemetry.job_lines import FORMATTED_BYTES_MAX, JobLineFormatter, Origin

OWN = {"time": "1970-01-01T00:00:01.000Z", "level": "info", "node": "n1", "event": "job_output"}
OWN |= {"job": "default/a", "run": "7f/1", "attempt": 2}


def formatted(text, *, is_json=True):
    return JobLineFormatter("n1", is_json=is_json).format(Origin("default/a", "7f/1", 2), 1_000, text).decode()


def test_a_text_line_ends_with_the_line_of_the_job_without_quotes():
    head = "1970-01-01T00:00:01.000Z info    n1 job_output job=default/a run=7f/1 attempt=2 | "
    assert formatted('{"a": "b"}\t\r\x1b[m\u2028', is_json=False) == head + '{"a": "b"}\t\\r\\x1b[m\\u2028\n'


@pytest.mark.parametrize(
    "text", ['{"node": "n9", "job": "x"}', ' {"a":\t"\x9b\u2028"}\r', json.dumps({"a": [[]] * 99})]
)
def test_an_object_is_nested_and_replaces_no_field(text):
    assert json.loads(formatted(text)) == OWN | {"json": json.loads(text)}
    assert formatted(text)[:-1].isprintable()


def test_an_object_keeps_its_spelling():
    assert formatted(text := r'{"a": 1.10, "b": "\u0041"}').endswith(f',"json":{text}}}\n')


@pytest.mark.parametrize(
    "text",
    ["", "[1]", "\x1b[31m\x9b\x7f\r\0", '{},"node":"n9"', '{"a":1}}', '{"a":NaN}', r'{"a":"\ud800"}', "\x1c{}"]
    + [pytest.param('{"a":' + "[" * depth + "]" * depth + "}", id=f"depth {depth}") for depth in (60, 5_000)],
)
def test_all_else_is_a_string(text):
    assert json.loads(formatted(text)) == OWN | {"line": text}
    assert formatted(text)[:-1].isprintable()


def test_no_line_is_so_long_that_journald_splits_it():
    lines = formatted(text := "\0" * 16_384).splitlines()
    assert max(map(len, lines)) <= FORMATTED_BYTES_MAX
    assert "".join(json.loads(line)["line"] for line in lines) == text
    assert [json.loads(line).get("partial") for line in lines] == [True, True, True, None]
