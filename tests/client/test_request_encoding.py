"""How paths, headers and bodies of requests are encoded, and the errors for names and values that cannot be sent."""

from __future__ import annotations

import math
from collections.abc import Callable
from datetime import timedelta

import pytest

from peercron.client.request_encoding import (
    as_json,
    authorization,
    encode_body,
    format_duration,
    key_path,
    name_path,
    resource_path,
    revision_header,
    seconds,
)
from peercron.errors import ConfigError


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (key_path("k"), "/v1/state/default/k"),
        (key_path("ops:a/b:c", ":incr"), "/v1/state/ops/a%2Fb%3Ac:incr"),
        (name_path("queues", "a/b c", "/items"), "/v1/queues/a/b%20c/items"),
        (resource_path("jobs", "ops/beat", ":run"), "/v1/jobs/ops%2Fbeat:run"),
    ],
)
def test_names_are_quoted_in_paths(path: str, expected: str) -> None:
    assert path == expected


ENDLESS: list[object] = []
ENDLESS.append(ENDLESS)


@pytest.mark.parametrize(
    ("call", "problem"),
    [
        (lambda: key_path(""), "key: the name must not be empty"),
        (lambda: key_path("ops:"), "key: neither the name nor the namespace may be empty, got 'ops:'"),
        (lambda: key_path(":k"), "key: neither the name nor the namespace may be empty, got ':k'"),
        (lambda: name_path("locks", "a/b/c"), "lock: must be NAME or NAMESPACE/NAME"),
        (lambda: resource_path("jobs", "a/"), "job: neither the name nor the namespace may be empty, got 'a/'"),
        (lambda: seconds(math.inf), "duration: must be finite, got inf"),
        (lambda: authorization("a\nb"), "token: must be one line of ASCII characters"),
        (lambda: authorization("ä"), "token: must be one line of ASCII characters"),
        (lambda: as_json({"a": [1, math.nan]}, "value"), "value.a[1]: must be a finite number, got nan"),
        (lambda: as_json({"a": 1.5, "b": (2.5, -math.inf)}), "b[1]: must be a finite number, got -inf"),
        (lambda: as_json({"a": math.inf}), "a: must be a finite number, got inf"),
        (lambda: as_json(math.inf, "value"), "value: must be a finite number, got inf"),
        (lambda: as_json(ENDLESS, "value"), "value: cannot be written as JSON: Circular reference"),
    ],
)
def test_the_place_of_a_problem_is_named(call: Callable[[], object], problem: str) -> None:
    with pytest.raises(ConfigError) as error:
        call()
    assert str(error.value.problems[0]).startswith(problem)


def test_a_revision_limits_a_write() -> None:
    headers = [revision_header(revision) for revision in (None, 0, 1)]
    assert headers == [{}, {"If-None-Match": "*"}, {"If-Match": '"1"'}]


def test_bytes_are_sent_as_they_are_and_other_values_as_json() -> None:
    assert encode_body(None) == (None, {})
    assert encode_body(b"") == (b"", {"Content-Type": "application/octet-stream"})
    assert encode_body([1]) == (b"[1]", {"Content-Type": "application/json"})


def test_durations_are_text_seconds_or_timedeltas() -> None:
    assert [format_duration(each) for each in ("1m", 1.5, timedelta(seconds=2))] == ["60000ms", "1500ms", "2000ms"]
