"""A copy of an output is one gzip stream, so that its size is known when it is stored."""

import gzip

import pytest

from peercron.execution.outputs.copies import check_copy


def test_a_second_stream_cannot_hide_behind_a_short_one():
    check_copy(gzip.compress(b"short"))
    with pytest.raises(ValueError, match="must be complete"):
        check_copy(gzip.compress(b"short") + gzip.compress(bytes(2**21)))
