"""Lets the retry of a call find its own run.

Each try of a call is a run of its own, but `ctx.run_id` stays that of the first one. Within the retry, this id means
the running run. For everybody else it means the first run, as in a list of runs.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar

_VARIABLES: ContextVar[Mapping[str, str] | None] = ContextVar("peercron_attempt_variables", default=None)


@contextmanager
def within_attempt(variables: Mapping[str, str]) -> Iterator[None]:
    """Let the block, and the tasks that it starts, belong to the attempt with these PEERCRON_* variables."""
    token = _VARIABLES.set(variables)
    try:
        yield
    finally:
        _VARIABLES.reset(token)


def attempt_variables() -> Mapping[str, str]:
    """Return the variables of the caller's attempt. One with a process of its own has them in its environment."""
    return _VARIABLES.get() or os.environ


def meant_run_id(run_id: str, variables: Mapping[str, str]) -> str:
    """Return the id of the run that the attempt with these variables means.

    >>> retry = {"PEERCRON_FIRST_RUN_ID": "a/e1", "PEERCRON_RUN_ID": "a/e9"}
    >>> meant_run_id("a/e1", retry), meant_run_id("a/e5", retry), meant_run_id("a/e1", {})
    ('a/e9', 'a/e5', 'a/e1')
    """
    is_own = bool(run_id) and run_id == variables.get("PEERCRON_FIRST_RUN_ID")
    return variables.get("PEERCRON_RUN_ID", run_id) if is_own else run_id
