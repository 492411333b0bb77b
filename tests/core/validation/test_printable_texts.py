"""Texts that appear in a terminal or in a header must not contain control characters."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.model.health_checks import TRIGGER_CHECK, Check, EndpointProbe, FileProbe, ProcessProbe, UrlProbe
from peercron.core.model.task_kinds import EnvEntry, HttpTask, SecretSource, TcpTask
from peercron.core.model.triggers import HookTrigger, ProbeTrigger
from peercron.core.validation.jobs import flaw
from tests.core.builders import definition


def changes(text: str) -> dict[str, dict[str, Any]]:
    """Return, for each field, the arguments with which `definition` puts the text into this field."""
    return {
        "owner": {"owner": text},
        "tags": {"tags": (text,)},
        "webhook_secret": {"trigger": HookTrigger(EnvEntry("", SecretSource.FILE, f"/{text}"))},
        "on.file": {"trigger": ProbeTrigger(Check(TRIGGER_CHECK, FileProbe(f"/{text}")))},
        "tcp.host": {"task": TcpTask(text, 1)},
        "http.url": {"task": HttpTask("GET", f"http://{text}")},
        "http.header": {"task": HttpTask("GET", "http://x", headers=((text, "x"),))},
        "http.header value": {"task": HttpTask("GET", "http://x", headers=(("x", text),))},
        "http.ca": {"task": HttpTask("GET", "http://x", ca=f"/{text}")},
        "check.host": {"checks": (Check("c", EndpointProbe(text, 1)),)},
        "check.url": {"checks": (Check("c", UrlProbe(f"http://{text}")),)},
        "check.ca": {"checks": (Check("c", UrlProbe("http://x", ca=f"/{text}")),)},
        "check.pid_file": {"checks": (Check("c", ProcessProbe(pid_file=f"/{text}")),)},
        "check.process": {"checks": (Check("c", ProcessProbe(name=text)),)},
    }


@pytest.mark.parametrize("field", changes(""))
def test_a_control_character_is_refused(field: str) -> None:
    assert flaw(definition(**changes("ab")[field])) == ""
    assert flaw(definition(**changes("a\nb")[field])) != ""
