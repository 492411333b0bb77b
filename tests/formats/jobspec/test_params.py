"""The parameters of a run. Each value is text, a number or a boolean."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.errors import ConfigError
from peercron.formats.jobspec.params import read_params

PLAIN = st.one_of(st.text(), st.integers(), st.booleans(), st.floats(allow_nan=False, allow_infinity=False))


@given(st.dictionaries(st.text(min_size=1), PLAIN, max_size=5))
def test_text_is_kept_and_other_values_become_json(given_: dict[str, object]) -> None:
    read = dict(read_params(given_))
    assert read.keys() == given_.keys()
    for name, value in given_.items():
        assert read[name] == value if isinstance(value, str) else json.loads(read[name]) == value


def test_each_invalid_value_is_named() -> None:
    with pytest.raises(ConfigError) as caught:
        read_params({"a": [], "b": None, "c": {}, "d": 1}, path="given")
    assert [problem.path for problem in caught.value.problems] == ["given.a", "given.b", "given.c"]


@pytest.mark.parametrize("table", [None, [], "a=b", 7])
def test_params_must_be_an_object(table: object) -> None:
    with pytest.raises(ConfigError, match="must be an object"):
        read_params(table)
