"""A row with `as_struct` behaves like its dataclass."""

from __future__ import annotations

import dataclasses
import typing

import msgspec
import pytest

from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.row_copies import replace
from peercron.core.stored_format import level_of_field, since
from peercron.core.struct_rows import as_struct

ATTEMPT = Attempt(1, "id-a", 1, 7, AttemptState.ASSIGNED, 1_000)
RUN = Run("uid/5", "uid", "default/job", 5, False, RunState.RUNNING, 5, (ATTEMPT,), reason="waits")


def test_a_copy_has_the_changes_and_all_other_values() -> None:
    ended = {"state": RunState.FAILED, "finished_ms": 9, "reason": ""}
    assert replace(RUN, **ended) == replace(RUN, **ended)
    assert replace(ATTEMPT, started_ms=8) == replace(ATTEMPT, started_ms=8)


def test_the_row_itself_does_not_change() -> None:
    before = dataclasses.astuple(RUN)
    assert replace(RUN, reason="other") is not RUN
    assert dataclasses.astuple(RUN) == before


def test_an_unknown_field_is_refused() -> None:
    with pytest.raises(TypeError):
        replace(RUN, no_such_field=1)


def test_a_struct_keeps_the_methods_types_and_levels_of_its_dataclass() -> None:
    assert isinstance(RUN, msgspec.Struct)
    assert RUN.live_attempt == ATTEMPT
    assert typing.get_type_hints(Run)["attempts"] == tuple[Attempt, ...]
    assert {field.name: level_of_field(field) for field in dataclasses.fields(Attempt)}["cpu_ms"] == 3


def test_a_struct_is_frozen() -> None:
    with pytest.raises(AttributeError):
        RUN.reason = "other"


def test_a_class_that_is_no_dataclass_becomes_the_same_kind_of_struct() -> None:
    @as_struct
    class Point:
        x: int
        y: int = since(2, default=0)

    assert replace(Point(1), y=2) == Point(1, 2) != Point(1)
    assert hash(Point(1)) == hash(Point(1, 0))
    assert [level_of_field(field) for field in dataclasses.fields(Point)] == [1, 2]
    assert not hasattr(Point(1), "__dict__")
    with pytest.raises(AttributeError):
        Point(1).x = 2
