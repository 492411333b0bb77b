"""Retries, dependencies and other policies in jobs.toml."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.model.policies import Backoff, FlowPolicy, Keep, Mode, Notify, Overlap, Require, Retry, RetryOn
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.formats.jobspec.policies import render_policies
from peercron.formats.jobspec.render import render_job

PLAIN = {"name": "a", "every": "1s", "shell": "true"}


def problems(change: dict[str, Any]) -> dict[str, str]:
    with pytest.raises(ConfigError) as caught:
        read_job(PLAIN | change)
    return {problem.path: problem.message for problem in caught.value.problems}


@pytest.mark.parametrize(
    ("table", "retry"),
    [
        ({"max": 3}, Retry(3)),
        (
            {"max": 2, "backoff": "linear", "base": "1s", "cap": "1m", "jitter": False, "on": "same_node"},
            Retry(2, Backoff.LINEAR, 1_000, 60_000, False, RetryOn.SAME_NODE),
        ),
    ],
)
def test_a_retry_is_read_and_rendered(table: dict[str, Any], retry: Retry) -> None:
    definition = read_job(PLAIN | {"retry": table}).definition
    assert definition.retry == retry
    assert render_job(definition)["retry"] == table


@pytest.mark.parametrize(
    ("given", "notify"),
    [
        ("ops", Notify(("ops",))),
        (["ops", "oncall"], Notify(("ops", "oncall"))),
        ({"to": "ops", "after": 3, "remind": "1d"}, Notify(("ops",), 3, 86_400_000)),
    ],
)
def test_the_channels_of_a_job_can_be_a_text_a_list_or_a_table(given: object, notify: Notify) -> None:
    definition = read_document({"jobs": [PLAIN | {"notify": given}]}).definitions[0]
    assert definition.notify == notify
    assert read_job(PLAIN | {"notify": render_job(definition)["notify"]}).definition.notify == notify


def test_own_limits_of_history_and_outputs_are_read_and_rendered() -> None:
    table = {"history": "2y", "output": "90d", "output_max": "10MiB", "attempt_output_max": "2MiB"}
    keep = read_job(PLAIN | {"keep": table}).definition.keep
    assert keep == Keep(730 * 86_400_000, 90 * 86_400_000, 10 << 20, 2 << 20)
    assert render_job(read_job(PLAIN | {"keep": table}).definition)["keep"] == table | {"history": "730d"}
    assert "keep" not in render_job(read_job(PLAIN).definition)


@pytest.mark.parametrize(
    ("change", "path", "message"),
    [
        ({"retry": {}}, "retry.max", "required"),
        ({"retry": {"max": 99}}, "retry.max", "must be 0 (no retries) to 15"),
        ({"retry": {"max": 1, "backof": "fixed"}}, "retry.backof", "did you mean backoff?"),
        ({"retry": {"max": 1, "backoff": "quadratic"}}, "retry.backoff", "fixed, linear, exponential"),
        ({"retry": {"max": 1, "on": "another_node"}}, "retry.on", "did you mean other_node?"),
        ({"retry": {"max": 1, "base": "soon"}}, "retry.base", "duration"),
        (
            {"retry": {"max": 1, "base": "10m", "cap": "5m"}},
            "retry.base, retry.cap",
            "base must not be longer than cap",
        ),
        ({"after": ["b"]}, "after", "is not allowed together with schedule, every, at, when, on or webhook"),
        ({"after": "b c"}, "after", "a list"),
        ({"require": "all_done"}, "require", "only with after"),
        ({"every": None, "after": ["b"], "require": "all_don"}, "require", "did you mean all_done?"),
        ({"flow": {"overlap": "queue"}}, "flow.overlap", "must be one of forbid, allow"),
        ({"flow": {"within": "soon"}}, "flow.within", "duration"),
        ({"keep": {"history": "1m"}}, "keep.history", "must be from 1h to"),
        ({"keep": {"attempt_output_max": "1MiB"}}, "keep.attempt_output_max", "must be from 2MiB to 1GiB"),
        ({"keep": {"attempt_output_max": "1025MiB"}}, "keep.attempt_output_max", "must be from 2MiB to 1GiB"),
        ({"keep": {"output_max": "10"}}, "keep.output_max", "is not a size like"),
        ({"keep": {"output_max": "10kB"}}, "keep.output_max", "must be from 1MiB to"),
        ({"keep": {"outputs": "1d"}}, "keep.outputs", "did you mean output?"),
        ({"flow": {"whithin": "1h"}}, "flow.whithin", "did you mean within?"),
        ({"mode": "slice", "slice": "1h", "flow": {"within": "1h"}}, "flow", "without the cluster"),
        ({"concurrency": {"per_nod": 1}}, "concurrency.per_nod", "did you mean per_node?"),
        ({"concurrency": {"per_job": -1}}, "concurrency", "must be 0 (unlimited) to 256"),
        ({"pool": "a b"}, "pool", "letters"),
        ({"calendar": {"excludes": ["x"]}}, "calendar.excludes", "did you mean exclude?"),
        ({"calendar": {"exclude": ["x", "x"]}}, "calendar", "each once"),
        ({"jitter": "2d"}, "jitter", "from 0s to 1d"),
        ({"jitter": True}, "jitter", "text in quotes"),
        ({"every": None, "jitter": "1s"}, "jitter", "only with schedule, every or at"),
        ({"retry": {"max": 1}, "guarantee": "at_most_once"}, "retry", "starts the same slot again"),
        ({"params": {"day": ["mon"]}}, "params.day", "text, a number, true or false"),
        ({"params": {"1x": "mon"}}, "params", "not a valid name"),
        ({"mode": "queue"}, "queue", 'for example, queue = "mail"'),
        ({"queue": "mail"}, "queue", 'needs mode = "queue" if the job has'),
        ({"mode": "queue", "queue": "m", "guarantee": "at_most_once"}, "guarantee", "delivers an item again"),
        ({"mode": "queue", "queue": "m", "every": None, "on": {"queue": "m"}}, "on.queue", "mode queue"),
    ],
)
def test_a_problem_names_its_key(change: dict[str, Any], path: str, message: str) -> None:
    found = problems(change)
    assert list(found) == [path]
    assert message in found[path]


def test_a_job_in_mode_queue_is_read_and_rendered() -> None:
    table = PLAIN | {"mode": "queue", "queue": "mail", "namespace": "ops"}
    definition = read_job(table).definition
    assert (definition.mode, definition.queue, definition.concurrency.per_node) == (Mode.QUEUE, "ops/mail", 1)
    assert read_job(render_job(definition)).definition == definition
    assert render_job(definition) == table | {"concurrency": {"per_node": 1}}
    by_default = {"defaults": {"mode": "queue"}, "jobs": [PLAIN | {"queue": "mail"}]}
    assert read_document(by_default).definitions[0].mode is Mode.QUEUE


def test_a_default_retry_does_not_apply_to_at_most_once_jobs() -> None:
    once = PLAIN | {"name": "b", "guarantee": "at_most_once"}
    document = read_document({"defaults": {"retry": {"max": 2}}, "jobs": [PLAIN, once]})
    assert [definition.retry.max for definition in document.definitions] == [2, 0]


def test_a_job_named_in_after_is_in_the_same_namespace_by_default() -> None:
    table = {"name": "c", "namespace": "ops", "shell": "true", "after": ["a", "other/b"], "require": "any_succeeded"}
    definition = read_job(table).definition
    assert definition.after == ("ops/a", "other/b")
    assert render_job(definition) == table


@pytest.mark.parametrize(
    ("tcp", "path", "message"),
    [
        ({"port": 1}, "tcp.host", "required"),
        ({"host": "h"}, "tcp.port", "required"),
        ({"host": "h", "port": 0}, "tcp.port", "1 to 65535"),
        ({"host": "h", "port": "http"}, "tcp.port", "a whole number"),
        ({"host": "a b", "port": 1}, "tcp.host", "a name or an address"),
        ({"host": "h", "port": 1, "expct": "x"}, "tcp.expct", "did you mean expect?"),
        ({"host": "h", "port": 1, "send": "x" * 70_000}, "tcp.send, tcp.expect", "at most 65536"),
    ],
)
def test_a_problem_of_a_tcp_task_names_its_key(tcp: dict[str, Any], path: str, message: str) -> None:
    with pytest.raises(ConfigError) as caught:
        read_job({"name": "a", "every": "1s", "tcp": tcp})
    assert [problem.path for problem in caught.value.problems] == [path]
    assert message in caught.value.problems[0].message


def test_params_become_text_and_extend_the_defaults() -> None:
    table = PLAIN | {"params": {"day": "mon", "n": 3, "full": True}}
    definition = read_job(table).definition
    assert definition.params == (("day", "mon"), ("n", "3"), ("full", "true"))
    assert read_job(render_job(definition)).definition == definition
    document = read_document({"defaults": {"params": {"day": "sun", "site": "x"}}, "jobs": [table]})
    assert dict(document.definitions[0].params) == {"day": "mon", "site": "x", "n": "3", "full": "true"}


@pytest.mark.parametrize(
    ("table", "policy"),
    [
        ({"overlap": "queue_all", "within": "4h"}, FlowPolicy(Overlap.QUEUE_ALL, 14_400_000)),
        ({"within": "90s"}, FlowPolicy(None, 90_000)),
        ({"overlap": "allow"}, FlowPolicy(Overlap.ALLOW)),
    ],
)
def test_the_policy_of_flows_is_read_and_rendered(table: dict[str, str], policy: FlowPolicy) -> None:
    definition = read_job(PLAIN | {"flow": table}).definition
    assert definition.flow == policy
    assert read_job(render_job(definition)).definition == definition


def test_the_policy_of_flows_can_be_one_word() -> None:
    assert read_job(PLAIN | {"flow": "queue_all"}).definition.flow == FlowPolicy(Overlap.QUEUE_ALL)


def test_a_job_can_run_only_after_a_failure() -> None:
    definition = read_job({"name": "tidy", "shell": "x", "after": ["load"], "require": "any_failed"}).definition
    assert definition.require is Require.ANY_FAILED
    assert render_job(definition)["require"] == "any_failed"


def test_a_default_flow_policy_applies_only_to_jobs_that_begin_flows() -> None:
    jobs = [PLAIN, {"name": "b", "shell": "x", "after": ["a"]}]
    first, second = read_document({"defaults": {"flow": {"within": "4h"}}, "jobs": jobs}).definitions
    assert (first.flow.within_ms, second.flow.within_ms) == (14_400_000, 0)


OF_QUEUE = {"name": "mail", "queue": "mail"}


@pytest.mark.parametrize("retry", [0, {"max": 0}, {"max": 0, "base": "1s"}], ids=str)
def test_a_command_cannot_forbid_the_deliveries_of_its_queue(retry):
    with pytest.raises(ConfigError, match="peercron queue set mail --max-attempts 1"):
        read_job(OF_QUEUE | {"shell": "true", "retry": retry})


@pytest.mark.parametrize(
    ("codes", "final"), [({}, (1,)), ({"no_retry": [2]}, (1, 2)), ({"success": [1]}, ()), ({"retry": [75]}, ())]
)
def test_an_exception_is_final_for_a_class_without_retries(codes, final):
    spec = read_job(OF_QUEUE | {"class": "shop:Mail", "retry": 0, "exit_codes": codes})
    assert spec.definition.exit_codes.no_retry == final


@pytest.mark.parametrize("task", [{"shell": "true"}, {"class": "shop:Mail"}], ids=str)
def test_pauses_alone_leave_the_deliveries_to_the_queue_also_after_an_export(task):
    stored = read_job(OF_QUEUE | task | {"retry": {"base": "1s"}}).definition
    assert (stored.retry.max, stored.retry.base_ms, stored.exit_codes.no_retry) == (0, 1_000, ())
    assert read_job(OF_QUEUE | task | {"retry": render_policies(stored)["retry"]}).definition == stored
