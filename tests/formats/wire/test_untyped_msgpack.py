"""Plain values survive a round trip through msgpack. Values of other types are refused."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.formats.wire.untyped_msgpack import pack, unpack

LEAVES = st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.text() | st.binary()
VALUES = st.recursive(
    LEAVES,
    lambda inner: st.lists(inner).map(tuple) | st.dictionaries(st.text() | st.integers(0, 2**32), inner),
    max_leaves=20,
)


@given(VALUES)
def test_plain_values_survive_a_round_trip(value: Any) -> None:
    assert unpack(pack(value)) == value


@pytest.mark.parametrize("value", [object(), {1, 2}, 2**64])
def test_other_values_cannot_be_packed(value: object) -> None:
    with pytest.raises((TypeError, OverflowError)):
        pack(value)


@pytest.mark.parametrize("data", [b"", b"\xc1", b"\x01\x02", b"\x92\x01", b"\xd9\xff"])
def test_malformed_bytes_are_refused(data: bytes) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 the sentence is msgpack's own
        unpack(data)
