"""Malformed messages between node and guardian are rejected."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.execution.guardian.protocol import decode, parse_launch
from tests.execution.guardian.guardian_in_manual_time import launch

OPTIONAL: dict[str, Any] = {"input": "", "memory": 1, "background": True, "results": "{}"}


def test_a_complete_launch_is_valid() -> None:
    for valid in (launch("5-r%2F1.x"), launch("k", **OPTIONAL)):
        assert parse_launch(valid) == valid


@pytest.mark.parametrize("name", [*launch("k"), *OPTIONAL])
def test_each_field_of_a_launch_must_have_its_type(name: str) -> None:
    with pytest.raises(ValueError, match=f"^{name} of a launch"):
        parse_launch({**launch("k"), name: None})


@pytest.mark.parametrize("name", launch("k"))
def test_most_fields_of_a_launch_are_required(name: str) -> None:
    with pytest.raises(ValueError, match=f"^{name} of a launch is missing"):
        parse_launch({key: value for key, value in launch("k").items() if key != name})


@pytest.mark.parametrize("key", ["a/b", ".a", "../a"])
def test_the_key_of_a_launch_names_files(key: str) -> None:
    with pytest.raises(ValueError, match="usable as a file name"):
        parse_launch(launch(key))


@pytest.mark.parametrize("value", [None, [], "k"])
def test_a_launch_is_an_object(value: object) -> None:
    with pytest.raises(ValueError, match="must be an object"):
        parse_launch(value)


@pytest.mark.parametrize("line", [b"", b"{", b"[]", b"7", b"\xff", b"[" * 90_000])
def test_a_message_is_an_object(line: bytes) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 - the text depends on the line
        decode(line)
