"""Keys that are allowed in one mode only."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.render import render_job

PLAIN = {"name": "a", "every": "1s", "shell": "true"}
KEYS_OF_MODES: dict[str, dict[str, Any]] = {
    "standby": {"failback": "manual"},
    "contend": {"losers": "skip"},
    "parallel": {"count": 2, "sync": True, "quorum": "majority"},
}


@pytest.mark.parametrize("mode", KEYS_OF_MODES)
def test_the_keys_of_a_mode_are_read_and_rendered(mode: str) -> None:
    keys = KEYS_OF_MODES[mode] | {"mode": mode, "where": 'dc == "fra"'}
    rendered = render_job(read_job(PLAIN | keys).definition)
    assert {key: rendered[key] for key in keys} == keys


def test_an_order_of_nodes_is_read_and_rendered() -> None:
    table = PLAIN | {"mode": "parallel", "order": ["b", "a"]}
    assert render_job(read_job(table).definition)["order"] == ["b", "a"]


@pytest.mark.parametrize(
    ("key", "value", "mode"),
    [(key, value, mode) for mode, keys in KEYS_OF_MODES.items() for key, value in keys.items()],
)
def test_the_keys_of_a_mode_are_refused_in_another_mode(key: str, value: object, mode: str) -> None:
    with pytest.raises(ConfigError) as caught:
        read_job(PLAIN | {"mode": "turns", key: value})
    (problem,) = caught.value.problems
    assert (problem.path, problem.message) == (key, f'allowed only with mode = "{mode}"')


@pytest.mark.parametrize("budget", [1, "5%"])
def test_a_number_or_a_share_of_failures_is_read_and_rendered(budget: object) -> None:
    table = PLAIN | {"mode": "parallel", "max_failures": budget}
    assert render_job(read_job(table).definition) == table


def test_a_share_above_the_whole_is_refused() -> None:
    with pytest.raises(ConfigError, match="max_failures: must be a number"):
        read_job(PLAIN | {"mode": "parallel", "max_failures": "101%"})
