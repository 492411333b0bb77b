"""Definitions of jobs: an invalid setting is refused with its reason, and settings that go together are accepted."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core import limits
from peercron.core.model.health_checks import (
    TRIGGER_CHECK,
    Check,
    CommandProbe,
    EndpointProbe,
    FileProbe,
    ProcessProbe,
    UrlProbe,
)
from peercron.core.model.policies import (
    Concurrency,
    FlowPolicy,
    Guarantee,
    Keep,
    Mode,
    Notify,
    OnAbsent,
    Overlap,
    Require,
    Retry,
)
from peercron.core.model.task_kinds import ClassTask, CommandTask, EnvEntry, HttpTask, SecretSource, TcpTask
from peercron.core.model.triggers import AtTrigger, CronTrigger, HookTrigger, ManualTrigger, ProbeTrigger
from peercron.core.reasons import code_of
from peercron.core.validation.jobs import flaw
from tests.core.builders import definition

HTTP, URL = HttpTask("GET", "http://x"), UrlProbe("http://x")
SLICED: dict[str, Any] = {"mode": Mode.SLICE, "slice_ms": 10_000}
AFTER: dict[str, Any] = {"trigger": ManualTrigger(), "after": ("default/a",)}
LITERAL, FILE = SecretSource.LITERAL, SecretSource.FILE


def env(*names: str) -> tuple[EnvEntry, ...]:
    return tuple([EnvEntry(name, LITERAL, "") for name in names])


def check(probe: Any, name: str = "web", **fields: Any) -> dict[str, Any]:
    return {"checks": (Check(name, probe, **fields),)}


def on(probe: Any, name: str = TRIGGER_CHECK, **fields: Any) -> dict[str, Any]:
    return {"trigger": ProbeTrigger(Check(name, probe, **fields))}


INVALID: list[tuple[dict[str, Any], str]] = [
    ({"namespace": "two words"}, "invalid_name"),
    ({"tags": ("",)}, "invalid_tags"),
    ({"tags": ("a", "b\n")}, "invalid_tags"),
    ({"owner": "a\n"}, "printable_max"),
    ({"nodes": ("a", "a")}, "repeated_node"),
    ({"nodes": ("a", "two words")}, "invalid_name"),
    ({"trigger": CronTrigger("")}, "chars_range"),
    ({"trigger": CronTrigger("* * * * *", "")}, "invalid_timezone"),
    ({"task": HTTP, "processes_max": 1}, "allowed_only_with"),
    ({"where": "dc"}, "labelled"),
    ({"mode": Mode.PARALLEL, "order": ("a", "a")}, "order_max"),
    ({"mode": Mode.PARALLEL, "order": ("a",), "nodes": ("b",)}, "order_not_in_nodes"),
    ({"mode": Mode.PARALLEL, "order": ("two words",)}, "invalid_order"),
    ({"mode": Mode.PARALLEL, "order": ("a",), "sync": True}, "order_with_sync"),
    ({"mode": Mode.PARALLEL, "order": ("a",), "count": 1}, "order_with_sync"),
    ({"mode": Mode.PARALLEL, "sync": True, "lock": "default/l"}, "lock_with_sync"),
    ({"mailto": "a\nb"}, "printable_max"),
    ({"notify": Notify(("two words",))}, "invalid_channels"),
    ({"ping": "ftp://x"}, "invalid_url"),
    ({"ping": "http://x\n"}, "invalid_url"),
    ({"keep": Keep(history_ms=limits.KEEP_MS_MIN - 1)}, "keep_range"),
    ({"keep": Keep(output_ms=limits.INSTANT_MS_MAX + 1)}, "keep_range"),
    ({"keep": Keep(output_bytes_max=limits.KEEP_OUTPUT_BYTES_MIN - 1)}, "keep_range"),
    ({"keep": Keep(attempt_output_bytes_max=limits.ATTEMPT_OUTPUT_BYTES_MIN - 1)}, "keep_range"),
    ({"keep": Keep(attempt_output_bytes_max=limits.ATTEMPT_OUTPUT_BYTES_MAX + 1)}, "keep_range"),
    ({"mode": Mode.STANDBY, "concurrency": Concurrency(per_node=1)}, "per_node_with_mode"),
    ({"mode": Mode.TURNS, "concurrency": Concurrency(per_node=1)}, "per_node_with_mode"),
    ({"pool": "two words"}, "invalid_name"),
    ({"lock": "default/"}, "invalid_lock_name"),
    ({"lock": "/l"}, "invalid_lock_name"),
    ({"require": Require.ALL_DONE}, "allowed_only_with"),
    ({"after": ("default/a",)}, "after_with_trigger"),
    (AFTER | {"after": ("default/a", "default/a")}, "after_max"),
    (AFTER | {"after": ("default/a", "default/")}, "invalid_after"),
    (AFTER | {"after": ("a",)}, "invalid_after"),
    (AFTER | {"after": ("two words/a",)}, "invalid_after"),
    ({"params": (("two words", ""),)}, "param_name_invalid"),
    ({"queue": "default/q"}, "queue_with_schedule"),
    ({"exclude": ("a", "a")}, "calendars_too_many"),
    ({"retry": Retry(1, base_ms=2, cap_ms=1)}, "retry_delay_range"),
    ({"retry": Retry(1), "guarantee": Guarantee.AT_MOST_ONCE}, "retry_at_most_once"),
    ({"slice_ms": 10_000}, "allowed_only_with"),
    ({"on_absent": OnAbsent.FILL}, "allowed_only_with"),
    (SLICED | {"lock": "default/l"}, "lock_in_slices"),
    (SLICED | {"trigger": ManualTrigger()}, "slice_trigger"),
    (SLICED | {"overlap": Overlap.REPLACE}, "slice_overlap"),
    (SLICED | {"retry": Retry(1)}, "slice_retry"),
    (SLICED | {"concurrency": Concurrency(per_node=1)}, "slice_concurrency"),
    (SLICED | {"concurrency": Concurrency(per_job=1)}, "slice_concurrency"),
    (SLICED | {"pool": "db"}, "slice_concurrency"),
    (SLICED | {"jitter_ms": 1}, "slice_jitter"),
    (SLICED | {"flow": FlowPolicy(within_ms=1)}, "slice_flow"),
    ({"task": CommandTask()}, "one_command"),
    ({"task": CommandTask(shell="true", script="true\n")}, "one_command"),
    ({"task": CommandTask(script="\0")}, "nul_in_text"),
    ({"task": CommandTask(("true",), shell="true")}, "one_command"),
    ({"task": CommandTask(("",))}, "empty_program"),
    ({"task": CommandTask(("a\0",))}, "nul_in_text"),
    ({"task": CommandTask(("true",), env=env("a", "a"))}, "repeated_env_name"),
    ({"task": CommandTask(("true",), env=env(""))}, "invalid_env_name"),
    ({"task": CommandTask(("true",), env=env("a=b"))}, "invalid_env_name"),
    ({"task": CommandTask(("true",), env=env("a\0"))}, "invalid_env_name"),
    ({"task": ClassTask("acme.jobs")}, "invalid_class"),
    ({"task": ClassTask("m:C", cwd="a\0")}, "nul_in_text"),
    ({"task": TcpTask("", 1)}, "invalid_tcp_host"),
    ({"task": TcpTask("a b", 1)}, "invalid_tcp_host"),
    ({"task": HttpTask("get", "http://x")}, "invalid_http_method"),
    ({"task": HttpTask("GET", "ftp://x")}, "invalid_url"),
    ({"task": HttpTask("GET", "http://x", headers=(("", "x"),))}, "invalid_http_headers"),
    ({"task": HttpTask("GET", "http://x", expect_status=(200, 99))}, "invalid_http_statuses"),
    ({"task": HttpTask("GET", "http://x", expect_json="{")}, "invalid_http_json"),
    ({"task": HttpTask("GET", "http://x", ca="ca.pem")}, "invalid_http_ca"),
    (check(URL, name="two words"), "invalid_check_name"),
    ({"checks": (Check("web", URL), Check("web", URL))}, "repeated_check_name"),
    (check(FileProbe("/x")), "invalid_check_kind"),
    (check(URL, observers=1), "observers_without_port"),
    (check(CommandProbe(())), "invalid_check_command"),
    (check(CommandProbe(("",))), "invalid_check_command"),
    (check(CommandProbe(("a", "b\0"))), "invalid_check_command"),
    (check(ProcessProbe()), "one_process"),
    (check(ProcessProbe("/run/x.pid", "x")), "one_process"),
    (check(ProcessProbe("x.pid")), "not_an_absolute_path"),
    (check(ProcessProbe(name="/bin/x")), "process_name_is_a_path"),
    (check(UrlProbe("ftp://x")), "invalid_url"),
    (check(UrlProbe("http://x", ca="ca.pem")), "not_an_absolute_path"),
    (on(URL, name="web"), "invalid_probe_trigger"),
    (on(URL, observers=1), "invalid_probe_trigger"),
    (on(EndpointProbe("", 80)), "invalid_probe_trigger"),
    (on(ProcessProbe(name="x")), "invalid_probe_trigger"),
    (on(CommandProbe(("true",))), "invalid_probe_trigger"),
    (on(FileProbe("x")), "not_an_absolute_path"),
    (on(URL, interval_ms=1), "ms_range"),
    ({"trigger": HookTrigger(EnvEntry("", LITERAL, "secret"))}, "secret_not_a_reference"),
    ({"trigger": HookTrigger(EnvEntry("", FILE, ""))}, "invalid_secret_reference"),
]
VALID: list[dict[str, Any]] = [
    {"nodes": ("a", "b"), "mode": Mode.PARALLEL, "order": ("b",)},
    {"mode": Mode.PARALLEL, "count": 1, "sync": True},
    {"processes_max": 1, "task": ClassTask("m:C")},
    {"mode": Mode.STANDBY},
    {"mode": Mode.TURNS, "concurrency": Concurrency(per_job=1)},
    {"keep": Keep(limits.KEEP_MS_MIN, limits.INSTANT_MS_MAX, limits.KEEP_OUTPUT_BYTES_MIN)},
    {"ping": "https://x", "mailto": "a@b.example"},
    {"lock": "default/l", "concurrency": Concurrency(per_node=1)},
    AFTER | {"require": Require.ALL_DONE},
    {"retry": Retry(base_ms=1, cap_ms=1), "guarantee": Guarantee.AT_MOST_ONCE},
    SLICED | {"overlap": Overlap.ALLOW, "trigger": AtTrigger(1)},
    SLICED | {"on_absent": OnAbsent.FILL, "retry": Retry(1), "trigger": ManualTrigger(), "pool": "db"},
    {"task": CommandTask(shell="true", env=env("a", "b"))},
    {"task": HttpTask("GET", "https://x", expect_status=(100, 599), expect_json="{}", ca="/ca.pem")},
    check(EndpointProbe("", 80), observers=1),
    check(ProcessProbe("/run/x.pid")),
    check(ProcessProbe(name="x")),
    on(EndpointProbe("db", 80)),
    on(FileProbe("/x")),
    {"trigger": HookTrigger(EnvEntry("", FILE, "/x"))},
]


@pytest.mark.parametrize(("changes", "code"), INVALID)
def test_an_invalid_definition_has_one_reason(changes: dict[str, Any], code: str) -> None:
    assert code_of(flaw(definition(**changes))) == code


@pytest.mark.parametrize("changes", VALID)
def test_settings_that_go_together_are_accepted(changes: dict[str, Any]) -> None:
    assert flaw(definition(**changes)) == ""
