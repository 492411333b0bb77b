"""A text keeps the steps that were stated with it."""

from __future__ import annotations

import copy
import re
from collections.abc import Iterator
from pathlib import Path

import peercron
from peercron.errors import ConfigError, Problem, Refused
from peercron.system.config.fields import FIELDS, WORKER_FIELDS
from peercron.system.service_steps import RESTART, SEE_LOG, ServiceStep, advised, steps_in_views, steps_of

PACKAGE = Path(peercron.__file__).parent


def test_words_alone_have_no_step() -> None:
    assert steps_of("see its log, and restart it", Refused("x", "restart it"), None) == ()
    assert type(advised("restart it", "see its log")) is str


def test_a_longer_text_gets_each_step_of_its_parts_once() -> None:
    inner = advised("any words", RESTART, SEE_LOG)
    outer = advised(f"node a: {inner}", SEE_LOG, inner)
    assert (outer, steps_of(outer)) == ("node a: any words", (SEE_LOG, RESTART))
    assert steps_of(copy.deepcopy(outer)) == (SEE_LOG, RESTART)


def test_an_error_has_the_steps_of_its_text_and_a_plain_message() -> None:
    text = advised("any words", RESTART.of("worker"))
    refused = Refused("removed", text)
    for error in (refused, ConfigError([Problem("--name", text)]), OSError(0, text)):
        assert steps_of(error) == (ServiceStep("restart", about="worker"),)
    assert {type(refused.message), type(refused.detail), type(str(refused))} == {str}


def test_steps_that_cannot_be_read_are_left_out() -> None:
    assert steps_in_views([7, {"action": "join", "options": 7}, {"action": "restart", "later": 1}]) == [RESTART]
    assert steps_in_views("restart") == []


def sources(pattern: re.Pattern[str]) -> Iterator[tuple[str, str]]:
    for path in sorted(PACKAGE.rglob("*.py")):
        if not path.name.endswith("service_steps.py") and pattern.search(text := path.read_text()):
            yield path.relative_to(PACKAGE).as_posix(), text


def test_each_step_that_changes_a_setting_names_one() -> None:
    call = re.compile(r'change_setting\("([^"]*)"')
    named = {flag for _, source in sources(call) for flag in call.findall(source)}
    assert {"--smtp", "--addr"} <= named <= {spec.flag for spec in (*FIELDS, *WORKER_FIELDS)}
