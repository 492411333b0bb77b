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
    key_parameters,
    name_parameters,
    revision_header,
    seconds,
)
from peercron.errors import ConfigError
from peercron.formats.api import routes


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (routes.GET_KEY.at(key_parameters("k")).path, "/v1/state/default/k"),
        (routes.GET_KEY.at(key_parameters("ops:a/b:c")).path, "/v1/state/ops/a%2Fb%3Ac"),
        (routes.PUT_ITEM.at(name_parameters("queue", "a/b c")).path, "/v1/queues/a/b%20c/items"),
        (routes.RUN_JOB.of("ops/beat").path, "/v1/jobs/ops%2Fbeat:run"),
    ],
)
def test_names_are_quoted_in_paths(path: str, expected: str) -> None:
    assert path == expected


ENDLESS: list[object] = []
ENDLESS.append(ENDLESS)


@pytest.mark.parametrize(
    ("call", "problem"),
    [
        (lambda: key_parameters(""), "key: the name must not be empty"),
        (lambda: key_parameters("ops:"), "key: neither the name nor the namespace may be empty, got 'ops:'"),
        (lambda: key_parameters(":k"), "key: neither the name nor the namespace may be empty, got ':k'"),
        (lambda: name_parameters("lock", "a/b/c"), "lock: must be NAME or NAMESPACE/NAME"),
        (lambda: routes.GET_JOB.of("a/"), "job: neither the name nor the namespace may be empty, got 'a/'"),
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
