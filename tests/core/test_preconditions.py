"""Preconditions of writes."""

from __future__ import annotations

import pytest

from peercron.core.command_result import Refusal, refuse
from peercron.core.preconditions import refusal_of_existence
from tests.core.builders import cluster


@pytest.mark.parametrize(("exists", "reason"), [(True, "exists_already"), (False, "does_not_exist")])
def test_a_write_is_refused_only_if_it_expects_the_opposite(exists, reason):
    state = cluster("a")
    verdicts = [
        refusal_of_existence(state, "pool", "db", if_exists=each, exists=exists) for each in (None, exists, not exists)
    ]
    assert verdicts == [None, None, refuse(state.index, Refusal.CONFLICT, reason, "pool", "db")]
