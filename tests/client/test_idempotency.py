"""The headers by which a cluster recognizes a repeated write."""

from __future__ import annotations

import pytest

from peercron.client.idempotency import Progress, RepeatRule, key_header
from peercron.errors import OutcomeUnknown


@pytest.mark.parametrize(
    ("level", "index", "since"),
    [
        ("2", "7", "7"),
        (str(3), "0", "1"),
        ("", "7", None),
        ("2", "", None),
    ],
)
def test_a_retry_names_the_index_before_the_first_attempt(level: str, index: str, since: str | None) -> None:
    headers = {"peercron-level": level, "peercron-index": index}
    rule = RepeatRule("PUT", "/v1/x")
    rule.learn(Progress.from_headers(headers))
    rule.record_unknown(OutcomeUnknown())
    rule.learn(Progress(99, 2))
    assert (rule.may_send, rule.headers.get("Idempotency-Since")) == (since is not None, since)


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/v1/jobs"),
        ("DELETE", "/v1/members/n1"),
        ("POST", "/v1/leader:transfer"),
        ("POST", "/v1/channels/ops:test"),
    ],
)
def test_requests_that_write_no_command_have_no_key(method: str, path: str) -> None:
    assert key_header(method, path) == {}


def test_each_write_has_a_key_of_its_own() -> None:
    writes = [
        ("PUT", "/v1/state/default/k"),
        ("DELETE", "/v1/jobs/default/members"),
        ("POST", "/v1/jobs/default/a:run"),
    ]
    keys = {key_header(method, path)["Idempotency-Key"] for method, path in writes * 2}
    assert len(keys) == 6
